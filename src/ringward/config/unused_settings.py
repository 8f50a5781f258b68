"""Warns of settings that are given for a feature that is off."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ringward.config.setting import Value
from ringward.config.settings_table import SETTINGS_BY_KEY


class _Dependency(NamedTuple):
    """Settings whose keys begin with one of ``prefixes`` count only if the setting ``key`` has ``value``.

    Attributes:
        unless_given: If one of these settings is given, another module of checks decides whether to warn.
        excepted: Settings that begin with one of the prefixes, but don't depend on ``key``.
    """

    prefixes: tuple[str, ...]
    key: str
    value: Value = True
    unless_given: tuple[str, ...] = ()
    excepted: tuple[str, ...] = ()


# Settings for which the other modules of checks have specific warnings are not listed here.
_DEPENDENCIES = (
    _Dependency(
        ("server.http.port", "server.http.cors_", "server.http.public_url", "server.http.console"),
        "server.http.enabled",
    ),
    _Dependency(("profiler.port", "profiler.token"), "profiler.enabled"),
    _Dependency(("metrics.host", "metrics.port"), "metrics.enabled"),
    _Dependency(("service.watch.heartbeat_interval", "service.watch.stall_timeout"), "service.watch.enabled"),
    _Dependency(
        tuple(f"database.garbage_collection.{name}" for name in ("interval", "timeout", "window")),
        "database.garbage_collection.enabled",
    ),
    _Dependency(
        tuple(
            f"decisions.{name}"
            for name in ("sink", "path", "max_", "keep", "sample_", "rules", "mask", "queue_size", "when_full")
        ),
        "decisions.enabled",
    ),
    _Dependency(("decisions.path", "decisions.max_"), "decisions.sink", "file"),
    _Dependency(("decisions.keep",), "decisions.sink", "postgres", excepted=("decisions.keep_slow",)),
    _Dependency(("tracer.",), "tracer.enabled", unless_given=("tracer.endpoint",)),
    _Dependency(("meter.",), "meter.enabled", unless_given=("meter.endpoint",)),
    _Dependency(
        tuple(f"logger.{name}" for name in ("exporter", "insecure", "urlpath", "headers", "protocol", "service_name")),
        "logger.enabled",
        unless_given=("logger.endpoint",),
    ),
    # A single node uses distributed.warm_up and distributed.cluster_key too.
    _Dependency(
        tuple(f"distributed.{name}" for name in ("host", "port", "advertise", "zone", "weight", "scope", "forward")),
        "distributed.enabled",
        unless_given=("distributed.address",),
    ),
    _Dependency(
        ("authn.method", "authn.oidc."),
        "authn.enabled",
        unless_given=("authn.preshared.keys", "authn.keys_file", "authn.oidc.issuer"),
    ),
)


def unused_setting_warnings(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    """Yield one warning for each feature that is off but has settings.

    Args:
        places: The flag, variable or ``file:line`` of each given value, by key.
    """
    changed = [key for key in places if values[key] != SETTINGS_BY_KEY[key].default_value]
    # A platform may give the OTEL_* variables to every program, whether or not it sends telemetry.
    changed = [key for key in changed if not places[key].startswith("OTEL_")]
    for prefixes, needed, value, unless_given, excepted in _DEPENDENCIES:
        if any(values[key] for key in unless_given):
            continue
        keys = [key for key in changed if key.startswith(prefixes) and key not in excepted]
        if keys and values[needed] != value:
            yield f"{places[keys[0]]}: {', '.join(keys)}: ignored, since {needed} is {str(values[needed]).lower()}"
            # A setting may depend on two others. Name it only once.
            changed = [key for key in changed if key not in keys]
    if "decisions.keep_slow" in changed and not values["logger.slow_calls"]:
        yield f"{places['decisions.keep_slow']}: decisions.keep_slow: ignored, since logger.slow_calls is 0s"
