"""Loads the configuration of a node from flags, environment variables, a file and defaults, in this order.

``load_configuration`` collects all problems instead of raising at the first. ``node_settings`` raises if there are any.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from pathlib import Path
from typing import cast

from ringward.api.settings import (
    DecisionLogSettings,
    DecisionSink,
    LimitSettings,
    OperationsSettings,
    ProfilerSettings,
    RestSettings,
    TlsSettings,
    WatchSettings,
    WhenFull,
)
from ringward.auth.settings import AuthSettings, InsightSettings, KeyFileSettings, OidcSettings, PresharedSettings
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.redis_server import RedisServer
from ringward.config.access import blank_problems, derived_hosts, implied_method, setting_that_asks_for_authentication
from ringward.config.checks import decision_rule, destination_of, profiler_port, sqlite_path
from ringward.config.default_file import choose_file
from ringward.config.instances import instance_problems, max_connections, port_offset, values_of_instance
from ringward.config.memory_budget import (
    MIN_LIMIT_BYTES,
    derived_budgets,
    memory_problems,
    memory_warnings,
    share_of_instance,
)
from ringward.config.otel_variables import otel_settings
from ringward.config.postgres_uri import PostgresUri, is_postgres_address
from ringward.config.scopes import NODE, SettingScope
from ringward.config.setting import Secrecy, Setting, Value
from ringward.config.settings_table import SETTINGS, SETTINGS_BY_KEY
from ringward.config.sources import RawSetting, SourceSettings, from_environment, from_file, from_flags
from ringward.model.caller import Role
from ringward.model.current_call import StalenessBound
from ringward.model.errors import InvalidRequest
from ringward.model.lookup import TraversalLimits
from ringward.node.settings import (
    ClusterSettings,
    DatabaseEngine,
    DatabaseSettings,
    GarbageCollection,
    GrpcTransport,
    NodeSettings,
)
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.sampling import Sampler
from ringward.telemetry.settings import LogSettings, MeterSettings, TelemetrySettings, TraceSettings
from ringward.text.memory_limit import MemoryLimit, detected_memory_limit
from ringward.text.secret_files import read_secret
from ringward.version import installed_version

_USUAL_PROBE_PERIOD_S = 60.0
_USUAL_CONNECT_TIMEOUT_S = 5.0
_UNLIMITED_S = 10 * 365 * 86400.0  # what 0s means for a connection's lifetime; a timer cannot be infinite


class ValueSource(Enum):
    """Which source a value comes from."""

    FLAG = "flag"
    ENVIRONMENT = "environment"
    FILE = "file"
    DEFAULT = "default"


@dataclass(frozen=True, slots=True)
class Origin:
    """Where a value comes from.

    Attributes:
        place: The flag, the variable or ``file:line``; empty for a default.
    """

    source: ValueSource
    place: str = ""


@dataclass(frozen=True, slots=True)
class Configuration:
    """A value for every setting, with its origin, by key in the order of the table.

    Attributes:
        problems: What keeps a node from starting, one line each. A setting with an invalid value has its default.
        warnings: What is probably not intended.
        file: The configuration file that was read, if any.
        memory: What this node may use.
    """

    values: Mapping[str, Value]
    origins: Mapping[str, Origin]
    memory: MemoryLimit
    problems: Sequence[str] = ()
    warnings: Sequence[str] = ()
    file: Path | None = None

    def text(self, key: str) -> str:
        """Return the value of a text setting."""
        return str(self.values[key])

    def integer(self, key: str) -> int:
        """Return the value of an integer setting."""
        return int(self._number(key))

    def seconds(self, key: str) -> float:
        """Return the value of a duration setting, in seconds."""
        return float(self._number(key))

    def number(self, key: str) -> float:
        """Return the value of a numeric setting."""
        return float(self._number(key))

    def items(self, key: str) -> tuple[str, ...]:
        """Return the value of a list setting."""
        value = self.values[key]
        if not isinstance(value, tuple):
            raise TypeError(f"{key} is not a list")
        return value

    def is_on(self, key: str) -> bool:
        """Return whether a switch is on."""
        return self.values[key] is True

    def _number(self, key: str) -> int | float:
        value = self.values[key]
        if not isinstance(value, int | float):
            raise TypeError(f"{key} is not a number: {value!r}")
        return value


class InvalidConfiguration(InvalidRequest):
    """The configuration has problems that keep a node from starting; ``problems`` are one line each."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__("\n".join(problems))
        self.problems = tuple(problems)


