"""Finds the state at a time, and when tuples and attributes were written."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial

from ringward.model.attributes import Attribute
from ringward.model.current_call import waiting_for
from ringward.model.erasure import TenantHorizon
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way
from ringward.model.waiting import poll_while
from ringward.storage.base import StoredSince, state_expired
from ringward.storage.schedule import PENDING
from ringward.storage.sqlite.feed import SqliteChangeReader
from ringward.storage.sqlite.layout import CREATED, LIVE, ROWS_PER_COMMIT, microseconds
from ringward.storage.sqlite.reader import CommitRange, Execute, Reader
from ringward.storage.sqlite.writer import SqliteWriter
from ringward.storage.tables import TUPLES

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

_NEXT_COMMIT = "SELECT number, created_at_us FROM commits WHERE number >= ? ORDER BY number LIMIT 1"
_COMMIT_BETWEEN = "SELECT 1 FROM commits WHERE tenant = ? AND number >= ? AND number < ? LIMIT 1"
_NEXT_HOUR = "SELECT number, created_at_us FROM hours_of_commits WHERE number >= ? ORDER BY number LIMIT 1"
_LAST_DELETION = "SELECT max(number) FROM deletions_of_tenants WHERE tenant = ?"
_HORIZONS = """
SELECT number, created_at_us FROM deletions_of_tenants AS deletions JOIN commits USING (number)
WHERE deletions.tenant = ? ORDER BY number
"""

# Parameters: tenant, commit, time. Live rows are found by ``due_at``, which the others have lost.
_IS_DUE = f"""
SELECT 1 FROM schedule INDEXED BY schedule_by_tenant_time WHERE tenant = ?1 AND due_at <= ?3 AND {CREATED} <= ?2
UNION ALL SELECT 1 FROM schedule INDEXED BY schedule_by_tenant_expiry
WHERE tenant = ?1 AND expired > ?2 AND expired < {LIVE} AND {CREATED} <= ?2
    AND CASE state WHEN '{PENDING}' THEN starts_at ELSE ends_at END <= ?3
