"""Defines the settings for sending traces, metrics and logs to collectors.

Each signal is off unless it has a destination.
"""

from __future__ import annotations

from dataclasses import dataclass

from ringward.telemetry.destinations import Destination
from ringward.telemetry.sampling import Sampler


@dataclass(frozen=True, slots=True)
class TraceSettings:
    """The settings for sending traces.

    By default all calls are traced unless the caller says otherwise, as in Permify and OpenTelemetry's SDKs, so that
    the first trace appears at once. A traced check costs several times as much as a cached one, so a busy node traces
    only some.

    Attributes:
        sampler: How calls are selected; see ``Sampler``.
        sample_ratio: The share of calls that the sampler selects by ratio, from 0 to 1.
        busy_limit: See ``BusyLimit``.
    """

    destination: Destination
    service_name: str = "ringward"
    sampler: Sampler = Sampler.PARENT
    sample_ratio: float = 1.0
    busy_limit: int = 100


@dataclass(frozen=True, slots=True)
class MeterSettings:
    """The settings for sending everything that ``/metrics`` shows, every ``interval_s`` and at shutdown."""

    destination: Destination
    service_name: str = "ringward"
    interval_s: float = 300.0


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The settings for sending log events, in addition to printing them."""

    destination: Destination
    service_name: str = "ringward"


@dataclass(frozen=True, slots=True)
class TelemetrySettings:
    """The signals that a node sends.

    Attributes:
        release: The node's own version.
    """

    traces: TraceSettings | None = None
    metrics: MeterSettings | None = None
    logs: LogSettings | None = None
    release: str = ""
