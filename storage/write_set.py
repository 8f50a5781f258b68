"""Finds out whether a change reads or writes anything that earlier changes may write."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.model.attributes import EntityAttribute
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter
from ringward.storage.tables import ATTRIBUTES, TUPLES, restriction_of, table_of

_Pattern = Sequence[Sequence[str]]
"""The allowed values for the table's name, and for each column of the key; an empty list allows any value."""

_WIDTH = 1 + len(TUPLES.columns)


class WriteSet:
    """The keys and filters that some changes write or delete.

    Once a filter is involved, this is a bitmap index with one bit for each key or filter, so a test does not visit them
    one by one. Until then it is a set of keys, which is fifty times as fast.
    """

    def __init__(self) -> None:
        self._keys: set[DataFilter | EntityAttribute] | None = set()
        self._by_value: list[dict[str, int]] = [{} for _ in range(_WIDTH)]
        self._unrestricted = [0] * _WIDTH
        self._next_bit = 1

    def try_add(self, change: AtomicChange) -> bool:
        """Add a change and return True, unless its keys, deletes or preconditions overlap with those added before."""
        if self._keys is not None:
            if not change.preconditions and all(isinstance(where, RelationTuple) for where in change.deletes):
                keys = [*_written_by(change)]
                is_disjoint = self._keys.isdisjoint(keys)
                if is_disjoint:
                    self._keys.update(keys)
                return is_disjoint
            # This is the first filter or precondition. Move the keys to the bitmap index, which serves from now on.
            for key in self._keys:
                self._add(_pattern_of(key))
            self._keys = None
        written = [*map(_pattern_of, _written_by(change))]
        read = [_pattern_of(precondition.where) for precondition in change.preconditions]
        if any(map(self._overlaps, read + written)):
            return False
        for pattern in written:
            self._add(pattern)
        return True

    def _overlaps(self, pattern: _Pattern) -> bool:
        candidates = self._next_bit - 1
        for column, values in enumerate(pattern):
            if values:
                matching = self._unrestricted[column]
                for value in values:
                    matching |= self._by_value[column].get(value, 0)
                candidates &= matching
                if not candidates:
                    return False
        return True

    def _add(self, pattern: _Pattern) -> None:
        bit = self._next_bit
        self._next_bit <<= 1
        for column, values in enumerate(pattern):
            if not values:
                self._unrestricted[column] |= bit
            by_value = self._by_value[column]
            for value in values:
                by_value[value] = by_value.get(value, 0) | bit


def _written_by(change: AtomicChange) -> Iterator[DataFilter | EntityAttribute]:
    yield from change.deletes
    for changes in change.writes:
        yield from changes.keys


def _pattern_of(where: DataFilter | EntityAttribute) -> _Pattern:
    if isinstance(where, (TupleFilter, AttributeFilter)):
        table = table_of(where)
        restriction = restriction_of(where)
        return [(table.name,), *(restriction.get(column, ()) for column in table.columns)]
    return [((ATTRIBUTES if isinstance(where, EntityAttribute) else TUPLES).name,), *zip(where)]
