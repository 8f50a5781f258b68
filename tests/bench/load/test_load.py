"""Load is sent on schedule, and a stall of the server counts for all requests that had to wait."""

from __future__ import annotations

import asyncio
import itertools
import statistics
from collections import Counter
from collections.abc import Iterator
from contextlib import nullcontext
from itertools import pairwise
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis.strategies import floats, integers, sampled_from

from ringward.bench.load.load import (
    CHECKED_ANSWERS,
    UNANSWERED,
    WRONG,
    Arrivals,
    Call,
    LoadResult,
    Schedule,
    generate_load,
)
from ringward.bench.operations import Answer, Operation, Reply, Request, RequestFailed, Write
from tests.support.leaping_loop import leaping
from tests.support.stub_system import StubEndpoint, stub_check

RATES = floats(min_value=0.5, max_value=500)
STALL = (0.3, 0.2)  # a fifth of the requests that come at a constant rate within a second


def now_s() -> float:
    return asyncio.get_running_loop().time()


@pytest.fixture
def on_virtual_time(monkeypatch: pytest.MonkeyPatch):
    """Runs a coroutine with the generator's clock and timer on a loop whose time leaps."""

    async def wait_until(time_s: float) -> None:
        if time_s > now_s():
            await asyncio.sleep(time_s - now_s())

    timer = SimpleNamespace(wait_until=wait_until)
    monkeypatch.setattr("ringward.bench.load.load.time", SimpleNamespace(monotonic=now_s))
    monkeypatch.setattr("ringward.bench.load.load.PreciseTimer.open", lambda: nullcontext(timer))
    return leaping


class StubConnection:
    """Answers each request with its body. takes_s: the time of each. stall: when and for how long it doesn't answer.

    failing: bodies of requests that fail. never: those that are never answered.
    """

    def __init__(
        self,
        *,
        takes_s: float = 0.0,
        stall: tuple[float, float] = (0, 0),
        failing: frozenset[bytes] = frozenset(),
        never: frozenset[bytes] = frozenset(),
    ) -> None:
        self.seen: list[bytes] = []
        self.is_called = asyncio.Event()
        self.open = self.max_open = 0
        self._takes_s, self._stall, self._failing, self._never = takes_s, stall, failing, never
        self._first_s: float | None = None

    async def call(self, request: Request) -> Reply:
        self._first_s = now_s() if self._first_s is None else self._first_s
        self.seen.append(request.body)
        self.is_called.set()
        self.open += 1
        self.max_open = max(self.open, self.max_open)
        try:
            begins_s, lasts_s = self._stall
            into_s = now_s() - self._first_s - begins_s
            await asyncio.sleep(self._takes_s + (lasts_s - into_s if 0 <= into_s < lasts_s else 0))
            if request.body in self._failing:
                raise RequestFailed("UNAVAILABLE", "no")
            if request.body in self._never:
                await asyncio.Event().wait()
        finally:
            self.open -= 1
        return (request.body,)


class EchoEndpoint(StubEndpoint):
    """Expects the id of the document as the answer, except from documents named wrong."""

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        del operation
        checked.append(reply)
        return reply != (b"wrong",)


checked: list[Reply] = []
"""The answers that were decoded."""


@pytest.fixture(autouse=True)
def _none_checked() -> None:
    checked.clear()


def calls(operation: Operation | None = None) -> Iterator[Call]:
    operation = operation or stub_check("any")
    return ((operation, Request("/m", str(number).encode())) for number in itertools.count())


async def load(
    connection: StubConnection, sent: Iterator[Call], schedule: Schedule, answer_timeout_s: float = 60
) -> LoadResult:
    return await generate_load(EchoEndpoint(()), connection, sent, schedule, answer_timeout_s=answer_timeout_s)


def percentile_ms(times_s: object, percentile: int) -> float:
    return statistics.quantiles(times_s, n=100, method="inclusive")[percentile - 1] * 1e3  # type: ignore[arg-type]


def test_an_open_loop_counts_a_stall_for_all_requests_meanwhile(on_virtual_time) -> None:
    schedule = Schedule(1.0, rate_per_s=100, arrivals="constant")
    result = on_virtual_time(load(StubConnection(stall=STALL), calls(), schedule))
    assert result.completed == result.sent == 100
    assert percentile_ms(result.latencies_s, 50) < 50
    assert 70 < percentile_ms(result.latencies_s, 90) < 140  # one in ten waited for more than half of it
    assert percentile_ms(result.latencies_s, 99) >= 180


