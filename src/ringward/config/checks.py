"""Checks settings that depend on each other, and collects problems and warnings.

The checks of authentication and encryption are in ``security_checks.py``, and those of a cluster in
``cluster_checks.py``.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote, urlsplit

from ringward.api.settings import DecisionRule
from ringward.config.access import access_problems
from ringward.config.cluster_checks import cluster_problems, cluster_warnings
from ringward.config.postgres_uri import PostgresUri
from ringward.config.postgres_warnings import store_warnings
from ringward.config.security_checks import placeholder_problems, security_problems, security_warnings
from ringward.config.setting import Value, items_of
from ringward.config.settings_table import SETTINGS_BY_KEY
from ringward.model.caller import is_tenant_pattern
from ringward.telemetry.destinations import BadValue, Destination, ExporterValues, Signal
from ringward.text.value_forms import parse_number, parse_port

_WRITER_AND_READER = ("database.writer.uri", "database.reader.uri")
_ADDRESSES = ("database.uri", *_WRITER_AND_READER)

_PUBLIC_URL = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:.]+\])(:[0-9]{1,5})?(/[\w.~%/-]*)?", re.ASCII)

_FOR_POSTGRES = (
    *_WRITER_AND_READER,
    "database.password_file",
    "database.auto_migrate",
    "database.max_connections",
    "database.max_open_connections",
    "database.max_idle_connections",
    "database.max_connection_lifetime",
    "database.max_connection_idle_time",
    "database.min_connections",
    "database.min_idle_connections",
    "database.max_connection_lifetime_jitter",
    "database.connect_timeout",
    "database.max_retries",
    "database.group_commit",
)

_SIGNAL_OF_GROUP = {"tracer": Signal.TRACES, "meter": Signal.METRICS, "logger": Signal.LOGS}
"""The signal that each group of settings sends."""


def check_together(values: Mapping[str, Value], places: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Check the parsed values against each other, and return the problems and the warnings.

    Args:
        places: The flag, variable or ``file:line`` of each value that is not a default, by key.
    """
    problems = [
        *_database_problems(values, places),
        *_collection_problems(values),
        *security_problems(values, places),
        *access_problems(values, places),
        *cluster_problems(values),
        *_preload_problems(values),
        *_telemetry_problems(values, places),
        *_decision_log_problems(values, places),
        *_profiler_problems(values, places),
        *_public_url_problems(values, places),
    ]
    warnings = [
        *_warnings(values, places),
        *security_warnings(values),
        *cluster_warnings(values),
        *_telemetry_warnings(values),
        *_decision_log_warnings(values),
    ]
    return problems, warnings