def load_configuration(
    *,
    flags: Mapping[str, Sequence[str]],
    file: Path | None,
    environment: Mapping[str, str],
    folder: Path = Path(),
    scope: SettingScope = NODE,
) -> Configuration:
    """Load the configuration from all sources, collecting its problems and warnings.

    Args:
        flags: The texts on the command line, by the key of their setting.
        file: The configuration file; None to look for one in config/ below ``folder``.
        environment: All variables; those of other programs are ignored.
        scope: The settings to read and check.
    """
    path, file_problems, file_warnings = choose_file(file, folder)
    readings = {
        ValueSource.FLAG: from_flags(flags),
        ValueSource.ENVIRONMENT: from_environment(environment),
        ValueSource.FILE: from_file(path, scope.keys) if path else SourceSettings(),
    }
    problems = [problem for reading in readings.values() for problem in reading.problems]
    warnings = [warning for reading in readings.values() for warning in reading.warnings]
    # The other sizes can be shares of this limit, so it comes first. The loop below reports its problems.
    detected, memory = _memory_limits(readings if scope is NODE else {})
    values: dict[str, Value] = {}
    origins: dict[str, Origin] = {}
    for setting in SETTINGS:
        memory_bytes = detected.size_bytes if setting.key == "server.memory_limit" else memory.size_bytes
        values[setting.key], origins[setting.key] = _resolve(
            setting, readings if setting.key in scope.keys else {}, problems, memory_bytes
        )
    # Implied values have the lowest priority, so they are applied once it is known which settings are given.
    _apply_address_options(values, origins, problems)
    _apply_cluster_key_file(values, origins, problems)
    if scope is NODE:
        problems += _apply_access(values, origins, readings)
        warnings += _apply_otel_variables(values, origins, environment)
        problems += [*memory_problems(values), *instance_problems(values)]
        values.update(values_of_instance(values))
    if values["database.engine"] == "postgres" and environment.get("PGOPTIONS"):
        warnings.append("PGOPTIONS: ignored; put its value into the database's address, as the option `options`")
    if values["database.engine"] == "sqlite" and not values["database.uri"]:
        values["database.uri"] = str(_default_database(environment))
    # The default database file and the derived budgets keep the origin DEFAULT, so they don't count as given.
    places = {key: origin.place for key, origin in origins.items() if origin.source is not ValueSource.DEFAULT}
    if "tracer.busy_limit" not in places and places.keys() & {"tracer.sampler", "tracer.sample_ratio"}:
        values["tracer.busy_limit"] = 0  # the user has said which calls to trace
    values.update(derived_budgets(values, given=places, limit=memory.size_bytes))
    warnings += memory_warnings(values, limit=memory.size_bytes, detected=detected)
    more_problems, more_warnings = scope.check(values, places)
    problems = [*file_problems, *problems, *more_problems]
    return Configuration(values, origins, memory, tuple(problems), (*file_warnings, *warnings, *more_warnings), path)


