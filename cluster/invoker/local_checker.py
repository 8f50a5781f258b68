"""Answers checks on this node: resolves the snapshot, looks in the cache, joins an equal check, or evaluates."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from time import perf_counter
from typing import NamedTuple

from ringward.cluster.invoker.cache import AnswerCache, CacheCounts, CacheEntry, CacheKey, cache_key
from ringward.cluster.invoker.check_ahead import CheckAhead
from ringward.cluster.invoker.entity_cache import CachedFactReader, EntityCache
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.link_cache import LinkCache
from ringward.cluster.invoker.results import CheckResults, KeptAnswer
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest, SnapshotResolver
from ringward.cluster.invoker.sub_checks import RequestMemory, SubCheckRegistry
from ringward.engine.check.check import FactReader, check
from ringward.engine.check.walk import Tallies, Tally
from ringward.engine.decisions import DecisionCache, FactsAtHand, Reason
from ringward.engine.lookup.bulk_check import MANY, check_many
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest, Context, Question, Verdict
from ringward.model.current_call import StalenessBound, wants_reasons
from ringward.model.errors import InvalidRequest, NotFound
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Head
from ringward.storage.reads import NearReader, SnapshotReader
from ringward.telemetry.spans import current_span, set_attribute

CACHE = "ringward.cache"
"""The attribute of a traced check that says where its answer came from: hit, near, miss, joined."""


_CACHED = (True,)


class LocalChecker:
    """Fulfils ``OwnChecker`` with the store, the engine and a cache. Used from one event loop.

    links: where entities lead, for stores that are a round trip away. entities: gives facts without waiting.
    reads_show_heads: True if what is read confirms the heads of ``heads``. tallies: what evaluations have cost.
    flights: the questions being evaluated; sub_checks: what is being evaluated on the way to them.
    """

    def __init__(
        self,
        reader: SnapshotReader,
        heads: HeadTracker,
        resolver: SnapshotResolver,
        cache: AnswerCache,
        links: LinkCache | None = None,
        *,
        entities: EntityCache | NearReader | None = None,
        reads_show_heads: bool = False,
    ) -> None:
        self._reads_show_heads = reads_show_heads
        self._reader = reader
        self._heads = heads
        self._resolver = resolver
        self._cache = cache
        self._links = links
        self.ahead: CheckAhead | None = None
        self._entities = entities if isinstance(entities, EntityCache) else None
        self._near = None if isinstance(entities, EntityCache) else entities
        self.tallies = Tallies()
        self.flights: SingleFlight[_Flight, _Evaluated] = SingleFlight()
        self.sub_checks = SubCheckRegistry()

    @property
    def cached(self) -> CacheCounts:
        """The figures of the cache at this moment."""
        return self._cache.counts

    async def answer(self, request: CheckRequest, *, wants_validity: bool = False) -> CheckResults:
        """See OwnChecker. Raises as ``SnapshotResolver.resolve`` and ``engine.check.check``."""
        if self._reads_show_heads:
            results = await self._answer_at_known_head(request, wants_validity=wants_validity)
            if results is not None:
                return results
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        return await self.answer_at(resolved, request, wants_validity=wants_validity)

    async def _answer_at_known_head(self, request: CheckRequest, *, wants_validity: bool) -> CheckResults | None:
        """Evaluate at the head known already, while the reads of the evaluation show whether it is still the newest.

        If it is, the answer is exact, and no head had to be read for it. If not, the newest head is read, at which the
        answer holds too unless something it depends on was changed. None for what is cached, or can't be done this way.
        """
        if len(request.questions) != 1:
            return None
        asked_at = self._heads.now()
        known = await self._resolver.resolve_at_known_head(request)
        if known is None:
            return None
        log = known.invalidations
        assert log is not None, "a known head has a log"
        (key,) = _keys_of(request, known.schema_version)
        if self._cache.has(key):
            return None
        try:
            results = await self.answer_at(known, request, wants_validity=wants_validity)
        except (InvalidRequest, NotFound):  # behind the horizon, or of a database that was replaced
            return None
        if log.read_at >= asked_at and log.head == Head(known.snapshot, known.schema_version):
            return results
        resolved = await self._resolver.resolve(request.tenant, "", request.schema_version)
        entry = self._cache.look_at(key) if resolved.schema_version == known.schema_version else None
        if entry is None or entry.invalidations is not resolved.invalidations or not entry.holds_at(resolved.snapshot):
            return await self.answer_at(resolved, request, wants_validity=wants_validity)
        return results._replace(
            answers=(entry.answer,),
            snapshot=resolved.snapshot,
            validity=entry.validity() if wants_validity else None,
            reasons=(entry.reason,),
        )

    async def answer_at(
        self, resolved: ResolvedRequest, request: CheckRequest, *, wants_validity: bool = False
    ) -> CheckResults:
        """Answer at a resolved snapshot and version, whatever the request names. Raises as ``engine.check.check``."""
        snapshot, log = resolved.snapshot, resolved.invalidations
        if log is None:
            answers, tally = await self._evaluate(resolved, request)
            return CheckResults(answers, snapshot, resolved.schema_version, tally=tally)
        keys = _keys_of(request, resolved.schema_version)
        if len(keys) != 1:
            return await self._answer_several(resolved, log, request, keys)
        (key,) = keys
        entry = self._find(key, request.depth, snapshot, log)
        if (span := current_span()) is not None:
            span.set_attribute(CACHE, "miss" if entry is None else "hit")
        if entry is not None:
            validity = entry.validity() if wants_validity else None
            return CheckResults((entry.answer,), snapshot, resolved.schema_version, validity, (entry.reason,), _CACHED)
        flight = _Flight(key, request.depth, snapshot, log, wants_reasons())
        if flight in self.flights:
            set_attribute(CACHE, "joined")
        found = await self.flights.join(flight, partial(self._evaluate_one, resolved, log, request, key))
        validity = found.entry.validity() if wants_validity and found.entry else None
        reasons = (found.entry.reason,) if found.entry else ()
        return CheckResults((found.answer,), snapshot, resolved.schema_version, validity, reasons, tally=found.tally)

    def find_cached(self, request: CheckRequest, invalidations: InvalidationLog) -> CheckResults | None:
        """The cached answer to a single question at the head of the log, without awaiting; None if there is none.

        None also for what needs more than the cache: several questions, a snap token, a tenant without a schema.
        """
        head = invalidations.head
        version = request.schema_version or head.schema_version
        if len(request.questions) != 1 or request.snap_token or not version:
            return None
        (key,) = _keys_of(request, version)
        entry = self._cache.find(key, request.depth, head.snapshot, invalidations)
        if entry is None or (entry.reason is None and self._cache.keeps_reasons):
            return None
        return CheckResults((entry.answer,), head.snapshot, version, None, (entry.reason,), _CACHED)

    def look_at(self, key: CacheKey, depth: int, invalidations: InvalidationLog) -> CheckAnswer | None:
        """The cached answer if it holds at the head of the tenant's log; this counts as no use."""
        entry = self._cache.look_at(key)
        if entry is None or entry.invalidations is not invalidations or entry.levels > depth or not entry.holds_now():
            return None
        return entry.answer

    def mark_of(self, request: CheckRequest, invalidations: InvalidationLog) -> GivenCheck:
        """What ``count_given`` needs to know of a request that ``find_cached`` has answered."""
        (key,) = _keys_of(request, request.schema_version or invalidations.head.schema_version)
        return GivenCheck(key, request)

    def count_given(self, checks: Sequence[GivenCheck]) -> None:
        """Count cached answers that were given again, at the same head, without looking for them."""
        self._cache.count_given([check.key for check in checks])

    async def recall(self, request: CheckRequest) -> CheckResults | None:
        """The answer to a single question if the cache has it. Raises as ``SnapshotResolver.resolve``."""
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        if resolved.invalidations is None:
            return None
        (key,) = _keys_of(request, resolved.schema_version)
        entry = self._find(key, request.depth, resolved.snapshot, resolved.invalidations)
        if entry is None:
            return None
        return CheckResults((entry.answer,), resolved.snapshot, resolved.schema_version, None, (entry.reason,), _CACHED)

    async def adopt(self, request: CheckRequest, results: CheckResults) -> None:
        """Keep another node's answer to a single question. Raises as ``HeadTracker.latest``."""
        validity = results.validity
        assert validity, "an answer without validity can't be kept"
        log = await self._heads.latest(request.tenant)
        (key,) = _keys_of(request, results.schema_version)
        self._cache.adopt(KeptAnswer(key, request.depth, results.answers[0], validity), log, results.reason())

    def adopt_ahead(self, request: CheckRequest, results: CheckResults) -> None:
        """Keep the answers that another node sent ahead, if a head of the tenant is known. None is read for that."""
        if self.ahead is not None and (log := self._heads.known(request.tenant)) is not None:
            self.ahead.adopt(request, results, log)

    def may_recall(self, request: CheckRequest, schema_version: str) -> bool:
        """True if the cache has anything for a single question under a schema version."""
        return self._cache.has(_keys_of(request, schema_version)[0])

    def memory_of(self, resolved: ResolvedRequest, tenant: str, context: Context) -> DecisionCache | None:
        """What an evaluation may use of others; None if the snapshot may be of another history."""
        if resolved.invalidations is None:
            return None
        memory = RequestMemory(
            self._cache,
            self.sub_checks,
            None if self._links is None else self._links.of_tenant(tenant),
            scope=(tenant, resolved.schema_version, context.digest),
            snapshot=resolved.snapshot,
            invalidations=resolved.invalidations,
        )
        memory.at_hand = self._at_hand(resolved, resolved.invalidations, tenant)
        return memory

    def _at_hand(self, resolved: ResolvedRequest, log: InvalidationLog, tenant: str) -> FactsAtHand | None:
        if self._entities is not None:
            return partial(CachedFactReader(self._entities, self._reader, log).at_hand, tenant, resolved.snapshot)
        return None if self._near is None else partial(self._near.read_now, tenant, resolved.snapshot)

    def _find(self, key: CacheKey, depth: int, snapshot: Snapshot, log: InvalidationLog) -> CacheEntry | None:
        """The cached answer; None also for one without its reason if that is wanted, since it has to be found anew."""
        entry = self._cache.find(key, depth, snapshot, log)
        if entry is not None and entry.reason is None and (self._cache.keeps_reasons or wants_reasons()):
            return None
        return entry

    async def _evaluate_one(
        self, resolved: ResolvedRequest, log: InvalidationLog, request: CheckRequest, key: CacheKey
    ) -> _Evaluated:
        began_s = perf_counter()
        tally = Tally()
        expected = "" if self.ahead is None else await self.ahead.prepare(resolved, request, tally)
        (answer,), tally = await self._evaluate(resolved, request, tally)
        if self.ahead is not None and (at_hand := self._at_hand(resolved, log, request.tenant)) is not None:
            self.ahead.note(request, expected, resolved.plan, at_hand, began_s)
        return _Evaluated(answer, self._promoted(key, answer, resolved.snapshot, log), tally)

    async def _answer_several(
        self, resolved: ResolvedRequest, log: InvalidationLog, request: CheckRequest, keys: Sequence[CacheKey]
    ) -> CheckResults:
        """Questions asked together: those that are not cached are evaluated together."""
        found: dict[CacheKey, CheckAnswer] = {}
        reasons: dict[CacheKey, Reason | None] = {}
        missing: dict[CacheKey, Question] = {}
        tally = None
        for key, question in zip(keys, request.questions, strict=True):
            entry = self._find(key, request.depth, resolved.snapshot, log)
            if entry is None:
                missing[key] = question
            else:
                found[key], reasons[key] = entry.answer, entry.reason
        set_attribute("ringward.cache.hits", len(found))
        if missing:
            rest = request.with_questions(*missing.values())
            answers, tally = await self._evaluate(resolved, rest)
            for key, answer in zip(missing, answers, strict=True):
                found[key] = answer
                entry = self._promoted(key, answer, resolved.snapshot, log)
                reasons[key] = entry.reason if entry else None
        return CheckResults(
            [found[key] for key in keys],
            resolved.snapshot,
            resolved.schema_version,
            reasons=[reasons[key] for key in keys],
            cached=[key not in missing for key in keys],
            tally=tally,
        )

    def _promoted(
        self, key: CacheKey, answer: CheckAnswer, snapshot: Snapshot, log: InvalidationLog
    ) -> CacheEntry | None:
        """The entry that the evaluation of a caller's question has left, now one of those that callers ask for."""
        if not isinstance(answer.outcome, Verdict):
            return None
        return self._cache.promote(key, answer.check_count, snapshot, log)

    async def evaluate(self, resolved: ResolvedRequest, request: CheckRequest, tally: Tally) -> None:
        """Evaluate questions to cache the answers. Raises as ``engine.check.check``. tally: what was read before."""
        await self._evaluate(resolved, request, tally, by_lookup=False)

    async def _evaluate(
        self, resolved: ResolvedRequest, request: CheckRequest, tally: Tally | None = None, *, by_lookup: bool = True
    ) -> tuple[Sequence[CheckAnswer], Tally]:
        """tally: what was read for it before. by_lookup: False to evaluate also many questions one by one."""
        plan, snapshot = resolved.plan, resolved.snapshot
        memory = self.memory_of(resolved, request.tenant, request.context)
        tally = tally or Tally()
        try:
            facts = self._fact_reader(resolved, request)
            if by_lookup and len(request.questions) >= MANY:
                answers = await check_many(self._reader, plan, snapshot, request, tally, cache=memory, facts=facts)
            else:
                answers = await check(facts, plan, snapshot, request, tally, cache=memory)
            return answers, tally
        finally:
            self.tallies.add(tally)

    def _fact_reader(self, resolved: ResolvedRequest, request: CheckRequest) -> FactReader:
        """Reads from the cached entities if they belong to the history of the snapshot."""
        if self._entities is None or resolved.invalidations is None:
            return self._reader
        is_one = len(request.questions) == 1
        return CachedFactReader(self._entities, self._reader, resolved.invalidations, is_for_one_check=is_one)


