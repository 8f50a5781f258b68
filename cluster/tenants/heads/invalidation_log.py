"""Records which entities of a tenant were changed recently, so that cached results survive unrelated writes.

The log moves in *steps*, one for each head read that brings changes. A result found at one step holds at a later one if
no step in between changed an entity that it read, in an *aspect* that it can see. A direct subject matters only to
checks about that subject and to arrows over its relation: a group may gain a thousand members without invalidating what
is known about the others. A pruned result skipped entities, so a new tuple is also recorded by its subject.
So is a deleted one, apart from those, for lookups, which go from subjects to entities.

A *gap* has too many rows for that. It invalidates all pruned results, and the others by entity alone. Its entities are
recorded once it has been read, and until then nothing from before it holds.
See docs/adr/0010-the-exact-cache.md.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Collection, Iterable
from itertools import takewhile

from ringward.engine.decisions import ANY_ENTITY, holders_key, holding_of
from ringward.engine.lookup.traversal import LookupDependencies
from ringward.engine.records import EntityKey, slot_of
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.storage.versions import TupleVersion, Versions

MAX_KEYS = 100_000
"""The number of changes that all logs together remember, at about 200 bytes each; a tuple makes up to five."""

MAX_GAP_ROWS = 20_000
"""A larger gap invalidates everything, since its entities would push the others out of the log."""

ALL_CHECKS = ""  # the aspect of usersets, wildcards and attributes

_MAX_RECENT_KEYS = 2_000  # that ``is_lookup_unchanged`` looks at, in about a millisecond
_DELETED = "-"  # before a ``holders_key``

_Key = EntityKey | tuple[EntityKey, str]
"""An entity, alone or with an aspect."""


def aspects_of(row: RelationTuple | TupleVersion) -> tuple[str, ...]:
    """Return the aspects of its entity that a tuple changes."""
    # A userset or a wildcard can stand for any subject.
    is_set = row[5] or row[4] == WILDCARD
    return (ALL_CHECKS,) if is_set else (row[2], f"{row[3]}:{row[4]}")


class LogBudget:
    """Keeps the logs of a node within ``MAX_KEYS`` together, by making them forget the oldest changes of any tenant."""

    def __init__(self) -> None:
        self._owners: deque[InvalidationLog] = deque()  # one entry for each key, oldest first

    def add(self, log: InvalidationLog, keys: int) -> None:
        """Account for new keys of a log."""
        self._owners.extend([log] * keys)
        while len(self._owners) > MAX_KEYS:
            self._owners.popleft().forget_oldest()


class InvalidationLog:
    """The log of one tenant in one timeline.

    Attributes:
        step: The newest step.
        is_closed: Whether the log no longer follows the tenant.
    """

    __slots__ = (
        "_budget",
        "_changes",
        "_counted",
        "_forgotten",
        "_known_from",
        "_last_gap",
        "_open_gaps",
        "is_closed",
        "step",
    )

    def __init__(self, budget: LogBudget | None = None) -> None:
        self.step = 0
        self.is_closed = False
        self._budget = budget or LogBudget()
        self._counted = 0  # the keys that the budget knows of
        self._forgotten = 0  # changes up to this step may be missing
        self._open_gaps: tuple[int, ...] = ()  # the steps whose changes are still to be recorded
        self._known_from = 0  # the latest of ``_forgotten`` and the open gaps; all changes after it are recorded
        self._last_gap = 0  # the step of the newest gap, open or closed
        self._changes: OrderedDict[_Key, int] = OrderedDict()  # oldest first

    def advance(self, changes: Versions) -> None:
        """Add a step with its changes."""
        self.step += 1
        for row in changes.tuples:
            # See ``TupleVersion`` for the columns.
            subject = f"{row[3]}:{row[4]}"
            self._record(f"{row[0]}:{row[1]}", aspects_of(row))
            # A new tuple (its last column has no expiry) also invalidates pruned results, which depend on the entities
            # that hold its subject.
            key = holders_key(row[0], slot_of(row[2], row[3], row[5]), subject)
            key = _DELETED + key if row[-1] else key
            self._changes[key] = self.step
            self._changes.move_to_end(key)
        self.record_entities([f"{attribute[0]}:{attribute[1]}" for attribute in changes.attributes])

    def open_gap(self) -> int:
        """Add a step whose changes are unknown, and return it."""
        self.step = self._known_from = self._last_gap = self.step + 1
        self._open_gaps += (self.step,)
        return self.step

    def record_entities(self, entities: Iterable[EntityKey]) -> None:
        """Record that entities have changed in every aspect.

        They are recorded at the newest step. The entities of a gap may have changed earlier, but that only invalidates
        more.
        """
        for entity in entities:
            self._record(entity, (ALL_CHECKS,))
        self._budget.add(self, len(self._changes) - self._counted)
        self._counted = len(self._changes)

    def forget_oldest(self) -> None:
        """Forget the oldest change, so that no result from before it holds."""
        if self.is_closed:
            return
        self._forgotten = max(self._forgotten, self._changes.popitem(last=False)[1])
        self._known_from = max(self._known_from, self._forgotten)
        self._counted -= 1
        if not self._changes:
            self._changes.clear()  # frees the table, which removing keys does not shrink

    def close_gap(self, step: int, *, is_recorded: bool) -> None:
        """Close a gap, whose entities have either all been recorded or stay unknown."""
        self._forgotten = max(self._forgotten, 0 if is_recorded else step)
        self._open_gaps = tuple(each for each in self._open_gaps if each != step)
        self._known_from = max((self._forgotten, *self._open_gaps))

    def close(self) -> None:
        """Free the memory; cache entries may refer to the log for a long time."""
        self.is_closed = True
        self._changes.clear()
        self._forgotten = self._known_from = self.step

    def last_change(self, entity: EntityKey) -> int:
        """Return the last step that may have changed an entity."""
        return max(self._changes.get(entity, 0), self._known_from)

    def is_unchanged(
        self, step: int, entities: Collection[EntityKey], subject: EntityKey, arrows: Iterable[str]
    ) -> bool:
        """Return whether no step after ``step`` changed the entities in a way that a check of the subject can see.

        Args:
            arrows: See ``Plan.arrow_relations``.
        """
        # Keys with "@" (``holders_key``) mark a pruned result. A gap is recorded by entity alone, so it invalidates all
        # of those.
        if step < self._known_from or (step < self._last_gap and any(each.startswith("@") for each in entities)):
            return False
        last = self._changes.get
        for entity in entities:
            # Test the entity first: most are unchanged, and then no aspect needs a lookup.
            if last(entity, 0) > step and (
                entity.startswith("@") or any(last((entity, one), 0) > step for one in (ALL_CHECKS, subject, *arrows))
            ):
                return False
        return True

    def is_lookup_unchanged(self, step: int, found: LookupDependencies) -> bool:
        """Return whether no step after ``step`` changed what the traversal of a lookup has read.

        A traversal reads far more than a few steps change, so this goes through the changes. It gives up on many.
        """
        if step < max(self._known_from, self._last_gap):
            return False
        newer = takewhile(lambda change: change[1] > step, reversed(self._changes.items()))
        return not any(number == _MAX_RECENT_KEYS or _affects(key, found) for number, (key, _) in enumerate(newer))

    def _record(self, entity: EntityKey, aspects: Iterable[str]) -> None:
        changes = self._changes
        # Results that read too many entities to list depend on ANY_ENTITY instead.
        for changed in (entity, ANY_ENTITY):
            keys: list[_Key] = [(changed, aspect) for aspect in aspects]
            for key in (*keys, changed):
                changes[key] = self.step
                changes.move_to_end(key)


def _affects(key: _Key, found: LookupDependencies) -> bool:
    """Return whether the change of a key matters to the traversal of a lookup."""
    if isinstance(key, tuple):
        entity, aspect = key
        return entity.partition(":")[0] in found.types and (aspect == ALL_CHECKS or aspect in found.aspects)
    if key.startswith(("@", _DELETED)):
        entity_type, slot, subject_id = holding_of(key.removeprefix(_DELETED))
        return subject_id in found.subjects.get((entity_type, slot), ())
    entity_type, _, entity_id = key.partition(":")
    return found.has_known_ids or entity_id in found.entities.get(entity_type, ())
