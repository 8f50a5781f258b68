"""Settings of the listeners, authentication and limits; ``config/loading.py`` fills them. No repr shows a key."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from ringward.cluster.redis_server import RedisServer
from ringward.telemetry.destinations import Destination

ASYMMETRIC_METHODS = frozenset(
    {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}
)

SHARED_SECRET_METHODS = frozenset({"HS256", "HS384", "HS512"})

HTTP_IDLE_TIMEOUT_S = 620.0
"""Longer than balancers keep an idle connection to a backend: 60 s at AWS and in nginx, 600 s at Google."""


@dataclass(frozen=True, slots=True)
class RestSettings:
    """Where REST is served and to which web pages; port 0 picks a free one.

    cors_origins: origins like ``https://app.example.com`` whose pages may call, ``https://*.example.com`` for all
    subdomains, ``*`` for all there are. cors_headers: the request headers that those pages may send.
    public_url: where clients reach the server, for AuthZEN's discovery document; empty if that is not known.
    console: whether ``/console`` is served. idle_timeout_s: how long a connection stays open between requests.
    """

    port: int = 3476
    cors_origins: tuple[str, ...] = ("*",)
    cors_headers: tuple[str, ...] = ("*",)
    public_url: str = ""
    console: bool = False
    idle_timeout_s: float = HTTP_IDLE_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class OperationsSettings:
    """Where metrics and health are served; port 0 picks a free one. Whoever can connect may read them."""

    port: int = 9464


@dataclass(frozen=True, slots=True)
class ProfilerSettings:
    """Where profiles are served; port 0 picks a free one. token: opens it; without one it listens on loopback only."""

    port: int = 6060
    token: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class KeyFileSettings:
    """A file of named keys. cluster_key: no key in the file may equal it. check_interval_s: how soon changes apply."""

    path: Path
    cluster_key: str = field(default="", repr=False)
    check_interval_s: float = 2.0


@dataclass(frozen=True, slots=True)
class PresharedSettings:
    """Preshared keys, none empty; at least one unless there is a key file."""

    keys: tuple[str, ...] = field(repr=False)
    key_file: KeyFileSettings | None = None


@dataclass(frozen=True, slots=True)
class OidcSettings:
    """An OpenID Connect issuer whose tokens are accepted.

    issuer: its URL, exactly as in the tokens. audience: what the tokens' ``aud`` must contain. client_ids: what
    ``client_id`` must be in tokens without ``aud``; where there are none, such tokens are refused, and where there are
    some, audience may be empty. methods: signature methods accepted; those with a shared secret (HS256 and so on) may
    be named and never verify anything. refresh_interval_s: how often the keys are fetched; shorter notices withdrawn
    keys sooner. clock_skew_s: by how much the issuer's clock may differ; an expired token is accepted for so long.

    A token with an unknown key makes the keys be fetched out of turn, at most ``unknown_key_tries`` times within
    ``unknown_key_window_s`` and never sooner than ``unknown_key_pause_s`` after the last time: more finds a new key
    sooner and lets strangers cause more requests to the issuer. fetch_timeout_s: for one request to the issuer.
    start_tries: how often the issuer is asked at start, with pauses of ``start_pause_s`` doubling each time.

    roles_claim: if set, a token has only the roles that this claim lists, each after ``role_prefix``. tenants_claim: if
    set, a token may use only the tenants that this claim lists. key_file: named keys that are accepted beside tokens.
    enforces_expiry: tokens must have ``exp``, and streams end with them.
    """

    issuer: str
    audience: str
    methods: frozenset[str] = frozenset({"RS256"})
    client_ids: frozenset[str] = frozenset()
    refresh_interval_s: float = 900.0
    unknown_key_tries: int = 6
    unknown_key_window_s: float = 12.0
    unknown_key_pause_s: float = 2.0
    clock_skew_s: float = 30.0
    fetch_timeout_s: float = 5.0
    start_tries: int = 5
    start_pause_s: float = 0.5
    roles_claim: str = ""
    tenants_claim: str = ""
    role_prefix: str = "ringward:"
    key_file: KeyFileSettings | None = None
    enforces_expiry: bool = False


AuthSettings = PresharedSettings | OidcSettings


@dataclass(frozen=True, slots=True)
class InsightSettings:
    """Who may have checks explained and read the decision log, where callers must authenticate.

    keys: preshared keys with the right, accepted for all other calls, too. scope: gives it to tokens of the issuer;
    empty gives it to none.
    """

    keys: tuple[str, ...] = field(default=(), repr=False)
    scope: str = "ringward:insight"


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """PEM files of one listener. cert: the chain, the listener's own certificate first. key: unencrypted.

    client_ca: if given, clients must show a certificate signed by one of these. check_interval_s: how soon changed
    files are noticed.
    """

    cert: Path
    key: Path
    client_ca: Path | None = None
    check_interval_s: float = 10.0


@dataclass(frozen=True, slots=True)
class LimitSettings:
    """What a node accepts from all its clients together; 0 or less means no limit.

    calls_per_s: also how many may come at one instant after a quiet second. calls_at_once and streams_at_once: calls
    that have been admitted and not answered yet; raise them if callers wait long for good reasons (deep walks, many
    watchers), at the price of memory: some 20 KiB per call. request_bytes: the memory of large requests in progress.
    shared_in: the Redis through which all nodes of a cluster keep calls_per_s together; without one n nodes accept n
    times as many.
    """

    calls_per_s: int = 10_000
    calls_at_once: int = 10_000
    streams_at_once: int = 10_000
    shared_in: RedisServer | None = None
    request_bytes: int = 384 * 2**20


@dataclass(frozen=True, slots=True)
class WatchSettings:
    """Whether changes can be followed, and how streams are kept alive and bounded.

    heartbeat_interval_s: after so long without a change a message without changes brings the current token. Shorter
    keeps tokens younger and shows sooner that a connection is dead; longer costs less where there are many idle
    streams. Keep it far below the window of garbage collection, or idle streams fall behind the horizon.
    stall_timeout_s: how long a client may leave a message untaken before its stream is ended. Longer forgives slower
    clients; until then each holds up to its transport's buffers and one message. max_s: a stream is ended before it
    has lasted so long, as its connection may be closed then.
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
    """The share of checks that is recorded, whatever their answers are. An empty tenant or permission means any."""

    tenant: str
    permission: str
    sample: float


@dataclass(frozen=True, slots=True)
class DecisionLogSettings:
    """Which checks are recorded, and where.

    path, max_bytes, max_files: of FILE. destination: of OTLP. keep_s: how long POSTGRES keeps records. sample_allowed,
    sample_denied: the share of checks that is recorded, by their answer; one that could not be decided counts as
    denied. rules: the first that fits a check counts instead. mask: paths of context data to leave out. queue_size: how
    many records may wait to be written, about 1 KiB each. is_durable: whether a check is answered only after its
    record is committed; then when_full does not apply.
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
    mask: tuple[str, ...] = ()
    queue_size: int = 10_000
    when_full: WhenFull = WhenFull.DROP
    is_durable: bool = False
