"""Serves the API over gRPC: each endpoint as a method, with health and reflection beside them.

Every call is observed, admitted and given its deadline here, and errors become statuses. This works the same on the
native transport and on grpcio.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

from google.protobuf.message import Message

from ringward.api.abandoned_calls import AbandonedCalls, NoteUnread
from ringward.api.checks.batched_call import CheckRoute
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.checks.grpc_checks import GrpcChecks, note_unread_message
from ringward.api.context import REFLECTION_SERVICES, ApiContext
from ringward.api.errors import fail_call
from ringward.api.ignored_input import warn_of_headers
from ringward.api.limits.admission import Admission, AdmissionControl, CallOrigin, tenant_in
from ringward.api.limits.request_memory import Reservation
from ringward.api.limits.send_budget import LargeResponse
from ringward.api.limits.time_limits import TimeLimits
from ringward.api.observation.observation import EdgeTransport, Observation
from ringward.api.parts import merged_parts
from ringward.api.reflection import Reflection
from ringward.api.services import StreamEndpoint, UnaryEndpoint
from ringward.api.tls import ListenerTls
from ringward.auth.roles import is_public
from ringward.model.current_call import current_call
from ringward.transport.addresses import local_address, wanted_address
from ringward.transport.calls import (
    SMALL_MESSAGE_BYTES,
    Handle,
    Method,
    MethodKind,
    ServerCall,
    Transport,
    TransportLimits,
)
from ringward.transport.fair_limit import FairLimit
from ringward.transport.health import CHECK_HEALTH, WATCH_HEALTH, HealthService

CALLS_PER_CONNECTION = 1_024
"""Concurrent calls; more wait at the client. This is the only bound on calls that are not admitted yet."""

MAX_WAITING_STREAMS = 10_000
"""The limit on open calls of health and reflection, which hold no slot of the usual concurrency limits."""

_METADATA_BYTES = 32 * 1024  # tokens of issuers that list a caller's groups are longer than gRPC's 8 KiB
_CONNECTIONS = 20_000

_PING_S = 60.0  # keepalive pings free the streams of a vanished client in a minute; TCP would take two hours
_PONG_S = 20.0


def client_bounds(max_message_bytes: int, *, age_s: float = math.inf, age_grace_s: float = math.inf) -> TransportLimits:
    """Return the limits for clients' connections and calls; see ``TransportLimits`` for the arguments."""
    return TransportLimits(
        message_bytes=max_message_bytes,
        metadata_bytes=_METADATA_BYTES,
        connections=_CONNECTIONS,
        calls_per_connection=CALLS_PER_CONNECTION,
        ping_s=_PING_S,
        pong_s=_PONG_S,
        age_s=age_s,
        age_grace_s=age_grace_s,
    )


