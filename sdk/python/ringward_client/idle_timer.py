"""Cancels a blocking stream that stays silent, since a read of it has no timeout of its own."""

from __future__ import annotations

import math
from collections.abc import Callable
from threading import Event, Thread
from time import monotonic


class IdleTimer:
    """Calls a function once, at the first poll after the deadline.

    One thread serves all reads of a stream. Starting a timer for each would cost more than the reads do.

    Attributes:
        deadline: On the monotonic clock; infinite while no read waits.
    """

    def __init__(self, on_expiry: Callable[[], object], *, poll_s: float) -> None:
        self.deadline = math.inf
        self._stopped = Event()
        Thread(target=self._run, args=(on_expiry, poll_s), name="ringward-idle-timer", daemon=True).start()

    def stop(self) -> None:
        """End the thread."""
        self._stopped.set()

    def _run(self, on_expiry: Callable[[], object], poll_s: float) -> None:
        while not self._stopped.wait(poll_s):
            if monotonic() >= self.deadline:
                on_expiry()
                return
