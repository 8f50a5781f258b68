"""The native transport in isolation: timeouts, resource limits, framing and cancellation."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from itertools import count

import pytest
from grpc import StatusCode

from ringward.model.errors import Unavailable
from ringward.transport.calls import Handle, Method, MethodKind, ServerCall, StatusError, TransportLimits
from ringward.transport.native_calls import NativeCall
from tests.support import http2
from tests.support.eventually import eventually
from tests.support.http2 import Kind, Wire, connected
from tests.support.needs import HAS_NATIVE
from tests.support.patience import PATIENCE_S

if HAS_NATIVE:
    from ringward import _native as native
    from ringward.transport.native import NativeListener, NativeTransport

pytestmark = pytest.mark.native

Answer = tuple[list[bytes], int, str]

ASK = "/test/Ask"
POUR = "/test/Pour"
TALK = "/test/Talk"
SOON_S = 0.1
BOUNDS = TransportLimits(
    message_bytes=2**20, metadata_bytes=2**15, connections=100, calls_per_connection=10, ping_s=60, pong_s=20
)


async def echo(call: ServerCall) -> None:
    call.reply(call.take_message() or b"")


async def pour(call: ServerCall) -> None:
    while True:
        await call.send(bytes(10_000))


async def talk(call: ServerCall) -> None:
    while (message := await call.next()) is not None:
        await call.send(message)


@asynccontextmanager
async def listening(
    bounds: TransportLimits = BOUNDS, answer: Handle = echo
) -> AsyncIterator[tuple[NativeListener, str]]:
    """A listener, and its address."""
    methods = (
        Method(ASK, answer),
        Method(POUR, pour, MethodKind.SERVER_STREAMING),
        Method(TALK, talk, MethodKind.BIDI_STREAMING),
    )
    server = NativeTransport().listener(methods, bounds)
    address = f"127.0.0.1:{await server.listen('127.0.0.1:0')}"
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield server, address
    finally:
        await server.close(0)


async def asked(wire: Wire, stream: int, body: bytes) -> bytes:
    """What the echo answers."""
    await wire.send(http2.call(stream, ASK, body))
    answer = await wire.answer(stream)
    assert answer.code == 0
    return answer.body[5:]


# --- the connection ---


@pytest.mark.slow
async def test_unanswered_ping_closes_the_connection() -> None:
    async with (
        listening(replace(BOUNDS, ping_s=SOON_S, pong_s=SOON_S)) as (_, address),
        connected(address) as quick,
        connected(address) as dead,
    ):
        await quick.send(http2.opened())
        await dead.send(http2.opened(), http2.call(1, TALK, b""))
        dead.answers = False
        closed = asyncio.ensure_future(dead.until_closed())
        stream = 1
        while not closed.done():
            assert await asked(quick, stream, b"still here") == b"still here"
            stream += 2
            await quick.take()


async def test_client_still_sending_after_goaway_reads_the_last_response() -> None:
    may_answer = asyncio.Event()

    async def wait(call: ServerCall) -> None:
        await may_answer.wait()
        call.reply(b"the last")

    async with listening(replace(BOUNDS, age_s=SOON_S), wait) as (_, address), connected(address) as wire:
        await wire.send(http2.opened(), http2.call(1, ASK, b""))
        while (await wire.take()).kind != Kind.PING:  # which follows GOAWAY
            pass
        may_answer.set()
        until_s = time.monotonic() + SOON_S  # the server reads on for half a second, however slow this test is
        while time.monotonic() < until_s:
            await wire.send(http2.frame(Kind.PING, 0, 0, bytes(8)))
            await asyncio.sleep(0.002)
        assert (await wire.answer(1)).body[5:] == b"the last"


async def test_connections_beyond_the_bound_are_closed_at_once() -> None:
    async with listening(replace(BOUNDS, connections=3)) as (server, address), AsyncExitStack() as clients:
        held = [await clients.enter_async_context(connected(address)) for _ in range(3)]
        for wire in held:
            await wire.send(http2.opened())
            assert await asked(wire, 1, b"a") == b"a"
        assert server.connections == 3
        async with connected(address) as refused:
            assert await refused.until_closed() == []
        held[0].writer.transport.abort()

        async def is_served() -> bool:
            async with connected(address) as wire:
                try:
                    await wire.send(http2.opened())
                    return await asked(wire, 1, b"b") == b"b"
                except ConnectionError:
                    return False

        await eventually(is_served)


async def test_listens_on_all_addresses_of_a_hostname() -> None:
    first, second = (NativeTransport().listener((Method(ASK, echo),), BOUNDS) for _ in range(2))
    port = await first.listen("localhost:0")
    try:
        async with connected(f"localhost:{port}") as wire:
            await wire.send(http2.opened())
            assert await asked(wire, 1, b"a") == b"a"
        with pytest.raises(Unavailable, match=f"cannot listen on localhost:{port}: the port is in use"):
            await second.listen(f"localhost:{port}")
    finally:
        await first.close(0)


@pytest.mark.extended
async def test_silent_connection_does_not_delay_shutdown() -> None:
    """Clients that must still take their answers get a second. A busy machine may be as slow, but not every time."""

    async def ends_sooner() -> bool:
        async with listening() as (server, address), connected(address), connected(address) as half:
            await half.send(http2.PREFACE[:10])
            await eventually(lambda: has_connections(server, 2))
            before_s = time.monotonic()
            await server.close(PATIENCE_S)
            return time.monotonic() - before_s < 0.9

    await eventually(ends_sooner, patience_s=0.1)  # about 20 times


async def has_connections(server: NativeListener, count: int) -> bool:
    return server.connections == count


# --- calls ---


async def test_stream_ending_inside_a_message_is_an_internal_error() -> None:
    async with listening() as (_, address), connected(address) as wire:
        whole = http2.message(b"hello")
        await wire.send(http2.opened(), http2.head(1, http2.request(TALK)), http2.data(1, whole + whole[:7]))
        answer = await wire.answer(1)
        assert answer.code == 13


async def test_unary_request_requires_exactly_one_valid_message() -> None:
    async with listening() as (_, address), connected(address) as wire:
        one = http2.message(b"a")
        wrong = {b"": 13, one[:3]: 13, one[:5]: 13, one + one[:2]: 13, one + one: 12, b"\2" + one[1:]: 13}
        await wire.send(http2.opened())
        for number, (body, code) in enumerate(wrong.items()):
            stream = 2 * number + 1
            await wire.send(http2.head(stream, http2.request(ASK)), http2.data(stream, body))
            assert (await wire.answer(stream)).code == code, body


async def test_non_grpc_request_gets_an_http_error_with_a_message() -> None:
    async with listening() as (_, address), connected(address) as wire:
        got = [(b":method", b"GET"), *http2.request(ASK)[1:]]
        web = [(name, b"application/json" if name == b"content-type" else text) for name, text in http2.request(ASK)]
        await wire.send(http2.opened(), http2.head(1, got, ends=True), http2.head(3, web), http2.data(3, b"{}"))
        for stream, status in ((1, "405"), (3, "415")):
            answer = await wire.answer(stream)
            assert answer.fields[":status"] == status
            assert b"speaks gRPC" in answer.body


async def test_large_messages_come_whole_through_any_window() -> None:
    async with listening() as (_, address), connected(address) as wire:
        await wire.send(http2.opened(initial_window_size=1_000))
        body = bytes(range(256)) * 400
        await wire.send(http2.head(1, http2.request(ASK)))
        await wire.pour(1, http2.message(body))
        answer = http2.Answer()
        while "grpc-status" not in answer.fields:
            taken = await wire.take()
            if taken.kind == Kind.DATA:
                answer.body += taken.payload
                grown = len(taken.payload).to_bytes(4, "big")
                await wire.send(*(http2.frame(Kind.WINDOW_UPDATE, 0, stream, grown) for stream in (0, 1)))
            elif taken.kind == Kind.HEADERS and taken.flags & http2.END_STREAM:
                answer = await wire.answer(1)
        assert (answer.code, answer.body[5:] == body) == (0, True)


async def test_call_awaiting_an_externally_cancelled_future_gets_a_status() -> None:
    async def wait_in_vain(_: ServerCall) -> None:
        shared: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        shared.cancel()
        await shared

    async with listening(answer=wait_in_vain) as (_, address), connected(address) as wire:
        await wire.send(http2.opened(), http2.call(1, ASK, b""))
        assert (await wire.answer(1)).code == 14


async def test_a_message_that_cannot_be_handled_ends_its_own_call_alone() -> None:
    begun = asyncio.Event()

    def fail(_: bytes) -> None:
        raise ZeroDivisionError

    async def deliver(call: ServerCall) -> None:
        assert isinstance(call, NativeCall)
        assert call.received
        call.received.deliver(fail, lambda: None)
        begun.set()
        await asyncio.Event().wait()

    server = NativeTransport().listener((Method(ASK, echo), Method(TALK, deliver, MethodKind.BIDI_STREAMING)), BOUNDS)
    address = f"127.0.0.1:{await server.listen('127.0.0.1:0')}"
    try:
        async with connected(address) as wire:
            await wire.send(http2.opened(), http2.head(1, http2.request(TALK)))
            await begun.wait()
            message = http2.data(1, http2.message(b""), ends=False)
            await wire.send(message, *(http2.call(stream, ASK, b"") for stream in (3, 5)))  # which arrive together
            assert [(await wire.answer(stream)).code for stream in (3, 5, 1)] == [0, 0, 13]
    finally:
        await server.close(0)


async def test_a_call_that_times_out_before_the_loop_takes_it_is_counted() -> None:
    async with listening() as (server, address), connected(address) as wire:
        await wire.send(http2.opened())
        assert await asked(wire, 1, b"a") == b"a"
        wire.writer.write(http2.call(3, ASK, b"", (b"grpc-timeout", b"10m")))
        time.sleep(0.2)  # noqa: ASYNC251 - the loop stands still, as under too much load
        assert (await wire.answer(3)).code == 4
        assert server.refused["not_begun"] == 1


# --- what is held ---


@pytest.mark.extended
async def test_unread_responses_are_bounded_across_connections() -> None:
    body = bytes(2**20 - 100)
    async with listening(replace(BOUNDS, calls_per_connection=1_000)) as (_, address), AsyncExitStack() as clients:
        good = await clients.enter_async_context(connected(address))
        await good.send(http2.opened())
        hogs = [await clients.enter_async_context(connected(address)) for _ in range(3)]
        try:
            for hog in hogs:
                await hog.send(http2.opened(initial_window_size=0))
                for number in range(150):  # in all 450 MB, of which 256 MB may wait
                    stream = 2 * number + 1
                    await hog.send(http2.head(stream, http2.request(ASK)))
                    await hog.pour(stream, http2.message(body))
        except ConnectionError:
            pass  # one of them was hung up on while it asked
        assert await asked(good, 1, b"and others are served") == b"and others are served"
        ends = [asyncio.ensure_future(hog.until_closed()) for hog in hogs]
        await asyncio.wait(ends, timeout=PATIENCE_S, return_when=asyncio.FIRST_COMPLETED)
        assert any(end.done() for end in ends)
        for end in ends:
            end.cancel()


async def test_outgoing_call_is_cancelled_when_the_transport_stops() -> None:
    async with listening() as (_, address):
        caller = NativeTransport()
        caller.use()
        made = caller.call(caller.channel(address, BOUNDS), TALK)
        await made.sent.send(b"first")
        assert await made.received.next() == b"first"
        await caller.leave()
        assert await made.received.next() is None
        failure = made.failure()
        assert failure
        assert failure.code is StatusCode.CANCELLED


@pytest.mark.slow
async def test_shared_transport_runs_until_its_last_user_leaves() -> None:
    async def shout(call: ServerCall) -> None:
        call.reply((call.take_message() or b"").upper())

    loop = NativeTransport()
    first = loop.listener((Method(ASK, echo), Method(TALK, talk, MethodKind.BIDI_STREAMING)), BOUNDS)
    second = loop.listener((Method(ASK, shout),), BOUNDS)
    one, other = [f"127.0.0.1:{await each.listen('127.0.0.1:0')}" for each in (first, second)]
    loop.use()
    made = loop.call(loop.channel(one, BOUNDS), TALK)
    async with asyncio.timeout(PATIENCE_S), connected(one) as quiet, connected(other) as loud:
        await quiet.send(http2.opened())
        await loud.send(http2.opened())
        assert await asked(quiet, 1, b"a") == b"a"
        assert await asked(loud, 1, b"a") == b"A"
        assert (first.connections, second.connections) == (2, 1)
        await second.close(0)
        await made.sent.send(b"still here")
        assert await made.received.next() == b"still here"
        assert await asked(quiet, 3, b"b") == b"b"
    await first.close(0)
    assert await made.received.next() is None
    await loop.leave()
    loop.use()  # it can be used again
    await loop.leave()


# --- calls that are made ---


async def test_calls_on_one_channel_share_a_connection_and_get_their_own_responses() -> None:
    async def answer(call: ServerCall) -> None:
        message = call.take_message() or b""
        if message == b"no":
            call.fail(StatusCode.NOT_FOUND, "there is none")
        else:
            call.reply(message * 2)

    async with listening(answer=answer) as (server, address), calling() as loop:
        channel = loop.channel(address, BOUNDS)
        assert await ask(loop, channel, ASK, b"a") == ([b"aa"], 0, "")  # what the server allows is known from then on
        asks = [ask(loop, channel, ASK, b"%d" % number) for number in range(30)]  # more than may be at once
        answers = await asyncio.gather(*asks)
        assert answers == [([b"%d%d" % (number, number)], 0, "") for number in range(30)]
        assert await ask(loop, channel, ASK, b"no") == ([], 5, "there is none")
        messages, code, _ = await ask(loop, channel, "/test/Nothing", b"")
        assert (messages, code) == ([], 12)
        assert server.connections == 1
        large = bytes(100_000)
        assert await ask(loop, channel, ASK, large) == ([large * 2], 0, "")


async def test_channel_reconnects_after_a_broken_connection() -> None:
    async with calling() as loop:
        first = loop.listener((Method(ASK, echo),), BOUNDS)
        port = await first.listen("127.0.0.1:0")
        channel = loop.channel(f"127.0.0.1:{port}", BOUNDS)
        assert await ask(loop, channel, ASK, b"a") == ([b"a"], 0, "")
        await first.close(0)
        _, code, text = await ask(loop, channel, ASK, b"b")
        assert code == 14, text
        second = loop.listener((Method(ASK, echo),), BOUNDS)
        await second.listen(f"127.0.0.1:{port}")
        assert await ask(loop, channel, ASK, b"c") == ([b"c"], 0, "")
        await second.close(0)


@pytest.mark.extended
async def test_cancelling_a_unary_call_cancels_the_server_handler() -> None:
    began, ended = asyncio.Event(), asyncio.Event()

    async def wait(_: ServerCall) -> None:
        began.set()
        try:
            await asyncio.sleep(PATIENCE_S)
        except asyncio.CancelledError:
            ended.set()
            raise

    async with listening(answer=wait) as (_, address), calling() as loop:
        asking = asyncio.ensure_future(ask(loop, loop.channel(address, BOUNDS), ASK, b""))
        await began.wait()
        asking.cancel()
        await ended.wait()
        with pytest.raises(asyncio.CancelledError):
            await asking


async def test_cancelled_call_ends_at_the_server() -> None:
    async with listening() as (server, address), calling() as client:
        channel = client.channel(address, BOUNDS)
        made = client.call(channel, TALK)
        await made.sent.send(b"a")
        assert await made.received.next() == b"a"
        made.native.give_up()

        async def is_over() -> bool:
            return not server._transport._served

        await eventually(is_over)
        assert server.connections == 1


async def test_cancelled_call_ends_at_a_server_that_does_not_read_it() -> None:
    async def wait(_: ServerCall) -> None:
        await asyncio.Event().wait()

    loop = NativeTransport()
    server = loop.listener((Method(TALK, wait, MethodKind.BIDI_STREAMING), Method(ASK, echo)), BOUNDS)
    address = f"127.0.0.1:{await server.listen('127.0.0.1:0')}"
    try:
        async with calling() as client:
            channel = client.channel(address, BOUNDS)
            made = client.call(channel, TALK)
            for _ in range(10):
                made.sent.put(bytes(2**19))

            async def has_calls(count: int) -> bool:
                return len(loop._served) == count

            await eventually(lambda: has_calls(1))
            made.native.give_up()
            await eventually(lambda: has_calls(0))
            assert await ask(client, channel, ASK, b"a") == ([b"a"], 0, "")  # on the same connection
            assert server.connections == 1
    finally:
        await server.close(0)


async def test_a_channel_that_is_dropped_closes_its_connection_though_neither_end_reads() -> None:
    async with listening() as (server, address), calling() as client:
        channel = client.channel(address, BOUNDS)
        made = client.call(channel, TALK)
        for _ in range(10):
            made.sent.put(bytes(2**19))
        await made.opened()
        del channel
        made.native.give_up()
        await eventually(lambda: has_connections(server, 0))


@pytest.mark.slow
async def test_calls_outlast_the_age_of_their_connection() -> None:
    handled, peers, may_answer = [], set(), asyncio.Event()

    async def note(call: ServerCall) -> None:
        message = call.take_message() or b""
        handled.append(message)
        peers.add(call.peer)
        if message == b"slow":
            await may_answer.wait()
        call.reply(message)

    async def keep_asking() -> None:
        while len(peers) < 2:
            message = b"%d" % next(numbers)
            assert await ask(client, channel, ASK, message) == ([message], 0, "")

    async with listening(replace(BOUNDS, age_s=1), note) as (_, address), calling() as client:
        channel, numbers = client.channel(address, BOUNDS), count()
        slow = asyncio.ensure_future(ask(client, channel, ASK, b"slow"))
        await asyncio.gather(*(keep_asking() for _ in range(5)))
        may_answer.set()
        assert await slow == ([b"slow"], 0, "")
    assert len(handled) == len(set(handled))


async def ask(transport: NativeTransport, channel: native.Channel, method: str, message: bytes) -> Answer:
    """The messages of the response, and the code and the text of its status."""
    made = transport.call(channel, method, message=message)
    messages = []
    try:
        while (response := await made.next()) is not None:
            messages.append(response)
    except StatusError as error:
        return messages, error.code.value[0], error.text
    finally:
        made.native.give_up()
    return messages, 0, ""


@asynccontextmanager
async def calling() -> AsyncIterator[NativeTransport]:
    """A transport that makes calls."""
    loop = NativeTransport()
    loop.use()
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield loop
    finally:
        await loop.leave()
