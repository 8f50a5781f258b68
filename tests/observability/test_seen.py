"""Kills a node and checks that dashboards and alerts show the failure."""

from __future__ import annotations

import asyncio
import re

import pytest

from helm.dashboards.generate import DASHBOARDS
from tests.observability.documented import sync_metrics
from tests.observability.files import queries_of
from tests.observability.queries import without_variables
from tests.observability.scene import Scene, Series, play
from tests.support.alert_rules import GROUPS, RECORDED, RULES, written
from tests.support.prometheus import promtool
from tests.support.promql import selectors, unknown

# What shows nothing but when something is amiss, as its description says.
EMPTY_WHEN_WELL = {
    ("Ringward: overview", "Failed, by code"),
    ("Ringward: overview", "Failed by node"),
    ("Ringward: overview", "Failed by zone"),
    ("Ringward: overview", "Other calls that failed"),  # unknown, since the scene's load only checks and writes
}

# What a machine that does other things meanwhile may bring near to firing; and writes without end.
OF_BUSY_MACHINES = {
    "RingwardLatencyBudgetFast",
    "RingwardLatencyBudgetSlow",
    "RingwardEventLoopLag",
    "RingwardFinding",  # high CPU use, or slow checks
    "RingwardStoreSlow",
    "RingwardReplicaUnused",
    "RingwardOverloaded",  # calls wait for 100 ms
    "RingwardClusterLimitApart",  # Redis misses its timeout of 50 ms
}


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Scene:
    folder = tmp_path_factory.mktemp("scene")
    return asyncio.run(play(folder, written(GROUPS, folder)))


def of_nodes(series: Series) -> dict[str, float]:
    return {labels["instance"]: value for labels, value in series}


@pytest.mark.extended
def test_real_nodes_export_all_dashboard_metrics(scene: Scene) -> None:
    wrong = {
        (dashboard.name, title): found
        for dashboard in DASHBOARDS
        for title, query in queries_of(dashboard).items()
        if (found := unknown(query, {**scene.exported, **RECORDED}))
    }
    assert not wrong


@pytest.mark.extended
def test_real_nodes_export_all_rule_metrics(scene: Scene) -> None:
    wrong = {
        rule.get("alert") or rule["record"]: found
        for rule in RULES
        if (found := unknown(rule["expr"], {**scene.exported, **sync_metrics(), **RECORDED}))
    }
    assert not wrong


@pytest.mark.extended
def test_every_panel_has_data_in_a_healthy_cluster(scene: Scene) -> None:
    empty = {place for place, queries in scene.well.panels.items() if not all(queries)}
    assert empty - {("Ringward: overview", "Findings")} == EMPTY_WHEN_WELL  # a busy machine causes findings


@pytest.mark.extended
def test_series_are_named_by_labels_they_have(scene: Scene) -> None:
    for dashboard in DASHBOARDS:
        for row in dashboard.rows:
            for panel in row.panels:
                for query, shown in zip(panel.queries, scene.well.panels[dashboard.title, panel.title], strict=True):
                    named = set(re.findall(r"\{\{(\w+)\}\}", query.legend))
                    assert all(named <= labels.keys() for labels, _ in shown), (dashboard.title, panel.title)
                    names = [tuple(labels.get(name) for name in sorted(named)) for labels, _ in shown]
                    assert len(names) == len(set(names)), (dashboard.title, panel.title)


@pytest.mark.extended
def test_a_healthy_cluster_raises_only_busy_machine_alerts(scene: Scene) -> None:
    assert {name for name, _ in scene.well.alerts} <= OF_BUSY_MACHINES


@pytest.mark.extended
def test_prometheus_evaluates_all_rules(scene: Scene) -> None:
    assert {rule["name"] for rule in scene.rules} == {rule.get("alert") or rule["record"] for rule in RULES}
    assert [(rule["name"], rule.get("lastError")) for rule in scene.rules if rule["health"] != "ok"] == []


@pytest.mark.extended
def test_metric_names_follow_prometheus_conventions(scene: Scene) -> None:
    promtool("check", "metrics", text=scene.told)


@pytest.mark.extended
def test_call_durations_have_trace_exemplars(scene: Scene) -> None:
    assert scene.traces
    assert all(re.fullmatch("[0-9a-f]{32}", trace) for trace in scene.traces)


@pytest.mark.extended
def test_a_node_that_was_killed_is_found_on_the_overview(scene: Scene) -> None:
    well, broken = scene.well.panels, scene.broken.panels
    assert well["Ringward: overview", "Nodes that are not ready"][0][0][1] == 0
    assert broken["Ringward: overview", "Nodes that are not ready"][0][0][1] == 1
    ready = of_nodes(broken["Ringward: overview", "Ready"][0])
    assert ready == {scene.instances["a"]: 1, scene.instances["b"]: 1}


@pytest.mark.extended
def test_surviving_nodes_drop_the_killed_node_from_the_ring(scene: Scene) -> None:
    place = "Ringward: cluster", "Members each node sees"
    assert of_nodes(scene.well.panels[place][0]) == dict.fromkeys(scene.instances.values(), 3)
    assert set(of_nodes(scene.broken.panels[place][0]).values()) == {2}
    shares = scene.broken.panels["Ringward: cluster", "Share of the keys"][0]
    assert sum(of_nodes(shares).values()) == pytest.approx(1)


@pytest.mark.extended
def test_the_zone_of_the_killed_node_disappears_from_the_dashboard(scene: Scene) -> None:
    zones = [
        {labels["zone"] for labels, _ in view.panels["Ringward: cluster", "Members by zone"][0]}
        for view in (scene.well, scene.broken)
    ]
    assert zones == [{"one", "two"}, {"one"}]


@pytest.mark.extended
def test_a_killed_node_triggers_the_expected_alerts(scene: Scene) -> None:
    told = dict(scene.broken.alerts)
    assert told["RingwardNodeGone"]["instance"] == scene.instances["c"]
    assert told.keys() >= {"RingwardNodeGone", "RingwardZoneLost", "RingwardRingShrunk"}
    assert told.keys().isdisjoint({"RingwardNoNodeReady", "RingwardAbsent", "RingwardNodeNotReady"})


def test_grafana_variables_are_substituted_in_all_queries() -> None:
    for dashboard in DASHBOARDS:
        for query in queries_of(dashboard).values():
            assert "$" not in without_variables(query)
            assert list(selectors(query))
