"""Creates the history, with a row for each written or deleted item, and the triggers that insert them.

Triggers also record the changes of earlier releases, which know nothing of the table. A node names the author of its
transaction in the setting ``ringward.author``: a JSON array of caller, request id and reason, in hexadecimal UTF-8.

Changes of data are copied once for each transaction, right before its commit, from the rows that carry its id. So
``tuples`` and ``attributes`` need no triggers, and can be replaced by partitioned tables. The history stores no
transaction ids, so a repair leaves it as it is.

``kind`` is 1 for a relationship, 2 for an attribute, 3 for a schema version, 4 for a bundle and 5 for the tenant.
``relation`` also holds the name of an attribute or bundle, and the id of a version.
"""

from __future__ import annotations

from alembic import op

revision = "0004"
down_revision = "0003"

_LIVE = 9223372036854775807

# An earlier release that reverts its own steps leaves the table and the functions behind.
_TABLE = """
CREATE TABLE IF NOT EXISTS ringward.history (
    changed_at timestamptz NOT NULL,
    id bigint GENERATED ALWAYS AS IDENTITY,
    kind smallint NOT NULL,
    value_kind smallint,
    is_deletion boolean NOT NULL,
    tenant text COLLATE "C" NOT NULL,
    entity_type text COLLATE "C" NOT NULL DEFAULT '',
    entity_id text COLLATE "C" NOT NULL DEFAULT '',
    relation text COLLATE "C" NOT NULL DEFAULT '',
    subject_type text COLLATE "C" NOT NULL DEFAULT '',
    subject_id text COLLATE "C" NOT NULL DEFAULT '',
    subject_relation text COLLATE "C" NOT NULL DEFAULT '',
    value text,
    caller text COLLATE "C" NOT NULL,
    request_id text COLLATE "C" NOT NULL,
    reason text NOT NULL,
    CONSTRAINT history_by_time PRIMARY KEY (tenant, changed_at, id)
)
"""
_INDEX = """
CREATE INDEX IF NOT EXISTS history_by_{side} ON ringward.history (tenant, {side}_type, {side}_id, changed_at, id)
"""

# SECURITY DEFINER runs it as the owner, since the role of a running node may have no rights on a new table.
FUNCTION = """
CREATE FUNCTION ringward.{name}() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp {settings} AS $$
DECLARE
    author jsonb = coalesce(
        nullif(convert_from(decode(current_setting('ringward.author', true), 'hex'), 'UTF8'), ''), '["", "", ""]');
BEGIN
    {body};
    RETURN NULL;
END $$
"""
AUTHOR = "author ->> 0, author ->> 1, author ->> 2"

# One plan serves tables of any size. A range in order of transaction ids, with sorting disabled, leaves the planner
# only the index by transaction; it might otherwise scan the tenant. The cost of a disabled step would trigger the JIT.
FIXED_PLAN = "SET plan_cache_mode = force_generic_plan SET enable_sort = off SET jit = off"
_CHANGED = """
SELECT {kind} AS kind, {is_deletion} AS is_deletion, id, entity_type, entity_id, {columns} FROM (
    SELECT * FROM ringward.{table}
    WHERE tenant = NEW.tenant AND {column} BETWEEN NEW.id AND NEW.id {condition} ORDER BY {column} OFFSET 0
) AS found
"""
CHANGES = " UNION ALL ".join(
    _CHANGED.format(kind=kind, table=table, columns=columns, is_deletion=gone, column=column, condition=condition)
    for kind, table, columns in (
        (
            1,
            "tuples",
            "relation, subject_type, subject_id, subject_relation, NULL::smallint AS value_kind, NULL AS value",
        ),
        (2, "attributes", "name, '', '', '', kind, value"),
    )
    for gone, column, condition in ((True, "expired", f"AND expired < '{_LIVE}'"), (False, "created", ""))
)
ITEM = (
    "kind, is_deletion, entity_type, entity_id, relation, subject_type, subject_id, subject_relation, value_kind, value"
)
RECORD_DATA = f"""
INSERT INTO ringward.history (changed_at, tenant, caller, request_id, reason, {ITEM})
SELECT NEW.created_at, NEW.tenant, {AUTHOR}, {ITEM} FROM ({CHANGES}) AS changes ORDER BY kind, is_deletion DESC, id
"""
_RECORD = f"""
INSERT INTO ringward.history (changed_at, caller, request_id, reason, kind, is_deletion, tenant, relation)
VALUES (clock_timestamp(), {AUTHOR}, {{}})
"""
_ERASE = "DELETE FROM ringward.history WHERE tenant = NEW.tenant AND kind <> 5;"

TRIGGERS = {  # by table: the events, and the body of the function. Writers lock ``transactions`` first.
    "transactions": ("INSERT", RECORD_DATA),
    "tenants": ("INSERT OR UPDATE", _RECORD.format("5, false, NEW.id, ''")),
    "schemas": ("INSERT", _RECORD.format("3, false, NEW.tenant, NEW.version")),
    "bundles": (
        "INSERT OR UPDATE OR DELETE",
        _RECORD.format("4, TG_OP = 'DELETE', coalesce(NEW.tenant, OLD.tenant), coalesce(NEW.name, OLD.name)"),
    ),
    "deletions_of_tenants": ("INSERT", _ERASE + _RECORD.format("5, true, NEW.tenant, ''")),
}

# Roles get the rights on the new table that they have on the transactions.
_GRANT = """
DO $$ DECLARE granted record; BEGIN
    FOR granted IN
        SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS name
        FROM pg_class, aclexplode(relacl)
        WHERE oid = 'ringward.transactions'::regclass AND privilege_type IN ('SELECT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE 'GRANT ' || granted.privilege_type || ' ON ringward.history TO ' || granted.name;
    END LOOP;
END $$
"""


def upgrade() -> None:
    """Create the table and the triggers; no existing row is read or rewritten."""
    op.execute(_TABLE)
    for side in ("entity", "subject"):
        op.execute(_INDEX.format(side=side))
    op.execute(_GRANT)
    _drop_triggers()
    for table, (events, body) in TRIGGERS.items():
        is_data = table == "transactions"
        op.execute(FUNCTION.format(name=f"record_{table}", settings=FIXED_PLAN if is_data else "", body=body))
        op.execute(
            f"CREATE CONSTRAINT TRIGGER history AFTER {events} ON ringward.{table}"
            f" {'INITIALLY DEFERRED' if is_data else ''} FOR EACH ROW EXECUTE FUNCTION ringward.record_{table}()"
        )
        op.execute(f"REVOKE EXECUTE ON FUNCTION ringward.record_{table} FROM PUBLIC")


def downgrade() -> None:
    """Remove the triggers, and the table with the whole history."""
    _drop_triggers()
    op.execute("DROP TABLE ringward.history")


def _drop_triggers() -> None:
    for table in TRIGGERS:
        op.execute(f"DROP FUNCTION IF EXISTS ringward.record_{table} CASCADE")
