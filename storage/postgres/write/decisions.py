"""Reads and writes the table of the decision log."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta

import asyncpg

from ringward.model.check import Verdict
from ringward.model.decision_log import SLOW_MARK, DecisionQuery, RecordPlace, StoredDecision, second_of_id
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.write.changes import USE_INDEXES

_ADD = """
INSERT INTO ringward.decisions (id, decided_at, tenant, entity, permission, subject, is_allowed, request_id, record)
SELECT * FROM unnest($1::text[], $2::timestamptz[], $3::text[], $4::text[], $5::text[], $6::text[], $7::boolean[],
    $8::text[], $9::json[])
ON CONFLICT DO NOTHING
"""
_FLUSH_COMMIT = (
    "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"
)
_READ = """
SELECT decided_at, id, record FROM ringward.decisions
WHERE {conditions} ORDER BY decided_at {order}, id {order} LIMIT {limit}
"""
# By address, since a join by key may read the whole table for each step. Partitions share addresses, so the time is
# tested again, in a form that no index serves.
_REMOVE = """
DELETE FROM ringward.decisions WHERE (decided_at < $1) IS TRUE AND ctid = ANY (ARRAY(
    SELECT ctid FROM ringward.decisions WHERE decided_at < $1 ORDER BY decided_at LIMIT $2
))
"""
# By text, since the operators of json fail on a record with an escaped NUL. The context comes last, and is cut off
# because callers can put anything there.
_HAS_FIELD = """strpos(split_part(record::text, ',"context":', 1), {}) > 0"""
_ROWS_PER_STEP = 1000


class PostgresDecisions:
    """Reads and writes the table through a pool.

    Raises as ``Pool.transaction`` and ``Pool.fetch``.
    """

    def __init__(self, pool: Pool) -> None:
        self._pool = pool

    async def add(self, records: Sequence[StoredDecision]) -> None:
        """Add records, skipping those that are stored already.

        The commit is flushed even if ``synchronous_commit`` is off on the server.
        """
        columns = list(zip(*(_row(record) for record in records), strict=True))
        async with self._pool.transaction(_FLUSH_COMMIT) as connection:
            await connection.execute(_ADD, *columns)

    async def read(
        self, query: DecisionQuery, after: RecordPlace | None, limit: int
    ) -> Sequence[tuple[RecordPlace, str]]:
        """Return up to ``limit`` records that match a query, oldest first, beginning after a place."""
        return await self._read(query, after, limit, "ASC")

    async def read_newest(self, query: DecisionQuery) -> Sequence[tuple[RecordPlace, str]]:
        """Return the newest ``query.limit`` records that match a query, oldest first."""
        return (await self._read(query, None, query.limit, "DESC"))[::-1]

    async def remove(self, before: datetime) -> int:
        """Remove the records from before a time; return how many there were."""
        removed = 0
        while True:
            async with self._pool.transaction(USE_INDEXES) as connection:
                status = await connection.execute(_REMOVE, before, _ROWS_PER_STEP)
            step = int(status.rpartition(" ")[2])
            removed += step
            if step < _ROWS_PER_STEP:
                return removed

    async def _read(
        self, query: DecisionQuery, after: RecordPlace | None, limit: int, order: str
    ) -> list[tuple[RecordPlace, str]]:
        conditions, arguments = _conditions(query, after)
        statement = _READ.format(conditions=" AND ".join(conditions), order=order, limit=limit)
        rows: list[asyncpg.Record] = await self._pool.fetch(statement, *arguments)
        return [((row["decided_at"], row["id"]), row["record"]) for row in rows]


def _row(record: StoredDecision) -> tuple[object, ...]:
    verdict = None if record.verdict is None else record.verdict is Verdict.ALLOWED
    texts = (record.tenant, record.entity, record.permission, record.subject)
    return (record.id, record.time, *texts, verdict, record.request_id, record.record)


def _conditions(query: DecisionQuery, after: RecordPlace | None) -> tuple[list[str], list[object]]:
    """Return the SQL conditions for the fields that a query sets, and their arguments."""
    # An id contains its second, which narrows the search in the primary key.
    time = second_of_id(query.id) if query.id else None
    wanted: list[tuple[str, object]] = [
        ("tenant = {}", query.tenant),
        ("decided_at >= {}", query.since),
        ("decided_at <= {}", query.until),
        ("(decided_at, id) > ({}, {})", after),
        ("id = {}", query.id),
        ("decided_at BETWEEN {} AND {}", time and (time, time + timedelta(seconds=1))),
        ("is_allowed = {}", None if query.verdict is None else query.verdict is Verdict.ALLOWED),
        ("permission = {}", query.permission),
        ("request_id = {}", query.request_id),
        (_HAS_FIELD, SLOW_MARK if query.only_slow else ""),
        _of_type_or_id("entity", query.entity),
        _of_type_or_id("subject", query.subject),
    ]
    conditions: list[str] = []
    arguments: list[object] = []
    if query.only_failed:
        conditions.append("is_allowed IS NULL")
    for condition, given in wanted:
        if given in (None, ""):
            continue
        values = given if isinstance(given, tuple) else (given,)
        conditions.append(condition.format(*(f"${len(arguments) + number}" for number in range(1, len(values) + 1))))
        arguments.extend(values)
    return conditions, arguments


def _of_type_or_id(column: str, text: str) -> tuple[str, str]:
    """Return the condition that an entity or subject is the one named, or is of the type named."""
    return (f"{column} = {{}}", text) if ":" in text or not text else (f"starts_with({column}, {{}})", f"{text}:")
