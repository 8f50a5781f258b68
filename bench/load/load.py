"""Sends requests on a schedule and records latencies and errors.

In an open loop, requests start at a given rate whether or not earlier ones were answered, and latency counts from the
intended start. A server that stalls is therefore charged for every request that had to wait (no coordinated omission).
In a closed loop a number of callers each send the next request after the previous answer. That finds the highest
throughput, but hides stalls.
"""

from __future__ import annotations

import asyncio
import gc
import math
import random
import time
from array import array
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from itertools import count, islice
from typing import Literal, NamedTuple

from ringward.bench.load.saturation import SaturationMeter
from ringward.bench.load.timer import PreciseTimer
from ringward.bench.operations import (
    BenchConnection,
    BenchEndpoint,
    Check,
    Operation,
    Reply,
    Request,
    RequestFailed,
    Write,
    expected_answer,
    is_expected,
)

WRONG = "WRONG"
"""The error of an unexpected answer."""

UNANSWERED = "UNANSWERED"
"""The error of a request that was not answered within ``ANSWER_TIMEOUT_S`` after the end of the load."""

NOT_SENT = "NOT_SENT"
"""The error of a trial's call that was dropped, because too many were unanswered."""

REFUSED = "RESOURCE_EXHAUSTED"
TIMED_OUT = "DEADLINE_EXCEEDED"

ANSWER_TIMEOUT_S = 60.0
CHECKED_ANSWERS = 500
"""The number of answers, chosen at random, that are checked after the load: decoding them would take time from it."""

MAX_OPEN = 2_000

_COUNTED_LOAD_TIMEOUT_S = 600.0  # the time limit for a fixed number of requests
_LEAD_S = 0.02  # from setting up an open loop to its first request

Arrivals = Literal["poisson", "constant"]
type Call = tuple[Operation, Request]


class Phase(NamedTuple):
    """A part of an open loop."""

    duration_s: float
    rate_per_s: float


class CallResult(NamedTuple):
    """The result of one call.

    Attributes:
        start_s: Its intended start, counted from the start of the load.
        error: Empty if the call was answered.
        delay_s: The time from its intended to its actual start.
        number: That of its ``Check``.
        saturated_s: How long its generator was saturated while it was open, rounded up; measured only in a trial.
    """

    start_s: float
    latency_s: float
    error: str = ""
    tenant: int = 0
    delay_s: float = 0.0
    number: int | None = None
    saturated_s: float = 0.0
    is_write: bool = False


@dataclass(frozen=True, slots=True)
class Schedule:
    """When requests start: at a fixed rate (an open loop), or as each caller gets its answer (a closed loop).

    Attributes:
        callers: The number of concurrent callers of a closed loop.
        requests: A closed loop sends this many requests, regardless of ``duration_s``.
        rate_per_s: The rate of an open loop; None for a closed loop.
        seed: The seed for random arrivals.
        max_open: An open loop drops requests while this many are unanswered.
        max_requests: The load ends early after this many requests.
        deadline_s: Requests time out this long after their intended start, and none is dropped, except in a trial.
        before: A phase of an open loop at another rate, before ``duration_s`` begins.
        after: Such a phase after ``duration_s`` has ended.
        pins_callers: Whether each caller stays with one server. Otherwise callers pile up at a throttled server, and
            the other servers are not saturated.
        min_requests: A closed loop continues past its duration until it has sent this many requests.
        is_trial: Whether every answer is decoded, and dropped calls have a result too. It needs a deadline, and
            measures only checks.
    """

    duration_s: float
    callers: int = 0
    requests: int | None = None
    rate_per_s: float | None = None
    arrivals: Arrivals = "poisson"
    seed: int = 0
    max_open: int = MAX_OPEN
    max_requests: int | None = None
    deadline_s: float | None = None
    before: Phase | None = None
    after: Phase | None = None
    pins_callers: bool = False
    min_requests: int = 0
    is_trial: bool = False

    def __str__(self) -> str:
        if self.rate_per_s is not None:
            return f"{self.rate_per_s:g} a second, {self.arrivals}"
        return f"{self.callers} callers" + ("" if self.requests is None else f", {self.requests} requests each time")

    def starts_s(self) -> Iterator[float]:
        """Yield the intended start times of an open loop, counted from 0."""
        assert self.rate_per_s is not None
        rng = random.Random(self.seed)
        began_s = 0.0
        for duration_s, rate_per_s in filter(None, (self.before, Phase(self.duration_s, self.rate_per_s), self.after)):
            at_s = 0.0
            numbers = count(1)
            while at_s < duration_s:
                yield began_s + at_s
                is_constant = self.arrivals == "constant"
                at_s = next(numbers) / rate_per_s if is_constant else at_s + rng.expovariate(rate_per_s)
            began_s += duration_s


