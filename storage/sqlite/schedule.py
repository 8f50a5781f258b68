"""Reads and changes the schedule; ``storage/schedule.py`` decides what to change."""

from __future__ import annotations

import sqlite3
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from itertools import count
from math import floor

from ringward.model.history import ItemKind
from ringward.model.periods import Period, Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset, DueTenants
from ringward.storage.reads import Page, PageRequest, TupleFilter
from ringward.storage.schedule import (
    ACTIVE,
    PENDING,
    SCHEDULE,
    TRANSITIONS_PER_COMMIT,
    VERSION_COLUMNS,
    ScheduleRow,
    encode_period,
    has_begun_or_ended,
    pending_restriction,
    periods_after,
    relationship_of,
    schedule_change,
)
from ringward.storage.sqlite.feed import SqliteChangeReader
from ringward.storage.sqlite.layout import CREATED, LIVE, ROWS_PER_COMMIT, LayoutFeature, mark_layout
from ringward.storage.sqlite.pages import SqliteSelection, read_page
from ringward.storage.sqlite.reader import STATEMENT_COST, CommitRange, Execute, Reader, run_in_slices
from ringward.storage.tables import TUPLES
from ringward.storage.versions import MAX_SCHEDULE_CHANGES, ScheduleVersion

NEXT_DUE = "SELECT min(due_at) FROM schedule INDEXED BY schedule_by_tenant_time WHERE tenant = ? AND due_at IS NOT NULL"
TIMED_BY = f"""
SELECT max(expired) FROM schedule INDEXED BY schedule_by_tenant_expiry WHERE tenant = ? AND expired < {LIVE}
"""  # noqa: S608 - a number
LAST_TIMED_WRITE = "SELECT max(number) FROM timed_writes WHERE tenant = ?"

_KEY = ", ".join(TUPLES.columns)
_SELECT = f"SELECT {', '.join(SCHEDULE.columns)} FROM schedule"  # noqa: S608 - names are constants
_OF_KEY = f"INDEXED BY schedule_by_entity WHERE tenant = ? AND {' AND '.join(f'{name} = ?' for name in TUPLES.columns)}"
_LIVE_ROW = f"{_SELECT} {_OF_KEY} AND expired = {LIVE}"
_VISIBLE_ROW = f"{_SELECT} {_OF_KEY} AND expired > ? AND {CREATED} <= ?"
_DUE_ROWS = f"{_SELECT} INDEXED BY schedule_by_tenant_time WHERE tenant = ? AND due_at <= ? ORDER BY due_at LIMIT ?"
_CREATED_ROWS = f"{_SELECT} WHERE id >= ?1 * {ROWS_PER_COMMIT}"
_EXPIRED_ROWS = f"{_SELECT} INDEXED BY schedule_by_expiry WHERE expired = ?1 AND expired < {LIVE}"
_INSERT = f"INSERT INTO schedule (id, tenant, {', '.join(SCHEDULE.columns)}, due_at) VALUES ({', '.join('?' * 12)})"  # noqa: S608
_EXPIRE = f"""
UPDATE schedule INDEXED BY schedule_by_entity SET expired = ?, due_at = NULL
WHERE tenant = ? AND {" AND ".join(f"{name} = ?" for name in TUPLES.columns)} AND expired = {LIVE}
"""  # noqa: S608 - names are constants
_ANY_ROW = "SELECT 1 FROM schedule WHERE tenant = ?1 UNION ALL SELECT 1 FROM timed_writes WHERE tenant = ?1 LIMIT 1"
_DUE_TENANTS = f"""
SELECT DISTINCT tenant FROM (
    SELECT tenant FROM schedule INDEXED BY schedule_by_time WHERE due_at <= ?
    ORDER BY due_at LIMIT {5 * TRANSITIONS_PER_COMMIT}
)
"""  # noqa: S608 - a number

