"""The garbage collector of a running node."""

from __future__ import annotations

import gc
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from ringward.node.memory import ShortCollections, resident_bytes
from tests.support.eventually import eventually, wait_until


class Ring:
    """Refers to itself, so that only the collector can free it."""

    ended = 0

    def __init__(self) -> None:
        self.itself = self

    def __del__(self) -> None:
        Ring.ended += 1


def is_looked_at(wanted: object) -> bool:
    """True if the next collection will look at an object."""
    return any(each is wanted for each in gc.get_objects())


@pytest.mark.extended
async def test_collector_scans_each_object_once() -> None:
    before = gc.get_threshold()
    kept = Ring()
    async with ShortCollections():
        later = Ring()
        assert is_looked_at(later)
        assert not is_looked_at(kept)
        gc.collect()
        assert not is_looked_at(later)
        ended = Ring.ended
        Ring()
        [[] for _ in range(2 * gc.get_threshold()[0])]
        kept_lists = [[] for _ in range(2 * gc.get_threshold()[0])]
        assert Ring.ended == ended + 1
        assert not is_looked_at(kept_lists[0])
    assert gc.get_threshold() == before
    assert gc.get_freeze_count() == 0
    assert is_looked_at(kept)


@pytest.mark.extended
async def test_old_garbage_is_freed_after_enough_growth(monkeypatch) -> None:
    monkeypatch.setattr("ringward.node.memory._POLL_INTERVAL_S", 0.01)
    async with ShortCollections() as collections:
        old = Ring()
        gc.collect()
        ended = Ring.ended
        del old
        gc.collect()
        assert Ring.ended == ended
        assert not collections.is_due
        lists = []
        while not collections.is_due:
            lists += [[] for _ in range(10_000)]
        lists += [[] for _ in range(20_000)]  # the estimate is a little high
        assert Ring.ended == ended
        await eventually(lambda: is_over(ended))
        assert not collections.is_due


@pytest.mark.extended
async def test_objects_that_replace_others_do_not_pile_up_for_one_long_collection() -> None:
    async with ShortCollections():
        gc.set_threshold(10**9)  # as if each new object freed an old one
        entry = [[]]
        await wait_until(lambda: not is_looked_at(entry))


async def is_over(ended: int) -> bool:
    """True if another ring has ended."""
    return Ring.ended == ended + 1


@pytest.mark.slow
async def test_a_collection_leaves_a_tuple_under_construction_alone() -> None:
    """Python can resize a tuple only while nothing else refers to it, such as the list of ``gc.get_objects()``."""
    is_begun, may_finish = threading.Event(), threading.Event()

    def items():
        is_begun.set()
        may_finish.wait()
        yield from range(100)

    def finish_the_tuple(_frame, event, function):
        if (event == "c_call" and function is gc.freeze) or (event == "c_return" and function is gc.get_objects):
            may_finish.set()
            building.exception()

    async with ShortCollections():
        with ThreadPoolExecutor(1) as thread:
            building = thread.submit(tuple, items())
            is_begun.wait()
            sys.setprofile(finish_the_tuple)  # as if threads switched at that moment
            try:
                gc.collect()
            finally:
                sys.setprofile(None)
                may_finish.set()
    assert building.result() == tuple(range(100))


MIB = 2**20


@pytest.mark.extended
async def test_a_few_large_objects_in_a_cycle_are_freed_and_counted(monkeypatch) -> None:
    monkeypatch.setattr("ringward.node.memory._POLL_INTERVAL_S", 0.01)
    size = 100 * MIB + resident_bytes() // 2
    async with ShortCollections() as collections:
        for number in (1, 2):
            heavy = Ring()
            heavy.load = b"x" * size
            gc.collect()
            del heavy
            await wait_until(lambda number=number: collections.full_collections == number)
            assert collections.freed_bytes > 0.9 * number * size


class GrowingProcess:
    """Made-up memory, of which a collection frees only the garbage."""

    def __init__(self, monkeypatch):
        self.index = self.requests = self.garbage = 0
        self.estimated_share = 1.0
        self._polls = 0
        self.collections = ShortCollections(lambda: round(self.index * self.estimated_share))
        monkeypatch.setattr("ringward.node.memory._POLL_INTERVAL_S", 0)
        monkeypatch.setattr(sys, "getallocatedblocks", lambda: 0)
        monkeypatch.setattr("ringward.node.memory._trim", lambda: None)
        monkeypatch.setattr("ringward.node.memory.resident_bytes", self._resident_bytes)
        monkeypatch.setattr(self.collections, "_collect_all", lambda: setattr(self, "garbage", 0))

    def _resident_bytes(self):
        self._polls += 1
        return 100 * MIB + self.index + self.requests + self.garbage

    async def is_noticed(self):
        self._polls = 0
        await wait_until(lambda: self._polls > 2)


@pytest.mark.slow
@pytest.mark.parametrize(("estimated_share", "max_collections"), [(1.0, 0), (0.8, 5)])
async def test_an_index_that_grows_to_4_gib_causes_few_pauses(monkeypatch, estimated_share, max_collections) -> None:
    process = GrowingProcess(monkeypatch)
    process.estimated_share = estimated_share
    async with process.collections as collections:
        for process.index in range(0, 4096 * MIB, 64 * MIB):
            await process.is_noticed()
        assert collections.full_collections <= max_collections
        process.garbage = 600 * MIB
        await process.is_noticed()
        assert collections.freed_bytes == 600 * MIB


async def test_an_index_that_a_merge_has_replaced_causes_no_pause(monkeypatch) -> None:
    process = GrowingProcess(monkeypatch)
    async with process.collections as collections:
        process.index = 400 * MIB
        await process.is_noticed()
        process.estimated_share = 0.5  # the old index no longer counts, but is still resident
        await process.is_noticed()
        assert collections.full_collections == 0
        process.garbage = 100 * MIB
        await process.is_noticed()
        assert collections.freed_bytes == 100 * MIB


async def test_only_the_first_burst_of_large_requests_causes_a_pause(monkeypatch) -> None:
    process = GrowingProcess(monkeypatch)
    async with process.collections as collections:
        for process.requests in [300 * MIB, 0] * 3:
            await process.is_noticed()
        assert (collections.full_collections, collections.freed_bytes) == (1, 0)


@pytest.mark.extended
async def test_garbage_between_live_objects_counts_although_its_pages_stay_resident(monkeypatch) -> None:
    monkeypatch.setattr("ringward.node.memory._POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr("ringward.node.memory._GROWTH_SHARE", 0)
    async with ShortCollections() as collections:
        heavy = Ring()
        heavy.load = [f"id-{number}" for number in range(2_000_000)]
        kept = heavy.load[::100]
        gc.collect()
        del heavy
        await wait_until(lambda: collections.full_collections)
    assert kept
    assert collections.freed_bytes > 100 * MIB
