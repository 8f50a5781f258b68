"""Keeps row-level security from hiding rows, since a hidden ban would turn a denial into an allow.

A node does not start while row-level security applies to its role on any of our tables. It does not apply to a role
with BYPASSRLS, nor to a table's owner unless it is forced. Our triggers run as the owners of their functions, so the
same holds for those roles, on the tables that triggers use.

If it is turned on later, statements fail instead of returning fewer rows, since sessions and transactions have
``row_security = off``. Behind a pooler, a single statement could get that setting only with two more round trips. So
the two statements that answers are computed from, the head read and the read at a snapshot, also evaluate
``HIDES_ROWS``. They lock the tables that they read, so row-level security cannot be turned on in between.

A grant uses fewer tables than a revocation, and may fire no trigger. So grants evaluate ``STOPS_REVOCATIONS``, and fail
too. Revocations don't evaluate it, and succeed whenever they can.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from ringward.model.errors import ErrorCode, StorageFailed
from ringward.storage.postgres.sequences import Fetch

_READ_FOR_ANSWERS = ("attributes", "deletions_of_tenants", "horizon", "schedule", "schemas", "transactions", "tuples")

HIDES_ROWS = "(current_setting('row_security') = 'on' AND ({}))".format(
    " OR ".join(f"row_security_active('ringward.{name}'::regclass)" for name in _READ_FOR_ANSWERS)
)
"""SQL: whether policies may silently hide rows of a table that answers are computed from."""

_USED_BY_TRIGGERS = "{attributes,history,horizon,moments,schedule,transactions,tuples}"
_TRIGGER_FUNCTIONS = (
    "{move_entries,record_bundles,record_deletions_of_tenants,record_schemas,record_tenant_changes,"
    "record_transactions,record_truncation}"
)
# For a row of ``pg_class``: an owner of a trigger function to which the table's policies apply, or null.
# ``row_security_active`` knows only the current role.
_AFFECTED_OWNER = f"""(
    SELECT proowner FROM pg_proc
    WHERE relname = ANY ('{_USED_BY_TRIGGERS}') AND proname = ANY ('{_TRIGGER_FUNCTIONS}')
        AND pronamespace = relnamespace AND (relforcerowsecurity OR NOT pg_has_role(proowner, relowner, 'USAGE'))
        AND (SELECT NOT (rolsuper OR rolbypassrls) FROM pg_roles WHERE oid = proowner)
    LIMIT 1
)"""
_USED_BY_CHANGES = ", ".join(
    f"'ringward.{name}'::regclass::oid" for name in (*_READ_FOR_ANSWERS, "bundles", "history", "moments", "tenants")
)

STOPS_REVOCATIONS = f"""EXISTS (
    SELECT FROM pg_class WHERE oid = ANY (ARRAY[{_USED_BY_CHANGES}]) AND relrowsecurity
        AND (row_security_active(oid) OR {_AFFECTED_OWNER} IS NOT NULL)
)"""
"""SQL: whether row-level security may fail a deletion, an erasure or the deletion of a tenant."""

ROW_SECURITY_FAULT = (
    "has row-level security on tables in the schema ringward, which could hide bans;"
    " turn it off with ALTER TABLE … DISABLE ROW LEVEL SECURITY"
)
"""Completes "the store …"."""

_PROBLEMS = {
    "and could hide bans from the node": """
        SELECT current_user::text, format('ALTER TABLE ringward.%I DISABLE ROW LEVEL SECURITY', relname) FROM pg_class
        WHERE relnamespace = to_regnamespace('ringward') AND row_security_active(oid) ORDER BY relname
    """,
    "as which the triggers of the history run, so revocations would fail": f"""
        SELECT pg_get_userbyid(owner)::text, format('ALTER TABLE ringward.%I %s ROW LEVEL SECURITY', relname,
            CASE WHEN pg_has_role(owner, relowner, 'USAGE') THEN 'NO FORCE' ELSE 'DISABLE' END)
        FROM pg_class, LATERAL {_AFFECTED_OWNER} AS affected (owner)
        WHERE relnamespace = to_regnamespace('ringward') AND relrowsecurity ORDER BY relname
    """,
}


async def row_security_problem(fetch: Fetch) -> str:
    """Return a message with the statements to run if row-level security applies to our tables; else empty."""
    for problem, query in _PROBLEMS.items():
        if rows := await fetch(query):
            statements = "; ".join(statement for _, statement in rows)
            return (
                f"row-level security applies to the database role {rows[0][0]}, {problem}; as the owner of the tables,"
                f" run on the primary: `{statements}`"
            )
    return ""


def rows_hidden() -> StorageFailed:
    """Return the error for a statement in which ``HIDES_ROWS`` or ``STOPS_REVOCATIONS`` was true."""
    return StorageFailed(f"the store {ROW_SECURITY_FAULT}", ErrorCode.EXECUTION)
