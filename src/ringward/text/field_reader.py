"""Reads typed fields from a YAML tree, and collects errors with line and path."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import suggestion
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar, plain

_MAX_QUOTED = 100  # how many characters of a value a message quotes, so that the value does not bury the message


class Field(NamedTuple):
    """A node and the path that leads to it, such as ``scenarios[2].checks[0]``; empty for the root."""

    path: str
    node: YamlNode


class FieldReader:
    """Reads the fields of one file, recording errors instead of raising them.

    A field that cannot be read yields an empty value or None.

    Args:
        place: The file's name, for messages.

    Attributes:
        problems: The errors so far, each with its line and path.
        warnings: Unknown keys that do not look like a misspelt known one.
    """

    def __init__(self, place: str) -> None:
        self.problems: list[str] = []
        self.warnings: list[str] = []
        self._place = place

    def place_of(self, field: Field) -> str:
        """Return a field's location as ``file:line``."""
        return f"{self._place}:{field.node.line}"

    def complain(self, field: Field, complaint: str) -> None:
        """Record a problem at a field's location."""
        self.problems.append(self._located(field, complaint))

    def _located(self, field: Field, complaint: str) -> str:
        return (
            f"{self.place_of(field)}: {field.path}: {complaint}"
            if field.path
            else f"{self.place_of(field)}: {complaint}"
        )

    def section(self, field: Field, known: Collection[str]) -> Mapping[str, Field]:
        """Return the fields of a map that are known and have a value, by key.

        A null counts as an empty map. An unknown key is a problem if it resembles a known one, else a warning.
        """
        fields = self.entries(field)
        for key in fields:
            if key in known:
                continue
            if near := suggestion(key, known):
                self.complain(fields[key], f"unknown key{near}")
            else:
                self.warnings.append(self._located(fields[key], "unknown key, passed over"))
        return {key: entry for key, entry in fields.items() if key in known and not _is_absent(entry.node)}

    def entries(self, field: Field) -> Mapping[str, Field]:
        """Return all fields of a map with arbitrary keys, including those without a value; a null counts as empty."""
        if _is_absent(field.node):
            return {}
        if not isinstance(field.node, YamlMap):
            self.complain(field, f"expected keys with values, got {_describe(field.node)}")
            return {}
        prefix = f"{field.path}." if field.path else ""
        return {key: Field(prefix + key, node) for key, node in field.node.entries.items()}

    def items(self, field: Field | None) -> list[Field]:
        """Return the items of a list; a missing field or a null counts as empty."""
        if field is None or _is_absent(field.node):
            return []
        if not isinstance(field.node, YamlList):
            self.complain(field, f"expected a list, got {_describe(field.node)}")
            return []
        return [Field(f"{field.path}[{index}]", node) for index, node in enumerate(field.node.items)]

    def text(self, field: Field) -> str:
        """Return a scalar's text as it is written."""
        if isinstance(field.node, YamlScalar) and not _is_absent(field.node):
            return field.node.text
        self.complain(field, f"expected a text, got {_describe(field.node)}")
        return ""

    def parsed[T](self, field: Field, parse: Callable[[str], T]) -> T | None:
        """Parse a field's text, or record the InvalidRequest of ``parse`` as a problem and return None."""
        if not (text := self.text(field)):
            return None
        try:
            return parse(text)
        except InvalidRequest as error:
            self.complain(field, str(error))
            return None

    def required[T](self, section: Field, field: Field | None, name: str, parse: Callable[[str], T]) -> T | None:
        """Parse a field like ``parsed``, and record a problem at its section if it is missing."""
        if field is None:
            self.complain(section, f"{name} is missing")
            return None
        return self.parsed(field, parse)

    def boolean(self, field: Field) -> bool | None:
        """Return a boolean, or record a problem and return None."""
        if isinstance(field.node, YamlScalar) and isinstance(field.node.value, bool):
            return field.node.value
        self.complain(field, f"expected true or false, got {_describe(field.node)}")
        return None

    def integer(self, field: Field) -> int | None:
        """Return an integer, or record a problem and return None."""
        value = field.node.value if isinstance(field.node, YamlScalar) else None
        if isinstance(value, int) and not isinstance(value, bool):
            return value
        self.complain(field, f"expected a whole number, got {_describe(field.node)}")
        return None


def _is_absent(node: YamlNode) -> bool:
    return isinstance(node, YamlScalar) and node.value is None


def _describe(node: YamlNode) -> str:
    match node:
        case YamlScalar():
            return _clipped(repr(plain(node))) if node.value is not None else "nothing"
        case YamlList():
            return "a list"
        case YamlMap():
            return "a map"


def _clipped(text: str) -> str:
    return text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}…"