def node_settings(configuration: Configuration) -> NodeSettings:
    """Convert a configuration into the settings of a node.

    Raises:
        InvalidConfiguration: The configuration has problems.
    """
    if configuration.problems:
        raise InvalidConfiguration(configuration.problems)
    age_s = configuration.seconds("server.max_connection_age") or math.inf
    age_grace_s = configuration.seconds("server.max_connection_age_grace") or math.inf
    return NodeSettings(
        host=configuration.text("server.host"),
        grpc_port=configuration.integer("server.grpc.port"),
        grpc_transport=GrpcTransport(configuration.text("server.grpc.transport")),
        connection_age_s=age_s,
        connection_age_grace_s=age_grace_s,
        max_schema_bytes=configuration.integer("service.schema.max_size"),
        schema_cache_entries=configuration.integer("service.schema.cache.number_of_counters"),
        schema_cache_bytes=configuration.integer("service.schema.cache.max_size"),
        answer_cache_entries=configuration.integer("service.permission.cache.number_of_counters"),
        answer_cache_bytes=configuration.integer("service.permission.cache.max_cost"),
        index_bytes=configuration.integer("service.permission.index.max_size"),
        traversal=TraversalLimits(
            visits=configuration.integer("service.permission.max_traversal_nodes"),
            tree_size=configuration.integer("service.permission.max_expand_tree_size"),
        ),
        database=_database_settings(configuration),
        auth=_auth_settings(configuration),
        insight=InsightSettings(configuration.items("insight.keys"), configuration.text("insight.scope")),
        limits=_limit_settings(configuration),
        watch=WatchSettings(
            enabled=configuration.is_on("service.watch.enabled"),
            heartbeat_interval_s=configuration.seconds("service.watch.heartbeat_interval"),
            stall_timeout_s=configuration.seconds("service.watch.stall_timeout"),
            # A stream may begin just before its connection reaches the maximum age. Only the grace period is left then.
            max_s=age_grace_s if age_s < math.inf else math.inf,
        ),
        http=_rest_settings(configuration),
        grpc_tls=_tls_settings(configuration, "server.grpc.tls"),
        http_tls=_tls_settings(configuration, "server.http.tls"),
        cluster=_cluster_settings(configuration),
        drain_s=configuration.seconds("server.drain_delay"),
        slow_call_s=configuration.seconds("logger.slow_calls"),
        preload=configuration.items("service.preload"),
        warm_up_s=configuration.seconds("distributed.warm_up"),
        staleness=StalenessBound(
            configuration.seconds("service.max_staleness"), configuration.seconds("service.max_outage_staleness")
        ),
        advances_tokens=configuration.text("service.snap_tokens") == "at-least-as-new",
        telemetry=_telemetry_settings(configuration),
        operations=_operations_settings(configuration),
        profiler=_profiler_settings(configuration),
        decisions=_decision_log_settings(configuration),
    )


def _resolve(
    setting: Setting,
    readings: Mapping[ValueSource, SourceSettings],
    problems: list[str],
    memory_bytes: int | None = None,
) -> tuple[Value, Origin]:
    """Return a setting's value and origin from the first source that has it, else its default.

    An invalid value is added to ``problems``, and gives the default too.
    """
    for source, reading in readings.items():
        given = reading.given.get(setting.key)
        if given is None:
            continue
        try:
            return setting.parse(given.text, memory_bytes), Origin(source, given.place)
        except ValueError as error:
            problems.append(_describe(setting, given, error))
            break
    return setting.parse(setting.default, memory_bytes), Origin(ValueSource.DEFAULT)


def _memory_limits(readings: Mapping[ValueSource, SourceSettings]) -> tuple[MemoryLimit, MemoryLimit]:
    """Return the detected limit of all nodes of this machine together, and the memory that this node may use."""
    instances = cast("int", _resolve(SETTINGS_BY_KEY["server.instances"], readings, [])[0])
    detected = detected_memory_limit(instances=instances)
    size_bytes, origin = _resolve(SETTINGS_BY_KEY["server.memory_limit"], readings, [], detected.size_bytes)
    given = MemoryLimit(cast("int", size_bytes), f"server.memory_limit ({origin.place})")
    return detected, share_of_instance(given if given.size_bytes >= MIN_LIMIT_BYTES else detected, instances)


def _apply_access(
    values: dict[str, Value], origins: dict[str, Origin], readings: Mapping[ValueSource, SourceSettings]
) -> Iterable[str]:
    """Fill in the authentication and the hosts that the other settings imply, and return the problems of empty ones."""
    named = [key for key, origin in origins.items() if origin.source is not ValueSource.DEFAULT]
    given = [key for key in named if values[key] not in ("", ())]
    blank = {key: place for reading in readings.values() for key, place in reading.blank.items()}
    blank |= {key: origins[key].place for key in named if key not in given}
    if "authn.enabled" not in given and (key := setting_that_asks_for_authentication(given)):
        values["authn.enabled"] = True
        origins["authn.enabled"] = origins[key]
    if values["authn.enabled"] is True and not values["authn.method"]:
        values["authn.method"] = implied_method(values)
    for key, host in derived_hosts(values).items():
        if not values[key]:  # an empty text names no host
            values[key] = host
            origins[key] = Origin(ValueSource.DEFAULT)
    return blank_problems(values, given=given, blank=blank)


def _apply_cluster_key_file(values: dict[str, Value], origins: dict[str, Origin], problems: list[str]) -> None:
    """Set the cluster key from its file, if one is given."""
    key = "distributed.cluster_key_file"
    if not values[key]:
        return
    if values["distributed.cluster_key"]:
        problems.append(f"{origins[key].place}: {key}: distributed.cluster_key is given too; remove one")
        return
    try:
        values["distributed.cluster_key"] = read_secret(Path(str(values[key])).expanduser())
    except ValueError as error:
        problems.append(f"{origins[key].place}: {key}: {error}")
    origins["distributed.cluster_key"] = origins[key]