# In both, ?1 is the tenant and ?2 the commit to read at.
_VERSIONS = f"SELECT {VERSION_COLUMNS}, {CREATED}, CASE WHEN expired <= ?2 THEN expired ELSE 0 END, id FROM schedule"  # noqa: S608
# ?3 is the earlier commit.
_CHANGES = f"""
{_VERSIONS} INDEXED BY schedule_by_tenant
WHERE tenant = ?1 AND id >= (?3 + 1) * {ROWS_PER_COMMIT} AND id < (?2 + 1) * {ROWS_PER_COMMIT}
UNION ALL {_VERSIONS} INDEXED BY schedule_by_tenant_expiry
WHERE tenant = ?1 AND expired > ?3 AND expired <= ?2 AND expired < {LIVE} AND {CREATED} <= ?3
LIMIT {MAX_SCHEDULE_CHANGES + 1}
"""
# ?3 and ?4 are the time and id to start after, and ?5 the time to end before. A row that has expired since the commit
# has lost its ``due_at``, and is found by its expiry.
_ROWS_PER_PAGE = 500
_DUE_PAGE = f"""
SELECT * FROM (
    {_VERSIONS} INDEXED BY schedule_by_tenant_time
    WHERE tenant = ?1 AND (due_at, id) > (?3, ?4) AND due_at < ?5 AND {CREATED} <= ?2
    ORDER BY due_at, id LIMIT {_ROWS_PER_PAGE}
) UNION ALL {_VERSIONS} INDEXED BY schedule_by_tenant_expiry
WHERE tenant = ?1 AND expired > ?2 AND expired < {LIVE} AND (due, id) > (?3, ?4) AND due < ?5 AND {CREATED} <= ?2
ORDER BY due, id LIMIT {_ROWS_PER_PAGE}
"""  # noqa: S608 - names are constants

_NEW_ENTRIES = f"SELECT rowid, is_deletion, {_KEY} FROM history WHERE rowid > ? AND kind = {ItemKind.RELATIONSHIP:d}"  # noqa: S608
_ADD_ENTRY = f"""
INSERT INTO history (id, changed_at, kind, caller, request_id, reason, tenant, is_deletion, value, {_KEY})
SELECT coalesce((SELECT max(rowid) FROM history), 0) + 1,
    (SELECT created_at_us FROM commits ORDER BY number DESC LIMIT 1),
    {ItemKind.RELATIONSHIP:d}, caller, request_id, reason, ?, ?, ?, ?, ?, ?, ?, ?, ?
FROM author
"""  # noqa: S608 - names are constants


def next_due(connection: sqlite3.Connection, tenant: str) -> int | None:
    """Return the time of the tenant's next transition; None if it has no times."""
    ((due_at,),) = connection.execute(NEXT_DUE, (tenant,)).fetchall()
    return None if due_at is None else int(due_at)


def schedule_changes(reader: Reader, tenant: str, *, first: int, last: int) -> Sequence[ScheduleVersion] | None:
    """Return the versions that changed after one commit up to another; None if there are too many."""
    rows = reader.rows(_CHANGES, (tenant, last, first)) if first < last else ()
    return tuple(map(ScheduleVersion.of, rows)) if len(rows) <= MAX_SCHEDULE_CHANGES else None


def read_due(connection: sqlite3.Connection, tenant: str, time: float) -> Sequence[ScheduleRow]:
    """Return the earliest rows whose transitions are due, as many as one commit applies."""
    return [*map(ScheduleRow.of, connection.execute(_DUE_ROWS, (tenant, floor(time), TRANSITIONS_PER_COMMIT)))]


def live_period(connection: sqlite3.Connection, tenant: str, key: RelationTuple) -> Period | None:
    """Return the times of a relationship; None if it has none."""
    rows = connection.execute(_LIVE_ROW, (tenant, *key)).fetchall()
    return ScheduleRow.of(rows[0]).period if rows else None


def count_cancelled(connection: sqlite3.Connection, number: int) -> int:
    """Return how many pending relationships commit ``number`` has removed so far."""
    return sum(ScheduleRow.of(row).state == PENDING for row in connection.execute(_EXPIRED_ROWS, (number,)))


def update_schedule(
    connection: sqlite3.Connection, *, tenant: str, number: int, changesets: Sequence[Changeset], time: float
) -> None:
    """Replace the times of the relationships that commit ``number`` names."""
    periods = periods_after(changesets)
    stored = [ScheduleRow.of(row) for key in periods for row in connection.execute(_LIVE_ROW, (tenant, *key))]
    removed, added = schedule_change(periods, stored, time)
    connection.executemany(_EXPIRE, [(number, tenant, *row.relationship) for row in removed])
    ids = count(number * ROWS_PER_COMMIT)
    connection.executemany(_INSERT, [(next(ids), tenant, *row.values) for row in added])
    if has_begun_or_ended(periods.values(), time):
        connection.execute("REPLACE INTO timed_writes VALUES (?, ?)", (tenant, number))
    if added:
        mark_layout(connection, LayoutFeature.TIMES, is_used=True)


def last_history_row(connection: sqlite3.Connection) -> int:
    """Return the row id of the newest entry of the history; 0 if there is none."""
    ((row_id,),) = connection.execute("SELECT coalesce(max(rowid), 0) FROM history").fetchall()
    return int(row_id)


