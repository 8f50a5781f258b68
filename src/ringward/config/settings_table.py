"""The table of all settings, from which ``serve``, ``config``, the Helm chart's schema and the reference are made.

Names, kinds and defaults are Permify's, except that data is stored in an SQLite file, telemetry is named ``ringward``,
and metrics are not sent anywhere by default. Each entry says only what differs from the defaults of ``Setting``.
"""

from __future__ import annotations

from ringward.config.setting import Secrecy, Setting, ValueKind
from ringward.schema.source import MAX_SCHEMA_BYTES

_OTLP_EXPORTERS = "otlp, otlp-http or otlp-grpc"

SETTINGS: tuple[Setting, ...] = (
    Setting("account_id", "Name of your account; accepted for compatibility, without effect.", has_effect=False),
    # server
    Setting(
        "server.rate_limit",
        "Maximum calls per second, from all clients together; 0 means no limit.",
        ValueKind.INTEGER,
        "10000",
        env="RATE_LIMIT",
    ),
    Setting(
        "server.rate_limit_redis",
        "redis://… server through which all nodes share server.rate_limit; if empty, each node has its own limit.",
        env="RATE_LIMIT_REDIS",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "server.max_concurrent_requests",
        "Maximum number of calls in progress at once; 0 means no limit. "
        "The default is lowered to fit server.max_request_memory.",
        ValueKind.INTEGER,
        "10000",
    ),
    Setting(
        "server.memory_limit",
        "Memory that the node may use, as a size or a share; 0 means the limit of its cgroup, or else of the machine.",
        ValueKind.SIZE,
        "0",
    ),
    Setting(
        "server.instances",
        "Number of nodes on this machine, which share server.memory_limit and database.max_connections equally.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "server.instance",
        "Which of those nodes this is. Instance 2 adds 1 to each port, and so on. If given, the machine is the default "
        "zone.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "server.max_request_memory",
        "Memory budget for requests in progress. The default is lowered if the caches and the tenant index leave less.",
        ValueKind.SIZE,
        "384MiB",
        minimum=2**20,
    ),
    Setting(
        "server.max_concurrent_streams",
        "Maximum number of streams (Watch, lookups, decisions) open at once; 0 means no limit.",
        ValueKind.INTEGER,
        "10000",
    ),
    Setting(
        "server.max_connection_age",
        "Age at which a client must open a new connection, so that it finds new nodes; 0s means never.",
        ValueKind.DURATION,
        "5m0s",
    ),
    Setting(
        "server.max_connection_age_grace",
        "How long gRPC calls may continue after their connection reaches server.max_connection_age; 0s means no limit.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting("server.host", "Address to listen on; empty or :: means every interface, with IPv4 and IPv6."),
    Setting(
        "server.name_override", "Server name expected in the TLS certificates of other nodes.", env="NAME_OVERRIDE"
    ),
    Setting(
        "server.drain_delay",
        "How long a node keeps serving after it is told to stop, so that load balancers notice first.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "server.stop_with_stdin",
        "Stop when standard input ends, so that a node never outlives the test run that holds the other end of the "
        "pipe.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("server.grpc.port", "Port for gRPC; 0 picks a free one.", ValueKind.PORT, "3478"),
    Setting(
        "server.grpc.transport",
        "Implementation of gRPC: native (the fastest), grpcio or auto. auto selects native if it is installed.",
        default="auto",
        choices=("auto", "native", "grpcio"),
    ),
    Setting("server.grpc.tls.enabled", "Encrypt gRPC with TLS.", ValueKind.SWITCH, "false"),
    Setting("server.grpc.tls.key", "File with the private key for gRPC.", flag="grpc-tls-key-path"),
    Setting(
        "server.grpc.tls.cert",
        "File with the certificate for gRPC; it is read again when it changes.",
        flag="grpc-tls-cert-path",
    ),
    Setting(
        "server.grpc.tls.client_ca",
        "File with the CA for certificates of gRPC clients; if empty, clients need none.",
        flag="grpc-tls-client-ca-path",
    ),
    Setting("server.http.enabled", "Serve the REST API.", ValueKind.SWITCH, "true"),
    Setting("server.http.port", "Port for the REST API; 0 picks a free one.", ValueKind.PORT, "3476"),
    Setting(
        "server.http.idle_timeout",
        "How long an idle REST connection stays open; 0s means no limit. Keep it above your load balancer's idle "
        "timeout.",
        ValueKind.DURATION,
        "10m20s",
    ),
    Setting(
        "server.http.grpc_target_host",
        "Accepted for compatibility, without effect: REST does not go through gRPC.",
        default="127.0.0.1",
        has_effect=False,
    ),
    Setting("server.http.tls.enabled", "Encrypt the REST API with TLS.", ValueKind.SWITCH, "false"),
    Setting("server.http.tls.key", "File with the private key for REST.", flag="http-tls-key-path"),
    Setting(
        "server.http.tls.cert",
        "File with the certificate for REST; it is read again when it changes.",
        flag="http-tls-cert-path",
    ),
    Setting(
        "server.http.tls.client_ca",
        "File with the CA for certificates of REST clients; if empty, clients need none.",
        flag="http-tls-client-ca-path",
    ),
    Setting(
        "server.http.cors_allowed_origins",
        "Web origins that may call from browsers, such as https://app.example.com or https://*.example.com, or *.",
        ValueKind.LIST,
        "*",
    ),
    Setting(
        "server.http.cors_allowed_headers",
        "Request headers that those origins may send; * means all.",
        ValueKind.LIST,
        "*",
    ),
    Setting(
        "server.http.public_url",
        "Public URL of the REST API, for AuthZEN's discovery document. If empty, the document is served only at "
        "localhost.",
    ),
    Setting(
        "server.http.console",
        "Serve the read-only console at /console. Its users see what their keys allow.",
        ValueKind.SWITCH,
        "false",
    ),
    # profiler
    Setting(
        "profiler.enabled",
        "Serve /debug/pprof/, which shows where the node spends time and memory.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("profiler.port", "Port for profiles; empty means 6060, 0 picks a free one."),
    Setting(
        "profiler.token",
        "Token or password for the profiler; without one it listens on 127.0.0.1 only.",
        secrecy=Secrecy.WHOLE,
    ),
    # metrics and health for operations
    Setting(
        "metrics.enabled",
        "Serve /metrics, /livez and /readyz on a separate port, which clients should not reach.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("metrics.port", "Port for metrics and health; 0 picks a free one.", ValueKind.PORT, "9464"),
    # logger
    Setting(
        "logger.level",
        "The least severe events to log: debug, info, warn or error.",
        default="info",
        choices=("debug", "info", "warn", "error"),
    ),
    Setting(
        "logger.output",
        "Format of log lines: text (the default) or json.",
        choices=("", "text", "json"),
    ),
    Setting(
        "logger.slow_calls",
        "Log calls that take at least this long, with the time of each stage; 0s means none.",
        ValueKind.DURATION,
        "1s",
    ),
    Setting("logger.enabled", "Also send logs to a collector.", ValueKind.SWITCH, "false"),
    Setting("logger.exporter", f"How logs are sent: {_OTLP_EXPORTERS}.", default="otlp"),
    Setting("logger.endpoint", "Address of the log collector."),
    Setting("logger.insecure", "Send logs unencrypted.", ValueKind.SWITCH, "false"),
    Setting("logger.urlpath", "Path at the log collector.", env="LOG_URL_PATH"),
    Setting("logger.headers", "Headers sent with logs, name:value each.", ValueKind.LIST, secrecy=Secrecy.WHOLE),
    Setting("logger.protocol", "Protocol to the log collector: http or grpc.", default="http"),
    Setting("logger.service_name", "Name of this service in sent logs.", default="ringward"),
    # authn
    Setting("authn.enabled", "Require a token from every client.", ValueKind.SWITCH, "false"),
    Setting("authn.method", "Which tokens are accepted: preshared or oidc."),
    Setting(
        "authn.preshared.keys", "Tokens that clients may authenticate with.", ValueKind.LIST, secrecy=Secrecy.WHOLE
    ),
    Setting("authn.keys_file", "YAML file of named keys with roles and tenants; changes apply without a restart."),
    Setting("authn.oidc.issuer", "URL of the identity provider that issues the tokens."),
    Setting("authn.oidc.audience", "Audience that the tokens must name."),
    Setting(
        "authn.oidc.client_ids",
        "Clients whose tokens need no audience, such as access tokens of Amazon Cognito.",
        ValueKind.LIST,
    ),
    Setting(
        "authn.oidc.roles_claim",
        "Claim that lists a token's roles, such as scope or realm_access.roles. If empty, every token has all roles "
        "except insight.",
    ),
    Setting("authn.oidc.tenants_claim", "Claim that lists a token's tenants, such as org_id; empty allows all."),
    Setting(
        "authn.oidc.role_prefix",
        "Prefix of the role names in the claim that authn.oidc.roles_claim names.",
        default="ringward:",
    ),
    Setting(
        "authn.oidc.enforce_expiry",
        "Refuse tokens without exp, and end streams when their token expires.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("authn.oidc.refresh_interval", "How often the issuer's keys are fetched.", ValueKind.DURATION, "15m0s"),
    Setting(
        "authn.oidc.backoff_interval",
        "A token signed with an unknown key makes the node fetch the issuer's keys again. Such fetches are limited "
        "per period of this length.",
        ValueKind.DURATION,
        "12s",
    ),
    Setting(
        "authn.oidc.backoff_max_retries",
        "How many more fetches may follow the first within authn.oidc.backoff_interval.",
        ValueKind.INTEGER,
        "5",
        env="AUTHN_OIDC_BACKOFF_RETRIES",
        minimum=0,
    ),
    Setting(
        "authn.oidc.backoff_frequency",
        "Shortest pause between those fetches; 0s spreads them evenly over authn.oidc.backoff_interval.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting("authn.oidc.valid_methods", "Signature methods accepted in tokens.", ValueKind.LIST, "RS256,HS256"),
    Setting(
        "authn.oidc.clock_skew",
        "How far the issuer's clock may differ; expired tokens are accepted for that long.",
        ValueKind.DURATION,
        "30s",
    ),
    # insight
    Setting(
        "insight.keys",
        "Preshared keys that have every role, including insight, which is needed for explanations and the decision "
        "log.",
        ValueKind.LIST,
        secrecy=Secrecy.WHOLE,
    ),
    Setting("insight.scope", "OIDC scope that gives a token the role insight.", default="ringward:insight"),
    # decisions
    Setting("decisions.enabled", "Record checks in the decision log.", ValueKind.SWITCH, "false"),
    Setting(
        "decisions.sink",
        "Where records go: file, otlp (the collector at logger.endpoint) or postgres (a table in the database).",
        default="file",
        choices=("file", "otlp", "postgres"),
    ),
    Setting("decisions.path", "File of the decision log; each node needs its own.", default="decisions.jsonl"),
    Setting(
        "decisions.max_size_mb", "Size at which the file is rotated, in megabytes.", ValueKind.INTEGER, "100", minimum=1
    ),
    Setting("decisions.max_files", "Maximum number of files that are kept.", ValueKind.INTEGER, "10", minimum=1),
    Setting(
        "decisions.keep", "How long records are kept if decisions.sink is postgres.", ValueKind.DURATION, "720h0m0s"
    ),
    Setting(
        "decisions.sample_allowed", "Fraction of allowed checks that is recorded, 0 to 1.", ValueKind.NUMBER, "0.01"
    ),
    Setting(
        "decisions.sample_denied",
        "Fraction of denied and failed checks that is recorded, 0 to 1.",
        ValueKind.NUMBER,
        "1",
    ),
    Setting(
        "decisions.rules",
        "Fractions to record for particular checks, each as TENANT:PERMISSION:FRACTION. * matches any name, and the "
        "first matching rule applies.",
        ValueKind.LIST,
    ),
    Setting(
        "decisions.keep_slow",
        "Record checks that are slow by logger.slow_calls, whatever the fractions and rules.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting(
        "decisions.mask",
        "Fields of the context's data that are not recorded, such as ip or user.email; * for all.",
        ValueKind.LIST,
    ),
    Setting(
        "decisions.queue_size",
        "Maximum number of records that wait to be written.",
        ValueKind.INTEGER,
        "10000",
        minimum=1,
    ),
    Setting(
        "decisions.when_full",
        "What happens when the queue is full: drop discards the oldest records, and wait delays checks. Either way, a"
        " crash loses the queued records.",
        default="drop",
        choices=("drop", "wait"),
    ),
    Setting(
        "decisions.durable",
        "Answer a recorded check only after its record is committed to the file or table. If that fails, the check "
        "fails.",
        ValueKind.SWITCH,
        "false",
    ),
    # tracer
    Setting("tracer.enabled", "Send traces of requests to a collector.", ValueKind.SWITCH, "false"),
    Setting("tracer.exporter", f"How traces are sent: zipkin, jaeger, signoz, gcp, {_OTLP_EXPORTERS}."),
    Setting("tracer.endpoint", "Address of the trace collector."),
    Setting("tracer.insecure", "Send traces unencrypted.", ValueKind.SWITCH, "false"),
    Setting("tracer.urlpath", "Path at the trace collector.", env="TRACER_URL_PATH"),
    Setting("tracer.headers", "Headers sent with traces, name:value each.", ValueKind.LIST, secrecy=Secrecy.WHOLE),
    Setting("tracer.protocol", "Protocol to the trace collector: http or grpc.", default="http"),
    Setting("tracer.service_name", "Name of this service in traces.", default="ringward"),
    Setting(
        "tracer.sampler",
        "Which calls are traced: parent (as the caller decided, else by the ratio), ratio, always or never.",
        default="parent",
        choices=("parent", "ratio", "always", "never"),
    ),
    Setting(
        "tracer.sample_ratio",
        "Fraction of calls that is traced, 0 to 1.",
        ValueKind.NUMBER,
        "1",
    ),
    Setting(
        "tracer.busy_limit",
        "The most calls a second that a busy node traces; 0 for no limit, which is the default if a sampler or a ratio "
        "is given.",
        ValueKind.INTEGER,
        "100",
        minimum=0,
    ),
    # meter
    Setting("meter.enabled", "Send metrics to a collector.", ValueKind.SWITCH, "false"),
    Setting("meter.exporter", f"How metrics are sent: {_OTLP_EXPORTERS}.", default="otlp"),
    Setting("meter.endpoint", "Address of the metrics collector."),
    Setting("meter.insecure", "Send metrics unencrypted.", ValueKind.SWITCH, "false"),
    Setting("meter.urlpath", "Path at the metrics collector.", env="METER_URL_PATH"),
    Setting("meter.headers", "Headers sent with metrics, name:value each.", ValueKind.LIST, secrecy=Secrecy.WHOLE),
    Setting("meter.interval", "Seconds between two exports of metrics.", ValueKind.INTEGER, "300", minimum=1),
    Setting("meter.protocol", "Protocol to the metrics collector: http or grpc.", default="http"),
    Setting("meter.service_name", "Name of this service in metrics.", default="ringward"),
    # service
    Setting(
        "service.circuit_breaker",
        "Accepted for compatibility, without effect: other settings limit what waits for the database.",
        ValueKind.SWITCH,
        "false",
        has_effect=False,
    ),
    Setting(
        "service.watch.enabled",
        "Let clients watch changes of relationships and attributes.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting(
        "service.watch.heartbeat_interval",
        "How long a watch stream may be silent before it gets an empty message.",
        ValueKind.DURATION,
        "30s",
        minimum=1,
    ),
    Setting(
        "service.watch.stall_timeout",
        "How long a client may leave a message of its watch stream unread before the stream is ended.",
        ValueKind.DURATION,
        "30s",
        minimum=1,
    ),
    Setting(
        "service.schema.max_size",
        "Maximum size of a schema that is written or tried as a draft, up to 2MiB. It does not apply to schemas that "
        "are already stored.",
        ValueKind.SIZE,
        "512KiB",
        minimum=1024,
        maximum=MAX_SCHEMA_BYTES,
    ),
    Setting(
        "service.schema.cache.number_of_counters",
        "How many schema versions stay compiled in memory; with 0, only service.schema.cache.max_size limits them.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
    ),
    Setting(
        "service.schema.cache.max_size",
        "Memory budget for compiled schemas, not counting the largest one. The default is lowered to fit the memory "
        "the node may use.",
        ValueKind.SIZE,
        "10%",
    ),
    Setting(
        "service.schema.cache.max_cost", "See service.schema.cache.max_size.", ValueKind.SIZE, "10MiB", has_effect=False
    ),
    Setting(
        "service.permission.bulk_limit",
        "How many checks of a bulk request run at once.",
        ValueKind.INTEGER,
        "100",
        minimum=1,
        has_effect=False,
    ),
    Setting(
        "service.permission.concurrency_limit",
        "How many reads of one check run at once.",
        ValueKind.INTEGER,
        "100",
        minimum=2,
        has_effect=False,
    ),
    Setting(
        "service.permission.cache.number_of_counters",
        "Maximum number of cached answers to checks. Cached intermediate results (sub-checks) are not counted.",
        ValueKind.INTEGER,
        "1000000",
        minimum=1,
    ),
    Setting(
        "service.permission.cache.max_cost",
        "Memory budget for cached answers, as a size or as a share of the memory the node may use.",
        ValueKind.SIZE,
        "2%",
    ),
    Setting(
        "service.permission.index.max_size",
        "Memory budget for the tenant index, which holds relationships and attributes; 0 turns it off. "
        "The default is lowered to fit the memory the node may use.",
        ValueKind.SIZE,
        "50%",
    ),
    Setting(
        "service.snap_tokens",
        "What checks and lookups with a snap token read. at-snapshot (or exact): the data as of that write, "
        "without later revocations. at-least-as-new: the newest data.",
        default="at-snapshot",
        choices=("at-snapshot", "at-least-as-new", "exact"),
    ),
    Setting(
        "service.max_staleness",
        "How stale an answer may be if the call has neither a snap token nor the header ringward-max-staleness; 0s "
        "means never stale.",
        ValueKind.DURATION,
        "0s",
        minimum=0,
    ),
    Setting(
        "service.max_outage_staleness",
        "How old an answer may be while the writable database cannot be reached; 0s means that calls fail.",
        ValueKind.DURATION,
        "0s",
        minimum=0,
    ),
    Setting(
        "service.preload",
        "Tenants to load into memory at the start: ids, prefixes such as acme-*, or *. In a cluster, a node loads "
        "those that are placed on it.",
        ValueKind.LIST,
    ),
    # database
    Setting(
        "database.engine",
        "Where data is stored: sqlite (one file), memory (lost at exit) or postgres. A PostgreSQL URI implies "
        "postgres.",
        default="sqlite",
        choices=("sqlite", "memory", "postgres"),
    ),
    Setting(
        "database.uri",
        "postgres://… URI of the database. For sqlite, the path of its file, by default ringward/ringward.db in your "
        "user's data folder.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.writer.uri",
        "PostgreSQL server for writes, if database.uri is not given.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.reader.uri",
        "PostgreSQL read replica, used for a read if it has caught up with the read's snapshot. Needs "
        "database.writer.uri.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.password_file",
        "File with the password or token for PostgreSQL; it is read again for each new connection.",
    ),
    Setting("database.auto_migrate", "Migrate PostgreSQL's tables when a node starts.", ValueKind.SWITCH, "true"),
    Setting(
        "database.max_connections",
        "Maximum number of connections to each PostgreSQL server; 0 means database.max_open_connections.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
    ),
    Setting(
        "database.max_open_connections",
        "Older name of database.max_connections; 0 means 20.",
        ValueKind.INTEGER,
        "20",
        minimum=0,
    ),
    Setting(
        "database.max_idle_connections",
        "Minimum number of connections kept open if database.min_connections is 0.",
        ValueKind.INTEGER,
        "1",
        minimum=0,
    ),
    Setting(
        "database.max_connection_lifetime",
        "Age at which a connection is replaced; 0s means never.",
        ValueKind.DURATION,
        "5m0s",
    ),
    Setting(
        "database.max_connection_idle_time",
        "How long a connection may be idle before it is closed; 0s means no limit.",
        ValueKind.DURATION,
        "1m0s",
    ),
    Setting("database.min_connections", "Minimum number of connections kept open.", ValueKind.INTEGER, "0", minimum=0),
    Setting(
        "database.min_idle_connections",
        "Another name of database.min_connections; the larger value counts.",
        ValueKind.INTEGER,
        "1",
        minimum=0,
    ),
    Setting(
        "database.health_check_period",
        "How often idle connections are probed; 0s means every minute.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "database.max_connection_lifetime_jitter",
        "Maximum random time added to a connection's lifetime; 0s means a fifth of the lifetime.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "database.connect_timeout", "How long opening a connection may take; 0s means 5s.", ValueKind.DURATION, "0s"
    ),
    Setting(
        "database.max_data_per_write",
        "Maximum number of relationships and attributes in one write.",
        ValueKind.INTEGER,
        "1000",
        minimum=1,
    ),
    Setting(
        "database.max_retries",
        "How many times a write that conflicts with another is retried.",
        ValueKind.INTEGER,
        "10",
        minimum=0,
    ),
    Setting(
        "database.group_commit",
        "Commit concurrent writes to a tenant in one transaction. They then share a snap token and a Watch message.",
        ValueKind.SWITCH,
        "true",
    ),
    Setting(
        "database.watch_buffer_size",
        "How many recent transactions of each watched tenant are kept in memory.",
        ValueKind.INTEGER,
        "100",
        minimum=1,
    ),
    Setting(
        "database.garbage_collection.enabled",
        "Delete old versions of data. Needs database.garbage_collection.window.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting(
        "database.garbage_collection.interval",
        "Pause between two runs of garbage collection.",
        ValueKind.DURATION,
        "3m",
    ),
    Setting(
        "database.garbage_collection.timeout",
        "How long one run of garbage collection may take.",
        ValueKind.DURATION,
        "5m",
    ),
    Setting(
        "database.garbage_collection.window",
        "How long old versions of data are kept, and therefore how long a snap token's snapshot can be read.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "database.history.retention",
        "How long the history of changes is kept; 0 keeps it forever.",
        ValueKind.DURATION,
        "8760h0m0s",
    ),
    # distributed
    Setting("distributed.enabled", "Run as a member of a cluster.", ValueKind.SWITCH, "false"),
    Setting(
        "distributed.address",
        "How the other nodes are found: a URL that begins with serf, consul, redis, kubernetes, dns or static.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting("distributed.port", "Port for calls between nodes.", ValueKind.PORT, "5000"),
    Setting("distributed.advertise", "host:port at which other nodes reach this one; also its name in the cluster."),
    Setting("distributed.zone", "Availability zone of this node."),
    Setting(
        "distributed.weight",
        "This node's share of the cluster's work, relative to the other nodes' weights: 1 to 100.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "distributed.scope",
        "Which nodes form a ring: cluster (all of them) or zone (those of each zone).",
        default="cluster",
        choices=("cluster", "zone"),
    ),
    Setting(
        "distributed.forward",
        "Which checks go to the node that owns them: all, costly (those that cost more to answer than to forward), "
        "or auto (all, unless the node is busy).",
        default="auto",
        choices=("auto", "all", "costly"),
    ),
    Setting(
        "distributed.warm_up",
        "How long a starting node may spend loading tenants into memory before it serves, also outside a cluster; 0s "
        "turns the warm-up off.",
        ValueKind.DURATION,
        "1m0s",
    ),
    Setting(
        "distributed.cluster_key",
        "Secret with which nodes authenticate each other; without it, the first preshared key is used.",
        secrecy=Secrecy.WHOLE,
    ),
    Setting("distributed.cluster_key_file", "File with distributed.cluster_key; it is read at the start."),
    Setting("distributed.tls.enabled", "Encrypt calls between nodes with TLS.", ValueKind.SWITCH, "false"),
    Setting("distributed.tls.cert", "File with the certificate of this node for other nodes."),
    Setting("distributed.tls.key", "File with the private key of that certificate, unencrypted."),
    Setting("distributed.tls.client_ca", "File with the CA that signed the certificates of all nodes."),
    Setting(
        "distributed.partition_count",
        "Number of partitions of the keys; 0 means 271.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
        has_effect=False,
    ),
    Setting(
        "distributed.replication_factor",
        "Ring positions per node; 0 means 20.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
        has_effect=False,
    ),
    Setting(
        "distributed.load",
        "Highest load of a node relative to the mean; 0 means 1.25.",
        ValueKind.NUMBER,
        "0",
        minimum=0,
        has_effect=False,
    ),
    Setting(
        "distributed.picker_width",
        "How many owners a key may have; 0 means 1.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
        has_effect=False,
    ),
)

SETTINGS_BY_KEY = {setting.key: setting for setting in SETTINGS}

UNUSED_KEYS = frozenset({"logger.file", "service.data"})
"""Keys of Permify's sample file that Permify does not read either."""