@dataclass(slots=True)
class LoadResult:
    """The result of a load, in which background requests count only if they fail.

    Attributes:
        began_s: The start of the load, by ``time.monotonic``.
        ended_s: Its end, by the same clock.
        sent: The number of requests that should have started.
        dropped: How many of these did not start.
        latencies_s: The times from the intended start to the answer.
        delays_s: The times from the intended to the actual start.
        calls: The result of each call; recorded only if calls have a deadline.
        messages: The first error message of each status; likewise.
        allowed: How many checks were allowed; counted only in a trial.
    """

    began_s: float
    ended_s: float
    sent: int = 0
    dropped: int = 0
    errors: Counter[str] = field(default_factory=Counter)
    latencies_s: array[float] = field(default_factory=lambda: array("d"))
    delays_s: array[float] = field(default_factory=lambda: array("d"))
    calls: list[CallResult] = field(default_factory=list)
    messages: dict[str, str] = field(default_factory=dict)
    allowed: int = 0

    @property
    def completed(self) -> int:
        """The number of answered requests, less those whose answer was found to be wrong."""
        return len(self.latencies_s) - self.errors[WRONG]

    @classmethod
    def merge(cls, parts: Sequence[LoadResult]) -> LoadResult:
        """Combine the results of processes that ran side by side."""
        merged = cls(min(part.began_s for part in parts), max(part.ended_s for part in parts))
        for part in parts:
            merged.sent += part.sent
            merged.dropped += part.dropped
            merged.errors += part.errors
            merged.latencies_s += part.latencies_s
            merged.delays_s += part.delays_s
            merged.calls += part.calls
            merged.messages |= part.messages
            merged.allowed += part.allowed
        return merged


