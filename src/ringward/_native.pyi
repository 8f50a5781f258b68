"""Runs gRPC over HTTP/2 on a thread of its own, in front of one event loop (``native/src/lib.rs``).

The thread queues events, which the loop fetches with ``Transport.drain``.
"""

from collections.abc import Sequence
from typing import Any, Protocol, final

ONE: int
"""Kind of method: it takes one request message."""
STREAM_FROM_FIRST: int
"""Kind of method: it takes a stream, and the call begins when the first message has arrived."""
STREAM: int
"""Kind of method: it takes a stream, and the call begins before any message has arrived."""

BEGAN: int
"""Event: a call began. The value is its first message; None for a ``STREAM``, or if the stream was empty."""
MESSAGE: int
"""Event: a further request message of an incoming call arrived, or a response message of an outgoing one."""
REQUEST_ENDED: int
"""Event: the request stream of a call ended. The value is None."""
ROOM: int
"""Event: a call accepts messages again, after ``Call.send`` returned False."""
GONE: int
"""Event: the client left or its deadline passed. Also reported for calls that still wait in ``KnownCalls``."""
OPENED: int
"""Event: the response to an outgoing call began. The value is its initial metadata."""
ENDED: int
"""Event: an outgoing call ended. The value is the code and the message of its status."""
CLOSED: int
"""Event: a listener has closed its last connection."""
ABANDONED: int
"""Event: a ``Call`` expired, or its client left, before the event loop took it. It has the value of ``BEGAN``."""
BAD_AUTHORITY: int
"""Event: a request was refused for its ``:authority``. The value says why. It comes at most once a minute."""
KNOWN: int
"""Event: calls with cached answers arrived, as ``KnownCalls``. The value is None."""

@final
class Call:
    """One incoming or outgoing call.

    Anything that is sent after its end is dropped.
    """

    @property
    def id(self) -> int:
        """The id, which is unique within the transport."""

    @property
    def method(self) -> int:
        """The number that the listener was given for the call's method; meaningless for an outgoing call."""

    @property
    def peer(self) -> str:
        """The other side, as ``host:port``."""

    def header(self, name: str) -> str | None:
        """Return the first value of the metadata with this lower-case name."""

    def metadata(self) -> list[tuple[str, str]]:
        """Return all of the call's metadata."""

    def time_left_s(self) -> float | None:
        """Return the seconds until the client's deadline, at least 0; None if it has none."""

    @property
    def fills_connection(self) -> bool:
        """Whether it took one of the last streams of its connection, so that further calls may wait at the client."""

    def waited_s(self) -> float:
        """Return the seconds since the request arrived."""

    def reply(self, message: bytes) -> None:
        """End an incoming call with its only response.

        Raises ValueError for a message of 4 GiB or more.
        """

    def open(self, metadata: Sequence[tuple[str, str]] = ...) -> None:
        """Send the response's headers before any message.

        Raises ValueError for invalid metadata.
        """

    def send(self, message: bytes) -> bool:
        """Send a message of a stream, and return False if the next should wait for ``ROOM``.

        Raises ValueError for a message of 4 GiB or more.
        """

    def finish(self) -> None:
        """End the sent stream; an incoming call thereby ends with OK."""

    def fail(self, code: int, message: str, details: bytes, pushback_ms: int | None = None) -> None:
        """End an incoming call with an error status.

        Args:
            details: A serialized ``google.rpc.Status``, or empty.
        """

    def ask(self, messages: int = 1) -> None:
        """Let the transport read more messages of a stream: a few at first, then one for each that was consumed."""

    def give_up(self) -> None:
        """Cancel an outgoing call."""

class Bounds(Protocol):
    """Limits for connections and calls.

    Attributes:
        connections: Accepted connections; further ones are closed at once.
        ping_s: The time between pings.
        pong_s: The time within which a ping must be answered.
        age_s: The age at which an accepted connection takes no new calls; may be infinite.
        age_grace_s: The time from then until it is closed; may be infinite.
        buffer_bytes: The limit for all requests in progress, and again for all unsent responses.
    """

    @property
    def message_bytes(self) -> int: ...
    @property
    def metadata_bytes(self) -> int: ...
    @property
    def connections(self) -> int: ...
    @property
    def calls_per_connection(self) -> int: ...
    @property
    def ping_s(self) -> float: ...
    @property
    def pong_s(self) -> float: ...
    @property
    def age_s(self) -> float: ...
    @property
    def age_grace_s(self) -> float: ...
    @property
    def buffer_bytes(self) -> int: ...

@final
class CallerTls:
    """The TLS settings of outgoing calls, as PEM.

    Args:
        server_name: The name in the servers' certificates, if that is not the called host.

    Raises:
        ValueError: The certificates or the key cannot be used.
    """

    def __init__(self, ca: bytes, cert: bytes, key: bytes, server_name: str = "") -> None: ...

@final
class KnownAnswers:
    """A cache of one method's responses, keyed by the bytes of the request."""

    def __init__(self, alike: Sequence[str], most: int) -> None:
        """Create an empty cache.

        Args:
            alike: Lower-case names of headers. Calls that differ in one are never grouped.
            most: The number of responses that are kept.

        Raises:
            ValueError: A name is not a valid header name.
        """

    def put(self, request: bytes, answer: bytes, tenant: str, state: object, mark: object) -> None:
        """Cache a response.

        Args:
            state: The response is valid while this object is the tenant's current state.
            mark: What ``KnownCalls.reply`` returns for this response.
        """

    def has(self, request: bytes) -> bool:
        """Return whether a response to this request is cached, whether or not it is still valid."""

