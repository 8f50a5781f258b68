"""The load report, the metrics and ``cluster status`` name the entity types that a node holds."""

import asyncio
import json

import pytest
from click.testing import CliRunner

from ringward.api.health import Health
from ringward.cli.main import main
from ringward.node.load import LoadReporter
from ringward.node.metrics.calls import declare_checks
from ringward.node.overview.description import describe_single_node
from ringward.telemetry.metrics import Metrics
from ringward.tools.client.connection import NodeClient
from tests.support.pipeline import Pipeline, storage, write

__all__ = ["storage"]


@pytest.fixture
async def partial(storage):
    await write(storage, *(f"doc:{number}#viewer@user:ann" for number in range(100)))
    pipeline = Pipeline(storage, index_bytes=10_000)
    await pipeline.load()
    return pipeline


@pytest.fixture
async def complete(storage):
    pipeline = Pipeline(storage)
    await pipeline.load()
    return pipeline


async def report(pipeline, tenants=("*",)):
    return await LoadReporter(pipeline.stack, Health(), None).report(tenants)


async def scrape(pipeline):
    metrics = Metrics()
    declare_checks(metrics, pipeline.stack)
    lines = (await metrics.text(""))[0].decode().splitlines()
    return {line.split()[0]: float(line.split()[1]) for line in lines if line.startswith("ringward_index")}


def status(monkeypatch, pipeline, *options):
    load = LoadReporter(pipeline.stack, Health(), None).report
    found = asyncio.run(describe_single_node(load, ["*"], "", True))
    monkeypatch.setattr(NodeClient, "call", lambda *_: found)
    return CliRunner().invoke(main, ["cluster", "status", *options], catch_exceptions=False).stdout


async def test_partial_tenant_is_reported_separately_with_missing_types_first(partial):
    load = await report(partial)
    assert (list(load.tenants), load.tenant_count, load.partial_tenant_count) == ([], 0, 1)
    [tenant] = load.partial_tenants
    assert [(each.name, each.state, each.rows) for each in tenant.types] == [
        ("doc", "missing", 101),
        ("group", "held", 1),
    ]
    assert tenant.missing_bytes == tenant.types[0].size_bytes > 0
    assert load.index_needed_bytes > load.index_limit_bytes == 10_000


async def test_report_names_only_the_callers_tenants(partial):
    load = await report(partial, ["other"])
    assert (list(load.partial_tenants), load.partial_tenant_count) == ([], 0)


async def test_checks_can_run_while_many_tenants_are_reported(complete, monkeypatch):
    monkeypatch.setattr("ringward.node.load._TENANTS_PER_SLICE", 1)
    ran = asyncio.Event()
    asyncio.get_running_loop().call_soon(ran.set)
    assert (await report(complete)).tenant_count == 1
    assert ran.is_set()


async def test_metrics_name_types_but_no_tenants(partial):
    series = await scrape(partial)
    assert series["ringward_index_needed_bytes"] > 10_000
    assert series['ringward_index_type_bytes{entity_type="doc",state="missing"}'] > 0
    assert series['ringward_index_type_bytes{entity_type="group",state="held"}'] > 0
    assert "t1" not in str(series)


async def test_types_are_limited_in_reports_and_metrics(storage):
    await write(storage, *(f"type{kind}:{number}#viewer@user:ann" for kind in range(120) for number in range(5)))
    pipeline = Pipeline(storage, index_bytes=10_000)
    await pipeline.load()
    [tenant] = (await report(pipeline)).partial_tenants
    assert (len(tenant.types), tenant.type_count) == (50, 122)
    series = {name: value for name, value in (await scrape(pipeline)).items() if "type_bytes" in name}
    assert sum("(other)" not in name for name in series) == 100
    assert sum(value for name, value in series.items() if "missing" in name) == tenant.missing_bytes


def test_status_lists_held_and_missing_types(partial, monkeypatch):
    tenants = status(monkeypatch, partial).split("\n\n")[1]
    assert tenants.splitlines()[-1].split()[1:4] == ["t1", "group", "doc"]
    [node] = json.loads(status(monkeypatch, partial, "--output=json"))
    assert node["index"]["needed_bytes"] == partial.indexes.needed_bytes
    assert [each["state"] for each in node["index"]["partial_tenants"][0]["types"]] == ["missing", "held"]


def test_status_prints_no_tenants_if_all_fit(complete, monkeypatch):
    assert asyncio.run(report(complete)).tenant_count == 1
    assert "TENANT" not in status(monkeypatch, complete)
