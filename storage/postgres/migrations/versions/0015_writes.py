"""Makes a write one call of a function, and an added relationship its own entry of the history (docs/adr/0019).

A transaction that only adds relationships stores its time and authors in their rows, and skips the history's trigger.
Such a row has a ``written_at``. When it expires, the trigger ``entries`` moves its entry to ``history``, under the same
id. The view ``entries`` shows the entries of both tables. No row is rewritten.

The fences of steps 5, 6, 12 and 14 go, since no earlier release starts on these tables. A node of 0.9.0 that is running
goes on writing, and the triggers record its changes. Its reads of the history would miss the entries in ``tuples``.
They fail instead, as do its undos and erasures, since the column ``is_deletion`` gets another name. The repairs of
earlier releases don't look at the version, and would add the fences again. They fail since the function that the lease
fence borrows gets another name too.

The list filters of 0.9.0 look for ended relationships in the history only if the fence of step 5 is closed, that is, if
two columns of ``horizon`` are renamed. No write closes it after this step. So ``CLOSE_FENCE`` does, whenever 0.9.0 can
meet the tables: before an upgrade of tables that are in use, and before the way back.

Checks must not wait for this step. So on tables that are in use, ``admin/migrating.py`` applies it in parts:

1. ``COLUMNS``, each in its own transaction. One that locked two tables would starve or deadlock with head reads.
2. ``INDEXES``, concurrently.
3. ``CLOSE_FENCE`` and ``FENCES``, each in its own transaction.
4. ``upgrade``, with the change of the version. It skips what the other parts have done, and then stops only writes.

Every part can be repeated, and 0.9.0 runs and starts until the last has committed. The way back is ``CLOSE_FENCE``,
``downgrade`` with the change of the version, and then ``CLEAN_UP``, each in its own transaction.
"""
# ruff: noqa: SLF001 - this step replaces and restores the SQL of earlier ones

from __future__ import annotations

import re
from importlib import import_module

from alembic import op

from ringward.storage.postgres.admin.indexes import ConcurrentIndex
from ringward.storage.postgres.history_triggers import ADD_HISTORY_TRIGGER
from ringward.storage.postgres.horizon import SNAPSHOT_COLUMN
from ringward.storage.postgres.migrations.write_function import LOCK, RELEASE_ENTRY, WRITE
from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0015"
down_revision = "0014"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")
_replication = import_module("ringward.storage.postgres.migrations.versions.0006_replication")
_resets = import_module("ringward.storage.postgres.migrations.versions.0010_resets")
_schema_writes = import_module("ringward.storage.postgres.migrations.versions.0011_schema_writes")
_lease = import_module("ringward.storage.postgres.migrations.versions.0012_read_lease")
_renames = import_module("ringward.storage.postgres.migrations.versions.0014_renames")


def _alone(table: str, statements: str, *, if_needed: str = "true") -> str:
    """Return SQL that changes one table, for which it has to wait for all readers.

    The first lock waits until autovacuum has given way. Head reads queue behind the second, so that wait is short.
    """
    return RETRY_WHILE_LOCKED.format(f"""IF {if_needed} THEN
        LOCK TABLE ringward.{table} IN SHARE UPDATE EXCLUSIVE MODE;
        SET LOCAL lock_timeout = '200ms';
        LOCK TABLE ringward.{table} IN ACCESS EXCLUSIVE MODE;
        {statements};
    END IF""")


def _has_trigger(table: str, condition: str) -> str:
    return f"EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'ringward.{table}'::regclass AND {condition})"


