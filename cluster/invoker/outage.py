"""Notices that the server that takes writes cannot be reached, and spares callers the wait for it.

It counts as lost from the first failed reading of a head on, until any reading succeeds. That concerns calls which
an older head or another node can answer: they give a reading ``PATIENCE_S``, and what they do at that moment is cut off
and done again without the writer. All others wait and fail as they would without this.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

import structlog

from ringward.model.errors import Unavailable

log = structlog.get_logger(__name__)

T = TypeVar("T")

PATIENCE_S = 1.0
"""How long such a call waits for a new head.

Shorter turns to older answers when the database is merely slow; longer delays the first calls of an outage.
"""


class WriterOutage:
    """Whether the writer is lost now. Used from one event loop.

    is_lost: True from a failed reading until the next that succeeds.
    """

    def __init__(self) -> None:
        self.is_lost = False
        self._lost = asyncio.Event()  # for those who wait for it
        self._in_progress: dict[asyncio.Task[object] | None, asyncio.Timeout] = {}  # work that can be done again

    async def begins(self) -> None:
        """Return as soon as the writer is lost."""
        await self._lost.wait()

    async def read(self, reading: Awaitable[T], extra_s: float) -> T:
        """What the reading of a head gives. Raises Unavailable if it fails or takes too long: the writer is lost."""
        try:
            async with asyncio.timeout(PATIENCE_S + extra_s):
                return await reading
        except TimeoutError as error:
            reason = f"the newest state could not be read within {PATIENCE_S + extra_s:.2g} s"
            self._lose(reason)
            raise Unavailable(reason) from error
        except Unavailable as error:
            self._lose(str(error))
            raise

    async def done_despite(self, work: Callable[[], Awaitable[T]]) -> T:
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

    def ended(self) -> None:
        """Note that a head was read, although the writer was lost."""
        self.is_lost = False
        self._lost.clear()
        log.info("the writer can be reached again, answers are exact")

    def _lose(self, reason: str) -> None:
        if self.is_lost:
            return
        self.is_lost = True
        self._lost.set()
        log.warning("the writer cannot be reached, older answers are given to calls that accept them", reason=reason)
        present, now_s = asyncio.current_task(), asyncio.get_running_loop().time()
        for task, scope in self._in_progress.items():
            if task is not present:  # which knows already
                scope.reschedule(now_s)

    def __repr__(self) -> str:
        return f"WriterOutage({'lost' if self.is_lost else 'reachable'}, {len(self._in_progress)} calls in progress)"
