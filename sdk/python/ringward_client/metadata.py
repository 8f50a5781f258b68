"""Defines the outbox's tables for SQLAlchemy, and adds them to the metadata of each declared model.

``Entity`` imports this module, so it lies outside the package ``sqlalchemy``, which imports ``Entity``.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.orm import Mapper


def add_tables(metadata: sa.MetaData) -> None:
    """Add the tables of ``outbox/tables.py`` unless they are there, so that ``create_all`` and Alembic create them."""
    if "ringward_outbox" in metadata.tables:
        return
    sa.Table(
        "ringward_outbox",
        metadata,
        sa.Column("id", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True),
        sa.Column("entity", sa.Text, nullable=False),
        sa.Column("changed_at", sa.Double),
        sa.Column("is_deleted", sa.Boolean, nullable=False),
        sa.Column("due_at", sa.Double, nullable=False),
        sa.Column("error", sa.Text, nullable=False),
        sa.Index("ringward_outbox_entity", "entity"),
        sa.Index("ringward_outbox_stage", "due_at", "changed_at"),
        schema=sa.BLANK_SCHEMA,
        sqlite_autoincrement=True,
    )
    sa.Table(
        "ringward_leases",
        metadata,
        sa.Column("entity", sa.Text, primary_key=True),
        sa.Column("holder", sa.Text, nullable=False),
        sa.Column("ends_at", sa.Double, nullable=False),
        schema=sa.BLANK_SCHEMA,
    )


@event.listens_for(Mapper, "instrument_class")
def _add_tables(mapper: Any, model: type) -> None:
    """Add the tables when a declared class is mapped, and refuse the options that work only in Django.

    Without this, Alembic would propose to drop the tables if ``env.py`` imports only the models.
    """
    # Now, so that the application does not start. A later error would leave it running without deliveries.
    if ensure := getattr(getattr(model, "__ringward__", None), "ensure_no_django_options", None):
        ensure(model.__name__)
    if hasattr(model, "__ringward__") and hasattr(mapper.local_table, "metadata"):
        add_tables(mapper.local_table.metadata)
