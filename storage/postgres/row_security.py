"""Keeps row-level security from hiding rows, since a hidden ban would turn a denial into an allow.

A node does not start while row-level security applies to its role on any of our tables. It does not apply to a role
with BYPASSRLS, nor to a table's owner unless it is forced.

If it is turned on later, statements fail instead of returning fewer rows, since sessions and transactions have
``row_security = off``. Behind a pooler, a single statement could get that setting only with two more round trips. So
the two statements that answers are computed from, the head read and the read at a snapshot, also evaluate
``HIDES_ROWS``. They lock the tables that they read, so row-level security cannot be turned on in between.
"""

from __future__ import annotations

from ringward.model.errors import ErrorCode, StorageFailed
from ringward.storage.postgres.sequences import Fetch

_READ_FOR_ANSWERS = ("attributes", "deletions_of_tenants", "horizon", "schedule", "schemas", "transactions", "tuples")

HIDES_ROWS = "(current_setting('row_security') = 'on' AND ({}))".format(
    " OR ".join(f"row_security_active('ringward.{name}'::regclass)" for name in _READ_FOR_ANSWERS)
)
"""SQL: whether policies may silently hide rows of a table that answers are computed from."""

ROW_SECURITY_FAULT = (
    "has row-level security on tables in the schema ringward, which could hide bans;"
    " turn it off with ALTER TABLE … DISABLE ROW LEVEL SECURITY"
)
"""Completes "the store …"."""

_AFFECTED_TABLES = """
    SELECT current_user::text, format('ringward.%I', relname) FROM pg_class
    WHERE relnamespace = to_regnamespace('ringward') AND row_security_active(oid) ORDER BY relname
"""


async def row_security_problem(fetch: Fetch) -> str:
    """Return a message with the statements to run if row-level security applies to our tables; else empty."""
    rows = await fetch(_AFFECTED_TABLES)
    if not rows:
        return ""
    statements = "; ".join(f"ALTER TABLE {table} DISABLE ROW LEVEL SECURITY" for _, table in rows)
    return (
        f"row-level security applies to the database role {rows[0][0]}, and could hide bans from the node;"
        f" as the owner of the tables, run on the primary: `{statements}`"
    )


def rows_hidden() -> StorageFailed:
    """Return the error for a statement in which ``HIDES_ROWS`` was true."""
    return StorageFailed(f"the store {ROW_SECURITY_FAULT}", ErrorCode.EXECUTION)
