"""Resolves the snapshot and the schema version at which a request is answered: the first stage of the pipeline."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import Enum, auto
from functools import lru_cache
from math import inf

from ringward.cluster.invoker.head_tracker import HeadTracker, TenantHead
from ringward.engine.plan import Plan, SchemaCatalog
from ringward.model.current_call import EXACT, note_staleness, staleness_bound
from ringward.model.errors import ErrorCode, NotFound, SnapshotExpired, SnapshotOutdated, Unavailable
from ringward.model.snapshot import Snapshot, decode_snap_token, is_of_store
from ringward.storage.base import Head

_MAX_CACHED_TOKEN = 200  # characters

Location = tuple[Snapshot, TenantHead | None, int | None]
"""The snapshot, tenant and step of a ``ResolvedRequest``."""


class TokenUse(Enum):
    """What a request means by its snap token."""

    QUESTION = auto()  # its data, or the newest if the node advances tokens
    FURTHER_PAGE = auto()  # its data, unless a relationship has started or ended since
    AT_LEAST = auto()  # the newest data
    PAST = auto()  # its data, whatever has happened since


@dataclass(slots=True)
class ResolvedRequest:
    """The snapshot and schema of a request; resolved once.

    tenant: None if the snapshot may be of another timeline, so that only the store can answer. step: of the tenant's
    invalidation log, whose data the snapshot shows; None if it is older or has a time. scope: of its cache keys, if
    computed. owns_keys: its decisions may hold entity keys that no index shares, which then count as memory of the
    cache. max_steps: see ``CheckRun.start``.
    """

    schema_version: str
    plan: Plan
    snapshot: Snapshot
    tenant: TenantHead | None = None
    step: int | None = None
    scope: str = ""
    owns_keys: bool = False
    max_steps: int | None = None


class SnapshotResolver:
    """Resolves snap tokens and schema versions. mark: see ``Storage.mark``. is_in_memory: whether a tenant is loaded.

    advances_tokens: a token means "at least as new", so a head that covers it takes its place.
    requests: how many needed a head. reused, reused_in_outage: how many of these accepted an older one.
    """

    def __init__(
        self,
        heads: HeadTracker,
        catalog: SchemaCatalog,
        *,
        mark: int,
        is_in_memory: Callable[[TenantHead], object],
        advances_tokens: bool = False,
    ) -> None:
        self.heads = heads
        self.mark = mark
        self.requests = self.reused = self.reused_in_outage = 0
        self._catalog = catalog
        self._is_in_memory = is_in_memory
        self._advances_tokens = advances_tokens

    def resolve_now(self, name: str, snap_token: str, schema_version: str, arrived: float) -> ResolvedRequest | None:
        """The result of ``resolve`` if it needs no read. Raises as ``resolve``."""
        tenant = self.heads.accepted(name, arrived)
        if tenant is None:
            return None
        is_fresh = tenant.reading.read_at > arrived
        version = schema_version or tenant.schema_version
        plan = self._catalog.peek(name, version, tenant.log)
        if plan is None or (snap_token and not is_fresh):
            return None
        token = self.parse_token(snap_token)[0] if snap_token else None
        if token is not None and self._advances_tokens and self._head_covers(tenant, token, is_fresh=True):
            token = None
        if token is not None:
            _ensure_current(tenant, token)
        snapshot, known, step = self._locate(tenant, token, is_fresh=is_fresh)
        return ResolvedRequest(version, plan, snapshot, known, step)

    async def resolve(
        self, name: str, snap_token: str, schema_version: str, *, use: TokenUse = TokenUse.QUESTION
    ) -> ResolvedRequest:
        """The snapshot of the token, or head if it is empty; the plan of the version, or of the latest.

        Raises InvalidRequest for a malformed token, SnapshotExpired, SnapshotOutdated, NotFound (SCHEMA_NOT_FOUND), and
        as ``VersionReader.read_head``.
        """
        token = self.parse_token(snap_token)[0] if snap_token else None
        is_past = use is TokenUse.PAST
        advances = use is TokenUse.AT_LEAST or (use is TokenUse.QUESTION and self._advances_tokens)
        # An explanation of the present names what has ended, which the history has once it is applied.
        if_due = self.heads.without_due if is_past and token is None else self.heads.after_transition
        try:
            tenant, is_fresh = await self._tenant(name, if_due, has_token=token is not None)
        except Unavailable:
            if token is None or not schema_version or advances:
                raise
            self._spare_writer()  # the request needs no head, and a replica may answer it
            if not is_past and await self.heads.has_times(name, token):
                raise
            return ResolvedRequest(schema_version, await self.plan(name, schema_version), token)
        if token is not None and advances and self._head_covers(tenant, token, is_fresh=is_fresh):
            token = None
        if token is not None and not is_past:
            if is_fresh:
                _ensure_current(tenant, token)
            else:
                self._spare_writer()
                if await self.heads.has_times(name, token):
                    raise Unavailable("the writer cannot be reached, which a snap token needs in a tenant with times")
        snapshot, known, step = self._locate(tenant, token, is_fresh=is_fresh)
        version = schema_version or latest_version(name, tenant)
        return ResolvedRequest(version, await self._catalog.plan(name, version, tenant.log), snapshot, known, step)

    async def snapshot(self, name: str, snap_token: str) -> Snapshot:
        """The snapshot of the token, or head, for reading from the store."""
        if snap_token:
            self._spare_writer()
            return decode_snap_token(snap_token)
        tenant, is_fresh = await self._tenant(name, self.heads.without_due, has_token=False)
        self.requests += 1
        return tenant.reading.head.snapshot if is_fresh else self._stale_snapshot(tenant, reads_store=True)

    async def current_snapshot(self, name: str, snap_token: str) -> Snapshot:
        """As ``snapshot``, for reading relationships without their times. Raises SnapshotOutdated."""
        snapshot = await self.snapshot(name, snap_token)
        if snap_token and await self.heads.has_times(name, snapshot):
            (tenant,) = await self.heads.read([name])
            _ensure_current(tenant, snapshot)
        return snapshot

    async def locator(self, name: str) -> Callable[[str], Location]:
        """Read the head, and return a function that resolves many tokens by it. That raises SnapshotExpired."""
        (tenant,) = await self.heads.read([name])
        return lambda token: self._locate(tenant, self.parse_token(token)[0] if token else None, is_fresh=True)

    def parse_token(self, snap_token: str) -> tuple[Snapshot, bool]:
        """The snapshot of a token, and whether this store issued it. Raises InvalidRequest if it is malformed."""
        return (_parse if len(snap_token) <= _MAX_CACHED_TOKEN else _parse.__wrapped__)(snap_token, self.mark)

    async def plan(self, name: str, schema_version: str) -> Plan:
        """The plan of the version, or of the latest at the time of the call."""
        if not schema_version:
            return await self.plan_for_write(name, "")
        tenant = self.heads.known(name)
        return await self._catalog.plan(name, schema_version, tenant.log if tenant else None)

    async def plan_for_write(self, name: str, schema_version: str) -> Plan:
        """As ``plan``, but never of a version that was deleted with its tenant, by whichever node."""
        self.requests += 1
        (tenant,) = await self.heads.read([name])
        return await self._catalog.plan(name, schema_version or latest_version(name, tenant), tenant.log)

    def forget(self, name: str) -> None:
        """Drop the plans of a tenant that was deleted."""
        self._catalog.forget(name)

    async def _tenant(
        self, name: str, if_due: Callable[[TenantHead], Awaitable[TenantHead]], *, has_token: bool
    ) -> tuple[TenantHead, bool]:
        """The tenant, and whether its head was read after the call arrived.

        With a token an older head is used in an outage only: the token may be of a timeline that began since.
        """
        tenant = self.heads.accepted(name, inf)
        if tenant is not None and not has_token:
            return tenant, False
        if read := await self.heads.read_unless_lost([name]):
            return await if_due(read[0]) if read[0].is_due else read[0], True
        tenant = self.heads.known(name)
        assert tenant is not None, "only a known head spares the read"
        return tenant, False

    def _head_covers(self, tenant: TenantHead, token: Snapshot, *, is_fresh: bool) -> bool:
        """Whether a request without a token would be answered at a state that includes this one."""
        reading = tenant.reading if is_fresh or self._is_in_memory(tenant) else self.heads.shown_by_replica(tenant)
        return reading.head.snapshot.covers(token)

    def _locate(self, tenant: TenantHead, token: Snapshot | None, *, is_fresh: bool) -> Location:
        head, tenant.used_at = tenant.reading.head, tenant.reading.read_at
        self.requests += 1
        if not is_fresh:
            snapshot = self._stale_snapshot(tenant, reads_store=token is None and not self._is_in_memory(tenant))
        elif token is None:
            if tenant.is_due:
                return head.snapshot._replace(time=int(tenant.reading.time)), tenant, None
            return head.snapshot, tenant, tenant.log.step
        if token is not None:
            if not is_fresh or not head.snapshot.covers(token):
                return token, None, None
            snapshot = token
        if not snapshot.covers(head.horizon) or (tenant.deleted_by and not snapshot.sees(tenant.deleted_by)):
            deleted = "the tenant was deleted since, or a subject was erased"
            cause = deleted if snapshot.covers(head.horizon) else "its state has been collected"
            raise SnapshotExpired(f"the snap token for transaction {snapshot.xmax - 1} is too old: {cause}")
        return snapshot, tenant, tenant.log.step if snapshot.covers(tenant.changed_at) and not snapshot.time else None

    def _stale_snapshot(self, tenant: TenantHead, *, reads_store: bool) -> Snapshot:
        """A known head that the call accepts; notes its age."""
        reading = self.heads.shown_by_replica(tenant) if reads_store else tenant.reading
        bound, is_lost = staleness_bound(), self.heads.outage.is_lost
        tenant.used_at = self.heads.now()
        age_s = min(tenant.used_at - reading.read_at, max(bound) if is_lost else bound.usual_s)
        if bound.usual_s and age_s <= bound.usual_s:
            self.reused += 1
        else:
            self.reused_in_outage += 1
        note_staleness(age_s, is_writer_lost=is_lost)
        return reading.head.snapshot

    def _spare_writer(self) -> None:
        if self.heads.outage.is_lost and staleness_bound() != EXACT:
            note_staleness(None, is_writer_lost=True)


def latest_version(tenant: str, head: Head | TenantHead) -> str:
    """The tenant's latest schema version. Raises NotFound (SCHEMA_NOT_FOUND) if it never wrote one."""
    if not head.schema_version:
        raise NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)
    return head.schema_version


def _ensure_current(tenant: TenantHead, token: Snapshot) -> None:
    """Raise SnapshotOutdated unless starts and ends make no difference between a token and a fresh head."""
    if tenant.has_times and (
        token.time or tenant.is_due or tenant.is_outdated(token) or not tenant.reading.head.snapshot.covers(token)
    ):
        raise SnapshotOutdated(f"the snap token for transaction {token.xmax - 1} precedes a start or an end")


@lru_cache(4_096)
def _parse(snap_token: str, mark: int) -> tuple[Snapshot, bool]:
    return decode_snap_token(snap_token), is_of_store(snap_token, mark)
