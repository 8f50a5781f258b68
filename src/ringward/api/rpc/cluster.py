"""Handles the Cluster service, which drains nodes, and defines the port through which the API reaches a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from ringward.cluster.member import Member
from ringward.model.check import Question
from ringward.model.errors import FailedPrecondition
from ringward.proto.ringward.v1 import cluster_pb2 as pb


class ClusterAdmin(Protocol):
    """What a member of a cluster does for operators."""

    async def owners(self, tenant: str, question: Question) -> Sequence[Member]:
        """Return the owner of a question, or one owner in each zone if every zone has its own ring."""

    async def drain(self, address: str, *, force: bool) -> bool:
        """Make a node leave the cluster and stop.

        Returns whether it stops. With ``force``, one that is known to be unreachable is dismissed on all members.
        Raises NotFound or Unavailable.
        """


class ClusterService:
    """The handlers of the Cluster service.

    Args:
        cluster: None for a single node.
    """

    def __init__(self, cluster: ClusterAdmin | None) -> None:
        self._cluster = cluster

    async def drain(self, request: pb.DrainNodeRequest) -> pb.DrainNodeResponse:
        """Drain a node; see ``ClusterAdmin``.

        Raises FailedPrecondition on a single node.
        """
        if self._cluster is None:
            raise FailedPrecondition(f"cannot drain {request.address}: the node that was called is in no cluster")
        return pb.DrainNodeResponse(stops=await self._cluster.drain(request.address, force=request.force))
