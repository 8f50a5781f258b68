"""Reads the change feed from the rows themselves: each knows the transactions that created and expired it.

The changes after a snapshot are those that the newest view of the database sees and the snapshot does not, in order of
transaction ids. Of two transactions that change the same item, the later has the higher id (``write/locks.py``), so
each item's changes come in the right order. A transaction may commit after others with higher ids were returned, but
then it has changed none of their items.

Each commit comes with a snapshot that sees what the snapshot before it sees, and everything new in the view up to this
commit's id. For the tenant that is exactly what was returned so far, so the feed can be resumed from there without gaps
or repetitions. Of other tenants it may see more, which keeps it short: only ids in progress need to be listed.

One REPEATABLE READ transaction reads the horizon and the rows, so they belong together. A deleted tenant loses its rows
at once, and with them its changes before the deletion. So snapshots from before are rejected as if they were behind the
horizon. A large transaction is read in parts (``storage/commit_changes.py``), each of which repeats these checks.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

import sys
from array import array
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, NamedTuple

import asyncpg

from ringward.model.errors import ErrorCode, InvalidRequest, SnapshotExpired, TokenFault, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.turns import in_slices
from ringward.storage import commit_changes
from ringward.storage.base import Commit
from ringward.storage.commit_changes import VALUE_BYTES_PER_ROW, CommitChanges, Section, count_whole, first_part
from ringward.storage.postgres.epochs import with_origins
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.unseen import unseen_transactions
from ringward.storage.postgres.sequences import Fetch
from ringward.storage.postgres.snapshots import LIVE, ensure_readable, raised, snapshot_of, wire_of
from ringward.storage.tables import ATTRIBUTES, TUPLES

_IDS_PER_SCAN = 500_000  # no index orders the rows of a transaction, so each scan reads them all; 4 MB
_ROWS_PER_FETCH = 250  # what the event loop decodes in about a millisecond
_FETCH = f"FETCH {_ROWS_PER_FETCH} FROM changes"


def _rows_of(section: Section, xid: str) -> str:
    """Return FROM and WHERE for the rows of the tenant $1 in a section of a transaction; see ``head_query.py``."""
    column = "created" if section.is_created else "expired"
    condition = f"{column} = {xid} AND {column} BETWEEN {xid} AND {xid} AND {column} < '{LIVE}'"
    return f"FROM ringward.{section.table.name} WHERE tenant = $1 AND {condition}"


def _columns_of(section: Section) -> str:
    """Return the columns of its table, padded to nine of the same types as in other sections."""
    if section.table is ATTRIBUTES:
        return f"entity_type, entity_id, name, kind::text, value, NULL::text, {_NO_TIMES}"
    return ", ".join((*section.table.columns, *([_NO_TIMES] if section.table is TUPLES else [])))


def _size_of(section: Section) -> str:
    weight = f"1 + octet_length(value) / {VALUE_BYTES_PER_ROW}" if section.table is ATTRIBUTES else "1"
    rows = f"SELECT {weight} AS weight {_rows_of(section, 'number')} LIMIT (SELECT $3::int)"
    return f"(SELECT coalesce(sum(weight), 0)::bigint FROM ({rows}) AS found)"


_NO_TIMES = "NULL::bigint, NULL::bigint, NULL::text"
_AHEAD = f"""
SELECT pg_current_snapshot() AS view, (SELECT snapshot FROM {HORIZON}) AS horizon,
    (SELECT id_offset FROM {HORIZON}) AS id_offset, {TIMELINE} AS timeline,
    (SELECT id FROM ringward.deletions_of_tenants
        WHERE tenant = $1 AND NOT pg_visible_in_snapshot(id, $2::pg_snapshot) ORDER BY id DESC LIMIT 1) AS deletion,
    ARRAY(SELECT id FROM {unseen_transactions("$1", since="$2::pg_snapshot", limit="$3::bigint")} ORDER BY id LIMIT $3)
        AS numbers
