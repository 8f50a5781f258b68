"""Defines the port to gRPC: calls, methods, listeners and clients, independent of the library behind them.

A ``Transport`` listens for calls and makes them. ``transport/native.py`` does so on our own HTTP/2 thread, and
``transport/grpcio.py`` on grpc.aio. The gRPC API and the calls between peers use only this port.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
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

    Attributes:
        connections: The number of connections. The native transport caps it at three quarters of the files that the
            process may open, so that stores and peers still get some.
        ping_s: How often a connection is pinged.
        pong_s: How long the answer to a ping may take.
        age_s: After about this time a connection takes no new calls, and its client opens another one.
        age_grace_s: How long the calls in progress may then go on before the connection is closed.
        buffer_bytes: The memory for the requests in progress on all connections, and as much again for unsent
            responses. Only the native transport enforces it.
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
    """The messages of one call in both directions, delivered to a callback as they arrive.

    No task waits for them, since waking a task for each message costs 10 µs at either end.
    """

    def put(self, message: bytes) -> bool:
        """Send a message, and return whether there is room for more.

        After False, wait for ``has_room``. Messages are dropped once the call has ended.
        """

    def pause(self) -> None:
        """Stop delivering messages, even those that have arrived, so that flow control holds back the other end."""

    def resume(self) -> None:
        """Deliver messages again."""

    async def run(self, receive: Callable[[bytes], None], has_room: Callable[[], None]) -> None:
        """Deliver messages to ``receive`` until the other end finishes.

        Call it once for a call. Raises what ``receive`` raises, and StatusError if an outgoing call fails.

        Args:
            has_room: Called when messages may be sent again after ``put`` returned False.
        """


class ServerCall(Protocol):
    """A call from a client, for the handler of its method."""

    @property
    def peer(self) -> str:
        """The address of the client's connection."""

    def header(self, name: str) -> str | None:
        """Return the first value of the call's metadata with this lowercase name."""

    def metadata(self) -> Mapping[str, str]:
        """Return the text values of the call's metadata, by name."""

    def time_left_s(self) -> float | None:
        """Return the seconds until the client's deadline, at least 0; None if it has none."""

    def waited_s(self) -> float:
        """Return the seconds since the request arrived in the transport; 0 if that is unknown."""

    def take_message(self) -> bytes | None:
        """Return the first message, only once.

        The call keeps no reference to it, since a stream may last for days. Returns None if a streaming request has no
        message, and for methods that begin before there is any.
        """

    async def next(self) -> bytes | None:
        """Return the next message of a streaming request; None after the last.

        Raises LimitExceeded for a message that is too large.
        """

    def reply(self, message: bytes, metadata: Metadata = ()) -> None:
        """End a unary call with its response."""

    async def open(self, metadata: Metadata = ()) -> None:
        """Send the metadata of a streaming response, before there is a message."""

    async def send(self, message: bytes) -> None:
        """Send a message of a streaming response, waiting while the client does not read.

        The message is delivered even if this is cancelled.
        """

    def stream(self) -> BidiStream:
        """Return the stream of a bidirectional method, to use in place of ``next`` and ``send``."""

    def fail(self, code: StatusCode, text: str, details: bytes = b"", pushback_ms: int | None = None) -> None:
        """End the call with an error status.

        Args:
            details: A serialized google.rpc.Status, or empty.
            pushback_ms: How long the retry policy of a gRPC client should wait before its next attempt.
        """


Handle = Callable[[ServerCall], Awaitable[None]]
"""The handler of a call.

A streaming response ends when it returns. It must not raise anything but cancellation.
"""