class GrpcHost:
    """A listener for clients, encrypted if ``tls`` is given.

    ``address`` is known once it is started; port 0 picks a free one.
    """

    def __init__(
        self,
        context: ApiContext,
        transport: Transport,
        *,
        host: str,
        port: int,
        bounds: TransportLimits,
        tls: ListenerTls | None = None,
    ) -> None:
        self._context = context
        self._waiting = FairLimit(MAX_WAITING_STREAMS, "open streams of health and reflection")
        self._waiting_limits = TimeLimits()
        self._listener = transport.listener(tuple(self._methods()), bounds)
        if tls is not None:
            tls.subscribe(self._listener.use_certificates)
        self._host = host
        self._wanted_port = port
        self._port = 0

    def __repr__(self) -> str:
        return f"<GrpcHost {self.address} {self._listener}>"

    @property
    def address(self) -> str:
        """Where clients on this machine reach it, ``host:port``."""
        return local_address(self._host, self._port)

    @property
    def connections(self) -> int | None:
        """See ``Listener``."""
        return self._listener.connections

    @property
    def refused(self) -> Mapping[str, int]:
        """See ``Listener``."""
        return self._listener.refused

    async def start(self) -> None:
        """Start listening.

        Raises Unavailable, naming the address, if that is not possible.
        """
        self._port = await self._listener.listen(wanted_address(self._host, self._wanted_port))

    async def stop(self, grace_s: float) -> None:
        """Take no new calls, let running ones finish for ``grace_s`` seconds, then cancel the rest."""
        self._waiting_limits.end_all()
        await self._listener.close(grace_s)

    def _methods(self) -> Iterator[Method]:
        for endpoint in self._context.services.endpoints.values():
            name = endpoint.rpc.name
            if isinstance(endpoint, StreamEndpoint):
                handle = _streaming(endpoint, self._context.admission)
                method = Method(name, self._observed(name, handle), MethodKind.SERVER_STREAMING)
                yield replace(method, abandoned=self._abandoned_calls(name))
            elif endpoint.rpc.descriptor.client_streaming:
                handle = _in_parts(endpoint, self._context.admission)
                yield Method(name, self._observed(name, handle), MethodKind.BIDI_FROM_FIRST)
            else:
                yield self._unary_method(endpoint)
        health = HealthService(self._context.health.is_serving, self._context.names)
        public = (
            (CHECK_HEALTH, health.check, MethodKind.UNARY),
            (WATCH_HEALTH, health.watch, MethodKind.SERVER_STREAMING),
        )
        yield from (
            self._health_or_reflection_method(name, handle, kind) for name, handle, kind in public if is_public(name)
        )
        reflection = Reflection(self._context.names, self._context.admission)
        for service in REFLECTION_SERVICES:
            name = f"/{service}/ServerReflectionInfo"
            yield self._health_or_reflection_method(name, reflection.handler(name), MethodKind.BIDI_FROM_FIRST)

    def _unary_method(self, endpoint: UnaryEndpoint) -> Method:
        name = endpoint.rpc.name
        admission = self._context.admission
        observation = self._context.observation
        if not isinstance(endpoint.handler, CheckHandler):
            handler = UnaryHandler(endpoint, admission, observation)
            return Method(name, handler.handle, abandoned=self._abandoned_calls(name))
        route = CheckRoute(name, endpoint.handler, admission, observation.records_of(EdgeTransport.GRPC, name))
        note_unread = partial(note_unread_message, route, endpoint.reader) if endpoint.handler.slow else None
        return Method(
            name,
            UnaryHandler(endpoint, admission, observation, note_unread=note_unread).handle,
            batched=partial(GrpcChecks, route, endpoint.reader),
            abandoned=AbandonedCalls(route.records, note_unread),
        )

    def _health_or_reflection_method(self, name: str, handle: Handle, kind: MethodKind) -> Method:
        """Return a method of health or reflection.

        Their requests are small. Their calls wait most of the time, so they have a limit of their own, and end as soon
        as the node stops.
        """

        async def handle_limited(call: ServerCall) -> None:
            async with self._slot_for(call.peer):
                await handle(call)

        return Method(name, self._observed(name, handle_limited), kind, max_message_bytes=SMALL_MESSAGE_BYTES)

    @asynccontextmanager
    async def _slot_for(self, connection: str) -> AsyncIterator[None]:
        """Hold a slot for a call of health or reflection.

        Raises LimitExceeded if there are too many open calls, and Unavailable when the node stops.
        """
        with self._waiting.place(connection):
            async with self._waiting_limits.limited(None):
                yield

    def _observed(self, name: str, handle: Handle) -> Handle:
        observe = self._context.observation.of(EdgeTransport.GRPC, name)

        async def handle_observed(call: ServerCall) -> None:
            with observe(call) as record:
                try:
                    await handle(call)
                except Exception as error:
                    fail_call(name, call, record, error)

        return handle_observed

    def _abandoned_calls(self, name: str) -> AbandonedCalls:
        return AbandonedCalls(self._context.observation.records_of(EdgeTransport.GRPC, name))


