"""Both gRPC transports behave the same for clients."""

from __future__ import annotations

import asyncio
import base64
import gc
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any
from unittest.mock import patch
from urllib.parse import unquote

import grpc
import pytest
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest

from ringward.api.context import ApiContext
from ringward.api.errors import message_of, rich_status
from ringward.api.grpc_host import CALLS_PER_CONNECTION, GrpcHost
from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.services import Rpc, Services, StreamEndpoint, UnaryEndpoint
from ringward.api.settings import LimitSettings
from ringward.api.streams import Responses
from ringward.auth.roles import REQUIREMENTS, Requirement
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded, PermissionDenied, Unavailable
from ringward.node.settings import GrpcTransport, NodeSettings
from ringward.node.transports import Transports
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support import http2
from tests.support.eventually import eventually
from tests.support.http2 import Answer, Kind, connected
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.both_transports

LIST = "/base.v1.Tenancy/List"
STREAM = "/base.v1.Permission/LookupEntityStream"
HEALTH = "/grpc.health.v1.Health/Check"
WATCH_HEALTH = "/grpc.health.v1.Health/Watch"
REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
LARGE_BYTES = 6 * 2**20
MAX_BYTES = 100_000

Answering = Callable[[Message], Awaitable[Message]]
Streaming = Callable[[Message], Responses]


async def nothing(_: Message) -> Message:
    return pb.TenantListResponse()


async def endless(_: Message) -> Responses:
    while True:
        yield pb.PermissionLookupEntityStreamResponse(entity_id="x" * 30_000)


@asynccontextmanager
async def serving(
    transport: GrpcTransport,
    answer: Answering = nothing,
    stream: Streaming = endless,
    admission: AdmissionControl | None = None,
) -> AsyncIterator[GrpcHost]:
    """A listener with one call and one stream, which takes any message for a request."""

    async def ping() -> None: ...

    listing = Rpc.of(pb.DESCRIPTOR.services_by_name["Tenancy"].methods_by_name["List"])
    descriptor = pb.DESCRIPTOR.services_by_name["Permission"].methods_by_name["LookupEntityStream"]
    streaming = Rpc(STREAM, descriptor, pb.TenantListRequest)  # which an empty message is
    with patch.dict(REQUIREMENTS, {STREAM: Requirement(None, tenant_field="")}):  # that message names no tenant
        endpoints = (UnaryEndpoint(listing, answer), StreamEndpoint(streaming, stream))
    services = Services({endpoint.rpc.name: endpoint for endpoint in endpoints})
    settings = NodeSettings(
        host="127.0.0.1", grpc_port=0, grpc_transport=transport, max_message_bytes=MAX_BYTES, grace_s=0.1
    )
    host = Transports(settings.grpc_transport).clients(
        settings, ApiContext(services, Health(ping), admission or AdmissionControl()), None
    )
    await host.start()
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield host
    finally:
        await host.stop(0.1)


def open_channel(host: GrpcHost, **options: int) -> grpc.aio.Channel:
    """A channel with a connection of its own, that takes messages of any size."""
    named = {"max_receive_message_length": -1, "use_local_subchannel_pool": 1, "enable_retries": 0, **options}
    return grpc.aio.insecure_channel(host.address, [(f"grpc.{name}", value) for name, value in named.items()])


async def answered(host: GrpcHost, *parts: bytes) -> Answer:
    """What a server says to the first stream of a new connection."""
    async with connected(host.address) as wire:
        await wire.send(http2.opened(), *parts)
        return await wire.answer(1)


# --- requests ---


@pytest.mark.parametrize("compression", [grpc.Compression.Gzip, grpc.Compression.Deflate], ids=["gzip", "deflate"])
async def test_compressed_requests_are_read(transport: GrpcTransport, compression: grpc.Compression) -> None:
    asked = []

    async def note(request: Message) -> Message:
        asked.append(request)
        return pb.TenantListResponse()

    async with serving(transport, note) as host, open_channel(host) as channel:
        requests = [pb.TenantListRequest(page_size=7), pb.TenantListRequest(continuous_token="x" * 10_000)]
        for request in requests:
            await ask(channel, LIST, request, compression=compression)
    assert asked == requests