def _apply_otel_variables(
    values: dict[str, Value], origins: dict[str, Origin], environment: Mapping[str, str]
) -> list[str]:
    """Fill in the settings that no source gives from the ``OTEL_*`` variables, and return warnings."""

    def given(key: str) -> str | None:
        return None if origins[key].source is ValueSource.DEFAULT else str(values[key]).lower()

    found, warnings = otel_settings(environment, given)
    by_key = {setting.key: setting for setting in SETTINGS}
    for key, text, variable in found:
        values[key] = by_key[key].parse(text)
        origins[key] = Origin(ValueSource.ENVIRONMENT, variable)
    return warnings


def _apply_address_options(values: dict[str, Value], origins: dict[str, Origin], problems: list[str]) -> None:
    """Set the engine and other settings that the address of the database implies, unless a source gives them."""
    keys = ("database.uri",) if values["database.uri"] else ("database.writer.uri", "database.reader.uri")
    addresses = [key for key in keys if is_postgres_address(str(values[key]))]
    if addresses and origins["database.engine"].source is ValueSource.DEFAULT:
        values["database.engine"] = "postgres"
        origins["database.engine"] = origins[addresses[0]]
    if values["database.engine"] != "postgres":
        return
    for address in addresses:
        try:
            implied = PostgresUri.parse(str(values[address])).settings
        except ValueError:  # check_together reports it
            continue
        for key, text in implied.items():
            if origins[key].source is ValueSource.DEFAULT:
                given = {origins[address].source: SourceSettings({key: RawSetting(text, origins[address].place)})}
                values[key], origins[key] = _resolve(SETTINGS_BY_KEY[key], given, problems)


def _describe(setting: Setting, given: RawSetting, error: ValueError) -> str:
    text = ",".join(given.text) if isinstance(given.text, tuple) else given.text
    shown = repr(text) if setting.secrecy is Secrecy.OPEN else "a secret"
    return f"{given.place}: {setting.key}: {error}, got {shown}"


def _default_database(environment: Mapping[str, str]) -> Path:
    """Return the database file in the user's data folder, following the XDG Base Directory Specification."""
    data_home = environment.get("XDG_DATA_HOME", "")
    if not data_home.startswith("/"):  # the specification asks to ignore relative folders
        data_home = f"{environment.get('HOME') or Path.home()}/.local/share"
    return Path(data_home) / "ringward" / "ringward.db"


def _database_settings(configuration: Configuration) -> DatabaseSettings:
    engine = DatabaseEngine(configuration.text("database.engine"))
    settings = DatabaseSettings(
        engine=engine,
        max_data_per_write=configuration.integer("database.max_data_per_write"),
        watch_buffer_size=configuration.integer("database.watch_buffer_size"),
        garbage_collection=_garbage_collection(configuration),
        history_retention_s=configuration.seconds("database.history.retention"),
        auto_migrate=configuration.is_on("database.auto_migrate"),
    )
    if engine is DatabaseEngine.POSTGRES:
        return replace(settings, postgres=_postgres_settings(configuration))
    if engine is DatabaseEngine.SQLITE:
        is_default_path = configuration.origins["database.uri"].source is ValueSource.DEFAULT
        return replace(settings, path=sqlite_path(configuration.text("database.uri")), is_default_path=is_default_path)
    return settings


