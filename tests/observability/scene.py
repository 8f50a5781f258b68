"""What a real Prometheus sees of a cluster: while all is well, and after one of its nodes was killed."""

from __future__ import annotations

import asyncio
import time
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from helm.dashboards.drawing import expression_of
from helm.dashboards.generate import DASHBOARDS
from tests.observability.queries import without_variables
from tests.observability.watched_cluster import unusual_calls, watched_cluster
from tests.support.cluster_load import load_on
from tests.support.eventually import eventually
from tests.support.fleet import addresses
from tests.support.patience import PATIENCE_S
from tests.support.prometheus import JOB, PrometheusServer, prometheus_server
from tests.support.promql import OF_TARGETS

type Series = list[tuple[dict[str, str], float]]

_LOOKS_FOR_S = 10.0  # a window of rates, and some
_SETTLED_S = 2.0  # after which the scrapes of a moment have been stored


@dataclass(frozen=True, slots=True)
class View:
    """What Prometheus knows at one time.

    panels: what each query of a panel shows, by the titles of dashboard and panel. alerts: names and labels of those
    that are pending or fire.
    """

    panels: Mapping[tuple[str, str], list[Series]]
    alerts: list[tuple[str, dict[str, str]]]


@dataclass(frozen=True, slots=True)
class Scene:
    """What was seen.

    instances: how Prometheus calls the nodes a, b, c. exported: their metrics, and the labels of these. well, broken:
    before and after c was killed. traces: ids beside the durations of calls. rules: as Prometheus evaluates them. told:
    by the node a, to one who understands plain text alone.
    """

    instances: Mapping[str, str]
    exported: Mapping[str, frozenset[str]]
    well: View
    broken: View
    traces: list[str]
    rules: list[dict[str, Any]]
    told: str


async def play(folder: Path, rules: Path) -> Scene:
    """The scene from beginning to end, some twenty seconds."""
    async with watched_cluster(folder) as (fleet, instances):
        with prometheus_server(folder, list(instances.values()), rules) as prometheus:
            everywhere = addresses(fleet)
            async with load_on(everywhere) as load, unusual_calls(everywhere["a"]):
                await asyncio.sleep(_LOOKS_FOR_S + _SETTLED_S)
                exported = await asyncio.to_thread(_exported, prometheus)
                traces = await asyncio.to_thread(_traces, prometheus)
                well = await _view_while_scraped(prometheus, nodes=3)
                told = await asyncio.to_thread(_told_by, instances["a"])
            load.ensure_exact()
            fleet["c"].stop()
            async with load_on(addresses(fleet, "ab")):
                await _is_missed(prometheus, instances["c"])
                broken = await _view_while_scraped(prometheus, nodes=2)
            rules_seen = await asyncio.to_thread(prometheus.asked, "rules")
            found = [rule for group in rules_seen["groups"] for rule in group["rules"]]
            return Scene(instances, exported, well, broken, traces, found, told)


async def _is_missed(prometheus: PrometheusServer, instance: str) -> None:
    """Return once Prometheus has seen that the node is gone, and that the others have."""

    async def it_is() -> bool:
        await asyncio.sleep(0.2)
        gone = await asyncio.to_thread(prometheus.value, f'up{{instance="{instance}"}} == 0')
        seen = await asyncio.to_thread(prometheus.value, "max(sum by (instance) (ringward_cluster_members))")
        return gone is not None and seen == 2

    await eventually(it_is)
    await asyncio.sleep(2 + _SETTLED_S)  # rules are evaluated each second


async def _view_while_scraped(prometheus: PrometheusServer, *, nodes: int) -> View:
    """The view at a moment when the running nodes had been scraped for a while. On a busy machine scrapes time out."""
    at_s = 0.0

    async def were_scraped() -> bool:
        nonlocal at_s
        at_s = time.time() - _SETTLED_S
        return len(await asyncio.to_thread(prometheus.series, "min_over_time(up[4s]) == 1", at_s)) == nodes

    await eventually(were_scraped)
    return await asyncio.to_thread(_view, prometheus, at_s)


def _view(prometheus: PrometheusServer, at_s: float) -> View:
    panels = {
        (dashboard.title, panel.title): [
            prometheus.series(without_variables(expression_of(query)), at_s) for query in panel.queries
        ]
        for dashboard in DASHBOARDS
        for row in dashboard.rows
        for panel in row.panels
    }
    return View(panels, [(labels["alertname"], labels) for labels, _ in prometheus.series("ALERTS", at_s)])


def _told_by(instance: str) -> str:
    with urllib.request.urlopen(f"http://{instance}/metrics", timeout=PATIENCE_S) as answer:
        return str(answer.read(), "utf-8")


def _exported(prometheus: PrometheusServer) -> dict[str, frozenset[str]]:
    """Labels by metric, of all that was scraped."""
    found: dict[str, set[str]] = {}
    for labels in prometheus.asked("series", **{"match[]": f'{{job="{JOB}"}}', "start": str(time.time() - 10)}):
        found.setdefault(labels["__name__"], set()).update(labels)
    return {name: frozenset(labels - OF_TARGETS - {"__name__"}) for name, labels in found.items()}


def _traces(prometheus: PrometheusServer) -> list[str]:
    now = time.time()
    found = prometheus.asked(
        "query_exemplars",
        query="ringward_request_duration_seconds_bucket",
        start=str(now - 60),
        end=str(now),
    )
    return [exemplar["labels"]["trace_id"] for series in found for exemplar in series["exemplars"]]
