"""Load generators run as processes and send requests to a real server over gRPC."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from ringward.bench.generator import GeneratorFailed, LoadGenerator
from ringward.bench.load.load import WRONG as WRONG_ERROR
from ringward.bench.load.load import Schedule
from ringward.tools.local.processes import process_tree
from tests.support.stub_system import BROKEN, WRONG, StubEndpoint, StubServer, StubSource

SHORT = Schedule(0.2, callers=4)


@asynccontextmanager
async def generating(
    source: StubSource | None = None, server: StubServer | None = None, *, processes: int = 1
) -> AsyncIterator[tuple[LoadGenerator, StubServer]]:
    """A generator over a server."""
    async with (
        (server or StubServer()).serving() as serving,
        LoadGenerator.start(source or StubSource(), StubEndpoint((serving.address,)), processes) as generator,
    ):
        yield generator, serving


def children() -> set[int]:
    """Processes below ours."""
    return set(process_tree(os.getpid())) - {os.getpid()}


async def test_requests_are_sent_while_the_server_stalls_and_their_wait_is_latency() -> None:
    """The percentiles of a stall are tested on virtual time, in ``test_load.py``."""
    async with generating(server=StubServer(held_until=40)) as (generator, _):
        await generator.warm_up(Schedule(0.5, rate_per_s=200, arrivals="constant"), 0.0)
        result = await generator.measure()
    assert result.completed == result.sent == 100
    assert result.errors == {}
    assert max(result.latencies_s) >= 39 / 200  # the first waited until the fortieth was due


async def test_a_fixed_request_count_adds_ten_percent_warm_up() -> None:
    async with generating(processes=2) as (generator, server):
        for stretch in (1, 2):
            await generator.warm_up(Schedule(0.01, callers=4, requests=100), 1.0)
            result = await generator.measure()
            assert result.sent == result.completed == 100
            assert len(set(server.seen)) == len(server.seen) == stretch * 110


async def test_a_fixed_request_count_fails_if_most_operations_are_missing() -> None:
    async with generating(StubSource(most=40)) as (generator, _):
        await generator.warm_up(Schedule(0.01, callers=4, requests=100), 1.0)
        with pytest.raises(GeneratorFailed):
            await generator.measure()


async def test_processes_share_the_load_without_duplicate_requests() -> None:
    async with generating(processes=2) as (generator, server):
        for _ in "ab":
            await generator.warm_up(Schedule(0.3, rate_per_s=100, arrivals="constant"), 0.1)
            result = await generator.measure()
            assert result.sent == result.completed == 30
    assert len(server.seen) == len(set(server.seen))  # neither does a second stretch repeat the first
    assert {int(body) % 2 for body in server.seen} == {0, 1}


async def test_fewer_callers_than_processes_leave_some_processes_idle() -> None:
    async with generating(processes=2) as (generator, server):
        await generator.warm_up(Schedule(0.2, callers=1), 0.0)
        result = await generator.measure()
    assert 0 < result.completed == result.sent
    assert {int(body) % 2 for body in server.seen} == {0}


async def test_warm_up_operations_precede_each_measurement_and_are_not_counted() -> None:
    async with generating(StubSource(warm=("first", BROKEN.decode()))) as (generator, server):
        for _ in "ab":
            await generator.warm_up(SHORT, 0.0)
            result = await generator.measure()
            assert result.errors == {}
    assert server.seen.count(b"first") == server.seen.count(BROKEN) == 2
    assert set(server.seen[:2]) == {b"first", BROKEN}


async def test_wrong_answers_do_not_count_as_completed() -> None:
    async with generating(server=StubServer(answer=WRONG)) as (generator, _):
        await generator.warm_up(Schedule(0.3, rate_per_s=100, arrivals="constant"), 0.0)
        result = await generator.measure()
    assert (result.completed, result.errors) == (0, {WRONG_ERROR: 30})


async def test_running_out_of_operations_is_an_error() -> None:
    async with generating(StubSource(most=5)) as (generator, _):
        await generator.warm_up(Schedule(600.0, callers=4), 0.0)
        with pytest.raises(GeneratorFailed, match="no operations left"):
            await generator.measure()


async def test_running_out_of_operations_near_the_end_keeps_the_result() -> None:
    async with generating(StubSource(most=40)) as (generator, _):
        await generator.warm_up(Schedule(0.5, rate_per_s=100, arrivals="constant"), 0.0)
        result = await generator.measure()
    assert result.sent == result.completed == 40


async def test_an_unreachable_server_counts_as_errors_without_aborting() -> None:
    async with LoadGenerator.start(StubSource(), StubEndpoint(("127.0.0.1:1",))) as generator:
        await generator.warm_up(Schedule(0.2, rate_per_s=20, arrivals="constant"), 0.0)
        result = await generator.measure()
    assert (result.completed, result.errors) == (0, {"UNAVAILABLE": 4})


async def test_a_dead_process_is_reported_and_the_others_are_stopped() -> None:
    before = children()
    async with generating(processes=2) as (generator, _):
        await generator.warm_up(SHORT, 0.0)
        os.kill(min(children() - before), signal.SIGKILL)
        with pytest.raises(GeneratorFailed, match="a load generator ended with exit code -9"):
            await generator.measure()
    assert children() == before


async def test_a_process_that_fails_is_an_error() -> None:
    async with generating(StubSource(most="no number")) as (generator, _):  # type: ignore[arg-type]  # so that it fails
        with pytest.raises(GeneratorFailed, match="a load generator ended with exit code 1"):
            await generator.warm_up(SHORT, 0.0)


async def test_when_cancelled_no_process_is_left() -> None:
    before = children()
    server = StubServer()

    async def measure() -> None:
        async with generating(server=server) as (generator, _):
            await generator.warm_up(Schedule(60.0, callers=2), 0.0)
            await generator.measure()

    task = asyncio.ensure_future(measure())
    await server.is_called.wait()
    assert len(children() - before) == 1
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert children() == before
