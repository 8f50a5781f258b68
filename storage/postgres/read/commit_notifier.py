"""Wakes callers that wait for the next commit of a tenant, on all nodes that share a database.

A waiter first registers and then checks whether the commit is there. It is woken by a commit of its own node, by a
notification from another node, or by a poll, which checks once a second for all waiters together. The poll finds what
notifications miss: none arrive through a pooler, or while the connection for them is lost. It also wakes all waiters
when another server has taken over, which may not know their snapshots.

Notifications are sent after the commit, not as part of it. PostgreSQL lets only one transaction at a time commit with a
notification, including its wait for the disk, so all writers of all nodes would queue. Sent separately, one statement
covers all commits made meanwhile. If a node dies between the two, the polls of the other nodes find the commit.
A notification is a transaction of its own, so a node pauses after each; the first after a quiet time is sent at once.
A node that listens holds advisory locks, by which a write learns that it needs no notification while none does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from dataclasses import dataclass
from functools import lru_cache
from hashlib import blake2b

import asyncpg
import structlog

from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError, ErrorCode, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pool.connection import IS_WRITABLE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.unseen import unseen_transactions
from ringward.storage.postgres.snapshots import snapshot_of, wire_of

log = structlog.get_logger(__name__)

CHANNEL = "ringward_changes"

_NOTIFY = f"SELECT pg_notify('{CHANNEL}', digest) FROM unnest($1::text[]) AS changed (digest)"  # noqa: S608 - a constant
_HAVE_COMMITS = f"""
SELECT {TIMELINE} AS timeline, (SELECT snapshot FROM {HORIZON}) AS horizon, EXISTS (
    SELECT FROM {unseen_transactions("waiting.tenant", since="since", limit=1)}
) AS has_come
FROM unnest($1::text[], $2::pg_snapshot[]) WITH ORDINALITY AS waiting (tenant, since, place) ORDER BY place
"""  # noqa: S608 - names are constants
# ``ringward.write`` tries one of these locks, and keeps it until its commit. So this waits for writes that saw none.
_MARK_LISTENER = "SELECT pg_advisory_lock_shared(x'72776c73'::int, place) FROM generate_series(0, 31) AS place"
_HEARTBEAT = f"SELECT 'listening' WHERE {IS_WRITABLE}"
_NOTIFY_INTERVAL_S = 0.02
_POLL_S = 1.0
_WAITERS_PER_POLL = 500  # in one statement; the event loop takes about 2 ms for these
_HEARTBEAT_S = 5.0  # on the connection for notifications; the answer may take twice as long
_MAX_PAUSE_S = 30.0


@dataclass(eq=False, slots=True)
class _CommitWaiter:
    tenant: str
    since: Snapshot
    woken: asyncio.Event


class PostgresCommitNotifier:
    """Wakes the waiters of one node, and notifies the other nodes of its commits.

    Used from one event loop.

    Args:
        connect: Opens a connection outside the pools, on which notifications arrive. It is called for the first waiter,
            and again whenever the connection is lost.
        poll_s: The time between two polls.
    """

    def __init__(
        self, pool: Pool, *, connect: Callable[[], Awaitable[asyncpg.Connection]], poll_s: float = _POLL_S
    ) -> None:
        self._pool = pool
        self._connect = connect
        self._poll_s = poll_s
        self._waiting: dict[str, set[_CommitWaiter]] = {}  # by digest
        self._timeline = ""  # of the server that was polled last
        self._unsent: set[str] = set()
        self._has_unsent = asyncio.Event()
        self._has_waiters = asyncio.Event()
        self._work: asyncio.Task[None] | None = None
        self._is_closed = False

    async def wait(self, tenant: str, since: Snapshot, has_commit: Callable[[], Awaitable[bool]]) -> None:
        """Wait until a commit after a snapshot is announced; the call may return too early.

        Raises what ``has_commit`` raises, and Unavailable once closed.

        Args:
            since: The snapshot, with transaction ids as they are stored.
            has_commit: Returns whether such a commit exists already.
        """
        self._ensure_open()
        # Register before the check, or a commit between the two would be missed.
        with self._registered(tenant, since) as waiter:
            if not await has_commit():
                await waiter.woken.wait()
        self._ensure_open()

    def announce(self, tenant: str, has_listeners: bool = True) -> None:
        """Wake the waiters of this node for a commit of the tenant, and notify the other nodes if any may listen."""
        digest = _digest_of(tenant)
        self._wake(digest)
        if has_listeners:
            self._unsent.add(digest)
            self._has_unsent.set()
            self._start()

    async def close(self) -> None:
        """Wake all waiters, stop the background tasks, and refuse new waiters; idempotent."""
        self._is_closed = True
        for digest in self._waiting:
            self._wake(digest)
        if self._work is not None:
            self._work.cancel()
            await asyncio.wait([self._work])

    def __repr__(self) -> str:
        return f"PostgresCommitNotifier({len(self._waiting)} tenants waited for)"

    @contextmanager
    def _registered(self, tenant: str, since: Snapshot) -> Iterator[_CommitWaiter]:
        digest = _digest_of(tenant)
        waiter = _CommitWaiter(tenant, since, asyncio.Event())
        waiting = self._waiting.setdefault(digest, set())
        waiting.add(waiter)
        self._has_waiters.set()
        self._start()
        try:
            yield waiter
        finally:
            waiting.discard(waiter)
            if not waiting:
                del self._waiting[digest]
            if not self._waiting:
                self._has_waiters.clear()

    def _wake(self, digest: str) -> None:
        for waiter in self._waiting.get(digest, ()):
            waiter.woken.set()

    def _ensure_open(self) -> None:
        if self._is_closed:
            raise Unavailable("the store is closed", ErrorCode.EXECUTION)

    def _start(self) -> None:
        """Start the background tasks, unless they are running.

        This object owns them, since a store is opened and closed by calls and has no task group around it.
        """
        if self._work is None and not self._is_closed:
            # The tasks serve all callers, so they do not inherit the context of the first.
            self._work = asyncio.get_running_loop().create_task(self._run(), context=Context())

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._notify_nodes())
            group.create_task(self._poll())
            group.create_task(self._listen())

    async def _notify_nodes(self) -> None:
        while True:
            await self._has_unsent.wait()
            self._has_unsent.clear()
            unsent = self._unsent
            self._unsent = set()
            try:
                await self._pool.fetch(_NOTIFY, list(unsent))
            except AuthzError as error:
                log.warning("other nodes will learn of changes by polling", reason=str(error))
            await asyncio.sleep(_NOTIFY_INTERVAL_S)

    async def _poll(self) -> None:
        while True:
            await self._has_waiters.wait()
            await asyncio.sleep(self._poll_s)
            await self._poll_once()

    async def _poll_once(self) -> None:
        """Wake the waiters whose commit exists, and those behind the horizon, whose next read is rejected."""
        waiters = [waiter for waiting in self._waiting.values() for waiter in waiting if not waiter.woken.is_set()]
        for start in range(0, len(waiters), _WAITERS_PER_POLL):
            some = waiters[start : start + _WAITERS_PER_POLL]
            tenants = [waiter.tenant for waiter in some]
            try:
                rows = await self._pool.fetch(_HAVE_COMMITS, tenants, [wire_of(waiter.since) for waiter in some])
            except AuthzError as error:
                log.warning("waiting for changes goes on without the database", reason=str(error))
                return
            before = self._timeline
            self._timeline = rows[0]["timeline"]
            # A server that has taken over may not know the waiters' snapshots, so all of them must read again.
            if before not in {"", self._timeline}:
                for digest in self._waiting:
                    self._wake(digest)
                return
            horizon = snapshot_of(rows[0]["horizon"])
            for waiter, row in zip(some, rows, strict=True):
                if row["has_come"] or not waiter.since.covers(horizon):
                    waiter.woken.set()

    async def _listen(self) -> None:
        """Keep a connection for notifications open while there are waiters."""
        failures = 0
        while True:
            await self._has_waiters.wait()
            try:
                await self._listen_once()
                failures = 0
            except (AuthzError, *DRIVER_ERRORS) as error:
                failures += 1
                log.warning("no notifications of changes, polling meanwhile", reason=cause_of(error), failures=failures)
            await asyncio.sleep(Backoff(self._poll_s, _MAX_PAUSE_S).pause_s(failures))

    async def _listen_once(self) -> None:
        """Listen until the connection is lost, or its server is read-only, as after a switchover.

        Raises TimeoutError if it has gone silent.
        """
        lost = asyncio.Event()
        connection = await self._connect()
        try:
            connection.add_termination_listener(lambda _: lost.set())
            async with asyncio.timeout(2 * _HEARTBEAT_S):
                await connection.execute(_MARK_LISTENER)
                await connection.add_listener(CHANNEL, lambda *message: self._wake(str(message[3])))
            # Commits made before LISTEN took effect have sent this connection no notification.
            await self._poll_once()
            while not lost.is_set():
                try:
                    async with asyncio.timeout(_HEARTBEAT_S):
                        await lost.wait()
                except TimeoutError:
                    # A heartbeat: a connection that only listens would not notice that the server is gone.
                    if await connection.execute(_HEARTBEAT, timeout=2 * _HEARTBEAT_S) != "SELECT 1":
                        return
        finally:
            connection.terminate()


@lru_cache(1024)
def _digest_of(tenant: str) -> str:
    """Return the name of a tenant in notifications, whose length is limited."""
    return blake2b(tenant.encode(errors="surrogatepass"), digest_size=16).hexdigest()
