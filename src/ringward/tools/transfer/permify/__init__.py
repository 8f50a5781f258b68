"""Imports the data of a running Permify from its PostgreSQL database, and follows its changes.

The database is only read. The import runs in rounds, each of which reads one PostgreSQL snapshot and applies the
changes since the previous one. Applying a change twice has no effect, so an interrupted run can resume. A final
comparison finds the deletions of which Permify has kept no trace.

    mirror.py          drives the rounds, and saves the position
    tenant_mirror.py   copies one tenant, applies its changes, and verifies the result
    database.py        queries Permify's tables
    definitions.py     imports tenants, schema versions and bundles
    tenant_rows.py     converts rows to relationships and attributes

Start at mirror.py.
"""
