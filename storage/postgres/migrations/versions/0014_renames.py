"""Adds the steps of renames to ``schemas``, and the *rename fence*, which refuses writes that would ignore a rename.

While a tenant has a live rename, a trigger refuses each statement with parameters that inserts a transaction or schema
version of that tenant without the setting ``ringward.knows_renames``. Step 15 removes it.

As in step 9, there is no new function. The triggers borrow that of the history of ``bundles``, which earlier releases
never replace, and drop together with its triggers.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0014"
down_revision = "0013"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")

_FENCED_TABLES = ("ringward.transactions", "ringward.schemas")
_IS_EARLIER_RELEASE = (
    "current_setting('ringward.knows_renames', true) IS DISTINCT FROM 'on' AND strpos(current_query(), '$1') > 0"
)
ADD_FENCE = ";".join(
    f"""
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND tgname = 'rename_fence') THEN
        CREATE TRIGGER rename_fence AFTER INSERT ON {table} FOR EACH ROW WHEN ({_IS_EARLIER_RELEASE})
            EXECUTE FUNCTION ringward.record_bundles();
    END IF;
    ALTER TABLE {table} ENABLE ALWAYS TRIGGER rename_fence
    """
    for table in _FENCED_TABLES
)
_HAS_LIVE_RENAME = (
    "coalesce(jsonb_array_length(nullif((SELECT coalesce((SELECT rename_step FROM ringward.schemas AS step"
    " WHERE step.tenant = NEW.tenant AND rename_step IS NOT NULL ORDER BY step.sequence DESC LIMIT 1), '')"
    " FROM (SELECT NULL::text AS rename_step) AS absent), '')::jsonb -> 'live') > 0, false)"
)

_, _RECORD = _history.TRIGGERS["bundles"]
# Earlier releases log this message, and answer INTERNAL; see step 12.
_FENCE_OR_RECORD = f"""
IF TG_NAME = 'rename_fence' THEN
    IF {_HAS_LIVE_RENAME} THEN
        RAISE SQLSTATE 'RW003' USING MESSAGE = format('this node is too old to write to tenant %s while its schema has'
            ' a `renamed from` clause; upgrade the node, or finish the rename with the newer release', NEW.tenant);
    END IF;
    RETURN NULL;
END IF;
{_RECORD}
"""

# The first lock waits until autovacuum has given way. Head reads queue behind the later ones, so those waits are short.
_LOCK = f"""
LOCK TABLE {", ".join(_FENCED_TABLES)} IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '200ms'
"""
# An earlier release that reverts its own steps leaves some of this behind.
_ADD_COLUMN = """
ALTER TABLE ringward.schemas ADD IF NOT EXISTS rename_step text;
CREATE INDEX IF NOT EXISTS schemas_with_renames ON ringward.schemas (tenant, sequence) WHERE rename_step IS NOT NULL
"""
_DROP_FENCE = ";".join(f"DROP TRIGGER IF EXISTS rename_fence ON {table}" for table in _FENCED_TABLES)


def upgrade() -> None:
    """Add the column, its index and the triggers; calls wait while ``schemas`` is read once."""
    _replace_body(_FENCE_OR_RECORD)
    op.execute(RETRY_WHILE_LOCKED.format(f"{_LOCK}; {ADD_FENCE}; {_ADD_COLUMN}"))


def downgrade() -> None:
    """Remove the triggers and the column, and restore the function."""
    drop_column = "ALTER TABLE ringward.schemas DROP rename_step"
    op.execute(RETRY_WHILE_LOCKED.format(f"{_LOCK}; {_DROP_FENCE}; {drop_column}"))
    _replace_body(_RECORD)


def _replace_body(body: str) -> None:
    function = _history.FUNCTION.format(name="record_bundles", settings="", body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
