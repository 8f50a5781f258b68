"""Serves the contract's RPCs as endpoints: each validates a request, checks the caller's tenant, and calls a handler.

Endpoints are made from the descriptors, so that what is served is what the contract says. Every transport goes through
``UnaryEndpoint.answer`` or ``StreamEndpoint.send_all``, or gives them bytes. Handlers are the methods of the classes in
``api/rpc/``, or their attributes.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, aclosing, nullcontext
from dataclasses import dataclass
from typing import Any, Protocol, cast

from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from ringward.api.acknowledgement import WaitOnError, stream_with_wait, unary_with_wait
from ringward.api.limits.background import BackgroundCalls
from ringward.api.observation.traces import describe
from ringward.api.request_cache import MAX_CACHED_REQUEST_BYTES, RequestCache
from ringward.api.streams import Responses, ResponseStream, StreamStalled, send_all
from ringward.api.validation import check_fields
from ringward.auth.roles import tenant_field_of
from ringward.cluster.tenants import CommitWait
from ringward.model.current_call import current_call
from ringward.model.errors import (
    AuthzError,
    Conflict,
    FailedPrecondition,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    SnapshotExpired,
    Unauthenticated,
)
from ringward.proto.served import SERVICE_FILES
from ringward.telemetry.spans import current_span

MAX_INLINE_PARSE_BYTES = 16 * 1024  # parsed on the event loop, in five milliseconds at most
_VERBS_OF_WRITES = ("Write", "PartialWrite", "Delete", "Run", "Create", "Apply", "Add", "Import", "Erase")
_QUESTION_SERVICES = ("Permission", "Checks", "Lookup")
_NO_WAIT = nullcontext()

Form = Callable[[Any], Any]
"""Converts a message to the argument of a handler, or raises InvalidRequest.

