"""Alembic migrations of the tables, each with an upgrade and a downgrade."""