class BatchHandler(Protocol):
    """Handles the calls of a unary method without a task for each.

    It must not raise.

    Attributes:
        answers: The remembered responses to requests that may be repeated; None if nothing is remembered.
        turnstiles: The limits by which the transport refuses calls itself.
    """

    @property
    def answers(self) -> native.KnownAnswers | None: ...  # noqa: D102

    @property
    def turnstiles(self) -> native.Turnstiles: ...  # noqa: D102

    def handle(self, call: native.Call, message: bytes) -> None:
        """Begin a call."""

    def queue_of(self, call: native.Call, message: bytes) -> Hashable:
        """Return the key of the queue in which a call waits, if it cannot be begun at once."""

    def handle_known(self, arrived: Sequence[native.KnownCalls]) -> None:
        """Begin all calls of one iteration of the event loop for which ``answers`` has a response."""


class MethodKind(Enum):
    """Which side streams."""

    UNARY = "one message each way"
    SERVER_STREAMING = "one message, and a stream of responses"
    BIDI_STREAMING = "streams both ways"
    BIDI_FROM_FIRST = "streams both ways; handled once the first message is there, which says what is wanted"


@dataclass(frozen=True, slots=True)
class Method:
    """A method that a listener serves.

    Attributes:
        name: Its full name, ``/package.Service/Method``.
        max_message_bytes: The largest message that it takes, if that is less than the listener's limit.
        batched: Given the ``NativeTransport``, creates the handler that this transport calls in place of ``handle``.
            grpcio calls ``handle``, but starts the waiting calls of such methods together.
        abandoned: Called in place of a handler for a call that ended while it waited in the native transport.
    """

    name: str
    handle: Handle
    kind: MethodKind = MethodKind.UNARY
    max_message_bytes: int | None = None
    batched: Callable[[Any], BatchHandler] | None = None
    abandoned: Callable[[ServerCall], None] | None = None


class GrpcListener(Protocol):
    """A port, and the methods that are served there."""

    @property
    def connections(self) -> int | None:
        """How many clients are connected; None if that is not known."""

    @property
    def refused(self) -> Mapping[str, int]:
        """How many connections and calls were refused before any handler, by reason; empty if that is not known."""

    def use_certificates(self, cert: bytes, key: bytes, client_ca: bytes | None) -> None:
        """Encrypt new connections with this certificate.

        The first call must come before ``listen``. All arguments are in PEM. Raises ValueError if they cannot be used.

        Args:
            client_ca: If given, clients must present a certificate that it has signed.
        """

    async def listen(self, address: str) -> int:
        """Listen on ``host:port`` until ``close``, and return the port, which for 0 is a free one.

        Raises Unavailable, naming the address, if that is not possible; there is nothing to close then.
        """

    async def close(self, grace_s: float) -> None:
        """Take no new calls, let running ones finish for ``grace_s`` seconds, then cancel the rest."""


class ClientCall(Protocol):
    """A call to a server.

    All methods raise StatusError once the call has failed.
    """

    async def opened(self) -> Mapping[str, str]:
        """Wait for the response's metadata, and return its text values by name."""

    async def next(self) -> bytes | None:
        """Return the next message of the response; None at its end."""

    def stream(self) -> BidiStream:
        """Return the stream of a bidirectional method, to use in place of ``next``."""


class TransportClient(Protocol):
    """Makes calls while ``running``."""

    def use_certificates(self, cert: bytes, key: bytes, ca: bytes | None) -> None:
        """Encrypt connections from the next call on: present this certificate, and accept those signed by the CA.

        All arguments are in PEM. Raises ValueError if they cannot be used.
        """

    def running(self) -> AbstractAsyncContextManager[None]:
        """Return a context within which calls can be made."""

    def call(
        self, address: str, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> AbstractAsyncContextManager[ClientCall]:
        """Call ``host:port`` over a new connection; leaving the context ends the call.

        Raises StatusError if the call cannot be made.

        Args:
            message: The only message of the request. If None, the request is a stream.
        """


class Transport(Protocol):
    """Creates gRPC listeners and clients."""

    def listener(self, methods: Sequence[Method], bounds: TransportLimits) -> GrpcListener:
        """Create a listener for these methods, which does not listen yet."""

    def client(self, bounds: TransportLimits, server_name: str = "") -> TransportClient:
        """Create a client.

        Args:
            server_name: The name in the servers' certificates, if it is not the address that is called.
        """
