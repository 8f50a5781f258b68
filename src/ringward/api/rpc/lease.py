"""Handles the Lease service: shows and changes the read lease, and waits it out (docs/adr/0036)."""

from __future__ import annotations

import structlog

from ringward.cluster.tenants import CommitWait
from ringward.model.current_call import current_call, waiting_for
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest
from ringward.proto.ringward.v1 import lease_pb2 as pb
from ringward.storage.lease import NO_LEASE, LeaseStore, ReadLease, change_lease

log = structlog.get_logger(__name__)


class LeaseService:
    """The handlers of the Lease service.

    Args:
        store: None if the store cannot have a lease.
    """

    def __init__(self, store: LeaseStore | None, commit_wait: CommitWait) -> None:
        self._store = store
        self._commit_wait = commit_wait

    async def show(self, _request: pb.ShowLeaseRequest) -> pb.ShowLeaseResponse:
        """Return the lease from the writer."""
        stored = NO_LEASE if self._store is None else await self._store.read()
        return pb.ShowLeaseResponse(lease=lease_to_proto(stored))

    async def set(self, request: pb.SetLeaseRequest) -> pb.SetLeaseResponse:
        """Change the lease.

        Raises FailedPrecondition if the store cannot have a lease, and otherwise as ``change_lease``.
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
        # Log first, since a call that is interrupted may have changed the lease too.
        log.info("changing the read lease", lease_ms=lease_ms, caller=current_call().caller.name)
        with waiting_for("lease"):
            stored = await change_lease(self._store, lease_ms)
        log.info("changed the read lease", lease_ms=lease_ms, caller=current_call().caller.name)
        return pb.SetLeaseResponse(lease=lease_to_proto(stored))

    async def wait(self, _request: pb.WaitLeaseRequest) -> pb.WaitLeaseResponse:
        """Return once every exact answer shows all that was committed before the call."""
        await self._commit_wait.wait()
        return pb.WaitLeaseResponse()


def lease_to_proto(stored: ReadLease) -> pb.StoredLease:
    """Convert the stored lease to a message."""
    return pb.StoredLease(lease_ms=stored.lease_ms, wait_ms=stored.wait_ms)
