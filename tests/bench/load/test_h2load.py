"""h2load generates load, and gRPC errors do not count as answers."""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path

import pytest

from ringward.bench.load.h2load import FAILED, NO_MESSAGE, H2load, H2loadFailed, read_log, read_output
from ringward.bench.load.load import WRONG as WRONG_ERROR
from ringward.bench.load.load import LoadResult, Schedule
from ringward.bench.operations import RequestFailed
from ringward.tools.local.processes import process_tree
from tests.support.stub_system import WRONG, StubEndpoint, StubServer, stub_check

OUTPUT = """\
finished in 2.00s, 10384.50 req/s, 152.78KB/s
requests: 207 total, 210 started, {done} done, {succeeded} succeeded, {failed} failed, 1 errored, 2 timeout
status codes: 204 2xx, 0 3xx, 0 4xx, 2 5xx
traffic: 305.56KB (312895) total, 122.81KB (125754) headers (space savings 98.37%), 0.5KB ({data}) data
"""
SHORT = Schedule(1.0, callers=8)  # long enough for some answers on a machine that stalls


def h2load_for(server: StubServer, folder: Path) -> H2load:
    return H2load(StubEndpoint((server.address,)), stub_check("plan"), folder)


async def result_for(server: StubServer, folder: Path) -> LoadResult:
    load = h2load_for(server, folder)
    await load.warm_up(SHORT, 0.1)
    return await load.measure()


def test_requests_and_errors_are_counted() -> None:
    assert read_output(OUTPUT.format(done=206, succeeded=204, failed=6, data=204 * 11), 11) == (212, {FAILED: 8})


@pytest.mark.parametrize("text", ["", OUTPUT.replace("requests:", "calls:"), OUTPUT.replace(" data", "")])
def test_unexpected_output_is_quoted(text: str) -> None:
    with pytest.raises(H2loadFailed, match="unexpected output of h2load"):
        read_output(text.format(done=1, succeeded=1, failed=0, data=1), 11)


@pytest.mark.parametrize(
    ("done", "succeeded", "failed", "data", "expected"),
    [
        (10, 10, 0, 110, {}),
        (10, 10, 0, 121, {}),  # one answer was under way at the end
        (10, 10, 0, 88, {NO_MESSAGE: 2}),
        (10, 10, 0, 0, {NO_MESSAGE: 10}),
        (10, 7, 4, 77, {FAILED: 7}),
    ],
)
def test_answers_without_a_message_are_errors(
    done: int, succeeded: int, failed: int, data: int, expected: dict[str, int]
) -> None:
    output = OUTPUT.format(done=done, succeeded=succeeded, failed=failed, data=data)
    assert read_output(output, answer_bytes=11)[1] == expected


def test_latencies_of_successes_are_read_from_its_log(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("1000000\t200\t1500\n1000500\t503\t9000\n1000600\t-1\t5\n1000900\t200\t2500\tmore\n")
    latencies_s, elapsed_s = read_log(log)
    assert list(latencies_s) == pytest.approx([0.0015, 0.0025])
    assert elapsed_s == pytest.approx(0.0095)


async def test_it_finds_the_rate_of_a_real_server(tmp_path: Path) -> None:
    async with StubServer().serving() as server:
        began_s = time.monotonic()
        outcome = await result_for(server, tmp_path)
        took_s = time.monotonic() - began_s
        assert set(server.seen) == {b"plan"}
        assert 0 < outcome.completed == outcome.sent <= len(server.seen)
    assert outcome.errors == {}
    assert len(outcome.latencies_s) == outcome.completed
    assert 0 < outcome.ended_s - outcome.began_s < took_s - 0.1  # without the warm-up


async def test_a_server_that_begins_to_fail_completes_nothing(tmp_path: Path) -> None:
    async with StubServer().serving() as server:
        load = h2load_for(server, tmp_path)
        await load.warm_up(SHORT, 0.1)
        server.is_broken = True
        with pytest.raises(RequestFailed, match="RESOURCE_EXHAUSTED"):
            await load.measure()


async def test_a_server_whose_answer_changes_completes_nothing(tmp_path: Path) -> None:
    async with StubServer().serving() as server:
        load = h2load_for(server, tmp_path)
        await load.warm_up(SHORT, 0.1)
        server.answer = WRONG
        outcome = await load.measure()
    assert outcome.completed == 0 < outcome.sent
    assert outcome.errors == {WRONG_ERROR: outcome.sent}


async def test_a_server_that_answers_wrong_from_the_start_is_not_measured(tmp_path: Path) -> None:
    async with StubServer(answer=WRONG).serving() as server:
        with pytest.raises(H2loadFailed, match="unexpected answer"):
            await result_for(server, tmp_path)


async def test_if_it_is_missing_the_error_says_how_to_install_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    async with StubServer().serving() as server:
        with pytest.raises(H2loadFailed, match="apt-get install nghttp2-client"):
            await h2load_for(server, tmp_path).warm_up(SHORT, 0.1)


async def test_cancellation_stops_h2load(tmp_path: Path) -> None:
    before = set(process_tree(os.getpid()))
    async with StubServer().serving() as server:
        load = h2load_for(server, tmp_path)
        task = asyncio.ensure_future(load.warm_up(Schedule(1.0, callers=2), 60.0))
        await server.is_called.wait()  # by the check of the answer
        server.is_called.clear()
        await server.is_called.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert set(process_tree(os.getpid())) == before