def record_times(connection: sqlite3.Connection, *, tenant: str, number: int, after_row: int) -> None:
    """Add a commit's changes of the schedule to the history, whose triggers have recorded only its tuples.

    A relationship is recorded as deleted if its tuple was deleted or its pending start was cancelled. It is recorded as
    written if its tuple was created or its times changed.

    Args:
        after_row: The row id of the history's last entry before the commit.
    """
    old, new = (
        {row.relationship: row for row in map(ScheduleRow.of, connection.execute(statement, (number,)))}
        for statement in (_EXPIRED_ROWS, _CREATED_ROWS)
    )
    entries = {(row[1], RelationTuple(*row[2:])): row[0] for row in connection.execute(_NEW_ENTRIES, (after_row,))}

    def record(key: RelationTuple, row: ScheduleRow | None, *, is_deletion: bool) -> None:
        value = encode_period(row.period) if row else None
        if row_id := entries.get((is_deletion, key)):
            connection.execute("UPDATE history SET value = ? WHERE rowid = ?", (value, row_id))
        else:
            connection.execute(_ADD_ENTRY, (tenant, is_deletion, value, *key))

    for key in old | new:
        was_deleted = (True, key) in entries
        was_created = (False, key) in entries
        state = old[key].state if key in old else None
        # A pending relationship has no tuple. It was cancelled if it has neither started nor got new times.
        if was_deleted or (state == PENDING and not was_created and key not in new):
            record(key, old.get(key), is_deletion=True)
        # An active relationship that lost its times but kept its tuple has become permanent.
        if key in new or (state == ACTIVE and not was_deleted):
            record(key, new.get(key), is_deletion=False)


class SqliteSchedule:
    """Implements ``ScheduleStore``.

    Raises as ``Reader.rows``.

    Args:
        clock: Returns Unix seconds.
    """

    def __init__(
        self, reader: Reader, commit_range: CommitRange, feed: SqliteChangeReader, clock: Callable[[], float]
    ) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._feed = feed
        self._clock = clock

    async def due_tenants(self) -> DueTenants:
        """See ScheduleStore."""
        time = self._clock()
        return DueTenants([tenant for (tenant,) in self._reader.rows(_DUE_TENANTS, (floor(time),))], time)

    async def has_times(self, tenant: str, snapshot: Snapshot) -> bool:  # noqa: ARG002 - any snapshot
        """See VersionReader."""
        return bool(self._reader.rows(_ANY_ROW, (tenant,)))

    async def scan(self, tenant: str, snapshot: Snapshot, seconds: range) -> AsyncGenerator[Sequence[ScheduleVersion]]:
        """See ``VersionReader.scan_schedule``."""
        number = self._commit_range.number_of(snapshot)
        after = (seconds.start, -1)
        while True:
            rows = self._reader.rows(_DUE_PAGE, (tenant, number, *after, seconds.stop))
            await self._feed.ensure_kept(tenant, snapshot)
            self._commit_range.ensure_readable(number)
            page = [*map(ScheduleVersion.of, rows)]
            yield page
            if len(rows) < _ROWS_PER_PAGE:
                return
            after = (page[-1].due_at, rows[-1][-1])

    async def read_periods(
        self, tenant: str, snapshot: Snapshot, tuples: Sequence[RelationTuple]
    ) -> Mapping[RelationTuple, Period]:
        """See ScheduleStore."""
        number = self._commit_range.number_of(snapshot)
        has_times = await self.has_times(tenant, snapshot)
        periods: dict[RelationTuple, Period] = {}

        def steps_of(execute: Execute) -> Iterator[int]:
            for key in tuples if has_times else ():
                periods.update(map(relationship_of, execute(_VISIBLE_ROW, (tenant, *key, number, number)).fetchall()))
                yield STATEMENT_COST

        await run_in_slices(self._reader, self._commit_range, number, steps_of)
        await self._feed.ensure_kept(tenant, snapshot)
        return periods

    async def read_pending(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest, *, or_ending: bool = False
    ) -> Page[Relationship]:
        """See ScheduleStore."""
        restriction = pending_restriction(where, or_ending=or_ending)
        selection = SqliteSelection(SCHEDULE, tenant, self._commit_range.number_of(snapshot), restriction)
        found = await read_page(self._reader, self._commit_range, selection=selection, page=page, make=relationship_of)
        await self._feed.ensure_kept(tenant, snapshot)
        return found
