"""Answers all requests about permissions: checks, lists of permissions, lookups and expansions.

Every check takes one path: state (``snapshot_resolver.py``), owner (``routed_checker.py``), then cache, single flight
and evaluation (``stages.py``). A transport calls ``refresh`` once for the calls that have arrived, then ``submit`` for
each. The other requests are work for ``SnapshotResolver.answer``.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from ringward.cluster.invoker.cache import AnswerCache, scope_of
from ringward.cluster.invoker.lookup_cache import LookupCache
from ringward.cluster.invoker.results import Checked, Checker, CheckResults, Pending, completed
from ringward.cluster.invoker.routed_checker import RoutedChecker
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest, SnapshotResolver
from ringward.cluster.invoker.stages import EvaluatingChecker, RequestMemory
from ringward.cluster.invoker.state import PeerTerms, StateRequest
from ringward.engine.expand import expand
from ringward.engine.lookup.columns import ColumnCandidates
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.lookup.filters import filter_of
from ringward.engine.lookup.subjects import SubjectList, lookup_subject_list, lookup_subjects
from ringward.model.check import CheckRequest, Context, PermissionsRequest, Question
from ringward.model.conditions import Condition
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.expand import ExpandRequest, Expansion
from ringward.model.lookup import EntitiesRequest, FilterRequest, SubjectsRequest
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.model.turns import as_check

Request = CheckRequest | PermissionsRequest | ExpandRequest | EntitiesRequest | SubjectsRequest


@dataclass(frozen=True, slots=True)
class Lookup:
    """Ids as they are found, and the snapshot and schema they are found at. Close ``ids`` to stop early."""

    snap_token: str
    schema_version: str
    ids: AsyncGenerator[str]


class ListFilter(NamedTuple):
    """A condition on rows, and the snapshot and schema it is found at."""

    snap_token: str
    schema_version: str
    condition: Condition


class Invoker:
    """Answers requests. local: the stages on this node. router: the stage before them, in a cluster.

    now: the clock by which ``submit`` takes the arrival of calls.
    """

    def __init__(
        self,
        resolver: SnapshotResolver,
        local: Checker,
        evaluator: EvaluatingChecker,
        cache: AnswerCache,
        router: RoutedChecker | None = None,
    ) -> None:
        self.resolver = resolver
        self.now, self.writing, self.forget = resolver.heads.now, resolver.heads.writing, resolver.catalog.forget
        self.refresh, self.plan, self.plan_for_write = resolver.refresh, resolver.plan, resolver.plan_for_write
        self._heads = resolver.heads
        self._local = local
        self._evaluator = evaluator
        self._cache = cache
        self._router = router

    def submit(
        self,
        request: CheckRequest,
        arrived: float | None,
        bound: StalenessBound = EXACT,
        terms: PeerTerms | None = None,
    ) -> Checked:
        """One answer per question, in order, all at one state. Raises as ``choose_state`` and ``CheckRun.finish``."""
        wanted = StateRequest(request.tenant, request.snap_token, request.schema_version, bound, terms)
        router, at = self._router, self.resolver.resolve_now(wanted, arrived)
        if at is not None:
            results = self._local.check(request, at) if router is None else router.check(request, wanted, at)
            if isinstance(results, Pending):
                results.here = partial(self._finish, request, wanted, arrived, router, (at, results.here))
            return results
        if router is not None and self._heads.outage.is_lost:
            return router.check_without_head(request, wanted, Pending(partial(self._finish, request, wanted, arrived)))
        return Pending(partial(self._finish, request, wanted, arrived, router))

    async def check(self, request: CheckRequest, bound: StalenessBound = EXACT) -> CheckResults:
        """As ``submit``, for a call that is in no batch."""
        return await completed(self.submit(request, self.now(), bound))

    async def _finish(
        self,
        request: CheckRequest,
        wanted: StateRequest,
        arrived: float | None,
        router: RoutedChecker | None = None,
        begun: tuple[ResolvedRequest, Callable[[], Awaitable[CheckResults]]] | None = None,
    ) -> CheckResults:
        """begun: the first attempt and its rest; later attempts start again."""

        def attempt(at: ResolvedRequest) -> Awaitable[CheckResults]:
            if begun and at is begun[0]:
                return begun[1]()
            return completed(self._local.check(request, at) if router is None else router.check(request, wanted, at))

        with as_check(request.tenant):
            return await self.resolver.answer(wanted, attempt, arrived=arrived, first=begun[0] if begun else None)

    def revision(self, tenant: str, arrived: float) -> object | None:
        """An object that is replaced whenever an answer may change; None if no head was read after ``arrived``."""
        known = self._heads.known(tenant)
        if known is None or known.reading.read_at <= arrived or known.is_due:
            return None
        known.used_at = arrived
        return known.revision

    def count_replayed(self, requests: Sequence[CheckRequest]) -> None:
        """Count requests whose responses were sent again for an unchanged ``revision``."""
        self.resolver.requests += len(requests)
        questions = sum([len(request.questions) for request in requests])
        self._cache.answers.asked += questions
        self._cache.answers.given += questions
        if self._router is not None:
            for request in requests:
                self._router.count_replayed(request)

    async def permissions(
        self, request: PermissionsRequest, wanted: StateRequest, at: ResolvedRequest
    ) -> tuple[CheckRequest, CheckResults]:
        """The checks of each permission, then each relation if wanted, in order of declaration; and their results.

        The contract counts the questions themselves as no level of depth. Raises NotFound for an unknown type.
        """
        definition = at.plan.schema.definition(request.entity.type)
        names = (*definition.permissions, *(definition.relations if request.with_relations else ()))
        questions = tuple(Question(request.entity, name, request.subject) for name in names)
        together = CheckRequest(request.tenant, questions, request.depth + 1, context=request.context)
        here = partial(self._local.check, together, at)
        if self._router and questions and (holder := self.holder_of(request.tenant, request.subject, request.context)):
            sent = replace(together, snap_token=request.snap_token, schema_version=request.schema_version)
            results = await self._router.forward(holder, sent, wanted, at.state, here)
            if results.state.schema_version == at.state.schema_version:  # in an outage the holder may know another
                return together, results
        self._count_unrouted(request.tenant)
        return together, await completed(here())

    def holder_of(self, tenant: str, about: SubjectRef | EntityRef, context: Context) -> str | None:
        """See ``RoutedChecker.holder_of``."""
        return self._router.holder_of(tenant, about, context) if self._router else None

    async def expand(self, request: ExpandRequest, at: ResolvedRequest) -> Expansion:
        """The tree of a permission. Raises as ``engine.expand``."""
        return await expand(self.memory(at, request), at.plan.schema, at.snapshot, request)

    def entities(self, request: EntitiesRequest, at: ResolvedRequest, *, about: int) -> Lookup:
        """Ids of entities. about: how many the caller expects to take. They raise as ``engine.lookup.entities``."""
        memory, cache = self.memory(at, request), self._lookup_cache(at, request)
        ids = lookup_entities(memory, at.plan, at.snapshot, request, about=about, memory=memory, cache=cache)
        return self._lookup(at, ids)

    async def filter(self, request: FilterRequest, at: ResolvedRequest) -> ListFilter:
        """The condition at a head, since the caller's rows are the newest. Raises as ``filter_of``."""
        memory = self.memory(at, request)
        assert at.tenant is not None, "a filter is made at a head"
        known = ColumnCandidates(
            at.tenant.columns, store=self._evaluator.store, tenant=request.tenant, snapshot=at.snapshot
        )
        condition = await filter_of(memory, at.plan, at.snapshot, request, candidates=known, memory=memory)
        return ListFilter(encode_snap_token(at.snapshot, self._heads.database.mark), at.state.schema_version, condition)

    def subjects(self, request: SubjectsRequest, at: ResolvedRequest, *, about: int) -> Lookup:
        """Ids of subjects, as in ``entities``. They raise as ``engine.lookup.subjects``."""
        memory, cache = self.memory(at, request), self._lookup_cache(at, request)
        ids = lookup_subjects(memory, at.plan, at.snapshot, request, about=about, memory=memory, cache=cache)
        return self._lookup(at, ids)

    async def subject_list(
        self, request: SubjectsRequest, at: ResolvedRequest, *, about: int
    ) -> tuple[SubjectList, Lookup]:
        """The allowed subjects or the exceptions, and the lookup of their ids. Raises as ``subjects``."""
        memory, cache = self.memory(at, request), self._lookup_cache(at, request)
        found = await lookup_subject_list(
            memory, at.plan, at.snapshot, request, about=about, memory=memory, cache=cache
        )
        return found, self._lookup(at, found.ids)

    def memory(self, at: ResolvedRequest, request: Request) -> RequestMemory:
        """The facts and cached sub-checks for evaluating a request on this node."""
        self._count_unrouted(request.tenant)
        self._evaluator.warn_of_ignored_facts(request.tenant, request.context, at)
        return self._evaluator.memory(at, scope_of(request.tenant, at, request.context.digest))

    def _count_unrouted(self, tenant: str) -> None:
        if self._router is not None:
            self._router.placement.count_unrouted(tenant)

    def _lookup_cache(self, at: ResolvedRequest, request: EntitiesRequest | SubjectsRequest) -> LookupCache | None:
        """None if no head confirms the snapshot: only the store knows whether it has expired."""
        return None if at.tenant is None else LookupCache(self._cache, request, at, at.tenant.log)

    def _lookup(self, at: ResolvedRequest, ids: AsyncGenerator[str]) -> Lookup:
        return Lookup(encode_snap_token(at.snapshot, self._heads.database.mark), at.state.schema_version, ids)
