"""Limits the memory of a long-running process, and the pauses that Python's garbage collector and threads cause."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Self

_TRIM_EVERY_S = 5.0
_THREAD_TURN_S = 0.0002

_YOUNG_OBJECTS = 3_000  # scanned in under a millisecond; Python's default of 700 is reached by a single walk

_POLL_INTERVAL_S = 0.1
"""How often new objects are collected by timer.

A full cache frees an object for each new one, so Python's count of new objects stands still while they pile up.
"""

_POLLS_PER_COUNT = 50  # polls between two tests of whether a full collection is due

_MIN_GROWTH = 500_000  # objects; garbage among fewer, at most some 50 MB, is not worth a pause


@asynccontextmanager
async def memory_trimmed() -> AsyncIterator[None]:
    """Return free memory to the system every few seconds while the context lasts, if glibc allocates it.

    By itself, glibc keeps free memory between blocks: after four bursts of 3 MB requests a node kept 310 MB, with this
    80 MB.
    """
    try:
        trim = ctypes.CDLL(None).malloc_trim
    except (AttributeError, OSError):
        yield
        return

    async def keep_trimming() -> None:
        while True:
            await asyncio.sleep(_TRIM_EVERY_S)
            await asyncio.to_thread(trim, 0)

    async with asyncio.TaskGroup() as group:
        trimming = group.create_task(keep_trimming())
        yield
        trimming.cancel()


@contextmanager
def short_thread_turns() -> Iterator[None]:
    """Shorten the GIL's switch interval, so that threads that compile schemas or pack tenants delay checks less.

    The event loop releases the GIL at each system call, about ten times for a check. By default it then waits up to 5
    ms to get it back.
    """
    usual_s = sys.getswitchinterval()
    sys.setswitchinterval(_THREAD_TURN_S)
    try:
        yield
    finally:
        sys.setswitchinterval(usual_s)


class ShortCollections:
    """Makes the garbage collector scan only new objects, and each of them once, while the context lasts.

    Calls leave no reference cycles, so they free their memory without it, and the long-lived objects are cached
    answers. By default Python scans all of those again and again: for 300 000 objects, that paused the process for 130
    ms. Here a full collection runs only when the number of objects has doubled, in case they are garbage after all.
    """

    def __init__(self) -> None:
        self._kept = 0  # objects after the last full collection
        self._survivors = 0  # objects frozen since then, estimated

    async def __aenter__(self) -> Self:
        """Run one full collection, and freeze what survives from then on."""
        self._thresholds = gc.get_threshold()
        self._collect_all()
        gc.set_threshold(_YOUNG_OBJECTS)
        gc.callbacks.append(self._keep_survivors)
        self._watching = asyncio.create_task(self._watch())
        return self

    async def __aexit__(self, *_: object) -> None:
        """Restore the collector's settings."""
        self._watching.cancel()
        gc.callbacks.remove(self._keep_survivors)
        gc.set_threshold(*self._thresholds)
        gc.unfreeze()

    @property
    def is_due(self) -> bool:
        """Whether the number of objects has grown enough for a full collection."""
        return self._survivors > max(self._kept, _MIN_GROWTH)

    def _keep_survivors(self, phase: str, result: dict[str, int]) -> None:
        """Freeze the objects that survived a collection, and add an estimate of their number to ``_survivors``.

        ``gc.get_objects()`` would be exact, but its list refers to tuples that other threads are still building, and
        Python then fails to resize them with SystemError.
        """
        if phase == "start":
            self._survivors += gc.get_count()[0]
        else:
            self._survivors -= result["collected"]
            gc.freeze()

    async def _watch(self) -> None:
        while True:
            for _ in range(_POLLS_PER_COUNT):
                await asyncio.sleep(_POLL_INTERVAL_S)
                gc.collect(0)
            # The estimate includes objects that have since been freed or untracked. So replace it by a real count,
            # which takes a tenth of the time of collecting, and collect only if that count is too high as well.
            if self.is_due:
                self._survivors = gc.get_freeze_count() - self._kept
            if self.is_due:
                self._collect_all()

    def _collect_all(self) -> None:
        gc.unfreeze()
        gc.collect()
        gc.freeze()
        self._kept = gc.get_freeze_count()
        self._survivors = 0
