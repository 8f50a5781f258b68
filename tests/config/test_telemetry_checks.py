"""Parsing and validation of telemetry export settings."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from ringward.config.loading import Configuration, load_configuration, node_settings
from ringward.telemetry.destinations import Destination, Wire
from ringward.telemetry.sampling import Sampler
from ringward.telemetry.settings import LogSettings, MeterSettings, TelemetrySettings, TraceSettings
from ringward.version import installed_version

GROUPS = ["tracer", "meter", "logger"]


def load(group: str, values: Mapping[str, str | list[str]], *, enabled: bool = True) -> Configuration:
    flags: dict[str, list[str]] = {
        f"{group}.{name}": [value] if isinstance(value, str) else value for name, value in values.items()
    }
    if enabled:
        flags[f"{group}.enabled"] = ["true"]
    return load_configuration(flags=flags, file=None, environment={"HOME": "/home/me"}, folder=Path("/nonexistent"))


def telemetry_of(group: str, values: Mapping[str, str | list[str]]) -> TelemetrySettings:
    return node_settings(load(group, values)).telemetry


def test_telemetry_is_off_by_default() -> None:
    configuration = load("tracer", {}, enabled=False)
    assert node_settings(configuration).telemetry == TelemetrySettings(release=installed_version())


def test_trace_settings_reach_the_node() -> None:
    values: dict[str, str | list[str]] = {
        "exporter": "otlp",
        "endpoint": "collector:4317",
        "insecure": "true",
        "headers": ["x-scope:t1", "authorization:Bearer a:b"],
        "protocol": "grpc",
        "service_name": "shop",
        "sampler": "RATIO",
        "sample_ratio": "0.25",
    }
    headers = {"x-scope": "t1", "authorization": "Bearer a:b"}
    there = Destination(Wire.OTLP_GRPC, "collector:4317", is_encrypted=False, headers=headers)
    assert telemetry_of("tracer", values).traces == TraceSettings(there, "shop", Sampler.RATIO, 0.25, busy_limit=0)


@pytest.mark.slow
def test_tracing_needs_only_an_endpoint_and_samples_all_calls_by_default() -> None:
    there = Destination(Wire.OTLP_HTTP, "https://collector:4318/v1/traces", is_encrypted=True, headers={})
    expected = TraceSettings(there, "ringward", Sampler.PARENT, 1.0)
    assert telemetry_of("tracer", {"endpoint": "collector:4318"}).traces == expected


def test_metrics_and_logs_have_separate_destinations() -> None:
    values: dict[str, str | list[str]] = {"endpoint": "http://c:4318", "service_name": "shop"}
    to_metrics = Destination(Wire.OTLP_HTTP, "http://c:4318/v1/metrics", is_encrypted=False, headers={})
    to_logs = Destination(Wire.OTLP_HTTP, "http://c:4318/my/logs", is_encrypted=False, headers={})
    assert telemetry_of("meter", values | {"interval": "7"}).metrics == MeterSettings(to_metrics, "shop", 7.0)
    assert telemetry_of("logger", values | {"urlpath": "/my/logs"}).logs == LogSettings(to_logs, "shop")


PROBLEMS: list[tuple[dict[str, Any], str]] = [
    ({}, "endpoint: must be given"),
    ({"endpoint": "ftp://c"}, "endpoint: expected host:port, or a URL of http or https, got 'ftp://c'"),
    ({"exporter": "smoke"}, "exporter: expected one of otlp, otlp-http, otlp-grpc"),
    ({"protocol": "udp"}, "protocol: expected http or grpc, got 'udp'"),
    ({"headers": ["hush"]}, "headers: expected name:value each"),
    ({"endpoint": "https://c", "insecure": "true"}, "insecure: must be false"),
]


@pytest.mark.parametrize("group", GROUPS)
@pytest.mark.parametrize(("values", "problem"), PROBLEMS)
def test_invalid_value_is_reported_with_its_key_and_source(group: str, values: dict[str, Any], problem: str) -> None:
    whole = values if not values or "endpoint" in values else values | {"endpoint": "c:4318"}
    (found,) = load(group, whole).problems
    assert f"{group}.{problem}" in found
    assert "hush" not in found
    if (key := problem.partition(":")[0]) in whole:
        flag = f"{group}.{key}".replace("logger.", "log.").replace(".", "-").replace("_", "-")
        assert found.startswith(f"--{flag}: ")


@pytest.mark.parametrize(("group", "signal"), [("meter", "metrics"), ("logger", "logs")])
def test_google_cloud_exporter_supports_only_traces(group: str, signal: str) -> None:
    (found,) = load(group, {"exporter": "gcp", "endpoint": "c:4318"}).problems
    assert f"{group}.exporter: gcp sends traces only, not {signal}; run an OpenTelemetry collector" in found


@pytest.mark.parametrize("ratio", ["-0.1", "1.5"])
def test_ratio_must_be_between_0_and_1(ratio: str) -> None:
    (found,) = load("tracer", {"endpoint": "c:4318", "sample_ratio": ratio}).problems
    assert f"tracer.sample_ratio: expected 0 to 1, got {ratio}" in found


def test_unknown_sampler_is_rejected() -> None:
    (found,) = load("tracer", {"endpoint": "c:4318", "sampler": "sometimes"}).problems
    assert "tracer.sampler: expected parent or ratio or always or never, got 'sometimes'" in found


@pytest.mark.parametrize("group", GROUPS)
def test_unused_endpoint_warns(group: str) -> None:
    configuration = load(group, {"endpoint": "c:4318"}, enabled=False)
    assert configuration.problems == ()
    (warning,) = [text for text in configuration.warnings if group in text]
    assert f"{group}.endpoint: given, but {group}.enabled is false: nothing is sent" in warning


@pytest.mark.parametrize("group", GROUPS)
def test_disabled_exporter_is_not_validated(group: str) -> None:
    assert load(group, {"exporter": "gcp", "headers": ["nonsense"]}, enabled=False).problems == ()
