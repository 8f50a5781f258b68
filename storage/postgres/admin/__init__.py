"""Checks, migrates and repairs a database.

A node does not serve from a database whose tables, transaction ids or sequences would give wrong answers.

    readiness.py   the checks that run when a store is opened
    migrating.py   applies and reverts the steps in ``postgres/migrations/``
    indexes.py     the part of a migration that builds an index concurrently
    repair.py      brings the server's transaction ids and sequences in line with restored data
    lowering.py    the part of a repair that rewrites the stored ids

Start at readiness.py.
"""
