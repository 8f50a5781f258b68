"""Resolves the snapshot and the schema version at which a request is answered."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeVar

from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.engine.plan import Plan, SchemaCatalog
from ringward.model.check import CheckRequest
from ringward.model.current_call import EXACT, staleness_bound
from ringward.model.errors import ErrorCode, NotFound
from ringward.model.snapshot import Snapshot, decode_snap_token
from ringward.storage.base import Head

T = TypeVar("T")

_MOST_IDS_COMPARED = 1_000
"""How many transactions in progress a snap token may name for cached answers to be used: each is compared with all."""


@dataclass(frozen=True, slots=True)
class ResolvedRequest:
    """The snapshot and schema that a request is answered at; resolved once, and used by everything below.

    invalidations: the tenant's log, with a head read for this request, or as old as the call accepts. The head covers
    the snapshot, unless the token is of another database. None if the request named a token and no head was read for
    it: it is then unknown whether the token belongs to the history of the log, and no cached answer may be used. None
    also for a token that names very many transactions, or some beyond the head: their ids may be used again.
    """

    snapshot: Snapshot
    schema_version: str
    plan: Plan
    invalidations: InvalidationLog | None


class SnapshotResolver:
    """Resolves snap tokens and schema versions.

    Heads are read after the call, so they see all acknowledged writes, unless the call accepts older ones
    (``model/current_call.py``).
    """

    def __init__(self, heads: HeadTracker, catalog: SchemaCatalog) -> None:
        self.heads = heads
        self._catalog = catalog

    async def resolve(self, tenant: str, snap_token: str, schema_version: str) -> ResolvedRequest:
        """The snapshot of the token, or head if it is empty; the plan of the version, or of the latest.

        Raises InvalidRequest for a malformed token, NotFound (SCHEMA_NOT_FOUND) if there is no such schema, and as
        ``HeadSource.head_since``.
        """
        snapshot = decode_snap_token(snap_token) if snap_token else None
        if snapshot and schema_version:
            self.heads.spare_writer()
            await self._notice_deletion(tenant, schema_version, snapshot)
            return ResolvedRequest(snapshot, schema_version, await self._plan_of(tenant, schema_version), None)
        known = await self.heads.known_head(tenant, is_pinned=snapshot is not None)
        version = schema_version or latest_version(tenant, known.log.head)
        plan = await self._catalog.plan(tenant, version, known.log.incarnation)
        if snapshot is None:
            return ResolvedRequest(known.snapshot, version, plan, known.log)
        may_cache = known.is_new and len(snapshot.in_progress) <= _MOST_IDS_COMPARED and known.snapshot.covers(snapshot)
        return ResolvedRequest(snapshot, version, plan, known.log if may_cache else None)

    async def resolve_at_known_head(self, request: CheckRequest) -> ResolvedRequest | None:
        """The request at the newest head known, without reading one; None if that cannot do, or there is none."""
        log = self.heads.known(request.tenant)
        if log is None or request.snap_token or staleness_bound() != EXACT:
            return None
        head = log.head
        version = request.schema_version or head.schema_version
        if not version:
            return None
        plan = await self._catalog.plan(request.tenant, version, log.incarnation)
        return ResolvedRequest(head.snapshot, version, plan, log)

    def despite_outage(self, work: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """See ``HeadTracker.despite_outage``."""
        return self.heads.despite_outage(work)

    async def snapshot(self, tenant: str, snap_token: str) -> Snapshot:
        """The snapshot of the token, or head, as in ``resolve``."""
        if snap_token:
            self.heads.spare_writer()
            return decode_snap_token(snap_token)
        if staleness_bound() == EXACT:
            return (await self.heads.head(tenant)).snapshot
        return (await self.heads.known_head(tenant)).snapshot

    async def plan(self, tenant: str, schema_version: str) -> Plan:
        """The plan of the version, or of the latest when it is called: what is written is held to no older one."""
        version = schema_version or latest_version(tenant, await self.heads.head(tenant))
        return await self._plan_of(tenant, version)

    async def plan_for_write(self, tenant: str, schema_version: str) -> Plan:
        """As ``plan``, but never of a version that was deleted with its tenant, by whichever node.

        A version that is the latest now has not been; of others the store tells.
        """
        head = await self.heads.head(tenant)
        version = schema_version or latest_version(tenant, head)
        known = self.heads.known(tenant)
        return await self._catalog.plan(
            tenant, version, known.incarnation if known else None, must_still_exist=version != head.schema_version
        )

    def forget(self, tenant: str) -> None:
        """Drop what is kept of the schemas of a tenant that was deleted."""
        self._catalog.forget(tenant)

    async def _notice_deletion(self, tenant: str, version: str, snapshot: Snapshot) -> None:
        """Read the head if the tenant may have been deleted, with this version, before a snapshot newer than known."""
        known = self.heads.known(tenant)
        if (
            self._catalog.has(tenant, version)
            and not (known and known.head.snapshot.covers(snapshot))
            and not self.heads.is_writer_lost
        ):
            await self.heads.latest(tenant)

    def _plan_of(self, tenant: str, version: str) -> Awaitable[Plan]:
        """The plan of a version. That its tenant was deleted by another node is known once a head has been read."""
        known = self.heads.known(tenant)
        return self._catalog.plan(tenant, version, known.incarnation if known else None)


def latest_version(tenant: str, head: Head) -> str:
    """The tenant's latest schema version. Raises NotFound (SCHEMA_NOT_FOUND) if it never wrote one."""
    if not head.schema_version:
        raise NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)
    return head.schema_version
