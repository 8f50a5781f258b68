"""Runs the steps for Alembic, in the transaction that ``postgres/admin/migrating.py`` has opened."""

from __future__ import annotations

from alembic import context

context.configure(
    connection=context.config.attributes["connection"],
    version_table_schema="ringward",
    on_version_apply=context.config.attributes["note"],
)
context.run_migrations()