_HISTORY_TRIGGER = """
DROP TRIGGER IF EXISTS history ON ringward.transactions;
CREATE CONSTRAINT TRIGGER history AFTER INSERT ON ringward.transactions INITIALLY DEFERRED
    FOR EACH ROW {} EXECUTE FUNCTION ringward.record_transactions()
"""
COLUMNS = (
    _alone(
        "tuples",
        """ALTER TABLE ringward.tuples ADD written_at timestamptz,
        ADD caller text COLLATE "C", ADD request_id text COLLATE "C", ADD reason text""",
        if_needed="""NOT EXISTS (
            SELECT FROM pg_attribute WHERE attrelid = 'ringward.tuples'::regclass AND attname = 'written_at'
        )""",
    ),
    _alone(
        "transactions",
        f"""ALTER TABLE ringward.transactions ADD IF NOT EXISTS attempt uuid,
        ADD IF NOT EXISTS only_adds boolean NOT NULL DEFAULT false, ADD IF NOT EXISTS deleted_items integer[];
        {_HISTORY_TRIGGER.format("WHEN (NOT NEW.only_adds)")}""",
        if_needed="NOT " + _has_trigger("transactions", "tgname = 'history' AND tgqual IS NOT NULL"),
    ),
)
_HAS_TIMES = "kind = 1 AND value IS NOT NULL"
# The rows of a transaction have the same key in the first index, which stores it only once. The last one finds the
# relationships that had times, since the names of the horizon's columns no longer tell whether there are any.
INDEXES = (
    ConcurrentIndex("tuples", "by_time", "(tenant, written_at) WHERE written_at IS NOT NULL"),
    ConcurrentIndex("transactions", "by_attempt", "(attempt) WHERE attempt IS NOT NULL", is_unique=True),
    ConcurrentIndex("history", "with_times", f"(tenant, entity_type, entity_id, changed_at, id) WHERE {_HAS_TIMES}"),
)
_RENAME_HORIZON = """
ALTER TABLE ringward.horizon RENAME {old}snapshot TO {new}snapshot;
ALTER TABLE ringward.horizon RENAME {old}id_offset TO {new}id_offset
"""
CLOSE_FENCE = _alone(
    "horizon", _RENAME_HORIZON.format(old="", new="fenced_"), if_needed=f"({SNAPSHOT_COLUMN}) = 'snapshot'"
)
FENCES = tuple(
    _alone(
        table,
        ";".join(f"DROP TRIGGER IF EXISTS {name} ON ringward.{table}" for name in names),
        if_needed=_has_trigger(table, f"tgname IN ({', '.join(map(repr, names))})"),
    )
    for table, names in {
        "schedule": ("fence",),
        "tenants": ("lease_fence",),
        "bundles": ("lease_fence",),
        "schemas": ("lease_fence", "rename_fence"),
        "transactions": ("lease_fence", "rename_fence"),
    }.items()
)
CLEAN_UP = (
    _alone(
        "transactions",
        f"""{_HISTORY_TRIGGER.format("")};
        ALTER TABLE ringward.transactions DROP attempt, DROP only_adds, DROP deleted_items""",
    ),
    # An open fence saves 0.9.0 the search of the history. Each write reads ``horizon``, so none runs during the test.
    _alone(
        "horizon",
        f"""IF NOT EXISTS (SELECT FROM ringward.schedule)
            AND NOT EXISTS (SELECT FROM ringward.history WHERE {_HAS_TIMES})
        THEN {_RENAME_HORIZON.format(old="fenced_", new="")}; END IF""",
    ),
    _alone("history", "DROP INDEX ringward.history_with_times"),
)

# No write may run a trigger while its function and the table are changed. Writers lock ``transactions`` first, and
# readers lock the view before the history.
_WRITTEN_TABLES = ", ".join(f"ringward.{table}" for table in (*_history.TRIGGERS, "tuples", "schedule"))
_STOP_WRITES = RETRY_WHILE_LOCKED.format(f"""
LOCK TABLE {_WRITTEN_TABLES} IN SHARE ROW EXCLUSIVE MODE;
DROP VIEW IF EXISTS ringward.entries;
LOCK TABLE ringward.history IN ACCESS EXCLUSIVE MODE
""")

