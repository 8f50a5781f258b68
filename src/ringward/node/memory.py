"""Limits the memory of a long-running process, and the pauses that Python's garbage collector and threads cause."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import mmap
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import cache
from pathlib import Path
from typing import Self

import structlog

from ringward.text.memory_limit import usable_memory_bytes

log = structlog.get_logger(__name__)

_STATM = Path("/proc/self/statm")
_TRIM_EVERY_S = 5.0
_THREAD_SLICE_S = 0.0002

_YOUNG_OBJECTS = 3_000  # scanned in under a millisecond; Python's default of 700 is reached by a single walk

_POLL_INTERVAL_S = 0.1
"""How often new objects are collected by timer.

A full cache frees an object for each new one, so Python's count of new objects stands still while they pile up.
"""

_POLLS_PER_COUNT = 50  # polls between two counts of all objects

_MIN_GROWTH = 500_000  # objects; fewer are not worth a pause, unless they are large
_MIN_GROWTH_BYTES = 64 * 2**20
_GROWTH_SHARE = 1 / 8  # of the process's memory
_BLOCK_BYTES = 64  # the usual size of a small object, such as an id


def resident_bytes() -> int:
    """Return the resident memory of this process, or 0 if it cannot be read, as outside Linux."""
    try:
        return int(_STATM.read_bytes().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0


@asynccontextmanager
async def memory_trimmed() -> AsyncIterator[None]:
    """Return free memory to the system every few seconds while the context lasts, if glibc allocates it.

    By itself, glibc keeps free memory between blocks: after four bursts of 3 MB requests a node kept 310 MB, with this
    80 MB.
    """

    async def keep_trimming() -> None:
        while True:
            await asyncio.sleep(_TRIM_EVERY_S)
            await asyncio.to_thread(_trim)

    async with asyncio.TaskGroup() as group:
        trimming = group.create_task(keep_trimming())
        yield
        trimming.cancel()


@contextmanager
def short_thread_slices() -> Iterator[None]:
    """Shorten the GIL's switch interval, so that threads that compile schemas or pack tenants delay checks less.

    The event loop releases the GIL at each system call, about ten times for a check. By default it then waits up to 5
    ms to get it back.
    """
    usual_s = sys.getswitchinterval()
    sys.setswitchinterval(_THREAD_SLICE_S)
    try:
        yield
    finally:
        sys.setswitchinterval(usual_s)


class ShortCollections:
    """Makes the garbage collector scan only new objects, and each of them once, while the context lasts.

    Calls leave no reference cycles, so they free their memory without it, and the long-lived objects are cached
    answers. By default Python scans all of those again and again: for 300 000 objects, that paused the process for 130
    ms. In case a cycle is left after all, a full collection runs when the number of objects has doubled, or when the
    memory that the index and the caches don't explain passes a ceiling.

    If that collection frees little, the memory is in use, and the ceiling rises. It never falls, so neither repeated
    bursts of large requests nor an index that is larger than its estimate cause one pause after another.

    Args:
        explained_bytes: Returns the estimated memory of the index and the caches.

    Attributes:
        full_collections: How many ran, not counting the one at the start.
        freed_bytes: About how much memory they have freed.
    """

    def __init__(self, explained_bytes: Callable[[], int] = lambda: 0) -> None:
        self.full_collections = 0
        self.freed_bytes = 0
        self._explained_bytes = explained_bytes
        self._peak_explained_bytes = explained_bytes()
        self._ceiling_bytes = 0
        self._kept = 0  # objects after the last full collection
        self._survivors = 0  # objects frozen since then, estimated

    async def __aenter__(self) -> Self:
        """Run one full collection, and freeze what survives from then on."""
        self._thresholds = gc.get_threshold()
        self._collect_all()
        self._raise_ceiling()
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
                if self._is_above_ceiling():
                    await self._reclaim(self._is_above_ceiling)
            # The estimate includes objects that have since been freed or untracked. So replace it by a real count,
            # which takes a tenth of the time of collecting, and collect only if that count is too high as well.
            if self.is_due:
                self._survivors = gc.get_freeze_count() - self._kept
            if self.is_due:
                await self._reclaim(lambda: self.is_due)

    def _is_above_ceiling(self) -> bool:
        # The estimate falls at once when an index is merged or dropped, but its memory returns later, or is reused.
        self._peak_explained_bytes = max(self._peak_explained_bytes, self._explained_bytes())
        return resident_bytes() - self._peak_explained_bytes > self._ceiling_bytes

    def _raise_ceiling(self, reusable_bytes: int = 0) -> None:
        """Leave room for growth above the present use.

        Args:
            reusable_bytes: Free memory that is still resident. It is part of the room, or each collection of the same
                leak would raise the ceiling.
        """
        resident = resident_bytes()
        min_room = min(_MIN_GROWTH_BYTES, usable_memory_bytes() * _GROWTH_SHARE)
        room = round(max(min_room, resident * _GROWTH_SHARE))
        # Keep some room in any case, or the next page would start another collection.
        room = max(room - reusable_bytes, room // 16)
        self._ceiling_bytes = max(self._ceiling_bytes, resident - self._peak_explained_bytes + room)

    async def _reclaim(self, is_needed: Callable[[], bool]) -> None:
        """Run a full collection if it is still needed, and count what it frees."""
        # Memory that is free already must neither cause a pause nor count as freed by it.
        await asyncio.to_thread(_trim)
        if not is_needed():
            return
        before = resident_bytes()
        blocks = sys.getallocatedblocks()
        self._collect_all()
        _trim()
        returned = max(0, before - resident_bytes())
        # Small objects share their pages with live ones, so their memory often stays resident.
        freed = max(returned, (blocks - sys.getallocatedblocks()) * _BLOCK_BYTES)
        self.full_collections += 1
        self.freed_bytes += freed
        self._raise_ceiling(freed - returned)
        log.info("ran a full collection of Python's garbage", resident_bytes=before, freed_bytes=freed)

    def _collect_all(self) -> None:
        gc.unfreeze()
        gc.collect()
        gc.freeze()
        self._kept = gc.get_freeze_count()
        self._survivors = 0


def _trim() -> None:
    """Return free memory to the system, if glibc allocates it."""
    if trim := _malloc_trim():
        trim(0)


@cache
def _malloc_trim() -> Callable[[int], object] | None:
    try:
        return ctypes.CDLL(None).malloc_trim
    except AttributeError, OSError:
        return None
