"""Handles operators' calls about the cluster on a node, and collects the reports of its peers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import structlog

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.placement import Placement
from ringward.cluster.member import Member
from ringward.cluster.membership.absences import Absence
from ringward.cluster.membership.member_tracker import MemberTracker
from ringward.cluster.peers.admin import (
    MemberShare,
    NodeCounts,
    NodeReport,
    RemotePeerAdmin,
    UnreachableNode,
    places_of,
    rings_of,
)
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.node_info import NodeInfo
from ringward.cluster.peers.peers import Peers
from ringward.cluster.task_group import all_results
from ringward.model.check import Question
from ringward.model.errors import AuthzError, NotFound, Unavailable
from ringward.node.overview.description import description_of, refused_nodes, unreachable_node
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, DescribeClusterResponse, NodeLoad

log = structlog.get_logger(__name__)

_ASKED_AT_ONCE = 64


class NodeClusterAdmin:
    """Implements ``ClusterAdmin`` for the API, and ``PeerAdmin`` for the other nodes.

    Args:
        info: Returns the node's identity and current state.
        counts: Returns its counters.
        load: Returns its load, as ``LoadReporter.report`` does.
        stop: Makes it leave the cluster and exit, as a signal would.

    Attributes:
        is_drained: Whether an operator has told this node to stop.
    """

    def __init__(  # noqa: PLR0913 - everything that operators can ask about
        self,
        *,
        info: Callable[[], NodeInfo],
        counts: Callable[[], NodeCounts],
        load: Callable[[Sequence[str], str], Awaitable[NodeLoad]],
        member_tracker: MemberTracker,
        peers: Peers,
        placement: Placement,
        peer_client: PeerClient,
        is_zonal: bool,
        stop: Callable[[], None],
    ) -> None:
        self.is_drained = False
        self._info = info
        self._counts = counts
        self._load = load
        self._member_tracker = member_tracker
        self._peers = peers
        self._placement = placement
        self._peer_client = peer_client
        self._is_zonal = is_zonal
        self._stop = stop

    def __repr__(self) -> str:
        return f"<NodeClusterAdmin of {self._info().member.address}>"

    async def report(self, tenants: Sequence[str] = (), search: str = "") -> NodeReport:
        """Return this node's report; see ``PeerAdmin``."""
        places = await asyncio.to_thread(places_of, self._member_tracker.members, is_zonal=self._is_zonal)
        return await self._own_report(places, tenants, search)

    async def describe_cluster(
        self, tenants: Sequence[str], search: str, with_details: bool
    ) -> DescribeClusterResponse:
        """Return the description of the whole cluster; see ``Describe``."""
        members = self._member_tracker.members
        others = self._expected()
        places = await asyncio.to_thread(places_of, members, is_zonal=self._is_zonal)
        room = asyncio.Semaphore(_ASKED_AT_ONCE)
        # A TaskGroup refers to this task, which leaves a reference cycle if the call is cancelled.
        reports = await all_results(self._report_of(other, tenants, search, room) for other in others)
        own = await self._own_report(places, tenants, search)
        return description_of(own, reports, tenants, with_details=with_details)

    async def owners(self, tenant: str, question: Question) -> Sequence[Member]:
        """Return the owner of a question in each ring; see ``ClusterAdmin``."""
        members = {member.address: member for member in self._member_tracker.members}
        rings = await asyncio.to_thread(rings_of, members.values(), is_zonal=self._is_zonal)
        return [members[self._placement.owner(tenant, question, ring)] for ring in rings]

    async def stop(self, address: str) -> None:
        """Make this node leave the cluster and stop; see ``PeerAdmin``."""
        me = self._info().member.address
        if address not in ("", me):
            raise NotFound(f"{address} was not drained: the node that was called is {me}")
        log.info("told to leave the cluster and stop", address=me)
        self.is_drained = True
        self._stop()

    async def drain(self, address: str, *, force: bool) -> bool:
        """Make a member leave the cluster and stop, or dismiss an unreachable node; see ``ClusterAdmin``."""
        if address == self._info().member.address:
            await self.stop(address)
            return True
        if address in self._others():
            try:
                await RemotePeerAdmin(self._peer_client, address).stop(address)
            except NoAnswer as silence:
                # One failed call does not show that a member is gone.
                if not force or address not in self._member_tracker.unreachable:
                    self._member_tracker.suspect(address)
                    advice = "if it is gone for good, repeat the command with --force in a few seconds"
                    raise Unavailable(f"{silence}; {advice}") from silence
            else:
                return True
        if not force:
            raise NotFound(f"{self._no_member(address)}; if it is gone for good, add --force")
        await self._dismiss_everywhere(address)
        return False

    async def dismiss(self, address: str) -> bool:
        """Stop expecting a drained node; see ``PeerAdmin``."""
        was_unreachable = self._member_tracker.dismiss(address)
        if was_unreachable:
            log.info("an unreachable node was drained", peer=address)
        return was_unreachable

    def missing_nodes(self) -> list[ClusterNode]:
        """Return the nodes that this node finds unreachable or refuses, without calling any."""
        absences = sorted(self._member_tracker.unreachable.values())
        unreachable = [unreachable_node(_unreachable(absence)) for absence in absences]
        return [*unreachable, *refused_nodes(self._member_tracker.refused, self._member_tracker.held_out)]

    def other_nodes(self) -> Sequence[str]:
        """Return the addresses of the other members, of the nodes that should be members, and of those lately lost."""
        tracker = self._member_tracker
        return sorted({*self._others(), *tracker.absent, *tracker.vanished, *tracker.on_other_databases})

    async def _dismiss_everywhere(self, address: str) -> None:
        """Dismiss a node on all members, also if it was lost before this node started.

        Raises NotFound if none of them misses it, and Unavailable if one could not be told.
        """
        room = asyncio.Semaphore(_ASKED_AT_ONCE)
        failures = []

        async def tell(member: str) -> bool:
            try:
                async with room:
                    return await RemotePeerAdmin(self._peer_client, member).dismiss(address)
            except NoAnswer as silence:
                failures.append(str(silence))
                return False

        is_missed_here = await self.dismiss(address)
        is_missed_there = await all_results(tell(member) for member in self._others() if member != address)
        if not is_missed_here and not any(is_missed_there):
            raise NotFound(self._no_member(address))
        if failures:
            reasons = "; ".join(sorted(failures))
            raise Unavailable(f"{address} was drained, but members that were not told may still report it: {reasons}")

    def _no_member(self, address: str) -> str:
        me = self._info().member.address
        known = ", ".join([me, *self._others()])
        return f"{address} is none of the members that {me} sees: {known}"

    def _others(self) -> Sequence[str]:
        me = self._info().member.address
        return sorted(member.address for member in self._member_tracker.members if member.address != me)

    def _expected(self) -> Sequence[Absence]:
        """Return the other members and the absent nodes, sorted by address."""
        members = self._member_tracker.members
        me = self._info().member
        others = {member.address: Absence(member) for member in members if member.address != me.address}
        for address, absence in self._member_tracker.unreachable.items():
            if address in others:
                # Without a reason the member is still called, since it may have recovered since its last probe.
                others[address] = Absence(absence.member, kind=absence.kind)
        # Include the absent nodes, so that they are reported as unreachable. A member's entry overrides an absence.
        others = {**self._member_tracker.absent, **others}
        return [others[address] for address in sorted(others)]

    async def _own_report(self, places: tuple[MemberShare, ...], tenants: Sequence[str], search: str) -> NodeReport:
        return NodeReport(
            info=self._info(),
            is_zonal=self._is_zonal,
            places=places,
            refused=dict(self._member_tracker.refused),
            held_out=self._member_tracker.held_out,
            counts=self._counts(),
            peers=self._peers.states,
            load=await self._load(tenants, search),
        )

    async def _report_of(
        self, node: Absence, tenants: Sequence[str], search: str, room: asyncio.Semaphore
    ) -> NodeReport | UnreachableNode:
        """Return the report of another node.

        A node that is known to be down is not called, since that would wait for a timeout.
        """
        if node.reason:
            return _unreachable(node)
        try:
            async with room:
                return await RemotePeerAdmin(self._peer_client, node.member.address).report(tenants, search)
        except (NoAnswer, AuthzError) as error:
            return _unreachable(node._replace(reason=str(error)))


def _unreachable(absence: Absence) -> UnreachableNode:
    return UnreachableNode(absence.member.address, absence.reason, absence.member.zone, absence.kind)
