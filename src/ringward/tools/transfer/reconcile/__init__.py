"""Compares a tenant with the results of SQL queries on an application's database, and repairs the differences.

The application may keep writing meanwhile: a difference counts only if a second read confirms it, and each repair is
verified. Its database is only read. A repair that would delete too much is refused.

Each query has row templates. ``document:{id}#owner@user:{owner}`` *declares* the relation ``document#owner``: the
queries are taken to yield all of its relationships. Relations and attributes that no template declares are left alone.

    reconciling.py   compares, confirms, repairs and verifies
    sides.py         reads the declared rows from the application and from the tenant
    ended_grants.py  finds the temporary grants that a repair would make permanent
    queries.py       parses the file of queries
    templates.py     finds what a row template declares
    database.py      runs queries on PostgreSQL or SQLite

Start at reconciling.py.
"""
