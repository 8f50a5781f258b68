"""Reads typed fields from a YAML tree, and collects errors with line and path."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple, TypeVar

from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import suggestion
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar, plain

T = TypeVar("T")

_MAX_QUOTED = 100  # characters of a value: one of several lines would hide the message


class Field(NamedTuple):
    """A node and the path that leads to it, such as ``scenarios[2].checks[0]``; empty for the root."""

    path: str
    node: YamlNode


class FieldReader:
    """Reads fields of one file. Everything wrong is added to ``problems``; what cannot be read is left out.

    warnings: keys that nothing reads, and that do not look like one misspelt.
    """

    def __init__(self, place: str) -> None:
        self.problems: list[str] = []
        self.warnings: list[str] = []
        self._place = place

    def place_of(self, field: Field) -> str:
        """Where the field stands, ``file:line``."""
        return f"{self._place}:{field.node.line}"

    def complain(self, field: Field, complaint: str) -> None:
        """Add a problem that stands at a field."""
        self.problems.append(self._located(field, complaint))

    def _located(self, field: Field, complaint: str) -> str:
        return (
            f"{self.place_of(field)}: {field.path}: {complaint}"
            if field.path
            else f"{self.place_of(field)}: {complaint}"
        )

    def section(self, field: Field, known: Collection[str]) -> Mapping[str, Field]:
        """The fields of a map that have a value, by key. Nothing there is the empty map.

        An unknown key is a problem if it is near to a known one, else a warning.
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
        """The fields of a map with free keys, by key, those without a value too. Nothing there is the empty map."""
        if _is_absent(field.node):
            return {}
        if not isinstance(field.node, YamlMap):
            self.complain(field, f"expected keys with values, got {_describe(field.node)}")
            return {}
        prefix = f"{field.path}." if field.path else ""
        return {key: Field(prefix + key, node) for key, node in field.node.entries.items()}

    def items(self, field: Field | None) -> list[Field]:
        """The items of a list; nothing there is the empty list."""
        if field is None or _is_absent(field.node):
            return []
        if not isinstance(field.node, YamlList):
            self.complain(field, f"expected a list, got {_describe(field.node)}")
            return []
        return [Field(f"{field.path}[{index}]", node) for index, node in enumerate(field.node.items)]

    def text(self, field: Field) -> str:
        """A text as written."""
        if isinstance(field.node, YamlScalar) and not _is_absent(field.node):
            return field.node.text
        self.complain(field, f"expected a text, got {_describe(field.node)}")
        return ""

    def parsed(self, field: Field, parse: Callable[[str], T]) -> T | None:
        """What ``parse`` makes of a text; its InvalidRequest becomes a problem."""
        if not (text := self.text(field)):
            return None
        try:
            return parse(text)
        except InvalidRequest as error:
            self.complain(field, str(error))
            return None

    def required(self, section: Field, field: Field | None, name: str, parse: Callable[[str], T]) -> T | None:
        """As ``parsed``; a field that is not there is a problem of its section."""
        if field is None:
            self.complain(section, f"{name} is missing")
            return None
        return self.parsed(field, parse)

    def truth(self, field: Field) -> bool | None:
        """True or false."""
        if isinstance(field.node, YamlScalar) and isinstance(field.node.value, bool):
            return field.node.value
        self.complain(field, f"expected true or false, got {_describe(field.node)}")
        return None

    def integer(self, field: Field) -> int | None:
        """A whole number."""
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
