"""Defines a node's info, its conversion to a message, and the method names of the peer service."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member
from ringward.model.snapshot import DatabaseId
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb


@dataclass(frozen=True, slots=True)
class Protocols:
    """The versions of the peer protocol that a node speaks, both ends included; at least 1."""

    lowest: int
    highest: int

    def common_with(self, other: Protocols) -> int | None:
        """Return the highest version that both speak; None if there is none."""
        highest = min(self.highest, other.highest)
        return highest if highest >= max(self.lowest, other.lowest) else None

    def __str__(self) -> str:
        return str(self.lowest) if self.lowest == self.highest else f"{self.lowest} to {self.highest}"


PROTOCOLS = Protocols(2, 2)
"""The versions that this release speaks.

They must include the highest of the previous release, so that clusters can be upgraded node by node.
"""


class NodeState(Enum):
    """Whether a node owns its share of the keys: not yet, now, or soon no longer."""

    JOINING = "joining"
    SERVING = "serving"
    LEAVING = "leaving"


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """What a node reports about itself when it is probed.

    Attributes:
        cluster: The digest of its cluster's name and key.
        database: None if unknown.
    """

    cluster: str
    protocols: Protocols
    member: Member
    state: NodeState
    database: DatabaseId | None = None


class PeerRefused(NoAnswer):
    """The other node is of another cluster or speaks no common protocol; the message says why.

    Retrying is useless until the configuration of one of the two has changed.
    """


SERVICE = pb.DESCRIPTOR.services_by_name["Peer"].full_name
FORWARD = f"/{SERVICE}/Answer"
CARD = f"/{SERVICE}/Card"  # returns the node's info
WARM = f"/{SERVICE}/Warm"
HOLDINGS = f"/{SERVICE}/Holdings"
LEAVE = f"/{SERVICE}/Leave"
DESCRIBE = f"/{SERVICE}/Describe"
DRAIN = f"/{SERVICE}/Drain"
DISMISS = f"/{SERVICE}/Dismiss"

_TO_PROTO = {
    NodeState.JOINING: pb.CardResponse.STATE_JOINING,
    NodeState.SERVING: pb.CardResponse.STATE_SERVING,
    NodeState.LEAVING: pb.CardResponse.STATE_LEAVING,
}
_FROM_PROTO = {message: state for state, message in _TO_PROTO.items()}


def node_info_to_proto(info: NodeInfo) -> pb.CardResponse:
    """Convert node info to a message."""
    return pb.CardResponse(
        cluster=info.cluster,
        lowest_protocol=info.protocols.lowest,
        highest_protocol=info.protocols.highest,
        address=info.member.address,
        zone=info.member.zone,
        weight=info.member.weight,
        release=info.member.release,
        state=_TO_PROTO[info.state],
        database=info.database._asdict() if info.database else None,
    )


def node_info_from_proto(info: pb.CardResponse) -> NodeInfo:
    """Convert a message to node info.

    Raises ValueError for a state that only newer nodes know.
    """
    if info.state not in _FROM_PROTO:
        raise ValueError(f"no state of a node: {info.state}")
    return NodeInfo(
        cluster=info.cluster,
        protocols=Protocols(info.lowest_protocol, info.highest_protocol),
        member=Member(info.address, info.zone, info.weight, info.release),
        state=_FROM_PROTO[info.state],
        database=DatabaseId(info.database.mark, info.database.timeline) if info.database.timeline else None,
    )
