"""Reads the change feed from the rows themselves: each knows the transactions that created and expired it.

The changes after a snapshot are those that the newest view of the database sees and the snapshot does not, in order of
transaction ids. A transaction that changes what an earlier one changed has a higher id (``locks.py``), so each change
fits those before it. A transaction that commits late, after others with higher ids were returned, has nothing in common
with them.

Each commit comes with a snapshot that sees what the snapshot before it sees, and everything new in the view up to this
commit's id. For the tenant that is exactly what was returned so far, so the feed can be resumed from there without gaps
or repetitions. Of other tenants it may see more, which keeps it short: only ids in progress need to be listed.

One REPEATABLE READ transaction reads the horizon and the rows, so they belong together. A deleted tenant loses its rows
at once, and with them its changes before the deletion. So snapshots from before are rejected as if they were behind the
horizon.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, NamedTuple

import asyncpg

from ringward.model.attributes import Attribute
from ringward.model.errors import ErrorCode, InvalidRequest, SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import ChangeKind, Commit
from ringward.storage.changes import CommitChanges
from ringward.storage.encoding import attribute_of
from ringward.storage.postgres.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.epochs import with_origins
from ringward.storage.postgres.heads import HeadReader
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.sequences import Fetch
from ringward.storage.postgres.snapshots import LIVE, ensure_readable, raised, snapshot_of, wire_of
from ringward.storage.schedule import ScheduleRow

_AHEAD = f"""
SELECT pg_current_snapshot() AS view, (SELECT snapshot FROM {HORIZON}) AS horizon,
    (SELECT id_offset FROM {HORIZON}) AS id_offset, {TIMELINE} AS timeline,
    (SELECT id FROM ringward.deletions_of_tenants
        WHERE tenant = $1 AND NOT pg_visible_in_snapshot(id, $2::pg_snapshot) ORDER BY id DESC LIMIT 1) AS deletion,
    ARRAY(SELECT id FROM ringward.transactions
        WHERE tenant = $1 AND id >= pg_snapshot_xmin($2::pg_snapshot)
            AND NOT pg_visible_in_snapshot(id, $2::pg_snapshot)
        ORDER BY id LIMIT $3) AS numbers
