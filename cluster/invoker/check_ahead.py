"""Answers the checks that will probably come next, before they do.

Where a series of checks leads to expect others (``series.py``), all that lies in the same place is checked together.
The answers are cached like those of sub-checks, so they are as exact as any. Guesses are made after callers got their
answers, one at a time, and only while they prove right.

In a cluster the series often arrives at another node than its owner. A peer that asks for one of the answers gets the
others with it, each with its validity, and need not pass the rest of the series on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import structlog
from cachetools import LRUCache

from ringward.cluster.invoker.cache import AnswerCache, CacheKey, IntervalEntry, cache_key, entity_of
from ringward.cluster.invoker.entity_cache import CachedFactReader, EntityCache
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.results import CheckResults, KeptAnswer
from ringward.cluster.invoker.series import Place, Series, SeriesLog
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest, SnapshotResolver
from ringward.engine.check.walk import Tally
from ringward.engine.decisions import FactsAtHand
from ringward.engine.dependencies import keys_of_listings
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question
from ringward.model.errors import AuthzError
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import Center, EntitiesHolding, EntityRead, SnapshotReader

log = structlog.get_logger(__name__)

MOST_IN_PLACE = 50
"""Entities in one place that are checked ahead. Where more lie, a caller will hardly ask for all of them."""

_FEWEST = 2  # for fewer, finding them costs more than it saves
_MOST_LISTS = 10_000
_MOST_WAITING = 100  # guesses; more are left out, since the node has enough to do
_MOST_PLACES = 5  # of one entity that are compared
_SAMPLE = 3  # of the answers found ahead, that tell whether somebody asked for them
_MOST_FOUND = 5_000  # answers of which it is remembered what was found with them
_MOST_COPIES = 2  # of the answers of one guess: where a series is spread over more peers, few would be asked for

Tell = Callable[[CheckRequest, Mapping[CacheKey, Question], InvalidationLog], None]
"""Takes questions that were answered ahead, each by the key of its answer.

