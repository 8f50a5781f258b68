"""Lets a large transaction record how many rows of each entity type it has changed.

Nodes then know at once which types they may still answer from memory (``read/versions.py``). The column is null for
small transactions and for those of earlier releases, whose rows the nodes count themselves.
"""

from __future__ import annotations

from alembic import op

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0013"
down_revision = "0012"

# The first lock waits until autovacuum has given way. Head reads queue behind the second, so that wait is short.
_ALTER = """
LOCK TABLE ringward.transactions IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '200ms';
ALTER TABLE ringward.transactions
"""


def upgrade() -> None:
    """Add the column; calls wait for a moment, and no row is rewritten."""
    # An earlier release that reverts its own steps leaves the column behind.
    op.execute(RETRY_WHILE_LOCKED.format(f"{_ALTER} ADD IF NOT EXISTS changed_types jsonb"))


def downgrade() -> None:
    """Remove the column."""
    op.execute(RETRY_WHILE_LOCKED.format(f"{_ALTER} DROP changed_types"))
