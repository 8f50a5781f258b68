"""Reads the schedule, which ``ringward.write`` changes as ``storage/schedule.py`` decides."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence

import asyncpg

from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import DueTenants
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.head_query import CLOCK, IN_ORDER_OF_TIME, NEXT_DUE, TIMED_WRITES_OF
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.pages import PostgresSelection, read_page
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import LIVE, visible, visible_version
from ringward.storage.reads import Page, PageRequest, TupleFilter
from ringward.storage.schedule import (
    DUE_AT,
    SCHEDULE,
    TRANSITIONS_PER_COMMIT,
    VERSION_COLUMNS,
    ScheduleRow,
    TransitionsDue,
    pending_restriction,
    relationship_of,
)
from ringward.storage.tables import TUPLES
from ringward.storage.versions import ScheduleVersion

_ROWS_PER_STATEMENT = 1000
_KEY = ", ".join(TUPLES.columns)
_COLUMNS = ", ".join(SCHEDULE.columns)
_KEYS = ", ".join(f"${number}::text[]" for number in range(3, 9))

# Each key is one descent into the index by entity, which alone has that order.
# $2 is the tenant, as in statements at a snapshot.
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
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest, *, or_ending: bool = False
    ) -> Page[Relationship]:
        """See ScheduleStore."""
        selection = PostgresSelection(SCHEDULE, tenant, snapshot, pending_restriction(where, or_ending=or_ending))
        return await read_page(self._reads, selection=selection, page=page, make=relationship_of)


def _by_column(rows: Sequence[Sequence[object]]) -> Iterator[Sequence[Sequence[object]]]:
    """Yield the arguments of a statement for each part of the rows."""
    for start in range(0, len(rows), _ROWS_PER_STATEMENT):
        yield tuple(zip(*rows[start : start + _ROWS_PER_STATEMENT], strict=True))
