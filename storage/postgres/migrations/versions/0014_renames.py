"""Adds the steps of renames to ``schemas``, and the triggers that refuse earlier releases' writes meanwhile.

See ``rename_fence.py``. As in step 9, there is no new function. The triggers borrow that of the history of ``bundles``,
which earlier releases never replace, and drop together with its triggers.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.rename_fence import ADD_RENAME_FENCE, HAS_LIVE_RENAME, RENAME_FENCED_TABLES
from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0014"
down_revision = "0013"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")

_, _RECORD = _history.TRIGGERS["bundles"]
# Earlier releases log this message, and answer INTERNAL; see step 12.
_FENCE_OR_RECORD = f"""
IF TG_NAME = 'rename_fence' THEN
    IF {HAS_LIVE_RENAME.format("NEW.tenant")} THEN
        RAISE SQLSTATE 'RW003' USING MESSAGE = format('this node is too old to write to tenant %s while its schema has'
            ' a `renamed from` clause; upgrade the node, or finish the rename with the newer release', NEW.tenant);
    END IF;
    RETURN NULL;
END IF;
{_RECORD}
"""

# The first lock waits until autovacuum has given way. Head reads queue behind the later ones, so those waits are short.
_LOCK = f"""
LOCK TABLE {", ".join(RENAME_FENCED_TABLES)} IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '200ms'
"""
# An earlier release that reverts its own steps leaves some of this behind.
_ADD_COLUMN = """
ALTER TABLE ringward.schemas ADD IF NOT EXISTS rename_step text;
CREATE INDEX IF NOT EXISTS schemas_with_renames ON ringward.schemas (tenant, sequence) WHERE rename_step IS NOT NULL
"""
_DROP_FENCE = ";".join(f"DROP TRIGGER IF EXISTS rename_fence ON {table}" for table in RENAME_FENCED_TABLES)


def upgrade() -> None:
    """Add the column, its index and the triggers; calls wait while ``schemas`` is read once."""
    _replace_body(_FENCE_OR_RECORD)
    op.execute(RETRY_WHILE_LOCKED.format(f"{_LOCK}; {ADD_RENAME_FENCE}; {_ADD_COLUMN}"))


def downgrade() -> None:
    """Remove the triggers and the column, and restore the function."""
    drop_column = "ALTER TABLE ringward.schemas DROP rename_step"
    op.execute(RETRY_WHILE_LOCKED.format(f"{_LOCK}; {_DROP_FENCE}; {drop_column}"))
    _replace_body(_RECORD)


def _replace_body(body: str) -> None:
    function = _history.FUNCTION.format(name="record_bundles", settings="", body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
