"""Two ends of the peer port over a real socket, with answers made up by the test."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any

import grpc
import trustme

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member
from ringward.cluster.peers.breaker import BreakerSettings
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import ClusterKey, Handshake
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState, Protocols
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.request_handler import Reply
from ringward.cluster.peers.service import PeerService
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.peers.stream import Ask
from ringward.cluster.tenants.preload import PeerTenants
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import GrpcListener, Transport, TransportClient
from ringward.transport.grpcio import GrpcioClient, GrpcioTransport
from tests.support.certificates import chain_of
from tests.support.needs import native_transport
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.proxy import Proxy


class Carrier(Enum):
    """What carries gRPC."""

    NATIVE = "native"
    GRPCIO = "grpcio"

    @property
    def transport(self) -> Transport:
        """A new transport of this kind."""
        return native_transport() if self is Carrier.NATIVE else GrpcioTransport()


@dataclass
class Carriers:
    """What carries it at each end; the fixture ``carriers`` sets it for each test."""

    serving: Carrier = Carrier.NATIVE
    asking: Carrier = Carrier.NATIVE


CARRIERS = Carriers()


@dataclass(frozen=True)
class Certificates:
    """What one end shows, nothing if leaf is None, and whose certificates it accepts."""

    leaf: trustme.LeafCert | None
    accepted: trustme.CA

    def subscribe(self, follower: Callable[[bytes, bytes, bytes | None], None]) -> None:
        assert self.leaf
        follower(chain_of(self.leaf), self.leaf.private_key_pem.bytes(), self.accepted.cert_pem.bytes())


KEY = ClusterKey("a secret of the cluster", "test")
QUICK = PeerSettings(connecting_s=5.0, breaker=BreakerSettings(first_pause_s=0.02, max_pause_s=0.1))


def request(permission: str = "view", entity_id: str = "1") -> bytes:
    """Streams carry any bytes."""
    return f"{permission} {entity_id}".encode()


def answered(asked: bytes) -> bytes:
    """What ``FakeOwn`` answers: it depends on the request, so that answers cannot be mixed up unseen."""
    return hashlib.sha256(asked).digest()


@dataclass
class FakeOwn:
    """Answers ``view`` at once, ``yield`` a little later, ``wait`` when ``may_answer`` is set; or refuses.

    began, ended: how many calls were begun, and how many of these are over. cancelled: how many of them by
    cancellation. terms: with which each call was begun.
    """

    refusal: dict[str, Any] | None = None
    may_answer: asyncio.Event = field(default_factory=asyncio.Event)
    answer: Callable[[bytes], bytes] = answered
    began: int = 0
    ended: int = 0
    cancelled: int = 0
    terms: list[tuple[bytes, bool]] = field(default_factory=list)

    def new_call(self, call_id: int, reply: Reply) -> _FakeCall:
        return _FakeCall(self, partial(reply, call_id))

    async def is_cancelled(self) -> bool:
        return self.cancelled > 0


class _FakeCall:
    def __init__(self, own, reply):
        self._own, self._reply = own, reply

    def begin(self, asked, _options, terms, *, must_wait):
        self._own.began += 1
        self._own.terms.append((terms, must_wait))
        if asked.startswith(b"view"):
            self._end(asked)
        else:
            self._task = asyncio.create_task(self._end_later(asked))

    def cancel(self):
        self._task.cancel()
        self._own.cancelled += 1
        self._own.ended += 1

    async def _end_later(self, asked):
        if asked.startswith(b"wait"):
            await self._own.may_answer.wait()
        self._end(asked)

    def _end(self, asked):
        own = self._own
        own.ended += 1
        self._reply(own.answer(asked), own.refusal and pb.AnswerDetails(**own.refusal))


@dataclass(frozen=True)
class Serving:
    """A node that answers its peers."""

    address: str
    port: int
    service: PeerService
    listener: GrpcListener
    farewells: list[str]

    async def stop(self, grace_s: float) -> None:
        self.service.leave()
        await self.listener.close(grace_s)


async def gives_nothing(newcomer: Member) -> PeerTenants:  # noqa: ARG001
    return PeerTenants([], [])


@asynccontextmanager
async def serving(
    own: FakeOwn,
    *,
    key: ClusterKey = KEY,
    protocols: Protocols = PROTOCOLS,
    settings: PeerSettings = QUICK,
    tls: Certificates | None = None,
    state: NodeState = NodeState.SERVING,
    port: int = 0,
    advertise: str = "",
) -> AsyncIterator[Serving]:
    """advertise: where its peers reach it, if not where it listens."""
    port = port or free_port()
    own_address = advertise or f"127.0.0.1:{port}"
    farewells: list[str] = []
    info = NodeInfo(key.digest, protocols, Member(own_address, "north", 3, "1.2"), state)
    handshake = Handshake(own_address, key, protocols)
    service = PeerService(
        own.new_call, handshake, settings, info=lambda: info, on_leave=farewells.append, tenants_for=gives_nothing
    )
    listener = CARRIERS.serving.transport.listener(service.methods(), settings.bounds)
    if tls:
        tls.subscribe(listener.use_certificates)
    await listener.listen(f"127.0.0.1:{port}")
    there = Serving(f"127.0.0.1:{port}", port, service, listener, farewells)
    try:
        yield there
    finally:
        await there.stop(0)


@asynccontextmanager
async def serving_by_proxy(own: FakeOwn) -> AsyncIterator[tuple[Serving, Proxy]]:
    """A node whose peers reach it through a proxy."""
    port = free_port()
    async with (
        Proxy(f"127.0.0.1:{port}").running() as proxy,
        serving(own, port=port, advertise=proxy.address) as there,
    ):
        yield there, proxy


@asynccontextmanager
async def asking(
    *,
    key: ClusterKey = KEY,
    protocols: Protocols = PROTOCOLS,
    settings: PeerSettings = QUICK,
    tls: Certificates | None = None,
    on_leave: Callable[[str], None] = lambda _: None,
    on_suspect: Callable[[str], None] = lambda _: None,
) -> AsyncIterator[Peers]:
    client = client_with(tls, settings)
    peers = Peers(
        PeerClient(Handshake("asking:1", key, protocols), settings, client),
        settings,
        on_leave=on_leave,
        on_suspect=on_suspect,
    )
    async with client.running(), peers.running():
        yield peers


@asynccontextmanager
async def calling(address: str, key: ClusterKey = KEY) -> AsyncIterator[PeerClient]:
    """A client for calls that no node makes. address: what it says of itself."""
    client = CARRIERS.asking.transport.client(QUICK.bounds)
    async with client.running():
        yield PeerClient(Handshake(address, key, PROTOCOLS), QUICK, client)


def client_with(tls: Certificates | None, settings: PeerSettings) -> TransportClient:
    """A client on the carrier under test."""
    if tls and not tls.leaf:  # no node is without a certificate, so the port has no way to say it
        client = GrpcioClient(settings.bounds, "")
        client._credentials = grpc.ssl_channel_credentials(tls.accepted.cert_pem.bytes())
        return client
    client = CARRIERS.asking.transport.client(settings.bounds)
    if tls:
        tls.subscribe(client.use_certificates)
    return client


async def ask(
    peers: Peers, address: str, asked: bytes | None = None, timeout_s: float = PATIENCE_S, *, is_patient: bool = False
) -> bytes:
    """The response. Raises NoAnswer."""
    has_ended, peer = asyncio.Event(), peers.at(address)
    call = Ask(asked or request(), has_ended.set, timeout_s=timeout_s, is_patient=is_patient)
    peer.ask(call)
    try:
        await has_ended.wait()
    finally:
        peer.give_up(call)
    if call.failure:
        raise NoAnswer(call.failure)
    return call.response
