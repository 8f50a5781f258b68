"""Handles the Lease service: shows and changes the read lease, and waits it out (docs/adr/0036)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import structlog

from ringward.cluster.tenants import CommitWait
from ringward.model.current_call import current_call, waiting_for
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest
from ringward.proto.ringward.v1 import lease_pb2 as pb
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, DescribeClusterResponse
from ringward.storage.lease import NO_LEASE, LeaseStore, ReadLease, change_lease

log = structlog.get_logger(__name__)

_UNSEEN_NODES = (
    "this node cannot see nodes outside its ring. If any on this database run 0.6.0 or earlier, their writes fail "
    "until you upgrade them or set the lease to 0"
)


class LeaseService:
    """The handlers of the Lease service.

    Args:
        store: None if the store cannot have a lease.
        describe: Describes the cluster.
    """

    def __init__(
        self,
        store: LeaseStore | None,
        commit_wait: CommitWait,
        *,
        describe: Callable[[], Awaitable[DescribeClusterResponse]],
    ) -> None:
        self._store = store
        self._commit_wait = commit_wait
        self._describe = describe

    async def show(self, _request: pb.ShowLeaseRequest) -> pb.ShowLeaseResponse:
        """Return the lease from the writer."""
        stored = NO_LEASE if self._store is None else await self._store.read()
        return pb.ShowLeaseResponse(lease=lease_to_proto(stored))

    async def set(self, request: pb.SetLeaseRequest) -> pb.SetLeaseResponse:
        """Change the lease.

        Raises FailedPrecondition if the store or the ring cannot have a lease, and otherwise as ``change_lease``.
        """
        if not request.HasField("lease_ms"):
            raise InvalidRequest("lease_ms is required; 0 turns the read lease off", ErrorCode.VALIDATION)
        lease_ms = request.lease_ms
        if self._store is None:
            if lease_ms:
                raise FailedPrecondition(
                    "a read lease needs PostgreSQL: SQLite runs inside the node, so there is no round trip to save"
                )
            return pb.SetLeaseResponse(lease=lease_to_proto(NO_LEASE))
        if lease_ms:
            nodes = (await self._describe()).nodes
            _require_support(nodes)
            # Once writes wait, an old node is locked out anyway. A change must be finishable after its node has died.
            if not (await self._store.read()).wait_ms:
                _require_reachable(nodes)
        # Log first, since a call that is interrupted may have changed the lease too.
        log.info("changing the read lease", lease_ms=lease_ms, caller=current_call().caller.name)
        with waiting_for("lease"):
            stored = await change_lease(self._store, lease_ms)
        log.info("changed the read lease", lease_ms=lease_ms, caller=current_call().caller.name)
        return pb.SetLeaseResponse(lease=lease_to_proto(stored), warnings=[_UNSEEN_NODES] if lease_ms else [])

    async def wait(self, _request: pb.WaitLeaseRequest) -> pb.WaitLeaseResponse:
        """Return once every exact answer shows all that was committed before the call."""
        await self._commit_wait.wait()
        return pb.WaitLeaseResponse()


def lease_to_proto(stored: ReadLease) -> pb.StoredLease:
    """Convert the stored lease to a message."""
    return pb.StoredLease(lease_ms=stored.lease_ms, wait_ms=stored.wait_ms)


def predates_lease(node: ClusterNode) -> bool:
    """Return whether a node's report shows that its release has no read lease; False if it sent no report."""
    return node.state not in ("unreachable", "refused") and not node.load.HasField("lease")


def _require_support(nodes: Sequence[ClusterNode]) -> None:
    """Raise FailedPrecondition if a node of the ring does not support a lease."""
    if earlier := [node.address for node in nodes if predates_lease(node)]:
        raise FailedPrecondition(
            "the read lease was not changed: the database would refuse the writes of nodes of 0.6.0 or earlier. "
            f"First upgrade {', '.join(earlier)}"
        )


def _require_reachable(nodes: Sequence[ClusterNode]) -> None:
    """Raise FailedPrecondition if the release of a node of the ring is unknown."""
    if unknown := [f"{node.address} ({node.problem})" for node in nodes if node.state == "unreachable"]:
        raise FailedPrecondition(
            "the read lease was not changed: a node that is unreachable may run a release whose writes the database "
            f"would refuse. First bring back {', '.join(unknown)}. A node that is gone for good stops counting once "
            "it is replaced or drained, or after an hour, unless the membership backend still lists it"
        )
