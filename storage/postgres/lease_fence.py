"""Provides SQL for the *lease fence*, which refuses the writes of releases that don't wait out the read lease.

The fence is a trigger on each table with which a write can begin (migration 12). It fires for a statement that has
parameters, in a transaction without ``MARK``. Every earlier release passes the tenant as a parameter. Resets, the
statements of a dump and the worker of a subscription have none, so they pass.

The trigger takes a shared advisory lock, and then reads the wait. Setting a lease takes the same lock exclusively. So
a write that has found a wait of 0 ends before the lease is stored, even if its commit waits for a standby.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

MARK = "SET LOCAL ringward.waits_for_lease = 'on'"
"""SQL: lets the transaction pass the fence. A setting of the session could reach an old node through a pooler."""

LOCK_KEYS = "x'72776764'::int, 3"  # beside the locks of garbage collection and retention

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
FENCED_TABLES = tuple(_TRIGGERS)

_TABLE_IDS = ", ".join(f"'{table}'::regclass::oid" for table in FENCED_TABLES)
_WITH_TRIGGER = f"pg_trigger WHERE tgrelid IN ({_TABLE_IDS}) AND tgname = 'lease_fence' AND tgenabled = 'A'"

HAS_FENCE = f"(SELECT count(*) = {len(FENCED_TABLES)} FROM {_WITH_TRIGGER})"
"""SQL: whether all triggers exist, and fire with any ``session_replication_role``."""

LACKING_FENCE = f"""
SELECT id::regclass::text FROM unnest(ARRAY[{_TABLE_IDS}]) AS id WHERE id NOT IN (SELECT tgrelid FROM {_WITH_TRIGGER})
"""
"""SQL: the names of the tables without such a trigger."""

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
"""PL/pgSQL: adds and enables the triggers. Writes wait for a moment; reads don't."""

FENCE_MISSING = (
    "the triggers that refuse the writes of earlier releases are missing or were disabled;"
    " run `ringward migrate up` and `ringward repair datastore` as the owner of the tables"
)
