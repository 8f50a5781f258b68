"""Answers RPCs called over HTTP: admits the call, reads its JSON, and limits its time."""

from __future__ import annotations

import asyncio
import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from google.api import annotations_pb2
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from grpc import StatusCode

from ringward.api.errors import code_of
from ringward.api.limits.admission import AdmissionControl, CallOrigin
from ringward.api.limits.request_memory import Reservation
from ringward.api.limits.send_budget import LargeResponse
from ringward.api.limits.time_limits import TimeLimits
from ringward.api.observation.observation import EdgeTransport, Observation
from ringward.api.rest.empty_lists import refuse_empty_lists
from ringward.api.rest.exchange import ErrorResponse, Exchange, PathFields
from ringward.api.rest.field_policy import FieldPolicy, warn_of_head
from ringward.api.rest.json_form import from_json, to_json
from ringward.api.rest.long_lines import LongLines, line_of
from ringward.api.services import Rpc, StreamEndpoint, UnaryEndpoint
from ringward.transport.calls import Metadata
from ringward.transport.http.request import ClientLeft

_MAX_INLINE_BYTES = 16 * 1024
_PLAIN_PATH = re.compile(r"(/(\w[\w-]*|\{\w+\}))+")


class HttpCall(ABC):
    """Serves the calls of a route with one response, each in a task.

    Args:
        name: The route's key in the table of roles.
    """

    def __init__(self, name: str, context: HttpCallContext, observation: Observation) -> None:
        self._name = name
        self._context = context
        self._observed = observation.of(EdgeTransport.HTTP, name)

    async def __call__(self, exchange: Exchange) -> None:
        """Answer one request."""
        with self._observed(exchange.request) as record:
            try:
                body = await self._answer(exchange)
            except ClientLeft:
                record.failed(StatusCode.CANCELLED)
            except Exception as error:  # also bugs, which ErrorResponse.of logs
                exchange.refuse(error, self._name, record)
            else:
                exchange.respond(body, headers=record.response_headers)

    @abstractmethod
    async def _answer(self, exchange: Exchange) -> bytes:
        """Return the body of the response."""


class UnaryCall(HttpCall):
    """An RPC with one response."""

    def __init__(self, endpoint: UnaryEndpoint, context: HttpCallContext, observation: Observation) -> None:
        super().__init__(endpoint.rpc.name, context, observation)
        self._endpoint = endpoint

    async def _answer(self, exchange: Exchange) -> bytes:
        async with self._context.opened(exchange, self._endpoint.rpc) as request:
            response = await self._endpoint.answer(request)
            return await converted_off_loop(to_json, response, size_bytes=response.ByteSize())


class StreamCall:
    """An RPC with a stream of responses: a line of JSON for each, sent as soon as it is known.

    An error is the last line. If it is also the first, the response has the error's HTTP status.

    """

    def __init__(self, endpoint: StreamEndpoint, context: HttpCallContext, observation: Observation) -> None:
        self._endpoint = endpoint
        self._context = context
        self._observed = observation.of(EdgeTransport.HTTP, endpoint.rpc.name)

    async def __call__(self, exchange: Exchange) -> None:
        """Answer one request."""
        with self._observed(exchange.request) as record:
            try:
                await self._answer(exchange)
            except ClientLeft:
                record.failed(StatusCode.CANCELLED)
                return
            except Exception as error:  # also bugs, which ErrorResponse.of logs
                refusal = ErrorResponse.of(error, self._endpoint.rpc.name)
                record.failed(code_of(error), error)
                exchange.begin(refusal.http_status, refusal.headers.items())
                await exchange.send_line(refusal.line)
            exchange.end()

    async def _answer(self, exchange: Exchange) -> None:
        async with self._context.opened(exchange, self._endpoint.rpc) as request:
            await self._endpoint.send_all(request, _Lines(exchange, self._context.long_lines))