class BatchKey(NamedTuple):
    """What checks have in common that are answered at the same head. accepted: how old it may be."""

    tenant: str
    accepted: StalenessBound


class GivenCheck(NamedTuple):
    """A check that was answered from the cache, and the key of its answer there. results: if they are wanted."""

    key: CacheKey
    request: CheckRequest
    results: CheckResults | None = None


class CachedChecks:
    """Answers checks from the cache without awaiting, many of them at one head that was read for all.

    Checks that arrive together need the same head. It is read once, after they arrived, so a cached answer at that head
    is as fresh as if each check had been answered alone. count: called with each request answered here, in a cluster.
    """

    def __init__(
        self, heads: HeadTracker, local: LocalChecker, count: Callable[[CheckRequest], None] | None = None
    ) -> None:
        self._heads = heads
        self._local = local
        self._count = count
        self.mark_of = local.mark_of
        self.confirm = heads.confirm
        self.ahead = local.ahead
        self.look_at = local.look_at

    def is_simple(self, request: CheckRequest) -> bool:
        """False if the request needs more than a cached answer at head, whatever the cache has."""
        return not request.snap_token and request.context is NO_CONTEXT and len(request.questions) == 1

    def may_know(self, request: CheckRequest) -> bool:
        """True if the cache has an answer to a simple request, which may hold at head or not."""
        version = request.schema_version
        if not version:
            known = self._heads.known(request.tenant)
            if known is None:
                return False
            version = known.head.schema_version
        return self._local.may_recall(request, version)

    async def latest(self, tenant: str, callers: int) -> InvalidationLog:
        """The tenant's log, with a head that so many requests accept; see ``HeadTracker.latest``."""
        self._heads.requests += callers - 1
        return await self._heads.latest(tenant)

    def find(self, request: CheckRequest, invalidations: InvalidationLog) -> CheckResults | None:
        """The cached answer to a simple request at the head of the tenant's log; None if there is none."""
        found = self._local.find_cached(request, invalidations)
        if found is not None and self._count is not None:
            self._count(request)
        return found

    def with_answers_ahead(self, request: CheckRequest, found: CheckResults) -> CheckResults:
        """What ``find`` gave, for a peer; see ``CheckAhead.found_with``."""
        ahead = self.ahead.found_with(request, found.schema_version) if self.ahead else ()
        return found._replace(ahead=ahead) if ahead else found

    def count_given(self, checks: Sequence[GivenCheck]) -> None:
        """Count answers that were found before and given again, since the head was still the same."""
        self._local.count_given(checks)
        if self._count is not None:
            for check in checks:
                self._count(check.request)


class _Evaluated(NamedTuple):
    """An answer, its cache entry if it could be kept, and what it took."""

    answer: CheckAnswer
    entry: CacheEntry | None
    tally: Tally


class _Flight(NamedTuple):
    """What evaluations have in common that one of them can do for all."""

    key: CacheKey
    depth: int
    snapshot: Snapshot
    invalidations: InvalidationLog
    wants_reason: bool


def _keys_of(request: CheckRequest, schema_version: str) -> list[CacheKey]:
    digest = request.context.digest
    return [cache_key(request.tenant, schema_version, digest, question) for question in request.questions]