def test_a_closed_loop_hides_the_same_stall(on_virtual_time) -> None:
    result = on_virtual_time(load(StubConnection(takes_s=0.001, stall=STALL), calls(), Schedule(1.0, callers=1)))
    assert max(result.latencies_s) >= 0.15
    assert percentile_ms(result.latencies_s, 99) < 50


def test_delays_of_the_generator_are_recorded_and_latency_counts_from_the_intended_start(on_virtual_time) -> None:
    async def blocked_once() -> LoadResult:
        loop = asyncio.get_running_loop()
        loop.call_later(0.3, loop.leap, 0.2)
        return await load(StubConnection(), calls(), Schedule(0.6, rate_per_s=100, arrivals="constant"))

    result = on_virtual_time(blocked_once())
    assert result.sent == result.completed == 60
    assert percentile_ms(result.delays_s, 99) > 150
    assert percentile_ms(result.latencies_s, 99) > 150


def test_requests_start_on_time(on_virtual_time) -> None:
    result = on_virtual_time(load(StubConnection(), calls(), Schedule(1.0, rate_per_s=200)))
    assert max(result.delays_s) == pytest.approx(0, abs=1e-6)
    assert result.ended_s - result.began_s == pytest.approx(1.0, abs=0.1)


async def test_an_open_loop_drops_requests_while_too_many_are_unanswered() -> None:
    connection = StubConnection(takes_s=10)
    schedule = Schedule(0.2, rate_per_s=100, arrivals="constant", max_open=5)
    result = await load(connection, calls(), schedule, answer_timeout_s=0.1)
    assert (result.sent, result.dropped, result.completed) == (20, 15, 0)
    assert result.errors == {UNANSWERED: 5}
    assert (connection.max_open, connection.open) == (5, 0)


async def test_a_number_of_requests_is_sent_however_long_it_takes() -> None:
    sent = calls()
    result = await load(StubConnection(takes_s=0.01), sent, Schedule(0.01, callers=2, requests=20))
    assert (result.sent, result.completed) == (20, 20)
    assert next(sent)[1].body == b"20"


@pytest.mark.parametrize(("takes_s", "sent"), [(50.0, 20), (0.3, 68)])
def test_a_closed_loop_lasts_for_its_duration_and_its_minimum_of_requests(on_virtual_time, takes_s, sent) -> None:
    result = on_virtual_time(load(StubConnection(takes_s=takes_s), calls(), Schedule(10, callers=2, min_requests=20)))
    assert (result.sent, result.completed) == (sent, sent)


def test_errors_count_by_status_and_have_no_latency(on_virtual_time) -> None:
    connection = StubConnection(failing=frozenset({b"1", b"3"}), never=frozenset({b"2"}))
    result = on_virtual_time(load(connection, itertools.islice(calls(), 5), Schedule(0.1, callers=5), 0.1))
    assert result.errors == {"UNAVAILABLE": 2, UNANSWERED: 1}
    assert (result.sent, result.completed, len(result.latencies_s)) == (5, 2, 2)


async def test_wrong_answers_are_found_and_not_completed() -> None:
    sent = ((stub_check("any"), Request("/m", body)) for body in [b"wrong"] * 3 + [b"right"] * 4)
    result = await load(StubConnection(), sent, Schedule(5.0, callers=2))
    assert (result.sent, result.completed, result.errors) == (7, 4, {WRONG: 3})


async def test_a_limited_number_of_answers_is_checked_from_the_whole_load() -> None:
    sent = itertools.islice(calls(), 5 * CHECKED_ANSWERS)
    result = await load(StubConnection(), sent, Schedule(20.0, callers=8))
    assert result.completed == 5 * CHECKED_ANSWERS
    assert len(checked) == CHECKED_ANSWERS
    late = sum(int(reply[0]) >= 4 * CHECKED_ANSWERS for reply in checked)
    assert CHECKED_ANSWERS // 10 < late < CHECKED_ANSWERS // 3


async def test_only_errors_of_background_writes_count() -> None:
    connection = StubConnection(failing=frozenset({b"1"}))
    sent = itertools.islice(calls(Write((), in_background=True)), 4)
    result = await load(connection, sent, Schedule(5.0, callers=2))
    assert len(connection.seen) == 4
    assert (result.sent, result.completed, result.errors) == (0, 0, {"UNAVAILABLE": 1})


def test_a_closed_loop_has_one_open_request_for_each_caller_and_ends_on_time(on_virtual_time) -> None:
    connection = StubConnection(takes_s=0.01)
    result = on_virtual_time(load(connection, calls(), Schedule(0.3, callers=3)))
    assert connection.max_open == 3
    assert 0.3 <= result.ended_s - result.began_s < 0.4
    assert result.sent == result.completed <= 3 * 31


