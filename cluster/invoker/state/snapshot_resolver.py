"""Does the reads that ``state.py`` asks for, and runs work at the chosen state.

``resolve_now`` is the fast path, which needs no read, and the only one that uses the read lease. ``run`` and ``answer``
read what is missing. They also retry the work at another state if its snapshot expires or the writer is lost.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

from ringward.cluster.invoker.state.offers import Offer, offer_for
from ringward.cluster.invoker.state.state import (
    ROW_USES,
    Known,
    Missing,
    PeerTerms,
    State,
    StateRequest,
    TokenUse,
    choose_state,
    head_for_batch,
    is_overtaken_by_outage,
    lease_covers,
    no_schema,
    replica_age_s,
    request_to_retry,
    skips_writer,
)
from ringward.cluster.tenants import HeadNeed, HeadReading, Residency, TenantHead, Tenants, TenantView
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest
from ringward.model.current_call import EXACT, StalenessBound, current_call, is_writer_lost, set_writer_lost
from ringward.model.errors import AuthzError, SnapshotExpired, Unavailable
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import NameTranslation
from ringward.model.snapshot import Snapshot, decode_snap_token
from ringward.storage.base import Head


class ResolvedRequest(TenantView):
    """The state of a request, with its plan and its view of the tenant.

    Attributes:
        renames: The tenant's log of renames; for a question about the past, as it was then.
    """

    __slots__ = ("plan", "renames", "state")

    def __init__(
        self, state: State, plan: Plan, tenant: TenantHead | None = None, renames: RenameLog = NO_RENAMES
    ) -> None:
        # A state without a database may be of another timeline, so neither the index nor the cache applies to it.
        TenantView.__init__(self, tenant if state.database else None, state.snapshot, state.uncertainty)
        self.state = state
        self.plan = plan
        self.renames = renames

    def translation(self) -> NameTranslation:
        """Return the translation of both names of each live rename to the one that the plan declares."""
        return self.renames.translation_for(self.plan.schema)


type Work[T] = Callable[[ResolvedRequest], Awaitable[T]]
type RowWork[T] = Callable[[State, TenantHead | None], Awaitable[T]]
First = ResolvedRequest | None  # the result of ``resolve_now``, for the first attempt


@dataclass(slots=True, eq=False)
class SnapshotResolver:
    """Resolves the snap token, staleness bound and schema version of a request to a state and a plan.

    Attributes:
        advances_tokens: Whether a snap token means "at least as new", unless the call asks for its snapshot.
        has_peers: Whether other nodes can answer, so that no batch needs to wait for a lost writer.
        requests: The number of requests that needed a head.
        reused: How many of those were answered at an older head within their usual bound.
        reused_in_outage: How many were answered at an older head that only their outage bound allows.
    """

    tenants: Tenants
    advances_tokens: bool = True
    has_peers: bool = False
    requests: int = 0
    reused: int = 0
    reused_in_outage: int = 0

    def now(self) -> float:
        """Return the time by the clock for arrivals."""
        return self.tenants.now()

    def advances(self, terms: PeerTerms | None = None) -> bool:
        """Return whether the snap token of the current call means "at least as new".

        Args:
            terms: Those of a forwarded call, for which the called node decides.
        """
        if terms is None:
            return self.advances_tokens and not current_call().asks_for_snapshot
        return terms.advances_tokens or terms.head is not None

    def head_needed(self, name: str, bound: StalenessBound) -> HeadNeed:
        """Return which head a tenant's call with this bound needs now, and note if it accepts an older one."""
        if bound == EXACT and not self.tenants.lease.usable_s:
            # Each check comes here, so skip the lookup and the clock if they cannot matter.
            return head_for_batch(bound, None, 0.0, has_peers=self.has_peers)
        tenant = self.tenants.head(name)
        if tenant is not None and bound != EXACT:
            # From now on, writes to this tenant are read back before they are acknowledged (../own_writes.py).
            tenant.serves_stale = True
        return head_for_batch(bound, tenant, self.tenants.now(), has_peers=self.has_peers)

    async def refresh(self, names: Collection[str], bound: StalenessBound) -> None:
        """Read the head once for the calls of a batch, unless they accept the known one.

        The tenants needed the same head when their calls joined the batch. If they no longer do, the batch waits no
        longer than any of them must, and the calls of the others read the head themselves.

        Raises as ``Tenants.refresh``.
        """
        needed = {self.head_needed(name, bound) for name in names}
        if HeadNeed.KNOWN in needed:
            return
        began_at = self.tenants.now()
        for tenant in await self.tenants.refresh([*names], min(needed)):
            tenant.awaited_at = began_at

    def resolve_now(self, wanted: StateRequest, arrived: float | None) -> ResolvedRequest | None:
        """Return the resolved request; None if resolving it needs a read or a schema that is not compiled yet.

        Raises as ``choose_state``.

        Args:
            arrived: As for ``run``.
        """
        tenant = self.tenants.head(wanted.tenant)
        # Only a read that began after the call arrived is certain to show all writes acknowledged before it.
        is_fresh = tenant is not None and arrived is not None and tenant.reading.read_at > arrived
        lease = self.tenants.lease
        is_leased = self._is_leased(tenant, arrived) if lease.usable_s and tenant else False
        resolved = None
        if tenant is not None:
            known = self._known(wanted, tenant, is_fresh, is_leased)
            state = choose_state(wanted, known)
            # At a token that no head confirms, the tenant's renames must be read.
            if isinstance(state, State) and state.database is not None:
                plan = self.tenants.catalog.peek(wanted.tenant, state.schema_version, tenant.log)
                if plan and (plan.era or tenant.renames.steps):
                    if error := _misfit(wanted, state, plan, tenant.renames):
                        # Applications keep tokens for long, so one from before a rename must not cost a read each time.
                        again = state.is_at_token and request_to_retry(wanted, state, error, may_be_slow=False)
                        return self.resolve_now(again, arrived) if again else None
                    resolved = _fitting(wanted, state, plan, tenant, tenant.renames)
                elif plan:
                    resolved = ResolvedRequest(state, plan, tenant)
        if resolved is not None:
            self._count(wanted, resolved.state, tenant)
        if lease.usable_s:
            lease.record_call(has_waited=resolved is None or _has_waited(tenant, arrived))
        return resolved

    def revision(self, name: str, arrived: float) -> object | None:
        """Return an object that is replaced whenever an answer for the tenant may change.

        Returns None if the tenant's head is neither fresh nor leased, or if a start or an end may be due.
        """
        tenant = self.tenants.head(name)
        if tenant is None or tenant.is_due:
            return None
        is_fresh = tenant.reading.read_at > arrived
        if not is_fresh and (not self._is_leased(tenant, arrived) or tenant.may_be_due(self.tenants.now())):
            return None
        tenant.used_at = arrived
        return tenant.revision

    def count_resent(self, requests: Sequence[CheckRequest], arrived: float) -> None:
        """Count requests whose responses were resent because ``revision`` was unchanged."""
        self.requests += len(requests)
        if self.tenants.lease.usable_s:
            for request in requests:
                self.tenants.lease.record_call(has_waited=_has_waited(self.tenants.head(request.tenant), arrived))

    async def resolve(self, wanted: StateRequest) -> ResolvedRequest:
        """Return the resolved request, reading whatever that needs.

        Raises as ``choose_state`` and the store.
        """
        return await self._with_plan(wanted, *await self._choose(wanted, None))

    async def resolve_in_store(self, wanted: StateRequest, snapshot: Snapshot) -> ResolvedRequest:
        """Return a request with a schema version at a snapshot that only the store may answer, and validates.

        Neither the index nor a cache is read or filled for it. Raises as the store, and if the version does not fit.
        """
        state = State(None, snapshot, wanted.schema_version, is_at_token=True)
        return await self._with_plan(wanted, state, self.tenants.head(wanted.tenant))

    async def answer_lookup[T](self, wanted: StateRequest, work: Work[T], arrived: float | None = None) -> T:
        """Do as ``answer`` does, for a call that the read lease may serve as it serves a check."""
        first = self.resolve_now(wanted, arrived) if self.tenants.lease.usable_s else None
        return await self.answer(wanted, work, arrived, first)

    async def answer[T](
        self, wanted: StateRequest, work: Work[T], arrived: float | None = None, first: First = None
    ) -> T:
        """Do as ``run`` does, for work that needs the schema's plan."""

        async def with_plan(state: State, tenant: TenantHead | None) -> T:
            # Pass ``first`` itself to the first attempt: callers recognize it by identity, and continue their work.
            return await work(first if first and state is first.state else await self._with_plan(wanted, state, tenant))

        return await self.run(wanted, with_plan, arrived=arrived, first=first)

    async def run[T](
        self, wanted: StateRequest, work: RowWork[T], arrived: float | None = None, first: First = None
    ) -> T:
        """Run work at the request's state, and return its result.

        The work must have no side effects. It runs again if ``request_to_retry`` says so, or if the writer is lost
        meanwhile.

        Args:
            arrived: When the call arrived. A head whose read began later is fresh. None if no head read so far counts
                as fresh.
            first: The result of ``resolve_now``, if any, which is used for the first attempt.
        """
        tenants = self.tenants
        state = None
        if arrived is None and wanted.is_decided and not (first and first.state.is_leased):
            # The called node's state was accepted without a head read. Before reading rows at it, confirm that the
            # store has not become another database, in which the same snapshot would mean other rows.
            arrived = tenants.now()
            await tenants.refresh([wanted.tenant], HeadNeed.FRESH_OR_PEERS)
            first = first if first and first.state.database == tenants.database else None
        can_lose_writer = wanted.has_outage_fallback
        # The writer was lost after the state was chosen. Choose again, or the work would wait for the writer.
        if first and is_overtaken_by_outage(wanted, first.state, is_writer_lost=tenants.is_writer_lost):
            first = arrived = None

        async def attempt() -> T:
            nonlocal arrived, first, state
            since = arrived
            resolved = first
            # A retry must not reuse the first attempt's head: the writer may have been lost since.
            arrived = None
            first = None
            # If choosing fails, ``request_to_retry`` must not see the state of an earlier attempt.
            state = None
            state, tenant = (resolved.state, resolved.tenant) if resolved else await self._choose(wanted, since)
            # The store reads this context variable to decide whether it may wait for the writer.
            set_writer_lost(state.is_writer_lost)
            try:
                return await work(state, tenant)
            except Unavailable:
                # A call that accepts an older head reads none, so its retry would not learn of an outage either.
                if wanted.bound.outage_s and state.age_s is not None:
                    await tenants.refresh([], HeadNeed.FRESH_OR_KNOWN)
                raise

        while True:
            try:
                # Interrupt only calls that have a fallback. The others can do nothing but wait for the writer.
                return await (tenants.retry_on_outage(attempt) if can_lose_writer else attempt())
            except AuthzError as error:
                may_be_slow = is_writer_lost() and not tenants.is_writer_silent
                if (again := request_to_retry(wanted, state, error, may_be_slow=may_be_slow)) is None:
                    raise
                wanted = again

    def offer(self, wanted: StateRequest, state: State | None) -> Offer | None:
        """See ``offer_for``."""
        return offer_for(wanted, state, self.tenants)

    async def plan(self, name: str, schema_version: str) -> Plan:
        """Return the plan of a schema version; if that is empty, of the latest version at the time of the call."""
        if not schema_version:
            return await self.plan_for_write(name, "")
        tenant = self.tenants.head(name)
        return await self.tenants.catalog.plan(name, schema_version, tenant.log if tenant else None)

    async def plan_for_write(self, name: str, schema_version: str) -> Plan:
        """Do as ``plan`` does, but always read the head first.

        So the plan is never of a version that was deleted with its tenant, even if another node deleted it.
        """
        self.requests += 1
        (tenant,) = await self.tenants.read_heads(name)
        return await self.tenants.catalog.plan(name, schema_version or latest_version(name, tenant), tenant.log)

    async def renames_at(self, name: str, state: State, tenant: TenantHead | None) -> RenameLog:
        """Return a tenant's log of renames, with at least the steps that a state sees."""
        if tenant is not None and state.database is not None:
            return tenant.renames
        # No head confirms the token, which may be from after a step that this node has not seen.
        return await self.tenants.read_renames(name, state.snapshot)

    async def _choose(self, wanted: StateRequest, arrived: float | None) -> tuple[State, TenantHead | None]:
        """Call ``choose_state``, and do the read that it asks for, until it returns a state."""
        tenants = self.tenants
        name = wanted.tenant
        tenant = tenants.head(name)
        # The fields of ``Known`` that this request's reads have set. They keep the rules from asking for a read twice.
        outcomes = dict[str, Any]()
        is_fresh = tenant is not None and arrived is not None and tenant.reading.read_at > arrived
        while True:
            known = replace(self._known(wanted, tenant, is_fresh), **outcomes)
            match choose_state(wanted, known):
                case State() as state:
                    self._count(wanted, state, tenant)
                    return state, tenant
                case Missing.TIMES:
                    # No state is chosen yet, so tell the store here whether this read may wait for the writer.
                    set_writer_lost(skips_writer(wanted, known))
                    outcomes["has_times"] = await self._may_have_times(wanted)
                case Missing.ALL_TRANSITIONS if tenant:
                    tenant = await tenants.without_due(tenant)
                case missing:
                    fallback = HeadNeed.FRESH_OR_KNOWN if wanted.bound.outage_s else HeadNeed.FRESH_OR_PEERS
                    try:
                        read = await tenants.refresh([name], HeadNeed.FRESH if missing is Missing.HEAD else fallback)
                    except Unavailable as error:
                        # Don't raise yet: with a token and a schema version, the request can do without a head.
                        # Otherwise the rules raise this error.
                        read = ()
                        outcomes["head_error"] = error.copy()
                    # Without a new head, look the tenant up again: another read may have replaced or dropped it.
                    tenant = read[0] if read else tenants.head(name)
                    is_fresh = bool(read)

    async def _may_have_times(self, wanted: StateRequest) -> bool:
        """Return False only if the store shows that the tenant had no timed relationships at the request's token."""
        try:
            return await self.tenants.has_times(wanted.tenant, decode_snap_token(wanted.snap_token))
        except SnapshotExpired:
            # The token's rows are gone. The request then needs a head, which decides whether to replace the token.
            return True

    def _is_leased(self, tenant: TenantHead, arrived: float | None) -> bool:
        now = self.tenants.now()
        # In an outage, the rules of an outage apply at once, so that no call waits for rows from the writer.
        return not self.tenants.is_writer_lost and lease_covers(tenant, arrived=arrived or now, now=now)

    def _known(self, wanted: StateRequest, tenant: TenantHead | None, is_fresh: bool, is_leased: bool = False) -> Known:
        """Collect what the rules need to know for a request."""
        tenants = self.tenants
        # The usual case. With a fresh head, only forwarded calls depend on the clock, an outage or the replica.
        if is_fresh and wanted.terms is None and not is_leased:
            return Known(tenants.database, tenant, is_fresh)
        is_lost = tenants.is_writer_lost
        age_s = tenant and replica_age_s(wanted, tenant, is_writer_lost=is_lost, is_in_memory=self._is_in_memory)
        earlier = None
        if tenant and age_s:
            earlier = tenants.earlier_reading(tenant, age_s, may_use_memory=wanted.use not in ROW_USES)
        if is_lost and tenant and not earlier:
            earlier = self._before_missing_schema(wanted, tenant)
        # A call that accepts the replica's state keeps its reads there, with or without a lease.
        return Known(tenants.database, tenant, is_fresh, tenants.now(), is_lost, earlier, is_leased and not earlier)

    def _before_missing_schema(self, wanted: StateRequest, tenant: TenantHead) -> HeadReading | None:
        """Return the reading before the latest schema, if the writer was lost before that schema could be fetched."""
        reading = tenant.before_schema
        if reading is None or wanted.schema_version or wanted.use in ROW_USES:
            return None
        if self.tenants.catalog.has(tenant.name, tenant.schema_version, tenant.log):
            return None
        has_former = self.tenants.catalog.has(tenant.name, tenant.former_version, tenant.log)
        limit_s = wanted.bound.limit_s(is_writer_lost=True)
        return reading if has_former and tenant.accepts(reading, limit_s, self.tenants.now()) else None

    def _is_in_memory(self, tenant: TenantHead) -> bool:
        return self.tenants.residency(tenant.name) is Residency.CURRENT

    async def _with_plan(self, wanted: StateRequest, state: State, tenant: TenantHead | None) -> ResolvedRequest:
        plan = await self.tenants.catalog.plan(wanted.tenant, state.schema_version, tenant.log if tenant else None)
        renames = await self.renames_at(wanted.tenant, state, tenant)
        if error := _misfit(wanted, state, plan, renames):
            raise error
        return _fitting(wanted, state, plan, tenant, renames)

    def _count(self, wanted: StateRequest, state: State, tenant: TenantHead | None) -> None:
        """Count a resolved request, record that its tenant is in use, and start applying what it has found due."""
        # Such a request is answered at its token without any head.
        if tenant is None or (state.database is None and state.age_s is None):
            return
        self.requests += 1
        tenant.used_at = tenant.reading.read_at
        if state.snapshot.time:
            self.tenants.apply_due_soon(tenant)
        if wanted.bound != EXACT:
            tenant.serves_stale = True
            # The head of such a call may be old, so the time of its read is not the time of use.
            tenant.used_at = self.tenants.now()
            if state.age_s is not None:
                usual_s = wanted.bound.usual_s
                if usual_s > 0 and state.age_s <= usual_s:
                    self.reused += 1
                else:
                    self.reused_in_outage += 1


