"""Translates the standard ``OTEL_*`` variables that have a setting of their own into values of that setting.

Source: OpenTelemetry, "Environment Variable Specification" and "OTLP Exporter Configuration".
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote

from ringward.telemetry.otel_environment import OtelEnvironment, number, one_of

_GROUPS = {"tracer": "TRACES", "meter": "METRICS", "logger": "LOGS"}
_PROTOCOLS = {"grpc": "grpc", "http/protobuf": "http"}
_SAMPLERS = {  # our sampler, and its ratio unless OTEL_TRACES_SAMPLER_ARG gives it
    "always_on": ("always", "1"),
    "always_off": ("never", "0"),
    "traceidratio": ("ratio", None),
    "parentbased_always_on": ("parent", "1"),
    "parentbased_always_off": ("parent", "0"),
    "parentbased_traceidratio": ("parent", None),
}


class OtelSetting(NamedTuple):
    """The text that a variable gives to the setting with this key."""

    key: str
    text: str
    variable: str


def otel_settings(
    environment: Mapping[str, str], given: Callable[[str], str | None]
) -> tuple[list[OtelSetting], list[str]]:
    """Return the settings that the variables stand for, and warnings.

    Settings that are given keep their values. An endpoint that is given also keeps its protocol and encryption.

    Args:
        given: Returns the value of a setting by its key, or None if it has its default.
    """
    variables = OtelEnvironment(environment)
    found = [setting for group in _GROUPS for setting in _of_group(group, variables, given)]
    if given("tracer.sampler") is None and given("tracer.sample_ratio") is None:  # the two only make sense together
        found += _sampling(variables)
    if interval_ms := variables.text("OTEL_METRIC_EXPORT_INTERVAL"):
        interval_s = max(1, math.ceil(float(interval_ms) / 1000))
        found.append(OtelSetting("meter.interval", str(interval_s), "OTEL_METRIC_EXPORT_INTERVAL"))
    return [setting for setting in found if given(setting.key) is None], list(dict.fromkeys(variables.warnings))


def _of_group(group: str, variables: OtelEnvironment, given: Callable[[str], str | None]) -> Iterator[OtelSetting]:
    """Yield the settings of one group: tracer, meter or logger."""
    switch = f"OTEL_{_GROUPS[group]}_EXPORTER"
    named = _exporter(switch, variables, ("otlp", "zipkin", "none") if group == "tracer" else ("otlp", "none"))
    is_wanted = named not in ("", "none") and variables.text("OTEL_SDK_DISABLED") != "true"
    enabled = given(f"{group}.enabled")  # "true", "false", or None if it is not set
    # The decision log sends to the logger's destination, even if the logger itself is off.
    is_for_decisions = group == "logger" and given("decisions.sink") == "otlp"
    if not (enabled == "true" or (enabled is None and is_wanted) or is_for_decisions):
        return
    yield from _service_name(group, variables)
    exporter = (given(f"{group}.exporter") or named).lower()
    if not given(f"{group}.endpoint") and exporter != "gcp":
        destination = list(_destination(group, exporter, variables, given))
        # Only the variable asks for export, and nothing names an endpoint: warn and stay off.
        if not destination and enabled is None and is_wanted:
            variables.warnings.append(f"{switch}: nothing is sent, since no endpoint is given")
            return
        yield from destination
    if is_wanted:
        yield OtelSetting(f"{group}.enabled", "true", switch)


def _exporter(name: str, variables: OtelEnvironment, known: tuple[str, ...]) -> str:
    """Choose from a variable's list of exporters: "none" if it is listed, else the first known one, else ""."""
    listed = [item for part in variables.text(name).lower().split(",") if (item := part.strip())]
    chosen = "none" if "none" in listed else next((item for item in listed if item in known), "")
    for item in listed:
        if item != chosen:
            reason = f"only {chosen} is used" if item in known else f"expected one of {', '.join(known)}"
            variables.warnings.append(f"{name}: ignored: {reason}, got {item!r}")
    return chosen


def _destination(
    group: str, exporter: str, variables: OtelEnvironment, given: Callable[[str], str | None]
) -> Iterator[OtelSetting]:
    signal = _GROUPS[group]
    name = "OTEL_EXPORTER_ZIPKIN_ENDPOINT" if exporter == "zipkin" else variables.otlp_name(signal, "ENDPOINT")
    if not (endpoint := variables.text(name)):
        return
    if exporter == "zipkin":
        yield OtelSetting(f"{group}.exporter", exporter, f"OTEL_{signal}_EXPORTER")
        yield OtelSetting(f"{group}.endpoint", endpoint, name)
        return
    protocol_name = variables.otlp_name(signal, "PROTOCOL")
    insecure_name = variables.otlp_name(signal, "INSECURE")
    if protocol := _PROTOCOLS.get(variables.text(protocol_name), ""):
        yield OtelSetting(f"{group}.protocol", protocol, protocol_name)
    protocol = {"otlp-grpc": "grpc", "otlp-http": "http"}.get(exporter) or given(f"{group}.protocol") or protocol
    # By the specification, the endpoint for all signals is a base URL over HTTP; a signal's own is used as it is.
    if name == "OTEL_EXPORTER_OTLP_ENDPOINT" and protocol.lower() != "grpc":
        endpoint = f"{endpoint.rstrip('/')}/v1/{signal.lower()}"
    yield OtelSetting(f"{group}.endpoint", endpoint, name)
    if "://" not in endpoint and variables.text(insecure_name) == "true":
        yield OtelSetting(f"{group}.insecure", "true", insecure_name)


def _service_name(group: str, variables: OtelEnvironment) -> Iterator[OtelSetting]:
    pairs = (item.partition("=") for item in variables.text("OTEL_RESOURCE_ATTRIBUTES").split(","))
    attributes = {name.strip(): unquote(value.strip()) for name, _, value in pairs}
    if name := variables.text("OTEL_SERVICE_NAME"):
        yield OtelSetting(f"{group}.service_name", name, "OTEL_SERVICE_NAME")
    elif name := attributes.get("service.name", ""):
        yield OtelSetting(f"{group}.service_name", name, "OTEL_RESOURCE_ATTRIBUTES")


def _sampling(variables: OtelEnvironment) -> Iterator[OtelSetting]:
    if not (name := variables.checked("OTEL_TRACES_SAMPLER", one_of(*_SAMPLERS))):
        return
    sampler, ratio = _SAMPLERS[name]
    yield OtelSetting("tracer.sampler", sampler, "OTEL_TRACES_SAMPLER")
    if ratio is not None:
        yield OtelSetting("tracer.sample_ratio", ratio, "OTEL_TRACES_SAMPLER")
    elif argument := variables.checked("OTEL_TRACES_SAMPLER_ARG", number(0, 1)):
        yield OtelSetting("tracer.sample_ratio", f"{float(argument):.12f}", "OTEL_TRACES_SAMPLER_ARG")
