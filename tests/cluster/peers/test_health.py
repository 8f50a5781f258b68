"""gRPC's health service on the peer port: for balancers, probes and Consul, who have no key of the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
import trustme
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub

from ringward.cluster.member import Member
from ringward.cluster.membership.backends import membership_of
from ringward.cluster.membership.base import PeerTls
from ringward.cluster.peers.node_info import NodeState
from tests.support.certificates import Files, issue
from tests.support.consul import OwnConsul, consul_server
from tests.support.eventually import eventually
from tests.support.membership import announced
from tests.support.patience import PATIENCE_S
from tests.support.peers import CARRIERS, Carrier, Certificates, FakeOwn, serving

pytestmark = pytest.mark.usefixtures("carrier")

SERVING, NOT_SERVING = HealthCheckResponse.SERVING, HealthCheckResponse.NOT_SERVING


@pytest.fixture(params=Carrier, ids=lambda carrier: carrier.value)
def carrier(request: pytest.FixtureRequest) -> Iterator[None]:
    """What carries gRPC at the peer port."""
    CARRIERS.serving = request.param
    yield
    CARRIERS.serving = Carrier.NATIVE


async def status_at(address: str, service: str = "") -> int:
    async with grpc.aio.insecure_channel(address) as channel:
        stub: Any = HealthStub(channel)
        answer: HealthCheckResponse = await stub.Check(HealthCheckRequest(service=service), timeout=PATIENCE_S)
        return answer.status


@pytest.mark.parametrize(
    ("state", "status"),
    [(NodeState.JOINING, SERVING), (NodeState.SERVING, SERVING), (NodeState.LEAVING, NOT_SERVING)],
)
async def test_a_node_is_healthy_to_its_peers_until_it_leaves(state: NodeState, status: int) -> None:
    async with serving(FakeOwn(), state=state) as there:
        assert await status_at(there.address) == status
        assert await status_at(there.address, "ringward.dispatch.v1.Peer") == status


async def test_an_unknown_service_is_not_found() -> None:
    async with serving(FakeOwn()) as there:
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await status_at(there.address, "base.v1.Permission")
        assert refused.value.code() is grpc.StatusCode.NOT_FOUND


@pytest.mark.slow
async def test_watch_reports_a_status_change() -> None:
    async with serving(FakeOwn()) as there, grpc.aio.insecure_channel(there.address) as channel:
        stub: Any = HealthStub(channel)
        watching = stub.Watch(HealthCheckRequest(), timeout=PATIENCE_S)
        assert (await watching.read()).status == SERVING
        there.service.leave()
        assert (await watching.read()).status == NOT_SERVING
        assert await watching.read() is grpc.aio.EOF


async def checked_by(consul: OwnConsul, me: Member) -> bool:
    """Whether Consul has asked the node, and found it well. An instance that was not asked yet passes, too."""
    checks = await asyncio.to_thread(consul.ask, "GET", "agent/checks")
    check = checks.get(f"service:ringward-{me.address}", {})
    return check.get("Status") == "passing" and "success" in check["Output"]


@pytest.mark.extended
async def test_a_node_passes_the_check_by_which_consul_asks_it() -> None:
    with consul_server() as consul:
        async with serving(FakeOwn()) as there:
            me = Member(there.address)
            async with announced(membership_of(consul.url(options="check=grpc")), me):
                await eventually(lambda: checked_by(consul, me))


@pytest.mark.extended
async def test_consul_check_passes_with_tls(tmp_path: Path) -> None:
    ca, files = trustme.CA(), Files(tmp_path)
    files.write(issue(ca))
    files.client_ca.write_bytes(ca.cert_pem.bytes())
    with consul_server(certificates=files) as consul:
        async with serving(FakeOwn(), tls=Certificates(issue(ca), ca)) as there:
            me = Member(there.address)
            async with announced(membership_of(consul.url(options="check=grpc"), PeerTls()), me):
                await eventually(lambda: checked_by(consul, me))