"""  # noqa: S608 - a constant
_DELETED_TUPLE, _CREATED_TUPLE, _DELETED_ATTRIBUTE, _CREATED_ATTRIBUTE, _OLD_TIMES, _NEW_TIMES = range(6)
_NO_TIMES = "NULL::bigint, NULL::bigint, NULL::text"
_CHANGES = f"""
DECLARE changes NO SCROLL CURSOR FOR
SELECT expired AS number, {_DELETED_TUPLE} AS sort, id,
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation, NULL::smallint, {_NO_TIMES}
FROM ringward.tuples WHERE tenant = $1 AND expired = ANY ($2::xid8[]) AND expired < '{LIVE}'
UNION ALL
SELECT created, {_CREATED_TUPLE}, id,
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation, NULL, {_NO_TIMES}
FROM ringward.tuples WHERE tenant = $1 AND created = ANY ($2::xid8[])
UNION ALL
SELECT expired, {_DELETED_ATTRIBUTE}, id, entity_type, entity_id, name, value, NULL, NULL, kind, {_NO_TIMES}
FROM ringward.attributes WHERE tenant = $1 AND expired = ANY ($2::xid8[]) AND expired < '{LIVE}'
UNION ALL
SELECT created, {_CREATED_ATTRIBUTE}, id, entity_type, entity_id, name, value, NULL, NULL, kind, {_NO_TIMES}
FROM ringward.attributes WHERE tenant = $1 AND created = ANY ($2::xid8[])
UNION ALL
SELECT expired, {_OLD_TIMES}, id,
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation, NULL, starts_at, ends_at, state
FROM ringward.schedule WHERE tenant = $1 AND expired = ANY ($2::xid8[]) AND expired < '{LIVE}'
UNION ALL
SELECT created, {_NEW_TIMES}, id,
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation, NULL, starts_at, ends_at, state
FROM ringward.schedule WHERE tenant = $1 AND created = ANY ($2::xid8[])
ORDER BY number, sort, id
"""  # noqa: S608 - names are constants
_ROWS_PER_PART = 500  # what the event loop decodes in about a millisecond
_FETCH = f"FETCH {_ROWS_PER_PART} FROM changes"
_ENOUGH_ROWS = 20_000  # a reading ends with the commit that reaches so many


class PostgresChangeReader:
    """Reads the commits of a tenant with their changes from the writer, and waits for more."""

    def __init__(self, heads: HeadReader, writer: Pool, notifier: PostgresCommitNotifier) -> None:
        self._writer = writer
        self._heads = heads
        self._notifier = notifier

    async def commits_since(self, tenant: str, since: Snapshot, most: int) -> list[Commit]:
        """See ChangeFeed. Within a commit, deleted tuples come before created ones, each in the order of writing.

        The same holds for attributes, but a replaced value comes right before its successor. A tuple that one commit
        deletes and writes again is both deleted and created. Raises what ``ensure_readable`` and ``Pool.fetch`` raise,
        and SnapshotExpired for a snapshot from before the tenant was deleted.
        """

        async def read(connection: asyncpg.Connection) -> list[Commit]:
            ahead = await self._ahead(connection.fetch, tenant, since, most)
            return await _read_commits(connection, tenant, since, ahead) if ahead.numbers else []

        async with self._refusals_checked():
            return await self._writer.read_in_transaction(read)

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """See ChangeFeed. Raises as ``commits_since`` when it is called, and Unavailable once the store is closed."""
        stored = raised(since, -self._heads.id_offset)
        await self._notifier.wait(tenant, stored, partial(self._has_commit_since, tenant, since))

    async def _has_commit_since(self, tenant: str, since: Snapshot) -> bool:
        async with self._refusals_checked():
            return bool((await self._ahead(self._writer.fetch, tenant, since, 1)).numbers)

    async def _ahead(self, fetch: Fetch, tenant: str, since: Snapshot, most: int) -> _Ahead:
        """Return the next transactions. Raises if the snapshot is lost, or changes after it may have been removed."""
        id_offset = self._heads.id_offset
        (row,) = await fetch(_AHEAD, tenant, wire_of(raised(since, -id_offset)), most)
        if row["id_offset"] != id_offset:
            self._heads.id_offset = row["id_offset"]
            raise Unavailable("a repair of the database has just changed its transaction ids", ErrorCode.EXECUTION)
        if row["deletion"] is not None:
            raise SnapshotExpired(
                f"the snap token for transaction {since.xmax - 1} is too old: tenant {tenant!r} was deleted in"
                f" transaction {row['deletion'] + id_offset}, or a subject of it was erased"
            )
        view = raised(snapshot_of(row["view"]), id_offset)
        is_lost = await self._heads.epochs.is_lost(fetch, row["timeline"], since)
        ensure_readable(since, view=view, horizon=raised(snapshot_of(row["horizon"]), id_offset), is_lost=is_lost)
        return _Ahead(view, row["numbers"], id_offset)

    @asynccontextmanager
    async def _refusals_checked(self) -> AsyncIterator[None]:
        """Read a head before a snapshot is rejected. That fails if the database is at fault, not the snapshot."""
        try:
            yield
        except InvalidRequest:
            await self._heads.read("")
            raise


class _Ahead(NamedTuple):
    """The next transactions of a tenant after a snapshot, by their stored ids, and the view that showed them.

    id_offset: what is added to stored ids to get those in snapshots.
    """

    view: Snapshot
    numbers: Sequence[int]
    id_offset: int


async def _read_commits(connection: asyncpg.Connection, tenant: str, since: Snapshot, ahead: _Ahead) -> list[Commit]:
    """Return the next commits with their changes; if they are very large not all of them, but at least one."""
    await connection.execute(_CHANGES, tenant, ahead.numbers)
    changes = {number: CommitChanges() for number in ahead.numbers}
    first, rows, behind = ahead.numbers[0], 0, LIVE
    while part := await connection.fetch(_FETCH):
        for number, sort, _, *columns in part:
            changes[number].add(*_change(sort, columns))
        rows += len(part)
        last = part[-1]["number"]
        if rows >= _ENOUGH_ROWS and last > first:
            behind = last  # it may have more rows, those below it have not
            break
    numbers = [number for number in ahead.numbers if number < behind]
    snapshots = [since := _with_all_up_to(number + ahead.id_offset, since, ahead.view) for number in numbers]
    snapshots = await with_origins(connection.fetch, snapshots, ahead.id_offset)
    return [changes[number].commit(snapshot) for number, snapshot in zip(numbers, snapshots, strict=True)]


def _with_all_up_to(number: int, since: Snapshot, view: Snapshot) -> Snapshot:
    """Return the snapshot that sees what ``since`` sees, and what a newer view sees up to an id."""
    xmax = max(since.xmax, number + 1)
    unseen = (xid for xid in since.in_progress if xid > number or not view.sees(xid))
    in_progress = frozenset(unseen).union(xid for xid in view.in_progress if since.xmax <= xid < xmax)
    return Snapshot(min(in_progress, default=xmax), xmax, in_progress)


def _change(sort: int, columns: Sequence[Any]) -> tuple[ChangeKind, RelationTuple | Attribute | ScheduleRow]:
    """Return the change in a row of _CHANGES. The driver types its columns as Any."""
    operation = ChangeKind.DELETE if sort in (_DELETED_TUPLE, _DELETED_ATTRIBUTE, _OLD_TIMES) else ChangeKind.CREATE
    names, kind, times = columns[:6], columns[6], columns[7:]
    if sort in (_OLD_TIMES, _NEW_TIMES):
        return operation, ScheduleRow.of((*names, *times))
    if sort in (_DELETED_TUPLE, _CREATED_TUPLE):
        return operation, RelationTuple(*names)
    return operation, attribute_of((*names[:3], kind, names[3]))
