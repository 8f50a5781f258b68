"""A saturated node forwards and traces less, but answers and logs every check."""

import asyncio
from itertools import count

import pytest

from ringward.bench.node_metrics import read_metric
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.processes import free_port


@pytest.mark.extended
async def test_a_busy_node_leaves_out_only_optional_work(database_uri, tmp_path):
    port, decisions = free_port(), tmp_path / "decisions"
    common = (f"--database-uri={database_uri}", "--server-rate-limit=0")
    observed = (
        *("--metrics-enabled", f"--metrics-port={port}", "--decisions-enabled", f"--decisions-path={decisions}"),
        *("--tracer-enabled", "--tracer-exporter=otlp", f"--tracer-endpoint=http://127.0.0.1:{free_port()}"),
    )
    users = count()

    async def signs():
        address = f"127.0.0.1:{port}"
        return (
            await read_metric(address, "ringward_busy"),
            await read_metric(address, "ringward_traces_left_out_total"),
            await read_metric(address, "ringward_checks_routed_total", route="near"),
        )

    async def call():
        for _ in range(20):
            assert not await client.can(f"doc:1#view@user:{next(users)}")

    async def shows_all_signs_under_load():
        await asyncio.gather(*(call() for _ in range(300)))
        return all(await signs())

    with fleet_of([ClusterNode("a", tmp_path, *common, *observed), ClusterNode("b", tmp_path, *common)]) as fleet:
        await fleet.begins_anew("ab")
        async with client_of(fleet["a"].client_address) as client:
            await client.write_schema(SCHEMA)
            assert not any(await signs())
            await eventually(shows_all_signs_under_load)
        assert await read_metric(f"127.0.0.1:{port}", "ringward_routing_decisions_total", to="here", reason="cheap")
        assert fleet["a"].log.read_text().count("tracer.busy_limit") == 1

        checks = next(users)

        async def all_are_logged():
            return len(decisions.read_text().splitlines()) == checks

        await eventually(all_are_logged)
