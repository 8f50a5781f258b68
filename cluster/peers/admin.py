"""Implements cluster administration over the peer port: the calls of ``ringward cluster``, and a node's answers.

``ClusterAdmin`` is the port. ``RemoteClusterAdmin`` calls another node, which answers with ``admin_methods``.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Protocol

from google.protobuf.message import DecodeError

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.cache import CacheCounts
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.router import RoutingCounts
from ringward.cluster.member import AbsenceKind, Member, MembershipCounts
from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.node_info import (
    DESCRIBE,
    DISMISS,
    DRAIN,
    OWNER,
    NodeInfo,
    node_info_from_proto,
    node_info_to_proto,
)
from ringward.cluster.peers.peer import PeerState
from ringward.cluster.peers.wire import error_from_proto, error_to_proto, question_from_proto, question_to_proto
from ringward.model.check import Question
from ringward.model.errors import AuthzError
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.proto.ringward.v1.inspect_pb2 import BusiestTenants, ClusterVerdict, NodeLoad

_ANSWERING_S = 10.0  # the extra timeout for a request that the node may have to pass on to others


@dataclass(frozen=True, slots=True)
class MemberShare:
    """A member and the share of the keys that it owns, 0 to 1."""

    member: Member
    share_ratio: float = 0.0


@dataclass(frozen=True, slots=True)
class NodeCounts:
    """The counters of a node since it started.

    Attributes:
        membership: The changes of membership.
        answered_for_peers: The checks answered for other nodes.
    """

    cache: CacheCounts
    routing: RoutingCounts
    membership: MembershipCounts
    answered_for_peers: int


@dataclass(frozen=True, slots=True)
class NodeReport:
    """The state of a node, as it reports it.

    Attributes:
        is_zonal: Whether each zone divides all keys among its own nodes.
        places: The members that it sees, sorted by address.
        refused: The nodes that it keeps out of the ring, with the reasons.
        peers: The nodes that it sends checks to.
        load: None if its release does not report one.
        verdict: On the whole cluster; None unless the node has asked the others, and is newer than 0.5.0.
        busiest_tenants: Of the whole cluster; None in the same cases, and if no node counts them.
        held_out: Those of ``refused`` that have only restarted too often. For its own verdict; not sent to other nodes.
    """

    info: NodeInfo
    is_zonal: bool
    places: tuple[MemberShare, ...]
    refused: Mapping[str, str]
    counts: NodeCounts
    peers: tuple[PeerState, ...]
    load: NodeLoad | None = None
    verdict: ClusterVerdict | None = None
    busiest_tenants: BusiestTenants | None = None
    held_out: frozenset[str] = frozenset()

    @property
    def address(self) -> str:
        """Where peers reach it."""
        return self.info.member.address


@dataclass(frozen=True, slots=True)
class UnreachableNode:
    """A node that gave no report, with the reason.

    Attributes:
        zone: Its last known zone.
        absence: For the verdict of the node that has asked it; not sent to other nodes.
    """

    address: str
    reason: str
    zone: str = ""
    absence: AbsenceKind = AbsenceKind.RECENT


@dataclass(frozen=True, slots=True)
class KeyOwners:
    """The owner of a question under a schema version, or one owner in each zone if keys are shared within zones."""

    schema_version: str
    owners: tuple[Member, ...]


def rings_of(members: Iterable[Member], *, is_zonal: bool) -> tuple[Ring, ...]:
    """Return the ring of these members, or one ring for each zone, sorted by zone.

    This is as slow as ``Ring.of``.
    """
    by_zone: dict[str, list[Member]] = {}
    for member in members:
        by_zone.setdefault(member.zone if is_zonal else "", []).append(member)
    return tuple(Ring.of(by_zone[zone]) for zone in sorted(by_zone))


def places_of(members: Iterable[Member], *, is_zonal: bool) -> tuple[MemberShare, ...]:
    """Return each member with its share of its ring, sorted by address.

    This takes 1.5 times as long as ``Ring.of``. The last result is cached, since a console asks every few seconds.
    """
    return _places_of(frozenset(members), is_zonal=is_zonal)


@lru_cache(1)
def _places_of(members: frozenset[Member], *, is_zonal: bool) -> tuple[MemberShare, ...]:
    rings = rings_of(members, is_zonal=is_zonal)
    shares = {address: share for ring in rings for address, share in ring.shares().items()}
    return tuple(
        MemberShare(member, shares[member.address]) for member in sorted(m for ring in rings for m in ring.members)
    )


class ClusterAdmin(Protocol):
    """The operations of a node for operators."""

    async def describe(
        self, *, with_others: bool, tenants: Sequence[str] = (), search: str = ""
    ) -> Sequence[NodeReport | UnreachableNode]:
        """Return the report of this node, followed by the others sorted by address.

        Args:
            with_others: Whether to include the other members and the absent nodes.
            tenants: Ids and prefixes of the tenants that the reports may name.
            search: Report only tenants whose id contains this text.
        """

    async def owners(self, tenant: str, schema_version: str, question: Question) -> KeyOwners:
        """Return the owners of a question under a schema version, by default the latest.

        Raises as ``SnapshotResolver.resolve``.
        """

    async def drain(self, address: str, *, force: bool = False) -> bool:
        """Make a node leave the cluster and stop; an empty address means this node.

        Returns whether it stops. With ``force``, one that is known to be unreachable is dismissed on all members.
        Raises NotFound or Unavailable.
        """

    async def dismiss(self, address: str) -> bool:
        """Make this node stop expecting a drained node, and return whether it knew that one as unreachable."""


class RemoteClusterAdmin:
    """Implements ``ClusterAdmin`` by calling the node at an address.

    All methods may also raise NoAnswer.
    """

    def __init__(self, client: PeerClient, address: str) -> None:
        self._client = client
        self._address = address

    def __repr__(self) -> str:
        return f"<RemoteClusterAdmin at {self._address}>"

    async def describe(
        self, *, with_others: bool, tenants: Sequence[str] = (), search: str = ""
    ) -> Sequence[NodeReport | UnreachableNode]:
        """See ``ClusterAdmin``."""
        request = pb.DescribeRequest(with_others=with_others, tenants=tenants, tenant_search=search)
        raw = await self._request(
            DESCRIBE, request.SerializeToString(), answering_s=_ANSWERING_S if with_others else 0.0
        )
        try:
            return reports_from_proto(pb.DescribeResponse.FromString(raw))
        except (DecodeError, ValueError) as error:
            raise NoAnswer(f"{self._address} has sent a report that cannot be read: {error}") from error

    async def owners(self, tenant: str, schema_version: str, question: Question) -> KeyOwners:
        """See ``ClusterAdmin``."""
        request = pb.OwnerRequest(tenant=tenant, schema_version=schema_version, question=question_to_proto(question))
        response = pb.OwnerResponse.FromString(
            await self._request(OWNER, request.SerializeToString(), answering_s=_ANSWERING_S)
        )
        if response.HasField("error"):
            raise error_from_proto(response.error)
        return owners_from_proto(response)

    async def drain(self, address: str, *, force: bool = False) -> bool:
        """See ``ClusterAdmin``."""
        request = pb.DrainRequest(address=address, force=force)
        response = pb.DrainResponse.FromString(
            await self._request(DRAIN, request.SerializeToString(), answering_s=_ANSWERING_S)
        )
        if response.HasField("error"):
            raise error_from_proto(response.error)
        return not response.was_unreachable

    async def dismiss(self, address: str) -> bool:
        """See ``ClusterAdmin``."""
        raw = await self._request(DISMISS, pb.DismissRequest(address=address).SerializeToString(), answering_s=0.0)
        return pb.DismissResponse.FromString(raw).was_unreachable

    async def _request(self, rpc: str, request: bytes, *, answering_s: float) -> bytes:
        return await self._client.request(self._address, rpc, request, extra_s=answering_s)


def admin_methods(admin: ClusterAdmin) -> Mapping[str, Callable[[bytes], Awaitable[bytes]]]:
    """Return the handler of each admin method, by its name.

    Handlers take and return serialized messages. Their callers must have passed the handshake.
    """

    async def describe(raw: bytes) -> bytes:
        request = pb.DescribeRequest.FromString(raw)
        found = await admin.describe(
            with_others=request.with_others, tenants=request.tenants, search=request.tenant_search
        )
        return reports_to_proto(found).SerializeToString()

    async def owner(raw: bytes) -> bytes:
        request = pb.OwnerRequest.FromString(raw)
        question = question_from_proto(request.question)
        try:
            found = await admin.owners(request.tenant, request.schema_version, question)
        except AuthzError as error:
            return pb.OwnerResponse(error=error_to_proto(error)).SerializeToString()
        return owners_to_proto(found).SerializeToString()

    async def drain(raw: bytes) -> bytes:
        request = pb.DrainRequest.FromString(raw)
        try:
            stops = await admin.drain(request.address, force=request.force)
        except AuthzError as error:
            return pb.DrainResponse(error=error_to_proto(error)).SerializeToString()
        return pb.DrainResponse(was_unreachable=not stops).SerializeToString()

    async def dismiss(raw: bytes) -> bytes:
        was_unreachable = await admin.dismiss(pb.DismissRequest.FromString(raw).address)
        return pb.DismissResponse(was_unreachable=was_unreachable).SerializeToString()

    return {DESCRIBE: describe, OWNER: owner, DRAIN: drain, DISMISS: dismiss}


# --- messages ---


def reports_to_proto(found: Iterable[NodeReport | UnreachableNode]) -> pb.DescribeResponse:
    """Convert reports and unreachable nodes to a message."""
    response = pb.DescribeResponse()
    for one in found:
        if isinstance(one, UnreachableNode):
            response.silences.add(address=one.address, reason=one.reason, zone=one.zone)
        else:
            response.descriptions.append(_report_to_proto(one))
    return response


def reports_from_proto(response: pb.DescribeResponse) -> Sequence[NodeReport | UnreachableNode]:
    """Return the reports in a message: first that of the called node, then the others sorted by address.

    Raises ValueError if there is none.
    """
    first, *others = map(_report_from_proto, response.descriptions)
    silences = [UnreachableNode(silence.address, silence.reason, silence.zone) for silence in response.silences]
    found: list[NodeReport | UnreachableNode] = [*others, *silences]
    return [first, *sorted(found, key=lambda one: one.address)]


def owners_to_proto(found: KeyOwners) -> pb.OwnerResponse:
    """Convert the owners of a question to a message."""
    owners = [_place_to_proto(MemberShare(member)) for member in found.owners]
    return pb.OwnerResponse(schema_version=found.schema_version, owners=owners)


def owners_from_proto(response: pb.OwnerResponse) -> KeyOwners:
    """Convert a message to the owners of a question."""
    return KeyOwners(response.schema_version, tuple(map(_member_from_proto, response.owners)))


def _report_to_proto(report: NodeReport) -> pb.Description:
    return pb.Description(
        card=node_info_to_proto(report.info),
        is_zonal=report.is_zonal,
        places=map(_place_to_proto, report.places),
        refused=report.refused,
        counts=_counts_to_proto(report.counts),
        peers=map(_peer_to_proto, report.peers),
        load=report.load,
        verdict=report.verdict,
        busiest_tenants=report.busiest_tenants,
    )


def _report_from_proto(message: pb.Description) -> NodeReport:
    return NodeReport(
        info=node_info_from_proto(message.card),
        is_zonal=message.is_zonal,
        places=tuple(MemberShare(_member_from_proto(place), place.share_ratio) for place in message.places),
        refused=dict(message.refused),
        counts=_counts_from_proto(message.counts),
        peers=tuple(map(_peer_from_proto, message.peers)),
        load=message.load if message.HasField("load") else None,
        verdict=message.verdict if message.HasField("verdict") else None,
        busiest_tenants=message.busiest_tenants if message.HasField("busiest_tenants") else None,
    )


def _place_to_proto(place: MemberShare) -> pb.MemberPlace:
    member = place.member
    return pb.MemberPlace(
        address=member.address,
        zone=member.zone,
        weight=member.weight,
        release=member.release,
        share_ratio=place.share_ratio,
    )


def _member_from_proto(place: pb.MemberPlace) -> Member:
    return Member(place.address, place.zone, place.weight, place.release)


def _counts_to_proto(counts: NodeCounts) -> pb.Counts:
    cache = counts.cache
    routing = counts.routing
    membership = counts.membership
    return pb.Counts(
        cached_answers=cache.answers,
        cached_bytes=cache.size_bytes,
        cache_asked=cache.asked,
        cache_given=cache.given,
        owned=routing.owned,
        near=routing.near,
        passed_on=routing.passed_on,
        unanswered=routing.unanswered,
        answered_for_peers=counts.answered_for_peers,
        joined=membership.joined,
        left=membership.left,
        engine_losses=membership.engine_losses,
    )


def _counts_from_proto(message: pb.Counts) -> NodeCounts:
    return NodeCounts(
        cache=CacheCounts(message.cached_answers, message.cached_bytes, message.cache_asked, message.cache_given),
        routing=RoutingCounts(message.owned, message.near, message.passed_on, message.unanswered),
        membership=MembershipCounts(message.joined, message.left, message.engine_losses),
        answered_for_peers=message.answered_for_peers,
    )


def _peer_to_proto(peer: PeerState) -> pb.PeerState:
    return pb.PeerState(
        address=peer.address,
        is_connected=peer.is_connected,
        breaker=peer.breaker.value,
        in_flight=peer.in_flight,
        asked=peer.asked,
        answered=peer.answered,
        failed=peer.failed,
        protocol=peer.protocol,
        trouble=peer.trouble,
    )


def _peer_from_proto(message: pb.PeerState) -> PeerState:
    return PeerState(
        address=message.address,
        is_connected=message.is_connected,
        breaker=BreakerState(message.breaker),
        in_flight=message.in_flight,
        asked=message.asked,
        answered=message.answered,
        failed=message.failed,
        protocol=message.protocol,
        trouble=message.trouble,
    )
