"""Builds the SQL that finds the writes that a snapshot does not see, by index and without reading older ones.

The subqueries are named ``unseen``, and have the columns ``tenant`` and ``id`` in any order of rows. One with fewer
rows than its limit is complete. All arguments are SQL, and a null finds nothing.
"""
# ruff: noqa: S608 - arguments are constants

NEXT_ID = "pg_snapshot_xmax(pg_current_snapshot())"
"""SQL: an id above all that the statement sees."""


def unseen_rows(table: str, *, since: str, limit: int) -> str:
    """Return a subquery for the new rows of all tenants in a table."""
    # The upper end leaves out the ids of another server. As a row comparison, it keeps the planner from expecting a
    # single row in a small table, which it would then scan however much the table grows.
    # The subquery hides the limit from the planner, which would sort the range if it expected fewer rows than that.
    in_order = f"ORDER BY id LIMIT (SELECT {limit})"
    newer = f"id >= pg_snapshot_xmax({since}) AND (id, 0) < ({NEXT_ID}, 0) {in_order}"
    return _unseen(table, since=since, newer=newer, late=in_order)


def unseen_transactions(tenant: str, *, since: str, limit: int | str, columns: str = "tenant, id") -> str:
    """Return a subquery for the new transactions of one tenant, with other columns if they are given."""
    # Only the primary key can serve this range and order. With "tenant =", the planner would read the transactions of
    # all tenants by id if one tenant has most of them.
    newer = f"""{since} IS NOT NULL AND (tenant, id) >= ({tenant}, pg_snapshot_xmax({since})) AND tenant <= {tenant}
        ORDER BY tenant, id LIMIT (SELECT {limit})"""
    late = f"AND tenant = {tenant} ORDER BY id LIMIT 1"
    return _unseen("ringward.transactions", since=since, newer=newer, late=late, columns=columns)


def _unseen(table: str, *, since: str, newer: str, late: str, columns: str = "tenant, id") -> str:
    # Ids that were in progress are looked up one by one, so that a transaction of hours causes no scan over hours.
    # With "id = late", a plan that is made while the table is small would scan it.
    return f"""(
        (SELECT {columns} FROM {table} WHERE {newer})
        UNION ALL SELECT found.* FROM pg_snapshot_xip({since}) AS late
        CROSS JOIN LATERAL (SELECT {columns} FROM {table} WHERE id BETWEEN late AND late {late}) AS found
    ) AS unseen"""
