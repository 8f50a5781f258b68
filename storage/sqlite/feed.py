"""Reads what transactions changed, for the change feed, and wakes callers that wait for a commit.

Changes are read from the rows themselves, each of which knows the commit that created it and the one that expired it.
Commits after a snapshot that can still be read have all their rows: a row is removed only after the horizon has reached
the commit that expired it, and then no snapshot before that commit can be read. The exception is a deleted tenant: its
rows are removed at once, and changes before the deletion are lost. So snapshots from before it are rejected as if they
were behind the horizon. An erasure is recorded as such a deletion (``storage/history/erasure.py``).
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import cache, partial
from typing import NamedTuple

from ringward.model.errors import ErrorCode, SnapshotExpired, TokenFault, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage import commit_changes
from ringward.storage.base import Commit
from ringward.storage.commit_changes import VALUE_BYTES_PER_ROW, CommitChanges, Section, count_whole, first_part
from ringward.storage.sqlite.layout import CREATED, LIVE, ROWS_PER_COMMIT
from ringward.storage.sqlite.reader import STATEMENT_COST, CommitRange, Execute, Reader, run_in_slices
from ringward.storage.tables import ATTRIBUTES

_COMMITS_BETWEEN = """
SELECT number FROM commits INDEXED BY commits_by_tenant WHERE tenant = ? AND number > ? AND number <= ?
ORDER BY number LIMIT ?
"""
_DELETION = """
SELECT max(number) FROM deletions_of_tenants INDEXED BY deletions_by_tenant WHERE tenant = ? AND number > ?
"""
_DELETIONS = """
SELECT number FROM deletions_of_tenants INDEXED BY deletions_by_tenant WHERE tenant = ? AND number > ? ORDER BY number
"""
_ROWS_PER_STATEMENT = 250
_IDS_PER_STATEMENT = 2_000


class SqliteChangeReader:
    """Finds the commits of a tenant, reads their changes, and checks that none are missing."""

    def __init__(self, reader: Reader, commit_range: CommitRange, notifier: SqliteCommitNotifier) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._notifier = notifier

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """See ChangeFeed.

        Raises as ``commits_since`` when it is called, and Unavailable once the store is closed.
        """
        await self._notifier.wait(tenant, partial(self.has_commit_since, tenant, since))

    def has_commit_since(self, tenant: str, since: Snapshot) -> bool:
        """Return whether ``commits_since`` would return a commit, and raise as it does."""
        return bool(self.numbers_between(tenant, self._commit_range.number_of(since), self._commit_range.head, 1))

    async def commits_since(self, tenant: str, since: Snapshot, max_commits: int) -> list[Commit]:
        """See ChangeFeed.

        Within a commit, deleted tuples come before created ones, each in the order of writing. The same holds for
        attributes, but a replaced value comes right before its successor. A tuple that one commit deletes and writes
        again is both deleted and created.

        Raises what ``CommitRange.number_of`` and ``Reader`` raise, and SnapshotExpired for a snapshot from before the
        tenant was deleted.
        """
        first = self._commit_range.number_of(since)
        numbers = self.numbers_between(tenant, first, self._commit_range.head, max_commits)
        sizes: list[Sequence[int]] = []
        commits: list[Commit] = []

        def steps_of(execute: Execute) -> Iterator[int]:
            for number in numbers:
                limit = commit_changes.MAX_WHOLE_ROWS + 1
                sizes.append([execute(_size(each), (number, -1, limit)).fetchone()[0] for each in Section])
                yield len(Section) * STATEMENT_COST + sum(sizes[-1]) // 10
                snapshot = self._commit_range.snapshot_at(number)
                # This commit does not fit. It is left for the next call, or returned in parts if it is the first.
                if count_whole(sizes) < len(sizes):
                    if not commits:
                        rows = _SqliteCommitRows(partial(self._read_after, tenant, first), tenant, number)
                        commits.append(first_part(number, snapshot, rows, sizes[0]))
                    return
                changes = CommitChanges()
                for section in (each for each in Section if sizes[-1][each]):
                    yield from _read_section(execute, section, number, changes)
                commits.append(changes.commit(number, snapshot))

        if numbers:
            await self._read_after(tenant, first, steps_of)
        return commits

    async def _read_after(self, tenant: str, first: int, steps_of: _Steps) -> None:
        """Run steps that read changes after a commit.

        Raises as ``ensure_complete``.
        """
        await run_in_slices(self._reader, self._commit_range, first, steps_of)
        self.ensure_complete(tenant, first)

    def deletion_after(self, tenant: str, first: int) -> int:
        """Return the last commit after ``first`` that deleted the tenant; 0 if there is none or it is collected."""
        ((number,),) = self._reader.rows(_DELETION, (tenant, first))
        return number or 0

    def ensure_complete(self, tenant: str, first: int) -> None:
        """Raise SnapshotExpired if changes after a commit may have been removed.

        Call this after reading the rows.
        """
        if number := self.deletion_after(tenant, first):
            raise SnapshotExpired(
                f"the snap token for commit {first} is too old: tenant {tenant!r} was deleted in commit {number}, or"
                " a subject of it was erased",
                token_fault=TokenFault.ERASED,
            )
        # Checked last, since the record of a deletion is removed once the horizon has passed it.
        self._commit_range.ensure_readable(first)

    async def ensure_kept(self, tenant: str, snapshot: Snapshot) -> None:
        """Raise SnapshotExpired if the tenant was deleted after a snapshot, so that rows read at it are missing.

        An erasure counts as a deletion, unless the snapshot names it.

        The head has passed the deletion by then, so a caller that reads again at the head finds the present data.
        """
        number = snapshot.xmax - 1
        # The usual case needs no statement: no tenant at all was deleted after the snapshot.
        if number >= self._commit_range.deletion:
            return
        if snapshot.erasures and snapshot.erasures == tuple(
            each for (each,) in self._reader.rows(_DELETIONS, (tenant, number))
        ):
            self._commit_range.ensure_readable(number)
            return
        # The deletion is in the file, but the writer thread may not have published it yet. It does right after COMMIT.
        while self._commit_range.head < self.deletion_after(tenant, number):  # noqa: ASYNC110 - waits for a thread
            await asyncio.sleep(0.001)
        self.ensure_complete(tenant, number)

    def numbers_between(self, tenant: str, first: int, last: int, max_commits: int) -> list[int]:
        """Return up to ``max_commits`` commits of the tenant after ``first``, up to ``last``.

        Raises as ``ensure_complete``.

        Args:
            last: At most the published head. The file may have later commits, which must not be seen yet.
        """
        rows = self._reader.rows(_COMMITS_BETWEEN, (tenant, first, last, max_commits))
        self.ensure_complete(tenant, first)
        return [number for (number,) in rows]


_Steps = Callable[[Execute], Iterator[int]]


class _SqliteCommitRows(NamedTuple):
    """Implements ``CommitRows``."""

    run: Callable[[_Steps], Awaitable[None]]
    tenant: str
    number: int

    async def ids(self, section: Section, *, after: int) -> Sequence[int]:
        ids: list[int] = []

        def steps_of(execute: Execute) -> Iterator[int]:
            ids.extend(each for (each,) in execute(_rows(section, "id"), (self.number, after, _IDS_PER_STATEMENT)))
            yield STATEMENT_COST + len(ids) // 2

        await self.run(steps_of)
        return ids

    async def read(self, section: Section, ids: Sequence[int], *, twins: Sequence[Section]) -> CommitChanges:
        changes = CommitChanges()
        statement = _rows(section, ", ".join(section.table.columns))

        def steps_of(execute: Execute) -> Iterator[int]:
            for start in range(0, len(ids), _ROWS_PER_STATEMENT):
                some = ids[start : start + _ROWS_PER_STATEMENT]
                for row in execute(statement, (self.number, some[0] - 1, len(some))).fetchall():
                    changes.add(section, row)
                    for each in twins:
                        for twin in execute(_twins(each), (self.number, self.tenant, *row[: len(each.key)])).fetchall():
                            changes.add(each, twin)
                    yield 2 + len(twins) * STATEMENT_COST

        await self.run(steps_of)
        return changes


def _read_section(execute: Execute, section: Section, number: int, changes: CommitChanges) -> Iterator[int]:
    """Add all rows of a section; yield the cost of each statement, in rows."""
    statement = _rows(section, ", ".join(("id", *section.table.columns)))
    last = -1
    while True:
        rows = execute(statement, (number, last, _ROWS_PER_STATEMENT)).fetchall()
        for row in rows:
            changes.add(section, row[1:])
        yield STATEMENT_COST + 2 * len(rows)
        if len(rows) < _ROWS_PER_STATEMENT:
            return
        last = rows[-1][0]


@cache
def _rows(section: Section, columns: str) -> str:
    """Return the statement for a section: ?1 is the commit, ?2 the id to continue after, ?3 how many rows.

    It needs no tenant, since all rows of a commit have the same.
    """
    name = section.table.name
    if section.is_created:
        found = f"WHERE id > max(?2, ?1 * {ROWS_PER_COMMIT} - 1) AND id < (?1 + 1) * {ROWS_PER_COMMIT}"
    else:
        found = f"INDEXED BY {name}_by_expiry WHERE expired = ?1 AND expired < {LIVE} AND id > ?2"
    return f"SELECT {columns} FROM {name} {found} ORDER BY id LIMIT ?3"


@cache
def _size(section: Section) -> str:
    weight = f"1 + length(CAST(value AS blob)) / {VALUE_BYTES_PER_ROW}" if section.table is ATTRIBUTES else "1"
    return f"SELECT coalesce(sum(weight), 0) FROM ({_rows(section, f'{weight} AS weight')})"


@cache
def _twins(section: Section) -> str:
    """Return the statement for the twins of a row: ?1 is the commit, ?2 the tenant, and the key follows."""
    name = section.table.name
    same_key = " AND ".join(f"{each} = ?{n}" for n, each in enumerate(section.key, 3))
    return f"""SELECT {", ".join(section.table.columns)} FROM {name} INDEXED BY {name}_by_entity
    WHERE tenant = ?2 AND {same_key} AND expired >= ?1 AND {CREATED if section.is_created else "expired"} = ?1"""


class SqliteCommitNotifier:
    """Wakes callers that wait for the next commit of a tenant, on one event loop.

    A waiter first registers and then checks whether the commit is there; the writer thread first publishes the commit
    and then looks for waiters. Whichever comes first, one of them sees the other. A commit of a tenant without waiters
    costs one dict lookup and never reaches the event loop.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, set[asyncio.Future[None]]] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_closed = False

    async def wait(self, tenant: str, has_commit: Callable[[], bool]) -> None:
        """Wait until a commit of the tenant is announced, unless ``has_commit`` returns True.

        Raises Unavailable once closed.
        """
        self._ensure_open()
        self._loop = asyncio.get_running_loop()
        waiter = self._loop.create_future()
        self._waiting.setdefault(tenant, set()).add(waiter)
        try:
            if not has_commit():
                await waiter
        finally:
            self._leave(tenant, waiter)
        self._ensure_open()

    def announce(self, tenant: str) -> None:
        """Wake the waiters for a commit of the tenant.

        Called on the writer thread, after the head was published.
        """
        if tenant in self._waiting and self._loop is not None:
            self._loop.call_soon_threadsafe(self._wake, tenant)

    def close(self) -> None:
        """Wake all waiters, and refuse new ones."""
        self._is_closed = True
        for tenant in self._waiting:
            self._wake(tenant)

    def __repr__(self) -> str:
        return f"SqliteCommitNotifier({len(self._waiting)} tenants waited for)"

    def _wake(self, tenant: str) -> None:
        for waiter in self._waiting.get(tenant, ()):
            if not waiter.done():
                waiter.set_result(None)

    def _leave(self, tenant: str, waiter: asyncio.Future[None]) -> None:
        waiting = self._waiting[tenant]
        waiting.discard(waiter)
        if not waiting:
            del self._waiting[tenant]

    def _ensure_open(self) -> None:
        if self._is_closed:
            raise Unavailable("the store is closed", ErrorCode.EXECUTION)
