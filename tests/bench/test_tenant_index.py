"""The benchmark waits for the index, limits it, and measures its loading, by the metrics of a node."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from ringward.bench.operations import Dataset
from ringward.bench.systems.system import RunningSystem
from ringward.bench.tenant_index import IndexNotLoaded, limited_index, measure_loading, warm_up_tenants
from tests.support.stub_system import StubEndpoint, StubServer, stub_workload


class FakeNode:
    """After each start its tenant is loading for one reading of the metrics, and then has the final state."""

    running: RunningSystem

    def __init__(self, server: StubServer) -> None:
        self.endpoint = StubEndpoint((server.address,))
        self.budgets: list[int | None] = []
        self.readings = 0
        self.final_state = "complete"

    async def load(self, _: Dataset) -> StubEndpoint:
        return self.endpoint

    async def restart(self, budget: int | None) -> None:
        self.budgets.append(budget)
        self.readings = 0

    async def metrics(self, _: web.BaseRequest) -> web.Response:
        self.readings += 1
        state = "loading" if self.readings == 1 else self.final_state
        sizes = "ringward_index_bytes 20000\nringward_index_relationships 100\n"
        return web.Response(text=f'{sizes}ringward_index_tenants{{state="{state}"}} 1\n')


@pytest.fixture
async def node() -> AsyncIterator[FakeNode]:
    async with StubServer().serving() as server:
        node = FakeNode(server)
        async with RawTestServer(node.metrics) as metrics:
            node.running = RunningSystem(
                "1",
                "",
                node.load,
                {"server": os.getpid()},
                metrics=[f"127.0.0.1:{metrics.port}"],
                features=frozenset({"index"}),
                restart=node.restart,
            )
            yield node


async def test_the_warm_up_waits_until_no_tenant_is_loading(node: FakeNode) -> None:
    await warm_up_tenants(node.running, node.endpoint, stub_workload())
    assert node.readings == 2


async def test_the_budget_is_a_share_of_the_tenant_and_is_lifted_afterwards(node: FakeNode) -> None:
    async with limited_index(node.running, node.endpoint, stub_workload(index_share=0.1)):
        assert node.budgets == [None, 2_000]
    assert node.budgets == [None, 2_000, None]


async def test_loading_is_measured_after_a_restart(node: FakeNode) -> None:
    figures = await measure_loading(node.running, node.endpoint, stub_workload())
    assert node.budgets == [None]
    assert figures["index bytes a relationship"] == 200


async def test_a_partial_load_is_not_a_measurement(node: FakeNode) -> None:
    node.final_state = "partial"
    with pytest.raises(IndexNotLoaded, match="no tenant was loaded completely"):
        await measure_loading(node.running, node.endpoint, stub_workload())
