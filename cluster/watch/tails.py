"""Starts and stops the tails of a node: one for each tenant that has followers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from contextvars import Context

from ringward.cluster.task_group import task_group
from ringward.cluster.tenants import CommitWait
from ringward.cluster.watch.tail import ChangeCursor, Tail
from ringward.cluster.watch.visible import VisibleCommits
from ringward.model.errors import AuthzError, SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Commit, Storage

_MAX_READERS = 8  # cursors that read from the store at once, each up to some megabytes


class Tails[T]:
    """Starts a tail for its first follower, and stops it after its last.

    The ``running`` context owns their tasks.

    Args:
        make: Converts a commit into what followers get. A tail calls it once for all of them.
        kept_commits: How many recent commits a tail keeps. A follower further behind reads from the store.
        refresh_s: How often an idle tail moves up to the head.
        size_of: Returns the serialized size of what followers get.

    Attributes:
        commits: The number of commits that all tails have read so far.
    """

    max_bytes = 20 * 2**20
    """The memory for kept commits, of which each tail has an equal share."""

    def __init__(
        self,
        storage: Storage,
        make: Callable[[Commit], Awaitable[T]],
        *,
        commit_wait: CommitWait,
        kept_commits: int,
        refresh_s: float,
        size_of: Callable[[T], int] = lambda _: 0,
    ) -> None:
        self._storage = storage
        self._make = make
        self._commit_wait = commit_wait
        self._size_of = size_of
        self._kept_commits = kept_commits
        self._refresh_s = refresh_s
        self._tails: dict[str, tuple[Tail[T], asyncio.Task[None]]] = {}
        self._shares = 1  # of ``max_bytes``; at least one for each tail
        self._group: asyncio.TaskGroup | None = None
        self._readers = asyncio.Semaphore(_MAX_READERS)
        self.commits = 0

    def __len__(self) -> int:
        return len(self._tails)

    def __repr__(self) -> str:
        return f"<Tails of {len(self._tails)} tenants>"

    @property
    def followers(self) -> int:
        """The number of followers of all tenants."""
        return sum(tail.followers for tail, _ in self._tails.values())

    @property
    def lag_s(self) -> float:
        """The longest time for which a tail has had commits to read; 0 if none has."""
        since = [tail.behind_since_s for tail, _ in self._tails.values() if tail.behind_since_s is not None]
        return asyncio.get_running_loop().time() - min(since) if since else 0.0

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Allow followers while the context lasts, and fail them with Unavailable at its end."""
        async with task_group() as group:
            self._group = group
            try:
                yield
            finally:
                self._group = None
                for tail, task in tuple(self._tails.values()):
                    tail.fail(Unavailable("the node is stopping"))
                    task.cancel()

    @asynccontextmanager
    async def following(self, tenant: str, since: Snapshot | None) -> AsyncIterator[ChangeCursor[T]]:
        """Provide a cursor for the commits after a snapshot, by default after the current head.

        Every exact answer, of any node, shows the tenant's commits up to wherever the cursor is.

        Raises InvalidRequest or SnapshotExpired if those commits can't be read, and Unavailable if the node is
        stopping.
        """
        head = (await self._storage.head(tenant)).snapshot
        if since is not None:
            await self._storage.feed.commits_since(tenant, since, 1)  # raises if the snapshot can't be used
        await self._stop_if_lost(tenant, head)
        tail = self._tail_of(tenant, head)
        tail.followers += 1
        try:
            start = head if since is None else since
            visible = VisibleCommits(self._storage, self._commit_wait, tenant)
            cursor = ChangeCursor(tail, self._storage, self._make, start, readers=self._readers, visible=visible)
            # The start may include a write that is still waiting, and the follower will get no commit for that.
            await self._commit_wait.wait()
            yield cursor
        finally:
            tail.followers -= 1
            if not tail.followers:
                self._stop(tail)
                self._divide_memory()

    async def _stop_if_lost(self, tenant: str, head: Snapshot) -> None:
        """Stop a tenant's tail if a restore has lost its position.

        A tail that has not noticed the restore yet still keeps lost commits, which a new follower must not get.
        """
        if tenant not in self._tails:
            return
        tail, _ = self._tails[tenant]
        if tail.position != head:
            try:
                await self._storage.feed.commits_since(tenant, tail.position, 1)
            except SnapshotExpired as error:
                self._stop(tail)
                tail.fail(error.copy())

    def _tail_of(self, tenant: str, head: Snapshot) -> Tail[T]:
        if self._group is None:
            raise Unavailable("the node is stopping")
        if tenant not in self._tails:
            tail = Tail(
                self._storage,
                self._count_and_make,
                tenant,
                head,
                visible=VisibleCommits(self._storage, self._commit_wait, tenant),
                kept_commits=self._kept_commits,
                refresh_s=self._refresh_s,
                size_of=self._size_of,
            )
            tail.limit(self.max_bytes // self._shares)
            # In a context of its own, not that of the first follower's call.
            self._tails[tenant] = tail, self._group.create_task(self._supervise(tail), context=Context())
            self._divide_memory()
        return self._tails[tenant][0]

    def _divide_memory(self) -> None:
        """Divide the memory again if there are more tails than shares, or far fewer.

        This visits all tails, so the number of shares is rounded up to a power of two, and changes rarely.
        """
        count = max(1, len(self._tails))
        if self._shares / 4 < count <= self._shares:
            return
        self._shares = 1 << (count - 1).bit_length()
        for tail, _ in self._tails.values():
            tail.limit(self.max_bytes // self._shares)

    async def _count_and_make(self, commit: Commit) -> T:
        self.commits += 1
        return await self._make(commit)

    async def _supervise(self, tail: Tail[T]) -> None:
        """Run a tail; if it fails, only its followers get the error."""
        try:
            await tail.run()
        except Exception as failure:  # each follower raises it in its own call
            self._forget(tail)
            tail.fail(failure.copy() if isinstance(failure, AuthzError) else failure)

    def _stop(self, tail: Tail[T]) -> None:
        task = self._forget(tail)
        if task is not None:
            task.cancel()

    def _forget(self, tail: Tail[T]) -> asyncio.Task[None] | None:
        """Unregister a tail and return its task; None if it is not registered, or has been replaced."""
        current, task = self._tails.get(tail.tenant, (None, None))
        if current is not tail:
            return None
        del self._tails[tail.tenant]
        return task
