"""Provides SQL for the stored steps of renames, and for the fence that keeps earlier releases' writes from them.

A schema version that is a step has it in the column ``rename_step`` (``model/renames/log.py``). While a tenant's last
step has a live rename, a trigger refuses each transaction and schema version of that tenant that lacks ``RENAME_MARK``.
An earlier release would change only one of the two names. It inserts those rows once it holds the locks that a step
takes too, so the trigger sees every step before it.

As with the lease fence, only statements with parameters are refused, so that dumps and subscriptions pass.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

RENAME_MARK = "SET LOCAL ringward.knows_renames = 'on'"
"""SQL: lets the transaction pass the fence."""

_STEPS = "FROM ringward.schemas AS step WHERE step.tenant = {0} AND rename_step IS NOT NULL"
# Before migration 14 the name refers to this null, so that a running node survives the restore of an earlier dump.
_OR_NONE = "FROM (SELECT NULL::text AS rename_step) AS absent"

RENAME_LOG = f"(SELECT array_to_string(ARRAY(SELECT rename_step {_STEPS} ORDER BY step.sequence), chr(10)) {_OR_NONE})"
"""SQL, to be formatted with a tenant: the argument of ``rename_log_of``."""

READ_RENAME_LOG = f"SELECT {RENAME_LOG.format('$1')}"

LAST_STEP = f"(SELECT coalesce((SELECT rename_step {_STEPS} ORDER BY step.sequence DESC LIMIT 1), '') {_OR_NONE})"
"""SQL, to be formatted with a tenant: ``RenameLog.last_text``."""

ERA = f"(SELECT (SELECT count(*) {_STEPS} AND step.sequence <= {{1}}) {_OR_NONE})"
"""SQL, to be formatted with a tenant and the sequence number of a version: its era."""

HAS_LIVE_RENAME = f"coalesce(jsonb_array_length(nullif({LAST_STEP}, '')::jsonb -> 'live') > 0, false)"
"""SQL, to be formatted with a tenant."""

RENAMING_TENANTS = f"""
SELECT DISTINCT tenant FROM ringward.schemas AS own
WHERE rename_step IS NOT NULL AND {HAS_LIVE_RENAME.format("own.tenant")} ORDER BY tenant LIMIT 5
"""
"""SQL: the first few tenants with a live rename."""

RENAME_FENCED_TABLES = ("ringward.transactions", "ringward.schemas")
_IS_EARLIER_RELEASE = (
    "current_setting('ringward.knows_renames', true) IS DISTINCT FROM 'on' AND strpos(current_query(), '$1') > 0"
)

ADD_RENAME_FENCE = ";".join(
    f"""
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND tgname = 'rename_fence') THEN
        CREATE TRIGGER rename_fence AFTER INSERT ON {table} FOR EACH ROW WHEN ({_IS_EARLIER_RELEASE})
            EXECUTE FUNCTION ringward.record_bundles();
    END IF;
    ALTER TABLE {table} ENABLE ALWAYS TRIGGER rename_fence
    """
    for table in RENAME_FENCED_TABLES
)
"""PL/pgSQL: adds and enables the triggers. Writes wait for a moment; reads don't."""

LACKING_RENAME_FENCE = f"""
SELECT name FROM unnest(ARRAY[{", ".join(f"'{table}'" for table in RENAME_FENCED_TABLES)}]) AS name WHERE NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = name::regclass AND tgname = 'rename_fence' AND tgenabled IN ('A', 'O')
)
"""
"""SQL: the names of the tables without such a trigger."""
