"""Reduces the changes of a transaction to the rows that ``ringward.write`` deletes, and those that it then adds.

No snapshot would see a row that one transaction adds and deletes, so such a row is never stored.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice
from math import inf
from typing import NamedTuple

from ringward.model.attributes import AttributeValue, EntityAttribute
from ringward.model.periods import Period
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.encoding import encode_value
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.reads import AttributeFilter, DataFilter
from ringward.storage.schedule import (
    ScheduleRow,
    effective_at,
    has_begun_or_ended,
    has_periods,
    periods_after,
    schedule_change,
)

USE_INDEXES = "SET LOCAL enable_seqscan = off; SET LOCAL jit = off;"  # a disabled scan's cost would trigger the JIT
PLAN_FOR_FILTERS = f"{USE_INDEXES} SET LOCAL plan_cache_mode = force_custom_plan;"
"""SQL to run before statements with filters. A plan cached while the table was small might scan the whole tenant."""

NO_SORT = "SET LOCAL enable_sort = off;"
FIND_BY_KEY = USE_INDEXES + NO_SORT
"""SQL to run before statements that look up rows by key, and choose their index by its order."""

_ROWS_PER_CALL = 1000  # what the event loop encodes in about a millisecond
_NOT_COUNTED = "-1"


class RowPattern(NamedTuple):
    """Names a relationship with any relation of its subject, as a filter does that leaves this relation open."""

    entity_type: str
    entity_id: str
    relation: str
    subject_type: str
    subject_id: str


NamedRow = RelationTuple | EntityAttribute | RowPattern


class SplitDeletes(NamedTuple):
    """The deletes of a change: the rows that they name, and the filters that may match any number of rows."""

    rows: Sequence[NamedRow]
    filters: Sequence[DataFilter]


def split_deletes(change: AtomicChange) -> SplitDeletes:
    """Return what a change deletes, without the tuples that it also writes."""
    if not change.deletes:
        return SplitDeletes((), ())
    written = set(change.tuples_written)
    patterns_of_written = {row[:5] for row in written}
    rows: list[NamedRow] = []
    filters = []
    for where in change.deletes:
        named = _rows_named_by(where)
        if named is None or not patterns_of_written.isdisjoint(named):
            filters.append(where)
        else:
            rows += (row for row in named if row not in written)
    return SplitDeletes(rows, filters)


def _rows_named_by(where: DataFilter) -> Sequence[NamedRow] | None:
    """Return the rows of a filter that gives every part of their keys, and at most one list; otherwise None."""
    if isinstance(where, RelationTuple):
        return [where]
    others = where.names if isinstance(where, AttributeFilter) else where.subject_ids
    if not where.entity_type or min(len(where.entity_ids), len(others)) != 1:
        return None
    pairs = [(id_, other) for id_ in where.entity_ids for other in others]
    if isinstance(where, AttributeFilter):
        return [EntityAttribute(where.entity_type, *pair) for pair in pairs]
    if not (where.relation and where.subject_type):
        return None
    patterns = [RowPattern(where.entity_type, id_, where.relation, where.subject_type, other) for id_, other in pairs]
    return [RelationTuple(*each, where.subject_relation) for each in patterns] if where.subject_relation else patterns


@dataclass(slots=True)
class NetChange:
    """The rows of a transaction, most of them with the place of their write in its group.

    Attributes:
        schedule: The rows that the schedule has afterwards for the tuples that are deleted or added.
        is_timed: Whether a start or an end that is written has come already.
        valid_from: The Unix time from which the same starts and ends have come as were assumed.
        valid_until: The Unix time before which that holds.
    """

    deleted_tuples: dict[RelationTuple, str] = field(default_factory=dict)
    patterns: dict[RowPattern, str] = field(default_factory=dict)
    tuples: dict[RelationTuple, str] = field(default_factory=dict)
    deleted_attributes: dict[EntityAttribute, str] = field(default_factory=dict)
    attributes: dict[EntityAttribute, AttributeValue] = field(default_factory=dict)
    schedule: dict[RelationTuple, ScheduleRow] = field(default_factory=dict)
    is_timed: bool = False
    valid_from: float = -inf
    valid_until: float = inf

    def include(self, place: int, deleted: Iterable[NamedRow], changesets: Sequence[Changeset], time: float) -> None:
        """Include a write that has no key in common with the others, as of a Unix time.

        Args:
            deleted: The rows that it deletes first. Only these count as deleted items.
        """
        own = str(place)
        for row in deleted:
            if not is_searchable(*row):
                continue
            if isinstance(row, RelationTuple):
                self.deleted_tuples[row] = own
            elif isinstance(row, RowPattern):
                self.patterns[row] = own
            else:
                self.deleted_attributes[row] = own
        if has_periods(changesets):
            self._include_times(changesets, time)
            changesets = effective_at(changesets, time)
        for changes in changesets:
            self._include_changeset(changes, own)

    def parts(self) -> Iterator[NetChange]:
        """Yield changes of limited size that have the same effect, if they are applied in order."""
        size = len(self.deleted_tuples) + len(self.patterns) + len(self.tuples) + len(self.deleted_attributes)
        if size <= _ROWS_PER_CALL:
            if size:
                yield self
            return
        yield from chain(
            (NetChange(patterns=some) for some in _slices(self.patterns)),
            (NetChange(deleted_tuples=some, schedule=self._times_of(some)) for some in _slices(self.deleted_tuples)),
            (NetChange(tuples=some, schedule=self._times_of(some)) for some in _slices(self.tuples)),
            (NetChange(deleted_attributes=some) for some in _slices(self.deleted_attributes)),
            (NetChange(attributes=some) for some in _slices(self.attributes)),
        )
        if self.is_timed:
            yield NetChange(is_timed=True)

    def arguments(self) -> Sequence[object]:
        """Return the arguments of ``ringward.write`` from ``_deleted_tuples`` on."""
        values = [(*key, *map(str, encode_value(value))) for key, value in self.attributes.items()]
        times = [["" if value is None else str(value) for value in row.values] for row in self.schedule.values()]
        return (
            _with_places(self.deleted_tuples),
            _with_places(self.patterns),
            _with_places(self.tuples),
            _with_places(self.deleted_attributes),
            array_literal(zip(*values, strict=True)) if values else None,
            array_literal(zip(*times, strict=True)) if times else None,
            self.is_timed,
        )

    def _include_changeset(self, changes: Changeset, place: str) -> None:
        self.tuples.update(dict.fromkeys(changes.tuples_written, place))
        for attribute in changes.attributes_written:
            # A new value replaces the old one, whose row must expire first. The last write of a key gives its order.
            self.deleted_attributes.setdefault(attribute.key, _NOT_COUNTED)
            self.attributes.pop(attribute.key, None)
            self.attributes[attribute.key] = attribute.value
        for row in changes.tuples_deleted:
            self.tuples.pop(row, None)
            if is_searchable(*row):
                self.deleted_tuples.setdefault(row, _NOT_COUNTED)
        for key in changes.attributes_deleted:
            self.attributes.pop(key, None)
            if is_searchable(*key):
                self.deleted_attributes.setdefault(key, _NOT_COUNTED)

    def _include_times(self, changesets: Sequence[Changeset], time: float) -> None:
        periods = periods_after(changesets)
        self.schedule.update((row.relationship, row) for row in schedule_change(periods, (), time).added)
        self.is_timed |= has_begun_or_ended(periods.values(), time)
        given: Iterable[Period] = (period for changes in changesets for period in changes.periods.values())
        bounds = [bound for period in given for bound in period if bound is not None]
        self.valid_from = max([self.valid_from, *(bound for bound in bounds if bound <= time)])
        self.valid_until = min([self.valid_until, *(bound for bound in bounds if bound > time)])

    def _times_of(self, keys: Collection[RelationTuple]) -> dict[RelationTuple, ScheduleRow]:
        return {key: self.schedule[key] for key in keys if key in self.schedule}


def array_literal(columns: Iterable[Iterable[str]]) -> str:
    """Return columns of texts without NUL as the literal of an array with a sub-array for each.

    The driver's own encoding takes ten times as long.
    """
    escaped = ("\0".join(texts).replace("\\", "\\\\").replace('"', '\\"').replace("\0", '","') for texts in columns)
    return '{{"' + '"},{"'.join(escaped) + '"}}'


def _with_places[K: Sequence[str]](rows: Mapping[K, str]) -> str | None:
    return array_literal([*zip(*rows, strict=True), rows.values()]) if rows else None


def _slices[K: Sequence[str], V](rows: Mapping[K, V]) -> Iterator[dict[K, V]]:
    items = iter(rows.items())
    while some := dict(islice(items, _ROWS_PER_CALL)):
        yield some
