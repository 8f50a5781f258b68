"""Defines the settings of the listeners, the limits and the decision log.

``config/loading.py`` fills them. No repr shows a key.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from ringward.cluster.redis_server import RedisServer
from ringward.telemetry.destinations import Destination
from ringward.transport.addresses import LOOPBACK
from ringward.transport.http.connection import HTTP_IDLE_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class RestSettings:
    """Settings of the REST listener.

    Attributes:
        port: 0 picks a free one.
        cors_origins: The other origins whose pages may call, such as ``https://app.example.com``;
            ``https://*.example.com`` for all subdomains, ``*`` for any origin.
        cors_headers: The request headers that those pages may send.
        public_url: Where clients and browsers reach the server; empty if that is not known.
        console: Whether ``/console`` is served.
        idle_timeout_s: How long a connection stays open between requests.
    """

    port: int = 3476
    cors_origins: tuple[str, ...] = ()
    cors_headers: tuple[str, ...] = ("*",)
    public_url: str = ""
    console: bool = False
    idle_timeout_s: float = HTTP_IDLE_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class OperationsSettings:
    """Settings of the listener for metrics and health, which anyone who can connect may read.

    Attributes:
        port: 0 picks a free one.
        host: The address to listen on; empty for every interface.
    """

    port: int = 9464
    host: str = LOOPBACK


@dataclass(frozen=True, slots=True)
class ProfilerSettings:
    """Settings of the listener for profiles.

    Attributes:
        port: 0 picks a free one.
        token: The token that clients must send. Without one, the profiler listens on loopback only.
    """

    port: int = 6060
    token: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The PEM files of one listener.

    Attributes:
        cert: The chain, with the listener's own certificate first.
        key: The private key, unencrypted.
        client_ca: If given, clients must present a certificate that is signed by one of these.
        check_interval_s: How often the files are checked for changes.
    """

    cert: Path
    key: Path
    client_ca: Path | None = None
    check_interval_s: float = 10.0


@dataclass(frozen=True, slots=True)
class LimitSettings:
    """Limits on what a node accepts from all its clients together; 0 or less means no limit.

    Attributes:
        calls_per_s: The rate limit, and also the largest burst after a quiet second.
        calls_at_once: Calls that are admitted and not answered yet. Raise it if callers wait long for good reasons,
            such as deep walks, at the price of some 20 KiB of memory per call.
        streams_at_once: The same for streams; raise it for many watchers.
        shared_in: The Redis through which all nodes of a cluster share ``calls_per_s``. Without one, n nodes accept n
            times as many calls.
        request_bytes: The memory of large requests in progress.
    """

    calls_per_s: int = 10_000
    calls_at_once: int = 10_000
    streams_at_once: int = 10_000
    shared_in: RedisServer | None = None
    request_bytes: int = 384 * 2**20


@dataclass(frozen=True, slots=True)
class WatchSettings:
    """Settings of whether changes can be watched, and how streams are kept alive and bounded.

    Attributes:
        heartbeat_interval_s: After this long without a change, an empty message carries the current token. Shorter
            keeps tokens fresher and detects a dead connection sooner; longer costs less with many idle streams. Keep it
            far below the window of garbage collection, or idle streams fall behind the horizon.
        stall_timeout_s: How long a client may leave a message unread before its stream is ended. Longer tolerates
            slower clients; until then each holds up to its transport's buffers and one message.
        max_s: A stream is ended before it has lasted this long, as its connection may be closed then.
    """

    enabled: bool = False
    heartbeat_interval_s: float = 30.0
    stall_timeout_s: float = 30.0
    max_s: float = math.inf


class DecisionSink(Enum):
    """Where the decision log goes."""

    FILE = "file"
    OTLP = "otlp"
    POSTGRES = "postgres"


class WhenFull(Enum):
    """What happens to checks that are to be recorded when many records wait to be written."""

    DROP = "drop"
    WAIT = "wait"


@dataclass(frozen=True, slots=True)
class DecisionRule:
    """A rule that sets the share of checks that is recorded, whatever their answers are.

    An empty tenant or permission matches any.
    """

    tenant: str
    permission: str
    sample: float


@dataclass(frozen=True, slots=True)
class DecisionLogSettings:
    """Settings of which checks are recorded, and where.

    Attributes:
        path: The file of the FILE sink, which ``max_bytes`` and ``max_files`` also apply to.
        destination: The destination of the OTLP sink.
        keep_s: How long the POSTGRES sink keeps records.
        sample_allowed: The share of allowed checks that is recorded.
        sample_denied: The share of denied checks that is recorded; an undecided check counts as denied.
        rules: The first rule that matches a check overrides those shares.
        keeps_slow: Whether the checks of slow calls are recorded, whatever the shares and rules.
        mask: The paths of context data to leave out.
        queue_size: How many records may wait to be written, at about 1 KiB each.
        is_durable: Whether a check is answered only after its record is committed; ``when_full`` then does not apply.
    """

    sink: DecisionSink = DecisionSink.FILE
    path: Path = Path("decisions.jsonl")
    max_bytes: int = 100 * 2**20
    max_files: int = 10
    destination: Destination | None = None
    keep_s: float = 30 * 86400.0
    sample_allowed: float = 0.01
    sample_denied: float = 1.0
    rules: tuple[DecisionRule, ...] = ()
    keeps_slow: bool = False
    mask: tuple[str, ...] = ()
    queue_size: int = 10_000
    when_full: WhenFull = WhenFull.DROP
    is_durable: bool = False
