"""Notices that the server that takes writes cannot be reached, and spares callers the wait for it.

It counts as lost from the first failed reading of a head on, until any reading succeeds. That concerns calls which
an older head or another node can answer: they give a reading ``PATIENCE_S``, and what they do at that moment is cut off
and done again without the writer. All others wait and fail as they would without this.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

import structlog

from ringward.model.errors import AuthzError, Unavailable

log = structlog.get_logger(__name__)

T = TypeVar("T")

PATIENCE_S = 1.0
"""How long such a call waits for a new head.

Shorter turns to older answers when the database is merely slow; longer delays the first calls of an outage.
"""

_PROBE_PAUSE_S = 0.25  # between two attempts to reach a lost writer
_PROBE_TIMEOUT_S = 1.0
_MAX_PROBE_TIMEOUT_S = 16.0  # the timeout doubles up to this, so that a slow writer gets through


class WriterOutage:
    """Whether the writer is lost now. Used from one event loop.

    is_lost: True from a failed reading until the next that succeeds.
    """

    def __init__(self) -> None:
        self.is_lost = False
        self._slowness_s = 0.0
        self._lost = asyncio.Event()  # for those who wait for it
        self._in_progress: dict[asyncio.Task[object] | None, asyncio.Timeout] = {}  # work that can be done again

    async def read(self, read: Callable[[], Awaitable[T]], *, accepts_stale: bool) -> T | None:
        """The result of a head read; None if the writer is lost, or turns out to be.

        A slow writer gets more time unless the call accepts an older head: it is as slow for peers, and a read that is
        cut off may cost its connection.
        """
        patience_s = PATIENCE_S + (0.0 if accepts_stale else self._slowness_s)
        try:
            async with asyncio.timeout(patience_s):
                return None if self.is_lost else await read()
        except (TimeoutError, Unavailable) as error:
            self._lose(str(error) or f"the newest state could not be read within {patience_s:.2g} s")
            return None

    async def probe(self, read: Callable[[], Awaitable[object]], look: Callable[[], Awaitable[None]] | None) -> None:
        """While the writer is lost, read heads and look at the replica. Never ends."""
        timeout_s = _PROBE_TIMEOUT_S
        while await self._lost.wait():
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(_PROBE_TIMEOUT_S):
                    if look is not None:
                        await look()
            await asyncio.sleep(_PROBE_PAUSE_S)
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(timeout_s + self._slowness_s) as probe:
                    await read()
            is_slow = probe.expired() and self.is_lost
            timeout_s = min(2 * timeout_s, _MAX_PROBE_TIMEOUT_S) if is_slow else _PROBE_TIMEOUT_S

    async def retry_on_outage(self, work: Callable[[], Awaitable[T]]) -> T:
        """What the work gives. It is cut off and done again if the writer is lost meanwhile: it must change nothing."""
        if self.is_lost:
            return await work()
        task = asyncio.current_task()
        try:
            async with asyncio.timeout(None) as scope:
                self._in_progress[task] = scope
                try:
                    return await work()
                finally:
                    del self._in_progress[task]
        except TimeoutError:
            if not scope.expired():
                raise
        except Unavailable:  # perhaps the first to meet the outage
            pass
        finally:
            del task, scope  # a task that is cancelled here keeps this frame, and would keep itself in memory
        return await work()

    def record_read(self, took_s: float) -> None:
        """Record a successful head read, which ends an outage."""
        self._slowness_s = 4 * took_s  # a call waits for up to two reads, of two statements
        if self.is_lost:
            self.is_lost = False
            self._lost.clear()
            log.info("the writer can be reached again, answers are exact")

    def _lose(self, reason: str) -> None:
        if self.is_lost:
            return
        self.is_lost = True
        self._lost.set()
        log.warning("the writer cannot be reached, older answers are given to calls that accept them", reason=reason)
        present = asyncio.current_task()
        now_s = asyncio.get_running_loop().time()
        for task, scope in self._in_progress.items():
            if task is not present:  # which knows already
                scope.reschedule(now_s)

    def __repr__(self) -> str:
        return f"WriterOutage({'lost' if self.is_lost else 'reachable'}, {len(self._in_progress)} calls in progress)"
