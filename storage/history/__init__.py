"""Reads and maintains the history of changes, with SQL and rules that both stores share.

Triggers of the database fill the table, with one *entry* for each changed item (docs/adr/0019). On PostgreSQL
an added relationship may hold its entry itself until it is deleted; see ``storage/postgres/write/row_entries.py``.

    entries.py     the columns of the table, and the entries that they stand for
    pages.py       searches entries, a page at a time
    retention.py   which old entries are removed
    erasure.py     removes a subject's entries, deleted rows and decisions
    grants.py      finds the grants of a subject, which its erasure removes too
    removals.py    tells a node whether its copies of the past may have been erased
    scans.py       the windows in which retention and erasure scan a table
    undo.py        reads the entries of the rows that an undo is about

Start at entries.py.
"""
