"""Shares the event loop among tenants, and between checks and long work: lookups, exports, large writes, loading.

A *slice* is the time for which work may run before it yields. Tenants that wait for a slice take *turns*, round robin.
An iteration of the event loop has only one slice of checks, so health checks, head reads and writes never wait longer
than that.

Between two slices of long work there are enough iterations for a waiting check to reach its next I/O. So a check
waits for one slice at each I/O, however much long work there is. Long work gets a fifth of the time, however many
checks there are. Without checks, slices are longer and follow each other directly.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextvars import Context, ContextVar
from itertools import chain, islice
from math import inf
from threading import local
from time import perf_counter, sleep

from ringward.model.current_call import current_call, waiting_for

SLICE_S = 0.0005
"""How long long work runs before the next ``give_way`` waits."""

CHECK_SLICE_S = 0.001
"""How long checks run before they yield."""

BEGINNING_S = 0.005
"""How long the native transport admits and parses checks before it yields."""

MANY_CHECKS = 128
"""With more in progress, the transport yields after ``CHECK_SLICE_S``, or a flood would leave no time for answers."""

BATCH_S = 0.01
"""How long a batch of checks runs before the rest goes into backlogs, and the next head read begins."""

QUIET_S = 1.0
"""After this long without a check, slices are ``_QUIET_SLICES`` times as long, since switching costs a fifth."""

_QUIET_SLICES = 8
_THREAD_PAUSE_S = 4 * SLICE_S
_RECENT_CHECK_S = 2 * BATCH_S  # a loop that is busy with one batch notes no new checks
_ITERATIONS_FOR_CHECKS = 6  # from the arrival of a check to its head read, or from there to its reply
_CHECKS_PER_SLICE = 16  # tasks woken per slice; one that finds the slice used up keeps its place in the queue

_check_tenant: ContextVar[str | None] = ContextVar("check_tenant", default=None)


def note_checks() -> None:
    """Record that checks have arrived."""
    _slices.checked_at_s = perf_counter()


class as_check:  # noqa: N801 - used like a function
    """A context manager that marks its work as a tenant's checks, which have priority over long work."""

    __slots__ = ("_tenant", "_token")

    def __init__(self, tenant: str) -> None:
        self._tenant = tenant

    def __enter__(self) -> None:
        self._token = _check_tenant.set(self._tenant)
        note_checks()

    def __exit__(self, *_: object) -> None:
        _check_tenant.reset(self._token)


async def give_way() -> None:
    """Let other tasks run.

    Long work calls this at least once in ``SLICE_S``. It is cheap while the slice lasts.
    """
    if (tenant := _check_tenant.get()) is not None:
        await _slices.of_this_loop().checks.wait(tenant)
    elif (now_s := perf_counter()) >= _slices.ends_at_s:
        await _slices.of_this_loop().long_work.wait(current_call().tenant)
        # Run for a quarter of the pause, within bounds, so that long work gets a fifth of the time.
        paused_s = inf if _is_quiet() else perf_counter() - max(now_s, _slices.ends_at_s)
        _slices.ends_at_s = perf_counter() + min(max(SLICE_S, paused_s / 4), SLICE_S * _QUIET_SLICES)


async def run_ahead_of_checks() -> None:
    """Let other tasks run as ``give_way`` does, but within ``as_check`` without queueing behind the tenant's checks.

    This is for work that makes those checks cheaper. Behind them it would advance the slower, the more they need it.
    """
    await (give_way() if _check_tenant.get() is None else asyncio.sleep(0))


def give_way_on_thread() -> None:
    """Let the event loop run, from Python code that may be on another thread.

    It sleeps only on such a thread, and only while checks arrive. Otherwise the thread would hold the GIL for half of
    the time in which the event loop needs it.
    """
    if (now_s := perf_counter()) < _thread.ends_at_s:
        return
    if now_s - _slices.checked_at_s < _RECENT_CHECK_S and _check_tenant.get() is None and not _has_loop():
        sleep(_THREAD_PAUSE_S)
    _thread.ends_at_s = perf_counter() + SLICE_S


async def in_slices[T](items: Sequence[T], at_once: int) -> AsyncIterator[Sequence[T]]:
    """Yield items in chunks, and let other tasks run in between.

    A single chunk costs no iteration of the event loop.
    """
    for start in range(0, len(items), at_once):
        if start:
            await give_way()
        yield items[start : start + at_once]


class _RoundRobin:
    """The queues of tasks that wait for a slice, served round robin by tenant.

    Args:
        at_once: How many tasks may share one slice.
        iterations: The iterations of the event loop from one slice to the next.
    """

    def __init__(self, *, at_once: int, iterations: int) -> None:
        self._at_once = at_once
        self._iterations = iterations
        self._waiting: OrderedDict[str, OrderedDict[object, asyncio.Future[None]]] = OrderedDict()
        self._context = Context()
        self._is_waking = False
        self._began_s = inf

    async def wait(self, tenant: str) -> None:
        loop = asyncio.get_running_loop()
        me = object()
        queue = self._waiting.get(tenant) or self._waiting.setdefault(tenant, OrderedDict())
        if not self._is_waking:
            self._is_waking = True
            loop.call_soon(self._wake, 1, context=self._context)
        try:
            with waiting_for("queue"):
                while True:
                    woken = queue[me] = loop.create_future()
                    await woken
                    # The first task that wakes begins the slice. If it is used up, wait again in the same place.
                    now_s = perf_counter()
                    self._began_s = min(self._began_s, now_s)
                    if now_s - self._began_s <= CHECK_SLICE_S:
                        self._waiting.move_to_end(tenant)
                        return
        finally:
            del queue[me]
            if not queue:
                del self._waiting[tenant]

    def _wake(self, iteration: int) -> None:
        if not self._waiting:
            self._is_waking = False
            return
        if iteration >= self._iterations or _is_quiet():
            iteration = 0
            self._began_s = inf
            for woken in islice(chain.from_iterable(map(OrderedDict.values, self._waiting.values())), self._at_once):
                if not woken.done():
                    woken.set_result(None)
        asyncio.get_running_loop().call_soon(self._wake, iteration + 1, context=self._context)  # after the woken tasks


class _Slices:
    """Shared by all work of a node, which has one event loop."""

    loop: asyncio.AbstractEventLoop | None = None
    ends_at_s = checked_at_s = 0.0

    def of_this_loop(self) -> _Slices:
        loop = asyncio.get_running_loop()
        if self.loop is not loop:
            self.loop = loop
            self.checks = _RoundRobin(at_once=_CHECKS_PER_SLICE, iterations=1)
            self.long_work = _RoundRobin(at_once=1, iterations=_ITERATIONS_FOR_CHECKS)
        return self


class _ThreadSlice(local):
    ends_at_s = 0.0


_slices = _Slices()
_thread = _ThreadSlice()


def _has_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def _is_quiet() -> bool:
    return perf_counter() - _slices.checked_at_s > QUIET_S