_ITEM = "tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_AUTHOR = "caller, request_id, reason"
_COPY_ENTRIES = f"""
INSERT INTO ringward.history (changed_at, id, kind, was_deleted, {_ITEM}, {_AUTHOR}) OVERRIDING SYSTEM VALUE
SELECT written_at, id, 1, false, {_ITEM}, {_AUTHOR} FROM {{}} WHERE written_at IS NOT NULL
"""
# A statement may expire a row without clearing its entry. The second statement does that, and fires the trigger again.
# The plan is made once, perhaps for a single row, and a nested loop would take quadratic time for many.
_MOVE_ENTRIES = f"""
CREATE OR REPLACE FUNCTION ringward.move_entries() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET enable_nestloop = off AS $$
BEGIN
    {_COPY_ENTRIES.format("old_rows")}
        AND NOT EXISTS (SELECT FROM new_rows AS kept WHERE kept.id = old_rows.id AND kept.written_at IS NOT NULL);
    IF EXISTS (SELECT FROM new_rows WHERE written_at IS NOT NULL AND expired < '{_history._LIVE}') THEN
        INSERT INTO ringward.tuples OVERRIDING SYSTEM VALUE
        SELECT * FROM new_rows WHERE written_at IS NOT NULL AND expired < '{_history._LIVE}'
        ON CONFLICT (tenant, id) DO UPDATE SET {RELEASE_ENTRY};
    END IF;
    RETURN NULL;
END $$
"""
# The entries in rows outlast a TRUNCATE of the history, so its oldest entry no longer tells an undo what is missing.
# As in step 9, a restore must find all tables empty.
_RECORD_TRUNCATION = f"""
CREATE OR REPLACE FUNCTION ringward.record_truncation() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO ringward.history (changed_at, kind, was_deleted, tenant, {_AUTHOR})
    SELECT clock_timestamp(), 5, true, '(truncation)', '', '', '' FROM ringward.horizon;
    RETURN NULL;
END $$
"""
# 0.9.0 would take the entries that outlasted a TRUNCATE for a complete history.
_REMOVE_TRUNCATED = """
DELETE FROM ringward.history AS old USING ringward.history AS mark
WHERE mark.tenant = '(truncation)' AND old.kind = 1 AND old.changed_at < mark.changed_at
    AND NOT EXISTS (SELECT FROM ringward.history WHERE kind = 3 AND changed_at < mark.changed_at)
"""
# The view names no column with transaction ids, since a repair could then no longer rewrite it.
_VIEW = f"""
CREATE VIEW ringward.entries AS
SELECT changed_at, id, kind, was_deleted AS is_deletion, {_ITEM}, value_kind, value, {_AUTHOR}, false AS is_in_row
FROM ringward.history
UNION ALL SELECT written_at, id, 1::smallint, false, {_ITEM}, NULL::smallint, NULL::text, {_AUTHOR}, true
FROM ringward.tuples WHERE written_at IS NOT NULL
"""
# Moved entries bring the ids of their rows along. These go on above the history's earlier ids, since the erasure of
# 0.9.0 finds an entry by its id alone after a rollback. The history's own ids go on far above both.
_RAISE_IDS = """
DO $$ DECLARE
    next_entry bigint = nextval(pg_get_serial_sequence('ringward.history', 'id'));
    of_rows regclass = pg_get_serial_sequence('ringward.tuples', 'id');
BEGIN
    IF next_entry < 1e15 AND next_entry - 1 > coalesce(pg_sequence_last_value(of_rows), 0) THEN
        PERFORM setval(of_rows, next_entry - 1);
    END IF;
    EXECUTE format('ALTER TABLE ringward.history ALTER id SET START WITH %s RESTART WITH %s',
        1e15::bigint, greatest(1e15::bigint, next_entry));
END $$
"""
# Roles that may read the history may read the view. The functions can do only what their caller may.
_GRANT = """
DO $$ DECLARE name text; BEGIN
    FOR name IN
        SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        WHERE oid = 'ringward.history'::regclass AND privilege_type = 'SELECT'
    LOOP
        EXECUTE 'GRANT SELECT ON ringward.entries TO ' || name;
    END LOOP;
    GRANT EXECUTE ON FUNCTION ringward.lock, ringward.write TO PUBLIC;
    REVOKE EXECUTE ON FUNCTION ringward.move_entries, ringward.record_truncation FROM PUBLIC;
END $$
"""

