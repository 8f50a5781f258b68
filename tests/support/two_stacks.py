"""Two check pipelines over one store, of which one forwards to the other over a socket."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from ringward.api.rpc.grants import GrantService
from ringward.api.rpc.peer_calls import PeerCalls
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.placement import Placement, routing_key
from ringward.cluster.invoker.routing.router import Forwarding, Router
from ringward.cluster.member import Member
from ringward.cluster.peers.forwarding import Forwarder
from ringward.cluster.tenants.heads import outage
from ringward.model.errors import Unavailable
from ringward.model.tuples import SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.storage.sqlite import SqliteStorage
from ringward.storage.versions import StoreUpdate
from tests.support.patience import NEVER_S
from tests.support.peers import asking, serving
from tests.support.traces import KeptTraces

ME, PEER = "me:5000", "peer:5000"


class Heads:
    """One node's connection to the store. trouble: "refuses" or "hangs", for head reads."""

    def __init__(self, storage: SqliteStorage) -> None:
        self.reads = 0
        self.trouble = ""
        self.storage = storage

    def __getattr__(self, name: str) -> Any:
        return getattr(self.storage, name)

    async def read_head(self, *arguments: Any) -> StoreUpdate:
        self.reads += 1
        if self.trouble == "hangs":
            await asyncio.Event().wait()
        if self.trouble:
            raise Unavailable("connection refused")
        return await self.storage.read_head(*arguments)


class TwoStacks:
    """A node and its peer, with a clock that barely moves. All other members of ``ring`` are that peer too.

    asked, sent: the address and the call for each forward. fails: what asking the peer raises.
    """

    def __init__(self, storage: SqliteStorage, *, forwarding=Forwarding.AUTO, **settings: Any) -> None:
        self.ring = Ring.of([Member(ME), Member(PEER)])
        self.now_s = 0.0
        self.traces = KeptTraces()
        self.store, self.peer_store = Heads(storage), Heads(storage)
        self.local = CheckStack.over(self.store, NodeSettings(**settings))
        self.peer = CheckStack.over(self.peer_store, NodeSettings())
        self.local.heads.now = self.local.heads.outage._now = self.peer.heads.now = self._now
        self.local.resolver.has_peers = self.peer.resolver.has_peers = True
        self.pacer = self.local.tenants.pacer = SimpleNamespace(is_busy=False, note_wait=lambda _: None)
        handover = Handover(self, ME, self.local.tenants)
        forwarder = Forwarder(self, on_loading=handover.watch)
        self.routed = Router(
            ME,
            placement=Placement(self),
            handover=handover,
            peers=forwarder,
            tenants=self.local.tenants,
            forwarding=forwarding,
        )
        self.invoker = self.local.invoker(self.routed)
        self.permission = PermissionService(self.invoker, None, forwarder)
        self.lookup = LookupService(self.invoker, forwarder)
        self.grants = GrantService(storage, self.invoker, forwarder)
        self.calls = PeerCalls(
            self.peer.invoker(),
            storage=storage,
            me=PEER,
            count_received=lambda _: None,
            tracer=self.traces.tracer,
        )
        self.asked, self.sent = [], []
        self.fails: Exception | None = None
        self.avoids_slow_peer = False

    @asynccontextmanager
    async def connected(self):
        async with serving(self.calls) as there, asking() as peers:
            self.connection = peers.at(there.address)
            with patch.object(outage, "PATIENCE_S", NEVER_S):  # a busy machine is no outage
                yield self

    def at(self, address: str) -> TwoStacks:
        self.asked.append(address)
        return self

    def is_avoided(self, _address: str) -> bool:
        return self.avoids_slow_peer and self.connection.is_avoided

    def ask(self, ask) -> None:
        self.sent.append((ask, ask.timeout_s))
        if self.fails is not None:
            raise self.fails
        ask.timeout_s = 3600.0  # a busy machine must not turn a forward into a local answer
        self.connection.ask(ask)

    def give_up(self, ask) -> None:
        self.connection.give_up(ask)

    def user_of(self, owner: str) -> str:
        """A user whose questions that node owns."""
        users = (f"u{number}" for number in range(1000))
        return next(user for user in users if self.ring.owner(routing_key("t1", SubjectRef("user", user))) == owner)

    def _now(self) -> float:
        self.now_s += 1e-6
        return self.now_s
