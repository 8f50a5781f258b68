"""Compares a tenant with the results of SQL queries on an application's database, and repairs the differences.

The application may keep writing meanwhile: a difference counts only if a second read confirms it, and each repair is
verified. Its database is only read. Only the relations and attributes that the row templates declare are compared, and
a repair that would delete too much is refused.

    reconciling.py   compares, confirms, repairs and verifies
    sides.py         reads the declared rows from the application and from the tenant
    queries.py       parses the file of queries
    templates.py     finds what a row template declares
    database.py      runs queries on PostgreSQL or SQLite

Start at reconciling.py.
"""
