"""Two ends of the peer port over a real socket, with answers made up by the test."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum

import grpc
import trustme

from ringward.api.batches import CheckBatches
from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.member import Member
from ringward.cluster.peers.breaker import BreakerSettings
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import ClusterKey, Handshake
from ringward.cluster.peers.incoming import OwnPipeline
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState, Protocols
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.service import PeerService
from ringward.cluster.peers.settings import PeerSettings
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.transport.calls import Client, Listener, Transport
from ringward.transport.grpcio import GrpcioClient, GrpcioTransport
from ringward.transport.native import NativeTransport
from tests.cluster.peers.proxy import Proxy
from tests.support.certificates import chain_of
from tests.support.processes import free_port


class Carrier(Enum):
    """What carries gRPC."""

    NATIVE = "native"
    GRPCIO = "grpcio"

    @property
    def transport(self) -> Transport:
        """A new transport of this kind."""
        return NativeTransport() if self is Carrier.NATIVE else GrpcioTransport()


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

    def hand_on(self, follower: Callable[[bytes, bytes, bytes | None], None]) -> None:
        assert self.leaf
        follower(chain_of(self.leaf), self.leaf.private_key_pem.bytes(), self.accepted.cert_pem.bytes())


KEY = ClusterKey("a secret of the cluster", "test")
PATIENCE_S = 10.0
QUICK = PeerSettings(connecting_s=5.0, breaker=BreakerSettings(first_pause_s=0.02, most_pause_s=0.1))


def request(permission: str = "view", entity_id: str = "1") -> CheckRequest:
    """A question whose answer depends on what is asked, so that answers cannot be mixed up unseen."""
    return CheckRequest("t1", (Question(EntityRef("doc", entity_id), permission, SubjectRef("user", "ann")),), 20)


def answered(asked: CheckRequest) -> CheckResults:
    """What ``FakeOwn`` answers."""
    answers = tuple(CheckAnswer(_verdict(question), 1 + len(question.entity.id)) for question in asked.questions)
    return CheckResults(answers, Snapshot.at_commit(len(asked.questions)), f"version of {asked.tenant}")


def _verdict(question: Question) -> Verdict:
    even = hashlib.sha256(repr(question).encode()).digest()[0] % 2 == 0
    return Verdict.ALLOWED if even else Verdict.DENIED


@dataclass
class FakeOwn:
    """Answers ``view`` at once, ``yield`` after a turn of the loop, ``wait`` when ``may_answer`` is set; or raises.

    began, ended: how many asks were begun, and how many of these are over. cancelled: how many of them by cancellation.
    """

    error: AuthzError | Exception | None = None
    may_answer: asyncio.Event = field(default_factory=asyncio.Event)
    began: int = 0
    ended: int = 0
    cancelled: int = 0
    noticed: Callable[[CheckRequest], None] = lambda _: None

    @property
    def pipeline(self) -> OwnPipeline:
        return OwnPipeline(
            join=CheckBatches(self).join,
            submit=lambda asked, _arrived: self.answer(asked),
            is_at_head=lambda *_: False,
            count_received=lambda _: None,
        )

    def now(self) -> float:
        return 0.0

    async def refresh(self, tenants: Collection[str]) -> None:
        """There is no head to read."""

    async def is_cancelled(self) -> bool:
        return self.cancelled > 0

    async def answer(self, request: CheckRequest) -> CheckResults:
        self.began += 1
        self.noticed(request)
        try:
            if self.error is not None:
                raise self.error
            match request.questions[0].permission:
                case "yield":
                    await asyncio.sleep(0)
                case "wait":
                    await self.may_answer.wait()
            return answered(request)
        except asyncio.CancelledError:
            self.cancelled += 1
            raise
        finally:
            self.ended += 1


@dataclass(frozen=True)
class Serving:
    """A node that answers its peers."""

    address: str
    port: int
    service: PeerService
    listener: Listener
    farewells: list[str]

    async def stop(self, grace_s: float) -> None:
        self.service.leave()
        await self.listener.close(grace_s)


async def gives_nothing(newcomer: Member, most: int) -> Sequence[CheckRequest]:  # noqa: ARG001
    return ()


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
    card = NodeInfo(key.digest, protocols, Member(own_address, "north", 3, "1.2"), state)
    handshake = Handshake(own_address, key, protocols)
    service = PeerService(
        own.pipeline, handshake, settings, info=lambda: card, on_leave=farewells.append, hot_entries=gives_nothing
    )
    listener = CARRIERS.serving.transport.listener(service.methods(), settings.bounds)
    if tls:
        tls.hand_on(listener.use_certificates)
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


def client_with(tls: Certificates | None, settings: PeerSettings) -> Client:
    """A client on the carrier under test."""
    if tls and not tls.leaf:  # no node is without a certificate, so the port has no way to say it
        client = GrpcioClient(settings.bounds, "")
        client._credentials = grpc.ssl_channel_credentials(tls.accepted.cert_pem.bytes())
        return client
    client = CARRIERS.asking.transport.client(settings.bounds)
    if tls:
        tls.hand_on(client.use_certificates)
    return client


async def ask(
    peers: Peers, address: str, asked: CheckRequest | None = None, timeout_s: float = PATIENCE_S
) -> CheckResults:
    return await peers.ask(address, asked or request(), timeout_s=timeout_s)