async def ask(channel: grpc.aio.Channel, method: str, request: Message, **options: Any) -> bytes:
    call: Any = channel.unary_unary(method)
    return bytes(await call(request.SerializeToString(), **options))


@pytest.mark.native
async def test_transport_refusals_are_counted() -> None:
    async with serving(GrpcTransport.NATIVE) as host:
        assert set(host.refused.values()) == {0}
        not_post = [(b":method", b"GET"), *http2.request(LIST)[1:]]
        await answered(host, http2.head(1, not_post, ends=True))
        await answered(host, http2.call(1, "/nobody/Knows", b""))
        await answered(
            host, http2.head(1, http2.request(LIST)), http2.data(1, b"\0" + (MAX_BYTES + 1).to_bytes(4, "big"))
        )
        await answered(host, http2.call(1, LIST, b"", (b"grpc-timeout", b"soon")))
        await answered(host, http2.call(1, LIST, b""))
        counted = {reason: count for reason, count in host.refused.items() if count}
        assert counted == {"not_grpc": 1, "unimplemented": 1, "too_large": 1, "malformed": 1}


@pytest.mark.slow
async def test_unknown_compression_is_refused(transport: GrpcTransport) -> None:
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, LIST, b"", (b"grpc-encoding", b"br")))
        code = grpc.StatusCode.UNIMPLEMENTED if transport is GrpcTransport.NATIVE else grpc.StatusCode.INTERNAL
        assert answer.code == code.value[0]


@pytest.mark.parametrize("text", [b"", b"abc", b"5", b"-1S", b"1s", b"1.5S"])
async def test_malformed_deadline_is_an_error(transport: GrpcTransport, text: bytes) -> None:
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, LIST, b"", (b"grpc-timeout", text)))
        assert answer.code == grpc.StatusCode.INTERNAL.value[0]
        assert "grpc-timeout" in answer.fields["grpc-message"]


@pytest.mark.parametrize("text", [b"99999999H", b"10S", b"99999999m", b"9999999u"])
async def test_deadlines_in_any_unit_are_enforced(transport: GrpcTransport, text: bytes) -> None:
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, LIST, b"", (b"grpc-timeout", text)))
        assert answer.code == 0


@pytest.mark.parametrize("method", [HEALTH, REFLECTION])
async def test_malformed_health_and_reflection_requests_are_client_errors(
    transport: GrpcTransport, method: str
) -> None:
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, method, b"\xff\xff"))
        assert answer.code == grpc.StatusCode.INVALID_ARGUMENT.value[0]


async def test_metadata_beyond_the_bound_is_refused(transport: GrpcTransport) -> None:
    async with serving(transport) as host, open_channel(host) as channel:
        await ask(channel, LIST, pb.TenantListRequest(), metadata=(("x", "y" * 20_000),))
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await ask(channel, LIST, pb.TenantListRequest(), metadata=(("x", "y" * 40_000),))
        assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        await ask(channel, LIST, pb.TenantListRequest())


async def test_a_message_over_the_limit_is_refused_before_it_has_come(transport: GrpcTransport) -> None:
    async with serving(transport) as host:
        start = (MAX_BYTES + 1).to_bytes(4, "big")
        answer = await answered(host, http2.head(1, http2.request(LIST)), http2.data(1, b"\0" + start, ends=False))
        assert answer.code == grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]
        assert f"({MAX_BYTES + 1} vs. {MAX_BYTES})" in answer.fields["grpc-message"]


# --- answers ---


