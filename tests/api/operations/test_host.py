"""The operations listener serves only metrics and health."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from ringward.api.health import Health, NodeStatus
from ringward.api.operations.host import OperationsHost
from ringward.api.settings import OperationsSettings
from ringward.model.errors import Unavailable
from tests.support.rest import Rest, Works, client_of


async def shown(accept: str) -> tuple[bytes, str]:
    return f"accepted {accept}".encode(), "text/plain; version=1.2"


@asynccontextmanager
async def served(health: Health) -> AsyncIterator[Rest]:
    host = OperationsHost(health, shown, OperationsSettings(port=0))
    await host.start()
    try:
        async with client_of(host.url) as client:
            yield client
    finally:
        await host.stop(0.1)


async def test_metrics_format_follows_the_accept_header() -> None:
    async with served(Health(Works().ping)) as rest:
        answer = await rest.call("GET", "/metrics", headers={"Accept": "application/x"})
    assert (answer.status, answer.body) == (200, "accepted application/x")
    assert answer.headers["Content-Type"] == "text/plain; version=1.2"


@pytest.mark.parametrize(
    ("stage", "reason"),
    [
        (NodeStatus.OPENING, "opening the store"),
        (NodeStatus.JOINING, "joining the cluster"),
        (NodeStatus.WARMING_UP, "warming up"),
        (NodeStatus.LEAVING, "leaving"),
    ],
)
async def test_starting_node_is_live_and_reports_why_it_is_not_ready(stage: NodeStatus, reason: str) -> None:
    health = Health()
    health.reach(stage)
    async with served(health) as rest:
        assert (await rest.call("GET", "/livez")).status == 200
        for path in ("/readyz", "/healthz"):
            answer = await rest.call("GET", path)
            assert (answer.status, answer.body) == (503, {"status": "NOT_SERVING", "reason": reason})


async def test_a_node_whose_store_works_is_ready() -> None:
    async with served(Health(Works().ping)) as rest:
        answer = await rest.call("GET", "/readyz")
    assert (answer.status, answer.body) == (200, {"status": "SERVING"})


async def test_readiness_response_includes_the_warning() -> None:
    health = Health()
    health.serve(Works().ping, read_warning=lambda: "the replica is not used")
    async with served(health) as rest:
        answer = await rest.call("GET", "/readyz")
    assert (answer.status, answer.body) == (200, {"status": "SERVING", "warning": "the replica is not used"})


@pytest.mark.parametrize("path", ["/v1/tenants/list", "/docs", "/openapi.json", "/debug/pprof/", "/"])
async def test_other_paths_return_404(path: str) -> None:
    async with served(Health(Works().ping)) as rest:
        assert (await rest.call("GET", path)).status == 404


async def test_port_in_use_error_names_the_setting() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        host = OperationsHost(Health(), shown, OperationsSettings(port=port))
        with pytest.raises(Unavailable, match=rf"metrics\.port: cannot listen on 127\.0\.0\.1:{port}"):
            await host.start()
