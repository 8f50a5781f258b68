"""gRPC over HTTP/2 on a thread of its own, in front of one event loop; see native/src/lib.rs."""

from collections.abc import Sequence
from typing import Any, Protocol, final

ONE: int
"""A method takes one message."""
STREAM_FROM_FIRST: int
"""It takes a stream of messages, and begins with the first of them, which says what is wanted."""
STREAM: int
"""It takes a stream of messages, and begins before there is any."""

BEGAN: int
"""A call, with its first message unless it is of a ``STREAM``; None for one of ``STREAM_FROM_FIRST`` that has none."""
MESSAGE: int
"""A message of a stream, by the call's id: a further one of a call's request, or any of the answer to a call made."""
REQUEST_ENDED: int
"""The end of a streaming request, by the call's id, with None for a message."""
ROOM: int
"""A call, by its id, takes messages again after ``Call.send`` was False."""
GONE: int
"""The client of a call, by its id, has gone or its time is over: no answer is waited for. Calls known to no one too."""
OPENED: int
"""A call that was made, by its id, is answered; with the metadata the answer opens with."""
ENDED: int
"""A call that was made, by its id, has ended; with the code and the message of its status."""
CLOSED: int
"""A listener, by its id, has ended: no connection is left."""
KNOWN: int
"""``KnownCalls``, with None."""

@final
class Call:
    """One call, taken or made. Whatever is said after its end is dropped."""

    @property
    def id(self) -> int:
        """Unique for the transport."""

    @property
    def method(self) -> int:
        """The number of its method, as the listener was told; of no meaning for a call that was made."""

    @property
    def peer(self) -> str:
        """Where it comes from, or goes: ``host:port``."""

    def header(self, name: str) -> str | None:
        """The first value of the call's metadata by that name, in small letters."""

    def metadata(self) -> list[tuple[str, str]]:
        """All of the call's metadata."""

    def time_left_s(self) -> float | None:
        """Seconds until the client's deadline, at least 0; None if it has none."""

    def waited_s(self) -> float:
        """Seconds since the request has arrived."""

    def reply(self, message: bytes) -> None:
        """End a call that was taken with its only message. Raises ValueError for one of 4 GiB or more."""

    def open(self, metadata: Sequence[tuple[str, str]] = ...) -> None:
        """Send the head of the response before there is a message. Raises ValueError for what is no metadata."""

    def send(self, message: bytes) -> bool:
        """Send a message of a stream; False if the next should wait until there is ``ROOM``. Raises as ``reply``."""

    def finish(self) -> None:
        """End what is sent, and with it a call that was taken: well."""

    def fail(self, code: int, message: str, details: bytes, pushback_ms: int | None = None) -> None:
        """End a call that was taken with a status. details: a serialized google.rpc.Status, or nothing."""

    def ask(self, messages: int = 1) -> None:
        """Have the transport read more messages of a stream: at first a few, then one whenever one was taken."""

    def give_up(self) -> None:
        """Want no more of a call that was made: it ends at once."""

