"""The store for production: PostgreSQL 13 or newer, shared by any number of nodes.

Every write is one PostgreSQL transaction, known by the server's own id for it. A row of tuples or attributes carries
the transactions that created and expired it. A snapshot is a ``pg_snapshot``: it sees the rows whose creation it sees
and whose expiry it does not, whatever is committed later. A snapshot's xmax is lowered to just above the store's newest
transaction, so that the head stays the same while only other work uses transaction ids. Snapshots are only partially
ordered: of two, neither may cover the other.

Two things can change what a transaction id means. A failover or restore begins a new *timeline* (``read/heads.py``), in
which the ids of lost transactions are given again. And a repair may lower all stored ids by a number, the *id offset*,
which is added again to every id that callers see (``admin/lowering.py``).

A read never misses rows that garbage collection has removed or that a replica has not replayed, since its statement
also returns the horizon and its own snapshot, the *view*. Advisory locks let one node at a time collect or migrate.

    read/, write/           heads, reads at snapshots and the change feed; write transactions
    pool/                   connections
    admin/, migrations/     checks at start-up, migrations and repair
    snapshots.py, horizon.py, position.py    snapshots, and SQL for the state of the server
    epochs.py, sequences.py, truncation.py   notice what a restore, logical replication or a TRUNCATE has done
    rename_log.py, history_triggers.py       SQL for the steps of renames, and for the triggers of entries in rows
    row_security.py                          keeps row-level security from hiding rows
    sizes.py                                 measures the tables and estimates their rows, for metrics
    settings.py, errors.py                   settings, and the translation of the driver's errors

Start at store.py, which connects the parts. Importing this package alone does not load the driver.
"""