def _postgres_settings(configuration: Configuration) -> PostgresSettings:
    """Return the settings for PostgreSQL.

    As in Permify, 0 means "not set": the setting's older name counts then, or a built-in value.
    """
    both = configuration.text("database.uri")
    writer = PostgresUri.parse(both or configuration.text("database.writer.uri"))
    reader_text = "" if both else configuration.text("database.reader.uri")
    reader = PostgresUri.parse(reader_text) if reader_text else None
    pool_size = max_connections(configuration.values)
    min_connections = max(
        configuration.integer("database.min_connections") or configuration.integer("database.max_idle_connections"),
        configuration.integer("database.min_idle_connections"),
    )
    lifetime_s = configuration.seconds("database.max_connection_lifetime") or _UNLIMITED_S
    password_file = configuration.text("database.password_file")
    return PostgresSettings(
        writer_uri=writer.uri,
        reader_uri=reader.uri if reader else None,
        password_file=Path(password_file).expanduser() if password_file else None,
        min_connections=min(min_connections, pool_size),
        max_connections=pool_size,
        lifetime_s=lifetime_s,
        lifetime_jitter_s=configuration.seconds("database.max_connection_lifetime_jitter") or lifetime_s / 5,
        idle_s=configuration.seconds("database.max_connection_idle_time") or _UNLIMITED_S,
        health_check_period_s=configuration.seconds("database.health_check_period") or _USUAL_PROBE_PERIOD_S,
        connect_timeout_s=configuration.seconds("database.connect_timeout") or _USUAL_CONNECT_TIMEOUT_S,
        max_retries=configuration.integer("database.max_retries"),
        group_commit=configuration.is_on("database.group_commit"),
        is_behind_pooler=_is_behind_pooler(uri.keeps_statements for uri in (writer, reader) if uri),
    )


def _is_behind_pooler(answers: Iterable[bool | None]) -> bool | None:
    """Return whether an address turns off prepared statements, as behind a pooler; None if no address says."""
    said = {keeps for keeps in answers if keeps is not None}
    if not said:
        return None
    return False in said


def _garbage_collection(configuration: Configuration) -> GarbageCollection | None:
    prefix = "database.garbage_collection"
    if not configuration.is_on(f"{prefix}.enabled"):
        return None
    return GarbageCollection(
        window_s=configuration.seconds(f"{prefix}.window"),
        interval_s=configuration.seconds(f"{prefix}.interval"),
        timeout_s=configuration.seconds(f"{prefix}.timeout"),
    )


def _auth_settings(configuration: Configuration) -> AuthSettings | None:
    if not configuration.is_on("authn.enabled"):
        return None
    if configuration.text("authn.method") == "preshared":
        return PresharedSettings(configuration.items("authn.preshared.keys"), _key_file(configuration))
    return _oidc_settings(configuration)


def _key_file(configuration: Configuration) -> KeyFileSettings | None:
    path = configuration.text("authn.keys_file")
    return KeyFileSettings(Path(path).expanduser(), configuration.text("distributed.cluster_key")) if path else None


def _oidc_settings(configuration: Configuration) -> OidcSettings:
    """Return the settings for OIDC.

    A backoff_frequency of 0, the default, spreads the fetches of keys evenly over backoff_interval. Permify does not
    run with that value.
    """
    tries = configuration.integer("authn.oidc.backoff_max_retries") + 1
    window_s = configuration.seconds("authn.oidc.backoff_interval")
    return OidcSettings(
        issuer=configuration.text("authn.oidc.issuer"),
        audience=configuration.text("authn.oidc.audience"),
        methods=frozenset(configuration.items("authn.oidc.valid_methods")),
        client_ids=frozenset(configuration.items("authn.oidc.client_ids")),
        refresh_interval_s=configuration.seconds("authn.oidc.refresh_interval"),
        unknown_key_tries=tries,
        unknown_key_window_s=window_s,
        unknown_key_pause_s=configuration.seconds("authn.oidc.backoff_frequency") or window_s / tries,
        clock_skew_s=configuration.seconds("authn.oidc.clock_skew"),
        roles=frozenset(Role(name.lower()) for name in configuration.items("authn.oidc.roles")),
        roles_claim=configuration.text("authn.oidc.roles_claim"),
        tenants=configuration.items("authn.oidc.tenants"),
        tenants_claim=configuration.text("authn.oidc.tenants_claim"),
        role_prefix=configuration.text("authn.oidc.role_prefix"),
        key_file=_key_file(configuration),
    )


def _limit_settings(configuration: Configuration) -> LimitSettings:
    shared_in = configuration.text("server.rate_limit_redis")
    return LimitSettings(
        calls_per_s=configuration.integer("server.rate_limit"),
        calls_at_once=configuration.integer("server.max_concurrent_requests"),
        streams_at_once=configuration.integer("server.max_concurrent_streams"),
        request_bytes=configuration.integer("server.max_request_memory"),
        shared_in=RedisServer.of(shared_in) if shared_in else None,
    )


