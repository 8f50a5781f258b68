"""Reads and changes the schedule; ``storage/schedule.py`` decides what to change."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence

import asyncpg

from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion
from ringward.storage.base import Changeset, DueTenants
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.head_query import CLOCK, IN_ORDER_OF_TIME, NEXT_DUE, TIMED_WRITES_OF
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.pages import PostgresSelection, read_page
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import LIVE, visible, visible_version
from ringward.storage.postgres.write.changes import FIND_BY_KEY, execute_changes, expiry_statement
from ringward.storage.reads import Page, PageRequest, TupleFilter
from ringward.storage.schedule import (
    DUE_AT,
    PENDING,
    SCHEDULE,
    TRANSITIONS_PER_COMMIT,
    VERSION_COLUMNS,
    ScheduleRow,
    TransitionsDue,
    has_begun_or_ended,
    periods_after,
    relationship_of,
    schedule_change,
)
from ringward.storage.tables import TUPLES, restriction_of
from ringward.storage.versions import ScheduleVersion

MAINTAINS_TIMES = "SET LOCAL ringward.has_times = 'on';"
"""SQL that a transaction runs before it reads or changes the schedule; see migration 5."""

WITH_TIMES = f"{MAINTAINS_TIMES} {FIND_BY_KEY}"
"""The same, for the statements of this module."""

FENCE = "INSERT INTO ringward.schedule (tenant) SELECT '' WHERE false"
"""SQL whose trigger shuts out earlier releases. It may give the transaction its id, so it must follow the locks."""

_ROWS_PER_STATEMENT = 1000
_KEY = ", ".join(TUPLES.columns)
_COLUMNS = ", ".join(SCHEDULE.columns)
_KEYS = ", ".join(f"${number}::text[]" for number in range(3, 9))

# The statements have the shapes that changes.py explains. $2 is the tenant, as in statements at a snapshot.
_FIND = f"""
SELECT found.* FROM unnest({_KEYS}) AS given ({_KEY}) CROSS JOIN LATERAL (
    SELECT {{columns}} FROM ringward.{{table}}
    WHERE tenant = $2 AND {" AND ".join(f"{column} = given.{column}" for column in TUPLES.columns)} AND {{version}}
) AS found
"""  # noqa: S608 - names are constants
_LIVE_VERSION = "expired >= $1 ORDER BY expired LIMIT 1"
_VISIBLE = _FIND.format(table="schedule", columns=_COLUMNS, version=visible_version("{at}"))
_LIVE = _FIND.format(table="schedule", columns=_COLUMNS, version=_LIVE_VERSION)
_LIVE_TUPLES = _FIND.format(table="tuples", columns=_KEY, version=_LIVE_VERSION)
_EXPIRE = f"""
INSERT INTO ringward.schedule OVERRIDING SYSTEM VALUE
{_FIND.format(table="schedule", columns="*", version=_LIVE_VERSION)}
ON CONFLICT (tenant, id) DO UPDATE SET expired = pg_current_xact_id(), due_at = NULL
"""
_INSERT = f"""
INSERT INTO ringward.schedule (tenant, {_COLUMNS}, due_at)
SELECT $1, * FROM unnest($2::text[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[],
    $8::bigint[], $9::bigint[], $10::text[], $11::bigint[])
"""  # noqa: S608 - names are constants
# A timed write leaves a row that is expired from the start. Watch and the history would report that row if it were the
# tenant's own. A new table would make ``pg_restore --clean`` of an earlier dump fail.
_RECORD_TIMED_WRITE = f"""
INSERT INTO ringward.schedule (tenant, {_KEY}, state, expired)
VALUES ({TIMED_WRITES_OF.format("$1")}, '', '', '', '', '', '', '', pg_current_xact_id())
"""  # noqa: S608 - names are constants
FORGET_TIMED_WRITES = f"DELETE FROM ringward.schedule WHERE tenant = {TIMED_WRITES_OF.format('$1')}"  # noqa: S608
_IS_DUE = f"<= (SELECT floor({CLOCK})::bigint)"
_DUE_ROWS = f"""
SELECT {_COLUMNS} FROM ringward.schedule WHERE {IN_ORDER_OF_TIME.format("$1", _IS_DUE)}
LIMIT (SELECT {TRANSITIONS_PER_COMMIT})
"""  # noqa: S608 - names are constants
# A range with two unknown ends and a hidden limit keep the planner from scanning the table.
_DUE_TENANTS = f"""
SELECT ARRAY(SELECT DISTINCT tenant FROM (
    SELECT tenant FROM ringward.schedule WHERE due_at >= (SELECT 0::bigint) AND due_at {_IS_DUE}
    ORDER BY due_at LIMIT (SELECT {10 * TRANSITIONS_PER_COMMIT})
) AS due), {CLOCK}
"""  # noqa: S608 - names are constants
# Parameters: $3 and $4 the time and id to start after, $5 the time to end before. A row that has expired since the
# snapshot has lost its ``due_at``, and is found by its expiry.
_IN_PAGE = f"({DUE_AT}, id) > ($3::bigint, $4::bigint) AND {visible('{at}')}"
_DUE_PAGE = f"""
SELECT {VERSION_COLUMNS}, created, 0 AS expired, id FROM (
    (
        SELECT * FROM ringward.schedule
        WHERE {_IN_PAGE} AND due_at < $5 AND {IN_ORDER_OF_TIME.format("$2", ">= $3")}, id
        LIMIT (SELECT {_ROWS_PER_STATEMENT})
    ) UNION ALL SELECT * FROM ringward.schedule
    WHERE tenant = $2 AND expired >= pg_snapshot_xmin({{at}}) AND expired < '{LIVE}' AND {_IN_PAGE} AND {DUE_AT} < $5
) AS versions ORDER BY due, id LIMIT {_ROWS_PER_STATEMENT}
"""  # noqa: S608 - names are constants
_HAS_DUE = f"SELECT {NEXT_DUE.format('$1', 0)} <= {CLOCK}"
_ANY_ROW = " UNION ALL ".join(
    f"(SELECT id FROM ringward.schedule WHERE tenant = {tenant} AND {{at}} IS NOT NULL ORDER BY id DESC LIMIT 1)"  # noqa: S608
    for tenant in ("$2", TIMED_WRITES_OF.format("$2"))
)


async def ensure_none_due(connection: asyncpg.Connection, tenant: str) -> None:
    """Raise TransitionsDue unless the tenant's tuples are those that hold now."""
    if await connection.fetchval(_HAS_DUE, tenant):
        raise TransitionsDue


async def read_due(connection: asyncpg.Connection, tenant: str) -> Sequence[ScheduleRow]:
    """Return the earliest rows whose transitions are due, as many as one transaction applies."""
    return [ScheduleRow.of(row) for row in await connection.fetch(_DUE_ROWS, tenant)]


async def read_stored(connection: asyncpg.Connection, tenant: str, keys: Sequence[RelationTuple]) -> list[Relationship]:
    """Return the relationships among ``keys`` that hold or are pending, with their periods."""
    periods: dict[RelationTuple, Period] = {}
    for columns in _by_column(keys):
        periods |= {RelationTuple(*row): ALWAYS for row in await connection.fetch(_LIVE_TUPLES, LIVE, tenant, *columns)}
        periods.update(map(relationship_of, await connection.fetch(_LIVE, LIVE, tenant, *columns)))
    return [*map(Relationship._make, periods.items())]


async def update_schedule(
    connection: asyncpg.Connection,
    tenant: str,
    *,
    deletions: Sequence[Deletion],
    changesets: Sequence[Changeset],
    time: float,
) -> int:
    """Replace the times of the relationships that a write names or matches.

    Args:
        time: The Unix time of the transaction.

    Returns:
        How many pending relationships the filters removed.
    """
    of_tuples = [each for each in deletions if isinstance(each.where, TupleFilter)]
    expiries = (expiry_statement(*each, of_times=True) for each in of_tuples)
    cancelled = await execute_changes(connection, tenant, expiries)
    # A deleted relationship keeps no times. The changesets come after the deletions, so theirs take precedence.
    deleted = {where: ALWAYS for where, _ in deletions if isinstance(where, RelationTuple)}
    periods = {**deleted, **periods_after(changesets)}
    stored: list[ScheduleRow] = []
    for keys in _by_column([row for row in periods if is_searchable(*row)]):
        stored += map(ScheduleRow.of, await connection.fetch(_LIVE, LIVE, tenant, *keys))
    removed, added = schedule_change(periods, stored, time)
    for keys in _by_column([row.relationship for row in removed]):
        await connection.execute(_EXPIRE, LIVE, tenant, *keys)
    for values in _by_column([row.values for row in added]):
        await connection.execute(_INSERT, tenant, *values)
    # A row that has just expired outdates the earlier tokens anyway.
    if not removed and has_begun_or_ended(periods.values(), time):
        await connection.execute(_RECORD_TIMED_WRITE, tenant)
    # A pending relationship has no tuple, so its deletion has not been counted yet.
    return cancelled + sum(row.state == PENDING and row.relationship in deleted for row in removed)


class PostgresSchedule:
    """Implements ``ScheduleStore``.

    Raises as ``Pool.fetch`` and ``SnapshotReads.fetch``.
    """

    def __init__(self, writer: Pool, reads: SnapshotReads, heads: HeadReader) -> None:
        self._heads = heads
        self._writer = writer
        self._reads = reads

    async def due_tenants(self) -> DueTenants:
        """See ScheduleStore."""
        ((tenants, time),) = await self._writer.fetch(_DUE_TENANTS)
        return DueTenants(tenants, time)

    async def has_times(self, tenant: str, snapshot: Snapshot) -> bool:
        """See VersionReader."""
        return is_searchable(tenant) and bool(await self._reads.fetch(snapshot, _ANY_ROW, tenant))

    async def scan(self, tenant: str, snapshot: Snapshot, seconds: range) -> AsyncGenerator[Sequence[ScheduleVersion]]:
        """See ``VersionReader.scan_schedule``."""
        after = (seconds.start, -1)
        while True:
            rows = await self._reads.fetch(snapshot, _DUE_PAGE, tenant, *after, seconds.stop)
            yield [ScheduleVersion.of([*row], self._heads.id_offset) for row in rows]
            if len(rows) < _ROWS_PER_STATEMENT:
                return
            after = (rows[-1]["due"], rows[-1]["id"])

    async def read_periods(
        self, tenant: str, snapshot: Snapshot, tuples: Sequence[RelationTuple]
    ) -> Mapping[RelationTuple, Period]:
        """See ScheduleStore."""
        periods: dict[RelationTuple, Period] = {}
        if tuples and await self.has_times(tenant, snapshot):
            for keys in _by_column([row for row in tuples if is_searchable(*row)]):
                periods.update(map(relationship_of, await self._reads.fetch(snapshot, _VISIBLE, tenant, *keys)))
        return periods

    async def read_pending(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[Relationship]:
        """See ScheduleStore."""
        selection = PostgresSelection(SCHEDULE, tenant, snapshot, {**restriction_of(where), "state": (PENDING,)})
        return await read_page(self._reads, selection=selection, page=page, make=relationship_of)


def _by_column(rows: Sequence[Sequence[object]]) -> Iterator[Sequence[Sequence[object]]]:
    """Yield the arguments of a statement for each part of the rows."""
    for start in range(0, len(rows), _ROWS_PER_STATEMENT):
        yield tuple(zip(*rows[start : start + _ROWS_PER_STATEMENT], strict=True))
