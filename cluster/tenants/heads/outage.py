"""Detects that the writer is unreachable, so that calls with a fallback stop waiting for it.

The writer counts as *lost* from the first failed head read until any head read succeeds. This affects only calls that
an older head or another node can answer. They wait ``PATIENCE_S`` for a head read, and when the writer is lost, their
work in progress is cancelled and retried without it. All other calls wait and fail as usual, until the writer
has been *silent* for longer than the node's outage bound. From then on they fail at once.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf

import structlog

from ringward.model.errors import AuthzError, Unavailable

log = structlog.get_logger(__name__)


PATIENCE_S = 1.0
"""The timeout of a head read for a call that has a fallback.

A shorter one would give stale answers when the database is merely slow. A longer one would delay the first calls of an
outage.
"""

_PROBE_PAUSE_S = 0.25  # between two attempts to reach a lost writer
_PROBE_TIMEOUT_S = 1.0
_MAX_PROBE_TIMEOUT_S = 16.0  # the timeout doubles up to this, so that a slow writer gets through


class WriterOutage:
    """Tracks whether the writer is lost.

    Use it from one event loop.

    Args:
        max_silence_s: How long after the writer's last reply calls stop waiting for it; 0 for never.

    Attributes:
        is_lost: True from a failed head read until the next one that succeeds.
        failed_at: When this node first failed to follow the writer since its last head read; infinity if it has not.
    """

    def __init__(self, max_silence_s: float = 0.0, clock: Callable[[], float] = time.monotonic) -> None:
        self.is_lost = False
        self.failed_at = inf
        self.max_silence_s = max_silence_s
        self._now = clock
        self._replied_at = clock()
        self._slowness_s = 0.0  # added to timeouts, in proportion to the last successful read
        self._lost = asyncio.Event()  # set while ``is_lost``
        self._in_progress: dict[asyncio.Timeout, asyncio.Task[object] | None] = {}  # what an outage interrupts

    @property
    def is_silent(self) -> bool:
        """Whether the writer is lost, and has not replied for ``max_silence_s``."""
        return self.is_lost and self.max_silence_s > 0 and self._silent_in_s() <= 0

    async def unless_silent[T](self, read: Callable[[], Awaitable[T]]) -> T:
        """Return the result of a head read, or raise Unavailable as soon as the writer is silent."""
        while not self.is_silent:
            # The reason for an old reply may be a pause of this process, so try the writer unless it is lost.
            left_s = self._silent_in_s() if self.is_lost else max(self._silent_in_s(), PATIENCE_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(left_s):
                    return await read()
        raise Unavailable(
            f"the writer has not replied for over {self.max_silence_s:g} s, which is service.max_outage_staleness"
        )

    async def read[T](self, read: Callable[[], Awaitable[T]], *, accepts_stale: bool) -> T | None:
        """Return the result of a head read; None if the writer is lost, or turns out to be.

        Args:
            accepts_stale: Whether the call can fall back on an older head, and not only on a peer.
        """
        # Give a slow writer more time unless an older head will do. It is as slow for the peers, and cancelling a read
        # may cost its connection.
        patience_s = PATIENCE_S + (0.0 if accepts_stale else self._slowness_s)
        # While the writer is lost, don't wait for it again: ``probe`` notices when it is back.
        if self.is_lost:
            return None
        scope = asyncio.timeout(patience_s)
        self._in_progress[scope] = asyncio.current_task()
        try:
            async with scope:
                return await read()
        except (TimeoutError, Unavailable) as error:
            # A TimeoutError has no message.
            self._mark_lost(str(error) or f"the newest state could not be read within {patience_s:.2g} s")
            return None
        finally:
            # See ``retry_on_outage`` for why the local is deleted.
            del self._in_progress[scope], scope

    async def wait_until_lost(self) -> None:
        """Return once the writer is lost."""
        await self._lost.wait()

    async def probe(
        self, read: Callable[[], Awaitable[object]], refresh_replica: Callable[[], Awaitable[None]] | None
    ) -> None:
        """Retry head reads whenever the writer is lost, until cancelled.

        Args:
            read: Reads the head, and calls ``record_read`` if that succeeds.
            refresh_replica: Updates what the replica is known to show, if there is a replica.
        """
        timeout_s = _PROBE_TIMEOUT_S
        while await self._lost.wait():
            # Stale answers can use the replica only at heads that it is known to show, and it may still catch up.
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(_PROBE_TIMEOUT_S):
                    if refresh_replica is not None:
                        await refresh_replica()
            await asyncio.sleep(_PROBE_PAUSE_S)
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(timeout_s + self._slowness_s) as probe:
                    await read()
            # Only a timeout suggests a slow writer, which a fixed timeout would never let through. After an error, a
            # longer timeout would not help.
            is_slow = probe.expired() and self.is_lost
            timeout_s = min(2 * timeout_s, _MAX_PROBE_TIMEOUT_S) if is_slow else _PROBE_TIMEOUT_S

    async def retry_on_outage[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run work, and cancel it and run it once more if the writer is lost meanwhile.

        It also runs once more if it raises Unavailable. So it must have no side effects. If calls are nested,
        the outermost one retries after a cancellation.
        """
        # Work that starts during an outage knows about it from the start, so there is nothing to interrupt.
        if self.is_lost:
            return await work()
        task = asyncio.current_task()
        try:
            # A timeout without a deadline serves as a cancel scope: ``_mark_lost`` sets the deadline to now.
            async with asyncio.timeout(None) as scope:
                self._in_progress[scope] = task
                try:
                    return await work()
                finally:
                    del self._in_progress[scope]
        except TimeoutError:
            # Unless the scope has expired, the timeout is the work's own.
            if not scope.expired():
                raise
        except Unavailable:
            # This call may be the first to hit the outage, before any head read has failed.
            pass
        finally:
            # A task that is cancelled here keeps this frame alive. These locals would close a reference cycle.
            del task, scope
        return await work()

    def record_read(self, took_s: float) -> None:
        """Record a successful head read, which ends an outage."""
        # A call waits for up to two reads: the one in progress and its own. Each has up to two statements.
        self._slowness_s = 4 * took_s
        self._replied_at = self._now()
        self.failed_at = inf
        if self.is_lost:
            self.is_lost = False
            self._lost.clear()
            log.info("the writer can be reached again, answers are exact")

    def record_failure(self) -> None:
        """Record that a read from the writer has failed, or has been given up."""
        self.failed_at = min(self.failed_at, self._now())

    def _silent_in_s(self) -> float:
        # A node reads the head once a second, so a shorter silence means nothing.
        return self._replied_at + self.max_silence_s + PATIENCE_S - self._now()

    def _mark_lost(self, reason: str) -> None:
        """Mark the writer as lost, and cancel the work that may be waiting for it."""
        if self.is_lost:
            return
        self.is_lost = True
        self.record_failure()
        self._lost.set()
        log.warning("the writer cannot be reached, older answers are given to calls that accept them", reason=reason)
        present = asyncio.current_task()
        now_s = asyncio.get_running_loop().time()
        for scope, task in self._in_progress.items():
            # The current task has found the outage itself, and goes on without the writer.
            if task is not present and not scope.expired():
                scope.reschedule(now_s)

    def __repr__(self) -> str:
        return f"WriterOutage({'lost' if self.is_lost else 'reachable'}, {len(self._in_progress)} calls in progress)"
