"""The port between gRPC and what it carries: calls, methods, listeners and clients, whichever library is behind them.

A ``Transport`` listens for calls and makes them. ``transport/native.py`` does it on our own HTTP/2 thread and
``transport/grpcio.py`` on grpc.aio; clients' API and peers are served and called through this port alone.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Any, Protocol

from grpc import StatusCode

if TYPE_CHECKING:
    from ringward import _native as native

Metadata = Sequence[tuple[str, str]]

SMALL_MESSAGE_BYTES = 4 * 1024
"""The largest request of methods that anybody may call, or whose calls stay open: health and reflection."""


@dataclass(frozen=True, slots=True)
class TransportLimits:
    """Limits for connections and calls.

    connections: never more than three of four files this process may open, or stores and peers would find none left.
    ping_s, pong_s: how often a connection is pinged, and how long the answer may take. age_s: after about this time a
    connection takes no new calls, and its client opens another one. age_grace_s: how long the calls in progress may
    then go on before the connection is closed. buffer_bytes: of the requests in progress of all connections, and as
    many of answers not sent yet; only the native transport keeps this limit.
    """

    message_bytes: int
    metadata_bytes: int
    connections: int
    calls_per_connection: int
    ping_s: float
    pong_s: float
    age_s: float = math.inf
    age_grace_s: float = math.inf
    buffer_bytes: int = 256 * 2**20


class StatusError(Exception):
    """A call ended with a status other than OK."""

    def __init__(self, code: StatusCode, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


class BidiStream(Protocol):
    """The messages of one call, each way, without a task that waits for them: a callback gets each as it arrives.

    Waking a task for each message costs 10 µs at either end.
    """

    def put(self, message: bytes) -> bool:
        """Send a message; False if the next should wait until there is room. Dropped once the call has ended."""

    def pause(self) -> None:
        """Deliver nothing for now, messages that have arrived already included; so the other end is held back."""

    def resume(self) -> None:
        """Deliver messages again."""

    async def run(self, receive: Callable[[bytes], None], has_room: Callable[[], None]) -> None:
        """Deliver messages until the other end finishes. Once for a call.

        has_room: called when messages may be sent again after ``put`` was False. Raises what ``receive`` raises, and
        StatusError for a call of ours that fails.
        """


class ServerCall(Protocol):
    """A call from a client, for the handler of its method."""

    @property
    def peer(self) -> str:
        """The address of the client's connection."""

    def header(self, name: str) -> str | None:
        """The first value of the call's metadata by that name, in small letters."""

    def metadata(self) -> Mapping[str, str]:
        """The text values of the call's metadata, by name."""

    def time_left_s(self) -> float | None:
        """Seconds until the client's deadline, at least 0; None if it has none."""

    def waited_s(self) -> float:
        """Seconds since the request has arrived in the transport; 0 if that is not known."""

    def take_message(self) -> bytes | None:
        """The first message, once; the call keeps nothing of it, since a stream may last for days.

        None if a streaming request has none, and for methods that begin before there is any.
        """

    async def next(self) -> bytes | None:
        """The next message of a streaming request; None after the last. Raises LimitExceeded for one too large."""

    def reply(self, message: bytes, metadata: Metadata = ()) -> None:
        """End a unary call with its response."""

    async def open(self, metadata: Metadata = ()) -> None:
        """Send the metadata of a streaming response, before there is a message."""

    async def send(self, message: bytes) -> None:
        """Send a message of a streaming response; waits while the client does not read.

        One that is given up by cancellation is delivered all the same.
        """

    def stream(self) -> BidiStream:
        """The messages of a method that streams both ways, in place of ``next`` and ``send``."""

    def fail(self, code: StatusCode, text: str, details: bytes = b"", pushback_ms: int | None = None) -> None:
        """End the call with a status. details: a serialized google.rpc.Status, or nothing.

        pushback_ms: how long the retry policy of a gRPC client waits before its next attempt.
        """


