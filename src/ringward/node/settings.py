"""Settings of a node. Every field has a safe default; ``config/loading.py`` fills them in."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from ringward.api.settings import (
    AuthSettings,
    DecisionLogSettings,
    InsightSettings,
    LimitSettings,
    OperationsSettings,
    ProfilerSettings,
    RestSettings,
    TlsSettings,
    WatchSettings,
)
from ringward.model.current_call import EXACT, StalenessBound
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.settings import TelemetrySettings


class DatabaseEngine(Enum):
    """Which store holds the data. MEMORY is the SQLite store without a file: everything is lost at exit."""

    SQLITE = "sqlite"
    MEMORY = "memory"
    POSTGRES = "postgres"


class GrpcTransport(Enum):
    """What carries gRPC. AUTO is NATIVE where it was built, else GRPCIO."""

    AUTO = "auto"
    NATIVE = "native"
    GRPCIO = "grpcio"


@dataclass(frozen=True, slots=True)
class GarbageCollection:
    """When expired rows are removed. Off, they grow with every change.

    window_s: how long old snap tokens stay readable; longer costs disk. interval_s: pause between passes.
    timeout_s: the most one pass may take.
    """

    window_s: float
    interval_s: float
    timeout_s: float


@dataclass(frozen=True, slots=True)
class DatabaseSettings:
    """The store. path matters to SQLITE alone; its folder is created if missing. postgres is given for POSTGRES alone.

    auto_migrate: bring the tables of POSTGRES up to date at the start; without it a node refuses to serve from tables
    of another version. patience_s: how long the start waits for a database that cannot be reached yet.
    max_data_per_write: tuples and attributes together in one write call. watch_buffer_size: how many of the most
    recent commits are kept in memory for each tenant that is watched; who is further behind reads the store.
    is_default_path: nobody chose the path, so an existing file is closed to other users of the machine, too.
    history_retention_s: how long entries of the history are kept; 0 keeps them forever.
    """

    engine: DatabaseEngine = DatabaseEngine.MEMORY
    path: Path = Path("ringward.db")
    postgres: PostgresSettings | None = None
    auto_migrate: bool = True
    patience_s: float = 60.0
    max_data_per_write: int = 1000
    watch_buffer_size: int = 100
    garbage_collection: GarbageCollection | None = None
    is_default_path: bool = False
    history_retention_s: float = 365 * 24 * 3600.0


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """A node's part in a cluster.

    engine: the URL of the membership engine. port: where this node serves peers. advertise: ``host:port`` at which
    they reach it, empty for this machine's own address and the port; it names the node. zone, weight, release: see
    ``Member``.
    is_zonal: share the keys with the nodes of the same zone only, each zone by itself. key: a secret that all nodes of
    the cluster know; without one, anybody who can connect to the port is let in. joining_s: how long a start waits to
    hear of the others. warm_up_s: how long it may load tenants and take over answers after that. grace_s: how long
    peers' questions may go on once the node is told to stop. tls: the peer port's encryption; its client_ca then signs
    the certificates of all nodes. server_name: what the certificates of peers are made out to, if not to their
    addresses. forwards_all: checks go to their owners even if they are cheap to answer here.
    """

    engine: str = field(repr=False)
    port: int = 5000
    advertise: str = ""
    zone: str = ""
    weight: int = 1
    release: str = ""
    is_zonal: bool = False
    key: str = field(default="", repr=False)
    joining_s: float = 10.0
    warm_up_s: float = 60.0
    grace_s: float = 5.0
    tls: TlsSettings | None = None
    server_name: str = ""
    forwards_all: bool = True


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """A whole node. host empty means every interface; port 0 picks a free one.

    max_message_bytes bounds one inbound message. connection_age_s: after about this time the node has a client replace
    its connection, so that it finds new nodes; connection_age_grace_s: how long gRPC calls in progress on the old one
    may then go on. schema_cache_entries and schema_cache_bytes: limits of the compiled schema versions in memory.
    answer_cache_entries and answer_cache_bytes: how many answers to checks stay cached, and in about how much memory;
    an answer takes 1 to 3 kilobytes. grace_s: how long running calls may go on once the node is told to stop. http:
    where REST is served; None means nowhere. auth: who may ask; None means anybody. insight: who of them may have
    answers explained. grpc_tls and http_tls: how the listeners are encrypted; None means not at all. cluster: how this
    node is one of several; None means it is alone. drain_s: how long a node that is told to stop serves on after it has
    said that it goes, so that balancers hear of it before calls are refused. staleness: how old answers may be for
    calls that do not say it; exact unless told otherwise. telemetry: what is sent to collectors. operations: where
    metrics and health are served, profiler: where profiles are; None means nowhere. decisions: how checks are
    recorded; None means not at all. index_bytes: the memory budget of the tenant index; 0 turns it off.
    advances_tokens: checks and lookups with a snap token are answered at the newest state. slow_call_s: calls that take
    this long are logged; 0 for none. max_schema_bytes: the longest schema text that a request may bring.
    """

    host: str = ""
    grpc_port: int = 3478
    grpc_transport: GrpcTransport = GrpcTransport.AUTO
    max_message_bytes: int = 4 * 1024 * 1024
    connection_age_s: float = 300.0
    connection_age_grace_s: float = math.inf
    max_schema_bytes: int = 512 * 1024
    schema_cache_entries: int = 1000
    schema_cache_bytes: int = 64 * 2**20
    answer_cache_entries: int = 1_000_000
    answer_cache_bytes: int = 64 * 2**20
    index_bytes: int = 256 * 2**20
    grace_s: float = 10.0
    database: DatabaseSettings = field(default_factory=DatabaseSettings)
    auth: AuthSettings | None = None
    insight: InsightSettings = field(default_factory=InsightSettings)
    limits: LimitSettings = field(default_factory=LimitSettings)
    watch: WatchSettings = field(default_factory=WatchSettings)
    http: RestSettings | None = None
    grpc_tls: TlsSettings | None = None
    http_tls: TlsSettings | None = None
    cluster: ClusterSettings | None = None
    drain_s: float = 0.0
    staleness: StalenessBound = EXACT
    telemetry: TelemetrySettings = field(default_factory=TelemetrySettings)
    operations: OperationsSettings | None = None
    profiler: ProfilerSettings | None = None
    decisions: DecisionLogSettings | None = None
    advances_tokens: bool = False
    slow_call_s: float = 1.0
