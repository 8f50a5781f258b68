"""Tests the export queue: batching, limits, retries, and logging of outages."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from itertools import pairwise
from threading import Thread

import pytest
from structlog.testing import capture_logs

from ringward.telemetry.export_queue import (
    ExportFailed,
    ExportQueue,
    ExportQueueCounts,
    ExportQueueSettings,
    RejectedItems,
)
from tests.support.leaping_loop import leaping

SETTINGS = ExportQueueSettings(max_waiting=10, max_per_batch=4, linger_s=1.0, send_timeout_s=10.0, flush_timeout_s=2.0)
LONG_S = 1_000.0

DOWN = ExportFailed("nobody listens", can_retry=True)
WRONG = ExportFailed("answered with status 400", can_retry=False)


class FakeCollector:
    """Takes batches; answers each as its script says, and well once that is over. takes_s: how long it thinks."""

    def __init__(self, *script: Exception | RejectedItems, takes_s: float = 0.0) -> None:
        self.script = list(script)
        self.takes_s = takes_s
        self.taken: list[Sequence[int]] = []
        self.tries_at_s: list[float] = []

    async def __call__(self, batch: Sequence[int]) -> RejectedItems | None:
        self.tries_at_s.append(asyncio.get_running_loop().time())
        await asyncio.sleep(self.takes_s)
        answer = self.script.pop(0) if self.script else None
        if isinstance(answer, Exception):
            raise answer
        self.taken.append(list(batch))
        return answer


@asynccontextmanager
async def sending(
    send: Callable[[Sequence[int]], Awaitable[RejectedItems | None]], settings: ExportQueueSettings = SETTINGS
) -> AsyncIterator[ExportQueue[int]]:
    export_queue = ExportQueue("spans", "there:4318", send, settings)
    async with asyncio.TaskGroup() as group:
        running = group.create_task(export_queue.run())
        yield export_queue
        await export_queue.finish()
        running.cancel()


def test_items_close_in_time_are_batched() -> None:
    async def story() -> None:
        collector = FakeCollector()
        async with sending(collector) as export_queue:
            export_queue.put(1)
            export_queue.put(2)
            await asyncio.sleep(0.5)
            export_queue.put(3)
            assert not collector.taken
            await asyncio.sleep(0.6)
            assert collector.taken == [[1, 2, 3]]

    leaping(story())


def test_a_full_batch_does_not_wait() -> None:
    async def story() -> None:
        collector = FakeCollector()
        async with sending(collector) as export_queue:
            for item in range(5):
                export_queue.put(item)
            await asyncio.sleep(0.1)
            assert collector.taken == [[0, 1, 2, 3]]
        assert collector.taken == [[0, 1, 2, 3], [4]], "and at the end the rest goes too"
        assert export_queue.counts == ExportQueueCounts(sent=5)

    leaping(story())


def test_items_can_be_queued_from_threads() -> None:
    async def story() -> None:
        collector = FakeCollector()
        async with sending(collector) as export_queue:
            threads = [Thread(target=export_queue.put, args=(item,)) for item in range(4)]
            for thread in threads:
                thread.start()
                thread.join()
            await asyncio.sleep(0.1)
            assert collector.taken == [[0, 1, 2, 3]]

    leaping(story())


def test_a_failed_batch_is_retried_with_backoff() -> None:
    async def story() -> list[float]:
        collector = FakeCollector(*[DOWN] * 8)
        async with sending(collector) as export_queue:
            export_queue.put(1)
            await asyncio.sleep(LONG_S)
            assert collector.taken == [[1]]
            assert export_queue.counts == ExportQueueCounts(sent=1)
        return collector.tries_at_s

    tries_at_s = leaping(story())
    pauses_s = [later - earlier for earlier, later in pairwise(tries_at_s)]
    for pause_s, about_s in zip(pauses_s, [1, 2, 4, 8, 16, 30, 30, 30], strict=True):
        assert 0.7 * about_s < pause_s < 1.3 * about_s


def test_a_full_queue_drops_the_oldest_items_during_an_outage() -> None:
    async def story() -> None:
        collector = FakeCollector(*[DOWN] * 3)
        async with sending(collector) as export_queue:
            for item in range(30):
                export_queue.put(item)
                await asyncio.sleep(0.1)
            assert export_queue.counts.waiting <= SETTINGS.max_waiting
            await asyncio.sleep(LONG_S)
        assert [item for batch in collector.taken for item in batch][-10:] == list(range(20, 30))
        counts = export_queue.counts
        assert counts.sent + counts.lost == 30
        assert counts.lost > 0

    leaping(story())


def test_a_permanent_failure_drops_the_batch_without_retry() -> None:
    async def story() -> None:
        collector = FakeCollector(WRONG)
        async with sending(collector) as export_queue:
            for item in range(8):
                export_queue.put(item)
            await asyncio.sleep(0.1)
            assert collector.taken == [[4, 5, 6, 7]]
            assert export_queue.counts == ExportQueueCounts(sent=4, lost=4)

    leaping(story())


def test_only_rejected_items_of_a_batch_count_as_lost() -> None:
    async def story() -> None:
        with capture_logs() as lines:
            async with sending(FakeCollector(*[RejectedItems(1, "too old")] * 3)) as export_queue:
                for item in range(12):
                    export_queue.put(item)
                    await asyncio.sleep(0.5)
                await asyncio.sleep(10)
                assert export_queue.counts == ExportQueueCounts(sent=9, lost=3)
        assert [(line["event"], line["reason"]) for line in lines] == [
            ("the collector rejects some of the telemetry", "too old")
        ]

    leaping(story())


def test_a_batch_is_dropped_after_a_bounded_number_of_tries_and_the_next_one_is_sent() -> None:
    async def story() -> None:
        collector = FakeCollector(*[DOWN] * SETTINGS.max_tries)
        async with sending(collector) as export_queue:
            for item in range(8):
                export_queue.put(item)
            await asyncio.sleep(LONG_S)
            assert collector.taken == [[4, 5, 6, 7]]
            assert export_queue.counts == ExportQueueCounts(sent=4, lost=4)
        last_pause_s = collector.tries_at_s[-1] - collector.tries_at_s[-2]
        assert last_pause_s > 20, "the next batch waits too: the collector is the same"

    leaping(story())


@pytest.mark.parametrize(("asked_s", "waited_s"), [(0.0, 1.0), (60.0, 60.0), (1e9, SETTINGS.longest_asked_pause_s)])
def test_the_retry_delay_of_the_collector_is_honored(asked_s: float, waited_s: float) -> None:
    async def story() -> None:
        collector = FakeCollector(ExportFailed("too much", can_retry=True, retry_after_s=asked_s))
        async with sending(collector) as export_queue:
            export_queue.put(1)
            await asyncio.sleep(LONG_S)
            assert collector.taken == [[1]]
        first_s, second_s = collector.tries_at_s
        assert second_s - first_s == pytest.approx(waited_s, rel=0.3)

    leaping(story())


def test_an_unresponsive_collector_times_out_and_is_retried() -> None:
    async def story() -> None:
        collector = FakeCollector(takes_s=3600.0)
        async with sending(collector) as export_queue:
            export_queue.put(1)
            await asyncio.sleep(30)
            assert len(collector.tries_at_s) > 1
            collector.takes_s = 0.0
            await asyncio.sleep(60)
            assert collector.taken == [[1]]

    leaping(story())


def test_outage_and_recovery_are_each_logged_once() -> None:
    async def story() -> list[tuple[str, str]]:
        with capture_logs() as lines:
            collector = FakeCollector(*[DOWN] * 5, WRONG, *[DOWN] * 3)
            async with sending(collector) as export_queue:
                for item in range(20):
                    export_queue.put(item)
                    await asyncio.sleep(20)
        assert lines[0]["reason"] == "nobody listens"
        assert lines[0]["to"] == "there:4318"
        return [(line["log_level"], line["event"]) for line in lines]

    assert leaping(story()) == [("warning", "telemetry cannot be sent"), ("info", "telemetry is sent again")]


def test_sustained_overflow_is_logged_once() -> None:
    async def story() -> list[str]:
        with capture_logs() as lines:
            async with sending(FakeCollector(takes_s=1.0)) as export_queue:
                for item in range(1_000):
                    export_queue.put(item)
                    await asyncio.sleep(0.05)
                await asyncio.sleep(60)
                export_queue.put(1_000)
                await asyncio.sleep(60)
        return [line["event"] for line in lines]

    assert leaping(story()) == ["more telemetry comes than can be sent", "telemetry is sent again"]


def test_a_batch_that_cannot_be_encoded_is_lost_and_logged_and_the_others_go() -> None:
    async def story() -> None:
        with capture_logs() as lines:
            collector = FakeCollector(KeyError("a bug"))
            async with sending(collector) as export_queue:
                for item in range(8):
                    export_queue.put(item)
                await asyncio.sleep(0.1)
                assert collector.taken == [[4, 5, 6, 7]]
        assert lines[0]["event"] == "telemetry could not be encoded"
        assert lines[0]["log_level"] == "error"

    leaping(story())


def test_shutdown_waits_no_longer_than_the_flush_timeout() -> None:
    async def story(collector: FakeCollector) -> float:
        loop = asyncio.get_running_loop()
        async with sending(collector) as export_queue:
            for item in range(10):
                export_queue.put(item)
            await asyncio.sleep(25)
            stopped_at_s = loop.time()
        return loop.time() - stopped_at_s

    assert leaping(story(FakeCollector(takes_s=3600.0))) <= SETTINGS.flush_timeout_s
    assert leaping(story(FakeCollector(*[DOWN] * 1_000))) < 0.1, "one try tells that nobody is there"


def test_shutdown_flushes_pending_items_even_during_backoff() -> None:
    async def story() -> None:
        collector = FakeCollector(*[DOWN] * 6)
        async with sending(collector) as export_queue:
            for item in range(4):
                export_queue.put(item)
            await asyncio.sleep(50)
            collector.script.clear()
        assert collector.taken == [[0, 1, 2, 3]]

    leaping(story())


@pytest.mark.parametrize("takes_s", [0.0, LONG_S])
def test_every_item_is_counted_while_the_sink_fails_and_at_the_end(takes_s: float) -> None:
    async def story() -> None:
        async with sending(FakeCollector(*[DOWN] * 9, takes_s=takes_s)) as export_queue:
            for item in range(7):
                export_queue.put(item)
            await asyncio.sleep(0.1)
            assert export_queue.counts == ExportQueueCounts(waiting=3, sending=4)
        assert export_queue.counts == ExportQueueCounts(lost=7)

    leaping(story())
