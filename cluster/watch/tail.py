"""Keeps the most recent commits of a tenant, each read once, for all its followers.

A tail starts at the current head and reads on from there. It keeps commits in order of arrival, numbered, up to a
limit; then it drops the oldest. Followers are cursors that pull, so the memory of a tail does not depend on how many
follow it, or how slowly.

    base ── entry first ── entry first + 1 ── … ── entry end - 1 ── position ── commits that are not read yet

``base`` is the snapshot before the first entry, ``position`` the one up to which everything has been read. An idle tail
moves its position up to the head now and then, since the store refuses to read on from a snapshot behind its horizon.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from itertools import accumulate, takewhile
from typing import NamedTuple

from ringward.cluster.watch.visible import VisibleCommits
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Commit, Storage

_COMMITS_AT_ONCE = 10
_MARK_AFTER_S = 1.0  # a tail that is behind for so long reads the head, to measure its lag
_CHANGES_READ_AHEAD = 200  # about so many, by each cursor that is behind the tail
_CONFIRMED_FOR_S = 1.0  # less than the pause of an erasure, so a follower that stalls during one asks the store
_NOT_IN_TAIL = -1  # the number of a cursor that reads from the store
_WOKEN_PER_ITERATION = 25
"""The number of followers that are woken in one iteration of the event loop.

