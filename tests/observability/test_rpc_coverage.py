"""Every RPC that a node serves is on the overview dashboard, and under an alert."""

from __future__ import annotations

import re

import pytest

from helm.dashboards.overview import OVERVIEW
from ringward.api.rest.authzen.routes import PATHS
from ringward.proto.served import SERVICE_FILES
from ringward.telemetry.call_outcomes import OPEN_ENDED_RPCS, kind_of
from tests.observability.files import queries_of
from tests.observability.queries import VARIABLES
from tests.support.alert_rules import ALERTS, RULES
from tests.support.promql import reads

METHODS = [
    f"{service.full_name}/{method.name}"
    for file in SERVICE_FILES
    for service in file.services_by_name.values()
    for method in service.methods
]
RPCS = [*METHODS, *(path.removeprefix("/") for path in PATHS)]
QUERIES = queries_of(OVERVIEW)
RECORDS = {rule["record"]: rule["expr"] for rule in RULES if "record" in rule}

REQUESTS = "ringward_requests_total"
OUTCOMES = "ringward_call_outcomes_total"
BY_RPC = (REQUESTS, "ringward_requests_in_progress", "ringward_request_duration_seconds_bucket")


def counts_failures(expression, rpc):
    """Return whether the expression has a selector for the failures of the RPC's kind, as opposed to its successes."""
    kind = kind_of(rpc)
    if kind is None:
        return False
    failed = reads(expression, OUTCOMES, {"kind": kind, "outcome": "failed"})
    succeeded = reads(expression, OUTCOMES, {"kind": kind, "outcome": "ok"})
    refused = reads(expression, OUTCOMES, {"kind": kind, "outcome": "refused"})
    if (True, False, False) in zip(failed, succeeded, refused, strict=True):
        return True
    used = [recorded for name, recorded in RECORDS.items() if any(reads(expression, name, {"kind": kind}))]
    return any(counts_failures(recorded, rpc) for recorded in used if recorded != expression)


def panels_that_omit(rpc):
    selected = {
        title: [matches for metric in BY_RPC for matches in reads(query, metric, {"rpc": rpc})]
        for title, query in QUERIES.items()
    }
    return {title for title, matches in selected.items() if not all(matches)}


def test_every_rpc_can_be_selected_on_the_overview():
    variable = VARIABLES["rpc"]
    assert not variable.get("regex")
    assert [rpc for rpc in RPCS if reads(variable["query"]["query"], REQUESTS, {"rpc": rpc}) != [True]] == []


@pytest.mark.parametrize("panel", ["Calls", "Calls by RPC", "Failed, by code"])
def test_the_overview_counts_every_rpc(panel):
    query = QUERIES[f"{panel} A"]
    assert [rpc for rpc in RPCS if set(reads(query, REQUESTS, {"rpc": rpc})) != {True}] == []


def test_only_the_latency_objective_leaves_out_rpcs_that_are_not_open_ended():
    assert {title for rpc in set(RPCS) - OPEN_ENDED_RPCS for title in panels_that_omit(rpc)} == {
        "Single checks, 99th percentile A"
    }


def test_the_overview_leaves_out_probes_and_reflection():
    counting = {title for title, query in QUERIES.items() if re.search("|".join(BY_RPC), query)}
    assert panels_that_omit("grpc.health.v1.Health/Check") == counting
    assert panels_that_omit("grpc.reflection.v1.ServerReflection/ServerReflectionInfo") == counting


def test_the_overview_shows_the_failures_of_every_rpc_by_kind():
    assert [rpc for rpc in RPCS if not any(counts_failures(query, rpc) for query in QUERIES.values())] == []


def test_the_failures_of_every_rpc_are_under_an_alert():
    assert [rpc for rpc in RPCS if not any(counts_failures(alert["expr"], rpc) for alert in ALERTS)] == []
