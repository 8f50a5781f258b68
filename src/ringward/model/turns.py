"""Shares the event loop between checks and long work: lookups, explanations, exports, loading tenants.

Long work runs in slices, one at a time and in order of arrival. Between two slices the loop turns often enough for a
waiting check to get to its next I/O. So a check waits for one slice at each I/O, however much long work there is, and
long work goes on however many checks there are. Without checks, slices are longer and follow each other directly.
"""

from __future__ import annotations

import asyncio
from contextvars import ContextVar
from dataclasses import dataclass, field
from time import perf_counter

from ringward.model.current_call import waiting_for

SLICE_S = 0.0005
"""How long long work runs before the next ``give_way`` waits."""

QUIET_S = 1.0
"""After this long without a check, slices are ``_QUIET_SLICES`` times as long, since changing them costs a fifth."""

_QUIET_SLICES = 8
_TURNS_FOR_CHECKS = 6  # from the arrival of a check to its head read, or from there to its reply


@dataclass(slots=True)
class _Slices:
    """Shared by all work of a node, which has one event loop. queue: belongs to ``loop``."""

    loop: asyncio.AbstractEventLoop | None = None
    queue: asyncio.Lock = field(default_factory=asyncio.Lock)
    ends_at_s: float = 0.0
    checked_at_s: float = 0.0


_slices = _Slices()
_is_check: ContextVar[bool] = ContextVar("is_check", default=False)


def note_checks() -> None:
    """Say that checks have arrived."""
    _slices.checked_at_s = perf_counter()


class as_check:  # noqa: N801 - used like a function
    """A context whose work is that of a check, and so waits for no slice."""

    __slots__ = ("_token",)

    def __enter__(self) -> None:
        self._token = _is_check.set(True)
        note_checks()

    def __exit__(self, *_: object) -> None:
        _is_check.reset(self._token)


async def give_way() -> None:
    """Let other tasks run. Long work calls this at least once in ``SLICE_S``; it is cheap while the slice lasts."""
    if _is_check.get():
        await asyncio.sleep(0)
    elif perf_counter() >= _slices.ends_at_s:
        with waiting_for("queue"):
            await _next_slice()


async def _next_slice() -> None:
    if _slices.loop is not (loop := asyncio.get_running_loop()):
        _slices.loop, _slices.queue = loop, asyncio.Lock()
    async with _slices.queue:
        for _ in range(_TURNS_FOR_CHECKS):
            await asyncio.sleep(0)
            if is_quiet := perf_counter() - _slices.checked_at_s > QUIET_S:
                break
    _slices.ends_at_s = perf_counter() + SLICE_S * (_QUIET_SLICES if is_quiet else 1)
