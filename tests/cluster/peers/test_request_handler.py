"""The request handler runs calls concurrently, batches responses and stops cancelled calls."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from google.protobuf.message import DecodeError

from ringward.cluster.peers import request_handler
from ringward.cluster.peers.request_handler import PeerRequestHandler
from ringward.cluster.peers.settings import PeerSettings
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from tests.cluster.peers.wire import Wire, turns
from tests.support.patience import PATIENCE_S
from tests.support.peers import FakeOwn, answered, request

SETTINGS = PeerSettings(max_asks=8, max_asks_per_frame=4)


class Answering:
    """A handler with the wire below it."""

    def __init__(self, **settings):
        self.wire, self.own, self.farewells = Wire(reads=pb.Answers, speaks=pb.Asks), FakeOwn(), []
        limits = replace(SETTINGS, **settings)
        self.handler = PeerRequestHandler(self.own.new_call, self.wire, limits, lambda: self.farewells.append(1))
        self._next_id = 1

    @asynccontextmanager
    async def connected(self):
        async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
            group.create_task(self.handler.run())
            yield self
            self.wire.coming.put_nowait(None)

    def ask(self, *permissions, **frame):
        requests = [request(each, str(number)) for number, each in enumerate(permissions, self._next_id)]
        self.wire.says(
            first_id=self._next_id,
            requests=requests,
            **{"terms": [b""], "terms_of_requests": [0] * len(requests)} | frame,
        )
        self._next_id += len(requests)

    async def frame(self):
        """The next frame that is no mere sign of life."""
        while not (frame := await self.wire.frame()).ByteSize():
            pass
        return frame


async def test_ready_answers_share_a_frame_and_a_slow_call_holds_up_none():
    async with Answering().connected() as node:
        node.ask("view", "wait", "view")
        frame = await node.frame()
        assert (frame.ids, frame.responses) == ([1, 3], [answered(request("view", each)) for each in "13"])
        node.ask("view")
        assert (await node.frame()).ids == [4]
        node.own.may_answer.set()
        assert (await node.frame()).ids == [2]
    assert node.handler.answered == 4


@pytest.mark.parametrize(("slice_s", "must_wait"), [(3600, False), (0, True)])
async def test_calls_get_their_terms_and_wait_once_the_slice_is_over(monkeypatch, slice_s, must_wait):
    monkeypatch.setattr(request_handler, "_SLICE_S", slice_s)
    async with Answering().connected() as node:
        node.ask("view", "view", terms=[b"a", b"b"], terms_of_requests=[1, 0])
        await node.frame()
    assert node.own.terms == [(b"b", must_wait), (b"a", must_wait)]


@pytest.mark.parametrize("places", [[], [1]])
async def test_a_request_without_terms_ends_the_stream(places):
    node = Answering()
    node.ask("view", terms_of_requests=places)
    with pytest.raises(DecodeError, match="no terms"):
        await node.handler.run()
    assert node.own.began == 0


async def test_heartbeats_are_sent_only_while_calls_are_pending():
    async with Answering().connected() as node:
        node.ask("wait")
        assert [await node.wire.frame() for _ in range(2)] == [pb.Answers()] * 2
        node.own.may_answer.set()
        await node.frame()
        await asyncio.sleep(3 * request_handler.KEEP_ALIVE_S)
        assert node.wire.written.empty()


@pytest.mark.parametrize(("settings", "sizes"), [({}, [4, 2]), ({"max_frame_bytes": 1}, [1] * 6)])
async def test_a_frame_is_bounded_in_answers_and_in_bytes(settings, sizes):
    async with Answering(**settings).connected() as node:
        node.ask(*["view"] * 6)
        assert [len((await node.frame()).ids) for _ in sizes] == sizes


async def test_a_cancelled_call_is_stopped_and_not_answered():
    async with Answering().connected() as node:
        node.ask("wait", "wait")
        node.ask(cancellations=[1, 99])
        await turns()
        assert node.own.cancelled == 1
        node.own.may_answer.set()
        assert (await node.frame()).ids == [2]


async def test_the_end_of_the_stream_stops_all_calls():
    async with Answering().connected() as node:
        node.ask(*["wait"] * 5)
        await turns()
    assert (node.own.began, node.own.cancelled) == (5, 5)


async def test_calls_beyond_the_limit_are_refused_at_once():
    async with Answering().connected() as node:
        node.ask(*["wait"] * 9)
        assert (await node.frame()).details == [pb.AnswerDetails(id=9, refusal="it has too many calls in flight")]
        assert node.own.began == 8


async def test_a_peer_that_does_not_read_gets_backpressure():
    async with Answering().connected() as node:
        node.wire.may_write.clear()
        for _ in range(100):
            node.ask("view", "view")
        await turns(500)
        assert len(node.handler._ready) <= 2 * SETTINGS.max_asks
        assert node.wire.coming.qsize() > 80
        node.wire.may_write.set()
        answers = 0
        while answers < 200:
            answers += len((await node.frame()).ids)


async def test_an_answer_that_is_too_large_is_refused():
    async with Answering(max_message_bytes=10).connected() as node:
        node.ask("view")
        frame = await node.frame()
    assert (frame.responses, frame.details[0].refusal) == ([b""], "an answer of 32 bytes is too large to travel")


async def test_leaving_answers_what_was_asked_and_nothing_new_then_ends_the_stream():
    async with Answering().connected() as node:
        node.ask("wait", "wait")
        await turns()
        node.handler.leave()
        assert (await node.frame()).farewell
        node.ask("view")
        assert (await node.frame()).details[0].refusal == "it is leaving the cluster"
        node.ask(cancellations=[2])
        await turns()
        node.own.may_answer.set()
        assert (await node.frame()).ids == [1]
        await node.handler._is_over.wait()


async def test_leaving_waits_for_no_call_that_was_given_up():
    async with Answering().connected() as node:
        node.ask("wait")
        await turns()
        node.handler.leave()
        node.ask(cancellations=[1])
        await node.handler._is_over.wait()


async def test_a_leave_notice_is_received():
    async with Answering().connected() as node:
        node.ask(farewell=True)
        await turns()
    assert node.farewells == [1]


async def test_a_malformed_frame_ends_the_stream():
    node = Answering()
    node.wire.coming.put_nowait(b"\xff\xff")
    with pytest.raises(DecodeError):
        await node.handler.run()
