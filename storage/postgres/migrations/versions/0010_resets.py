"""Gives the reset that users insert its own triggers, and restores the past of a database whose ids were lowered.

- ``reset_at_commit`` moves the horizon with ``session_replication_role = replica`` too, where the history's trigger
  does not fire. Like the trigger for TRUNCATE, it does not fire in the worker of a subscription.
- ``reset_once`` skips a transaction's second reset, such as one after a TRUNCATE, which would be a duplicate key.

Their conditions don't name the column ``id``, since a repair could then no longer rewrite it.

As in step 9, there is no new function. ``reset_once`` borrows that of ``deletions_of_tenants``, which earlier releases
drop together with its triggers. They may replace that of ``transactions`` by one that would skip every reset.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.admin.lowering import ADD_FIRST_MOMENT
from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0010"
down_revision = "0009"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")
_schedule = import_module("ringward.storage.postgres.migrations.versions.0005_schedule")
_truncation = import_module("ringward.storage.postgres.migrations.versions.0009_truncation")

_BODY = _truncation.BODY.replace("ringward.history IMMEDIATE", "ringward.history, ringward.reset_at_commit IMMEDIATE")

_, _RECORD_DELETION = _history.TRIGGERS["deletions_of_tenants"]
_RECORD_DELETION_OR_ADMIT_RESET = f"""
IF TG_NAME <> 'reset_once' THEN
    {_RECORD_DELETION};
ELSIF NOT EXISTS (SELECT FROM ringward.transactions WHERE tenant = '' AND id = NEW.id) THEN
    RETURN NEW;
END IF
"""

_FOR_RESETS = "FOR EACH ROW WHEN (NEW.tenant = '' AND current_query() IS NOT NULL)"
_DROP_TRIGGERS = """
DROP TRIGGER IF EXISTS reset_once ON ringward.transactions;
DROP TRIGGER IF EXISTS reset_at_commit ON ringward.transactions
"""
# An earlier release that reverts its own steps leaves the triggers behind.
_ADD_TRIGGERS = f"""
{_DROP_TRIGGERS};
CREATE TRIGGER reset_once BEFORE INSERT ON ringward.transactions
    {_FOR_RESETS} EXECUTE FUNCTION ringward.record_deletions_of_tenants();
CREATE CONSTRAINT TRIGGER reset_at_commit AFTER INSERT ON ringward.transactions INITIALLY DEFERRED
    {_FOR_RESETS} EXECUTE FUNCTION ringward.record_transactions();
ALTER TABLE ringward.transactions ENABLE ALWAYS TRIGGER reset_once, ENABLE ALWAYS TRIGGER reset_at_commit
"""


def upgrade() -> None:
    """Add the moment that earlier repairs left out, and the triggers.

    Writes wait for a moment; reads and dumps go on.
    """
    op.execute(ADD_FIRST_MOMENT)
    _schedule.replace_trigger_body(_BODY)
    _replace_deletion_body(_RECORD_DELETION_OR_ADMIT_RESET)
    op.execute(RETRY_WHILE_LOCKED.format(_ADD_TRIGGERS))


def downgrade() -> None:
    """Remove the triggers, and restore the functions; the moment stays."""
    op.execute(RETRY_WHILE_LOCKED.format(_DROP_TRIGGERS))
    _replace_deletion_body(_RECORD_DELETION)
    _schedule.replace_trigger_body(_truncation.BODY)


def _replace_deletion_body(body: str) -> None:
    function = _history.FUNCTION.format(name="record_deletions_of_tenants", settings="", body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
