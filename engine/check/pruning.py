"""Decides when to prune a wide check, and runs the lookups that find the subject's ancestors.

A check searches *down* from the entity, and ancestors are found by searching *up* from the subject. Either can be the
large one. The *width* of a predicate is the number of entities at which the search down has asked for it so far. The
search up gets steps in proportion to that, so the two grow in turn and the smaller one ends first. A check of one
team's document never lists the 5 000 groups of its reader. See docs/adr/0027-wide-checks-are-pruned.md.

A *lookup* asks for the *holders* of a subject: the entities that have it in a slot. One that reads the store is cached
with the sub-checks. So the members of one team share the lookups above the team, and read only their own memberships.
Only new tuples invalidate such an entry, since a superset is enough.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence

from ringward.engine.check.ancestors import Ancestors, Edge, reverse_graph
from ringward.engine.check.reads import Place, Tally
from ringward.engine.decisions import ALLOWED, DENIED, CheckMemory, Decision, holders_key
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Record, parse_slot, slot_of
from ringward.engine.unions import Union
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.storage.reads import EntitiesHolding, IdRange

MAX_NARROW_WIDTH = 8
"""A predicate is wide if a check asks for it at more entities than this at once."""

STEPS_PER_ENTITY = 2
"""How many steps of the search up take as long as one step of the search down."""

_MIN_STEPS = 16  # a search up gets these in addition to its steps for the width
_MIN_STEPS_IN_STORE = 256  # higher than in memory, since rows cost little compared with the round trips
_STEPS_PER_READ = 16  # charged to a search for each read of the store, so that a long chain reaches the limit too
_STEPS_PER_SLICE = 2_000
_MAX_STEPS = 50_000  # per search, at about 100 bytes each
_MAX_TOTAL_STEPS = 500_000  # per request
_MIN_WIDTH_TO_READ = 32  # visiting fewer entities in memory costs less than a read
_LOOKUPS_PER_READ = 1_000
_MAX_SINGLE_LOOKUPS = 32  # up to this many lookups of a level are listed one by one, so that they can be cached
_MAX_SHORT_LIST = 256  # longer lists of holders are not cached, and other tasks run after each
_ANY_SUBJECT = SubjectRef("", "")


class Pruner:
    """Runs the searches for the ancestors of one request's subjects.

    Args:
        list_ids: ``GraphReader.list_ids`` for one tenant at one snapshot. It may list too many ids.

    Attributes:
        steps: The work of all searches together.
        pending: The searches that wait for the next read, each with its limit of steps.
    """

    def __init__(
        self,
        list_ids: Callable[..., Awaitable[Sequence[IdRange]]],
        plan: Plan,
        contextual: Mapping[EntityKey, Record],
        tally: Tally,
        memory: CheckMemory | None = None,
    ) -> None:
        self.steps = 0
        self.pending: dict[Ancestors, int] = {}
        self._list_ids = list_ids
        self._plan = plan
        self._contextual = contextual
        self._tally = tally
        self._memory = memory
        self._known: dict[tuple[SubjectRef, Union], Ancestors] = {}

    def ancestors(
        self, subject: SubjectRef, predicate: Union, width: int, *, max_steps: int = _STEPS_PER_SLICE
    ) -> Ancestors | None:
        """Return the ancestors for a wide predicate; None if it is not worth pruning at this width.

        If the result is incomplete, its search has been added to ``pending``.

        Args:
            max_steps: The most steps to take in this call.
        """
        limit = min(_MIN_STEPS + STEPS_PER_ENTITY * width, _MAX_STEPS) if self.steps < _MAX_TOTAL_STEPS else 0
        ancestors = self._known.get((subject, predicate))
        if ancestors is None:
            graph = self._plan.derived(reverse_graph, predicate)
            if graph is None or len(graph.starts) + len(self._contextual) >= limit:
                return None
            ancestors = self._known[subject, predicate] = Ancestors(
                graph, f"{subject[0]}:{subject[1]}", self._contextual
            )
            self.steps += ancestors.steps
        has_index = False
        if ancestors.can_grow(limit):
            has_index = self._grow_in_memory(ancestors, limit, max_steps)
        if ancestors.is_complete:
            return ancestors
        if not ancestors.can_grow(limit) or (has_index and width < _MIN_WIDTH_TO_READ):
            return None
        self.pending[ancestors] = max(limit, self.pending.get(ancestors, _MIN_STEPS_IN_STORE))
        return ancestors

    async def prune(self, subject: SubjectRef, places: Sequence[Place]) -> tuple[list[bool], list[EntityKey]]:
        """Return for each place whether no path leads from it to the subject, and the keys that this depends on.

        Raises what the reader raises.
        """
        unions = self._plan.unions_for(subject)
        wide: dict[tuple[str, str], Ancestors] = {}
        for predicate, width in Counter((kind, name) for kind, _, name in places).items():
            if width <= MAX_NARROW_WIDTH or predicate not in unions:
                continue
            if ancestors := self.ancestors(subject, unions[predicate], width):
                wide[predicate] = ancestors
        await self.read_pending()
        # Only a complete search may prune: an incomplete one can lack the entity that allows the subject.
        found = {predicate: one.found[unions[predicate]] for predicate, one in wide.items() if one.is_complete}
        denied = [(kind, name) in found and f"{kind}:{one}" not in found[kind, name] for kind, one, name in places]
        return denied, [key for predicate in found for key in wide[predicate].dependencies]

    async def read_pending(self) -> None:
        """Continue the pending searches, a level at a time, until each is complete or reaches its limit.

        Raises what the reader raises.
        """
        limits = self.pending
        self.pending = {}
        while limits := {one: limit for one, limit in limits.items() if one.can_grow(limit)}:
            await self._read_level(limits)
            for ancestors, limit in limits.items():
                self._grow_in_memory(ancestors, limit, _STEPS_PER_SLICE // len(limits))

    def _grow_in_memory(self, ancestors: Ancestors, limit: int, max_steps: int) -> bool:
        """Run the lookups that the index or the cache can answer, and return whether the request has an index."""
        if self._memory is None:
            return False
        holders = self._memory.holders()
        before = ancestors.steps
        lookups = ancestors.lookups
        end = min(limit, before + max_steps)
        # Lookups that find nothing add no steps, so their number is bounded separately.
        while ancestors.done < len(lookups) and max_steps > 1:
            max_steps -= 1
            (predicate, slot), key = lookups[ancestors.done]
            room = end - ancestors.steps
            entities: Sequence[EntityKey] | None = None
            if room <= 0:
                entities = ()
            elif holders:
                entities = holders(predicate.entity_type, slot, key, room)
            if entities is None:
                cached = self._memory.find(_ANY_SUBJECT, holders_key(predicate.entity_type, slot, key), "")
                if cached is None:
                    break
                entities = cached.reason or ()
            # A list that fills the room may be cut off, so its lookup is not done.
            if len(entities) >= room:
                # Running out of this call's steps does not show that the limit is too low.
                if end == limit:
                    ancestors.exceeded = limit
                break
            ancestors.done += 1
            if entities:
                ancestors.add(predicate, entities)
        self.steps += ancestors.steps - before
        return holders is not None

    async def _read_level(self, limits: Mapping[Ancestors, int]) -> None:
        """Run the next lookups of several searches in one read of the store."""
        ends = {one: min(len(one.lookups), one.done + _LOOKUPS_PER_READ) for one in limits}
        lists = [(one, *each) for one, end in ends.items() for each in _listings(one.lookups[one.done : end])]
        # One size applies to all listings. Take the most that any search has left, within an equal share of the
        # request's limit.
        room = min(max(limit - one.steps for one, limit in limits.items()), _MAX_TOTAL_STEPS // len(lists) + 1)
        self._tally.reads += 1
        found = await self._list_ids([listing for _, _, listing in lists], beyond="", about=room)
        for (ancestors, predicate, listing), (ids, through) in zip(lists, found, strict=True):
            before = ancestors.steps
            if through is not None or before + len(ids) > limits[ancestors] or self.steps > _MAX_TOTAL_STEPS:
                # The list is cut off or too long. Leave this level's lookups undone, so the search stays incomplete.
                ends[ancestors] = ancestors.done
                ancestors.exceeded = limits[ancestors]
                continue
            entities = tuple([f"{predicate.entity_type}:{one}" for one in ids])
            ancestors.add(predicate, entities)
            self._keep(listing, entities)
            self.steps += ancestors.steps - before
            if len(ids) > _MAX_SHORT_LIST:
                await give_way()
        for ancestors, end in ends.items():
            ancestors.done = end
            ancestors.steps += _STEPS_PER_READ

    def _keep(self, listing: EntitiesHolding, entities: tuple[EntityKey, ...]) -> None:
        # A listing for several subjects does not show which entity holds which, so it has no cache key.
        if self._memory is not None and len(listing.subject_ids) == 1 and len(entities) <= _MAX_SHORT_LIST:
            slot = slot_of(listing.relation, listing.subject_type, listing.subject_relation)
            key = holders_key(listing.entity_type, slot, f"{listing.subject_type}:{listing.subject_ids[0]}")
            # The cache stores only decisions, so the holders go into the field for the reason.
            self._memory.keep(_ANY_SUBJECT, key, "", Decision(ALLOWED if entities else DENIED, 0, (key,), 0, entities))


def _listings(lookups: Sequence[tuple[Edge, EntityKey]]) -> Sequence[tuple[Union, EntitiesHolding]]:
    """Return the listings for some lookups: one per lookup if they are few, else one per edge."""
    groups: dict[tuple[Edge, EntityKey], list[str]] = {}
    for edge, key in lookups:
        group_key = key if len(lookups) <= _MAX_SINGLE_LOOKUPS else ""
        groups.setdefault((edge, group_key), []).append(key.partition(":")[2])
    return [
        (predicate, EntitiesHolding(predicate.entity_type, *parse_slot(slot), subject_ids))
        for ((predicate, slot), _), subject_ids in groups.items()
    ]
