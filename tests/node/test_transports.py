"""Transport selection with and without the native build, and renewal of peer certificates."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest
import trustme
from structlog.testing import capture_logs

import ringward.node.transports
from ringward.api.tls import ListenerTls
from ringward.cluster.member import Member
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import Handshake
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState
from ringward.cluster.peers.service import PeerService
from ringward.model.errors import Misconfigured
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, GrpcTransport, NodeSettings
from ringward.node.transports import Transports, chosen
from tests.support.certificates import Files, issue
from tests.support.client import Client
from tests.support.peers import KEY, QUICK, FakeOwn, gives_nothing
from tests.support.processes import free_port

AUTO, NATIVE, GRPCIO = GrpcTransport.AUTO, GrpcTransport.NATIVE, GrpcTransport.GRPCIO


@pytest.fixture
def not_built(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ringward.node.transports, "find_spec", lambda _: None)


def test_native_transport_is_used_if_built() -> None:
    assert [chosen(transport) for transport in (AUTO, NATIVE, GRPCIO)] == [NATIVE, NATIVE, GRPCIO]


@pytest.mark.usefixtures("not_built")
async def test_missing_native_transport_is_logged_and_falls_back_to_grpcio() -> None:
    assert [chosen(transport) for transport in (AUTO, GRPCIO)] == [GRPCIO, GRPCIO]
    with capture_logs() as logs:
        async with (
            open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1)) as running,
            grpc.aio.insecure_channel(running.grpc_address) as channel,
        ):
            assert await Client(channel).write_schema("entity user {}")
    assert any("was not built" in entry["event"] for entry in logs)


@pytest.mark.usefixtures("not_built")
async def test_start_fails_if_the_required_native_transport_is_missing() -> None:
    with pytest.raises(Misconfigured, match="the native transport was not built"):
        async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grpc_transport=NATIVE)):
            pass


@pytest.mark.parametrize("transport", [NATIVE, GRPCIO])
async def test_peer_calls_work_before_and_after_certificate_renewal(transport: GrpcTransport, tmp_path: Path) -> None:
    files = Files(tmp_path)

    def renew() -> None:
        """Put certificates in place that nobody accepts who has the ones before."""
        ca = trustme.CA()
        files.write(issue(ca))
        files.client_ca.write_bytes(ca.cert_pem.bytes())

    renew()
    tls = ListenerTls(files.settings(asks_clients=True))
    settings = ClusterSettings("static://127.0.0.1:5000", tls=files.settings(asks_clients=True))
    address = f"127.0.0.1:{free_port()}"
    peers = Transports(transport).peers(QUICK, settings, address, tls)
    handshake = Handshake(address, KEY, PROTOCOLS)
    info = NodeInfo(KEY.digest, PROTOCOLS, Member(handshake.address), NodeState.SERVING)
    service = PeerService(
        FakeOwn().new_call, handshake, QUICK, info=lambda: info, on_leave=lambda _: None, hot_entries=gives_nothing
    )
    listener = peers.listener(service.methods())
    await listener.listen(address)
    client = PeerClient(handshake, QUICK, peers.client)
    try:
        async with peers.client.running():
            for _ in range(2):
                assert await client.fetch_node_info(address) == info
                async with client.open_stream(address) as (_stream, peer):
                    assert peer.address == handshake.address
                renew()
                await tls.look()
    finally:
        await listener.close(0)