The handler must not change that argument, since it may be cached.
"""


@dataclass(frozen=True, slots=True)
class Rpc:
    """One RPC of the contract.

    Attributes:
        name: The full gRPC name, such as ``/base.v1.Permission/Check``.
    """

    name: str
    descriptor: MethodDescriptor
    request_type: type[Message]

    @classmethod
    def of(cls, method: MethodDescriptor) -> Rpc:
        """Return the RPC of a method descriptor."""
        return cls(f"/{method.containing_service.full_name}/{method.name}", method, GetMessageClass(method.input_type))

    @property
    def writes(self) -> bool:
        """Whether a request changes what is stored."""
        return self.descriptor.name.startswith(_VERBS_OF_WRITES)

    @property
    def acknowledges(self) -> bool:
        """Whether an answer can tell its caller that a change has happened, and so must wait out the read lease."""
        # A plan can say that nothing is left to undo, or to delete.
        return self.writes or self.name in {"/ringward.v1.Undo/Plan", "/ringward.v1.Cascade/Plan"}

    @property
    def revealing_errors(self) -> tuple[type[AuthzError], ...]:
        """The errors that can tell their caller that a change has happened, and so must wait out the read lease."""
        if self.acknowledges:
            # InvalidRequest is one, since the stored schema decides what is valid.
            return (Conflict, FailedPrecondition, InvalidRequest, NotFound)
        # For a check or lookup, a missing schema is an answer like a denial, and must not wait for a lost database.
        if self.descriptor.containing_service.name in _QUESTION_SERVICES:
            return (SnapshotExpired,)
        return (NotFound, SnapshotExpired)

    def parse(self, raw: bytes) -> Message:
        """Parse a serialized request.

        Raises InvalidRequest if the bytes are not such a message.
        """
        try:
            return self.request_type.FromString(raw)
        except DecodeError as error:
            name = self.request_type.DESCRIPTOR.full_name
            raise InvalidRequest(f"the body is not a {name} message") from error


class _HandlerWithForm(Protocol):
    form: Form


def takes[F: Callable[..., Any]](form: Form) -> Callable[[F], F]:
    """Return a decorator which declares that a handler takes the result of ``form`` instead of the message."""

    def marked(handler: F) -> F:
        cast("_HandlerWithForm", handler).form = form
        return handler

    return marked


ParsedRequest = tuple[str | None, Any]
"""A valid request: its tenant, or None if the RPC names none, and what its handler takes."""


class RequestReader:
    """Parses and validates the requests of one RPC.

    Results are cached for handlers that declare a conversion.
    """

    def __init__(self, rpc: Rpc, handler: Callable[..., object]) -> None:
        self.parse = rpc.parse
        self._tenant_field = tenant_field_of(rpc.name)
        self._form: Form | None = getattr(handler, "form", None)
        self._cache = RequestCache(self._read)

    def of_bytes(self, raw: bytes, parsed: Message | None = None) -> ParsedRequest:
        """Parse and validate a serialized request.

        Raises InvalidRequest if it is not valid.

        Args:
            parsed: The result of ``parse``, if the caller has it already.
        """
        if self._form is None or len(raw) > MAX_CACHED_REQUEST_BYTES:
            return self._read(raw, parsed)
        return self._cache.read(raw, raw, parsed)

    def of_message(self, message: Message) -> ParsedRequest:
        """Validate a parsed request, and convert it for the handler.

        Raises InvalidRequest if it is not valid.
        """
        check_fields(message)
        tenant = getattr(message, self._tenant_field) if self._tenant_field else None
        return tenant, message if self._form is None else self._form(message)

    def _read(self, raw: bytes, parsed: Message | None) -> ParsedRequest:
        return self.of_message(parsed or self.parse(raw))


async def parsed_off_loop[T, R](given: T, form: Callable[[T], R], size_bytes: int) -> R:
    """Apply ``form`` to a request or a part of one, on a thread if it is large."""
    return form(given) if size_bytes <= MAX_INLINE_PARSE_BYTES else await asyncio.to_thread(form, given)


class UnaryEndpoint:
    """An RPC with one response.

    Args:
        handler: Takes the message, or the result of its declared conversion (``takes``).
    """

    def __init__(
        self,
        rpc: Rpc,
        handler: Callable[[Any], Awaitable[Message]],
        *,
        on_error: AbstractAsyncContextManager[None] = _NO_WAIT,
    ) -> None:
        self.rpc = rpc
        self.handler = handler
        self._on_error = on_error
        self.reader = RequestReader(rpc, handler)

    async def answer(self, request: Message) -> Message:
        """Validate a request, and return the handler's response.

        Raises AuthzError; any other exception but cancellation is a bug.
        """
        return await self._handle(await parsed_off_loop(request, self.reader.of_message, request.ByteSize()))

    async def answer_bytes(self, raw: bytes) -> Message:
        """Answer a serialized request, like ``answer``."""
        return await self._handle(await parsed_off_loop(raw, self.reader.of_bytes, len(raw)))

    async def _handle(self, request: ParsedRequest) -> Message:
        argument = _accept(request)
        async with self._on_error:
            return await self.handler(argument)


class StreamEndpoint:
    """An RPC with a stream of responses; the handler is an asynchronous generator, as ``api.streams`` describes."""

    def __init__(
        self, rpc: Rpc, handler: Callable[[Any], Responses], *, on_error: AbstractAsyncContextManager[None] = _NO_WAIT
    ) -> None:
        self.rpc = rpc
        self.handler = handler
        self._on_error = on_error
        self._reader = RequestReader(rpc, handler)

    async def send_all(self, request: Message, stream: ResponseStream) -> None:
        """Validate a request, then send all responses.

        Raises as ``UnaryEndpoint.answer`` and ``streams.send_all``.
        """
        argument = _accept(await parsed_off_loop(request, self._reader.of_message, request.ByteSize()))
        async with self._on_error, aclosing(self.handler(argument)) as responses:
            try:
                await send_all(responses, stream)
            except (Unauthenticated, StreamStalled) as error:
                # Both arise only while a response is sent, and a write commits before its first response.
                if not self.rpc.writes:
                    raise
                raise OutcomeUnknown(f"the change was committed, but its answer was cut off: {error}") from error


def _accept(request: ParsedRequest) -> Any:
    """Check that the caller may use the request's tenant, and return the handler's argument.

    Raises PermissionDenied if not.
    """
    tenant, argument = request
    if (span := current_span()) is not None:
        describe(span, argument)
    call = current_call()
    call.tenant = tenant or ""
    if tenant is not None:
        call.caller.require_tenant(tenant)
    return argument


Endpoint = UnaryEndpoint | StreamEndpoint


@dataclass(frozen=True, slots=True)
class Services:
    """Every endpoint that is served, by the full name of its RPC."""

    endpoints: Mapping[str, Endpoint]

    @classmethod
    def of(cls, handlers: Mapping[str, object], commit_wait: CommitWait, background: BackgroundCalls) -> Services:
        """Build the endpoints from handler objects, given by service name.

        An RPC without a handler is not served.
        """
        described = {name: service for file in SERVICE_FILES for name, service in file.services_by_name.items()}
        endpoints = (
            each
            for name, service in handlers.items()
            for each in endpoints_of(described[name], service, commit_wait=commit_wait, background=background)
        )
        return cls({endpoint.rpc.name: endpoint for endpoint in endpoints})

    @property
    def names(self) -> tuple[str, ...]:
        """The full names of the services, in order, without repetition."""
        return tuple(dict.fromkeys(name.split("/")[1] for name in self.endpoints))

    async def answer(self, name: str, request: Message) -> Message:
        """Answer one request of a unary RPC inside this process, as a transport would."""
        endpoint = self.endpoints[name]
        assert isinstance(endpoint, UnaryEndpoint), f"{name} streams"
        return await endpoint.answer(request)


def endpoints_of(
    service: ServiceDescriptor, handlers: object, *, commit_wait: CommitWait, background: BackgroundCalls
) -> Iterator[Endpoint]:
    """Yield the endpoints of one service; each RPC is handled by the attribute with its name in snake case."""
    for method in service.methods:
        name = _handler_name(method)
        handler = getattr(handlers, name, None)
        if handler is None:
            continue
        rpc = Rpc.of(method)
        on_error = WaitOnError(commit_wait, rpc.revealing_errors)
        if method.server_streaming:
            if rpc.acknowledges:
                handler = stream_with_wait(handler, commit_wait)
            yield StreamEndpoint(rpc, handler, on_error=on_error)
        else:
            # Checks and lookups are never background work. Pace inside the wait for the lease, which needs no permit.
            if service.name not in _QUESTION_SERVICES:
                handler = background.paced(handler, writes=rpc.writes)
            if rpc.acknowledges:
                handler = unary_with_wait(handler, commit_wait)
            yield UnaryEndpoint(rpc, handler, on_error=on_error)


def _handler_name(method: MethodDescriptor) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", method.name).lower()