def _rest_settings(configuration: Configuration) -> RestSettings | None:
    if not configuration.is_on("server.http.enabled"):
        return None
    return RestSettings(
        port=configuration.integer("server.http.port"),
        cors_origins=configuration.items("server.http.cors_allowed_origins"),
        cors_headers=configuration.items("server.http.cors_allowed_headers"),
        public_url=configuration.text("server.http.public_url"),
        console=configuration.is_on("server.http.console"),
        idle_timeout_s=configuration.seconds("server.http.idle_timeout") or math.inf,
    )


def _cluster_settings(configuration: Configuration) -> ClusterSettings | None:
    if not configuration.is_on("distributed.enabled"):
        return None
    return ClusterSettings(
        engine=configuration.text("distributed.address"),
        host=configuration.text("distributed.host"),
        port=configuration.integer("distributed.port"),
        advertise=configuration.text("distributed.advertise"),
        zone=configuration.text("distributed.zone"),
        is_zone_per_machine=configuration.origins["server.instance"].source is not ValueSource.DEFAULT,
        port_offset=port_offset(configuration.values),
        weight=configuration.integer("distributed.weight"),
        release=installed_version(),
        is_zonal=configuration.text("distributed.scope") == "zone",
        forwarding=Forwarding(configuration.text("distributed.forward")),
        key=configuration.text("distributed.cluster_key"),
        tls=_tls_settings(configuration, "distributed.tls"),
        server_name=configuration.text("server.name_override"),
    )


def _operations_settings(configuration: Configuration) -> OperationsSettings | None:
    if not configuration.is_on("metrics.enabled"):
        return None
    return OperationsSettings(configuration.integer("metrics.port"), configuration.text("metrics.host"))


def _profiler_settings(configuration: Configuration) -> ProfilerSettings | None:
    if not configuration.is_on("profiler.enabled"):
        return None
    port = profiler_port(configuration.text("profiler.port"))
    return ProfilerSettings(port, configuration.text("profiler.token"))


def _decision_log_settings(configuration: Configuration) -> DecisionLogSettings | None:
    if not configuration.is_on("decisions.enabled"):
        return None
    sink = DecisionSink(configuration.text("decisions.sink"))
    return DecisionLogSettings(
        sink=sink,
        path=Path(configuration.text("decisions.path")).expanduser(),
        max_bytes=configuration.integer("decisions.max_size_mb") * 1_000_000,
        max_files=configuration.integer("decisions.max_files"),
        destination=destination_of(configuration.values, "logger") if sink is DecisionSink.OTLP else None,
        keep_s=configuration.seconds("decisions.keep"),
        sample_allowed=configuration.number("decisions.sample_allowed"),
        sample_denied=configuration.number("decisions.sample_denied"),
        rules=tuple(map(decision_rule, configuration.items("decisions.rules"))),
        keeps_slow=configuration.is_on("decisions.keep_slow"),
        mask=configuration.items("decisions.mask"),
        queue_size=configuration.integer("decisions.queue_size"),
        when_full=WhenFull(configuration.text("decisions.when_full")),
        is_durable=configuration.is_on("decisions.durable"),
    )


def _telemetry_settings(configuration: Configuration) -> TelemetrySettings:
    traces = metrics = logs = None
    if configuration.is_on("tracer.enabled"):
        traces = TraceSettings(
            destination_of(configuration.values, "tracer"),
            configuration.text("tracer.service_name"),
            Sampler(configuration.text("tracer.sampler")),
            configuration.number("tracer.sample_ratio"),
            configuration.integer("tracer.busy_limit"),
        )
    if configuration.is_on("meter.enabled"):
        metrics = MeterSettings(
            destination_of(configuration.values, "meter"),
            configuration.text("meter.service_name"),
            configuration.number("meter.interval"),
        )
    if configuration.is_on("logger.enabled"):
        destination = destination_of(configuration.values, "logger")
        logs = LogSettings(destination, configuration.text("logger.service_name"))
    return TelemetrySettings(traces, metrics, logs, installed_version())


def _tls_settings(configuration: Configuration, prefix: str) -> TlsSettings | None:
    if not configuration.is_on(f"{prefix}.enabled"):
        return None
    client_ca = configuration.text(f"{prefix}.client_ca")
    return TlsSettings(
        cert=Path(configuration.text(f"{prefix}.cert")).expanduser(),
        key=Path(configuration.text(f"{prefix}.key")).expanduser(),
        client_ca=Path(client_ca).expanduser() if client_ca else None,
    )
