"""Records with each schema version the transaction that wrote it, by which head reads find new versions.

A trigger sets the column ``written_by``, so the writes of earlier releases have it too. Unlike a default, it also
covers an UPDATE, and rows that arrive with the id of another server. Existing rows keep a null. A repair leaves the
column as it is, since no snapshot depends on it (``read/changed_tenants.py``).

As in step 9, there is no new function. The trigger borrows that of the history, which earlier releases never replace,
and drop together with its triggers.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0011"
down_revision = "0010"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")

_, _RECORD = _history.TRIGGERS["schemas"]
_STAMP_OR_RECORD = f"""
IF TG_NAME = 'written_by' THEN
    NEW.written_by = pg_current_xact_id();
    RETURN NEW;
END IF;
{_RECORD}
"""
# The first lock waits until autovacuum has given way. Head reads queue behind the second, so that wait is short.
_LOCK = RETRY_WHILE_LOCKED.format("""
LOCK TABLE ringward.schemas IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '200ms';
LOCK TABLE ringward.schemas IN ACCESS EXCLUSIVE MODE
""")
_DROP_TRIGGER = "DROP TRIGGER IF EXISTS written_by ON ringward.schemas"
# An earlier release that reverts its own steps leaves some of this behind.
_UP = f"""
ALTER TABLE ringward.schemas ADD IF NOT EXISTS written_by xid8;
CREATE INDEX IF NOT EXISTS schemas_by_transaction ON ringward.schemas (written_by) WHERE written_by IS NOT NULL;
{_DROP_TRIGGER};
CREATE TRIGGER written_by BEFORE INSERT OR UPDATE ON ringward.schemas
    FOR EACH ROW EXECUTE FUNCTION ringward.record_schemas();
ALTER TABLE ringward.schemas ENABLE ALWAYS TRIGGER written_by
"""


def upgrade() -> None:
    """Add the column, its index and the trigger; calls wait while the table is read once, and no row is rewritten."""
    op.execute(_LOCK)
    _replace_body(_STAMP_OR_RECORD)
    for statement in _UP.split(";\n"):
        op.execute(statement)


def downgrade() -> None:
    """Remove the trigger and the column, and restore the function."""
    op.execute(_LOCK)
    op.execute(_DROP_TRIGGER)
    op.execute("ALTER TABLE ringward.schemas DROP written_by")
    _replace_body(_RECORD)


def _replace_body(body: str) -> None:
    function = _history.FUNCTION.format(name="record_schemas", settings="", body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
