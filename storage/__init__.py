"""Stores relationships, attributes, schemas, bundles and tenants, and reads the data at snapshots.

Every store gives the same guarantees: a write is atomic and durable, and a read at a snapshot returns the same result
until that snapshot expires. ``tests/conformance`` tests them.

    the interface   base.py, reads.py (reads at a snapshot), versions.py (row versions, for the tenant index)
    the stores      postgres/ (shared by any number of nodes), sqlite/ (owned by one process)

The other modules are what both stores share:

    writing         write_queue.py and write_set.py (group commit), atomic.py, changes.py, schedule.py
    reading         lists.py, paging.py, key_scans.py, timed_scan.py, commit_changes.py (the change feed)
    the history     history.py, erasure.py, and scans.py, on which retention and erasure run
    formats         tables.py, encoding.py, bundles.py, tokens.py (continuation tokens)

statement_batcher.py combines concurrent reads into one statement, and traced.py records reads as spans.

Start at base.py.
"""
