"""Response streaming: opening a stream and handling stalled clients."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import aclosing

import pytest
from google.protobuf.message import Message

import ringward.api.streams
from ringward.api.grpc_host import SharedSerializer
from ringward.api.headers import note_state
from ringward.api.services import Rpc, StreamEndpoint
from ringward.api.streams import Responses, StreamOpened, StreamStalled, send_all
from ringward.cluster.invoker.state.state import State
from ringward.model.current_call import EXACT
from ringward.model.errors import InvalidRequest, LimitExceeded
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.current_call import in_call

SOON_S = 0.01
MESSAGES = [pb.WatchResponse(changes=base.DataChanges(snap_token=text)) for text in "abc"]
WATCH = Rpc.of(pb.DESCRIPTOR.services_by_name["Watch"].methods_by_name["Watch"])


class Client:
    """Takes so many messages and then no more."""

    def __init__(self, takes: int = 100) -> None:
        self.heard: list[str] = []
        self.is_full = asyncio.Event()
        self._takes = takes

    async def open(self, metadata: Sequence[tuple[str, str]] = ()) -> None:
        self.heard.append(f"open {dict(metadata)}" if metadata else "open")

    async def send(self, response: Message) -> None:
        assert isinstance(response, pb.WatchResponse)
        if len(self.heard) > self._takes:
            self.is_full.set()
            await asyncio.Event().wait()
        self.heard.append(response.changes.snap_token)


class Handler:
    """Yields three messages, and notes how it ends."""

    def __init__(self, stall_timeout_s: float | None = SOON_S) -> None:
        self.ended_by = ""
        self._stall_timeout_s = stall_timeout_s

    async def watch(self, _: Message) -> Responses:
        try:
            if self._stall_timeout_s is not None:
                yield StreamOpened(self._stall_timeout_s)
            for message in MESSAGES:
                yield message
        except BaseException as error:
            self.ended_by = type(error).__name__
            raise
        self.ended_by = "itself"


async def test_the_stream_is_opened_before_the_first_message_and_once() -> None:
    client, handler = Client(), Handler()
    await send_all(handler.watch(pb.WatchRequest()), client)
    assert (client.heard, handler.ended_by) == (["open", "a", "b", "c"], "itself")


async def test_default_stall_timeout_applies_if_the_handler_sets_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ringward.api.streams, "STALL_TIMEOUT_S", SOON_S)
    client, handler = Client(takes=1), Handler(stall_timeout_s=None)
    with pytest.raises(LimitExceeded, match="has taken no message"):
        await send_all(handler.watch(pb.WatchRequest()), client)
    assert (client.heard, handler.ended_by) == (["a", "b"], "StreamStalled")


async def test_stalled_client_raises_in_the_handler() -> None:
    client, handler = Client(takes=1), Handler()
    with pytest.raises(LimitExceeded, match=r"has taken no message for 0\.01 s"):
        await send_all(handler.watch(pb.WatchRequest()), client)
    assert (client.heard, handler.ended_by) == (["open", "a"], "StreamStalled")


async def test_handler_may_replace_the_stall_error_but_not_suppress_it() -> None:
    async def explains() -> Responses:
        try:
            yield StreamOpened(SOON_S)
            yield MESSAGES[0]
        except StreamStalled as error:
            raise LimitExceeded("go on from a") from error

    async def goes_on() -> Responses:
        yield StreamOpened(SOON_S)
        try:
            yield MESSAGES[0]
        except StreamStalled:
            yield MESSAGES[1]

    for handler, said in ((explains, "go on from a"), (goes_on, "taken no message")):
        async with aclosing(handler()) as responses:
            with pytest.raises(LimitExceeded, match=said):
                await send_all(responses, Client(takes=0))


@pytest.mark.parametrize("found", [0, 2])
async def test_a_stream_that_is_answered_at_an_older_head_opens_with_its_age(found: int) -> None:
    async def answer() -> Responses:
        note_state(State(None, None, "", age_s=1.5))
        for message in MESSAGES[:found]:
            yield message

    client = Client()
    with in_call(bound=EXACT):
        async with aclosing(answer()) as responses:
            await send_all(responses, client)
    assert client.heard == ["open {'ringward-staleness': '1.500'}", *"ab"[:found]]


async def test_transport_timeout_is_not_treated_as_a_stall() -> None:
    class Broken(Client):
        async def send(self, response: Message) -> None:
            await super().send(response)
            raise TimeoutError("the socket's")

    handler = Handler(stall_timeout_s=60.0)
    async with aclosing(handler.watch(pb.WatchRequest())) as responses:
        with pytest.raises(TimeoutError, match="the socket's"):
            await send_all(responses, Broken())


async def test_endpoint_validates_before_streaming_and_closes_the_handler_on_cancel() -> None:
    handler = Handler(stall_timeout_s=60.0)
    endpoint = StreamEndpoint(WATCH, handler.watch)
    with pytest.raises(InvalidRequest):
        await endpoint.send_all(pb.WatchRequest(), Client())
    client = Client(takes=1)
    pouring = asyncio.create_task(endpoint.send_all(pb.WatchRequest(tenant_id="t1"), client))
    await client.is_full.wait()
    pouring.cancel()
    await asyncio.wait([pouring])
    assert pouring.cancelled()
    assert handler.ended_by == "GeneratorExit"


def test_shared_message_is_serialized_once() -> None:
    serialize = SharedSerializer()
    first, equal = MESSAGES[0], pb.WatchResponse.FromString(MESSAGES[0].SerializeToString())
    raw = serialize(first)
    assert serialize(first) is raw
    assert serialize(equal) == raw
    assert serialize(equal) is not raw
    assert pb.WatchResponse.FromString(serialize(MESSAGES[1])) == MESSAGES[1]


def test_equal_large_messages_are_one_object() -> None:
    serialize, first = SharedSerializer(), bytes(1000)
    assert serialize.shared(first) is serialize.shared(bytes(1000)) is first
    assert serialize.shared(b"other") == b"other"
