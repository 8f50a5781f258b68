"""Defines the selectors with which the overview reads the calls of clients.

They name the RPCs to leave out, and not those to count, so that a new RPC is counted without a change here.
"""

from __future__ import annotations

from ringward.telemetry.call_outcomes import OPEN_ENDED_RPCS

OF_CLIENTS = 'rpc!~"grpc[.].+"'
"""Leaves out health probes and reflection."""

_SELECTED = f'<nodes>, rpc=~"$rpc", {OF_CLIENTS}'
# These streams last until their caller or their node stops, so neither their duration nor their end means anything.
_WITHOUT_ENDLESS = f'rpc!~"{"|".join(sorted(OPEN_ENDED_RPCS))}"'
_FAULT_CODES = "INTERNAL|UNAVAILABLE|DEADLINE_EXCEEDED|UNKNOWN|DATA_LOSS"

CALLS = f"ringward_requests_total{{{_SELECTED}}}"
FAULTS = f'ringward_requests_total{{{_SELECTED}, code=~"{_FAULT_CODES}"}}'
CLIENT_ERRORS = f'ringward_requests_total{{{_SELECTED}, code!~"OK|{_FAULT_CODES}"}}'
IN_PROGRESS = f"ringward_requests_in_progress{{{_SELECTED}}}"
DURATIONS = f"ringward_request_duration_seconds_bucket{{{_SELECTED}, {_WITHOUT_ENDLESS}}}"

# What the latency objective of alerts.yaml counts.
OBJECTIVE_DURATIONS = (
    'ringward_request_duration_seconds_bucket{<nodes>, rpc=~"base.v1.Permission/Check|access/v1/evaluation"}'
)


def objective_rates(window: str) -> tuple[str, str]:
    """Return the rates of each node's failed calls, and of all its calls that the availability objective counts."""

    def rate(outcomes: str) -> str:
        return f'rate(ringward_call_outcomes_total{{<nodes>, outcome=~"{outcomes}"}}[{window}])'

    return rate("failed"), rate("ok|failed")