async def test_refusal_has_all_its_details(transport: GrpcTransport) -> None:
    error = InvalidRequest("é: 100 % \N{SNOWMAN}\n and\ta line")

    async def refuse(_: Message) -> Message:
        raise error

    async def refuse_later(_: Message) -> Responses:
        yield pb.PermissionLookupEntityStreamResponse(entity_id="1")
        raise error

    async with serving(transport, refuse, refuse_later) as host, open_channel(host) as channel:
        unary: Any = channel.unary_unary(LIST)
        stream: Any = channel.unary_stream(STREAM)
        for call in (unary(b""), stream(b"")):
            with pytest.raises(grpc.aio.AioRpcError) as told:
                async for _ in call if hasattr(call, "__aiter__") else once(call):
                    pass
            assert (told.value.code(), told.value.details()) == (grpc.StatusCode.INVALID_ARGUMENT, message_of(error))
            trailers: Any = told.value.trailing_metadata()
            assert dict(trailers)["grpc-status-details-bin"] == rich_status(error).SerializeToString()


def header_bytes(answer: Answer) -> int:
    """The size of all headers as nginx counts it, whose default buffer has 4 KiB."""
    return sum(len(name) + len(value) for name, value in answer.fields.items())


async def refused_with(transport: GrpcTransport, error: AuthzError) -> Answer:
    async def refuse(_: Message) -> Message:
        raise error

    async with serving(transport, refuse) as host:
        return await answered(host, http2.call(1, LIST, b""))


@pytest.mark.parametrize("character", ["x", "%", "\N{GRINNING FACE}"], ids=["letter", "percent", "emoji"])
@pytest.mark.parametrize(
    "error_of",
    [
        InvalidRequest,
        partial(LimitExceeded, retry_after_s=1.5),
        partial(PermissionDenied, tenants=tuple(f"{number}{'t' * 127}*" for number in range(10))),
    ],
    ids=["invalid", "limit", "denied"],
)
async def test_a_long_error_fits_into_4_kib_and_keeps_its_start_and_end(
    transport: GrpcTransport, error_of: Callable[[str], AuthzError], character: str
) -> None:
    answer = await refused_with(transport, error_of(f"there is no version {character * 5_000}; leave it out"))
    assert header_bytes(answer) <= 4_096
    status, info = Status.FromString(base64.b64decode(answer.fields["grpc-status-details-bin"] + "==")), ErrorInfo()
    assert status.details[0].Unpack(info)
    # gRPC's libraries refuse details whose message differs from that of the call.
    assert unquote(answer.fields["grpc-message"]) == status.message == info.metadata["explanation"]
    assert status.message.startswith(f"there is no version {character}")
    assert status.message.endswith(f"{character}; leave it out")


async def test_a_plain_error_of_1000_characters_is_sent_whole(transport: GrpcTransport) -> None:
    """Clients read the token at the end of this error, and a busy database has long tokens."""
    text = "the node is stopping; go on from the snap token ".ljust(1_000, "A")
    assert (await refused_with(transport, Unavailable(text))).fields["grpc-message"] == text


@pytest.mark.parametrize("name", [b"grpc-timeout", b"grpc-encoding"])
async def test_an_error_about_a_long_header_fits_into_4_kib(transport: GrpcTransport, name: bytes) -> None:
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, LIST, b"", (name, b"%" * 10_000)))
    assert answer.code != 0
    assert header_bytes(answer) <= 4_096


async def once(call: Any) -> AsyncIterator[bytes]:
    yield await call


async def test_messages_of_any_size_are_answered(transport: GrpcTransport) -> None:
    async def large(_: Message) -> Message:
        return pb.TenantListResponse(continuous_token="x" * LARGE_BYTES)

    async def large_ones(_: Message) -> Responses:
        for _number in range(3):
            yield pb.PermissionLookupEntityStreamResponse(entity_id="x" * LARGE_BYTES)

    async with serving(transport, large, large_ones) as host, open_channel(host) as channel:
        assert len(await ask(channel, LIST, pb.TenantListRequest())) > LARGE_BYTES
        stream: Any = channel.unary_stream(STREAM)
        assert [len(raw) > LARGE_BYTES async for raw in stream(b"")] == [True] * 3


