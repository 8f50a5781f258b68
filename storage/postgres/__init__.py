"""The store for production: PostgreSQL 13 or newer, shared by any number of nodes.

Every write is one PostgreSQL transaction, known by the server's own id for it. A row of tuples or attributes carries
the transactions that created and expired it. A snapshot is a ``pg_snapshot``: it sees the rows whose creation it sees
and whose expiry it does not, whatever is committed later. Snapshots are cut off behind the store's newest transaction,
so that an idle store has one head. They are only partially ordered: of two, neither may cover the other.

A read never misses rows that garbage collection has removed or that a replica has not replayed, since its statement
also returns the horizon and its own view of the database. Advisory locks let one node at a time collect or migrate.

    read/, write/           heads, reads at snapshots and the change feed; write transactions
    pool/                   connections
    admin/, migrations/     checks at start-up, migrations and repair
    snapshots.py, horizon.py, position.py    snapshots, and SQL for the state of the server
    epochs.py, sequences.py, truncation.py   notice what a restore, logical replication or a TRUNCATE has done
    settings.py, errors.py                   settings, and the translation of the driver's errors

Start at store.py, which connects the parts. Importing this package alone does not load the driver.
"""
