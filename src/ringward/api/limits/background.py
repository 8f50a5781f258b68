"""Paces the calls that clients mark as background work, such as those of an import (docs/adr/0037).

While the node has checks, a marked call needs the one *permit*. It holds that for its handler and the pause after it,
so the response is not delayed, and a waiting call holds no lock or connection:

    call 1   handler ──▸ response
                         pause ────▸
    call 2   waits ────────────────▸ handler ──▸ response
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextvars import Context
from functools import wraps
from math import inf
from typing import Any

from google.protobuf.message import Message

from ringward.api.headers import BATCH_SIZE, is_background
from ringward.api.settings import LimitSettings
from ringward.model.current_call import current_call, waiting_for
from ringward.model.pacer import Pacer, idle_s
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.storage.versions import MAX_CHANGED_ROWS

MAX_WAIT_S = 5.0
"""After this long, or a quarter of its timeout, a call runs without the permit."""

MAX_PERMIT_S = 1.0
"""A call that takes longer loses the permit: it may wait for a lock, which must not stop the jobs of other tenants."""

MIN_ITEMS_PER_S = 1_000
"""Writes keep this rate if they can. The share alone does not ensure a twentieth, since small writes cost more."""

_MAX_BATCH_SIZE = 1_000
_AVERAGED_WRITES = 20
_MEMORY_PER_WAITING_BYTE = 144  # a quarter of the room for parsed requests; see ``request_memory.py``

_Handler = Callable[[Any], Awaitable[Message]]


class BackgroundCalls:
    """Runs marked calls one at a time, with pauses, in order of arrival."""

    def __init__(self, pacer: Pacer, limits: LimitSettings | None = None) -> None:
        limits = limits or LimitSettings()
        self._pacer = pacer
        self._lock = asyncio.Lock()
        self._write_s = 0.0  # the average duration of recent writes
        # A waiting call holds a slot and memory, of which calls without the mark must find enough.
        self._free_slots = limits.calls_at_once // 4 if limits.calls_at_once > 0 else inf
        self._free_bytes = limits.request_bytes // _MEMORY_PER_WAITING_BYTE

    @property
    def batch_size(self) -> int:
        """How many items a marked write should have at most.

        A head read brings ``MAX_CHANGED_ROWS`` along. For a larger write, the tenant's checks wait for a second read.
        """
        needed = round(MIN_ITEMS_PER_S * self._write_s)
        return min(max(needed, MAX_CHANGED_ROWS), _MAX_BATCH_SIZE)

    def paced(self, handler: _Handler, *, writes: bool) -> _Handler:
        """Return a handler whose marked calls wait for the permit."""

        @wraps(handler)  # keeps the conversion that ``takes`` has declared
        async def handle(request: Any) -> Message:
            if not is_background() or not self._pacer.has_checks:
                return await handler(request)
            current_call().set_header(BATCH_SIZE, str(self.batch_size))
            if not await self._wait_for_permit(request.ByteSize() if writes else 0, _max_wait_s(request)):
                return await handler(request)
            return await self._run_with_permit(handler, request, items=_count_items(request) if writes else 0)

        return handle

    async def _wait_for_permit(self, size_bytes: int, max_wait_s: float) -> bool:
        """Return whether the call has got the permit; if not, it must run without it."""
        if self._lock.locked() and (self._free_slots < 1 or self._free_bytes < size_bytes):
            return False
        self._free_slots -= 1
        self._free_bytes -= size_bytes
        try:
            with waiting_for("room"):
                async with asyncio.timeout(max_wait_s):
                    return await self._lock.acquire()
        except TimeoutError:
            return False
        finally:
            self._free_slots += 1
            self._free_bytes += size_bytes

    async def _run_with_permit(self, handler: _Handler, request: Any, *, items: int) -> Message:
        permit = _BackgroundPermit(self._lock)
        began_at = self._pacer.now()
        idle_before_s = idle_s()
        try:
            return await handler(request)
        finally:
            took_s = self._pacer.now() - began_at
            worked_s = max(0.0, took_s - (idle_s() - idle_before_s))
            min_share = 0.0
            if items:
                self._write_s += (min(took_s, MAX_PERMIT_S) - self._write_s) / _AVERAGED_WRITES
                min_share = worked_s * MIN_ITEMS_PER_S / items
            permit.end_after(self._pacer.pauses_s(worked_s, began_at=began_at, min_share=lambda: min_share))


class _BackgroundPermit:
    """Releases an acquired lock after a call's pause, or once the call has taken ``MAX_PERMIT_S``."""

    def __init__(self, lock: asyncio.Lock) -> None:
        self._lock = lock
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = self._loop.call_later(MAX_PERMIT_S, self._release)

    def end_after(self, pauses_s: Iterator[float]) -> None:
        if self._timer is None:
            return
        self._timer.cancel()
        pause_s = next(pauses_s, None)
        if pause_s is None:
            self._release()
        else:
            # The call's own context would keep the call in memory.
            self._timer = self._loop.call_later(pause_s, self.end_after, pauses_s, context=Context())

    def _release(self) -> None:
        self._timer = None
        self._lock.release()


def _max_wait_s(request: object) -> float:
    left_s = current_call().time_left_s()
    if left_s is None:
        left_s = inf
    if isinstance(request, ApplyRequest) and request.HasField("not_after"):
        left_s = min(left_s, request.not_after.seconds + request.not_after.nanos / 1e9 - time.time())
    return min(MAX_WAIT_S, left_s / 4)


def _count_items(request: Message) -> int:
    return sum(len(value) for field, value in request.ListFields() if field.is_repeated)