class Bounds(Protocol):
    """Limits for connections and calls: bytes of a message and of a call's metadata; connections that were accepted, of
    which those beyond are closed at once, and calls on each; seconds between pings, and until one must be answered;
    seconds until an accepted connection takes no new calls, and from then until it is closed; both may be infinite;
    bytes of all requests in progress, and as many of answers not sent yet.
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
    """What encrypted ports are called with: whose certificates are accepted, and the own one; PEM.

    server_name: what certificates there are made out to, if not to the host that is called. Raises ValueError if they
    cannot be used.
    """

    def __init__(self, ca: bytes, cert: bytes, key: bytes, server_name: str = "") -> None: ...

@final
class KnownAnswers:
    """Answers to requests of a method, by the bytes of these. They are right while some state is as it was."""

    def __init__(self, alike: Sequence[str], most: int) -> None:
        """alike: names of headers, in small letters; calls that differ in one never come together. most: answers kept.

        Raises ValueError for what is no name.
        """

    def put(self, request: bytes, answer: bytes, tenant: str, state: object, mark: object) -> None:
        """Remember an answer. state: it is right while this is the present one. mark: see ``KnownCalls.reply``."""

@final
class KnownCalls:
    """Calls of a method and a tenant that came together, and whose requests ``KnownAnswers`` has answers to."""

    @property
    def tenant(self) -> str:
        """The tenant given with the answers."""

    @property
    def method(self) -> int:
        """The number of the method."""

    def __len__(self) -> int:
        """How many wait."""

    def header(self, name: str) -> str | None:
        """A header in which they are alike."""

    def has(self, call_id: int) -> bool:
        """True if a call waits here."""

    def reply(self, state: object) -> list[Any]:
        """End calls whose answers are right in this state, compared by identity; the marks of these answers."""

    def reply_to_each(self, state: object) -> list[tuple[Any, Call]]:
        """As ``reply``, with each call beside the mark of its answer, for what has to know who asked."""

    def take(self) -> list[tuple[Call, bytes]]:
        """The calls that still wait, each with its message. Nothing waits here any more."""

@final
class Transport:
    """What listens, what calls others, and the thread all of it runs on."""

    def __init__(self) -> None: ...
    def start(self) -> None:
        """Start the thread. It can be started again once it was closed."""

    def listener(self, methods: Sequence[tuple[str, int, int, int | None]], bounds: Bounds) -> Listener:
        """What can listen. methods: others are UNIMPLEMENTED.

        Of each its full name, its number, what it takes, and its largest message if that is less than the bound.
        """

    def channel(self, address: str, bounds: Bounds, tls: CallerTls | None = None) -> Channel:
        """A way to ``host:port``. Raises ValueError for an address no certificate can be made out to."""

    def use_known(self, method: int, answers: KnownAnswers) -> None:
        """Bring calls of a method as ``KnownCalls`` if there are answers to them."""

    def fileno(self) -> int:
        """A descriptor that is readable when there is something to drain."""

    def drain(self) -> list[tuple[int, Any, Any]]:
        """What has happened since, in order: what it is; the call, or the id of call or listener; what comes along."""

    def hold(self, calls: int) -> None:
        """Until ``release``, let calls that come as ``KnownCalls`` wait without making ``fileno`` readable.

        calls: how many share the round trip that is waited for. After many, the first calls of the next burst wait a
        moment for the others (``native/src/burst.rs``).
        """

    def release(self) -> list[tuple[int, Any, Any]]:
        """What has happened since the last ``drain``. Nothing if ``fileno`` is readable: it comes with that."""

    def reply_all(self, answers: Sequence[tuple[Call, bytes]]) -> None:
        """``Call.reply`` for many calls, for which the thread wakes once. Raises ValueError as it does, for all."""

    def close(self) -> None:
        """Cut off what is left, and wait for the thread to end."""

@final
class Channel:
    """A connection to a server, for as long as this lives; opened by the first call, and anew if it has broken."""

    def call(self, path: str, metadata: Sequence[tuple[str, str]] = ...) -> Call:
        """Make a call of a method, streaming or not. The transport must run. Raises ValueError for what is no metadata.

        Whatever else goes wrong ends the call.
        """

@final
class Listener:
    """A port, and what is served there."""

    @property
    def id(self) -> int:
        """Unique for the transport."""

    def use_tls(self, cert: bytes, key: bytes, client_ca: bytes | None = None) -> None:
        """Encrypt connections taken from now on. PEM; client_ca: ask clients for a certificate signed by one of these.

        Raises ValueError if they cannot be used.
        """

    def listen(self, address: str) -> int:
        """Listen on ``host:port``; the port, which for 0 is a free one. Raises OSError. The transport must run."""

    @property
    def connections(self) -> int:
        """How many that were taken are open."""

    @property
    def refused(self) -> dict[str, int]:
        """How many connections and calls were refused without an event, for each reason there is.

        connections, not_grpc, unimplemented, too_large, malformed, too_slow, cut_off, not_begun.
        """

    def refuse_new(self) -> None:
        """Take no new connections and no new calls; those under way go on."""

    def close(self) -> None:
        """Cut off what is left; ``CLOSED`` says when that is done."""
