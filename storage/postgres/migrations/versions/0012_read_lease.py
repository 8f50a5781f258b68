"""Adds the read lease to ``horizon``, and the *lease fence*, which refuses writes that don't wait out the lease.

The fence is a trigger on each table with which a write can begin. It fires for a statement that has parameters, in a
transaction without the setting ``ringward.waits_for_lease``. Step 15 removes it.

As in step 9, there is no new function. The triggers borrow that of the history of ``tenants``, which earlier releases
never replace, and drop together with its triggers.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0012"
down_revision = "0011"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")

_IS_EARLIER_RELEASE = (
    "current_setting('ringward.waits_for_lease', true) IS DISTINCT FROM 'on' AND strpos(current_query(), '$1') > 0"
)
# A trigger for the statement also refuses a write that changes no row. Writers lock ``transactions`` first.
_TRIGGERS = {
    "ringward.transactions": ("INSERT", f"ROW WHEN ({_IS_EARLIER_RELEASE} AND NEW.tenant <> '')"),
    "ringward.tenants": ("INSERT", f"STATEMENT WHEN ({_IS_EARLIER_RELEASE})"),
    "ringward.schemas": ("INSERT", f"STATEMENT WHEN ({_IS_EARLIER_RELEASE})"),
    "ringward.bundles": ("INSERT OR DELETE", f"STATEMENT WHEN ({_IS_EARLIER_RELEASE})"),
}
ADD_FENCE = ";".join(
    f"""
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND tgname = 'lease_fence') THEN
        CREATE TRIGGER lease_fence BEFORE {events} ON {table} FOR EACH {each}
            EXECUTE FUNCTION ringward.record_tenants();
    END IF;
    ALTER TABLE {table} ENABLE ALWAYS TRIGGER lease_fence
    """
    for table, (events, each) in _TRIGGERS.items()
)

_, _RECORD = _history.TRIGGERS["tenants"]
# The lock is only tried: a write that queued for it would keep its tenant's locks from the writes of this release.
# Above READ COMMITTED the snapshot may be older than the lease, and locking the row then fails.
# Earlier releases log this message, and answer INTERNAL. With RW001 they would pass it on, but as FAILED_PRECONDITION,
# which a caller could take for "this ban exists already".
_FENCE_OR_RECORD = f"""
IF TG_NAME = 'lease_fence' THEN
    IF pg_try_advisory_xact_lock_shared(x'72776764'::int, 3) THEN
        IF current_setting('transaction_isolation') <> 'read committed' THEN
            PERFORM FROM ringward.horizon FOR SHARE;
        END IF;
        IF NOT EXISTS (SELECT FROM ringward.horizon WHERE wait_ms > 0) THEN
            RETURN NEW;
        END IF;
    END IF;
    RAISE SQLSTATE 'RW002' USING MESSAGE = 'this node is too old to write while the database has a read lease;'
        ' upgrade the node, or run `ringward lease set 0` with the newer release';
END IF;
{_RECORD}
"""

_DROP_COLUMNS = "ALTER TABLE ringward.horizon DROP lease_ms, DROP wait_ms, DROP lease_changes"
# An earlier release that reverts its own steps leaves the columns behind.
_ADD_COLUMNS = """
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'ringward.horizon'::regclass AND attname = 'lease_ms') THEN
    ALTER TABLE ringward.horizon
        ADD lease_ms integer NOT NULL DEFAULT 0,
        ADD wait_ms integer NOT NULL DEFAULT 0,
        ADD lease_changes bigint NOT NULL DEFAULT 0,
        ADD CONSTRAINT lease_within_wait CHECK (0 <= lease_ms AND lease_ms <= wait_ms AND wait_ms <= 1000);
END IF
"""

_OUTWAIT_AUTOVACUUM = f"LOCK TABLE ringward.horizon, {', '.join(_TRIGGERS)} IN SHARE UPDATE EXCLUSIVE MODE"
_SHORT_WAITS = "SET LOCAL lock_timeout = '200ms'"  # for locks behind which head reads queue
_DROP_FENCE = ";".join(f"DROP TRIGGER IF EXISTS lease_fence ON {table}" for table in _TRIGGERS)


def upgrade() -> None:
    """Add the triggers and the columns; calls wait for a moment, and no row is rewritten."""
    _replace_body(_FENCE_OR_RECORD)
    op.execute(RETRY_WHILE_LOCKED.format(f"{_OUTWAIT_AUTOVACUUM}; {ADD_FENCE}; {_SHORT_WAITS}; {_ADD_COLUMNS}"))


def downgrade() -> None:
    """Remove the columns and the triggers, and restore the function."""
    op.execute(RETRY_WHILE_LOCKED.format(f"{_OUTWAIT_AUTOVACUUM}; {_SHORT_WAITS}; {_DROP_COLUMNS}; {_DROP_FENCE}"))
    _replace_body(_RECORD)


def _replace_body(body: str) -> None:
    function = _history.FUNCTION.format(name="record_tenants", settings="", body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