class _Lines:
    """A ``ResponseStream`` that sends each message as a line of one HTTP response."""

    def __init__(self, exchange: Exchange, long_lines: LongLines) -> None:
        self._exchange = exchange
        self._long_lines = long_lines

    async def open(self, metadata: Metadata = ()) -> None:
        self._exchange.begin(headers=metadata)

    async def send(self, response: Message | LargeResponse) -> None:
        if isinstance(response, LargeResponse):
            await self._exchange.send_line(await self._long_lines.line_for(self._exchange.request, response))
        else:
            await self._exchange.send_line(await converted_off_loop(line_of, response, size_bytes=response.ByteSize()))


@dataclass(frozen=True, slots=True)
class HttpCallContext:
    """The objects that all calls of a listener share.

    Attributes:
        max_message_bytes: The limit on the size of a body.
    """

    admission: AdmissionControl
    limits: TimeLimits
    max_message_bytes: int
    long_lines: LongLines

    def opened(self, exchange: Exchange, rpc: Rpc) -> AbstractAsyncContextManager[Message]:
        """Return the ``admitted`` context for the request of an RPC."""
        parse = partial(parse_request, rpc, exchange.path_fields, query=exchange.request.query)
        return self.admitted(exchange, rpc.name, parse)

    @asynccontextmanager
    async def admitted[T](self, exchange: Exchange, name: str, parse: Callable[[bytes], T]) -> AsyncIterator[T]:
        """Admit a call, read and parse its body, and yield the request; the call lasts as long as the block.

        Raises the errors of admission before the body is read; InvalidRequest or LimitExceeded for a body or a header
        that cannot be read; and at any time ClientLeft, DeadlineExceeded, or Unavailable when the node stops.
        """
        call = CallOrigin(name, exchange.request.header("authorization"), exchange.tenant, exchange.timeout_s())
        async with self.limits.limited(call.left_s) as limit, self.admission.admitted(call):
            with Reservation(self.admission.memory) as reservation:
                body = await exchange.read_body(self.max_message_bytes, reservation)
                await reservation.wait_to_parse()
                request = await converted_off_loop(parse, body, size_bytes=len(body))
                # Free the body now: this frame lives as long as the call, which may be a stream.
                del body
                warn_of_head(name, exchange.request)
                # A disconnect before this point found no callback to call.
                if exchange.request.is_disconnected:
                    raise ClientLeft("before it was answered")
                exchange.request.on_disconnect = lambda: limit.cancel(ClientLeft("before it was answered"))
                try:
                    yield request
                finally:
                    exchange.request.on_disconnect = None


def parse_request(rpc: Rpc, fields: PathFields, body: bytes, *, query: bytes = b"") -> Message:
    """Parse a JSON body into a request, and add the fields of the path.

    Raises InvalidRequest, also if the body names another tenant than the path.
    """
    policy = FieldPolicy(rpc.descriptor.input_type, rpc.name, writes=rpc.writes)
    request = from_json(body, rpc.request_type, policy)
    policy.check_request(request, query)
    refuse_empty_lists(rpc.descriptor.input_type, body)
    for name, tenant in fields:
        policy.check_tenant(tenant, in_body=getattr(request, name))
        setattr(request, name, tenant)
    return request


async def converted_off_loop[T, R](convert: Callable[[T], R], value: T, *, size_bytes: int) -> R:
    """Apply a function to a value, on a thread if the value is large.

    JSON is read at some 3 MB/s and written at 8, so it would block the event loop for 15 ms per 100 kB.
    """
    if size_bytes <= _MAX_INLINE_BYTES:
        return convert(value)
    return await asyncio.to_thread(convert, value)


class Binding(NamedTuple):
    """One way to call an RPC over HTTP.

    Attributes:
        path: A template like ``/v1/tenants/{tenant_id}/watch``, with fields of the request in braces.
    """

    method: str
    path: str

    @classmethod
    def of(cls, rpc: MethodDescriptor) -> Binding:
        """Return the binding of an RPC.

        Raises NotImplementedError for a kind of binding that the contract does not use, rather than ignoring it.
        """
        rule = rpc.GetOptions().Extensions[annotations_pb2.http]
        method = rule.WhichOneof("pattern")
        path = getattr(rule, method) if method else ""
        if not _PLAIN_PATH.fullmatch(path) or rule.body not in {"", "*"} or rule.additional_bindings:
            raise NotImplementedError(f"{rpc.full_name}: binding {rule}")
        return cls(method.upper(), path)
