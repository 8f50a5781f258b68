"""Holds the Alembic migrations of the tables, each with an upgrade and a downgrade.

versions/ has the steps, and env.py is Alembic's entry point. ``postgres/admin/migrating.py`` runs them, all in one
transaction.

Start at versions/0001_tables.py, which explains the tables and indexes.
"""
