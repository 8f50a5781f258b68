"""The stages of the pipeline on the node that answers a check: cache, single flight, evaluation."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from functools import partial
from time import monotonic

import structlog

from ringward.cluster.invoker.cache import AnswerCache, CacheKey, cache_key, question_key, scope_of
from ringward.cluster.invoker.head_tracker import UnreadGap
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.index.reader import IndexReader
from ringward.cluster.invoker.results import Checked, Checker, CheckResults, Pending, completed
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest
from ringward.engine.check.check import CheckRun, answer_of
from ringward.engine.check.reads import Tally
from ringward.engine.decisions import Decision
from ringward.engine.records import EntityKey
from ringward.model.check import NO_CONTEXT, CheckRequest, Context
from ringward.model.current_call import wants_reasons
from ringward.model.errors import AuthzError
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.schema.warnings import context_warnings
from ringward.storage.reads import EntityRead, Facts
from ringward.storage.versions import IndexedStore
from ringward.telemetry.histogram import Histogram
from ringward.telemetry.spans import current_span, set_attribute

log = structlog.get_logger(__name__)

GAP_WAIT_S = 0.05
"""For so long after a gap was noticed, checks wait for the index instead of reading the store.

A batch of an import is read within that time. Without the wait, the checks that read the store would take the time that
reading the gap needs, and at a high rate the index would never catch up.
"""

CACHE = "ringward.cache"
"""The attribute of a traced check that says where its answer came from: hit, near, miss, joined."""

_WARNING_INTERVAL_S = 60
_FEW = (0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 50)
_MANY = (0, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 5_000, 20_000, 100_000)


class CachingChecker:
    """Answers questions from the cache, passes the others on, and caches their decisions."""

    def __init__(self, cache: AnswerCache, following: Checker) -> None:
        self._cache = cache
        self._following = following

    def check(self, request: CheckRequest, at: ResolvedRequest) -> Checked:
        """See ``Checker``."""
        cache, scope = self._cache, _scope_of(request, at)
        found: list[Decision | None] = []
        keys, missing = [], []
        for question in request.questions:
            key = question_key(scope, question)
            decision = cache.find(cache.answers, key, at, question.subject, request.depth)
            found.append(decision)
            if decision is None:
                keys.append(key)
                missing.append(question)
        if (span := current_span()) is not None:
            if len(found) == 1:
                span.set_attribute(CACHE, "miss" if missing else "hit")
            else:
                span.set_attribute("ringward.cache.hits", len(found) - len(missing))
        if not missing:
            return _results(tuple(filter(None, found)), at, None, (True,) * len(found))
        rest = self._following.check(request if len(missing) == len(found) else request.with_questions(*missing), at)
        if isinstance(rest, CheckResults):
            return self._keep(rest, keys, found, at)
        return Pending(partial(self._keep_later, rest, keys, found, at))

    async def _keep_later(
        self,
        rest: Pending[CheckResults],
        keys: Sequence[CacheKey],
        found: Sequence[Decision | None],
        at: ResolvedRequest,
    ) -> CheckResults:
        return self._keep(await rest, keys, found, at)

    def _keep(
        self, rest: CheckResults, keys: Sequence[CacheKey], found: Sequence[Decision | None], at: ResolvedRequest
    ) -> CheckResults:
        """Cache the new decisions, and merge them with the cached ones."""
        for number, decision in enumerate(rest.decisions):
            if isinstance(decision, Decision):
                self._cache.keep(self._cache.answers, keys[number], at, decision)
        if len(keys) == len(found):
            return rest
        new = iter(rest.decisions)
        return _results([one or next(new) for one in found], at, rest.tally, [one is not None for one in found])


class SingleFlightChecker:
    """Lets equal requests that have to wait share one evaluation."""

    def __init__(self, following: Checker) -> None:
        self.flights: SingleFlight[Hashable, CheckResults] = SingleFlight()
        self._following = following

    def check(self, request: CheckRequest, at: ResolvedRequest) -> Checked:
        """See ``Checker``."""
        results = self._following.check(request, at)
        if isinstance(results, CheckResults):
            self.flights.flown += 1
            return results
        return results if at.tenant is None else Pending(partial(self._join, request, at, results))

    async def _join(self, request: CheckRequest, at: ResolvedRequest, rest: Pending[CheckResults]) -> CheckResults:
        questions = tuple(map(partial(question_key, _scope_of(request, at)), request.questions))
        key = (questions, request.depth, at.tenant, at.snapshot, wants_reasons(), at.state.is_writer_lost)
        if key in self.flights:
            set_attribute(CACHE, "joined")
        return (await self.flights.join(key, rest.here))._replace(state=at.state)  # with this call's age and token


class EvaluatingChecker:
    """Has the engine decompose checks into sub-checks. rounds, reads, entities_read: the cost of evaluations."""

    def __init__(self, store: IndexedStore, indexes: Indexes, cache: AnswerCache) -> None:
        self.rounds = Histogram(_FEW)
        self.reads = Histogram(_FEW)
        self.entities_read = Histogram(_MANY)
        self.store = store
        self._indexes = indexes
        self._cache = cache
        self._next_warning_at = 0.0

    def memory(self, at: ResolvedRequest, scope: str) -> RequestMemory:
        """The facts and sub-checks for one request. scope: see ``cache.scope_of``."""
        return RequestMemory(self.store, self._indexes, at, self._cache, scope)

    def check(self, request: CheckRequest, at: ResolvedRequest) -> Checked:
        """See ``Checker``."""
        if at.tenant and (gap := at.tenant.last_gap) and gap.left_s(GAP_WAIT_S) and self._indexes.is_behind(at.tenant):
            return Pending(partial(self._after_gap, gap, request, at))
        return self._evaluate(request, at)

    async def _after_gap(self, gap: UnreadGap, request: CheckRequest, at: ResolvedRequest) -> CheckResults:
        await gap.wait(GAP_WAIT_S)
        await give_way()  # all that have waited go on at once
        return await completed(self._evaluate(request, at))

    def _evaluate(self, request: CheckRequest, at: ResolvedRequest) -> Checked:
        if request.context is not NO_CONTEXT:
            self.warn_of_ignored_facts(request.tenant, request.context, at)
        memory = self.memory(at, _scope_of(request, at))
        run = CheckRun(memory, at.plan, at.snapshot, request, memory, wants_reasons=wants_reasons())
        decisions = run.start(at.max_steps)
        if decisions is None:
            return Pending(partial(self._finish, run, at))
        self._count(run.tally)
        return _results(decisions, at, run.tally)

    async def _finish(self, run: CheckRun, at: ResolvedRequest) -> CheckResults:
        try:
            return _results(await run.finish(), at, run.tally)
        finally:
            self._count(run.tally)

    def warn_of_ignored_facts(self, tenant: str, context: Context, at: ResolvedRequest) -> None:
        """Log a contextual fact that is outside the schema, at most once a minute."""
        warning = next(context_warnings(at.plan.schema, context), None)
        if warning and monotonic() >= self._next_warning_at:
            self._next_warning_at = monotonic() + _WARNING_INTERVAL_S
            log.warning("the context of a request does not fit the schema", tenant=tenant, reason=warning[:300])

    def _count(self, tally: Tally) -> None:
        self.rounds.observe(tally.rounds)
        self.reads.observe(tally.reads)
        self.entities_read.observe(tally.entities_read)


class RequestMemory(IndexReader):
    """Implements ``engine.decisions.CheckMemory`` with the index and the cache."""

    __slots__ = ("_cache", "_scope")

    def __init__(
        self, store: IndexedStore, indexes: Indexes, at: ResolvedRequest, cache: AnswerCache, scope: str
    ) -> None:
        IndexReader.__init__(self, store, indexes, at)
        self._cache = cache
        self._scope = scope

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See ``GraphReader``."""
        self._at.has_read = True
        return await super().read(tenant, snapshot, reads)

    def find(self, subject: SubjectRef, entity: EntityKey, name: str) -> Decision | None:
        """See ``CheckMemory``."""
        cache = self._cache
        return cache.find(cache.sub_checks, cache_key(self._scope, subject, entity, name), self._at, subject)

    def keep(self, subject: SubjectRef, entity: EntityKey, name: str, decision: Decision) -> None:
        """See ``CheckMemory``."""
        self._cache.keep(self._cache.sub_checks, cache_key(self._scope, subject, entity, name), self._at, decision)


def _scope_of(request: CheckRequest, at: ResolvedRequest) -> str:
    if not at.scope:
        at.scope = scope_of(
            request.tenant, at, "" if request.context is NO_CONTEXT else at.plan.context_digest(request)
        )
    return at.scope


def _results(
    decisions: Sequence[Decision | AuthzError], at: ResolvedRequest, tally: Tally | None, cached: Sequence[bool] = ()
) -> CheckResults:
    reasons = [one.reason if isinstance(one, Decision) else None for one in decisions] if wants_reasons() else ()
    answers = tuple(map(answer_of, decisions))
    return CheckResults(answers, at.state, reasons, cached, tally, decisions)