"""
_SIZES = f"""
SELECT {", ".join(map(_size_of, Section))}
FROM unnest($2::xid8[]) WITH ORDINALITY AS given (number, place) ORDER BY place
"""
_ROWS = " UNION ALL ".join(
    f"(SELECT {each:d} AS section, id, {_columns_of(each)} {_rows_of(each, 'number')} OFFSET 0)" for each in Section
)
_CHANGES = f"""
DECLARE changes NO SCROLL CURSOR FOR
SELECT number, found.* FROM unnest($2::xid8[]) AS number CROSS JOIN LATERAL ({_ROWS}) AS found ORDER BY section, id
"""


class PostgresChangeReader:
    """Reads the commits of a tenant with their changes from the writer, and waits for more."""

    def __init__(self, heads: HeadReader, writer: Pool, notifier: PostgresCommitNotifier) -> None:
        self._writer = writer
        self._heads = heads
        self._notifier = notifier

    async def commits_since(self, tenant: str, since: Snapshot, max_commits: int) -> list[Commit]:
        """See ChangeFeed.

        Within a commit, deleted tuples come before created ones, each in the order of writing. The same holds for
        attributes, but a replaced value comes right before its successor. A tuple that one commit deletes and writes
        again is both deleted and created.

        Raises what ``ensure_readable`` and ``Pool.fetch`` raise, and SnapshotExpired for a snapshot from before the
        tenant was deleted.
        """

        async def read(connection: asyncpg.Connection) -> list[Commit]:
            ahead = await self._ahead(connection.fetch, tenant, since, max_commits)
            if not ahead.numbers:
                return []
            counted = await connection.fetch(_SIZES, tenant, ahead.numbers, commit_changes.MAX_WHOLE_ROWS + 1)
            sizes = [*map(tuple, counted)]
            numbers = ahead.numbers[: count_whole(sizes) or 1]
            xids = [number + ahead.id_offset for number in numbers]
            snapshots = []
            last = since
            for xid in xids:
                last = _with_all_up_to(xid, last, ahead.view)
                snapshots.append(last)
            snapshots = await with_origins(connection.fetch, snapshots, ahead.id_offset)
            # The first transaction alone is too large for one read, so it is returned in parts.
            if not count_whole(sizes):
                rows = _PostgresCommitRows(partial(self._read_within, tenant, since, snapshots[0]), tenant, ahead)
                return [first_part(xids[0], snapshots[0], rows, sizes[0])]
            changes = {number: CommitChanges() for number in numbers}
            await connection.execute(_CHANGES, tenant, numbers)
            while rows_found := await connection.fetch(_FETCH):
                for row in rows_found:
                    changes[row[0]].add(row[1], _table_columns(row[1], row[3:]))
            found = zip(changes.values(), xids, snapshots, strict=True)
            return [each.commit(xid, snapshot) for each, xid, snapshot in found]

        async with self._refusals_checked():
            return await self._writer.read_in_transaction(read)

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """See ChangeFeed.

        Raises as ``commits_since`` when it is called, and Unavailable once the store is closed.
        """
        stored = raised(since, -self._heads.id_offset)
        await self._notifier.wait(tenant, stored, partial(self._has_commit_since, tenant, since))

    async def _read_within(
        self, tenant: str, since: Snapshot, until: Snapshot, statements: _Statements
    ) -> Sequence[Sequence[asyncpg.Record]]:
        """Run statements about the changes between two snapshots.

        Raises as ``_ahead`` if any of those changes have been removed or lost.
        """

        async def read(connection: asyncpg.Connection) -> Sequence[Sequence[asyncpg.Record]]:
            # Each part is read in a new transaction, so both snapshots are validated again: garbage collection may have
            # passed the first, and a failover may have lost the second.
            await self._ahead(connection.fetch, tenant, since, 0)
            ahead = await self._ahead(connection.fetch, tenant, until, 0)
            return [await connection.fetch(*statement) for statement in statements(ahead.id_offset)]

        async with self._refusals_checked():
            return await self._writer.read_in_transaction(read)

    async def _has_commit_since(self, tenant: str, since: Snapshot) -> bool:
        async with self._refusals_checked():
            return bool((await self._ahead(self._writer.fetch, tenant, since, 1)).numbers)

    async def _ahead(self, fetch: Fetch, tenant: str, since: Snapshot, max_commits: int) -> _Ahead:
        """Return the tenant's next transactions after a snapshot.

        Raises SnapshotExpired if the snapshot is lost, or changes after it may have been removed.
        """
        id_offset = self._heads.id_offset
        (row,) = await fetch(_AHEAD, tenant, wire_of(raised(since, -id_offset)), max_commits)
        if row["id_offset"] != id_offset:
            self._heads.id_offset = row["id_offset"]
            raise Unavailable("a repair of the database has just changed its transaction ids", ErrorCode.EXECUTION)
        if row["deletion"] is not None:
            raise SnapshotExpired(
                f"the snap token for transaction {since.xmax - 1} is too old: tenant {tenant!r} was deleted in"
                f" transaction {row['deletion'] + id_offset}, or a subject of it was erased",
                token_fault=TokenFault.ERASED,
            )
        view = raised(snapshot_of(row["view"]), id_offset)
        is_lost = await self._heads.epochs.is_lost(fetch, row["timeline"], since)
        ensure_readable(since, view=view, horizon=raised(snapshot_of(row["horizon"]), id_offset), is_lost=is_lost)
        return _Ahead(view, row["numbers"], id_offset)

    @asynccontextmanager
    async def _refusals_checked(self) -> AsyncIterator[None]:
        """Read a head before passing on that a snapshot is invalid.

        If the server counts from a lower id than its data, valid snapshots look foreign. The head read then raises the
        real cause.
        """
        try:
            yield
        except InvalidRequest:
            await self._heads.read("")
            raise


class _Ahead(NamedTuple):
    """The next transactions of a tenant after a snapshot.

    Attributes:
        view: The view of the statement that found them.
        numbers: Their stored ids.
        id_offset: What is added to stored ids to get those in snapshots.
    """

    view: Snapshot
    numbers: Sequence[int]
    id_offset: int


_Statements = Callable[[int], Sequence[tuple[Any, ...]]]
"""Returns statements, each followed by its arguments, for the offset of stored transaction ids."""


class _PostgresCommitRows:
    """Implements ``CommitRows`` for the first of the transactions ahead."""

    def __init__(
        self, run: Callable[[_Statements], Awaitable[Sequence[Sequence[asyncpg.Record]]]], tenant: str, ahead: _Ahead
    ) -> None:
        self._run = run
        self._tenant = tenant
        self._xid = ahead.numbers[0] + ahead.id_offset

    async def ids(self, section: Section, *, after: int) -> Sequence[int]:
        # OFFSET keeps the planner from scanning the tenant by id.
        statement = f"""SELECT string_agg(int8send(id), '') FROM (
            SELECT id FROM (SELECT id {_rows_of(section, "$2::xid8")} OFFSET 0) AS found WHERE id > $3
            ORDER BY id LIMIT {_IDS_PER_SCAN}
        ) AS next"""
        (((packed,),),) = await self._run(lambda offset: [(statement, self._tenant, self._xid - offset, after)])
        ids = array("q", packed or b"")
        # ``int8send`` writes big-endian.
        if sys.byteorder == "little":
            ids.byteswap()
        return ids

    async def read(self, section: Section, ids: Sequence[int], *, twins: Sequence[Section]) -> CommitChanges:
        def statements(offset: int) -> Sequence[tuple[Any, ...]]:
            own = (_by_id(section), self._tenant, list(ids))
            return [own, *((_twins(section, each), *own[1:], self._xid - offset) for each in twins)]

        changes = CommitChanges()
        for each, rows in zip((section, *twins), await self._run(statements), strict=True):
            async for some in in_slices(rows, _ROWS_PER_FETCH):
                for row in some:
                    changes.add(each, row[:])
        return changes


def _by_id(section: Section) -> str:
    """Return the statement for the rows of the tenant $1 with the ids $2, one descent into the primary key each."""
    return f"""SELECT found.* FROM unnest($2::bigint[]) WITH ORDINALITY AS given (row_id, place) CROSS JOIN LATERAL (
        SELECT {", ".join(section.table.columns)} FROM ringward.{section.table.name}
        WHERE tenant = $1 AND id BETWEEN row_id AND row_id ORDER BY id LIMIT 1
    ) AS found ORDER BY place"""


def _twins(of: Section, section: Section) -> str:
    """Return the statement for the twins, in the transaction $3, of the rows that ``_by_id`` selects.

    Its ORDER BY makes the planner use the index by entity.
    """
    same_key = " AND ".join(f"{column} = own.{column}" for column in section.key)
    return f"""SELECT twin.* FROM ({_by_id(of)}) AS own CROSS JOIN LATERAL (
        SELECT {", ".join(section.table.columns)} FROM (
            SELECT * FROM ringward.{section.table.name} WHERE tenant = $1 AND {same_key} AND expired >= $3
            ORDER BY expired OFFSET 0
        ) AS versions WHERE {"created" if section.is_created else "expired"} = $3
    ) AS twin"""


def _with_all_up_to(number: int, since: Snapshot, view: Snapshot) -> Snapshot:
    """Return the snapshot that sees what ``since`` sees, and what a newer view sees up to an id."""
    xmax = max(since.xmax, number + 1)
    unseen = (xid for xid in since.in_progress if xid > number or not view.sees(xid))
    in_progress = frozenset(unseen).union(xid for xid in view.in_progress if since.xmax <= xid < xmax)
    return Snapshot(min(in_progress, default=xmax), xmax, in_progress)


def _table_columns(section: int, columns: Sequence[Any]) -> Sequence[Any]:
    """Undo ``_columns_of``."""
    if section >= Section.DELETED_ATTRIBUTES:
        return *columns[:3], int(columns[3]), columns[4]
    return columns if section >= Section.OLD_TIMES else columns[:6]
