"""The table of all settings, from which ``serve``, ``config``, the Helm chart's schema and the reference are made.

Names, kinds and defaults are Permify's, except that data is stored in an SQLite file, telemetry is named ``ringward``,
metrics are not sent anywhere, and no web page may call by default. Each entry says only what differs from the defaults
of ``Setting``.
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
        "URL of a Redis server, such as redis://host:6379, through which all nodes share one server.rate_limit. If "
        "empty, each node applies the limit by itself.",
        env="RATE_LIMIT_REDIS",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "server.max_concurrent_requests",
        "Maximum number of calls in progress at once; 0 means no limit. If unset, the limit is lowered to the number "
        "of calls that fit into server.max_request_memory.",
        ValueKind.INTEGER,
        "10000",
    ),
    Setting(
        "server.memory_limit",
        "Memory that the node may use, as a size such as 2GiB or as a percentage. 0 means the memory limit of the "
        "node's cgroup or, if there is none, the machine's memory.",
        ValueKind.SIZE,
        "0",
    ),
    Setting(
        "server.instances",
        "Number of nodes that run on this machine. Each of them gets an equal part of server.memory_limit and of "
        "database.max_connections.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "server.instance",
        "Which of a machine's nodes this is, from 1. Instance 2 adds 1 to each port, instance 3 adds 2, and so on. If "
        "set, distributed.zone defaults to the node's host.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "server.max_request_memory",
        "Memory budget for requests in progress. If you don't set it, the budget is lowered to fit into the memory "
        "that the caches and the tenant index leave free.",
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
        "How long a client may keep a connection before it must open a new one; 0s means no limit. Reconnecting lets "
        "clients reach nodes that were added later.",
        ValueKind.DURATION,
        "5m0s",
    ),
    Setting(
        "server.max_connection_age_grace",
        "How long gRPC calls may continue after their connection reaches server.max_connection_age; 0s means no limit.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "server.host",
        "Address to listen on; :: means every interface, with IPv4 and IPv6. If empty: every interface if callers must "
        "authenticate, else 127.0.0.1.",
    ),
    Setting(
        "server.default_host",
        "Address to listen on if server.host is empty. The container image sets it to ::, because a published port "
        "cannot reach a container's loopback interface.",
    ),
    Setting(
        "server.name_override", "Server name expected in the TLS certificates of other nodes.", env="NAME_OVERRIDE"
    ),
    Setting(
        "server.drain_delay",
        "How long a node keeps serving after it is told to stop, so that load balancers have time to stop sending it "
        "calls.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "server.stop_with_stdin",
        "Stop the node when its standard input is closed. A test can start the node with a pipe as its input, so that "
        "the node stops when the test process ends.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("server.grpc.port", "Port for gRPC; 0 picks a free one.", ValueKind.PORT, "3478"),
    Setting(
        "server.grpc.transport",
        "Implementation of gRPC: native (the fastest), grpcio or auto. With auto, the node uses native if it is "
        "installed, and grpcio otherwise.",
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
        "File with the CA that must have signed the certificates of gRPC clients. If empty, clients need no "
        "certificate.",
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
        "File with the CA that must have signed the certificates of REST clients. If empty, clients need no "
        "certificate.",
        flag="http-tls-client-ca-path",
    ),
    Setting(
        "server.http.cors_allowed_origins",
        "Web origins that may call the REST API besides the node's own, such as https://app.example.com or "
        "https://*.example.com; * allows all origins.",
        ValueKind.LIST,
    ),
    Setting(
        "server.http.cors_allowed_headers",
        "Request headers that a browser may send from the origins in server.http.cors_allowed_origins; * allows all "
        "headers.",
        ValueKind.LIST,
        "*",
    ),
    Setting(
        "server.http.public_url",
        "URL at which clients reach the REST API, for the console and AuthZEN's discovery. If empty, discovery works "
        "only under localhost.",
    ),
    Setting(
        "server.http.console",
        "Serve the read-only web console at /console. Each user of the console sees only what their API key allows.",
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
    Setting("profiler.port", "Port of the profiler. Empty means 6060, and 0 picks a free port."),
    Setting(
        "profiler.token",
        "Secret that a client of the profiler must send, as a token or as a password. If empty, the profiler listens "
        "on 127.0.0.1 only.",
        secrecy=Secrecy.WHOLE,
    ),
    # metrics and health for operations
    Setting(
        "metrics.enabled",
        "Serve /metrics, /livez and /readyz on a separate port, metrics.port. Don't expose that port to the clients "
        "of the API.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting("metrics.host", "Address on which metrics and health are served. If empty, that of server.host."),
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
        "Log each call that takes at least this long, with the time that the call spent in each stage; 0s turns this "
        "off.",
        ValueKind.DURATION,
        "1s",
    ),
    Setting("logger.enabled", "Also send logs to a collector.", ValueKind.SWITCH, "false"),
    Setting("logger.exporter", f"How logs are sent: {_OTLP_EXPORTERS}.", default="otlp"),
    Setting("logger.endpoint", "Address of the log collector."),
    Setting("logger.insecure", "Send logs unencrypted.", ValueKind.SWITCH, "false"),
    Setting("logger.urlpath", "URL path to which logs are sent at the collector.", env="LOG_URL_PATH"),
    Setting(
        "logger.headers", "Headers sent with logs, each in the form name:value.", ValueKind.LIST, secrecy=Secrecy.WHOLE
    ),
    Setting("logger.protocol", "Protocol to the log collector: http or grpc.", default="http"),
    Setting("logger.service_name", "Name of this service in sent logs.", default="ringward"),
    # authn
    Setting(
        "authn.enabled",
        "Require a token from every client. If unset, any other authn setting or insight.keys turns it on.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting(
        "authn.method",
        "Which tokens are accepted: preshared or oidc. If empty, the method that your other authn settings are for.",
    ),
    Setting(
        "authn.preshared.keys", "Tokens that clients may authenticate with.", ValueKind.LIST, secrecy=Secrecy.WHOLE
    ),
    Setting("authn.keys_file", "YAML file of named keys with roles and tenants; changes apply without a restart."),
    Setting("authn.oidc.issuer", "URL of the identity provider that issues the tokens."),
    Setting("authn.oidc.audience", "Audience that the tokens must name."),
    Setting(
        "authn.oidc.client_ids",
        "Ids of the OIDC clients whose tokens are accepted even if the tokens name no audience. Access tokens of "
        "Amazon Cognito, for example, name no audience.",
        ValueKind.LIST,
    ),
    Setting(
        "authn.oidc.roles_claim",
        "Claim that lists a token's roles, such as scope or realm_access.roles. OIDC needs this setting or "
        "authn.oidc.roles.",
    ),
    Setting(
        "authn.oidc.roles",
        "Roles that every token has, such as check,read, in addition to those in its authn.oidc.roles_claim.",
        ValueKind.LIST,
    ),
    Setting(
        "authn.oidc.tenants_claim",
        "Claim that lists the tenants that a token may use, such as org_id. OIDC needs either this setting or "
        "authn.oidc.tenants.",
    ),
    Setting(
        "authn.oidc.tenants",
        "Tenants that every token may use: ids, prefixes such as eu-*, or * for all. If customers hold tokens, set "
        "authn.oidc.tenants_claim instead.",
        ValueKind.LIST,
    ),
    Setting(
        "authn.oidc.role_prefix",
        "Prefix of the role names in a token's roles claim (authn.oidc.roles_claim). With the default, ringward:check "
        "gives the role check.",
        default="ringward:",
    ),
    Setting(
        "authn.oidc.enforce_expiry",
        "Must be true: a token needs an expiry time (the claim exp), and a stream ends when its token expires.",
        ValueKind.SWITCH,
        "true",
    ),
    Setting("authn.oidc.refresh_interval", "How often the issuer's keys are fetched.", ValueKind.DURATION, "15m0s"),
    Setting(
        "authn.oidc.backoff_interval",
        "A token signed with an unknown key makes the node fetch the issuer's keys again. This is the period in which "
        "authn.oidc.backoff_max_retries limits such fetches.",
        ValueKind.DURATION,
        "12s",
    ),
    Setting(
        "authn.oidc.backoff_max_retries",
        "Limits how often tokens with an unknown key make the node fetch the issuer's keys. The default, 5, allows 1 "
        "+ 5 such fetches in each authn.oidc.backoff_interval.",
        ValueKind.INTEGER,
        "5",
        env="AUTHN_OIDC_BACKOFF_RETRIES",
        minimum=0,
    ),
    Setting(
        "authn.oidc.backoff_frequency",
        "Minimum pause before a token with an unknown key makes the node fetch keys once more. 0s spreads the allowed "
        "fetches evenly over authn.oidc.backoff_interval.",
        ValueKind.DURATION,
        "0s",
    ),
    Setting(
        "authn.oidc.valid_methods",
        "Signature methods accepted in tokens. HS256, HS384 and HS512 may be listed, but are never accepted.",
        ValueKind.LIST,
        "RS256,HS256",
    ),
    Setting(
        "authn.oidc.clock_skew",
        "How far the issuer's clock may differ from the node's clock. A token is still accepted for this long after it "
        "has expired.",
        ValueKind.DURATION,
        "30s",
    ),
    # insight
    Setting(
        "insight.keys",
        "Preshared keys that have every role, including the role insight. A caller needs that role to explain checks "
        "and to read the decision log.",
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
    Setting("decisions.path", "File of the decision log; each node needs its own file.", default="decisions.jsonl"),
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
        "Sampling rules, each as TENANT:PERMISSION:FRACTION. acme:delete:1 records every check of delete in the "
        "tenant acme. * matches any name; the first match applies.",
        ValueKind.LIST,
    ),
    Setting(
        "decisions.keep_slow",
        "Also record checks that take at least as long as logger.slow_calls, even if the sampling fractions and "
        "decisions.rules would leave them out.",
        ValueKind.SWITCH,
        "false",
    ),
    Setting(
        "decisions.mask",
        "Fields of a request's context.data that are left out of the records, such as ip or user.email; * leaves out "
        "all fields.",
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
        "What to do if the queue of records is full. drop: discard the oldest records. wait: delay checks until there "
        "is room. A crash loses the queued records either way.",
        default="drop",
        choices=("drop", "wait"),
    ),
    Setting(
        "decisions.durable",
        "Commit a check's record to the file or table before answering the check. If the commit fails, the check "
        "fails. Checks that are not recorded are not affected.",
        ValueKind.SWITCH,
        "false",
    ),
    # tracer
    Setting("tracer.enabled", "Send traces of requests to a collector.", ValueKind.SWITCH, "false"),
    Setting("tracer.exporter", f"How traces are sent: zipkin, jaeger, signoz, gcp, {_OTLP_EXPORTERS}."),
    Setting("tracer.endpoint", "Address of the trace collector."),
    Setting("tracer.insecure", "Send traces unencrypted.", ValueKind.SWITCH, "false"),
    Setting("tracer.urlpath", "URL path to which traces are sent at the collector.", env="TRACER_URL_PATH"),
    Setting(
        "tracer.headers",
        "Headers sent with traces, each in the form name:value.",
        ValueKind.LIST,
        secrecy=Secrecy.WHOLE,
    ),
    Setting("tracer.protocol", "Protocol to the trace collector: http or grpc.", default="http"),
    Setting("tracer.service_name", "Name of this service in traces.", default="ringward"),
    Setting(
        "tracer.sampler",
        "Which calls are traced: always, never, ratio or parent. ratio traces the fraction tracer.sample_ratio. "
        "parent follows the caller's choice if any, else the ratio.",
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
        "Maximum calls per second that a node traces while checks are queuing up; 0 means no limit. If you set "
        "tracer.sampler or tracer.sample_ratio, the default is 0.",
        ValueKind.INTEGER,
        "100",
        minimum=0,
    ),
    # meter
    Setting("meter.enabled", "Send metrics to a collector.", ValueKind.SWITCH, "false"),
    Setting("meter.exporter", f"How metrics are sent: {_OTLP_EXPORTERS}.", default="otlp"),
    Setting("meter.endpoint", "Address of the metrics collector."),
    Setting("meter.insecure", "Send metrics unencrypted.", ValueKind.SWITCH, "false"),
    Setting("meter.urlpath", "URL path to which metrics are sent at the collector.", env="METER_URL_PATH"),
    Setting(
        "meter.headers",
        "Headers sent with metrics, each in the form name:value.",
        ValueKind.LIST,
        secrecy=Secrecy.WHOLE,
    ),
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
        "How long a watch stream may be silent before the node sends an empty message on it.",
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
        "Maximum size of a schema that is written or tried as a draft. You can raise the limit to 2MiB. It does not "
        "apply to schemas that are already stored.",
        ValueKind.SIZE,
        "512KiB",
        minimum=1024,
        maximum=MAX_SCHEMA_BYTES,
    ),
    Setting(
        "service.schema.cache.number_of_counters",
        "Maximum number of compiled schema versions that stay in memory. With 0, only service.schema.cache.max_size "
        "limits their number.",
        ValueKind.INTEGER,
        "0",
        minimum=0,
    ),
    Setting(
        "service.schema.cache.max_size",
        "Memory budget for compiled schemas. The largest schema does not count towards the budget. If you don't set "
        "it, a node with little memory uses a smaller budget.",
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
        "service.permission.max_traversal_nodes",
        "How many relations and permissions one lookup of subjects may visit; 0 means no limit.",
        ValueKind.INTEGER,
        "100000",
        minimum=0,
    ),
    Setting(
        "service.permission.max_expand_tree_size",
        "Maximum size of the tree of one Expand, in which each relation, permission, rule and listed subject counts "
        "as one; 0 means no limit.",
        ValueKind.INTEGER,
        "25000",
        minimum=0,
    ),
    Setting(
        "service.permission.cache.number_of_counters",
        "Maximum number of cached answers to checks. Cached intermediate results, such as a folder's answer within a "
        "check of a document, are not counted.",
        ValueKind.INTEGER,
        "1000000",
        minimum=1,
    ),
    Setting(
        "service.permission.cache.max_cost",
        "Memory budget for cached answers, as a size or as a percentage of the memory that the node may use.",
        ValueKind.SIZE,
        "2%",
    ),
    Setting(
        "service.permission.index.max_size",
        "Memory budget for the tenant index, the in-memory copy of relationships and attributes; 0 turns it off. If "
        "unset, a node with little memory uses a smaller budget.",
        ValueKind.SIZE,
        "50%",
    ),
    Setting(
        "service.snap_tokens",
        "What a check or lookup with a snap token sees. at-least-as-new: the newest data. at-snapshot: "
        "the token's data, missing later revocations.",
        default="at-least-as-new",
        choices=("at-least-as-new", "at-snapshot"),
    ),
    Setting(
        "service.max_staleness",
        "How far out of date an answer may be; 0s means not at all. This applies to calls that send neither a snap "
        "token nor the header ringward-max-staleness.",
        ValueKind.DURATION,
        "0s",
        minimum=0,
    ),
    Setting(
        "service.max_outage_staleness",
        "How far out of date an answer may be while the node cannot reach the database server that accepts writes. "
        "With 0s, calls fail during such an outage.",
        ValueKind.DURATION,
        "0s",
        minimum=0,
    ),
    Setting(
        "service.preload",
        "Tenants to load into memory at start-up: ids, prefixes such as acme-*, or * for all. In a cluster, a node "
        "loads only the listed tenants that are assigned to it.",
        ValueKind.LIST,
    ),
    # database
    Setting(
        "database.engine",
        "Where data is stored: sqlite (one file), memory (lost at exit) or postgres. If you give a PostgreSQL URI, the "
        "default is postgres.",
        default="sqlite",
        choices=("sqlite", "memory", "postgres"),
    ),
    Setting(
        "database.uri",
        "postgres://… URI of the database. With the engine sqlite, this is the path of the database file, by default "
        "ringward/ringward.db in your user's data folder.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.writer.uri",
        "URI of the PostgreSQL server that accepts writes. It is used if database.uri is not set.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.reader.uri",
        "URI of a PostgreSQL read replica. A read uses the replica only if the replica has all the writes that the "
        "read must see. You must also set database.writer.uri.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting(
        "database.password_file",
        "File with the password or token for PostgreSQL; it is read again for each new connection.",
    ),
    Setting("database.auto_migrate", "Migrate PostgreSQL's tables when a node starts.", ValueKind.SWITCH, "true"),
    Setting(
        "database.max_connections",
        "Maximum number of connections to each PostgreSQL server. With 0, the value of database.max_open_connections "
        "applies.",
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
        "Another name for database.min_connections. The larger of the two values applies.",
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
        "Commit concurrent writes to a tenant in one transaction. Writes that are committed together return the same "
        "snap token, and Watch reports them in one message.",
        ValueKind.SWITCH,
        "true",
    ),
    Setting(
        "database.watch_buffer_size",
        "How many of a tenant's recent transactions a node keeps in memory while clients watch the tenant's changes.",
        ValueKind.INTEGER,
        "100",
        minimum=1,
    ),
    Setting(
        "database.garbage_collection.enabled",
        "Permanently remove old versions of data, that is, deleted or replaced relationships and attributes. You must "
        "also set database.garbage_collection.window.",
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
        "How long deleted or replaced data is kept. For this long, a call with an old snap token can still read the "
        "data as it was when the token was returned.",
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
        "How this node finds the other nodes: a URL whose scheme is serf, consul, redis, kubernetes, dns or static.",
        secrecy=Secrecy.ADDRESS,
    ),
    Setting("distributed.host", "Address to listen on for calls from other nodes. If empty, that of server.host."),
    Setting("distributed.port", "Port for calls between nodes.", ValueKind.PORT, "5000"),
    Setting(
        "distributed.advertise",
        "Address at which other nodes reach this node, as host:port. The address is also the node's name in the "
        "cluster.",
    ),
    Setting("distributed.zone", "Availability zone of this node."),
    Setting(
        "distributed.weight",
        "Weight of this node, from 1 to 100. A node with weight 2 gets about twice as much of the cluster's work as a "
        "node with weight 1.",
        ValueKind.INTEGER,
        "1",
        minimum=1,
    ),
    Setting(
        "distributed.scope",
        "Which nodes divide the work among themselves on one hash ring. With cluster, all nodes form one ring. With "
        "zone, each availability zone has its own ring.",
        default="cluster",
        choices=("cluster", "zone"),
    ),
    Setting(
        "distributed.forward",
        "Which checks a node forwards to the node responsible for them. costly: only expensive checks. all: every "
        "check. auto: like all, but fewer while the node is busy.",
        default="costly",
        choices=("costly", "auto", "all"),
    ),
    Setting(
        "distributed.warm_up",
        "How long a starting node may spend loading tenants into memory before it serves calls; 0s turns this warm-up "
        "off. It also applies to a node without a cluster.",
        ValueKind.DURATION,
        "1m0s",
    ),
    Setting(
        "distributed.cluster_key",
        "Secret with which nodes authenticate each other. A cluster needs this key or distributed.tls, unless it runs "
        "on loopback without authentication.",
        secrecy=Secrecy.WHOLE,
    ),
    Setting(
        "distributed.cluster_key_file",
        "File that contains the value of distributed.cluster_key. It is read when the node starts.",
    ),
    Setting("distributed.tls.enabled", "Encrypt calls between nodes with TLS.", ValueKind.SWITCH, "false"),
    Setting("distributed.tls.cert", "File with the certificate that this node presents to other nodes."),
    Setting("distributed.tls.key", "File with the unencrypted private key for distributed.tls.cert."),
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
