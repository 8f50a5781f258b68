"""Defines the settings of a node.

The defaults are safe; ``config/loading.py`` fills in the user's values.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from ringward.api.settings import (
    DecisionLogSettings,
    LimitSettings,
    OperationsSettings,
    ProfilerSettings,
    RestSettings,
    TlsSettings,
    WatchSettings,
)
from ringward.auth.settings import AuthSettings, InsightSettings
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.lookup import TraversalLimits
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.settings import TelemetrySettings
from ringward.transport.addresses import LOOPBACK


class DatabaseEngine(Enum):
    """Which store holds the data.

    MEMORY is the SQLite store without a file: everything is lost at exit.
    """

    SQLITE = "sqlite"
    MEMORY = "memory"
    POSTGRES = "postgres"


class GrpcTransport(Enum):
    """Which implementation of gRPC a node uses.

    AUTO means NATIVE if that was built, else GRPCIO.
    """

    AUTO = "auto"
    NATIVE = "native"
    GRPCIO = "grpcio"


@dataclass(frozen=True, slots=True)
class GarbageCollection:
    """When deleted and replaced rows are removed; without garbage collection, the tables grow with every change.

    Attributes:
        window_s: How long old snap tokens stay readable. A longer window costs disk space.
        interval_s: The pause between passes.
        timeout_s: The time limit of one pass.
    """

    window_s: float
    interval_s: float
    timeout_s: float


@dataclass(frozen=True, slots=True)
class DatabaseSettings:
    """The settings of the store.

    Attributes:
        path: The file, for SQLITE only. Its folder is created if it is missing.
        postgres: Set for POSTGRES only.
        auto_migrate: Whether to migrate the PostgreSQL tables at the start. Otherwise a node refuses to serve from
            tables of another version.
        patience_s: How long the start waits for a database that cannot be reached yet.
        max_data_per_write: The limit on tuples and attributes together in one write call.
        watch_buffer_size: How many recent commits are kept in memory for each watched tenant. A watcher that is further
            behind reads the store.
        is_default_path: Whether the user chose no path. An existing file is then made private to its owner, too.
        history_retention_s: How long entries of the history are kept; 0 keeps them forever.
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
    """The settings of a node in a cluster.

    Attributes:
        engine: The URL of the membership backend.
        host: The address on which this node serves its peers; empty for every interface.
        port: The port on which this node serves its peers.
        advertise: The ``host:port`` at which peers reach it, which is also its name. If empty, ``host``, or else
            this machine's own address, and ``port``.
        zone: See ``Member``, also for ``weight`` and ``release``.
        is_zone_per_machine: Whether the node's host is its zone, unless it has a ``zone``.
        port_offset: What the node adds to the ports of its serf agent.
        is_zonal: Whether each zone has a ring of its own.
        key: A secret that all nodes of the cluster share. Without one, anybody who can connect to the port is accepted.
        joining_s: How long the start waits for the list of members.
        grace_s: How long calls from peers may go on once the node is told to stop.
        tls: The encryption of the peer port. Its ``client_ca`` signs the certificates of all nodes.
        server_name: The name in the peers' certificates, if that is not their address.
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
    grace_s: float = 5.0
    tls: TlsSettings | None = None
    server_name: str = ""
    forwarding: Forwarding = Forwarding.COSTLY
    is_zone_per_machine: bool = False
    port_offset: int = 0
    host: str = LOOPBACK


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The settings of a whole node.

    Attributes:
        host: The address on which clients are served; empty for every interface.
        grpc_port: The port for clients; 0 picks a free one.
        max_message_bytes: The limit on one inbound message.
        connection_age_s: After about this time a client has to replace its connection, so that it finds new nodes.
        connection_age_grace_s: How long gRPC calls in progress on the old connection may then go on.
        max_schema_bytes: The limit on the schema text of a request.
        schema_cache_entries: How many compiled schema versions stay in memory; 0 for as many as fit.
        schema_cache_bytes: The memory limit for those.
        answer_cache_entries: How many answers to checks stay cached.
        answer_cache_bytes: The approximate memory limit for those; an answer takes 1 to 3 kilobytes.
        index_bytes: The memory budget of the tenant index; 0 turns it off.
        traversal: The limits of Expand and of lookups of subjects.
        grace_s: How long running calls may go on once the node is told to stop.
        auth: How callers authenticate; None admits anybody.
        insight: Which callers may have answers explained.
        http: The REST listener; None for none.
        grpc_tls: The encryption of the gRPC listener; None for plain text.
        http_tls: The same for the REST listener.
        cluster: None for a single node.
        drain_s: How long a stopping node keeps serving after it has announced its shutdown, so that balancers notice
            before calls are refused.
        staleness: The staleness bound of calls that state none.
        telemetry: What is sent to collectors.
        operations: The listener for metrics and health; None for none.
        profiler: The listener for profiles; None for none.
        decisions: The decision log; None records nothing.
        advances_tokens: Whether checks and lookups with a snap token are answered at the newest state.
        slow_call_s: Calls that take this long are logged; 0 logs none.
        preload: Ids and prefixes of the tenants to load at the start.
        warm_up_s: How long the node may load tenants and take over answers before it serves.
    """

    host: str = LOOPBACK
    grpc_port: int = 3478
    grpc_transport: GrpcTransport = GrpcTransport.AUTO
    max_message_bytes: int = 4 * 1024 * 1024
    connection_age_s: float = 300.0
    connection_age_grace_s: float = math.inf
    max_schema_bytes: int = 512 * 1024
    schema_cache_entries: int = 0
    schema_cache_bytes: int = 64 * 2**20
    answer_cache_entries: int = 1_000_000
    answer_cache_bytes: int = 64 * 2**20
    index_bytes: int = 256 * 2**20
    traversal: TraversalLimits = field(default_factory=TraversalLimits)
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
    advances_tokens: bool = True
    slow_call_s: float = 1.0
    preload: tuple[str, ...] = ()
    warm_up_s: float = 60.0