Each sends its message right away, which takes about 90 µs. If 1000 were woken at once, another call right after a write
would wait 110 ms instead of 40.
"""
_CHANGE_BYTES = 400  # the messages of a change, without their strings


class TailEntry[T](NamedTuple):
    """A commit in the form that followers get.

    Attributes:
        xid: The id of the commit's transaction.
        snapshot: The first snapshot that includes the commit. Followers resume from it.
    """

    xid: int
    snapshot: Snapshot
    item: T
    size_bytes: int


class _HeadMark(NamedTuple):
    at_s: float
    head: Snapshot


class Tail[T]:
    """The recent commits of one tenant, which ``run`` reads until it is cancelled or fails.

    See ``Tails`` for the arguments.

    Attributes:
        first: The number of the oldest entry that is kept.
        catch_ups: How often the tail has found no further commit, which an idle one does at each refresh.
        behind_since_s: Since when, in the event loop's time, there have been unread commits; None if there are none.
    """

    def __init__(  # noqa: PLR0913 - only Tails calls it
        self,
        storage: Storage,
        make: Callable[[Commit], Awaitable[T]],
        tenant: str,
        start: Snapshot,
        *,
        visible: VisibleCommits,
        kept_commits: int,
        refresh_s: float,
        size_of: Callable[[T], int],
    ) -> None:
        self.tenant = tenant
        self.followers = 0
        self.base = self.position = start
        self.catch_ups = 0
        self.first = 0
        self.behind_since_s: float | None = None
        self._entries: deque[TailEntry[T]] = deque()
        self._size_bytes = self._max_bytes = 0
        self._size_of = size_of
        self._failure: Exception | None = None
        self._waiting: set[asyncio.Future[None]] = set()
        self._storage = storage
        self._make = make
        self._visible = visible
        self._mark: _HeadMark | None = None
        self._kept_commits = kept_commits
        self._refresh_s = refresh_s

    def __repr__(self) -> str:
        return (
            f"<Tail of {self.tenant}: {len(self._entries)} commits up to {self.position}, {self.followers} followers>"
        )

    @property
    def end(self) -> int:
        """The number of the next entry."""
        return self.first + len(self._entries)

    def entry(self, number: int) -> TailEntry[T]:
        """Return the entry with a number, which must still be kept."""
        return self._entries[number - self.first]

    def ensure_running(self) -> None:
        """Raise the error that ended the tail, if there was one."""
        if self._failure is not None:
            raise self._failure.with_traceback(None)  # many tasks raise it, and each would add its frames

    async def wait_for_entry(self) -> None:
        """Wait for the next entry, or raise the error that ended the tail."""
        waiter = asyncio.get_running_loop().create_future()
        self._waiting.add(waiter)
        try:
            await waiter
        finally:
            self._waiting.discard(waiter)
        self.ensure_running()

    def fail(self, failure: Exception) -> None:
        """End the tail with an error, which all its followers get."""
        self._failure = failure
        self._wake()

    async def run(self) -> None:
        """Read commits until cancelled.

        Raises as ``Storage.feed.commits_since``.
        """
        # A snapshot from before the next read. If that read finds no commit, the position can move up to it.
        ahead = self.position
        while True:
            commits = await self._storage.feed.commits_since(self.tenant, self.position, _COMMITS_AT_ONCE)
            if commits:
                for commit in commits:
                    if not self._visible.includes(commit):
                        await self._visible.advance(commit.snapshot.epoch)
                    changes = len(commit.changes) + len(commit.with_times or ())
                    item = await self._make(commit)
                    size_bytes = changes * _CHANGE_BYTES + self._size_of(item)
                    self._keep(TailEntry(commit.xid, commit.snapshot, item, size_bytes))
                await self._measure_lag(commits[-1])
                ahead = self.position
                continue
            self.position = ahead
            self.catch_ups += 1
            self.behind_since_s = None
            self._mark = None
            if await self._wait_for_commit():
                self.behind_since_s = asyncio.get_running_loop().time()
            else:
                ahead = (await self._storage.head(self.tenant)).snapshot

    def limit(self, max_bytes: int) -> None:
        """Set the memory limit, and drop the oldest commits beyond the limits; the newest is always kept."""
        self._max_bytes = max_bytes
        while len(self._entries) > 1 and (len(self._entries) > self._kept_commits or self._size_bytes > max_bytes):
            gone = self._entries.popleft()
            self._size_bytes -= gone.size_bytes
            self.base = gone.snapshot
            self.first += 1

    async def _wait_for_commit(self) -> bool:
        """Wait for a commit until the next refresh is due, and return whether there may be one."""
        try:
            async with asyncio.timeout(self._refresh_s):
                await self._storage.feed.wait_for_commit(self.tenant, self.position)
        except TimeoutError:
            return False
        return True

    async def _measure_lag(self, newest: Commit) -> None:
        """Move ``behind_since_s`` on. Under steady writes no read is empty, even if the tail keeps up.

        So the tail marks the head. When it gets a commit from after the mark, it has read those from before it.
        """
        now_s = asyncio.get_running_loop().time()
        if self.behind_since_s is None:
            self.behind_since_s = now_s
        if self._mark is not None and not self._mark.head.sees(newest.xid):
            self.behind_since_s = self._mark.at_s
            self._mark = None
        if self._mark is None and now_s - self.behind_since_s >= _MARK_AFTER_S:
            self._mark = _HeadMark(now_s, (await self._storage.head(self.tenant)).snapshot)

    def _keep(self, entry: TailEntry[T]) -> None:
        self._entries.append(entry)
        self._size_bytes += entry.size_bytes
        self.position = entry.snapshot
        self.limit(self._max_bytes)
        self._wake()

    def _wake(self) -> None:
        _wake_some(tuple(self._waiting), 0)


class ChangeCursor[T]:
    """Returns the commits after a snapshot: from the tail if that reaches back far enough, else from the store.

    If ``at`` covers the tail's base, every commit not returned yet is in the tail. Entries whose transaction ``at``
    sees have been returned, and are skipped.

    Two reads of the feed can order concurrent commits differently. Say the tail read 11 while 10 was in progress, and
    the cursor has got 10 from the store or from another node. The tail's snapshot for 11 lacks 10, so a follower that
    resumed from it would get 10 again. So an entry is used only if its snapshot covers ``at``; otherwise the cursor
    reads from the store. Each snapshot that a follower gets then covers the one before.

    A cursor can be ahead of the tail, so a failover can lose ``at`` and spare the tail's position. New commits then
    reuse ids that ``at`` sees, and would be skipped. So whenever the tail reaches another epoch, the store validates
    ``at`` before the two are compared again.

    An erasure removes commits from the store, but not from memory. So a cursor that is behind asks the store once a
    second whether ``at`` can still be read.

    Args:
        readers: Limits the number of cursors that read from the store at once.

    Attributes:
        at: The snapshot up to which all commits have been returned.
    """

    def __init__(
        self,
        tail: Tail[T],
        storage: Storage,
        make: Callable[[Commit], Awaitable[T]],
        at: Snapshot,
        *,
        readers: asyncio.Semaphore,
        visible: VisibleCommits,
    ) -> None:
        self.at = at
        self._validated_epoch = at.epoch
        self._validated_catch_ups = tail.catch_ups
        self._readers = readers
        self._visible = visible
        self._tail = tail
        self._storage = storage
        self._make = make
        self._number = _NOT_IN_TAIL  # of the tail's entry to return next
        self._read_ahead: deque[Commit] = deque()  # from the store
        self._at_once = 1
        self._now_s = asyncio.get_running_loop().time
        self._confirmed_s = self._now_s()  # when it last read the store, or had nothing left in memory

    def __repr__(self) -> str:
        return f"<ChangeCursor at {self.at} of {self._tail}>"

    async def next(self, patience_s: float) -> T | None:
        """Return the next commit; None if there was none within ``patience_s``, though ``at`` may have moved.

        If it is cancelled, the next call returns the same commit. Raises the error that ended the tail, and as
        ``Storage.feed.commits_since``.
        """
        self._tail.ensure_running()
        if self._read_ahead or self._number < self._tail.end:
            await self.ensure_not_erased(self.at)
        while True:
            self._tail.ensure_running()
            if not self._read_ahead and self._needs_validation():
                await self._validate()
                continue
            if not self._read_ahead and self._is_in_tail():
                entry = self._next_entry()
                if entry is None:
                    if await self._wait_for_tail(patience_s):
                        continue
                    return None
                if entry.snapshot.covers(self.at):
                    self._number += 1
                    self.at = entry.snapshot
                    return entry.item
            item = await self._read_from_store()
            if item is not None:
                return item

    async def ensure_not_erased(self, since: Snapshot) -> None:
        """Raise SnapshotExpired if the store has lost rows of the commits after a snapshot, over a second ago."""
        if self._now_s() - self._confirmed_s >= _CONFIRMED_FOR_S:
            async with self._readers:
                await self._storage.feed.commits_since(self._tail.tenant, since, 0)
            self._confirmed_s = self._now_s()

    def _needs_validation(self) -> bool:
        tail = self._tail
        if tail.position.epoch != self._validated_epoch:
            return True
        # An epoch begins with its first write. Until then, a loss shows only in that the tail never reaches ``at``.
        return tail.catch_ups != self._validated_catch_ups and not tail.position.covers(self.at)

    async def _validate(self) -> None:
        """Raise SnapshotExpired if ``at`` is lost."""
        epoch = self._tail.position.epoch
        catch_ups = self._tail.catch_ups
        async with self._readers:
            await self._storage.feed.commits_since(self._tail.tenant, self.at, 0)
        self._validated_epoch = epoch
        self._validated_catch_ups = catch_ups

    def _is_in_tail(self) -> bool:
        """Return whether the tail has all commits that are still to come, and enter it if so."""
        if self._number < self._tail.first:
            self._number = self._tail.first if self.at.covers(self._tail.base) else _NOT_IN_TAIL
        return self._number != _NOT_IN_TAIL

    def _next_entry(self) -> TailEntry[T] | None:
        """Skip the entries that have been returned, and return the next; None at the end of the tail."""
        while self._number < self._tail.end:
            entry = self._tail.entry(self._number)
            if not self.at.sees(entry.xid):
                return entry
            self._number += 1
        return None

    async def _wait_for_tail(self, patience_s: float) -> bool:
        """Wait for a new entry, and return whether there is one."""
        try:
            async with asyncio.timeout(patience_s):
                await self._tail.wait_for_entry()
        except TimeoutError:
            # An entry arrived in the same iteration of the loop as the timeout. Moving to the position would skip it.
            if self._number < self._tail.end:
                return True
            # Follow an idle tail, so that the cursor's snapshot does not fall behind the horizon either.
            if self._tail.position.covers(self.at) and not self._needs_validation():
                self.at = self._tail.position
            return False
        finally:
            self._confirmed_s = self._now_s()
        return True

    async def _read_from_store(self) -> T | None:
        """Return the next commit from the store; None at the head, and after a wait for the read lease.

        A read takes several round trips, so one commit at a time would never catch up with steady writes. The number of
        commits in a read doubles while they are small, so slow followers still hold little memory.
        """
        if self._read_ahead:
            return await self._take_read_ahead()
        # Until it is converted, a commit takes ten times its size on the wire.
        async with self._readers:
            # Read the head first: if no commit follows, there was none up to this snapshot.
            ahead = (await self._storage.head(self._tail.tenant)).snapshot
            commits = await self._storage.feed.commits_since(self._tail.tenant, self.at, self._at_once)
            self._confirmed_s = self._now_s()
            if not commits:
                self.at = ahead
                return None
            epoch = commits[0].snapshot.epoch
            # The others are read again later, so that a waiting cursor holds neither them nor a reader's place.
            commits = [*takewhile(self._visible.includes, commits)]
            if commits:
                self._keep_read_ahead(commits)
                return await self._take_read_ahead()
        await self._visible.advance(epoch)
        return None

    def _keep_read_ahead(self, commits: Sequence[Commit]) -> None:
        # The running total of changes. An empty commit counts too, so the total is never 0.
        totals = [*accumulate(1 + len(commit.with_times or commit.changes) for commit in commits)]
        fitting_commits = _CHANGES_READ_AHEAD * len(commits) // totals[-1]
        self._at_once = max(1, min(2 * len(commits), fitting_commits))
        # A large commit among small ones is read again when it is the first.
        self._read_ahead.extend(commits[: max(1, bisect_right(totals, 2 * _CHANGES_READ_AHEAD))])

    async def _take_read_ahead(self) -> T:
        # Remove the commit only after the await, so that a cancellation does not lose it.
        item = await self._make(self._read_ahead[0])
        self.at = self._read_ahead.popleft().snapshot
        return item


def _wake_some(waiting: Sequence[asyncio.Future[None]], start: int) -> None:
    """Wake some waiters now and the others in later iterations of the event loop, so that other calls can run."""
    for waiter in waiting[start : start + _WOKEN_PER_ITERATION]:
        if not waiter.done():
            waiter.set_result(None)
    if start + _WOKEN_PER_ITERATION < len(waiting):
        asyncio.get_running_loop().call_soon(_wake_some, waiting, start + _WOKEN_PER_ITERATION)