# --- streams and connections ---


@pytest.mark.slow
async def test_slow_reader_applies_backpressure(transport: GrpcTransport) -> None:
    poured = 0

    async def pour(_: Message) -> Responses:
        nonlocal poured
        async for response in endless(_):
            poured += 1
            yield response

    async with serving(transport, stream=pour) as host, connected(host.address) as wire:
        await wire.send(http2.opened(), http2.call(1, STREAM, b""))
        await eventually(lambda: stays(lambda: poured))
        assert 0 < poured < 20  # of 30 kB: the client's window of 64 kB, and as much again
        before = poured
        grown = (100_000).to_bytes(4, "big")
        await wire.send(*(http2.frame(Kind.WINDOW_UPDATE, 0, stream, grown) for stream in (0, 1)))
        await eventually(lambda: stays(lambda: poured if poured >= before + 2 else 0))
        assert before + 2 <= poured <= before + 5


async def stays(count: Callable[[], int]) -> bool:
    """Whether a count that has begun stays for a while as it is."""
    before = count()
    await asyncio.sleep(0.1)
    return before == count() > 0


@pytest.mark.extended
async def test_a_burst_that_arrives_while_the_node_is_busy_loses_no_call(transport: GrpcTransport) -> None:
    async def answer(_: Message) -> Message:
        return pb.TenantListResponse()

    numbers = range(1, 1400, 2)
    async with serving(transport, answer) as host, connected(host.address) as one, connected(host.address) as other:
        for wire in (one, other):
            await wire.send(http2.opened(), *(http2.call(number, LIST, b"") for number in numbers))
        time.sleep(0.5)  # noqa: ASYNC251 - the node shares this loop
        assert {(await wire.answer(number)).code for wire in (one, other) for number in numbers} == {0}


@pytest.mark.slow
async def test_concurrent_calls_of_a_connection_are_limited(transport: GrpcTransport) -> None:
    begun = 0
    may_answer = asyncio.Event()

    async def wait(_: Message) -> Message:
        nonlocal begun
        begun += 1
        await may_answer.wait()
        return pb.TenantListResponse()

    async with serving(transport, wait) as host, connected(host.address) as wire:
        numbers = range(1, 2 * (CALLS_PER_CONNECTION + 10), 2)
        await wire.send(http2.opened(), *(http2.call(number, LIST, b"") for number in numbers))
        await eventually(lambda: stays(lambda: begun if begun >= CALLS_PER_CONNECTION else 0))
        assert begun == CALLS_PER_CONNECTION
        refused = [await wire.answer(number) for number in numbers[CALLS_PER_CONNECTION:]]
        refused_stream, enhance_your_calm = 7, 11
        code = refused_stream if transport is GrpcTransport.NATIVE else enhance_your_calm
        assert {answer.reset for answer in refused} == {code}
        may_answer.set()
        assert [(await wire.answer(number)).code for number in numbers[:CALLS_PER_CONNECTION]] == [0] * begun


async def test_calls_cancelled_before_they_were_seen_harm_no_others(transport: GrpcTransport) -> None:
    async with serving(transport) as host, connected(host.address) as wire:
        cancelled = (http2.call(number, LIST, b"") + http2.reset(number) for number in range(1, 801, 2))
        await wire.send(http2.opened(), *cancelled, http2.call(801, LIST, b""))
        assert (await wire.answer(801)).code == 0


# --- one client and the others ---


@pytest.mark.parametrize("method", [HEALTH, WATCH_HEALTH, REFLECTION])
async def test_unauthenticated_services_accept_only_small_requests(transport: GrpcTransport, method: str) -> None:
    request = HealthCheckRequest(service="x" * 5_000).SerializeToString()
    async with serving(transport) as host:
        answer = await answered(host, http2.call(1, method, request))
        assert answer.code == grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]


