"""The share follows the waits of checks, and jobs pause by it."""

import asyncio
from itertools import groupby
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model import pacer as room_module
from ringward.model.current_call import waiting_for
from ringward.model.pacer import BUSY_S, FIRST_SHARE, MAX_BUSY_S, MIN_SHARE, Pacer, pace_thread, paced_step
from tests.support.leaping_loop import leaping
from tests.support.pacers import FixedPacer


@pytest.fixture(autouse=True)
def _usual_memory(monkeypatch):
    monkeypatch.setattr(room_module, "RECENT_S", 1.0)


class Checks:
    def __init__(self, round_trip_s=0.0):
        self.now = 0.0
        self.pacer = Pacer(lambda: round_trip_s, clock=lambda: self.now)

    def run(self, seconds, *, wait_s, has_job=True):
        for _ in range(round(seconds * 100)):
            self.now += 0.01
            self.pacer.note_wait(wait_s)
            if has_job:
                list(self.pacer.pauses_s(0, began_at=self.now))
        return self.pacer.share


async def duration_of_step(work_s):
    now = asyncio.get_running_loop().time
    began_at = now()
    async with paced_step():
        await asyncio.sleep(work_s)
    return now() - began_at


def test_share_falls_while_checks_wait_and_recovers_afterwards():
    checks = Checks()
    assert checks.run(1, wait_s=0.05) == MIN_SHARE
    assert checks.run(10, wait_s=0.001) == 1


def test_without_checks_there_is_all_the_room_and_one_check_does_not_take_it():
    checks = Checks()
    checks.run(1, wait_s=0.05)
    checks.now += 2
    assert (checks.pacer.has_checks, checks.pacer.share) == (False, 1)
    checks.pacer.note_wait(0.05)
    assert (checks.pacer.has_checks, checks.pacer.share) == (True, 1)


def test_a_job_begins_slowly_beside_steady_checks():
    assert Checks().run(10, wait_s=0.001, has_job=False) == FIRST_SHARE


def test_the_distance_to_the_database_is_no_wait():
    checks = Checks(round_trip_s=0.02)
    assert checks.run(2, wait_s=0.041) == 1
    assert checks.run(2, wait_s=0.08) == MIN_SHARE


@given(st.lists(st.tuples(st.floats(0, 2), st.floats(0, 1), st.booleans())))
def test_share_stays_within_its_bounds(periods):
    checks = Checks()
    for seconds, wait_s, has_job in periods:
        assert MIN_SHARE <= checks.run(seconds, wait_s=wait_s, has_job=has_job) <= 1


def test_only_the_steps_of_a_job_pause():
    async def story():
        pacer = FixedPacer()
        with pacer.job():
            assert await duration_of_step(0.1) == pytest.approx(0.8)
        assert pacer.paused_s == pytest.approx(0.7)
        assert await duration_of_step(0.1) == pytest.approx(0.1)

    leaping(story())


def test_a_pause_is_bounded_and_ends_when_there_is_room():
    async def story():
        pacer = FixedPacer()
        with pacer.job():
            assert await duration_of_step(60) == pytest.approx(62, abs=0.11)
            asyncio.get_running_loop().call_later(1.25, setattr, pacer, "share", 1)
            assert await duration_of_step(1) == pytest.approx(1.3)

    leaping(story())


def test_a_timeout_counts_work_but_not_pauses():
    steps = []

    async def story():
        async with asyncio.timeout(1.05) as timeout:
            with FixedPacer().job(timeout=timeout):
                while True:
                    steps.append(await duration_of_step(0.1))

    with pytest.raises(TimeoutError):
        leaping(story())
    assert len(steps) == 10


def test_a_thread_pauses_for_its_cpu_time_less_what_it_has_waited(monkeypatch):
    async def story():
        loop = asyncio.get_running_loop()
        clock = SimpleNamespace(thread_time=lambda: 5.0, sleep=loop.leap)
        monkeypatch.setattr(room_module, "time", clock)
        pacer = FixedPacer()
        with pacer.job():
            pace_thread()
            clock.thread_time = lambda: 5.01
            loop.leap(0.03)
            pace_thread()
        assert pacer.paused_s == pytest.approx(0.05)

    leaping(story())


def test_the_time_in_which_a_step_lets_checks_run_counts_as_a_pause(monkeypatch):
    async def story():
        pacer = FixedPacer()
        monkeypatch.setattr("ringward.model.current_call.perf_counter", pacer.now)
        with pacer.job():
            async with paced_step():
                await asyncio.sleep(0.01)
                with waiting_for("queue"):
                    await asyncio.sleep(0.04)
        assert pacer.now() == pytest.approx(0.08)

    leaping(story())


def test_a_node_is_busy_from_a_second_of_slow_checks_until_a_while_after_them():
    checks = Checks()
    states = []
    for seconds, wait_s in ((0.5, 0.05), (1, 0.05), (60, 0.05), (BUSY_S - 1, 0.001), (2, 0.001)):
        checks.run(seconds, wait_s=wait_s)
        states.append(checks.pacer.is_busy)
    assert states == [False, True, True, True, False]


def test_pauses_rare_checks_and_a_distant_database_make_no_node_busy():
    paused, rare, distant = Checks(), Checks(), Checks(round_trip_s=0.07)
    for _ in range(30):
        paused.run(0.3, wait_s=0.3)
        paused.run(0.7, wait_s=0.001)
        rare.now += 2
        rare.pacer.note_wait(1)
        distant.run(1, wait_s=0.14)
        assert not any(each.pacer.is_busy for each in (paused, rare, distant))


def test_a_node_that_is_quick_only_while_it_is_busy_does_not_flap():
    checks = Checks()
    states = []
    while checks.now < 600:
        states.append(checks.pacer.is_busy)
        checks.run(0.1, wait_s=0.001 if checks.pacer.is_busy else 0.05, has_job=False)
    stays_s = [round(len([*group]) / 10, -1) for is_busy, group in groupby(states) if is_busy]
    assert stays_s[:-1] == [10, 20, 40, 80, 160, 160]
    checks.now += 2 * MAX_BUSY_S
    checks.run(2, wait_s=0.05)
    checks.now += BUSY_S
    assert not checks.pacer.is_busy
