"""Creates the schedule, which holds the times of relationships, and a fence that keeps earlier releases away from it.

Times are Unix seconds. ``due_at`` is the next start or end of a row. It is null once the row has expired, so its
indexes hold only live rows, and the planner cannot choose them for other searches.

Earlier releases run on these tables until the first write with times calls ``ringward.fence()``. That raises Alembic's
version, so they refuse to start, and renames two columns of ``horizon``, which they read with every head and with all
data. Later releases read those columns by position (``horizon.py``).

A transaction that maintains the schedule sets ``ringward.has_times``. The history's trigger then records times too, as
``START..END`` in the column ``value``. It rejects any other write to a tenant with times: one of an earlier release
that passed the fence just in time, or one that began before the tenant's first times, which is retried.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

revision = "0005"
down_revision = "0004"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")

_LIVE = 9223372036854775807

# An earlier release that reverts its own steps leaves the table behind.
_TABLE = f"""
CREATE TABLE IF NOT EXISTS ringward.schedule (
    id bigint GENERATED ALWAYS AS IDENTITY,
    tenant text COLLATE "C" NOT NULL,
    entity_type text COLLATE "C" NOT NULL,
    entity_id text COLLATE "C" NOT NULL,
    relation text COLLATE "C" NOT NULL,
    subject_type text COLLATE "C" NOT NULL,
    subject_id text COLLATE "C" NOT NULL,
    subject_relation text COLLATE "C" NOT NULL,
    starts_at bigint,
    ends_at bigint,
    state text COLLATE "C" NOT NULL,
    due_at bigint,
    created xid8 NOT NULL DEFAULT pg_current_xact_id(),
    expired xid8 NOT NULL DEFAULT '{_LIVE}',
    PRIMARY KEY (tenant, id)
);
CREATE UNIQUE INDEX IF NOT EXISTS schedule_by_entity ON ringward.schedule
    (tenant, entity_type, entity_id, relation, subject_relation, subject_type, subject_id, expired);
CREATE INDEX IF NOT EXISTS schedule_by_time ON ringward.schedule (due_at) WHERE due_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS schedule_by_tenant_time ON ringward.schedule (tenant, due_at) WHERE due_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS schedule_by_creation ON ringward.schedule (created);
CREATE INDEX IF NOT EXISTS schedule_by_tenant_expiry ON ringward.schedule (tenant, expired) WHERE expired < '{_LIVE}'
"""

# Roles get the rights on the new table that they have on the tuples.
_GRANT = """
DO $$ DECLARE granted record; BEGIN
    FOR granted IN
        SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS name
        FROM pg_class, aclexplode(relacl)
        WHERE oid = 'ringward.tuples'::regclass AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE 'GRANT ' || granted.privilege_type || ' ON ringward.schedule TO ' || granted.name;
    END LOOP;
END $$
"""

# Head reads queue behind the lock, so the wait for it is short: it fails while a dump holds the table.
_IS_FENCED = "(SELECT version_num >= '0005' FROM ringward.alembic_version)"
FENCE = f"""
CREATE OR REPLACE FUNCTION ringward.fence() RETURNS void LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
BEGIN
    IF {_IS_FENCED} THEN RETURN; END IF;
    IF NOT has_table_privilege(
        coalesce(nullif(current_setting('role'), 'none'), session_user), 'ringward.schedule', 'INSERT'
    ) THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for table schedule';
    END IF;
    LOCK TABLE ringward.horizon IN ACCESS EXCLUSIVE MODE;
    IF {_IS_FENCED} THEN RETURN; END IF;
    ALTER TABLE ringward.horizon RENAME snapshot TO fenced_snapshot;
    ALTER TABLE ringward.horizon RENAME id_offset TO fenced_id_offset;
    UPDATE ringward.alembic_version SET version_num = '0005';
END $$
"""
_UNFENCE = """
DO $$ BEGIN
    IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'ringward.horizon'::regclass AND attname = 'fenced_snapshot')
    THEN
        ALTER TABLE ringward.horizon RENAME fenced_snapshot TO snapshot;
        ALTER TABLE ringward.horizon RENAME fenced_id_offset TO id_offset;
    END IF;
END $$
"""

# A relationship is recorded as deleted if its tuple was deleted (``went``) or its pending start was cancelled. It is
# recorded as written if its tuple was created (``came``) or its times changed.
_KEY = "entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_TIMES = "concat(starts_at, '..', ends_at)"
_RECORD_WITH_TIMES = f"""
WITH changes AS MATERIALIZED ({_history.CHANGES}),
relationships AS MATERIALIZED (
    SELECT {_KEY}, min(id) AS id, bool_or(went) AS went, bool_or(came) AS came,
        max(old_times) AS old_times, max(old_state) AS old_state, max(new_times) AS new_times
    FROM (
        SELECT {_KEY}, id, is_deletion AS went, NOT is_deletion AS came,
            NULL::text AS old_times, NULL::text AS old_state, NULL::text AS new_times
        FROM changes WHERE kind = 1
        UNION ALL (
            SELECT {_KEY}, id, false, false, {_TIMES}, state, NULL FROM ringward.schedule
            WHERE tenant = NEW.tenant AND expired BETWEEN NEW.id AND NEW.id AND expired < '{_LIVE}'
            ORDER BY expired OFFSET 0
        ) UNION ALL (
            SELECT {_KEY}, id, false, false, NULL, NULL, {_TIMES} FROM ringward.schedule
            WHERE tenant = NEW.tenant AND created BETWEEN NEW.id AND NEW.id ORDER BY created OFFSET 0
        )
    ) AS parts GROUP BY {_KEY}
)
INSERT INTO ringward.history (changed_at, tenant, caller, request_id, reason, {_history.ITEM})
SELECT NEW.created_at, NEW.tenant, {_history.AUTHOR}, {_history.ITEM} FROM (
    SELECT * FROM changes WHERE kind = 2
    UNION ALL SELECT 1, true, id, {_KEY}, NULL, old_times FROM relationships
    WHERE went OR old_state = 'pending' AND NOT came AND new_times IS NULL
    UNION ALL SELECT 1, false, id, {_KEY}, NULL, new_times FROM relationships
    WHERE came OR new_times IS NOT NULL OR old_state = 'active' AND NOT went
) AS entries ORDER BY kind, is_deletion DESC, id
"""
RECORD = f"""
IF current_setting('ringward.has_times', true) = 'on' THEN
    {_RECORD_WITH_TIMES};
ELSIF (
    SELECT due_at FROM ringward.schedule WHERE tenant = NEW.tenant AND due_at IS NOT NULL ORDER BY due_at LIMIT 1
) IS NULL THEN
    {_history.RECORD_DATA};
ELSE
    RAISE serialization_failure USING MESSAGE = 'the tenant has timed relationships, which this write ignored';
END IF
"""


def upgrade() -> None:
    """Create the table and the fence, which stays open; no existing row is read or rewritten."""
    for statement in _TABLE.split(";\n"):
        op.execute(statement)
    op.execute(_GRANT)
    op.execute(FENCE)
    replace_trigger_body(RECORD)


def downgrade() -> None:
    """Remove the table and the fence."""
    replace_trigger_body(_history.RECORD_DATA)
    op.execute(_UNFENCE)
    op.execute("DROP FUNCTION ringward.fence")
    op.execute("DROP TABLE ringward.schedule")


def replace_trigger_body(body: str) -> None:
    """Replace the function that copies the changes of a transaction to the history."""
    function = _history.FUNCTION.format(name="record_transactions", settings=_history.FIXED_PLAN, body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
