"""Adds the writer's identity and the offset of its transaction ids.

``writer_started``: the start time of the server that last took writes. Only a standby of that server shows the same.
``id_offset``: what is added to stored transaction ids to get those that callers know; see ``admin/repair.py``.
``mark``: the number that the database's snap tokens carry, so that tokens of other databases are recognised.
"""

from __future__ import annotations

from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    """Add the columns; no row is rewritten."""
    op.execute(
        "ALTER TABLE ringward.horizon ADD COLUMN writer_started timestamptz,"
        " ADD COLUMN id_offset bigint NOT NULL DEFAULT 0,"
        " ADD COLUMN mark bigint NOT NULL DEFAULT floor(random() * 4503599627370496)"  # 2**52
    )


def downgrade() -> None:
    """Remove the columns.

    Snap tokens lose their meaning if the offset was not 0.
    """
    op.execute("ALTER TABLE ringward.horizon DROP COLUMN writer_started, DROP COLUMN id_offset, DROP COLUMN mark")
