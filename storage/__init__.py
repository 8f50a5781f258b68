"""Stores relationships, attributes, schemas, bundles and tenants, and reads the data at snapshots.

Every store gives the same guarantees: a write is atomic and durable, and a read at a snapshot returns the same result
until that snapshot expires. ``tests/conformance`` tests them.

Rows are versioned, as in PostgreSQL's MVCC: a delete only marks a row as *expired*, and garbage collection removes it
later. The *head* is the newest snapshot, and the *horizon* the oldest that can still be read. A *timeline* is one run
of a database, which a restart, failover or restore ends; an *epoch* is the number of a timeline. The *times* of a
relationship are its optional start and end, and it is *pending* until its start is applied.

    the interface   base.py, reads.py (reads at a snapshot), versions.py (row versions, for the tenant index),
                    lease.py (the read lease)
    the stores      postgres/ (shared by any number of nodes), sqlite/ (owned by one process)

The other modules are what both stores share:

    writing         write_queue.py and write_set.py (group commit), stripes.py, atomic.py, changes.py, schedule.py,
                    edits.py (what a change would do, for a preview)
    renames         renames/, with the writes of both names
    schemas         row_groups.py, which counts the rows that a new version would orphan or revive
    reading         lists.py, scans/, matches.py (all rows of a filter), commit_changes.py (the change feed)
    the history     history/, with retention, erasure and undo
    formats         tables.py, encoding.py, bundles.py, tokens.py (continuation tokens), xid.py (schema versions)

statement_batcher.py combines concurrent reads into one statement, and traced.py records reads as spans.

Start at base.py.
"""
