"""Transport selection with and without the native build, and renewal of peer certificates."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import pytest
import trustme
from structlog.testing import capture_logs

import ringward.node.transports
from ringward.api.tls import ListenerTls
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import Handshake
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState
from ringward.cluster.peers.service import PeerService
from ringward.model.errors import Misconfigured
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, GrpcTransport, NodeSettings
from ringward.node.transports import Transports, chosen, describe_transport
from tests.support.certificates import Files, issue
from tests.support.client import Client
from tests.support.needs import if_native
from tests.support.peers import KEY, QUICK, FakeOwn, gives_nothing
from tests.support.processes import free_port

AUTO, NATIVE, GRPCIO = GrpcTransport.AUTO, GrpcTransport.NATIVE, GrpcTransport.GRPCIO


@pytest.fixture
def not_built(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ringward.node.transports, "find_spec", lambda _: None)


@pytest.mark.native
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


@pytest.mark.native
def test_description_names_the_setting_that_selects_grpcio() -> None:
    assert describe_transport(AUTO) == describe_transport(NATIVE) == "native"
    assert describe_transport(GRPCIO) == "grpcio (slow); for the native one, set server.grpc.transport to auto"


@pytest.mark.usefixtures("not_built")
def test_description_says_how_to_build_the_native_transport() -> None:
    assert describe_transport(AUTO).startswith("grpcio (slow); for the native one, install Rust")
    assert describe_transport(GRPCIO) == f"{describe_transport(AUTO)}, and set server.grpc.transport to auto"


@asynccontextmanager
async def peer(transport: GrpcTransport, tls: ListenerTls) -> AsyncIterator[tuple[str, PeerClient]]:
    """The address of a node's peer port, and its client."""
    address = f"127.0.0.1:{free_port()}"
    peers = Transports(transport).peers(QUICK, ClusterSettings(f"static://{address}"), address, tls)
    handshake = Handshake(address, KEY, PROTOCOLS)
    info = NodeInfo(KEY.digest, PROTOCOLS, Member(address), NodeState.SERVING)
    service = PeerService(
        FakeOwn().new_call, handshake, QUICK, info=lambda: info, on_leave=lambda _: None, tenants_for=gives_nothing
    )
    listener = peers.listener(service.methods())
    await listener.listen(address)
    try:
        async with peers.client.running():
            yield address, PeerClient(handshake, QUICK, peers.client)
    finally:
        await listener.close(0)


@pytest.mark.parametrize("transport", [if_native(NATIVE), GRPCIO])
async def test_a_renewed_certificate_is_used_for_calls_to_and_from_peers(
    transport: GrpcTransport, tmp_path: Path
) -> None:
    files = Files(tmp_path)

    def of_a_new_ca() -> ListenerTls:
        ca = trustme.CA()
        files.write(issue(ca))
        files.client_ca.write_bytes(ca.cert_pem.bytes())
        return ListenerTls(files.settings(asks_clients=True))

    old, new = of_a_new_ca(), of_a_new_ca()
    async with peer(transport, old) as (old_address, old_client), peer(transport, new) as (new_address, new_client):
        calls = (old_client, new_address), (new_client, old_address)
        for client, address in calls:
            with pytest.raises(NoAnswer):
                await client.fetch_node_info(address)
        await old.reload()
        for client, address in calls:
            assert (await client.fetch_node_info(address)).member.address == address
            async with client.open_stream(address) as (_stream, called):
                assert called.address == address
