"""Follows what operators see of a fleet under load: the nodes' verdicts, and the alerts that their metrics would raise.

Faults of tests last seconds, and alerts wait for minutes. So the metrics of a real moment are stretched: promtool gets
series in which the counters keep the rates, and the gauges the values, that were scraped at that moment.
"""

import asyncio
import json
import re
import time
from contextlib import asynccontextmanager, suppress
from functools import cache
from itertools import pairwise
from typing import NamedTuple

import aiohttp
import grpc
from prometheus_client.parser import text_string_to_metric_families

from ringward.proto.ringward.v1.inspect_pb2 import DescribeClusterRequest
from tests.support.error_budget import FAILURES, SHARE, verify_budget
from tests.support.eventually import eventually
from tests.support.forking import ROOT
from tests.support.patience import PATIENCE_S
from tests.support.programs import FORKED, RINGWARD
from tests.support.prometheus import promtool

WITH_SHORT_MEMORY = f"from ringward.node import activity; activity.STEP_S = 0.5; {RINGWARD}"
"""A node whose verdict looks back six seconds instead of a minute."""
FORKED[WITH_SHORT_MEMORY] = ""

_RULES = ROOT / "helm/ringward/files/alerts.yaml"
_OF_A_BUSY_MACHINE = {"checks_slow", "cpu_high", "cpu_shortage", "database_slow", "owner_silent"}
_OF_THE_LOAD = re.compile(r'ringward_ready|ringward_call_outcomes_total.*kind="(check|write)"')  # it tallies no Watch
_NAME = re.compile(r"\w*")
_PAUSE_S = 0.5
_SCRAPE_TIMEOUT_S = 2.0
_MINUTES_BEFORE, _MINUTES_OF_FAULT, _MINUTES_AFTER = 10, 15, 40


class Verdicts:
    """Asks each node for its verdict. seen: the kinds of the findings, without notes, since ``wait_until_healthy``."""

    def __init__(self, clients):
        self._clients = [client.within(PATIENCE_S) for client in clients.values()]
        self.seen = set()

    async def wait_until_healthy(self):
        """Wait until no node finds more than a busy machine causes, and return the findings until then."""

        async def all_are():
            await asyncio.sleep(_PAUSE_S)  # each verdict costs calls to all nodes
            return all([await self._ask(client) <= _OF_A_BUSY_MACHINE for client in self._clients])

        await eventually(all_are)
        seen, self.seen = self.seen, set()
        return seen

    async def follow(self):
        await asyncio.gather(*map(self._follow, self._clients))

    async def _follow(self, client):
        while True:
            await self._ask(client)
            await asyncio.sleep(_PAUSE_S)

    async def _ask(self, client):
        with suppress(grpc.aio.AioRpcError):
            verdict = (await client.call("Inspect.DescribeCluster", DescribeClusterRequest())).verdict
            problems = {finding.kind for finding in verdict.findings if finding.severity != "note"}
            assert (verdict.state == "healthy") == (not problems), verdict
            self.seen |= problems
            return problems
        return {"no answer"}


class Scrape(NamedTuple):
    """pages: the metrics of each node that answered. failures: how many calls of the load had failed by then.

    successes: how many had succeeded.
    """

    at_s: float
    pages: dict[str, str]
    failures: int
    successes: int


class Scraper:
    """Scrapes the nodes, whose metrics ports are given by name."""

    def __init__(self, ports, load):
        self._ports, self._load = ports, load
        self._scrapes = []

    async def follow(self):
        while True:
            self._scrapes.append(await self._scrape(_SCRAPE_TIMEOUT_S))
            await asyncio.sleep(_PAUSE_S)

    async def quiet_moment(self):
        """Return two scrapes between which no call has failed."""
        while True:
            first = await self._scrape(PATIENCE_S)
            await self._load.goes_on(1)
            second = await self._scrape(PATIENCE_S)
            if first.failures == second.failures:
                return [first, second]

    def between(self, first, last):
        """Return these two scrapes, and all between them."""
        return [first, *(each for each in self._scrapes if first.at_s < each.at_s < last.at_s), last]

    def moment_of(self, failure):
        """Return the scrapes around the failure with this index. The second is the first one after it."""
        after = next(index for index, scrape in enumerate(self._scrapes) if scrape.failures > failure)
        return self._scrapes[max(0, after - 1) : after + 2]

    async def _scrape(self, timeout_s):
        pages = {}

        async def read(session, name):
            with suppress(aiohttp.ClientError, TimeoutError):
                async with session.get(f"http://127.0.0.1:{self._ports[name]}/metrics") as response:
                    pages[name] = await response.text()

        failures, at_s = len(self._load.failures), time.monotonic()
        successes = self._load.count_successes()
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(timeout_s)) as session:
            await asyncio.gather(*(read(session, name) for name in self._ports))
        return Scrape(at_s, pages, failures, successes)


@asynccontextmanager
async def following(*followers):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each.follow()) for each in followers]
        yield
        for task in tasks:
            task.cancel()


