"""A dead, paused or partitioned peer costs its callers at most one timeout."""

from __future__ import annotations

import asyncio
import signal
import socket
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import replace
from random import Random

import grpc
import pytest
from structlog.testing import capture_logs

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.peers import Peers
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import BidiStream
from tests.cluster.peers.peer_process import peer_process
from tests.support.eventually import eventually, wait_until
from tests.support.patience import NEVER_S
from tests.support.peers import (
    QUICK,
    FakeOwn,
    answered,
    ask,
    asking,
    calling,
    request,
    serving,
    serving_by_proxy,
)

PEER_TIMEOUT_S = 0.8
IMPATIENT = replace(QUICK, connecting_s=0.5)

pytestmark = pytest.mark.usefixtures("carriers")


async def outcome(asked: Awaitable[bytes]) -> bytes | NoAnswer:
    try:
        return await asked
    except NoAnswer as none:
        return none


async def ask_many(peers: Peers, address: str, count: int, permission: str, timeout_s: float) -> list[object]:
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(outcome(ask(peers, address, request(permission, str(n)), timeout_s)))
            for n in range(count)
        ]
    return [task.result() for task in tasks]


def state_of(peers: Peers) -> BreakerState:
    return peers.states[0].breaker


async def is_answered(peers: Peers, address: str) -> bool:
    return isinstance(await outcome(ask(peers, address, timeout_s=PEER_TIMEOUT_S)), bytes)


async def assert_fails_fast(peers: Peers, address: str) -> None:
    """The open breaker refuses the call without sending it."""
    with pytest.raises(NoAnswer, match="is not asked now"):
        await ask(peers, address, timeout_s=NEVER_S)


@pytest.mark.native  # the process of the peer always uses it
async def test_killing_a_peer_releases_all_waiters() -> None:
    with peer_process() as there:
        async with asking() as peers:
            await ask(peers, there.address)
            waiting = asyncio.ensure_future(ask_many(peers, there.address, 500, "wait", NEVER_S))
            await wait_until(lambda: peers.states[0].asked == 501)
            there.signal(signal.SIGKILL)
            assert all(isinstance(each, NoAnswer) for each in await waiting)
            await assert_fails_fast(peers, there.address)


@pytest.mark.extended
async def test_a_killed_peer_is_asked_again_once_it_is_back() -> None:
    async with asking() as peers:
        with peer_process() as there:
            await ask(peers, there.address)
            there.signal(signal.SIGKILL)
        with peer_process(there.port):
            await eventually(lambda: is_answered(peers, there.address))
            assert state_of(peers) is BreakerState.CLOSED


@pytest.mark.extended
async def test_killed_caller_leaves_no_tasks_and_no_log_lines(
    caplog: pytest.LogCaptureFixture,
) -> None:
    own = FakeOwn()

    async def is_at_work() -> bool:
        return own.began == 100

    async with serving(own) as here:
        with peer_process(asks=here.address) as there, capture_logs() as logs:
            await eventually(is_at_work)
            there.signal(signal.SIGKILL)
            await eventually(own.is_cancelled)
        own.may_answer.set()
        await wait_until(lambda: own.ended == 100 and not here.service._open)
        assert (own.cancelled, len(here.service._open)) == (100, 0)
    assert not logs
    assert not [record for record in caplog.records if record.levelname != "DEBUG"]


@pytest.mark.extended
async def test_paused_peer_times_out_once_then_fails_fast() -> None:
    doubted: list[str] = []
    with peer_process() as there:
        async with asking(on_suspect=doubted.append, settings=IMPATIENT) as peers:
            await eventually(lambda: is_answered(peers, there.address))
            doubted.clear()  # connecting may have timed out at first
            there.signal(signal.SIGSTOP)
            outcomes = await ask_many(peers, there.address, 200, "view", PEER_TIMEOUT_S)
            assert all(isinstance(each, NoAnswer) for each in outcomes)
            assert all("no answer within 0.8 s" in str(each) for each in outcomes)
            assert doubted == [there.address]
            for _ in range(20):
                await assert_fails_fast(peers, there.address)
                await asyncio.sleep(0.05)
            assert doubted == [there.address]
            assert state_of(peers) is BreakerState.OPEN
            with pytest.raises(NoAnswer, match="has not answered within"):
                await peers.fetch_node_info(there.address)
            there.signal(signal.SIGCONT)
            await eventually(lambda: is_answered(peers, there.address))
            assert state_of(peers) is BreakerState.CLOSED


@pytest.mark.slow
async def test_later_calls_fail_with_the_first_timeout() -> None:
    with peer_process() as there:
        async with asking() as peers:
            await ask(peers, there.address)
            there.signal(signal.SIGSTOP)
            first = asyncio.ensure_future(outcome(ask(peers, there.address, timeout_s=PEER_TIMEOUT_S)))
            await wait_until(lambda: peers.states[0].asked == 2)
            with pytest.raises(NoAnswer, match=r"no answer within 0\.8 s"):
                await ask(peers, there.address, timeout_s=NEVER_S)
            await first


@pytest.mark.slow
async def test_patient_call_ends_when_the_peer_is_paused() -> None:
    with peer_process() as there:
        async with asking() as peers:
            await ask(peers, there.address)
            there.signal(signal.SIGSTOP)
            with pytest.raises(NoAnswer, match=r"no answer within 0\.8 s"):
                await ask(peers, there.address, timeout_s=PEER_TIMEOUT_S, is_patient=True)