def check_database(values: Mapping[str, Value], places: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Check only the choice of the database and its addresses, and return as ``check_together`` does."""
    return list(_database_problems(values, places)), list(_database_warnings(values, places))


def sqlite_path(uri: str) -> Path:
    """Return the file that ``database.uri`` names, as a path or as ``sqlite:///absolute/path``.

    ``~`` in a path is the home folder.

    Raises:
        ValueError: The address is not that of an SQLite file. The message says what is accepted.
    """
    if uri == ":memory:":
        raise ValueError("for a database without a file set database.engine to memory")
    if "://" not in uri:
        return Path(uri).expanduser()
    parts = urlsplit(uri)
    if parts.scheme != "sqlite" or parts.netloc or not parts.path.strip("/") or parts.query:
        raise ValueError(
            "expected a file path or sqlite:///absolute/path for the engine sqlite; the engine postgres takes postgres://…"
        )
    return Path("/" + unquote(parts.path).lstrip("/"))


def profiler_port(text: str) -> int:
    """Parse the profiler's port, which defaults to 6060 as in Go.

    Raises:
        ValueError: The text is not a port.
    """
    return parse_port(text or "6060")


def _profiler_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    text = str(values["profiler.port"])
    try:
        profiler_port(text)
    except ValueError as error:
        yield f"{places.get('profiler.port', 'default')}: profiler.port: {error}, got {text!r}"


def _public_url_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    key = "server.http.public_url"
    url = str(values[key])
    if url and not _PUBLIC_URL.fullmatch(url):
        shown = url.rpartition("@")[2]  # without a password
        yield f"{places[key]}: {key}: expected a URL such as https://example.com, without user or query, got {shown!r}"


def _database_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    engine = values["database.engine"]
    if unfilled := list(placeholder_problems(values, places, _ADDRESSES)):
        yield from unfilled
        return
    if engine == "postgres":
        yield from _postgres_problems(values, places)
    if engine == "sqlite":
        try:
            sqlite_path(str(values["database.uri"]))
        except ValueError as error:
            yield f"{places.get('database.uri', 'default')}: database.uri: {error}"


def _postgres_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    if not values["database.uri"] and not values["database.writer.uri"]:
        yield "database.uri: must be given (or database.writer.uri), since database.engine is postgres"
    for key in _ADDRESSES:
        if values[key]:
            try:
                PostgresUri.parse(str(values[key]))
            except ValueError as error:
                yield f"{places[key]}: {key}: {error}"
    if values["database.password_file"]:
        yield from _password_file_problems(values, places)


def _password_file_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    for key in _used_addresses(values):
        with suppress(ValueError):  # already reported as a problem
            if option := PostgresUri.parse(str(values[key])).password_option:
                yield f"{places[key]}: {key}: has a {option}, and database.password_file is given too; remove one"


def _used_addresses(values: Mapping[str, Value]) -> tuple[str, ...]:
    """Return the keys of the addresses that count: if database.uri is given, the other two are ignored."""
    return ("database.uri",) if values["database.uri"] else _WRITER_AND_READER


def _address_warnings(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    for key in _used_addresses(values):
        with suppress(ValueError):  # already reported as a problem
            for warning in store_warnings(PostgresUri.parse(str(values[key]))):
                yield f"{places[key]}: {key}: {warning}"


def _database_warnings(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    engine = values["database.engine"]
    if engine == "postgres":
        yield from _address_warnings(values, places)
    if engine == "memory" and "database.uri" in places:
        yield f"{places['database.uri']}: database.uri: ignored, since database.engine is memory"
    if engine == "postgres" and values["database.uri"]:
        for key in _WRITER_AND_READER:
            if values[key]:
                yield f"{places[key]}: {key}: ignored, since database.uri is given"
    if engine != "postgres":
        for key in _FOR_POSTGRES:
            if key in places and values[key] != SETTINGS_BY_KEY[key].default_value:
                yield f"{places[key]}: {key}: ignored, since database.engine is {engine}"


def _collection_problems(values: Mapping[str, Value]) -> Iterator[str]:
    prefix = "database.garbage_collection"
    if values[f"{prefix}.enabled"] is True:
        for name in ("interval", "window", "timeout"):
            if not values[f"{prefix}.{name}"]:
                yield f"{prefix}.{name}: must be given and above 0s, since {prefix}.enabled is true"


def _watch_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    window = values["database.garbage_collection.window"]
    interval = values["service.watch.heartbeat_interval"]
    both_on = values["service.watch.enabled"] is True and values["database.garbage_collection.enabled"] is True
    if both_on and isinstance(window, float) and isinstance(interval, float) and window < 2 * interval:
        yield (
            "service.watch.heartbeat_interval: more than half of database.garbage_collection.window, so idle watchers"
            " may lose their place"
        )


def _warnings(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    if "server.http.grpc_target_host" in places:
        place = places["server.http.grpc_target_host"]
        yield f"{place}: server.http.grpc_target_host: ignored, since REST is answered without a hop over gRPC"
    yield from _database_warnings(values, places)
    yield from _watch_warnings(values)
    for key, place in places.items():
        setting = SETTINGS_BY_KEY[key]
        # server.http.grpc_target_host has a warning of its own above.
        is_unused = not setting.has_effect and key != "server.http.grpc_target_host"
        if is_unused and values[key] != setting.default_value:
            yield f"{place}: {key}: has no effect in this version"


def _preload_problems(values: Mapping[str, Value]) -> Iterator[str]:
    for pattern in items_of(values, "service.preload"):
        if not is_tenant_pattern(pattern):
            yield f"service.preload: expected a tenant id, a prefix such as 'acme-*', or '*', got {pattern!r}"


def destination_of(values: Mapping[str, Value], group: str) -> Destination:
    """Return where the signal of a group of settings (tracer, meter or logger) is sent.

    Raises:
        BadValue: A setting is invalid. The error has its name within the group.
    """
    given = ExporterValues(
        exporter=str(values[f"{group}.exporter"]),
        endpoint=str(values[f"{group}.endpoint"]),
        is_insecure=values[f"{group}.insecure"] is True,
        urlpath=str(values[f"{group}.urlpath"]),
        headers=items_of(values, f"{group}.headers"),
        protocol=str(values[f"{group}.protocol"]),
    )
    return Destination.of(_SIGNAL_OF_GROUP[group], given)


def decision_rule(text: str) -> DecisionRule:
    """Parse an item of ``decisions.rules``.

    Raises:
        ValueError: The text is malformed. The message says what is accepted.
    """
    # Split from the right, since a tenant id may have colons.
    names, _, fraction = text.rpartition(":")
    tenant, _, permission = names.rpartition(":")
    try:
        sample = parse_number(fraction)
    except ValueError:
        sample = math.nan
    if not (tenant and permission and 0 <= sample <= 1):
        raise ValueError("expected TENANT:PERMISSION:FRACTION, as in *:view:0.1, with a fraction from 0 to 1")
    return DecisionRule("" if tenant == "*" else tenant, "" if permission == "*" else permission, sample)


def _decision_log_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    for key in ("decisions.sample_allowed", "decisions.sample_denied"):
        share = values[key]
        if not (isinstance(share, int | float) and 0 <= share <= 1):
            yield f"{_place(places, key)}: expected 0 to 1, got {share}"
    for text in items_of(values, "decisions.rules"):
        try:
            decision_rule(text)
        except ValueError as error:
            yield f"{_place(places, 'decisions.rules')}: {error}, got {text!r}"
    if values["decisions.enabled"] is not True:
        return
    if values["decisions.sink"] == "postgres" and values["database.engine"] != "postgres":
        place = _place(places, "decisions.sink")
        engine = values["database.engine"]
        yield f"{place}: postgres needs database.engine postgres, not {engine}"
    if values["decisions.sink"] == "otlp" and values["decisions.durable"] is True:
        yield f"{_place(places, 'decisions.durable')}: needs decisions.sink file or postgres; otlp confirms no commit"
    # The sink otlp sends to the logger's destination. With logger.enabled, ``_telemetry_problems`` checks that.
    if values["decisions.sink"] == "otlp" and values["logger.enabled"] is not True:
        yield from _destination_problems(values, places, "logger")


def _decision_log_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    if values["decisions.durable"] is not True:
        return
    if values["decisions.enabled"] is not True:
        yield "decisions.durable: given, but decisions.enabled is false: nothing is recorded"
        return
    for key in ("decisions.sample_allowed", "decisions.sample_denied"):
        if values[key] != 1:
            yield f"decisions.durable: {key} is {values[key]}, so some answers have no record; set it to 1 for all"


def _telemetry_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    for group in _SIGNAL_OF_GROUP:
        if values[f"{group}.enabled"] is True:
            yield from _destination_problems(values, places, group)
    ratio = values["tracer.sample_ratio"]
    if not (isinstance(ratio, int | float) and 0 <= ratio <= 1):
        yield f"{_place(places, 'tracer.sample_ratio')}: expected 0 to 1, got {ratio}"


def _telemetry_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    sends_decisions = values["decisions.enabled"] is True and values["decisions.sink"] == "otlp"
    for group in _SIGNAL_OF_GROUP:
        # The decision log uses the logger's endpoint even if logger.enabled is false.
        if group == "logger" and sends_decisions:
            continue
        if values[f"{group}.enabled"] is not True and values[f"{group}.endpoint"]:
            yield f"{group}.endpoint: given, but {group}.enabled is false: nothing is sent"


def _destination_problems(values: Mapping[str, Value], places: Mapping[str, str], group: str) -> Iterator[str]:
    try:
        destination_of(values, group)
    except BadValue as error:
        yield f"{_place(places, f'{group}.{error.name}')}: {error}"


def _place(places: Mapping[str, str], key: str) -> str:
    return f"{places[key]}: {key}" if key in places else key
