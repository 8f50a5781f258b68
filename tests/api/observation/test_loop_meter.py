"""The meter tells a node that has no time to spare from a database that does not reply."""

import asyncio

import pytest

from ringward.api.observation.loop_meter import LoopMeter, LoopTimes, attributed_waits_s
from ringward.cluster.task_group import kept_running
from tests.support.leaping_loop import leaping

LENGTH_S = 10


def shares(tmp_path, *, running=0.0, waiting=None, pause_s=0.0, read_s=None):
    """Return the saturated share of a simulated period, and that of the database, in tenths.

    running, waiting: the thread's shares of the time on a core, and in the queue for one.
    pause_s: how long the process stands still in the middle. read_s: the length of each head read.
    """
    statistics = tmp_path / "schedstat"

    async def story():
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        paused_s = 0.0

        def now_s():
            return loop.time() - began_s + paused_s

        def cpu_s():
            if waiting is not None:
                statistics.write_text(f"0 {int(waiting * now_s() * 1e9)} 0")
            return running * now_s()

        cpu_s()
        reads = [object() for _ in range(10_000)]
        meter = LoopMeter(
            lambda: reads[int(now_s() / read_s)] if read_s else None, clock=now_s, cpu_s=cpu_s, statistics=statistics
        )
        async with kept_running(meter.run):
            await asyncio.sleep(LENGTH_S / 2)
            paused_s = pause_s
            await asyncio.sleep(LENGTH_S / 2 - pause_s)
            assert (meter.cpu_wait_s() is None) == (waiting is None)
            return meter.during_last(LENGTH_S)

    return tuple(round(10 * each_s / LENGTH_S) for each_s in leaping(story()))


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({"running": 0.5, "waiting": 0.1, "read_s": 0.01}, (0, 0)),
        ({"running": 0.95, "read_s": 0.01}, (10, 0)),
        ({"running": 0.05, "waiting": 0.9, "read_s": 0.05}, (10, 0)),
        ({"pause_s": 3, "read_s": 0.01}, (3, 0)),
        ({"read_s": 20}, (0, 10)),
        ({"running": 0.05, "waiting": 0.9, "read_s": 20}, (10, 10)),
    ],
    ids=["healthy", "busy", "throttled", "paused", "slow database", "both"],
)
def test_each_cause_is_measured_by_itself(tmp_path, conditions, expected):
    assert shares(tmp_path, **conditions) == expected


def test_a_read_that_ends_at_the_first_polls_after_a_pause_was_not_the_databases():
    async def story():
        loop = asyncio.get_running_loop()
        paused_s = 0.0
        read = object()
        meter = LoopMeter(lambda: read, clock=lambda: loop.time() + paused_s, cpu_s=lambda: 0.0)
        async with kept_running(meter.run):
            await asyncio.sleep(0.05)
            paused_s = 5.0
            await asyncio.sleep(0.053)
            read = None
            await asyncio.sleep(0.05)
            return meter.totals()

    times = leaping(story())
    assert (round(times.saturated_s), times.database_s) == (5, 0)


@pytest.mark.parametrize(
    ("times", "head_s", "queue_s"),
    [
        (LoopTimes(), 4, 1),
        (LoopTimes(saturated_s=5), 0, 5),
        (LoopTimes(saturated_s=2), 3, 2),
        (LoopTimes(database_s=3), 4, 1),
        (LoopTimes(saturated_s=5, database_s=3), 3, 2),
    ],
)
def test_a_head_read_counts_as_queueing_only_as_far_as_the_node_delayed_it(times, head_s, queue_s):
    waits_s = attributed_waits_s({"head": 4, "queue": 1, "lock": 7}, times)
    assert waits_s == {"head": head_s, "queue": queue_s, "lock": 7}


def test_calls_that_time_out_together_share_one_reading_of_the_threads_statistics():
    async def story():
        readings = []
        clock = asyncio.get_running_loop().time
        meter = LoopMeter(clock=clock, cpu_s=lambda: readings.append(clock()) or clock())
        async with kept_running(meter.run):
            await asyncio.sleep(1.05)
            readings.clear()
            saturated_s = [meter.during_last(1).saturated_s for _ in range(1000)]
            await asyncio.sleep(0.03)
            saturated_s.append(meter.during_last(1).saturated_s)
            return readings, saturated_s

    readings, saturated_s = leaping(story())
    assert len(readings) == 2
    assert saturated_s == pytest.approx([1] * 1001)


def test_a_reading_is_not_shared_across_the_end_of_a_sample():
    async def story():
        clock = asyncio.get_running_loop().time
        meter = LoopMeter(clock=clock, cpu_s=clock)
        async with kept_running(meter.run):
            await asyncio.sleep(0.097)
            meter.during_last(1)
            await asyncio.sleep(0.006)
            return meter.during_last(1).saturated_s

    assert leaping(story()) == pytest.approx(0.103)