def verify_alerts(folder, *, before, during, after, alert):
    """Have promtool evaluate the chart's rules: the alert fires only while the fault lasts, and nothing pages later.

    alert: a pattern of names, or empty if no call has failed.
    """
    end_of_fault = _MINUTES_BEFORE + _MINUTES_OF_FAULT
    end = end_of_fault + _MINUTES_AFTER
    # Latency depends on the machine.
    expected = [('severity="critical", alertname!~".*Latency.*"', minute, False) for minute in (_MINUTES_BEFORE, end)]
    if alert:
        named = f'alertname=~"{alert}"'
        expected += [(named, _MINUTES_BEFORE, False), (named, end_of_fault, True), (named, end_of_fault + 10, False)]
    queries = [
        {
            "expr": f'group(ALERTS{{alertstate="firing", {labels}}})' if fires else f"ALERTS{{{labels}}}",
            "eval_time": f"{minute - 1}m",
            "exp_samples": [{"labels": "{}", "value": 1}] if fires else [],
        }
        for labels, minute, fires in expected
    ]
    phases = [(before, _MINUTES_BEFORE), (during, _MINUTES_OF_FAULT), (after, _MINUTES_AFTER)]
    series = [each for node in before[0].pages for each in _series_of(node, phases)]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": queries}
    file = folder / "alerts.json"
    file.write_text(json.dumps({"rule_files": [str(_RULES)], "evaluation_interval": "1m", "tests": [test]}))
    promtool("test", "rules", file)


def verify_tally(folder, scrapes, failures, *, unreachable):
    """Replay the scrapes, unstretched: the error budget has the failures that the load itself counted meanwhile.

    unreachable: the nodes that were dead or frozen, and so could not count their calls.
    """
    first, last = scrapes[0], scrapes[-1]
    failed = [
        each for each in failures[first.failures : last.failures] if each.code is not grpc.StatusCode.RESOURCE_EXHAUSTED
    ]
    reached = [each for each in failed if each.node not in unreachable]
    calls = last.successes - first.successes + len(failed)
    steps = [
        {name: value for node, page in scrape.pages.items() for name, (_, value) in _samples(node, page).items()}
        for scrape in scrapes
    ]
    names = set(filter(_OF_THE_LOAD.match, set().union(*steps)))
    series = {name: " ".join(str(step.get(name, "stale")) for step in steps) for name in names}
    unready = sum(not any("\nringward_ready 1" in page for page in each.pages.values()) for each in scrapes)
    # An answer can cross its deadline on the way, and calls are in progress during the first and the last scrape.
    slack = 5 + 0.1 * len(failed)
    fewest, most = len(reached) - slack, len(failed) + slack
    bounds = {FAILURES: (fewest, most), SHARE % "1h": (fewest / calls, most / calls + unready / len(scrapes))}
    verify_budget(folder, series, bounds, step_s=1, steps=len(steps) - 1)


def _series_of(node, phases):
    """Yield the series of one node, with a sample each minute. phases: scrapes, and the minutes that they stand for."""
    moments = [_moment(node, scrapes) for scrapes, _ in phases]
    for name in {name for moment in moments for name in moment}:
        total, values = 0.0, []
        for moment, (_, minutes) in zip(moments, phases, strict=True):
            if name not in moment:
                values += ["stale", *["_"] * (minutes - 1)]
                continue
            is_counter, value = moment[name]
            for _ in range(minutes):
                total += 60 * value
                values.append(f"{total if is_counter else value:f}")
        yield {"series": name, "values": " ".join(values)}


def _moment(node, scrapes):
    """Return, for each series of a node, whether it is a counter, and its rate or else its value."""
    up = f'up{{job="ringward", instance="{node}"}}'
    if node not in scrapes[1].pages:
        return {up: (False, 0)}
    answered = [scrape for scrape in scrapes if node in scrape.pages]
    samples = [_samples(node, scrape.pages[node]) for scrape in answered]
    found = {up: (False, 1), **_samples(node, scrapes[1].pages[node])}
    length_s = answered[-1].at_s - answered[0].at_s
    for name in (name for name, (is_counter, _) in samples[-1].items() if is_counter):
        counts = [each.get(name, (True, 0))[1] for each in samples]
        increase = sum(max(0, later - earlier) for earlier, later in pairwise(counts))  # a restart resets a counter
        found[name] = True, increase / length_s if length_s else 0
    return found


@cache
def _is_in_rules(name):
    return bool(name) and name in _RULES.read_text("utf-8")


def _samples(node, page):
    """Return the samples that the rules may read."""
    found = {}
    lines = [line for line in page.splitlines() if line.startswith("# TYPE") or _is_in_rules(_NAME.match(line)[0])]
    for family in text_string_to_metric_families("\n".join(lines)):  # the parser is slow, so it gets only these
        for sample in family.samples:
            labels = {"job": "ringward", "instance": node, **sample.labels}
            text = ", ".join(f"{name}={json.dumps(value)}" for name, value in labels.items())
            found[f"{sample.name}{{{text}}}"] = family.type in ("counter", "histogram"), sample.value
    return found