class UnaryHandler:
    """Handles the calls of one RPC with one response.

    Args:
        note_unread: Given for checks, if slow ones are recorded; see ``note_unread_message``.
    """

    def __init__(
        self,
        endpoint: UnaryEndpoint,
        admission: AdmissionControl,
        observation: Observation,
        *,
        note_unread: NoteUnread | None = None,
    ) -> None:
        self._note_unread = note_unread
        self._rpc = endpoint.rpc.name
        self._observe = observation.of(EdgeTransport.GRPC, self._rpc)
        self._answer = endpoint.answer_bytes
        self._writes = endpoint.rpc.writes
        self._admission = admission

    async def handle(self, call: ServerCall) -> None:
        """Handle a call; only cancellation is raised."""
        with self._observe(call) as record:
            try:
                raw = call.take_message() or b""
                record.began_s -= call.waited_s()
                if self._note_unread is not None:
                    record.read_checks = partial(self._note_unread, call, raw)
                async with _admitted(self._rpc, self._admission, call, raw):
                    # Only for writes: listing the metadata would slow down checks and lookups.
                    if self._writes:
                        warn_of_headers(call.metadata())
                    with Reservation(self._admission.memory) as reservation:
                        await _reserve(raw, reservation)
                        response = await self._answer(raw)
                call.reply(response.SerializeToString(), record.response_headers)
            except Exception as error:
                fail_call(self._rpc, call, record, error)


def _admitted(rpc: str, admission: AdmissionControl, call: ServerCall, raw: bytes) -> Admission:
    origin = CallOrigin(rpc, call.header("authorization"), tenant_in(raw), call.time_left_s(), call.waited_s())
    return admission.admitted(origin)


async def _reserve(raw: bytes, reservation: Reservation) -> None:
    """Wait until there is memory to parse a request.

    Raises LimitExceeded if there is none.
    """
    reservation.receive(len(raw))
    await reservation.wait_to_parse()


def _in_parts(endpoint: UnaryEndpoint, admission: AdmissionControl) -> Handle:
    """Return the handler of an RPC whose request is a stream of parts."""

    async def handle(call: ServerCall) -> None:
        first = call.take_message() or b""
        async with _admitted(endpoint.rpc.name, admission, call, first):
            warn_of_headers(call.metadata())
            with Reservation(admission.memory) as reservation:
                limit = admission.memory.max_streamed
                request = await merged_parts(endpoint.rpc, first, call.next, reservation, max_bytes=limit)
                response = await endpoint.answer(request)
        await call.open(current_call().response_headers)
        await call.send(response.SerializeToString())

    return handle


def _streaming(endpoint: StreamEndpoint, admission: AdmissionControl) -> Handle:
    """Return the handler of a server-streaming RPC."""
    serialize = SharedSerializer()

    async def handle(call: ServerCall) -> None:
        raw = call.take_message() or b""
        async with _admitted(endpoint.rpc.name, admission, call, raw):
            with Reservation(admission.memory) as reservation:
                await _reserve(raw, reservation)
                request = endpoint.rpc.parse(raw)
                del raw  # a stream may last for days
                await endpoint.send_all(request, _GrpcResponses(call, serialize))

    return handle


class _GrpcResponses:
    """Implements ``ResponseStream``."""

    def __init__(self, call: ServerCall, serialize: SharedSerializer) -> None:
        self._call = call
        self._serialize = serialize
        self.open = call.open

    async def send(self, response: Message | LargeResponse) -> None:
        if isinstance(response, LargeResponse):
            await self._call.send(self._serialize.shared(response.hand_over()))
        else:
            await self._call.send(self._serialize(response))


class SharedSerializer:
    """Serializes a response only once when many streams send it one after another.

    A message of 1000 changes takes 0.2 ms, which with 1000 watchers would be a fifth of a second for each transaction.
    """

    def __init__(self) -> None:
        self._last: Message | None = None
        self._raw = self._last_large = b""

    def __call__(self, message: Message) -> bytes:
        """Return the serialized message."""
        if message is not self._last:
            self._raw = message.SerializeToString()
            self._last = message
        return self._raw

    def shared(self, raw: bytes) -> bytes:
        """Return one shared object for consecutive equal bytes, since grpcio keeps each until it is read."""
        if raw != self._last_large:
            self._last_large = raw
        return self._last_large
