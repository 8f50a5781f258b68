"""Lets checks read the schedule, and makes the fence and the sequences safe for logical replication.

- ``schedule_by_subject`` serves lookups while a start or end is due, as ``tuples_by_subject`` does otherwise.
- The history's trigger finds a tenant's times by that tenant's index, whatever the statistics say.
- A trigger on the schedule calls the fence, so nodes need no right to execute it.
- The fence refuses to rename columns that are published, since that stops subscribers. The owner of the tables calls
  ``ringward.force_fence()`` on each server instead.
- Every role may read the sequences, so that a node can tell whether they are behind the rows.
"""

from __future__ import annotations

from importlib import import_module

from alembic import op

revision = "0006"
down_revision = "0005"

_schedule = import_module("ringward.storage.postgres.migrations.versions.0005_schedule")

# An earlier release that reverts its own steps leaves some of this behind.
_INDEX = """
CREATE INDEX IF NOT EXISTS schedule_by_subject ON ringward.schedule
    (tenant, subject_type, subject_id, subject_relation, entity_type, relation, entity_id)
"""

# Alembic's version can't tell: it is replicated, and the names of columns are not.
_IS_FENCED = (
    "EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'ringward.horizon'::regclass AND attname = 'fenced_snapshot')"
)
# Head reads queue behind the lock, so the wait for it is short: it fails while a dump holds the table.
_FORCE_FENCE = f"""
CREATE OR REPLACE FUNCTION ringward.force_fence() RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
BEGIN
    LOCK TABLE ringward.horizon IN ACCESS EXCLUSIVE MODE;
    IF {_IS_FENCED} THEN RETURN; END IF;
    ALTER TABLE ringward.horizon RENAME snapshot TO fenced_snapshot;
    ALTER TABLE ringward.horizon RENAME id_offset TO fenced_id_offset;
    UPDATE ringward.alembic_version SET version_num = '0005' WHERE version_num < '0005';
END $$
"""
_FENCE = f"""
CREATE OR REPLACE FUNCTION ringward.fence() RETURNS void LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    publication name;
BEGIN
    IF {_IS_FENCED} THEN RETURN; END IF;
    IF NOT has_table_privilege(
        coalesce(nullif(current_setting('role'), 'none'), session_user), 'ringward.schedule', 'INSERT'
    ) THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for table schedule';
    END IF;
    SELECT pubname INTO publication FROM pg_publication_tables WHERE schemaname = 'ringward' AND tablename = 'horizon';
    IF FOUND THEN
        RAISE SQLSTATE 'RW001' USING MESSAGE = 'the first relationship with times renames two columns, which would stop'
            ' the subscribers of the publication ' || quote_ident(publication)
            || '; see "Logical replication" in docs/guides/postgres.md';
    END IF;
    PERFORM ringward.force_fence();
END $$
"""
_TRIGGER_FUNCTION = """
CREATE FUNCTION ringward.fence_schedule() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN PERFORM ringward.fence(); RETURN NULL; END $$
"""
_DROP_TRIGGER = "DROP FUNCTION IF EXISTS ringward.fence_schedule CASCADE"
RECORD = _schedule.RECORD.replace(
    "tenant = NEW.tenant AND due_at IS NOT NULL ORDER BY due_at",
    "tenant BETWEEN NEW.tenant AND NEW.tenant AND due_at IS NOT NULL ORDER BY tenant, due_at",
)


def upgrade() -> None:
    """Create the index, which holds up writes while it reads the schedule, and replace the functions."""
    for statement in (
        _INDEX,
        _FORCE_FENCE,
        _FENCE,
        _DROP_TRIGGER,
        _TRIGGER_FUNCTION,
        "CREATE TRIGGER fence BEFORE INSERT ON ringward.schedule EXECUTE FUNCTION ringward.fence_schedule()",
        "REVOKE EXECUTE ON FUNCTION ringward.force_fence, ringward.fence_schedule FROM PUBLIC",
        "GRANT SELECT ON ALL SEQUENCES IN SCHEMA ringward TO PUBLIC",
    ):
        op.execute(statement)
    _schedule.replace_trigger_body(RECORD)


def downgrade() -> None:
    """Restore the state after step 5; a closed fence stays closed."""
    for statement in (
        "REVOKE SELECT ON ALL SEQUENCES IN SCHEMA ringward FROM PUBLIC",
        _DROP_TRIGGER,
        _schedule.FENCE,
        "DROP FUNCTION ringward.force_fence",
        "DROP INDEX ringward.schedule_by_subject",
    ):
        op.execute(statement)
    _schedule.replace_trigger_body(_schedule.RECORD)
