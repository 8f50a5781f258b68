"""Tells from the marks of a delivery when each of its rows has changed.

Normally all rows of an entity share one span of times. But a large group may get members faster than a delivery can
catch up with its newest change. So in a linked entity, a relationship whose subject a mark names has its own span.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from math import inf
from typing import NamedTuple

from ..rows import Difference
from .tables import Mark
from .watches import Watch

type _RowKey = tuple[str, str, str, str]  # the entity, the relation, and the type and id of the subject

_LAST_TIME = 1e11  # later than any change, but not the horizon of none


class ChangeSpan(NamedTuple):
    """The times of the oldest and the newest change of some rows, and of the newest change that they must follow."""

    oldest: float = -inf
    newest: float = -inf
    follows: float = -inf


class ChangeTimes:
    """The spans of the marked entities.

    Args:
        follows_all: Whether a new mark follows all others, and not only those that are no later.

    Attributes:
        by_entity: The span of all rows of each entity that has changed.
    """

    def __init__(
        self, marks: Iterable[Mark], watches: Iterable[Watch], is_linked: Callable[[str], bool], *, follows_all: bool
    ) -> None:
        self._watches = {each.version: each for each in watches}
        self._is_linked = is_linked
        # By relationship, and under the name of its entity for the marks that name no subject.
        self._spans: dict[_RowKey | str, ChangeSpan] = {}
        self._undivided = set[str]()
        self.by_entity: dict[str, ChangeSpan] = {}
        for mark in marks:
            if mark.is_deleted or mark.changed_at is None:
                self._undivided.add(mark.entity)
            if (at := mark.changed_at) is not None:
                span = ChangeSpan(at, at, _LAST_TIME if follows_all and not mark.due_at else at)
                self.by_entity[mark.entity] = _joined(span, self.by_entity.get(mark.entity))
                for key in self._rows_of(mark) or (mark.entity,):
                    self._spans[key] = _joined(span, self._spans.get(key))

    def span_of(self, owner: str, change: Difference) -> ChangeSpan:
        """Return the span of a row that is delivered on behalf of an entity."""
        if key := self._key_of(owner, change):
            return _joined(self._spans[key], self._spans.get(owner))
        return self.by_entity.get(owner, ChangeSpan())

    def parts(self) -> Iterator[tuple[str, ChangeSpan]]:
        """Yield the entity and the span of each part that can be delivered without the others."""
        yield from ((entity, span) for entity, span in self.by_entity.items() if not self._is_divided(entity))
        rows = ((key[0], span) for key, span in self._spans.items() if not isinstance(key, str))
        yield from ((entity, span) for entity, span in rows if self._is_divided(entity))

    def marks_for(self, changes: Iterable[tuple[str, Difference]], marks: Collection[Mark]) -> Iterator[Mark]:
        """Yield the marks that stand for some rows, each of which is given with its owner."""
        keys = {self._key_of(owner, change) or owner for owner, change in changes}
        if not keys:
            return
        marked = {each.entity for each in marks}
        yield from (Mark(each, None) for each in keys if isinstance(each, str) and each not in marked)
        # No mark names such a row, and ``parts`` must see that it has the span of its whole entity.
        divided = (each for each in keys if isinstance(each, str) and each in marked and self._is_divided(each))
        yield from (Mark(each, self.by_entity[each].newest) for each in divided)
        # A mark that names no subject may have changed any row, so its time passes to those that remain.
        times = defaultdict(set)
        for mark in marks:
            if not self._rows_of(mark):
                times[mark.entity].add(mark.changed_at)
        for mark in marks:
            if mark.entity in keys:
                yield mark
            elif not keys.isdisjoint(self._rows_of(mark)):
                yield from (mark._replace(changed_at=at) for at in (mark.changed_at, *times[mark.entity]))

    def _is_divided(self, entity: str) -> bool:
        """Return whether each mark of an entity names a row that has a span of its own."""
        return entity not in self._spans and entity not in self._undivided and self._is_linked(entity)

    def _rows_of(self, mark: Mark) -> list[_RowKey]:
        """Return the relationships that a mark stands for; none if it names no subject."""
        version, _, subject = mark.scope.partition(":")
        sources = self._watches[version].sources if subject and version in self._watches else ()
        return [(mark.entity, each.name, each.subject_type, subject) for each in sources]

    def _key_of(self, owner: str, change: Difference) -> _RowKey | None:
        """Return None unless the row has a span of its own."""
        key = change.entity, change.name, change.subject_type, change.subject_id
        return key if key in self._spans and owner not in self._undivided and self._is_linked(owner) else None


def _joined(span: ChangeSpan, other: ChangeSpan | None) -> ChangeSpan:
    if other is None:
        return span
    return ChangeSpan(min(span.oldest, other.oldest), max(span.newest, other.newest), max(span.follows, other.follows))