They are of requests that are else like the given one, and were answered at the head of the log.
"""

Evaluate = Callable[[ResolvedRequest, CheckRequest, Tally], Awaitable[object]]
"""Evaluates the questions of a request and caches the answers. The tally has what was read for it before."""


class _Guess(NamedTuple):
    request: CheckRequest
    place: Place
    series: Series


@dataclass(slots=True)
class _Found:
    """The keys of the answers of one guess. copies: how often they were sent to a peer."""

    keys: Sequence[CacheKey]
    series: Series
    copies: int = 0


class _List(IntervalEntry):
    """The entities of one type in a place; none if there are too many."""

    __slots__ = ("ids",)

    def __init__(self, ids: Sequence[str], listing: EntitiesHolding, resolved: ResolvedRequest) -> None:
        assert resolved.invalidations is not None, "checks are made ahead at known heads, which have a log"
        super().__init__(tuple(keys_of_listings([listing])), resolved.snapshot, resolved.invalidations)
        self.ids = ids


class CheckAhead:
    """Notes which checks were evaluated, and makes those that they lead to expect. Used from one event loop.

    entities: where they are kept, if the store is a round trip away. made: how many checks were made ahead. tell:
    called with those that were answered.
    """

    def __init__(
        self, reader: SnapshotReader, resolver: SnapshotResolver, cache: AnswerCache, entities: EntityCache | None
    ) -> None:
        self.made = 0
        self.tell: Tell | None = None
        self._reader = reader
        self._resolver = resolver
        self._cache = cache
        self._entities = entities
        self._series = SeriesLog(self._was_given)
        self._lists: LRUCache[tuple[str, str, Place], _List] = LRUCache(_MOST_LISTS)
        self._found: dict[CacheKey, _Found] = {}
        self._guesses: asyncio.Queue[_Guess] = asyncio.Queue(_MOST_WAITING)

    def __repr__(self) -> str:
        return f"CheckAhead({len(self._series)} series, {self._guesses.qsize()} waiting)"

    async def prepare(self, resolved: ResolvedRequest, request: CheckRequest, tally: Tally) -> str:
        """Read an entity with those beside it, if they will probably be asked for as well.

        Returns the relation by which they lie together, for ``note``. Raises as ``SnapshotReader.read``.
        """
        expected = self._series.expected_relation(request)
        if expected and self._entities is not None and resolved.invalidations is not None:
            (question,) = request.questions
            cached = CachedFactReader(self._entities, self._reader, resolved.invalidations)
            if not cached.has(request.tenant, resolved.snapshot, question.entity):
                await self._read_surroundings(resolved, request.tenant, Center(question.entity, expected), tally)
        return expected

    def note(self, request: CheckRequest, expected: str, plan: Plan, at_hand: FactsAtHand, began_s: float) -> None:
        """A request with a single question was evaluated. began_s: when that began, by perf_counter."""
        (question,) = request.questions
        found = self._series.note(request, expected, partial(_places_of, question, plan, at_hand), began_s)
        if found is not None:
            series, place = found
            with suppress(asyncio.QueueFull):
                self._guesses.put_nowait(_Guess(request, place, series))

    def found_with(self, request: CheckRequest, schema_version: str) -> Sequence[KeptAnswer]:
        """For a peer that gets a cached answer: those that were found ahead with it, and not asked for here since."""
        asked = cache_key(request.tenant, schema_version, request.context.digest, request.questions[0])
        found = self._found.get(asked)
        if found is None or found.copies == _MOST_COPIES:
            return ()
        found.copies += 1
        found.series.sample = (asked,)  # the guess was right, though this node may hear of no other check
        entries = [(key, self._cache.look_at(key)) for key in found.keys]
        return [entry.for_peer(key) for key, entry in entries if entry and not entry.times_given and entry.holds_now()]

    def adopt(self, request: CheckRequest, results: CheckResults, invalidations: InvalidationLog) -> None:
        """Keep the answers that a peer has found ahead, as if they were found here."""
        (question,) = request.questions
        adopted = {}
        for kept in results.ahead:
            if self._cache.adopt(kept, invalidations, is_sub_check=True):
                adopted[kept.key] = Question(entity_of(kept.key), question.permission, question.subject)
        self._tell(request, results.schema_version, adopted, invalidations)

    async def run(self, evaluate: Evaluate) -> None:
        """Make checks whenever there is reason to. Never ends."""
        while True:
            guess = await self._guesses.get()
            try:
                await self._check(guess, evaluate)
            except AuthzError as error:  # which callers get, if they ask
                log.debug("checks could not be made ahead", reason=str(error))
            except Exception:  # a guess must not end the node
                log.exception("checks could not be made ahead")

    async def _check(self, guess: _Guess, evaluate: Evaluate) -> None:
        request, place, series = guess
        resolved = await self._resolver.resolve_at_known_head(request)
        if resolved is None or resolved.invalidations is None:
            return
        (question,) = request.questions
        tally = Tally()
        ids = await self._ids_in(place, question.entity, resolved, request.tenant, tally)
        scope = request.tenant, resolved.schema_version, request.context.digest
        entity_type, permission, subject = question.entity.type, question.permission, question.subject
        siblings = [Question(EntityRef(entity_type, each), permission, subject) for each in ids]
        missing = {key: each for each in siblings if not self._is_known(key := cache_key(*scope, each))}
        if len(missing) < _FEWEST:
            return
        series.sample = list(missing)[:: max(1, len(missing) // _SAMPLE)]
        self.made += len(missing)
        await evaluate(resolved, request.with_questions(*missing.values()), tally)
        if len(self._found) > _MOST_FOUND:
            self._found.clear()
        self._found.update(dict.fromkeys(missing, _Found(tuple(missing), series)))
        self._tell(request, resolved.schema_version, missing, resolved.invalidations)

    def _tell(
        self, request: CheckRequest, version: str, answered: Mapping[CacheKey, Question], invalidations: InvalidationLog
    ) -> None:
        latest = invalidations.head.schema_version  # another one may have been written meanwhile
        if self.tell is not None and version == (request.schema_version or latest):
            self.tell(request, answered, invalidations)

    async def _ids_in(
        self, place: Place, entity: EntityRef, resolved: ResolvedRequest, tenant: str, tally: Tally
    ) -> Sequence[str]:
        """The entities of the same type as one of those in a place; none if there are too many."""
        if (known := self._known_list(tenant, entity.type, place, resolved)) is not None:
            return known.ids
        if self._entities is not None and not place.subject.relation:
            await self._read_surroundings(resolved, tenant, Center(entity, place.relation), tally)
            known = self._known_list(tenant, entity.type, place, resolved)
            return () if known is None else known.ids
        tally.reads += 1
        tally.rounds += 1
        subject = place.subject
        listing = EntitiesHolding(entity.type, place.relation, subject.type, subject.relation, (subject.id,))
        (found,) = await self._reader.list_ids(tenant, resolved.snapshot, [listing], beyond="", about=MOST_IN_PLACE + 1)
        ids = found.ids if found.through is None and len(found.ids) <= MOST_IN_PLACE else ()
        self._lists[tenant, entity.type, place] = _List(ids, listing, resolved)
        return ids

    def _known_list(self, tenant: str, entity_type: str, place: Place, resolved: ResolvedRequest) -> _List | None:
        known = self._lists.get((tenant, entity_type, place))
        if known is None or known.invalidations is not resolved.invalidations or not known.holds_at(resolved.snapshot):
            return None
        return known

    async def _read_surroundings(self, resolved: ResolvedRequest, tenant: str, center: Center, tally: Tally) -> None:
        """Cache an entity, those beside it, and the place where they lie."""
        assert self._entities is not None, "only what is kept is read together"
        assert resolved.invalidations is not None, "checks are made ahead at known heads, which have a log"
        tally.reads += 1
        tally.rounds += 1
        cached = CachedFactReader(self._entities, self._reader, resolved.invalidations)
        found = await cached.read_surroundings(tenant, resolved.snapshot, center)
        tally.entities_read += len(found.entities)
        if found.place is not None:
            entity_type, relation, place = center.entity.type, center.relation, found.place
            listing = EntitiesHolding(entity_type, relation, place.type, "", (place.id,))
            known = _List(found.beside, listing, resolved)
            self._lists[tenant, entity_type, Place(relation, SubjectRef(*place))] = known

    def _is_known(self, key: CacheKey) -> bool:
        entry = self._cache.look_at(key)
        return entry is not None and entry.holds_now()

    def _was_given(self, key: CacheKey) -> bool:
        entry = self._cache.look_at(key)
        return entry is not None and entry.times_given > 0


def _places_of(question: Question, plan: Plan, at_hand: FactsAtHand, entity: EntityRef) -> Sequence[Place]:
    subject = question.subject
    member = plan.members_for(RelationTarget(subject.type, subject.relation)).get((entity.type, question.permission))
    facts = None
    if member is not None:
        with suppress(AuthzError):  # the snapshot may have expired by now
            facts = at_hand(EntityRead(*entity, subject, member.wanted))
    if facts is None:
        return ()
    return [Place(relation, held[0]) for relation, held in facts.subjects.items() if len(held) == 1][:_MOST_PLACES]
