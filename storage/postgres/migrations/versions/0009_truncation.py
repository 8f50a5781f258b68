"""Adds the triggers that record a TRUNCATE as a *reset*, after which all earlier snapshots have expired.

A reset is a row of ``transactions`` with an empty tenant. Its trigger moves the horizon to a snapshot that sees that
row, and stores it as a moment, by which ``read/times.py`` finds the states from then on. It also raises the
history's watermark (``history/retention.py``), so that no earlier change is undone. Users insert such a row themselves
after other changes by SQL. See also ``truncation.py``.

All of this is in the existing function of the history's trigger, since a new function would make ``pg_restore --clean``
of an earlier dump fail.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

from ringward.storage.postgres.horizon import HORIZON, SNAPSHOT_COLUMN
from ringward.storage.postgres.truncation import ADD_TRIGGERS

revision = "0009"
down_revision = "0008"

_schedule = import_module("ringward.storage.postgres.migrations.versions.0005_schedule")
_authors = import_module("ringward.storage.postgres.migrations.versions.0008_authors")

# A deferred trigger would make a later TRUNCATE of ``transactions`` in the same transaction fail.
_RECORD_TRUNCATION = """
SET CONSTRAINTS ringward.history IMMEDIATE;
INSERT INTO ringward.transactions (tenant) VALUES ('') ON CONFLICT DO NOTHING
"""

# Only a warning: the user may be about to fill the table again. The fence renames a column with the first times.
_WARN_OF_TIMES = f"""
IF ({SNAPSHOT_COLUMN}) <> 'snapshot' THEN
    IF TG_TABLE_NAME = 'schedule' THEN
        IF EXISTS (SELECT FROM ringward.tuples) THEN
            RAISE WARNING 'temporary relationships in ringward.tuples have lost their ends, and are now permanent'
                USING HINT = 'Truncate ringward.tuples together with ringward.schedule.';
        END IF;
    ELSIF coalesce(pg_partition_root(TG_RELID), TG_RELID) = 'ringward.tuples'::regclass THEN
        IF EXISTS (SELECT FROM ringward.schedule WHERE due_at IS NOT NULL) THEN
            RAISE WARNING 'ringward.schedule still has relationships with times; those that are pending will start'
                USING HINT = 'Remove the rows of the same tenants from ringward.schedule.';
        END IF;
    END IF;
END IF
"""

# The new horizon sees this transaction and all that it sees. Like a head, it ends at the newest transaction of the
# store, so that the next head covers it. The row is locked first, so that it covers a concurrent reset too. In a
# restored database that awaits its repair, the server has not reached the newest id yet, and the horizon does not move.
_MOVE_HORIZON = f"""
DECLARE
    own bigint = pg_current_xact_id()::text;
    moved pg_snapshot;
BEGIN
    PERFORM FROM {HORIZON} WHERE NOT pg_visible_in_snapshot(pg_current_xact_id(), snapshot) FOR UPDATE;
    IF FOUND THEN
        SELECT concat(coalesce(hidden[1], newest + 1), ':', newest + 1, ':', array_to_string(hidden, ',')) INTO moved
        FROM pg_current_snapshot() AS taken,
            LATERAL (SELECT id::text::bigint FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS last (newest),
            LATERAL (SELECT ARRAY(
                SELECT xid FROM (
                    SELECT pg_snapshot_xip(taken)::text::bigint
                    UNION SELECT generate_series(pg_snapshot_xmax(taken)::text::bigint, own)
                ) AS unseen (xid) WHERE xid < newest AND xid <> own ORDER BY xid
            )) AS running (hidden)
        WHERE newest = own OR newest < pg_snapshot_xmax(taken)::text::bigint;
    END IF;
    IF moved IS NOT NULL THEN
        EXECUTE 'UPDATE ringward.horizon SET ' || quote_ident(({SNAPSHOT_COLUMN})) || ' = $1' USING moved;
        INSERT INTO ringward.moments (snapshot) VALUES (moved);
        INSERT INTO ringward.history (changed_at, kind, is_deletion, tenant, value, caller, request_id, reason)
        SELECT noted, 5, true, '(watermark)', lpad((extract(epoch FROM noted) * 1e6)::bigint::text, 20, '0'), '', '', ''
        FROM clock_timestamp() AS noted;
    END IF;
END
"""

# Without a horizon all tables were emptied, for a restore that must find them empty. A restored reset has another id.
BODY = f"""
IF TG_OP = 'TRUNCATE' THEN
    IF EXISTS (SELECT FROM ringward.horizon) THEN
        {_RECORD_TRUNCATION};
        {_MOVE_HORIZON};
        {_WARN_OF_TIMES};
    END IF;
ELSIF NEW.tenant <> '' THEN
    {_authors.BODY};
ELSIF NEW.id = pg_current_xact_id() THEN
    {_MOVE_HORIZON};
END IF
"""

_DROP_TRIGGERS = """
DO $$ DECLARE name regclass; BEGIN
    FOR name IN
        SELECT tgrelid FROM pg_trigger WHERE tgname = 'reset' AND tgfoid = 'ringward.record_transactions'::regproc
    LOOP
        EXECUTE 'DROP TRIGGER reset ON ' || name;
    END LOOP;
END $$
"""


def upgrade() -> None:
    """Replace the trigger's function, and add the triggers.

    Writes wait for a moment; reads and dumps go on.
    """
    _schedule.replace_trigger_body(BODY)
    op.execute(ADD_TRIGGERS)


def downgrade() -> None:
    """Remove the triggers, and restore the function of step 8."""
    op.execute(_DROP_TRIGGERS)
    _schedule.replace_trigger_body(_authors.BODY)