def percentile_ms(times_s: Sequence[float], percent: int) -> float:
    """Return a percentile of latencies or delays in milliseconds; the sequence must not be empty."""
    return sorted(times_s)[len(times_s) * percent // 100] * 1e3


async def generate_load(
    endpoint: BenchEndpoint,
    connection: BenchConnection,
    calls: Iterator[Call],
    schedule: Schedule,
    *,
    process: int = 0,
    processes: int = 1,
    answer_timeout_s: float = ANSWER_TIMEOUT_S,
) -> LoadResult:
    """Send requests until the schedule or the calls end, and wait for the answers.

    Args:
        process: The number of this process, from 0. It sends only its share of the schedule.
        processes: How many processes share the schedule.
        answer_timeout_s: How long to wait for answers after the end of the load.
    """
    recorder = _Recorder(connection, schedule)
    if schedule.max_requests is not None:
        calls = islice(calls, _share(schedule.max_requests, process, processes))
    duration_s = schedule.duration_s if schedule.requests is None else _COUNTED_LOAD_TIMEOUT_S
    # To reach ``min_requests``, a load may go on past its duration.
    overtime_s = _COUNTED_LOAD_TIMEOUT_S if schedule.min_requests else 0
    metering = _recording_saturation(recorder.result) if schedule.is_trial else nullcontext()
    # A timeout is a result, not a failure: it cancels the open requests, which then count as UNANSWERED.
    with _no_garbage_collection(), metering, suppress(TimeoutError):
        async with asyncio.timeout(duration_s + answer_timeout_s + overtime_s + (schedule.deadline_s or 0)):
            if schedule.rate_per_s is not None:
                drops = schedule.is_trial or not schedule.deadline_s
                max_open = math.ceil(schedule.max_open / processes) if drops else math.inf
                await _open_loop(recorder, calls, islice(schedule.starts_s(), process, None, processes), max_open)
            else:
                if schedule.requests is not None:
                    calls = islice(calls, _share(schedule.requests, process, processes))
                callers = _share(schedule.callers, process, processes)
                # With fewer callers than processes, only the processes that have a caller share the minimum.
                min_share = math.ceil(schedule.min_requests / min(processes, schedule.callers))
                part = replace(schedule, duration_s=duration_s, callers=callers, min_requests=min_share)
                await _closed_loop(recorder, calls, part)
    recorder.check_answers(endpoint)
    return recorder.result


def _share(total: int, process: int, processes: int) -> int:
    """Return one process's share of a total: three processes divide 10 into 4, 3 and 3."""
    return len(range(process, total, processes))


def _is_measured(operation: Operation) -> bool:
    return not (isinstance(operation, Write) and operation.in_background)


class _Recorder:
    """Sends requests and records their results."""

    def __init__(self, connection: BenchConnection, schedule: Schedule) -> None:
        now_s = time.monotonic()
        self.result = LoadResult(now_s, now_s)
        self._connection = connection
        self._deadline_s = schedule.deadline_s
        self._is_trial = schedule.is_trial
        self._answered = 0
        self._rng = random.Random(1)
        self._to_check: list[tuple[Operation, Reply]] = []

    async def send(self, call: Call, intended_s: float) -> None:
        operation, request = call
        is_measured = _is_measured(operation)
        result = self.result
        if is_measured:
            result.sent += 1
            result.delays_s.append(time.monotonic() - intended_s)
        try:
            reply = await (self._call_in_time(call, intended_s) if self._deadline_s else self._connection.call(request))
        except RequestFailed as error:
            result.errors[error.status] += 1
        except asyncio.CancelledError:
            result.errors[UNANSWERED] += 1
            raise
        else:
            if is_measured:
                result.latencies_s.append(time.monotonic() - intended_s)
                self._sample_answer(operation, reply)
        result.ended_s = time.monotonic()

    def drop(self, intended_s: float) -> None:
        """Record a request that is not sent."""
        result = self.result
        result.sent += 1
        result.dropped += 1
        if self._is_trial:
            delay_s = time.monotonic() - intended_s
            result.calls.append(CallResult(intended_s - result.began_s, 0.0, NOT_SENT, delay_s=delay_s))

    def check_answers(self, endpoint: BenchEndpoint) -> None:
        """Verify the sampled answers, and count the wrong ones as errors."""
        if self._is_trial:
            self._count_answers(endpoint)
            return
        wrong = sum(not is_expected(endpoint, operation, reply) for operation, reply in self._to_check)
        self.result.errors += Counter({WRONG: wrong})

    def _count_answers(self, endpoint: BenchEndpoint) -> None:
        for operation, reply in self._to_check:
            try:
                answer = endpoint.answer(operation, reply)
            except ValueError:
                answer = None
            self.result.allowed += answer is True
            if answer is None or expected_answer(operation) not in (None, answer):
                self.result.errors[WRONG] += 1

    async def _call_in_time(self, call: Call, intended_s: float) -> Reply:
        """Send a call and record its result, cancelling it at its deadline as gRPC clients do.

        Raises:
            RequestFailed: The call failed or missed its deadline.
        """
        assert self._deadline_s is not None
        operation, request = call
        error = ""
        delay_s = time.monotonic() - intended_s
        try:
            async with asyncio.timeout(intended_s + self._deadline_s - time.monotonic()):
                reply = await self._connection.call(request._replace(timeout_s=self._deadline_s))
        except TimeoutError:
            error = TIMED_OUT
        except RequestFailed as failed:
            error = failed.status
            self.result.messages.setdefault(error, str(failed))
        latency_s = time.monotonic() - intended_s
        # An answer or a refusal can arrive after the deadline, but before a busy event loop has run the timeout.
        if latency_s > self._deadline_s:
            error = TIMED_OUT
        if error or _is_measured(operation):
            number = operation.number if isinstance(operation, Check) else None
            start_s = intended_s - self.result.began_s
            is_write = isinstance(operation, Write)
            result = CallResult(start_s, latency_s, error, operation.tenant, delay_s, number, is_write=is_write)
            self.result.calls.append(result)
        if error:
            raise RequestFailed(error, "no answer within the deadline")
        return reply

    def _sample_answer(self, operation: Operation, reply: Reply) -> None:
        """Sample answers for verification, each with the same probability (reservoir sampling)."""
        self._answered += 1
        if self._is_trial or len(self._to_check) < CHECKED_ANSWERS:
            self._to_check.append((operation, reply))
        elif (place := self._rng.randrange(self._answered)) < CHECKED_ANSWERS:
            self._to_check[place] = (operation, reply)


async def _open_loop(recorder: _Recorder, calls: Iterator[Call], starts_s: Iterator[float], max_open: float) -> None:
    result = recorder.result
    result.began_s = result.ended_s = began_s = time.monotonic() + _LEAD_S
    unanswered: set[asyncio.Task[None]] = set()
    async with asyncio.TaskGroup() as group:
        with PreciseTimer.open() as timer:
            for start_s, call in zip(starts_s, calls, strict=False):  # the calls may end first
                await timer.wait_until(began_s + start_s)
                if len(unanswered) >= max_open:
                    recorder.drop(began_s + start_s)
                    continue
                task = group.create_task(recorder.send(call, began_s + start_s))
                unanswered.add(task)
                task.add_done_callback(unanswered.discard)


async def _closed_loop(recorder: _Recorder, calls: Iterator[Call], schedule: Schedule) -> None:
    result = recorder.result
    pins = schedule.pins_callers
    result.began_s = result.ended_s = time.monotonic()
    end_s = result.began_s + schedule.duration_s

    async def call_repeatedly(caller: int) -> None:
        while time.monotonic() < end_s or result.sent < schedule.min_requests:
            call = next(calls, None)
            if call is None:
                break
            operation, request = call
            await recorder.send((operation, request._replace(caller=caller)) if pins else call, time.monotonic())

    async with asyncio.TaskGroup() as group:
        for caller in range(schedule.callers):
            group.create_task(call_repeatedly(caller))


@contextmanager
def _recording_saturation(result: LoadResult) -> Iterator[None]:
    """Give each call of the block its ``saturated_s``."""
    meter = SaturationMeter()
    with meter.running():
        yield
    for place, call in enumerate(result.calls):
        start_s = result.began_s + call.start_s
        if saturated_s := meter.saturated_s(start_s, start_s + call.latency_s):
            result.calls[place] = call._replace(saturated_s=saturated_s)


@contextmanager
def _no_garbage_collection() -> Iterator[None]:
    """Disable garbage collection, whose pauses would count as the server's latency."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
