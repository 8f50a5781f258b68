"""The overview's numbers show failures through every API, and are unknown when nodes stop reporting.

Promtool evaluates the queries of the dashboard's file, for two nodes that are scraped each minute.
"""

from __future__ import annotations

import json

import pytest

from helm.dashboards.overview import OVERVIEW
from ringward.telemetry.call_outcomes import kind_of
from tests.observability.files import panels_of
from tests.observability.queries import without_variables
from tests.support.prometheus import JOB, promtool

pytestmark = pytest.mark.extended

NUMBERS = {panel["title"]: panel["targets"][0]["expr"] for panel in panels_of(OVERVIEW) if panel["type"] == "stat"}
SHARE_OF = {"check": "Checks that failed", "write": "Writes that failed", "other": "Other calls that failed"}
FAILURES = [*SHARE_OF.values(), "Calls that failed", "Calls that were refused", "Failed writes, last hour"]
CHECK = "base.v1.Permission/Check"
UNKNOWN = None


def node(name, *, failing=None, until=30, then=""):
    """Return the series of a node that answers a check each second.

    Args:
        failing: An RPC of which a call fails each second too.
        until: The minute of the node's last sample.
        then: What follows. "down" for failed scrapes, "removed" for the end of its target, "" for just no samples.
    """
    counting = f"0+60x{until}"
    series = {
        "ringward_ready{<node>}": f"1x{until}",
        'ringward_cache_lookups_total{<node>, result="hit"}': counting,
        f'ringward_requests_total{{<node>, rpc="{CHECK}", code="OK"}}': counting,
    }
    for bound in ("0.001", "+Inf"):
        series[f'ringward_request_duration_seconds_bucket{{<node>, rpc="{CHECK}", le="{bound}"}}'] = counting
    counted = {(kind, "ok") for kind in SHARE_OF}
    if failing:
        series[f'ringward_requests_total{{<node>, rpc="{failing}", code="UNAVAILABLE"}}'] = counting
        counted.add((kind_of(failing), "failed"))
    for kind in SHARE_OF:
        for outcome in ("ok", "failed", "refused", "invalid"):
            values = counting if (kind, outcome) in counted else f"0x{until}"
            series[f'ringward_call_outcomes_total{{<node>, kind="{kind}", outcome="{outcome}"}}'] = values
    if then:
        series = {metric: f"{values} stale" for metric, values in series.items()}
    series["up{<node>}"] = f"1x{until}" + {"down": " 0x30", "removed": " stale", "": ""}[then]
    labels = f'job="{JOB}", instance="{name}"'
    return [{"series": metric.replace("<node>", labels), "values": values} for metric, values in series.items()]


@pytest.fixture
def expect(tmp_path):
    def expect_numbers(series, numbers, *, at="20m", rate_interval="4m"):
        queries = [
            {
                "expr": f"{without_variables(NUMBERS[title], rate_interval)} # {title}",
                "eval_time": at,
                "exp_samples": [] if value is UNKNOWN else [{"labels": "{}", "value": value}],
            }
            for title, value in numbers.items()
        ]
        file = tmp_path / "numbers.json"
        file.write_text(
            json.dumps({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": queries}]})
        )
        promtool("test", "rules", file)

    return expect_numbers


def test_a_healthy_cluster_shows_no_failures(expect):
    nodes = {"Nodes that report": 2, "Nodes that are not ready": 0}
    expect(node("a") + node("b"), dict.fromkeys(FAILURES, 0) | nodes | {"Calls": 2})


@pytest.mark.parametrize(
    "rpc",
    [
        CHECK,
        "base.v1.Data/Write",
        "ringward.v1.Checks/Decide",
        "ringward.v1.Lookup/Filter",
        "ringward.v1.Changes/Apply",
        "ringward.v1.Relationships/Read",
        "access/v1/evaluation",
        "access/v1/search/resource",
    ],
)
def test_calls_that_fail_through_one_api_are_shown_under_their_kind(expect, rpc):
    shares = dict.fromkeys(SHARE_OF.values(), 0) | {SHARE_OF[kind_of(rpc)]: 0.5}
    expect(node("a", failing=rpc) + node("b", failing=rpc), shares | {"Calls that failed": 0.25, "Calls": 4})


@pytest.mark.parametrize("rate_interval", ["4m", "1h"])  # Grafana widens it with the dashboard's time range
def test_all_numbers_are_unknown_as_soon_as_no_node_answers(expect, rate_interval):
    series = node("a", until=19, then="down") + node("b", until=19, then="down")
    expect(series, dict.fromkeys(NUMBERS, UNKNOWN) | {"Nodes that are not ready": 2}, rate_interval=rate_interval)


def test_all_numbers_are_unknown_once_prometheus_has_no_targets(expect):
    expect(node("a", until=19, then="removed"), dict.fromkeys(NUMBERS, UNKNOWN))


def test_all_numbers_are_unknown_if_samples_stop_arriving(expect):
    expect(node("a", until=17), dict.fromkeys(NUMBERS, UNKNOWN), rate_interval="2m")


def test_good_values_are_unknown_while_one_node_is_silent(expect):
    good = [*FAILURES, "Single checks, 99th percentile"]
    nodes = {"Nodes that report": 1, "Nodes that are not ready": 1}
    expect(node("a") + node("b", until=19, then="down"), dict.fromkeys(good, UNKNOWN) | nodes)


def test_failures_stay_visible_while_one_node_is_silent(expect):
    series = node("a", failing="ringward.v1.Changes/Apply") + node("b", until=19, then="down")
    expect(series, {"Calls that failed": 0.25, "Writes that failed": 0.5, "Failed writes, last hour": 1200})


def test_numbers_return_with_the_node_that_replaces_a_silent_one(expect):
    expect(node("a") + node("b", until=19, then="removed") + node("c"), dict.fromkeys(FAILURES, 0))