def latest_version(tenant: str, head: Head | TenantHead) -> str:
    """Return the tenant's latest schema version.

    Raises NotFound (SCHEMA_NOT_FOUND) if it never wrote one.
    """
    if not head.schema_version:
        raise no_schema(tenant)
    return head.schema_version


def _misfit(wanted: StateRequest, state: State, plan: Plan, renames: RenameLog) -> AuthzError | None:
    """Return why a rename keeps a plan from being used at a state; None if nothing does."""
    # A retired version may still fit an old token. But the application that pins it must learn that it is outdated.
    is_pinned = wanted.schema_version and wanted.use is not TokenUse.PAST
    retirement = renames.retirement(plan.schema, plan.era) if is_pinned else None
    return retirement or renames.misfit(plan.schema, plan.era, state.snapshot)


def _fitting(
    wanted: StateRequest, state: State, plan: Plan, tenant: TenantHead | None, renames: RenameLog
) -> ResolvedRequest:
    return ResolvedRequest(state, plan, tenant, renames.at(state.snapshot) if wanted.use is TokenUse.PAST else renames)


def _has_waited(tenant: TenantHead | None, arrived: float | None) -> bool:
    """Return whether a call's batch has waited for the tenant's head."""
    return tenant is not None and arrived is not None and tenant.awaited_at >= arrived
