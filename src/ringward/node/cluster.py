"""Runs a node's membership in a cluster: it joins, takes over its share of the keys, and leaves."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import structlog

from ringward.api.health import NodeStatus
from ringward.api.rpc.peer_calls import PeerCalls
from ringward.api.tls import ListenerTls
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.placement import Placement
from ringward.cluster.invoker.routing.router import Router
from ringward.cluster.member import Member
from ringward.cluster.membership.backends import membership_of
from ringward.cluster.membership.base import PeerTls
from ringward.cluster.membership.member_tracker import MemberTracker
from ringward.cluster.peers.admin import NodeCounts, RemotePeerAdmin
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.forwarding import Forwarder
from ringward.cluster.peers.handshake import ClusterKey, Handshake
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.service import PeerService
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.service_url import joined_address
from ringward.cluster.task_group import all_results, kept_running
from ringward.cluster.tenants.heads.events import DatabaseChanged, HeadEvent
from ringward.cluster.tenants.index.indexes import IDLE_S
from ringward.cluster.tenants.preload import PeerTenants
from ringward.model.errors import AuthzError
from ringward.node.activity import PeerTraffic
from ringward.node.check_stack import CheckStack
from ringward.node.cluster_admin import NodeClusterAdmin
from ringward.node.load import LoadReporter
from ringward.node.settings import NodeSettings
from ringward.node.transports import Transports
from ringward.transport.addresses import is_every_interface, wanted_address

if TYPE_CHECKING:
    from ringward.storage.base import Storage
    from ringward.telemetry.tracing import Tracer

log = structlog.get_logger(__name__)

PEER_SETTINGS = PeerSettings()

# Addresses that are reserved for documentation, and so reached only by the default route.
_PROBE_ADDRESSES = (
    ("192.0.2.1", socket.AF_INET),
    ("2001:db8::1", socket.AF_INET6),
)
_LEAVING_S = 1.0  # the timeout for notifying the other members of a leave
_MAX_TENANTS = 2_000  # active tenants that are considered for a joining node
_MAX_HANDED_OVER = 50_000  # so many of the longest tenant ids fit into a message


class RingView:
    """A node's view of the ring.

    It is separate from ``Cluster`` because of the order of creation: the check pipeline needs the placement, and the
    cluster needs the check pipeline.

    Attributes:
        info: This node as others see it once it serves.

    Raises:
        Misconfigured: A setting of the cluster is invalid. The message names the value.
    """

    def __init__(self, settings: NodeSettings, transports: Transports, tls: ListenerTls | None) -> None:
        cluster = settings.cluster
        assert cluster, "only a node that is told of a cluster has one"
        me = Member(address_of(settings), zone_of(settings), cluster.weight, cluster.release)
        key = ClusterKey(cluster.key)
        backend = membership_of(
            cluster.engine,
            PeerTls(cluster.server_name) if cluster.tls else None,
            peer_port=cluster.port,
            port_offset=cluster.port_offset,
        )
        self.settings = cluster
        self.warm_up_s = settings.warm_up_s
        self.info = NodeInfo(key.digest, PROTOCOLS, me, NodeState.SERVING)
        self.handshake = Handshake(me.address, key, PROTOCOLS)
        self.transport = transports.peers(PEER_SETTINGS, cluster, wanted_address(cluster.host, cluster.port), tls)
        self.peer_client = PeerClient(self.handshake, PEER_SETTINGS, self.transport.client)
        self.member_tracker = MemberTracker(backend, self.peer_client, self.info, is_zonal=cluster.is_zonal)
        self.placement = Placement(self.member_tracker)
        self.is_placed_here = partial(self.placement.is_placed_here, me=me.address)


class Cluster:
    """A node's part in a cluster: it joins when ``running`` is entered, and leaves on ``leave`` or at its end.

    Args:
        check_stack: The pipeline that answers checks locally.
        reach: Called with each status that the node reaches while it joins.
        stop: Called when an operator drains the node.
        tracer: Continues the traces of calls from peers.

    Attributes:
        own_share_ratio: The share of the keys that this node owns, from 0 to 1.
    """

    def __init__(
        self,
        view: RingView,
        check_stack: CheckStack,
        *,
        storage: Storage,
        load: LoadReporter,
        reach: Callable[[NodeStatus], None],
        stop: Callable[[], None],
        tracer: Tracer | None = None,
    ) -> None:
        settings = view.settings
        me = view.info.member
        self._settings = settings
        self._warm_up_s = view.warm_up_s
        self._preloader = check_stack.preloader
        self._reach = reach
        self.own_share_ratio = 1.0
        self._state = NodeState.JOINING
        self._info = view.info
        self._peer_client = view.peer_client
        self.member_tracker = view.member_tracker
        self._heads = check_stack.heads
        self._heads.subscribe(self._follow_database)
        self._indexes = check_stack.indexes
        self.peers = Peers(
            self._peer_client,
            PEER_SETTINGS,
            on_leave=self.member_tracker.member_left,
            on_suspect=self.member_tracker.suspect,
        )
        handover = Handover(self.member_tracker, me.address, check_stack.tenants)
        self.forwarder = Forwarder(self.peers, on_loading=handover.watch)
        self.router = Router(
            me.address,
            placement=view.placement,
            handover=handover,
            peers=self.forwarder,
            tenants=check_stack.tenants,
            forwarding=settings.forwarding,
            other_nodes=self._other_nodes,
        )
        # This invoker has no router, so a forwarded check is never forwarded again.
        local = check_stack.invoker()
        calls = PeerCalls(
            local,
            storage=storage,
            me=me.address,
            count_received=view.placement.count_received,
            on_write=self.router.connected.record_peer_write,
            tracer=tracer,
        )
        self.admin = NodeClusterAdmin(
            info=self._current_info,
            counts=self.counts,
            load=load.report,
            member_tracker=self.member_tracker,
            peers=self.peers,
            placement=self.router.placement,
            peer_client=self._peer_client,
            is_zonal=settings.is_zonal,
            stop=stop,
        )
        self._cache = check_stack.cache
        self._service = PeerService(
            calls.new_call,
            view.handshake,
            PEER_SETTINGS,
            info=self._current_info,
            on_leave=self.member_tracker.member_left,
            tenants_for=self._tenants_for,
            holdings=handover.holdings,
            take_over=self._preloader.take_over,
            admin=self.admin,
        )
        self._transport = view.transport
        self._listener = view.transport.listener(self._service.methods())

    @property
    def address(self) -> str:
        """The address at which peers reach this node."""
        return self._info.member.address

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Be a member while the context lasts; its body begins once the node has joined and warmed up.

        Raises:
            Unavailable: The peer port cannot be listened on.
        """
        # Peers compare this node's database from their first call on.
        with suppress(AuthzError):
            await self._heads.read_unless_lost([])
        await self._listener.listen(self._transport.address)
        try:
            async with (
                self._transport.client.running(),
                self.peers.running(),
                kept_running(
                    self.member_tracker.run,
                    self._follow_ring,
                    self._poll_in_outages,
                    self._track_own_share,
                    partial(self.router.handover.run, self._peer_client.fetch_holdings),
                ),
            ):
                await self._join()
                try:
                    yield
                finally:
                    self.leave()
                    await self._confirm_leave()
        finally:
            self._service.leave()
            await self._listener.close(self._settings.grace_s)

    def leave(self) -> None:
        """Hand this node's keys over to the others, but keep answering the calls that still arrive.

        Calling it again does nothing.
        """
        if self._state is NodeState.LEAVING:
            return
        self._state = NodeState.LEAVING
        self.peers.announce_leave()
        self._service.announce_leave()
        self.member_tracker.leave()
        log.info("leaving the cluster", address=self.address)

    async def _confirm_leave(self) -> None:
        """Notify every member that this node leaves, which tenants it has held, and whether it was drained.

        A member without a stream to this node has missed the announcement, and would take its end for a crash.
        """
        tenants = self._preloader.to_hand_over()[:_MAX_HANDED_OVER]
        other_zones = {each.address for each in self.member_tracker.members if not self._shares_ring(each)}

        async def tell(address: str) -> None:
            with suppress(NoAnswer):
                await self._peer_client.tell_leave(address, () if address in other_zones else tenants)
                if self.admin.is_drained:
                    await RemotePeerAdmin(self._peer_client, address).dismiss(self.address)

        members = [member.address for member in self.member_tracker.members]
        # In a rollout, a new node counts this one as a member before this one has found it.
        others = {*members, *self._service.probers} - {self.address}
        with suppress(TimeoutError):
            async with asyncio.timeout(_LEAVING_S):
                await all_results(map(tell, others))

    async def _join(self) -> None:
        """Wait a limited time for the member list, warm up, and then serve."""
        self._reach(NodeStatus.JOINING)
        try:
            async with asyncio.timeout(self._settings.joining_s):
                await self.member_tracker.settled()
        except TimeoutError:
            log.warning("nothing was heard of the other nodes yet", waited_s=self._settings.joining_s)
        self._reach(NodeStatus.WARMING_UP)
        serve_at = self._heads.now() + self._warm_up_s
        await self._take_over()
        await self._preloader.load(serve_at - self._heads.now())
        for name in self._indexes.loading:
            # Its load outlasts the warm-up, so find a member that can answer meanwhile.
            self.router.handover.watch(name)
        self._state = NodeState.SERVING
        log.info("joined the cluster", address=self.address, members=len(self.member_tracker.members))

    async def _take_over(self) -> None:
        """Learn the tenants of the other members, within the time limit."""
        if not self._warm_up_s:
            return
        others = [member.address for member in self.member_tracker.ring.members if member.address != self.address]
        try:
            async with asyncio.timeout(self._warm_up_s):
                await all_results(map(self._take_over_from, others))
        except TimeoutError:
            log.warning("the warm-up was cut short", waited_s=self._warm_up_s)

    async def _take_over_from(self, address: str) -> None:
        try:
            tenants = await self._peer_client.fetch_tenants(address, self._info.member)
        except NoAnswer as error:
            log.warning("no tenants were taken over", peer=address, reason=str(error))
            return
        for name in tenants.active:
            # This node has no counts of its own yet, by which these tenants would be placed here.
            self._indexes.pin(name, self._warm_up_s + IDLE_S)
        self._preloader.take_over(tenants.all, first=tenants.active)

    def _shares_ring(self, member: Member) -> bool:
        return not self._settings.is_zonal or member.zone == self._info.member.zone

    async def _tenants_for(self, newcomer: Member) -> PeerTenants:
        """Return the tenants of this node, for one that joins."""
        ring = self.member_tracker.ring
        placement = self.router.placement
        if not self._shares_ring(newcomer):
            return PeerTenants([], [])
        others = [member for member in ring.members if member.address != newcomer.address]
        # The newcomer is not in the ring yet, so build the ring as it will be.
        after = await asyncio.to_thread(Ring.of, [*others, newcomer], known=ring)
        active = self._indexes.active[:_MAX_TENANTS]
        tenants = [name for name in active if placement.is_placed_on(name, newcomer.address, after)]
        return PeerTenants(tenants, self._preloader.to_hand_over()[:_MAX_HANDED_OVER])

    def _follow_database(self, event: HeadEvent) -> None:
        """Pass a change of the database on to the member tracker."""
        if isinstance(event, DatabaseChanged) and event.database != self._info.database:
            self._info = replace(self._info, database=event.database)
            self.member_tracker.use_database(event.database)

    async def _follow_ring(self) -> None:
        """Whenever the ring changes, drop the peers that have left, and load the tenants that are now placed here."""
        ring = self.member_tracker.ring
        while True:
            ring = await self.member_tracker.changed(ring)
            self.peers.keep_only(self._other_nodes())
            self._preloader.review()

    async def _poll_in_outages(self) -> None:
        """Whenever the writer is lost, track which peers still reach it."""
        while True:
            await self.router.connected.poll_during_outage()
            self.peers.keep_only(self._other_nodes())

    def _other_nodes(self) -> list[str]:
        """Return the addresses of the nodes that this one may send calls to, in all zones."""
        others = [member.address for member in self.member_tracker.members if member.address != self.address]
        # Without the writer, this node misses a restart or a failover, and keeps out the nodes that have followed it.
        return others + self.member_tracker.on_other_databases if self._heads.outage.is_lost else others

    async def _track_own_share(self) -> None:
        """Update ``own_share_ratio`` whenever the ring changes."""
        ring = self.member_tracker.ring
        while True:
            shares = await asyncio.to_thread(ring.shares)
            self.own_share_ratio = shares.get(self.address, 0.0)
            ring = await self.member_tracker.changed(ring)

    def _current_info(self) -> NodeInfo:
        # A node that has started during an outage holds nothing, and must not take keys from those that do.
        if self._state is NodeState.SERVING and self._info.database is None:
            return replace(self._info, state=NodeState.JOINING)
        return replace(self._info, state=self._state)

    def counts(self) -> NodeCounts:
        """Return the node's counters since its start."""
        routing = replace(self.router.counts)
        return NodeCounts(self._cache.counts, routing, self.member_tracker.counts, self._service.answered)

    def traffic(self) -> PeerTraffic:
        """Return the counts of calls to and from peers since the start."""
        routing = self.router.counts
        return PeerTraffic(
            forwarded=routing.passed_on + self.forwarder.reads,
            unanswered=routing.unanswered,
            answered_for_peers=self._service.answered,
            unanswered_rushed=self.router.unanswered_rushed,
        )

    def __repr__(self) -> str:
        return f"<Cluster as {self.address}, {self._state.value}, {self.member_tracker!r}>"


def address_of(settings: NodeSettings) -> str:
    """Return the address at which peers reach a node of a cluster, which is also its name."""
    cluster = settings.cluster
    assert cluster, "only a node of a cluster has one"
    if cluster.advertise:
        return cluster.advertise
    return joined_address(own_host() if is_every_interface(cluster.host) else cluster.host, cluster.port)


def zone_of(settings: NodeSettings) -> str:
    """Return the zone of a node; empty if it has none, or is in no cluster."""
    cluster = settings.cluster
    if cluster is None:
        return ""
    # Two machines can have the same host name, but not the same address.
    return cluster.zone or (address_of(settings).rpartition(":")[0] if cluster.is_zone_per_machine else "")


def own_host() -> str:
    """Return this machine's address on the interface of its default route, or loopback if it has none."""
    for address, family in _PROBE_ADDRESSES:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            try:
                probe.connect((address, 9))  # for UDP, this only chooses the interface and sends nothing
            except OSError:
                continue
            return str(probe.getsockname()[0])
    return "127.0.0.1"