@pytest.mark.parametrize("schedule", [Schedule(30.0, rate_per_s=1_000), Schedule(30.0, callers=4)], ids=str)
async def test_when_cancelled_no_request_stays_open(schedule: Schedule) -> None:
    connection = StubConnection(takes_s=30)
    task = asyncio.ensure_future(load(connection, calls(), schedule))
    await connection.is_called.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert connection.open == 0


async def test_results_of_several_processes_are_merged() -> None:
    schedule = Schedule(0.1, rate_per_s=50, arrivals="constant")
    one, other = [await load(StubConnection(failing=frozenset({b"0"})), calls(), schedule) for _ in "12"]
    both = LoadResult.merge([one, other])
    assert (both.sent, both.completed, both.errors) == (10, 8, Counter({"UNAVAILABLE": 2}))
    assert (both.began_s, both.ended_s) == (one.began_s, other.ended_s)
    assert len(both.latencies_s) == 8


@given(RATES, floats(min_value=0.01, max_value=5), integers(0, 9), sampled_from(["constant", "poisson"]))
def test_start_times_ascend_and_are_the_same_each_time(
    rate_per_s: float, duration_s: float, seed: int, arrivals: Arrivals
) -> None:
    schedule = Schedule(duration_s, rate_per_s=rate_per_s, arrivals=arrivals, seed=seed)
    starts_s = list(schedule.starts_s())
    assert starts_s == sorted(starts_s) == list(schedule.starts_s())
    assert all(0 <= start_s < duration_s for start_s in starts_s)


def test_a_constant_rate_is_met_exactly() -> None:
    assert list(Schedule(1, rate_per_s=4, arrivals="constant").starts_s()) == [0, 0.25, 0.5, 0.75]


def test_poisson_arrivals_meet_the_rate_at_random_times() -> None:
    starts_s = list(Schedule(20, rate_per_s=1_000).starts_s())
    gaps_s = [after - before for before, after in pairwise(starts_s)]
    assert len(starts_s) == pytest.approx(20_000, rel=0.03)
    assert statistics.stdev(gaps_s) == pytest.approx(statistics.mean(gaps_s), rel=0.05)  # as of the exponential


def test_each_seed_has_other_arrivals() -> None:
    assert len({tuple(Schedule(1, rate_per_s=100, seed=seed).starts_s()) for seed in range(5)}) == 5


@pytest.mark.parametrize(
    ("schedule", "sent"),
    [
        (Schedule(0.2, rate_per_s=100, arrivals="constant"), 20),
        (Schedule(0.2, callers=5, requests=23), 23),
        (Schedule(0.2, callers=1, requests=1), 1),
    ],
    ids=str,
)
async def test_processes_share_a_schedule(schedule: Schedule, sent: int) -> None:
    parts = [
        await generate_load(EchoEndpoint(()), StubConnection(), calls(), schedule, process=process, processes=3)
        for process in range(3)
    ]
    assert sum(part.completed for part in parts) == sent


def test_with_a_deadline_no_request_is_dropped_and_late_ones_time_out(on_virtual_time) -> None:
    connection = StubConnection(stall=(0, 1.45), failing=frozenset({b"19"}))
    schedule = Schedule(2, rate_per_s=10, arrivals="constant", max_open=1, deadline_s=1)
    result = on_virtual_time(load(connection, calls(), schedule))
    assert (result.sent, result.dropped, result.completed) == (20, 0, 14)
    assert [call.error for call in sorted(result.calls)] == ["DEADLINE_EXCEEDED"] * 5 + [""] * 14 + ["UNAVAILABLE"]


def test_a_trial_has_a_result_for_each_call_that_a_stall_keeps_from_being_sent(on_virtual_time) -> None:
    schedule = Schedule(1, rate_per_s=10, arrivals="constant", max_open=3, deadline_s=100, is_trial=True)
    result = on_virtual_time(load(StubConnection(takes_s=999), calls(), schedule))
    assert [call.error for call in sorted(result.calls)] == ["DEADLINE_EXCEEDED"] * 3 + ["NOT_SENT"] * 7
    assert max(call.delay_s for call in result.calls) == pytest.approx(0, abs=1e-6)


def test_a_trial_decodes_every_answer(on_virtual_time) -> None:
    sent = ((stub_check("any"), Request("/m", body)) for body in [b"right"] * 599 + [b"wrong"])
    schedule = Schedule(1, rate_per_s=600, arrivals="constant", deadline_s=1, is_trial=True)
    result = on_virtual_time(load(StubConnection(), sent, schedule))
    assert (result.allowed, result.errors) == (599, {WRONG: 1})