Handle = Callable[[ServerCall], Awaitable[None]]
"""Handles a call. A streaming response ends when it returns. It must not raise anything but cancellation."""


class BatchHandler(Protocol):
    """Handles the calls of a unary method without a task for each. It must not raise.

    answers: to requests that may come again; None if nothing is remembered.
    """

    @property
    def answers(self) -> native.KnownAnswers | None: ...  # noqa: D102

    def handle(self, call: native.Call, message: bytes) -> None:
        """Begin a call."""

    def handle_known(self, arrived: Sequence[native.KnownCalls]) -> None:
        """Begin all calls of one turn of the event loop that ``answers`` has an answer to."""


class MethodKind(Enum):
    """Which side streams."""

    UNARY = "one message each way"
    SERVER_STREAMING = "one message, and a stream of responses"
    BIDI_STREAMING = "streams both ways"
    BIDI_FROM_FIRST = "streams both ways; handled once the first message is there, which says what is wanted"


@dataclass(frozen=True, slots=True)
class Method:
    """A method of a listener, by its full name, ``/package.Service/Method``.

    max_message_bytes: the largest message it takes, if that is less than the listener's bound.

    batched: given the ``NativeTransport``, makes the handler that it calls in place of ``handle``.
    """

    name: str
    handle: Handle
    kind: MethodKind = MethodKind.UNARY
    max_message_bytes: int | None = None
    batched: Callable[[Any], BatchHandler] | None = None


class GrpcListener(Protocol):
    """A port, and the methods that are served there."""

    @property
    def connections(self) -> int | None:
        """How many clients are connected; None if that is not known."""

    @property
    def refused(self) -> Mapping[str, int]:
        """How many connections and calls were refused before any handler, by reason; empty if that is not known."""

    def use_certificates(self, cert: bytes, key: bytes, client_ca: bytes | None) -> None:
        """Encrypt new connections with this certificate; call it first before ``listen``. All in PEM.

        client_ca: clients must show a certificate that it has signed. Raises ValueError for what cannot be used.
        """

    async def listen(self, address: str) -> int:
        """Listen on ``host:port`` until ``close``; the port, which for 0 is a free one.

        Raises Unavailable, naming the address, if that is not possible; there is nothing to close then.
        """

    async def close(self, grace_s: float) -> None:
        """Take no new calls, let running ones finish for ``grace_s`` seconds, then cancel the rest."""


class ClientCall(Protocol):
    """A call to a server. All of it raises StatusError once the call has failed."""

    async def opened(self) -> Mapping[str, str]:
        """The text values of the response's metadata, by name."""

    async def next(self) -> bytes | None:
        """The next message of the response; None at its end."""

    def stream(self) -> BidiStream:
        """The messages of a method that streams both ways, in place of ``next``."""


class TransportClient(Protocol):
    """Makes calls while ``running``."""

    def use_certificates(self, cert: bytes, key: bytes, ca: bytes | None) -> None:
        """Encrypt connections from the next call on: show this certificate, accept those the CA has signed. In PEM.

        Raises ValueError for what cannot be used.
        """

    def running(self) -> AbstractAsyncContextManager[None]:
        """Calls can be made while the context lasts."""

    def call(
        self, address: str, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> AbstractAsyncContextManager[ClientCall]:
        """Call ``host:port`` over a connection of its own. Leaving the context ends the call.

        message: the only one of the request; without it the request is a stream. Raises StatusError if the call cannot
        be made.
        """


class Transport(Protocol):
    """Carries gRPC."""

    def listener(self, methods: Sequence[Method], bounds: TransportLimits) -> GrpcListener:
        """A listener for these methods, which does not listen yet."""

    def client(self, bounds: TransportLimits, server_name: str = "") -> TransportClient:
        """A client. server_name: the name in servers' certificates, if it is not the address that is called."""
