"""Describes a cluster from the reports of its nodes, with its verdict and its busiest tenants."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence, Set

from ringward.cluster.peers.admin import NodeReport, UnreachableNode, counts_to_proto, peer_to_proto
from ringward.cluster.peers.node_info import NodeState
from ringward.model.caller import TenantScope
from ringward.node.busiest_tenants import keep_listed, summed
from ringward.node.overview.member_findings import HELD_OUT
from ringward.node.overview.verdict import verdict_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, DescribeClusterResponse, NodeDetails, NodeLoad
from ringward.version import installed_version


async def describe_single_node(
    load: Callable[[Sequence[str], str], Awaitable[NodeLoad]], tenants: Sequence[str], search: str, _with_details: bool
) -> DescribeClusterResponse:
    """Describe a node without a cluster, which has no details; see ``LoadReporter.report`` for the arguments."""
    node = ClusterNode(
        address=socket.gethostname(),
        release=installed_version(),
        share=1.0,
        state=NodeState.SERVING.value,
        load=await load(tenants, search),
    )
    response = DescribeClusterResponse(nodes=[node])
    _sum_up(response, tenants)
    return response


def description_of(
    own: NodeReport, others: Sequence[NodeReport | UnreachableNode], tenants: Sequence[str], *, with_details: bool
) -> DescribeClusterResponse:
    """Describe every member, and the nodes that are missing from the ring.

    Args:
        own: The report of the called node.
        tenants: Ids and prefixes of the tenants that the caller may see.
    """
    places = {place.member.address: place for place in own.places}
    response = DescribeClusterResponse(distributed=True, zonal=own.is_zonal)
    for report in (own, *others):
        if isinstance(report, NodeReport):
            node = response.nodes.add(address=report.address, state=report.info.state.value, load=report.load)
            node.zone = report.info.member.zone
            node.release = report.info.member.release
        else:
            node = response.nodes.add()
            node.CopyFrom(unreachable_node(report))
        place = places.get(report.address)
        if with_details:
            node.details.CopyFrom(_details_of(report, place.member.weight if place else 0))
        if place:
            node.zone = place.member.zone
            node.release = place.member.release
            node.share = place.share_ratio
    response.nodes.extend(refused_nodes(own.refused, own.held_out))
    _sum_up(response, tenants)
    return response


def unreachable_node(node: UnreachableNode) -> ClusterNode:
    """Describe a node that gave no report."""
    return ClusterNode(
        address=node.address, zone=node.zone, state="unreachable", problem=node.reason, absence=node.absence.value
    )


def refused_nodes(reasons: Mapping[str, str], held_out: Set[str]) -> list[ClusterNode]:
    """Describe the nodes that are kept out of the ring, given the reasons by address."""
    nodes = []
    for address, reason in sorted(reasons.items()):
        absence = HELD_OUT if address in held_out else ""
        nodes.append(ClusterNode(address=address, state="refused", problem=reason, absence=absence))
    return nodes


def _details_of(report: NodeReport | UnreachableNode, weight: int) -> NodeDetails:
    if isinstance(report, UnreachableNode):
        return NodeDetails(weight=weight)
    return NodeDetails(
        weight=weight,
        members=[place.member.address for place in report.places],
        refused=report.refused,
        counters=counts_to_proto(report.counts),
        peers=map(peer_to_proto, report.peers),
    )


def _sum_up(response: DescribeClusterResponse, tenants: Sequence[str]) -> None:
    """Add the verdict and the busiest tenants to a response that has its nodes."""
    response.verdict.CopyFrom(verdict_of(response.nodes, with_causes=TenantScope(tenants).is_all))
    lists = [node.load.busiest_tenants for node in response.nodes if node.load.HasField("busiest_tenants")]
    if lists:
        response.busiest_tenants.CopyFrom(summed(lists))
    for each in lists:
        keep_listed(each)
