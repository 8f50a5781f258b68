"""Tests calls between nodes over real sockets."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import grpc
import pytest
from structlog.testing import capture_logs

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member
from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.handshake import ClusterKey, Handshake
from ringward.cluster.peers.node_info import CARD, PROTOCOLS, NodeInfo, NodeState, PeerRefused, Protocols
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.settings import PeerSettings
from ringward.model.current_call import (
    CurrentCall,
    current_call,
    set_call,
)
from tests.support.eventually import eventually, wait_until
from tests.support.patience import PATIENCE_S
from tests.support.peers import KEY, QUICK, FakeOwn, answered, ask, asking, calling, request, serving, serving_by_proxy
from tests.support.processes import free_port
from tests.support.proxy import Proxy

pytestmark = pytest.mark.usefixtures("carriers")

FAILURE = {"refusal": "its database is away", "cause": "CAUSE_FAILURE"}


def state_of(peers: Peers) -> BreakerState:
    return peers.states[0].breaker


@pytest.mark.extended
async def test_each_gets_its_own_answer_when_thousands_ask_at_once_both_ways() -> None:
    async def ask_many(peers: Peers, address: str, seed: int) -> None:
        randomness = random.Random(seed)
        for n in range(100):
            asked = request(randomness.choice(("view", "yield")), f"{seed}-{n}")
            assert await ask(peers, address, asked) == answered(asked)

    async with serving(FakeOwn()) as here, serving(FakeOwn()) as there, asking() as ours, asking() as theirs:
        async with asyncio.TaskGroup() as group:
            for seed in range(25):
                group.create_task(ask_many(ours, there.address, seed))
                group.create_task(ask_many(theirs, here.address, seed))
        (state,) = ours.states
        assert (state.asked, state.answered, state.failed, state.in_flight) == (2_500, 2_500, 0, 0)
        assert state.is_connected
        assert state.protocol == 2


async def test_concurrent_calls_share_frames() -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        await ask(peers, there.address)
        frames, stream = [], peers.at(there.address)._stream
        next_frame = stream._next_frame
        stream._next_frame = lambda: frames.append(next_frame()) or frames[-1]
        async with asyncio.TaskGroup() as group:
            for n in range(100):
                group.create_task(ask(peers, there.address, request(entity_id=str(n))))
        assert [len(frame.requests) for frame in frames] == [100]


async def test_a_refused_request_does_not_count_against_the_peer() -> None:
    own = FakeOwn(refusal={"refusal": "no such permission", "cause": "CAUSE_REQUEST"})
    async with serving(own) as there, asking() as peers:
        for _ in range(3 * QUICK.breaker.strikes):
            with pytest.raises(NoAnswer, match="no such permission"):
                await ask(peers, there.address)
        assert (peers.states[0].failed, state_of(peers)) == (0, BreakerState.CLOSED)


@pytest.mark.slow
async def test_a_patient_call_outlasts_its_timeout_while_the_peer_is_heard() -> None:
    own = FakeOwn()
    async with serving(own) as there, asking(settings=tolerating(silence_s=3600)) as peers:
        await ask(peers, there.address)
        patient = asyncio.ensure_future(ask(peers, there.address, request("wait"), 2.0, is_patient=True))
        await is_late(peers, there.address, timeout_s=2.2)
        own.may_answer.set()
        assert await patient == answered(request("wait"))


async def test_a_failure_of_the_peer_is_counted() -> None:
    async with serving(FakeOwn(refusal=FAILURE)) as there, asking() as peers:
        with pytest.raises(NoAnswer, match="its database is away"):
            await ask(peers, there.address)
        assert peers.states[0].failed == 1


async def test_repeated_failures_open_the_breaker() -> None:
    own = FakeOwn(refusal=FAILURE)
    async with serving(own) as there, asking() as peers:
        for _ in range(QUICK.breaker.strikes):
            with pytest.raises(NoAnswer, match="its database is away"):
                await ask(peers, there.address)
        with pytest.raises(NoAnswer, match=r"is not asked now: .* fails: its database is away"):
            await ask(peers, there.address)
        own.refusal = None
        await eventually(lambda: is_answered(peers, there.address))


async def test_a_peer_that_says_it_is_busy_is_asked_again() -> None:
    own = FakeOwn(refusal={"refusal": "too many"})
    async with serving(own) as there, asking() as peers:
        for _ in range(3 * QUICK.breaker.strikes):
            with pytest.raises(NoAnswer, match="too many"):
                await ask(peers, there.address)
        assert state_of(peers) is BreakerState.CLOSED


async def is_answered(peers: Peers, address: str) -> bool:
    try:
        await ask(peers, address)
    except NoAnswer:
        return False
    return True


@pytest.mark.slow
async def test_cancelling_stops_the_work_at_the_peer_at_whatever_moment() -> None:
    """A task is cancelled after every number of turns it may take, from before it asks to after it was answered."""
    own = FakeOwn()
    async with serving(own) as there, asking() as peers:
        await ask(peers, there.address)
        for count in range(60):
            task = asyncio.ensure_future(ask(peers, there.address, request("wait")))
            for _ in range(count):
                await asyncio.sleep(0 if count < 40 else 0.0005)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert peers.states[0].in_flight == 0
        await ask(peers, there.address)

        async def nothing_runs() -> bool:
            return own.began == own.ended

        await eventually(nothing_runs)
        assert own.cancelled > 0
        assert state_of(peers) is BreakerState.CLOSED


async def test_the_first_to_ask_may_be_cancelled_while_the_stream_is_being_opened() -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        for _ in range(3):
            task = asyncio.ensure_future(ask(peers, there.address))
            await asyncio.sleep(0)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        assert await ask(peers, there.address) == answered(request())


@pytest.mark.slow
async def test_a_timeout_ends_the_call_on_both_sides() -> None:
    own = FakeOwn()
    async with serving(own) as there, asking() as peers:
        await ask(peers, there.address)
        with pytest.raises(NoAnswer, match=r"no answer within 1 s"):
            await ask(peers, there.address, request("wait"), timeout_s=1.0)
        await eventually(own.is_cancelled)


@pytest.mark.extended
async def test_one_slow_call_among_successes_does_not_open_the_breaker() -> None:
    async with serving(FakeOwn()) as there, asking(settings=tolerating(silence_s=1.5)) as peers:
        await ask(peers, there.address)
        async with asyncio.TaskGroup() as group:
            hard = group.create_task(is_late(peers, there.address, timeout_s=2.0))
            while not hard.done():
                await ask(peers, there.address)
        assert state_of(peers) is BreakerState.CLOSED


async def test_calls_with_nearly_spent_deadlines_do_not_open_the_breaker() -> None:
    async with serving(FakeOwn()) as there, asking(settings=tolerating(silence_s=3_600.0)) as peers:
        await ask(peers, there.address)
        for _ in range(2 * QUICK.breaker.strikes):
            await is_late(peers, there.address, timeout_s=0.005)
            assert state_of(peers) is BreakerState.CLOSED


def tolerating(*, silence_s: float) -> PeerSettings:
    return replace(QUICK, breaker=replace(QUICK.breaker, silence_s=silence_s))


async def is_late(peers: Peers, address: str, timeout_s: float = 0.2) -> None:
    with pytest.raises(NoAnswer):
        await ask(peers, address, request("wait"), timeout_s=timeout_s)


async def test_a_slow_peer_opens_the_breaker_and_releases_waiters() -> None:
    async with serving(FakeOwn()) as there, asking(settings=tolerating(silence_s=0.0)) as peers:
        await ask(peers, there.address)
        patient = asyncio.ensure_future(ask(peers, there.address, request("wait")))
        await is_late(peers, there.address)
        with pytest.raises(NoAnswer, match=r"no answer within 0.2 s"):
            await patient
        with pytest.raises(NoAnswer, match="is not asked now"):
            await ask(peers, there.address)
        await eventually(lambda: is_answered(peers, there.address))
        assert state_of(peers) is BreakerState.CLOSED


async def test_simultaneous_timeouts_count_once() -> None:
    async with serving(FakeOwn()) as there, asking(settings=tolerating(silence_s=0.0)) as peers:
        await ask(peers, there.address)
        async with asyncio.TaskGroup() as group:
            for _ in range(50):
                group.create_task(is_late(peers, there.address))
        assert peers._peers[there.address][0]._breaker.pause_s == QUICK.breaker.first_pause_s


@pytest.mark.slow
async def test_a_peer_that_leaves_during_a_probe_is_called_again_after_returning() -> None:
    own = FakeOwn()
    async with asking(settings=tolerating(silence_s=0.0)) as peers:
        async with serving(own) as there:
            await ask(peers, there.address)
            await is_late(peers, there.address)

            async def is_tried() -> bool:
                return state_of(peers) is BreakerState.HALF_OPEN

            await eventually(is_tried)
            began = own.began
            trying = asyncio.ensure_future(ask(peers, there.address, request("wait")))
            await wait_until(lambda: own.began > began)
        with pytest.raises(NoAnswer):
            await trying
        async with serving(FakeOwn(), port=there.port):
            await eventually(lambda: is_answered(peers, there.address))


async def test_an_unreachable_peer_is_logged_and_suspected_once() -> None:
    doubted: list[str] = []
    address = f"127.0.0.1:{free_port()}"
    async with asking(on_suspect=doubted.append) as peers:
        with capture_logs() as logs:
            with pytest.raises(NoAnswer, match=f"{address} cannot be asked"):
                await ask(peers, address)
            with pytest.raises(NoAnswer, match="is not asked now"):
                await ask(peers, address)
            with pytest.raises(NoAnswer, match=f"{address} cannot be asked"):
                await peers.fetch_node_info(address)
            await asyncio.sleep(0.2)
        assert [entry["event"] for entry in logs] == ["a peer cannot be asked"]
        assert doubted == [address]
        assert not peers.states[0].is_connected
        assert "cannot be asked" in peers.states[0].trouble


async def test_a_stream_that_is_old_is_replaced_and_no_ask_is_lost() -> None:
    own = FakeOwn()
    settings = replace(QUICK, stream_age_s=0.05)
    async with serving_by_proxy(own) as (there, proxy), asking(settings=settings) as peers:
        with capture_logs() as logs:
            slow = asyncio.ensure_future(ask(peers, proxy.address, request("wait")))
            async with asyncio.timeout(PATIENCE_S):
                while proxy.connections < 4:
                    assert await ask(peers, proxy.address) == answered(request())
            own.may_answer.set()
            assert await slow == answered(request("wait"))

        async def are_closed() -> bool:
            return len(there.service._open) <= 1

        await eventually(are_closed)
    assert own.cancelled == 0
    assert [entry["event"] for entry in logs] == ["a peer can be asked"]


async def test_a_peer_that_has_left_and_comes_back_is_asked_again() -> None:
    async with asking() as peers:
        async with serving(FakeOwn()) as there:
            await ask(peers, there.address)
        with pytest.raises(NoAnswer):
            await ask(peers, there.address)
        async with serving(FakeOwn(), port=there.port):
            await eventually(lambda: is_answered(peers, there.address))


async def test_keep_only_closes_streams_of_removed_peers() -> None:
    async with serving(FakeOwn()) as one, serving(FakeOwn()) as other, asking() as peers:
        await ask(peers, one.address)
        await ask(peers, other.address)
        waiting = asyncio.ensure_future(ask(peers, one.address, request("wait")))
        await asyncio.sleep(0.01)
        peers.keep_only({other.address})
        with pytest.raises(NoAnswer, match="is asked no longer"):
            await waiting
        assert [state.address for state in peers.states] == [other.address]
        await ask(peers, other.address)


async def test_close_releases_waiters() -> None:
    async with serving(FakeOwn()) as there:
        async with asking() as peers:
            await ask(peers, there.address)
            waiting = asyncio.ensure_future(ask(peers, there.address, request("wait")))
            await asyncio.sleep(0.01)
        with pytest.raises(NoAnswer, match="is asked no longer"):
            await waiting
        with pytest.raises(NoAnswer, match="is stopping"):
            await ask(peers, there.address)


async def test_error_of_the_body_propagates_unwrapped() -> None:
    with pytest.raises(ZeroDivisionError):
        async with asking():
            raise ZeroDivisionError


@pytest.mark.parametrize("state", NodeState)
async def test_fetch_node_info_returns_member_and_state(state: NodeState) -> None:
    async with serving(FakeOwn(), state=state) as there, asking() as peers:
        info = await peers.fetch_node_info(there.address)
        assert info == NodeInfo(KEY.digest, PROTOCOLS, Member(there.address, "north", 3, "1.2"), state)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "protocols", "reason"),
    [
        (ClusterKey("another", "test"), PROTOCOLS, "asking:1 and {there} have different cluster keys"),
        (ClusterKey("a secret of the cluster", "x"), PROTOCOLS, "asking:1 is of cluster .*, {there} of "),
        (KEY, Protocols(3, 3), "asking:1 speaks peer protocol 3, {there} speaks 2"),
    ],
)
async def test_a_foreign_node_is_refused_with_a_reason_at_both_ends(
    key: ClusterKey, protocols: Protocols, reason: str
) -> None:
    own = FakeOwn()
    async with serving(own) as there, asking(key=key, protocols=protocols) as peers:
        reason = reason.format(there=there.address)
        with capture_logs() as logs:
            with pytest.raises(PeerRefused, match=f"{there.address} refuses us: {reason}"):
                await peers.fetch_node_info(there.address)
            with pytest.raises(NoAnswer, match=f"{there.address} refuses us: {reason}"):
                await ask(peers, there.address)
            await asyncio.sleep(3 * QUICK.breaker.max_pause_s)
            with pytest.raises(NoAnswer, match="is not asked now"):
                await ask(peers, there.address)
        assert [entry["event"] for entry in logs] == ["a peer was refused", "a peer cannot be asked"]
        assert "a secret" not in repr(logs)
        assert peers._peers[there.address][0]._breaker._attempts == 1
        assert own.began == 0


async def test_an_answering_node_must_know_the_key_too() -> None:
    async with serving(FakeOwn(), key=ClusterKey("another", "test")) as there, asking() as peers:
        with pytest.raises(PeerRefused):
            await peers.fetch_node_info(there.address)


async def test_a_newer_release_negotiates_a_common_protocol() -> None:
    async with serving(FakeOwn(), protocols=Protocols(2, 3)) as there, asking() as peers:
        assert await ask(peers, there.address) == answered(request())
        assert peers.states[0].protocol == 2
        assert (await peers.fetch_node_info(there.address)).protocols == Protocols(2, 3)


async def test_a_node_that_passes_calls_on_to_another_is_no_member() -> None:
    """It has no key: it shows each end what the other one has sent."""
    async with serving(FakeOwn()) as there, Proxy(there.address).running() as relay, asking() as peers:
        with pytest.raises(NoAnswer, match=f"asking:1 has called {relay.address}, and this is {there.address}"):
            await ask(peers, relay.address)
        assert (await peers.fetch_node_info(relay.address)).member.address == there.address


async def test_a_handshake_cannot_be_replayed() -> None:
    handshake = Handshake("asking:1", KEY, PROTOCOLS)
    async with serving(FakeOwn()) as there, grpc.aio.insecure_channel(there.address) as channel:
        opening = handshake.request_metadata(handshake.nonce("n1", method=CARD, callee=there.address))
        read_info: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(CARD)
        assert await read_info(b"", metadata=opening)
        with pytest.raises(grpc.aio.AioRpcError, match="asking:1 opens a call with a nonce that was used before"):
            await read_info(b"", metadata=opening)


async def test_leave_notices_reach_both_ends_and_calls_continue() -> None:
    heard: list[str] = []
    async with serving(FakeOwn()) as there, asking(on_leave=heard.append) as peers:
        await ask(peers, there.address)
        there.service.announce_leave()
        peers.announce_leave()

        async def both_heard() -> bool:
            return heard == [there.address] and there.farewells == ["asking:1"]

        await eventually(both_heard)
        await ask(peers, there.address)


async def test_a_leaving_node_refuses_new_callers() -> None:
    heard: list[str] = []
    own = FakeOwn()
    async with serving(own) as there, asking(on_leave=heard.append) as peers:
        there.service.leave()
        with pytest.raises(NoAnswer):
            await ask(peers, there.address)
        assert heard == [there.address]
        assert own.began == 0


async def test_stream_tasks_do_not_inherit_the_request_context() -> None:
    heard: list[str] = []

    async def ask_for_a_call(peers: Peers, address: str) -> None:
        set_call(CurrentCall(request_id="r1"))
        await ask(peers, address)

    async with serving(FakeOwn()) as there, asking(on_leave=lambda _: heard.append(current_call().request_id)) as peers:
        async with asyncio.TaskGroup() as group:
            group.create_task(ask_for_a_call(peers, there.address))
        there.service.announce_leave()

        async def is_heard() -> bool:
            return bool(heard)

        await eventually(is_heard)
        assert heard == [""]


async def test_a_stopping_node_finishes_calls_and_is_not_redialed() -> None:
    own = FakeOwn()
    async with serving(own) as there, asking() as peers:
        await ask(peers, there.address)
        running = asyncio.ensure_future(ask(peers, there.address, request("wait")))
        await wait_until(lambda: own.began == 2)
        stopping = asyncio.ensure_future(there.stop(3600.0))
        await asyncio.sleep(0.05)
        with pytest.raises(NoAnswer):
            await ask(peers, there.address)
        own.may_answer.set()
        assert await running == answered(request("wait"))
        async with asyncio.timeout(PATIENCE_S):
            await stopping

        async def is_idle() -> bool:
            return not peers.states[0].is_connected

        await eventually(is_idle)
        assert state_of(peers) is BreakerState.CLOSED
        assert not peers._peers[there.address][0]._is_wanted.is_set()


async def test_an_idle_peer_that_is_connected_lets_the_other_stop_at_once() -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        await ask(peers, there.address)
        async with asyncio.timeout(PATIENCE_S):
            await there.stop(3600.0)


async def test_huge_asks_travel_up_to_a_bound_and_break_nothing_beyond() -> None:
    settings = replace(QUICK, max_message_bytes=1024 * 1024)
    async with serving(FakeOwn(), settings=settings) as there, asking(settings=settings) as peers:
        large = request(entity_id="x" * 1_000_000)
        assert await ask(peers, there.address, large) == answered(large)
        with pytest.raises(NoAnswer, match="too large to travel"):
            await ask(peers, there.address, request(entity_id="x" * 1_100_000))
        async with asyncio.TaskGroup() as group:
            for n in range(20):
                group.create_task(ask(peers, there.address, request(entity_id=f"{n}" * 500_000)))
        assert state_of(peers) is BreakerState.CLOSED


async def test_an_oversized_frame_fails_with_resource_exhausted() -> None:
    narrow = replace(QUICK, max_message_bytes=1, max_frame_bytes=1)
    async with serving(FakeOwn(), settings=narrow) as there, asking() as peers:
        with pytest.raises(NoAnswer, match="RESOURCE_EXHAUSTED"):
            await ask(peers, there.address, request(entity_id="x" * 100_000))


@pytest.mark.slow
async def test_logging_is_bounded_for_callers_with_changing_names() -> None:
    stranger = ClusterKey("another", "test")
    async with serving(FakeOwn()) as there:
        with capture_logs() as logs:
            for n in range(100):
                async with calling(f"stranger:{n}", stranger) as client:
                    with pytest.raises(PeerRefused):
                        await client.fetch_node_info(there.address)
    assert 1 <= len(logs) <= 64


async def test_fetch_node_info_can_be_cancelled_at_any_point() -> None:
    async with serving(FakeOwn()) as there, asking() as peers:
        for count in range(0, 120, 3):
            task = asyncio.ensure_future(peers.fetch_node_info(there.address))
            for _ in range(count):
                await asyncio.sleep(0)
            if task.cancel():  # else it has its info already
                with pytest.raises(asyncio.CancelledError):
                    await task
        assert (await peers.fetch_node_info(there.address)).member.address == there.address


async def test_durations_are_recorded_and_dropped_with_the_peer() -> None:
    own = FakeOwn()
    async with serving(own) as there, asking() as peers:
        for n in range(3):
            await ask(peers, there.address, request(entity_id=str(n)))
        durations_s = peers.durations_s[there.address]
        assert (durations_s.count, durations_s.sum > 0) == (3, True)
        peers.keep_only(())
        assert peers.durations_s == {}


async def test_a_cancelled_call_is_counted_as_given_up() -> None:
    own = FakeOwn()
    async with serving(own) as there, asking() as peers:
        asked = asyncio.create_task(ask(peers, there.address, request("wait")))

        async def is_asked() -> bool:
            return bool(peers.states) and peers.states[0].in_flight == 1

        await eventually(is_asked)
        asked.cancel()
        await asyncio.wait([asked])
        (state,) = peers.states
        assert (state.asked, state.answered, state.failed, state.given_up) == (1, 0, 0, 1)
