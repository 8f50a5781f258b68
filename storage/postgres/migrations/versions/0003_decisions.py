"""Creates the table of the decision log, with a row for each recorded check.

``record`` is the whole record; the other columns are for searching. It is ``json`` and not ``jsonb``, which refuses
some texts that callers may send.
"""

from __future__ import annotations

from alembic import op

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    """Create the table, and an index by which old records are removed."""
    op.execute(
        """
        CREATE TABLE ringward.decisions (
            tenant text COLLATE "C" NOT NULL,
            decided_at timestamptz NOT NULL,
            id text COLLATE "C" NOT NULL,
            entity text COLLATE "C" NOT NULL,
            permission text COLLATE "C" NOT NULL,
            subject text COLLATE "C" NOT NULL,
            is_allowed boolean,
            request_id text NOT NULL,
            record json NOT NULL,
            PRIMARY KEY (tenant, decided_at, id)
        )
        """
    )
    op.execute("CREATE INDEX decisions_by_time ON ringward.decisions (decided_at)")


def downgrade() -> None:
    """Remove the table with all records."""
    op.execute("DROP TABLE ringward.decisions")
