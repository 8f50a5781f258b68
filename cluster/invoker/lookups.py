"""Answers requests other than checks, each at a resolved state: lookups, list filters, expansions and grants."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from ringward.cluster.invoker.cache import AnswerCache, scope_of
from ringward.cluster.invoker.evaluator import Evaluator, RequestMemory
from ringward.cluster.invoker.fitted_requests import RequestFitter
from ringward.cluster.invoker.grant_pages import GrantPage, GrantPages, TakeGrants
from ringward.cluster.invoker.lookup_cache import LookupCache
from ringward.cluster.invoker.routing.router import RoutedRequest, Router
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import Tenants
from ringward.engine.expand import expand
from ringward.engine.grants.listing import list_grants
from ringward.engine.grants.rows import ScheduleReads
from ringward.engine.grants.values import GrantsRequest
from ringward.engine.lookup.columns import ColumnCandidates
from ringward.engine.lookup.entities import admit_scope, lookup_entities
from ringward.engine.lookup.filters import filter_of
from ringward.engine.lookup.subjects import SubjectList, lookup_subject_list, lookup_subjects
from ringward.model.conditions import Condition
from ringward.model.expand import ExpandRequest, Expansion
from ringward.model.lookup import EntitiesRequest, FilterRequest, SubjectsRequest, TraversalLimits
from ringward.model.snapshot import encode_snap_token
from ringward.schema.admission import admit_subject_type


@dataclass(frozen=True, slots=True)
class Lookup:
    """A stream of ids, with the snapshot and schema version at which they are found.

    Close ``ids`` to stop early.
    """

    snap_token: str
    schema_version: str
    ids: AsyncGenerator[str]


class ListFilter(NamedTuple):
    """A condition on rows, with the snapshot and schema version at which it was computed."""

    snap_token: str
    schema_version: str
    condition: Condition


class Lookups:
    """Evaluates lookups, list filters and expansions on this node.

    Run its methods through ``SnapshotResolver.answer``, which supplies their state.
    """

    def __init__(
        self,
        tenants: Tenants,
        evaluator: Evaluator,
        cache: AnswerCache,
        *,
        router: Router | None,
        fitter: RequestFitter,
        limits: TraversalLimits,
    ) -> None:
        self._limits = limits
        self._fitter = fitter
        self._tenants = tenants
        self._evaluator = evaluator
        self._cache = cache
        self._mark = tenants.database.mark
        self._router = router

    async def expand(self, request: ExpandRequest, at: ResolvedRequest) -> Expansion:
        """Return the tree of a permission.

        Raises as ``engine.expand``.
        """
        request = await self._fitter.fit(request, at)
        reader = self.memory(at, request).reader
        return await expand(reader, at.plan.schema, at.snapshot, request, max_size=self._limits.tree_size)

    async def grants(
        self, request: GrantsRequest, at: ResolvedRequest, *, size: int, take: TakeGrants, schedule: ScheduleReads
    ) -> GrantPage:
        """Pass the next grants of a permission to ``take``, at most ``size``.

        Raises as ``list_grants`` and ``GrantPages.page``.
        """
        request = await self._fitter.fit(request, at)
        memory = self.memory(at, request)
        # The head knows only whether there are times now. A token's snapshot may have others.
        has_times = at.tenant is None or at.tenant.has_times or at.state.is_at_token
        times = schedule if has_times else None
        find = partial(list_grants, memory.reader, at.plan, at.snapshot, request, schedule=times, memory=memory)
        return await GrantPages(self._cache, request, at).page(find, size, take)

    async def entities(self, request: EntitiesRequest, at: ResolvedRequest, *, about: int) -> Lookup:
        """Start a lookup of entities.

        Raises NotFound for a type of subjects that the schema lacks: no ban applies to such a subject, so a misspelt
        type would list every public entity. Also raises as ``admit_scope``. Iterating over the ids raises as
        ``engine.lookup.entities``.

        Args:
            about: How many ids the caller expects to take.
        """
        request = await self._fitter.fit(request, at)
        admit_subject_type(at.plan.schema, request.subject.type, request.subject.relation)
        if request.scope:
            await admit_scope(at.plan, request)
        memory = self.memory(at, request)
        cache = self._lookup_cache(at, request)
        ids = lookup_entities(memory.reader, at.plan, at.snapshot, request, about=about, memory=memory, cache=cache)
        return self._lookup(at, ids)

    async def filter(self, request: FilterRequest, at: ResolvedRequest) -> ListFilter:
        """Return the condition of a list filter.

        The state must be a head, since the caller filters its newest rows. Raises as ``filter_of``, and NotFound for a
        type of subjects that the schema lacks.
        """
        request = await self._fitter.fit(request, at)
        admit_subject_type(at.plan.schema, request.subject.type, request.subject.relation)
        memory = self.memory(at, request)
        assert at.tenant is not None, "a filter is made at a head"
        candidates = ColumnCandidates(
            at.tenant.columns,
            store=self._tenants.store,
            read_removals=self._tenants.read_removals,
            tenant=request.tenant,
            snapshot=at.snapshot,
            can_scan=not at.state.is_writer_lost,
            renames=at.renames,
        )
        condition = await filter_of(
            memory.reader, at.plan, at.snapshot, request, candidates=candidates, memory=memory, names=at.translation()
        )
        return ListFilter(encode_snap_token(at.snapshot, self._mark), at.state.schema_version, condition)

    async def subjects(self, request: SubjectsRequest, at: ResolvedRequest, *, about: int) -> Lookup:
        """Start a lookup of subjects, with the arguments of ``entities``.

        Iterating over its ids raises as ``engine.lookup.subjects``.
        """
        request = await self._fitter.fit(request, at)
        memory = self.memory(at, request)
        cache = self._lookup_cache(at, request)
        ids = lookup_subjects(
            memory.reader,
            at.plan,
            at.snapshot,
            request,
            about=about,
            memory=memory,
            cache=cache,
            max_visits=self._limits.visits,
        )
        return self._lookup(at, ids)

    async def subject_list(
        self, request: SubjectsRequest, at: ResolvedRequest, *, about: int
    ) -> tuple[SubjectList, Lookup]:
        """Return the list of the allowed subjects or of the exceptions, and the lookup of its ids.

        Raises as ``subjects``, and NotFound for a type of subjects that the schema lacks.
        """
        request = await self._fitter.fit(request, at)
        admit_subject_type(at.plan.schema, request.subject_type, request.subject_relation)
        memory = self.memory(at, request)
        cache = self._lookup_cache(at, request)
        found = await lookup_subject_list(
            memory.reader,
            at.plan,
            at.snapshot,
            request,
            about=about,
            memory=memory,
            cache=cache,
            max_visits=self._limits.visits,
        )
        return found, self._lookup(at, found.ids)

    def memory(self, at: ResolvedRequest, request: RoutedRequest) -> RequestMemory:
        """Return the source of facts and cached sub-checks for evaluating a request on this node."""
        if self._router is not None:
            self._router.placement.count_unrouted(request.tenant)
        return self._evaluator.memory(at, scope_of(request.tenant, at, request.context.digest))

    def _lookup_cache(self, at: ResolvedRequest, request: EntitiesRequest | SubjectsRequest) -> LookupCache | None:
        """Return the cache for a lookup; None if no head confirms the snapshot.

        Only the store knows whether such a snapshot has expired.
        """
        return None if at.tenant is None else LookupCache(self._cache, request, at, at.tenant.log)

    def _lookup(self, at: ResolvedRequest, ids: AsyncGenerator[str]) -> Lookup:
        return Lookup(encode_snap_token(at.snapshot, self._mark), at.state.schema_version, ids)