@pytest.mark.parametrize("method", [LIST, STREAM])
async def test_call_awaiting_an_externally_cancelled_future_gets_a_status(
    transport: GrpcTransport, method: str
) -> None:
    async def wait_in_vain(_: Message) -> Message:
        shared: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        shared.cancel()
        return await shared

    async def answer_in_vain(_: Message) -> Responses:
        yield await wait_in_vain(_)

    async with serving(transport, wait_in_vain, answer_in_vain) as host:
        assert (await answered(host, http2.call(1, method, b""))).code == grpc.StatusCode.UNAVAILABLE.value[0]


async def test_open_reflection_streams_use_no_call_places(transport: GrpcTransport) -> None:
    admission = AdmissionControl(limits=LimitSettings(calls_at_once=1))
    async with serving(transport, admission=admission) as host, open_channel(host) as channel:
        streams = [await reflecting(channel) for _ in range(2)]
        assert await ask(channel, LIST, pb.TenantListRequest()) == b""
        for stream in streams:
            stream.cancel()


async def reflecting(channel: grpc.aio.Channel) -> Any:
    """An open stream that has answered one request."""
    call: Any = channel.stream_stream(REFLECTION)
    stream = call()
    await stream.write(ServerReflectionRequest(list_services="").SerializeToString())
    await stream.read()
    return stream


