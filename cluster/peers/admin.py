"""Implements the calls by which a node that an operator has called reaches the others: for reports, and to drain.

``PeerAdmin`` is the port. ``RemotePeerAdmin`` calls another node, which answers with ``admin_methods``.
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
    NodeInfo,
    node_info_from_proto,
    node_info_to_proto,
)
from ringward.cluster.peers.peer import PeerState
from ringward.cluster.peers.wire import error_from_proto, error_to_proto
from ringward.model.errors import AuthzError
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.proto.ringward.v1.inspect_pb2 import NodeCounters, NodeLoad, PeerConnection

_DRAINING_S = 10.0  # the extra timeout of a drain, which a busy node should not miss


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
        held_out: Those of ``refused`` that have only restarted too often. For its own verdict; not sent to other nodes.
    """

    info: NodeInfo
    is_zonal: bool
    places: tuple[MemberShare, ...]
    refused: Mapping[str, str]
    counts: NodeCounts
    peers: tuple[PeerState, ...]
    load: NodeLoad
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
    """

    address: str
    reason: str
    zone: str = ""
    absence: AbsenceKind = AbsenceKind.RECENT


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


class PeerAdmin(Protocol):
    """What a node does for a peer that an operator has called."""

    async def report(self, tenants: Sequence[str] = (), search: str = "") -> NodeReport:
        """Return the node's report.

        Args:
            tenants: Ids and prefixes of the tenants that the report may name.
            search: Report only tenants whose id contains this text.
        """

    async def stop(self, address: str) -> None:
        """Make the node leave the cluster and stop, or raise NotFound if the address is that of another node."""

    async def dismiss(self, address: str) -> bool:
        """Make the node stop expecting a drained node, and return whether it knew that one as unreachable."""


class RemotePeerAdmin:
    """Implements ``PeerAdmin`` by calling the node at an address.

    All methods may also raise NoAnswer.
    """

    def __init__(self, client: PeerClient, address: str) -> None:
        self._client = client
        self._address = address

    def __repr__(self) -> str:
        return f"<RemotePeerAdmin at {self._address}>"

    async def report(self, tenants: Sequence[str] = (), search: str = "") -> NodeReport:
        """See ``PeerAdmin``."""
        request = pb.DescribeRequest(tenants=tenants, tenant_search=search)
        raw = await self._client.request(self._address, DESCRIBE, request.SerializeToString())
        try:
            return _report_from_proto(pb.DescribeResponse.FromString(raw).description)
        except (DecodeError, ValueError) as error:
            raise NoAnswer(f"{self._address} has sent a report that cannot be read: {error}") from error

    async def stop(self, address: str) -> None:
        """See ``PeerAdmin``."""
        request = pb.DrainRequest(address=address).SerializeToString()
        raw = await self._client.request(self._address, DRAIN, request, extra_s=_DRAINING_S)
        response = pb.DrainResponse.FromString(raw)
        if response.HasField("error"):
            raise error_from_proto(response.error)

    async def dismiss(self, address: str) -> bool:
        """See ``PeerAdmin``."""
        raw = await self._client.request(self._address, DISMISS, pb.DismissRequest(address=address).SerializeToString())
        return pb.DismissResponse.FromString(raw).was_unreachable


def admin_methods(admin: PeerAdmin) -> Mapping[str, Callable[[bytes], Awaitable[bytes]]]:
    """Return the handler of each admin method, by its name.

    Handlers take and return serialized messages. Their callers must have passed the handshake.
    """

    async def describe(raw: bytes) -> bytes:
        request = pb.DescribeRequest.FromString(raw)
        report = await admin.report(request.tenants, request.tenant_search)
        return pb.DescribeResponse(description=_report_to_proto(report)).SerializeToString()

    async def drain(raw: bytes) -> bytes:
        try:
            await admin.stop(pb.DrainRequest.FromString(raw).address)
        except AuthzError as error:
            return pb.DrainResponse(error=error_to_proto(error)).SerializeToString()
        return pb.DrainResponse().SerializeToString()

    async def dismiss(raw: bytes) -> bytes:
        was_unreachable = await admin.dismiss(pb.DismissRequest.FromString(raw).address)
        return pb.DismissResponse(was_unreachable=was_unreachable).SerializeToString()

    return {DESCRIBE: describe, DRAIN: drain, DISMISS: dismiss}


# --- messages ---


def _report_to_proto(report: NodeReport) -> pb.Description:
    return pb.Description(
        card=node_info_to_proto(report.info),
        is_zonal=report.is_zonal,
        places=map(_place_to_proto, report.places),
        refused=report.refused,
        counters=counts_to_proto(report.counts),
        peers=map(peer_to_proto, report.peers),
        load=report.load,
    )


def _report_from_proto(message: pb.Description) -> NodeReport:
    return NodeReport(
        info=node_info_from_proto(message.card),
        is_zonal=message.is_zonal,
        places=tuple(MemberShare(_member_from_proto(place), place.share_ratio) for place in message.places),
        refused=dict(message.refused),
        counts=_counts_from_proto(message.counters),
        peers=tuple(map(_peer_from_proto, message.peers)),
        load=message.load,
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


def counts_to_proto(counts: NodeCounts) -> NodeCounters:
    """Convert a node's counters to a message."""
    cache = counts.cache
    routing = counts.routing
    membership = counts.membership
    return NodeCounters(
        cached_answers=cache.answers,
        cached_bytes=cache.size_bytes,
        cache_lookups=cache.asked,
        cache_hits=cache.given,
        owned=routing.owned,
        near=routing.near,
        passed_on=routing.passed_on,
        unanswered=routing.unanswered,
        answered_for_peers=counts.answered_for_peers,
        joined=membership.joined,
        left=membership.left,
        engine_losses=membership.engine_losses,
    )


def _counts_from_proto(message: NodeCounters) -> NodeCounts:
    return NodeCounts(
        cache=CacheCounts(message.cached_answers, message.cached_bytes, message.cache_lookups, message.cache_hits),
        routing=RoutingCounts(message.owned, message.near, message.passed_on, message.unanswered),
        membership=MembershipCounts(message.joined, message.left, message.engine_losses),
        answered_for_peers=message.answered_for_peers,
    )


def peer_to_proto(peer: PeerState) -> PeerConnection:
    """Convert the state of a peer to a message."""
    return PeerConnection(
        address=peer.address,
        is_connected=peer.is_connected,
        breaker=peer.breaker.value,
        in_flight=peer.in_flight,
        asked=peer.asked,
        answered=peer.answered,
        failed=peer.failed,
        protocol=peer.protocol,
        trouble=peer.trouble,
        given_up=peer.given_up,
    )


def _peer_from_proto(message: PeerConnection) -> PeerState:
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
        given_up=message.given_up,
    )