@final
class KnownCalls:
    """Calls of one method and tenant that arrived together, and whose responses are in ``KnownAnswers``."""

    @property
    def tenant(self) -> str:
        """The tenant given with the answers."""

    @property
    def method(self) -> int:
        """The number of the method."""

    def __len__(self) -> int:
        """Return the number of waiting calls."""

    def header(self, name: str) -> str | None:
        """Return one of the headers that all these calls share."""

    def header_of_each(self, name: str) -> list[str | None]:
        """Return any header of each waiting call, in their order."""

    def position_of(self, call_id: int) -> int | None:
        """Return the position of a call, or None if it does not wait here."""

    def reply(self, state: object) -> list[Any]:
        """Answer the calls whose responses are valid in this state, compared by identity, and return their marks."""

    def reply_to_each(self, state: object) -> list[tuple[Any, Call]]:
        """Do as ``reply`` does, and return each call beside its mark."""

    def take(self, positions: Sequence[int] | None = None) -> list[tuple[Call, bytes]]:
        """Remove and return the waiting calls with their messages: all, or those at some ascending positions."""

@final
class Turnstile:
    """A limit on calls in progress, which the transport's thread enforces. The arguments are those of ``Call.fail``."""

    def __init__(self, code: int, message: str, details: bytes, pushback_ms: int | None) -> None: ...
    def allow(self, calls: int) -> None:
        """Set the limit, which is 0 at first. Only calls that have passed this turnstile count."""

@final
class Turnstiles:
    """The turnstiles of one method, by the kind of call.

    A *kind* is the tenant in the request's first field, the ``authorization`` header, and whether the call has less
    than ``tight_below_s`` left. Several kinds may share a turnstile.
    """

    def __init__(self, tight_below_s: float) -> None: ...
    def put(self, kind: tuple[str, bytes | None, bool], turnstile: Turnstile, spares_known: bool) -> int:
        """Set the turnstile of a kind, and return how many of its calls were refused since the last ``put``.

        Args:
            spares_known: Whether calls whose responses are in ``KnownAnswers`` bypass it.
        """

    def remove(self, kind: tuple[str, bytes | None, bool]) -> int:
        """Remove the turnstile of a kind, and return what ``put`` would."""

@final
class Transport:
    """The listeners, the channels, and the thread on which they run."""

    def __init__(self) -> None: ...
    def start(self) -> None:
        """Start the thread, also again after ``close``."""

    def listener(self, methods: Sequence[tuple[str, int, int, int | None]], bounds: Bounds) -> Listener:
        """Create a listener.

        Args:
            methods: Each method's full name, number, kind, and largest message if that is below the bound. Other
                methods are UNIMPLEMENTED.
        """

    def channel(self, address: str, bounds: Bounds, tls: CallerTls | None = None) -> Channel:
        """Create a channel to ``host:port``.

        Raises ValueError for a host that no certificate could name.
        """

    def use_known(self, method: int, answers: KnownAnswers) -> None:
        """Deliver the calls of a method as ``KnownCalls`` if their responses are cached."""

    def use_turnstiles(self, method: int, turnstiles: Turnstiles) -> None:
        """Refuse the calls of a unary method that exceed the limit of their turnstile, without any event."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are events to drain."""

    def drain(self) -> list[tuple[int, Any, Any]]:
        """Return the queued events in order, each as its kind, a call or the id of a call or listener, and a value."""

    def hold(self, calls: int) -> None:
        """Until ``release``, let calls that come as ``KnownCalls`` wait without making ``fileno`` readable.

        calls: how many share the round trip that is waited for. After many, the first calls of the next burst wait a
        moment for the others (``native/src/burst.rs``).
        """

    def release(self) -> list[tuple[int, Any, Any]]:
        """End ``hold``, and return the events since the last ``drain``.

        Returns none if ``fileno`` is readable, since the next ``drain`` brings them.
        """

    def reply_all(self, answers: Sequence[tuple[Call, bytes]]) -> None:
        """Reply to many calls, and wake the thread once.

        Raises ValueError, and sends none, if a message has 4 GiB or more.
        """

    def close(self) -> None:
        """Abort the remaining calls, and wait for the thread to end."""

@final
class Channel:
    """A connection to a server, which the first call opens and a later one reopens if it has broken."""

    def call(self, path: str, metadata: Sequence[tuple[str, str]] = ..., message: bytes | None = None) -> Call:
        """Begin a call on a running transport.

        ``message`` is the whole request, which is sent again if the server cannot have processed it. Without it, the
        request is a stream.

        Raises ValueError for invalid metadata. Any other failure ends the call with a status.
        """

@final
class Listener:
    """A port and the methods that it serves."""

    @property
    def id(self) -> int:
        """The id, which is unique within the transport."""

    def use_tls(self, cert: bytes, key: bytes, client_ca: bytes | None = None) -> None:
        """Encrypt the connections that are accepted from now on.

        Args:
            client_ca: Ask clients for a certificate that one of these CAs has signed.

        Raises:
            ValueError: The PEM texts cannot be used.
        """

    def listen(self, address: str) -> int:
        """Listen on ``host:port``, and return the port; port 0 picks a free one.

        The transport must be running. Raises OSError.
        """

    @property
    def connections(self) -> int:
        """The number of open connections."""

    @property
    def refused(self) -> dict[str, int]:
        """How many connections and calls were refused without an event, for each reason there is.

        connections, not_grpc, unimplemented, too_large, malformed, too_slow, cut_off, not_begun.
        """

    def refuse_new(self) -> None:
        """Accept no new connections and calls; those in progress go on."""

    def close(self) -> None:
        """Abort the remaining calls; the event ``CLOSED`` follows."""
