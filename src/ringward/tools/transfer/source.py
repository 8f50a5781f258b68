"""Defines the source of an import, and the rules that each of its rows must follow."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol

from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError
from ringward.model.identifiers import MAX_ID_BYTES, has_id_characters, id_fault, name_fault
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import WILDCARD, RelationTuple, plain_tuple
from ringward.schema.admission import admit_attribute, admit_tuple, ensure_effective
from ringward.schema.compiled import CompiledSchema
from ringward.schema.restrictions import Restrictions
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem

_MAX_SHAPES = 10_000  # bounds the cache of outcomes by shape; a schema admits fewer shapes
_SHORT_ID = MAX_ID_BYTES // 4  # so many characters are never too long

new_tuple = tuple.__new__
"""Creates a named tuple from all its fields, in half the time of its constructor."""


class Rejected(NamedTuple):
    """A part of a row that cannot be imported, and why.

    Attributes:
        meant: The items that it stands for, if their names could be read.
    """

    reason: str
    meant: Sequence[DataItem] = ()


class Conditional(NamedTuple):
    """A relationship with a condition (in SpiceDB, a caveat), as a reader finds it.

    Attributes:
        condition: The condition's name; empty for none.
        values: The values that are stored with the relationship, as a JSON object.
        may_lack_values: Whether the row has no column for values. If the original system had any, they are lost.
    """

    relationship: Relationship
    condition: str = ""
    values: str = "{}"
    may_lack_values: bool = False

    @property
    def reason(self) -> str:
        """Why it is rejected if the schema has no relation that takes conditions."""
        return f"has a condition, {self.condition!r}, that no relation of the schema takes"


Writable = DataItem | PatternChange
"""An item that an import writes atomically."""

RowItem = Writable | Conditional | Rejected
"""An item of a row. A FileSource turns each Conditional of its reader into a PatternChange."""


class Row(NamedTuple):
    """A row of a source, with its parsed items and its original cells.

    Attributes:
        position: Where the row ends. It grows from row to row.
        items: Empty only if the row is skipped, on request or with a warning, or if it is ``ALREADY_WRITTEN``.
        line: Where the row is in the file, if that differs from the position.
    """

    position: int
    items: Sequence[RowItem]
    cells: Sequence[str]
    line: int | str = ""


class SpanningCells(tuple[str, ...]):
    """The cells of a table's row that spans several lines. A stray quote may have made it swallow other rows."""

    __slots__ = ()


class RowPart(Row):
    """A row with only those of its items that one stage of an import writes."""

    __slots__ = ()


ALREADY_WRITTEN: Sequence[RowItem] = []
"""The items of a row that earlier stages have written completely; test for it with ``is``."""


class ImportSource(Protocol):
    """Provides the rows of an import.

    Attributes:
        columns: The names of the cells of its rows.
    """

    columns: Sequence[str]

    def schemas(self) -> Sequence[str]:
        """Return the schema texts to write before the rows, oldest first; often there are none."""
        ...

    def rows(self, after: int) -> Iterator[Row]:
        """Yield the rows after a position, always in the same order.

        Raises:
            UnusableFile: The rest cannot be read.
        """
        ...

    def share_read(self) -> float | None:
        """Return the share that has been read, from 0 to 1, or None if that is unknown."""
        ...


class RowRules:
    """Validates relationships and attributes: their names and ids, and against the schema if there is one.

    Whether the schema admits a relationship depends only on its names and on which of its ids are ``*``, so the
    outcome is cached for each such shape.
    """

    def __init__(self, schema: CompiledSchema | None) -> None:
        self._schema = schema
        self._restrictions = Restrictions(schema) if schema else None
        self._by_shape: dict[tuple[str, str, str, str, bool, bool], str] = {}

    def fault_of(self, item: RowItem) -> str:
        """Return why an item cannot be stored, or "" if it can."""
        if not isinstance(item, Relationship):
            return self._fault_of_other(item)
        entity_type, entity_id, relation, subject_type, subject_id, subject_relation = item.key
        shape = (entity_type, relation, subject_type, subject_relation, entity_id == WILDCARD, subject_id == WILDCARD)
        fault = self._by_shape.get(shape)
        if fault is None:
            fault = self._fault_of_shape(item.key)
            if len(self._by_shape) < _MAX_SHAPES:
                self._by_shape[shape] = fault
        if fault:
            return fault
        # One test of both ids passes nearly all rows.
        ids = entity_id + subject_id
        are_ids_valid = entity_id and subject_id and len(ids) <= _SHORT_ID and has_id_characters(ids)
        if not are_ids_valid and (fault := id_fault(entity_id) or id_fault(subject_id)):
            return fault
        if subject_id == entity_id and subject_type == entity_type and subject_relation == relation:
            return f"entity and subject are the same: {item.key}"
        return ""

    def _fault_of_other(self, item: Attribute | PatternChange | Conditional | Rejected) -> str:
        if isinstance(item, Rejected | Conditional):
            return item.reason
        if isinstance(item, PatternChange):
            return next(filter(None, map(self.fault_of, item.write)), "")
        if fault := name_fault(item.entity_type) or id_fault(item.entity_id):
            return fault
        try:
            if self._schema and self._restrictions is not None:
                admit_attribute(self._schema, item)
                ensure_effective(self._schema, self._restrictions, item)
        except AuthzError as error:
            return str(error)
        return ""

    def _fault_of_shape(self, item: RelationTuple) -> str:
        # An empty subject relation is valid, so check a valid name in its place.
        for name in (item.entity_type, item.relation, item.subject_type, item.subject_relation or "_"):
            if fault := name_fault(name):
                return fault
        if self._schema is None or self._restrictions is None:
            return ""
        row = with_placeholder_ids(item)
        try:
            admit_tuple(self._schema, row)
            ensure_effective(self._schema, self._restrictions, item if item.entity_id == WILDCARD else row)
        except AuthzError as error:
            return str(error)
        return ""


def plain_relationship(text: str) -> Relationship | None:
    """Return the permanent relationship that ``plain_tuple`` finds in a text, if any."""
    key = plain_tuple(text)
    return key and new_tuple(Relationship, (key, ALWAYS))


def are_permanent(items: Iterable[RowItem]) -> bool:
    """Return whether all items are relationships without a start or an end."""
    return all(isinstance(item, Relationship) and item.period == ALWAYS for item in items)


def has_ended(item: RowItem) -> bool:
    """Return whether an item is a relationship that has ended, by this machine's clock."""
    return isinstance(item, Relationship) and item.period is not ALWAYS and item.period.has_ended(time.time())


def with_placeholder_ids(item: RelationTuple) -> RelationTuple:
    """Return the relationship with placeholders for its ids, except for a wildcard subject."""
    return item._replace(entity_id="a", subject_id=WILDCARD if item.subject_id == WILDCARD else "b")
