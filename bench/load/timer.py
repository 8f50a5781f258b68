"""Wakes a task at an exact time.

Event loops round their timers to milliseconds, which is as long as a whole check takes. This timer is a timerfd of the
Linux kernel, which the event loop watches like a socket. It is about 50 µs late.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_LIBC = ctypes.CDLL(None, use_errno=True)
_CLOCK_MONOTONIC = 1  # the clock of time.monotonic
_ABSOLUTE = 1  # TFD_TIMER_ABSTIME
_ITIMERSPEC = struct.Struct("qqqq")  # interval (0: none) and time, each as seconds and nanoseconds


class PreciseTimer:
    """A timer for one task at a time."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._expired = asyncio.Event()

    @classmethod
    @contextmanager
    def open(cls) -> Iterator[PreciseTimer]:
        """Create a timer on the running event loop; raise OSError on systems other than Linux."""
        descriptor: int = _LIBC.timerfd_create(_CLOCK_MONOTONIC, os.O_NONBLOCK | os.O_CLOEXEC)
        if descriptor < 0:
            raise OSError(ctypes.get_errno(), "timerfd_create")
        timer = cls(descriptor)
        loop = asyncio.get_running_loop()
        loop.add_reader(descriptor, timer._expire)
        try:
            yield timer
        finally:
            loop.remove_reader(descriptor)
            os.close(descriptor)

    async def wait_until(self, time_s: float) -> None:
        """Return at this time of ``time.monotonic``, or at once if it has passed."""
        while time.monotonic() < time_s:
            self._expired.clear()
            spec = _ITIMERSPEC.pack(0, 0, *divmod(int(time_s * 1e9), 1_000_000_000))
            _LIBC.timerfd_settime(self._descriptor, _ABSOLUTE, spec, None)
            await self._expired.wait()

    def _expire(self) -> None:
        # There is nothing to read if the timer was set again in the meantime.
        with suppress(BlockingIOError):
            os.read(self._descriptor, 8)
        self._expired.set()
