"""The client stream batches calls into frames and bounds its buffers."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from time import monotonic

import pytest
from google.protobuf.message import DecodeError

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.peers.stream import Ask, PeerStream
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from tests.cluster.peers.wire import Wire, turns
from tests.support.eventually import wait_until
from tests.support.leaping_loop import leaping

SETTINGS = PeerSettings(max_asks=1000, max_asks_per_frame=4)


class Asking:
    """A stream, the wire below it, and the calls that have ended."""

    def __init__(self, clock=monotonic, **settings):
        self.wire = Wire(reads=pb.Asks, speaks=pb.Answers)
        self.ended, self.farewells, self.stalls = [], [], []
        self.stream = PeerStream(
            replace(SETTINGS, **settings),
            clock,
            on_end=lambda _, ask: self.ended.append(ask),
            on_leave=lambda: self.farewells.append(1),
            on_stall=lambda: self.stalls.append(1),
        )

    @asynccontextmanager
    async def connected(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(self.stream.run(self.wire))
            yield self
            self.wire.coming.put_nowait(None)

    def put(self, count=1, *, padding=0, timeout_s=3600.0, **options):
        asks = [Ask(b"%d" % n + bytes(padding), list, timeout_s=timeout_s, **options) for n in range(count)]
        for ask in asks:
            self.stream.ask(ask)
        return asks

    async def sizes(self, frames):
        return [len((await self.wire.frame()).requests) for _ in range(frames)]


async def test_the_calls_of_one_turn_share_a_frame():
    asking = Asking()
    asking.put(2)
    async with asking.connected():
        assert (await asking.wire.frame()).requests == [b"0", b"1"]
        asking.put(3)
        frame = await asking.wire.frame()
        assert (frame.first_id, frame.requests) == (3, [b"0", b"1", b"2"])


async def test_a_frame_has_equal_terms_once():
    async with Asking().connected() as asking:
        for terms in (b"old", b"new", b"old"):
            asking.put(terms=terms)
        frame = await asking.wire.frame()
    assert (frame.terms, frame.terms_of_requests) == ([b"old", b"new"], [0, 1, 0])


async def test_options_name_their_call():
    async with Asking().connected() as asking:
        asking.put()
        (ask,) = asking.put(options=pb.AskOptions(request_id="r"))
        assert (await asking.wire.frame()).options == [pb.AskOptions(id=ask.id, request_id="r")]
        assert ask.id == 2


async def test_a_frame_is_bounded_in_calls_and_bytes_and_takes_at_least_one():
    async with Asking(max_frame_bytes=500).connected() as asking:
        asking.put(6)
        assert await asking.sizes(2) == [4, 2]
        asking.put(3, padding=200)
        assert await asking.sizes(2) == [2, 1]
        asking.put(2, padding=1000)
        assert await asking.sizes(2) == [1, 1]


async def test_answers_find_their_calls_in_any_order():
    async with Asking().connected() as asking:
        first, second, third = asking.put(3)
        await asking.wire.frame()
        asking.wire.says(ids=[3, 2, 99, 1], responses=[b"c", b"", b"?", b"a"], details=[{"id": 2, "refusal": "no"}])
        await turns()
    assert asking.ended == [third, second, first]
    assert [(ask.response, ask.failure) for ask in asking.ended] == [(b"c", ""), (b"", "no"), (b"a", "")]
    assert asking.stream.in_flight == 0


async def test_calls_and_bytes_in_flight_are_bounded():
    asking = Asking(max_asks=3)
    asks = asking.put(3)
    with pytest.raises(NoAnswer, match="3 calls are in flight already"):
        asking.put()
    asking.stream.give_up(asks[1])
    asking.put()
    wide = Asking(max_waiting_bytes=2_500, max_message_bytes=2_000)
    with pytest.raises(NoAnswer, match="2001 bytes is too large to travel"):
        wide.put(padding=2_000)
    wide.put(2, padding=1_000)
    with pytest.raises(NoAnswer, match="2 calls are in flight already"):
        wide.put(padding=1_000)


async def test_a_call_that_is_given_up_is_not_sent_or_else_cancelled():
    async with Asking().connected() as asking:
        unsent, sent = asking.put(2)
        asking.stream.give_up(unsent)
        frame = await asking.wire.frame()
        assert (frame.requests, frame.cancellations) == ([b"1"], [])
        asking.stream.give_up(sent)
        assert (await asking.wire.frame()).cancellations == [sent.id]
        asking.wire.says(ids=[sent.id], responses=[b"was on its way"])
        await turns()
    assert (asking.ended, asking.stream.in_flight) == ([], 0)


async def test_calls_share_one_timer_and_each_ends_at_its_own_time():
    async with Asking().connected() as asking:
        (patient,) = asking.put()
        timer = asking.stream._timer
        asking.put(2)
        assert asking.stream._timer is timer
        (later,), (sooner,) = asking.put(timeout_s=0.03), asking.put(timeout_s=0.001)
        await wait_until(lambda: len(asking.ended) == 2)
        assert set(asking.ended) == {sooner, later}
        assert (sooner.is_late, sooner.failure) == (True, "no answer within 0.001 s")
        assert (patient.failure, asking.stream._timer_at_s) == ("", patient.until_s)


async def test_close_fails_sent_and_queued_calls():
    async with Asking().connected() as asking:
        asking.put()
        await asking.wire.frame()
        asking.put()
        asking.stream.end("it is gone")
    assert [(ask.failure, ask.is_late) for ask in asking.ended] == [("it is gone", False)] * 2


async def test_silence_counts_from_the_first_call_in_flight():
    now_s = 100.0
    async with Asking(lambda: now_s).connected() as asking:
        now_s += 1_000
        asking.put()
        now_s += 2
        asking.put()
        assert asking.stream.silent_s == 2
        asking.wire.says()
        await turns()
        assert asking.stream.silent_s == 0


async def test_leave_notices_go_both_ways():
    async with Asking().connected() as asking:
        asking.stream.announce_leave()
        assert (await asking.wire.frame()).farewell
        asking.put()
        assert not (await asking.wire.frame()).farewell
        asking.wire.says(farewell=True)
        await turns()
    assert (asking.farewells, asking.stream.is_leaving) == ([1], True)


@pytest.mark.parametrize("raw", [b"\xff\xff", pb.Answers(ids=[1]).SerializeToString()])
async def test_a_malformed_frame_ends_the_stream(raw):
    asking = Asking()
    asking.wire.coming.put_nowait(raw)
    with pytest.raises(DecodeError):
        await asking.stream.run(asking.wire)


async def test_nothing_piles_up_for_a_peer_that_does_not_read():
    async with Asking().connected() as asking:
        asking.wire.may_write.clear()
        for _ in range(1_000):
            (ask,) = asking.put()
            await turns(3)
            asking.stream.give_up(ask)
        stream = asking.stream
        assert len(stream._cancellations) <= SETTINGS.max_asks_per_frame
        assert (stream.in_flight, stream._waiting_bytes) == (0, 0)


@pytest.mark.parametrize(("who_pauses", "stalls"), [("peer", [1]), ("this node", []), ("nobody", [])])
def test_a_peer_stalls_only_if_it_is_silent_while_this_node_runs(who_pauses, stalls):
    async def story():
        loop = asyncio.get_running_loop()
        async with Asking(loop.time).connected() as asking:
            asking.put()
            for _ in range(10):
                await asyncio.sleep(0.06)
                if who_pauses == "this node":
                    loop.leap(0.6)
                if who_pauses != "peer":
                    asking.wire.says()
        return asking.stalls

    assert leaping(story()) == stalls
