"""Records which entities of a tenant were changed recently, so that cached results survive unrelated writes.

The log moves in *steps*, one for each head read that brings changes. A result found at one step holds at a later one if
no step in between changed an entity that it read, in an *aspect* that it can see. A direct subject matters only to
checks about that subject and to arrows over its relation: a group may gain a thousand members without invalidating what
is known about the others. A pruned result skipped entities, so a new tuple is also recorded by its subject.
See docs/adr/0010-the-exact-cache.md.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable

from ringward.engine.decisions import ANY_ENTITY, holders_key
from ringward.engine.records import EntityKey, slot_of
from ringward.model.tuples import WILDCARD
from ringward.storage.versions import Versions

MAX_KEYS = 100_000
"""Changes that all logs together remember, at about 200 bytes each; a tuple makes up to five."""

MAX_ROWS_PER_STEP = 1_000
"""A step with more rows invalidates everything, since recording it would block the event loop."""

_MAX_SHARES = 1_000  # so that each log remembers some writes, however many tenants there are
_ALL_CHECKS = ""  # the aspect of usersets, wildcards and attributes

_Key = EntityKey | tuple[EntityKey, str]
"""An entity, alone or with an aspect."""


class InvalidationLog:
    """The log of one tenant in one timeline. is_closed: the tenant is no longer followed by this log."""

    __slots__ = ("_changes", "_forgotten", "is_closed", "step")

    def __init__(self) -> None:
        self.step = 0
        self.is_closed = False
        self._forgotten = 0  # changes up to this step may be missing
        self._changes: OrderedDict[_Key, int] = OrderedDict()  # oldest first

    def advance(self, changes: Versions, logs: int = 1) -> None:
        """Add a step, and forget the oldest changes beyond this log's share. logs: how many there are."""
        self.step += 1
        if len(changes.tuples) + len(changes.attributes) > MAX_ROWS_PER_STEP:
            self._forget()
            return
        for row in changes.tuples:
            is_set, subject = row[5] or row[4] == WILDCARD, f"{row[3]}:{row[4]}"
            self._record(f"{row[0]}:{row[1]}", (_ALL_CHECKS,) if is_set else (row[2], subject))
            if not row[-1]:
                self._changes[key := holders_key(row[0], slot_of(row[2], row[3], row[5]), subject)] = self.step
                self._changes.move_to_end(key)
        for attribute in changes.attributes:
            self._record(f"{attribute[0]}:{attribute[1]}", (_ALL_CHECKS,))
        while len(self._changes) > MAX_KEYS // min(logs, _MAX_SHARES):
            _, self._forgotten = self._changes.popitem(last=False)

    def close(self) -> None:
        """Free the memory; cache entries may refer to the log for a long time."""
        self.is_closed = True
        self._forget()

    def last_change(self, entity: EntityKey) -> int:
        """The last step that may have changed an entity."""
        return self._changes.get(entity, self._forgotten)

    def is_unchanged(self, step: int, entities: Iterable[EntityKey], subject: EntityKey, arrows: Iterable[str]) -> bool:
        """True if no later step changed the entities for a subject. arrows: see ``Plan.arrow_relations``."""
        if step < self._forgotten:
            return False
        last = self._changes.get
        for entity in entities:
            if last(entity, 0) > step and (
                entity.startswith("@") or any(last((entity, one), 0) > step for one in (_ALL_CHECKS, subject, *arrows))
            ):
                return False
        return True

    def _record(self, entity: EntityKey, aspects: Iterable[str]) -> None:
        changes = self._changes
        for changed in (entity, ANY_ENTITY):
            keys: list[_Key] = [(changed, aspect) for aspect in aspects]
            for key in (*keys, changed):
                changes[key] = self.step
                changes.move_to_end(key)

    def _forget(self) -> None:
        self._changes.clear()
        self._forgotten = self.step
