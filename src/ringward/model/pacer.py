"""Paces background work by how long checks wait (docs/adr/0037), and decides whether the node is busy.

The *share* is the part of the time in which a job may work. With a share of a quarter, a step of 10 ms is followed by a
pause of 30 ms. Ten times a second, the share falls if a check has waited too long, and otherwise rises a little:

    with pacer.job():
        for page in pages:
            async with paced_step():
                await load(page)

A pause leaves the cores and the database to the checks, which yielding the event loop (``turns.py``) does not.

If checks wait too long most of the time, the node is *busy*, and forwards and traces less (docs/adr/0039).
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from math import inf
from threading import local
from typing import NamedTuple

from ringward.model.current_call import CurrentCall, current_call, set_call

TARGET_WAIT_S = 0.01
"""A check that waits longer, apart from the distance to the database, lowers the share."""

MIN_SHARE = 1 / 8
"""The lowest share. Jobs must keep a twentieth of their speed, and their steps take longer on a busy node."""

FIRST_SHARE = 1 / 4
"""The highest share with which a job begins beside steady checks."""

WINDOW_S = 0.1
"""How often the share changes."""

RECENT_S = 1.0
"""For this long, a check or a job counts as present."""

BUSY_S = 10.0
"""How long a node stays busy once its checks are quick again."""

MAX_BUSY_S = 160.0
"""The limit to which that time doubles, if the node becomes busy again each time."""

# A node becomes busy when so many of the last windows had a slow check. One pause or one large write causes fewer.
_SLOW_WINDOWS = 9
_JUDGED_WINDOWS = 10

# These balance if one window in twelve has a slow check.
_FALL = 0.65
_RISE = 1.04

_MIN_THREAD_STEP_S = 0.001
_MAX_PAUSE_S = 2.0  # a step can also be long because the database stalled
_MIN_PAUSE_S = 0.001  # timers are no finer


class Pacer:
    """Measures how much time the checks of a node leave for background work.

    Args:
        round_trip_s: Returns how long a head read usually takes.

    Attributes:
        paused_s: The pauses of all jobs so far.
    """

    def __init__(
        self, round_trip_s: Callable[[], float] = lambda: 0.0, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.now = clock
        self.paused_s = 0.0
        self._share = 1.0
        self._checked_at = self._used_at = self._window_ends_at = -inf
        self._round_trip_s = round_trip_s
        self._longest_wait_s = 0.0
        self._were_slow: deque[bool] = deque(maxlen=_JUDGED_WINDOWS)
        self._busy_until = -inf
        self._busy_for_s = BUSY_S

    @property
    def is_busy(self) -> bool:
        """Whether the node should leave out optional work."""
        return self.now() < self._busy_until

    @property
    def has_checks(self) -> bool:
        """Whether there was a check in the last second."""
        return self.now() - self._checked_at <= RECENT_S

    @property
    def share(self) -> float:
        """The part of the time in which a job may work, from ``MIN_SHARE`` to 1."""
        return self._share if self.has_checks else 1.0

    def note_wait(self, waited_s: float) -> None:
        """Record the longest wait among some checks."""
        now = self.now()
        if now >= self._window_ends_at:
            # A check waits for the running head read and then for its own, however little else the node does.
            was_slow = self._longest_wait_s > TARGET_WAIT_S + 2 * self._round_trip_s()
            self._share = self._next_share(now, was_slow=was_slow)
            self._update_busy(now, was_slow=was_slow)
            self._window_ends_at = now + WINDOW_S
            self._longest_wait_s = 0.0
        self._checked_at = now
        self._longest_wait_s = max(self._longest_wait_s, waited_s)

    def pauses_s(
        self, worked_s: float, *, began_at: float, min_share: Callable[[], float] = lambda: 0.0
    ) -> Iterator[float]:
        """Yield the pause after a step in short parts, so that it ends early if the share rises.

        Args:
            worked_s: The working time of the step. The rest of the time since it began counts as a pause already.
            min_share: Returns the share that this job gets in any case.
        """
        paused_s = 0.0
        while paused_s < _MAX_PAUSE_S:
            now = self._used_at = self.now()
            left_s = began_at + worked_s / max(self.share, min_share()) - now
            if left_s < _MIN_PAUSE_S:
                return
            pause_s = min(left_s, WINDOW_S)
            paused_s += pause_s
            self.paused_s += pause_s
            yield pause_s

    @contextmanager
    def job(
        self, *, min_share: Callable[[], float] = lambda: 0.0, timeout: asyncio.Timeout | None = None
    ) -> Iterator[None]:
        """Pace the steps inside this context, also on threads that copy it.

        Args:
            min_share: Returns the share that the job gets in any case. Its threads call it too.
            timeout: A time limit of the job, which is extended by its pauses on the event loop.
        """
        token = _job.set(_PacedJob(self, min_share, timeout))
        # Waits are recorded only for a call, and ``idle_s`` needs those of the job.
        outer_call = current_call()
        set_call(CurrentCall())
        try:
            yield
        finally:
            set_call(outer_call)
            _job.reset(token)

    def _update_busy(self, now: float, *, was_slow: bool) -> None:
        if not self.has_checks:
            self._were_slow.clear()
            return
        self._were_slow.append(was_slow)
        if sum(self._were_slow) < _SLOW_WINDOWS:
            return
        if now >= self._busy_until:
            # Leaving out work makes the checks quick, so only resuming it shows whether the load has fallen. If it has
            # not, wait longer before the next attempt.
            is_relapse = now - self._busy_until < self._busy_for_s
            self._busy_for_s = min(2 * self._busy_for_s, MAX_BUSY_S) if is_relapse else BUSY_S
        self._busy_until = now + self._busy_for_s

    def _next_share(self, now: float, *, was_slow: bool) -> float:
        if not self.has_checks:
            return 1.0
        if was_slow:
            return max(self._share * _FALL, MIN_SHARE)
        # Quick checks prove nothing about a share that no job uses. The next job would begin too fast.
        if now - self._used_at > RECENT_S:
            return max(self._share / _RISE**2, FIRST_SHARE)
        return min(self._share * _RISE, 1.0)


@asynccontextmanager
async def paced_step() -> AsyncIterator[None]:
    """Pause after the block, if it belongs to a job.

    The caller must hold no lock or connection.
    """
    job = _job.get()
    if job is None:
        yield
        return
    began_at = job.pacer.now()
    idle_before_s = idle_s()
    yield
    worked_s = job.pacer.now() - began_at - (idle_s() - idle_before_s)
    for pause_s in job.pacer.pauses_s(worked_s, began_at=began_at, min_share=job.min_share):
        if job.timeout is not None:
            _extend(job.timeout, pause_s)
        await asyncio.sleep(pause_s)


def idle_s() -> float:
    """Return how long the current call or job has waited while neither the node nor the database worked for it."""
    waits_s = current_call().waits_s()
    return waits_s.get("queue", 0.0) + waits_s.get("lock", 0.0)


def pace_thread() -> None:
    """Pause for the CPU time since the last call, if this thread belongs to a job."""
    job = _job.get()
    if job is None:
        return
    if _thread.job is job:
        worked_s = time.thread_time() - _thread.cpu_s
        if worked_s < _MIN_THREAD_STEP_S:
            return
        for pause_s in job.pacer.pauses_s(worked_s, began_at=_thread.began_at, min_share=job.min_share):
            time.sleep(pause_s)
    _thread.job = job
    _thread.cpu_s = time.thread_time()
    _thread.began_at = job.pacer.now()


class _PacedJob(NamedTuple):
    pacer: Pacer
    min_share: Callable[[], float]
    timeout: asyncio.Timeout | None


class _ThreadStep(local):
    job: _PacedJob | None = None
    cpu_s = began_at = 0.0


_job: ContextVar[_PacedJob | None] = ContextVar("paced_job", default=None)
_thread = _ThreadStep()


def _extend(timeout: asyncio.Timeout, more_s: float) -> None:
    ends_at = timeout.when()
    if ends_at is not None and not timeout.expired():
        timeout.reschedule(ends_at + more_s)
