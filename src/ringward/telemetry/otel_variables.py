"""Translates the standard ``OTEL_*`` variables that have a setting of their own into values of that setting.

The SDK reads the others itself. Source: OpenTelemetry, "Environment Variable Specification" and "OTLP Exporter
Configuration". As specified there, an invalid value is ignored with a warning.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote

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
    """The settings that the variables stand for, and warnings. given: the value of a setting; None for its default.

    Settings that are given keep their values. An endpoint that is given also keeps its protocol and encryption.
    """
    variables = _Variables(environment)
    found = [setting for group in _GROUPS for setting in _of_group(group, variables, given)]
    if given("tracer.sampler") is None and given("tracer.sample_ratio") is None:  # the two only make sense together
        found += _sampling(variables)
    if interval_ms := variables.number("OTEL_METRIC_EXPORT_INTERVAL", 1, 1e12):
        found.append(OtelSetting("meter.interval", str(math.ceil(interval_ms / 1000)), "OTEL_METRIC_EXPORT_INTERVAL"))
    return [setting for setting in found if given(setting.key) is None], list(dict.fromkeys(variables.warnings))


class _Variables:
    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self.warnings: list[str] = []

    def text(self, name: str) -> str:
        return self._environment.get(name, "").strip()

    def otlp_name(self, signal: str, option: str) -> str:
        """The variable for one signal if it is set, else the one for all."""
        own = f"OTEL_EXPORTER_OTLP_{signal}_{option}"
        return own if self.text(own) else f"OTEL_EXPORTER_OTLP_{option}"

    def choice(self, name: str, *choices: str) -> str:
        if (text := self.text(name).lower()) in ("", *choices):
            return text
        self.warnings.append(f"{name}: ignored: expected one of {', '.join(choices)}, got {self.text(name)!r}")
        return ""

    def number(self, name: str, least: float, most: float) -> float | None:
        if not (text := self.text(name)):
            return None
        try:
            if least <= float(text) <= most:
                return float(text)
        except ValueError:
            pass
        self.warnings.append(f"{name}: ignored: expected a number from {least:g} to {most:g}, got {text!r}")
        return None


def _of_group(group: str, variables: _Variables, given: Callable[[str], str | None]) -> Iterator[OtelSetting]:
    switch = f"OTEL_{_GROUPS[group]}_EXPORTER"
    named = variables.choice(switch, "otlp", "none", *(("zipkin",) if group == "tracer" else ()))
    is_wanted = named not in ("", "none") and variables.text("OTEL_SDK_DISABLED").lower() != "true"
    is_enabled = given(f"{group}.enabled")
    is_for_decisions = group == "logger" and given("decisions.sink") == "otlp"
    if not (is_enabled == "true" or (is_enabled is None and is_wanted) or is_for_decisions):
        return
    yield from _service_name(group, variables)
    exporter = (given(f"{group}.exporter") or named).lower()
    if not given(f"{group}.endpoint") and exporter != "gcp":
        destination = list(_destination(group, exporter, variables, given))
        if not destination and is_enabled is None and is_wanted:
            variables.warnings.append(f"{switch}: nothing is sent, since no endpoint is given")
            return
        yield from destination
    if is_wanted:
        yield OtelSetting(f"{group}.enabled", "true", switch)


def _destination(
    group: str, exporter: str, variables: _Variables, given: Callable[[str], str | None]
) -> Iterator[OtelSetting]:
    signal = _GROUPS[group]
    name = "OTEL_EXPORTER_ZIPKIN_ENDPOINT" if exporter == "zipkin" else variables.otlp_name(signal, "ENDPOINT")
    if not (endpoint := variables.text(name)):
        return
    if exporter == "zipkin":
        yield OtelSetting(f"{group}.exporter", exporter, f"OTEL_{signal}_EXPORTER")
        yield OtelSetting(f"{group}.endpoint", endpoint, name)
        return
    protocol_name, insecure_name = variables.otlp_name(signal, "PROTOCOL"), variables.otlp_name(signal, "INSECURE")
    if protocol := _PROTOCOLS.get(variables.choice(protocol_name, *_PROTOCOLS), ""):
        yield OtelSetting(f"{group}.protocol", protocol, protocol_name)
    protocol = {"otlp-grpc": "grpc", "otlp-http": "http"}.get(exporter) or given(f"{group}.protocol") or protocol
    if name == "OTEL_EXPORTER_OTLP_ENDPOINT" and protocol.lower() != "grpc":
        endpoint = f"{endpoint.rstrip('/')}/v1/{signal.lower()}"
    yield OtelSetting(f"{group}.endpoint", endpoint, name)
    if "://" not in endpoint and variables.choice(insecure_name, "true", "false") == "true":
        yield OtelSetting(f"{group}.insecure", "true", insecure_name)


def _service_name(group: str, variables: _Variables) -> Iterator[OtelSetting]:
    pairs = (item.partition("=") for item in variables.text("OTEL_RESOURCE_ATTRIBUTES").split(","))
    attributes = {name.strip(): unquote(value.strip()) for name, _, value in pairs}
    if name := variables.text("OTEL_SERVICE_NAME"):
        yield OtelSetting(f"{group}.service_name", name, "OTEL_SERVICE_NAME")
    elif name := attributes.get("service.name", ""):
        yield OtelSetting(f"{group}.service_name", name, "OTEL_RESOURCE_ATTRIBUTES")


def _sampling(variables: _Variables) -> Iterator[OtelSetting]:
    if not (name := variables.choice("OTEL_TRACES_SAMPLER", *_SAMPLERS)):
        return
    sampler, ratio = _SAMPLERS[name]
    yield OtelSetting("tracer.sampler", sampler, "OTEL_TRACES_SAMPLER")
    if ratio is not None:
        yield OtelSetting("tracer.sample_ratio", ratio, "OTEL_TRACES_SAMPLER")
    elif (argument := variables.number("OTEL_TRACES_SAMPLER_ARG", 0, 1)) is not None:
        yield OtelSetting("tracer.sample_ratio", f"{argument:.12f}", "OTEL_TRACES_SAMPLER_ARG")
