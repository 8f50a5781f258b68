"""Warns of settings that are given for a feature that is off."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ringward.config.setting import Value
from ringward.config.settings_table import SETTINGS_BY_KEY


class _Dependency(NamedTuple):
    """Settings whose keys begin with one of ``prefixes`` count only if the setting ``key`` has ``value``."""

    prefixes: tuple[str, ...]
    key: str
    value: Value = True


# Settings for which checks.py and security_checks.py have specific warnings are not listed here.
_DEPENDENCIES = (
    _Dependency(
        ("server.http.port", "server.http.cors_", "server.http.public_url", "server.http.console"),
        "server.http.enabled",
    ),
    _Dependency(("profiler.port", "profiler.token"), "profiler.enabled"),
    _Dependency(("metrics.port",), "metrics.enabled"),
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
    _Dependency(("decisions.keep",), "decisions.sink", "postgres"),
)


def unused_setting_warnings(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    """Yield one warning for each feature that is off but has settings.

    Args:
        places: The flag, variable or ``file:line`` of each given value, by key.
    """
    changed = [key for key in places if values[key] != SETTINGS_BY_KEY[key].default_value]
    for prefixes, needed, value in _DEPENDENCIES:
        keys = [key for key in changed if key.startswith(prefixes)]
        if keys and values[needed] != value:
            yield f"{places[keys[0]]}: {', '.join(keys)}: ignored, since {needed} is {str(values[needed]).lower()}"
            # A setting may depend on two others. Name it only once.
            changed = [key for key in changed if key not in keys]
