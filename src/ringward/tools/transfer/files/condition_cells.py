"""Reads the condition of a relationship from SpiceDB's text form, and from the columns of tables and JSON objects."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence

from ringward.model.errors import InvalidRequest
from ringward.model.periods import Period, Relationship, parse_time
from ringward.model.tuples import RelationTuple
from ringward.schema.rules.rule_functions import parse_values
from ringward.tools.client.data_text import DataItem, parse_item
from ringward.tools.transfer.files.columns import words_of
from ringward.tools.transfer.files.command_output import with_separators
from ringward.tools.transfer.source import Conditional, plain_relationship

VALUES_ADVICE = "a condition's values belong in condition_context, or under context in the object condition"

_LIMITED = re.compile(r"([^$\[]*)(\[.*\])", re.DOTALL)  # a relationship, and its suffixes in brackets
_LIMITS = re.compile(r"(?:\[(?!expiration:)([\w/.-]+)(?::(\{.*\}))?\])?(?:\[expiration:([^\]]+)\])?", re.DOTALL)
_COLUMN = re.compile(r"(?:optional )?(?:caveat|condition)(?: (name|context))?")
_PARTS = {"name": "name", "caveatName": "name", "caveat_name": "name", "context": "context"}
_UNSET = ("", "null", "{}", "[]")


def parse_limited_item(text: str) -> DataItem | Conditional:
    """Parse an item as ``parse_item`` does, also accepting SpiceDB's suffixes, and the spaces that zed prints.

    A relationship may end in ``[caveat:{"a": 1}][expiration:TIME]``, or in either part.
    """
    if " " in text:
        text = with_separators(text)
    limited = _LIMITED.fullmatch(text) if text.endswith("]") else None
    if limited is None:
        return plain_relationship(text) or parse_item(text)
    limits = _LIMITS.fullmatch(limited[2])
    if limits is None:
        raise InvalidRequest(f"expected [caveat], [caveat:{{…}}] or [expiration:TIME], got {limited[2]!r}")
    name, values, end = limits.groups()
    relationship = Relationship(RelationTuple.parse(limited[1]), Period.between(None, parse_time(end) if end else None))
    return Conditional(relationship, name, values or "{}") if name else relationship


def is_condition_column(name: str) -> bool:
    """Return whether a column of this name holds a condition or a part of one."""
    return _COLUMN.fullmatch(words_of(name)) is not None


class ConditionColumns:
    """The columns that hold a condition's name, its values, or an object with both.

    Args:
        places: The indexes of the columns to consider.

    Attributes:
        parts: What each such column holds, by index: ``name``, ``context``, or None for either a name or an object.
    """

    def __init__(self, columns: Sequence[str], places: Iterable[int]) -> None:
        self.parts = {place: found[1] for place in places if (found := _COLUMN.fullmatch(words_of(columns[place])))}

    def attach(self, item: DataItem, cells: Sequence[str]) -> DataItem | Conditional:
        """Return an item with the condition of its row, if there is one.

        Raises:
            InvalidRequest: The condition is malformed or contradictory, or the item is an attribute.
        """
        found: dict[str, str] = {}
        for place, column in self.parts.items():
            for part, text in _parts_of(column, cells[place]):
                if text.lower() not in _UNSET and found.setdefault(part, text) != text:
                    raise InvalidRequest(f"has a condition with two values for its {part}")
        if not found:
            return item
        if "name" not in found:
            raise InvalidRequest("has a condition without a name")
        if not isinstance(item, Relationship):
            raise InvalidRequest(f"has a condition, {found['name']!r}, which an attribute cannot have")
        has_values = any(_holds_values(column, cells[place]) for place, column in self.parts.items())
        return Conditional(item, found["name"], found.get("context", "{}"), may_lack_values=not has_values)


def _holds_values(column: str | None, cell: str) -> bool:
    """Return whether a cell is where a condition's values belong, even if it has none."""
    return column == "context" or (column is None and cell.startswith("{"))


def _parts_of(column: str | None, cell: str) -> list[tuple[str, str]]:
    if column or not cell.startswith("{"):
        return [(column or "name", cell)]
    try:
        entries = parse_values(cell).items()
        return [(_PARTS[key], value if isinstance(value, str) else json.dumps(value)) for key, value in entries]
    except KeyError, ValueError:
        raise InvalidRequest(f"has a condition that is not an object with name and context: {cell}") from None
