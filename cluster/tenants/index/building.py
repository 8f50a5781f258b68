"""Builds packed indexes on a thread: from a scan of the store, or by merging changes into packed rows."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future
from contextvars import copy_context
from functools import partial
from itertools import accumulate, groupby
from threading import Thread
from typing import TYPE_CHECKING, NamedTuple

from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.model.errors import LimitExceeded
from ringward.model.pacer import paced_step
from ringward.storage.versions import VersionPage

if TYPE_CHECKING:  # NumPy is loaded with the first large tenant
    from ringward.cluster.tenants.index.packed.packer import Packer


_MIN_BATCH_BYTES = 2**19
_MAX_BATCH_BYTES = 2**24
_SORTING_BYTES = 12  # for each row of a merge, beside the new arrays; 10 were measured with UUIDs
_BATCHES = 64  # a batch has 1/64 of the memory that the packer needs so far, within the two limits above
_BATCH_COPIES = 5  # parsing a batch while the next one is read takes this many times the size of a batch


class Overflow(NamedTuple):
    """How far a scan had come when it ran out of room.

    Attributes:
        size_bytes: The memory that the rows so far needed.
    """

    size_bytes: int
    live_rows: int
    expired_rows: int


async def pack_scan(
    pages: AsyncIterator[VersionPage], *, expected_rows: int, reserve: Callable[[int], bool]
) -> PackedIndex | Overflow:
    """Pack the pages of a scan, reading each batch while a thread parses the previous one.

    Raises as the scan and ``on_thread``.

    Args:
        reserve: Called with the memory that is needed so far. Returns whether there is room for it.
    """
    packer = await on_thread(partial(_new_packer, expected_rows))
    batch = await _next_batch(pages, _MIN_BATCH_BYTES)
    while batch:
        batch_bytes = min(max(packer.peak_bytes // _BATCHES, _MIN_BATCH_BYTES), _MAX_BATCH_BYTES)
        parsing = on_thread(partial(packer.add_pages, batch))
        try:
            batch = await _next_batch(pages, batch_bytes)
            await parsing
        finally:
            parsing.cancel()
        size_bytes = packer.peak_bytes + _BATCH_COPIES * sum(page.size_bytes for page in batch)
        if not reserve(size_bytes):
            # The count was too low, so all that is known is that these rows need more room than there is.
            if packer.live_rows > expected_rows:
                return Overflow(size_bytes, packer.live_rows, packer.expired_rows)
            # Estimate with the share that batches take in a whole scan. The first ones are relatively larger, and
            # would distort the size of a row.
            usual_bytes = round(packer.peak_bytes * (1 + _BATCH_COPIES / _BATCHES))
            return Overflow(usual_bytes, packer.live_rows, packer.expired_rows)
    return await on_thread(lambda: PackedIndex(packer.finish()))


def merge_bytes(index: PackedIndex, page_bytes: int) -> int:
    """Return about how much additional memory a merge takes."""
    return index.packed_bytes + _SORTING_BYTES * index.packed_rows + page_bytes


def merged(index: PackedIndex, pages: Sequence[VersionPage], *, horizon: int) -> asyncio.Future[PackedIndex]:
    """Start packing an index's rows together with all changes since they were packed.

    Args:
        horizon: Packed rows that expired below this transaction id are left out.
    """
    arrays = index.rows.arrays

    def merge() -> PackedIndex:
        packer = _new_packer(None)
        packer.add_arrays(arrays, horizon)
        # Parse the pages in batches of about _MIN_BATCH_BYTES, grouped by their running total.
        ends = accumulate(page.size_bytes for page in pages)
        for _, batch in groupby(pages, lambda _: next(ends) // _MIN_BATCH_BYTES):
            packer.add_pages(list(batch))
        return PackedIndex(packer.finish())

    return on_thread(merge)


def on_thread[T](work: Callable[[], T]) -> asyncio.Future[T]:
    """Start work on a daemon thread, which does not delay the end of the process.

    The thread belongs to the current job of ``Pacer``, if there is one. Any failure becomes LimitExceeded.
    """
    result: Future[T] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(work())
            except Exception as error:
                # No memory, or no NumPy for this processor. The database can still answer.
                result.set_exception(LimitExceeded(f"packing failed: {error!r}"))

    Thread(target=copy_context().run, args=(run,), name="index-packer", daemon=True).start()
    return asyncio.wrap_future(result)


async def _next_batch(pages: AsyncIterator[VersionPage], size_bytes: int) -> Sequence[VersionPage]:
    batch = []
    while size_bytes > 0:
        async with paced_step():
            page = await anext(pages, None)
        if page is None:
            break
        batch.append(page)
        size_bytes -= page.size_bytes
    return batch


def _new_packer(expected_rows: int | None) -> Packer:
    # Otherwise importing NumPy starts a thread for each core of the host.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    from ringward.cluster.tenants.index.packed.packer import Packer  # noqa: PLC0415

    return Packer(expected_rows)
