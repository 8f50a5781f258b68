"""Holds the Alembic migrations of the tables, each with an upgrade and a downgrade.

versions/ has the steps, write_function.py has the functions of step 15, and env.py is Alembic's entry point.
``postgres/admin/migrating.py`` runs the steps.

Start at versions/0001_tables.py, which explains the tables and indexes.
"""