async def test_idle_reflection_stream_times_out(transport: GrpcTransport, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.api.reflection.IDLE_S", 0.05)
    async with serving(transport) as host, open_channel(host) as channel:
        assert await (await reflecting(channel)).code() is grpc.StatusCode.OK


async def test_one_client_cannot_use_up_the_streams_of_others(
    transport: GrpcTransport, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ringward.api.grpc_host.MAX_WAITING_STREAMS", 3)
    async with serving(transport) as host, connected(host.address) as greedy, connected(host.address) as modest:
        await greedy.send(http2.opened(), *(http2.call(stream, WATCH_HEALTH, b"") for stream in (1, 3, 5, 7)))
        assert (await greedy.answer(7)).code == grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]
        await modest.send(http2.opened(), http2.call(1, WATCH_HEALTH, b""))
        while (await modest.take()).kind != Kind.DATA:
            pass


async def test_idle_streams_do_not_delay_shutdown(transport: GrpcTransport) -> None:
    async with serving(transport) as host, open_channel(host) as channel:
        watch: Any = channel.unary_stream(WATCH_HEALTH)
        watching = watch(b"")
        await watching.read()
        idle = await reflecting(channel)
        async with asyncio.timeout(PATIENCE_S / 2):
            await host.stop(PATIENCE_S)
        for stream in (watching, idle):
            assert await stream.code() is grpc.StatusCode.UNAVAILABLE


@pytest.mark.parametrize("method", [LIST, STREAM])
async def test_cancelled_call_is_freed_without_the_garbage_collector(transport: GrpcTransport, method: str) -> None:
    begun: asyncio.Future[weakref.ref[Any]] = asyncio.get_running_loop().create_future()

    async def wait(_: Message) -> Message:
        begun.set_result(weakref.ref(asyncio.current_task()))
        return await asyncio.get_running_loop().create_future()  # type: ignore[no-any-return]

    async def answer_once(_: Message) -> Responses:
        yield pb.PermissionLookupEntityStreamResponse(entity_id="1")
        yield await wait(_)

    async with serving(transport, wait, answer_once) as host, open_channel(host) as channel:
        ask_for: Any = channel.unary_stream(method)
        call = ask_for(b"")
        task = await begun

        async def is_freed() -> bool:
            return task() is None

        gc.disable()
        try:
            call.cancel()
            await eventually(is_freed)
        finally:
            gc.enable()


@pytest.mark.native
async def test_a_call_that_failed_is_freed_without_the_garbage_collector() -> None:
    raised: list[weakref.ref[InvalidRequest]] = []

    async def refuse(_: Message) -> Message:
        raised.append(weakref.ref(error := InvalidRequest("no")))
        try:
            raise error
        finally:
            del error

    async def is_freed() -> bool:
        return raised[0]() is None  # and so are the frames it has passed, with what they hold

    # grpcio keeps what its calls are aborted with.
    async with serving(GrpcTransport.NATIVE, refuse) as host, open_channel(host) as channel:
        gc.disable()
        try:
            with pytest.raises(grpc.aio.AioRpcError):
                await ask(channel, LIST, pb.TenantListRequest())
            await eventually(is_freed)
        finally:
            gc.enable()


# --- the end ---


async def is_refused(address: str) -> bool:
    try:
        async with connected(address):
            return False
    except ConnectionError as error:
        return isinstance(error, ConnectionRefusedError)


async def test_stopping_server_finishes_running_calls_and_rejects_new_ones(transport: GrpcTransport) -> None:
    begun, may_answer = asyncio.Event(), asyncio.Event()

    async def wait(_: Message) -> Message:
        begun.set()
        await may_answer.wait()
        return pb.TenantListResponse()

    async with serving(transport, wait) as host, open_channel(host) as channel, connected(host.address) as idle:
        await idle.send(http2.opened())
        await idle.until_settled()
        running = asyncio.ensure_future(ask(channel, LIST, pb.TenantListRequest()))
        await begun.wait()
        stopping = asyncio.ensure_future(host.stop(PATIENCE_S))
        assert 0 in await idle.until_closed()
        await eventually(lambda: is_refused(host.address))  # grpcio may close its port just after its connections
        await channel.wait_for_state_change(grpc.ChannelConnectivity.READY)  # until it hears, it may still be answered
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await ask(channel, LIST, pb.TenantListRequest())
        assert refused.value.code() is grpc.StatusCode.UNAVAILABLE
        may_answer.set()
        assert await running == b""
        await stopping


async def test_call_that_outlasts_the_grace_gets_a_status(transport: GrpcTransport) -> None:
    begun = asyncio.Event()

    async def wait(_: Message) -> Message:
        begun.set()
        await asyncio.Event().wait()
        return pb.TenantListResponse()

    async with serving(transport, wait) as host, open_channel(host) as channel:
        running = asyncio.ensure_future(ask(channel, LIST, pb.TenantListRequest()))
        await begun.wait()
        await host.stop(0.05)
        with pytest.raises(grpc.aio.AioRpcError) as ended:
            await running
        assert ended.value.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)


@pytest.mark.slow
@pytest.mark.alone
async def test_stalled_client_delays_shutdown_by_the_grace_at_most(
    transport: GrpcTransport,
) -> None:
    begun, ended = asyncio.Event(), asyncio.Event()

    async def pour(_: Message) -> Responses:
        begun.set()
        try:
            async for response in endless(_):
                yield response
        finally:
            ended.set()

    async with serving(transport, stream=pour) as host, connected(host.address) as wire:
        await wire.send(http2.opened(initial_window_size=0), http2.call(1, STREAM, b""))
        await begun.wait()
        async with asyncio.timeout(5):
            await host.stop(0.1)
            await ended.wait()


async def test_only_the_native_transport_refuses_an_invalid_authority(transport: GrpcTransport) -> None:
    """As C-core's client makes one of a target that lists addresses; its HTTP/2 library refuses it."""
    options = [("grpc.default_authority", "127.0.0.1:1,127.0.0.1:2")]
    async with serving(transport) as host, grpc.aio.insecure_channel(host.address, options) as channel:
        ask: Any = channel.unary_unary(LIST)
        call = ask(b"")
        code = await call.code()
    assert code is (grpc.StatusCode.OK if transport is GrpcTransport.GRPCIO else grpc.StatusCode.INTERNAL)