LIMIT 1
"""  # noqa: S608 - constants

_CREATION = f"SELECT {CREATED} FROM {{table}} WHERE tenant = ? AND {{key}} AND expired > ? AND id < ?"  # noqa: S608
_OF_TUPLE = _CREATION.format(table="tuples", key=" AND ".join(f"{column} = ?" for column in TUPLES.columns))
_OF_ATTRIBUTE = _CREATION.format(table="attributes", key="entity_type = ? AND entity_id = ? AND name = ?")

_FACTS_PER_SLICE = 50  # about a millisecond


class SqliteTimeReader:
    """Reads the times of commits."""

    def __init__(
        self,
        reader: Reader,
        commit_range: CommitRange,
        feed: SqliteChangeReader,
        *,
        writer: SqliteWriter,
        clock: Callable[[], float],
    ) -> None:
        self._writer = writer
        self._clock = clock
        self._feed = feed
        self._reader = reader
        self._commit_range = commit_range

    async def now(self) -> datetime:
        """See TimeReader."""
        return _time_of(microseconds(self._clock()))

    async def wait_for_writes(self, tenant: str, time: datetime) -> None:  # noqa: ARG002 - all share one writer
        """See TimeReader; this waits for the open transaction of any tenant."""

        async def is_running() -> bool:
            since = self._writer.busy_since
            return since is not None and _time_of(microseconds(since)) <= time

        with waiting_for("store"):
            await poll_while(is_running)

    async def snapshot_at(self, time: datetime) -> Snapshot:
        """See TimeReader.

        This is a binary search by commit number, which relies on the clock not having been set back.
        """
        time_us = (time - _EPOCH) // timedelta(microseconds=1)
        # The commit ``low`` is assumed to be old enough, and ``high`` is too young.
        low = self._commit_range.horizon
        high = self._commit_range.head + 1
        while high - low > 1:
            middle = (low + high) // 2
            ((number, created_at_us),) = self._reader.rows(_NEXT_COMMIT, (middle,))
            if created_at_us <= time_us:
                low = number
            else:
                high = middle
        # The search never tests the horizon itself, which may be too young as well.
        if low == self._commit_range.horizon and (oldest := self._time_of_number(low)) and oldest > time:
            raise state_expired(time)
        return self._commit_range.snapshot_at(low)

    async def is_same_state(self, tenant: str, snapshot: Snapshot, other: Snapshot) -> bool:
        """See TimeReader."""
        low, high = sorted((snapshot.xmax, other.xmax))
        is_changed = high > self._commit_range.head + 1 or self._reader.rows(_COMMIT_BETWEEN, (tenant, low, high))
        return not is_changed and low > self._commit_range.horizon

    async def oldest_time(self, tenant: str) -> datetime | None:
        """See TimeReader."""
        ((deletion,),) = self._reader.rows(_LAST_DELETION, (tenant,))
        return self._time_of_number(max(self._commit_range.horizon, deletion or 0))

    async def horizons(self, tenant: str) -> list[TenantHorizon]:
        """See TimeReader."""
        return [TenantHorizon(number, _time_of(time_us)) for number, time_us in self._reader.rows(_HORIZONS, (tenant,))]

    async def is_due(self, tenant: str, snapshot: Snapshot, time: int) -> bool:
        """See TimeReader; raises as ``CommitRange.number_of``."""
        number = self._commit_range.number_of(snapshot)
        found = self._reader.rows(_IS_DUE, (tenant, number, time))
        self._commit_range.ensure_readable(number)
        await self._feed.ensure_kept(tenant, snapshot)
        return bool(found)

    async def time_of(self, snapshot: Snapshot) -> datetime | None:
        """See TimeReader; raises as ``CommitRange.number_of``."""
        return self._time_of_number(self._commit_range.number_of(snapshot))

    async def stored_since(
        self, tenant: str, snapshot: Snapshot, facts: Sequence[RelationTuple | Attribute]
    ) -> list[StoredSince | None]:
        """See TimeReader; raises as ``CommitRange.number_of``."""
        number = self._commit_range.number_of(snapshot)
        found: list[StoredSince | None] = []
        for start in range(0, len(facts), _FACTS_PER_SLICE):
            if start:
                await give_way()
            some = facts[start : start + _FACTS_PER_SLICE]
            found += self._reader.in_read_transaction(partial(_times_of, tenant=tenant, number=number, facts=some))
        self._commit_range.ensure_readable(number)
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    def _time_of_number(self, number: int) -> datetime | None:
        """Return when a commit from the horizon on was made; None for 0."""
        rows = self._reader.rows(_NEXT_COMMIT, (number,)) if number else ()
        return _time_of(rows[0][1]) if rows else None


def _times_of(
    execute: Execute, *, tenant: str, number: int, facts: Sequence[RelationTuple | Attribute]
) -> list[StoredSince | None]:
    times: list[StoredSince | None] = []
    for fact in facts:
        statement, key = (_OF_ATTRIBUTE, fact.key) if isinstance(fact, Attribute) else (_OF_TUPLE, fact)
        rows = execute(statement, (tenant, *key, number, (number + 1) * ROWS_PER_COMMIT)).fetchall()
        times.append(_time_of_commit(execute, rows[0][0]) if rows else None)
    return times


def _time_of_commit(execute: Execute, number: int) -> StoredSince | None:
    """Return when a commit was made; if it has been collected, the next time on record."""
    for statement in (_NEXT_HOUR, _NEXT_COMMIT):
        if rows := execute(statement, (number,)).fetchall():
            found, created_at_us = rows[0]
            return StoredSince(_time_of(created_at_us), is_at_latest=found != number)
    return None


def _time_of(time_us: int) -> datetime:
    return _EPOCH + timedelta(microseconds=time_us)