@pytest.mark.slow
async def test_peer_paused_before_the_first_call_times_out() -> None:
    with peer_process() as there:
        there.signal(signal.SIGSTOP)
        async with asking() as peers:
            with pytest.raises(NoAnswer, match=r"no answer within 0\.8 s"):
                await ask(peers, there.address, timeout_s=PEER_TIMEOUT_S)
            await assert_fails_fast(peers, there.address)


@pytest.mark.slow
async def test_calls_resume_after_packet_loss() -> None:
    async with serving_by_proxy(FakeOwn()) as (_, proxy), asking() as peers:
        assert await ask(peers, proxy.address) == answered(request())
        proxy.passes.clear()
        outcomes = await ask_many(peers, proxy.address, 50, "view", PEER_TIMEOUT_S)
        assert all(isinstance(each, NoAnswer) for each in outcomes)
        await assert_fails_fast(peers, proxy.address)
        proxy.passes.set()
        await eventually(lambda: is_answered(peers, proxy.address))
        assert proxy.connections > 1


@pytest.mark.extended
async def test_paused_peer_costs_little_memory() -> None:
    """Each ask has 100 kB. What is not sent is bounded and goes when nobody waits for it any more."""
    settings = replace(
        QUICK, max_waiting_bytes=5_000_000, breaker=replace(QUICK.breaker, silence_s=60.0, strikes=10**9)
    )
    with peer_process() as there:
        async with asking(settings=settings) as peers:
            await ask(peers, there.address)
            there.signal(signal.SIGSTOP)
            conversation = peers._peers[there.address][0]._stream
            assert conversation is not None
            for _ in range(5):
                async with asyncio.TaskGroup() as group:
                    for n in range(200):
                        asked = request(entity_id=f"{n}" * 50_000)
                        group.create_task(outcome(ask(peers, there.address, asked, timeout_s=0.1)))
                    await asyncio.sleep(0.05)
                    assert conversation._waiting_bytes <= 5_000_000
                assert conversation.in_flight == 0
                assert conversation._waiting_bytes == 0


@pytest.mark.slow
async def test_caller_that_does_not_read_gets_backpressure() -> None:
    """It asks for answers of 10 kB, some of which gRPC takes before its window is full."""
    settings = replace(QUICK, max_asks=64)
    sent = 0

    async def keep_asking(stream: BidiStream) -> None:
        nonlocal sent
        has_room = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(stream.run(lambda _: stream.pause(), has_room.set))
            for sent in range(1_000_000):
                frame = pb.Asks(
                    first_id=sent * 64,
                    requests=[request(entity_id="x" * 10_000)] * 64,
                    terms=[b""],
                    terms_of_requests=[0] * 64,
                )
                has_room.clear()
                if not stream.put(frame.SerializeToString()):
                    await has_room.wait()

    async def is_stuck() -> bool:
        before = sent
        await asyncio.sleep(0.2)
        assert await ask(peers, there.address) == request()
        return sent == before

    async with (
        serving(FakeOwn(answer=bytes), settings=settings) as there,
        asking() as peers,
        calling("rude:1") as client,
        client.open_stream(there.address) as (rude_stream, _),
    ):
        rude = asyncio.ensure_future(keep_asking(rude_stream))
        await eventually(is_stuck)
        (answering,) = (each for each in there.service._open if each._ready)
        assert len(answering._ready) <= 3 * settings.max_asks
        rude.cancel()
        with pytest.raises(asyncio.CancelledError):
            await rude


@pytest.mark.parametrize(
    "garbage",
    [
        b"\x00" * 64,
        b"GET / HTTP/1.1\r\n\r\n",
        pytest.param(Random(0).randbytes(4_096), id="random"),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff",
    ],
)
async def test_garbage_at_the_port_affects_no_other_peer(garbage: bytes) -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        waiting = asyncio.ensure_future(ask(peers, there.address, request("yield")))
        _, writer = await asyncio.open_connection("127.0.0.1", there.port)
        writer.write(garbage)
        await writer.drain()
        assert await waiting == answered(request("yield"))
        assert await ask(peers, there.address) == answered(request())
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()


async def test_a_frame_of_garbage_ends_that_stream_alone() -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        await ask(peers, there.address)
        said = await outcome(talk_nonsense(there.address))
        assert "INVALID_ARGUMENT, this is no frame" in str(said)
        assert peers.states[0].is_connected
        await ask(peers, there.address)


async def talk_nonsense(address: str) -> bytes:
    async with calling("mad:1") as client, client.open_stream(address) as (stream, _):
        stream.put(b"\xff\xff\xff")
        await stream.run(lambda _: None, lambda: None)
    raise AssertionError("it was understood")


async def test_listener_of_another_service_is_reported() -> None:
    server = grpc.aio.server()
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with asking() as peers:
        with pytest.raises(NoAnswer, match="is not the peer port of a node"):
            await peers.fetch_node_info(f"127.0.0.1:{port}")
        with pytest.raises(NoAnswer, match="is not the peer port of a node"):
            await ask(peers, f"127.0.0.1:{port}")
    await server.stop(0)


@pytest.mark.slow
async def test_silent_listener_times_out_once() -> None:
    with socket.create_server(("127.0.0.1", 0)) as mute:
        address = f"127.0.0.1:{mute.getsockname()[1]}"
        async with asking(settings=IMPATIENT) as peers:
            assert isinstance(await outcome(ask(peers, address, timeout_s=PEER_TIMEOUT_S)), NoAnswer)
            await assert_fails_fast(peers, address)
            with pytest.raises(NoAnswer, match=r"has not answered within 0\.5 s"):
                await peers.fetch_node_info(address)