_BODIES_OF_STEP_14 = {
    "transactions": _resets._BODY,
    "tenants": _lease._FENCE_OR_RECORD,
    "schemas": _schema_writes._STAMP_OR_RECORD,
    "bundles": _renames._FENCE_OR_RECORD,
    "deletions_of_tenants": _resets._RECORD_DELETION_OR_ADMIT_RESET,
}
# The name of the horizon's column no longer tells whether the database has had times.
_BODIES = {
    **_BODIES_OF_STEP_14,
    "transactions": _resets._BODY.replace(f"({SNAPSHOT_COLUMN}) <> 'snapshot'", "true").replace(
        "'temporary relationships", "'any temporary relationships"
    ),
    "tenants": _lease._RECORD,
    "bundles": _renames._RECORD,
}
_IN_COLUMN_LIST = re.compile(r"(INSERT INTO ringward\.history \([^)]*)is_deletion")


def upgrade() -> None:
    """Add the columns, the indexes, the view and the functions, and remove the fences."""
    for statement in (_STOP_WRITES, *COLUMNS, *(index.creation for index in INDEXES), *FENCES):
        op.execute(statement)
    for table, body in _BODIES.items():
        _replace_body(table, _IN_COLUMN_LIST.sub(r"\1was_deleted", body))
    for statement in (
        "DROP FUNCTION ringward.fence_schedule, ringward.fence, ringward.force_fence",
        "ALTER FUNCTION ringward.record_tenants RENAME TO record_tenant_changes",
        "ALTER TABLE ringward.history RENAME is_deletion TO was_deleted",
        _RAISE_IDS,
        _MOVE_ENTRIES,
        _RECORD_TRUNCATION,
        *ADD_HISTORY_TRIGGER.values(),
        _VIEW,
        LOCK,
        WRITE,
        _GRANT,
    ):
        op.execute(statement)


def downgrade() -> None:
    """Copy the entries of the live rows to the history, and restore what 0.9.0 needs.

    Writes wait while the entries are copied. The rows must lose their entries in the same transaction, or another
    upgrade would show those twice. That is its last statement, and the only one for which checks wait.
    """
    for statement in (
        _STOP_WRITES,
        _COPY_ENTRIES.format("ringward.tuples"),
        _REMOVE_TRUNCATED,
        "DROP FUNCTION ringward.record_truncation CASCADE",
        "ALTER TABLE ringward.history RENAME was_deleted TO is_deletion",
        "ALTER FUNCTION ringward.record_tenant_changes RENAME TO record_tenants",
    ):
        op.execute(statement)
    for table, body in _BODIES_OF_STEP_14.items():
        _replace_body(table, body)
    for statement in (
        _replication._FORCE_FENCE,
        _replication._FENCE,
        _replication._TRIGGER_FUNCTION,
        "CREATE TRIGGER fence BEFORE INSERT ON ringward.schedule EXECUTE FUNCTION ringward.fence_schedule()",
        "REVOKE EXECUTE ON FUNCTION ringward.force_fence, ringward.fence_schedule FROM PUBLIC",
        f"DO $$ BEGIN {_lease.ADD_FENCE}; {_renames.ADD_FENCE}; END $$",
        _alone(
            "tuples",
            """DROP FUNCTION ringward.move_entries, ringward.write, ringward.lock CASCADE;
            ALTER TABLE ringward.tuples DROP written_at, DROP caller, DROP request_id, DROP reason""",
        ),
    ):
        op.execute(statement)


def _replace_body(table: str, body: str) -> None:
    settings = _history.FIXED_PLAN if table == "transactions" else ""
    function = _history.FUNCTION.format(name=f"record_{table}", settings=settings, body=body)
    op.execute(function.replace("CREATE FUNCTION", "CREATE OR REPLACE FUNCTION"))
