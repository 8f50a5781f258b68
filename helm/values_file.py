"""Parses the chart's ``values.yaml`` into values, each with its key, its default and the comment above it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

PATH = Path(__file__).parent / "ringward" / "values.yaml"


class Undocumented(ValueError):
    """A value without a comment above it."""


@dataclass(frozen=True, slots=True)
class ChartValue:
    """One value or section of ``values.yaml``.

    A mapping in braces is a value; one that is written over several lines is a section.

    Attributes:
        place: The path of keys from the root.
        is_section: Whether it only groups other values. A section has no default.
    """

    place: tuple[str, ...]
    comment: str
    is_section: bool = False
    default: Any = None

    @property
    def key(self) -> str:
        """The dotted key, such as ``cluster.keySecret.name``."""
        return ".".join(self.place)


def entries(text: str) -> list[ChartValue]:
    """Return all values and sections, in the order of the file.

    Raises:
        Undocumented: A value has no comment.
    """
    root = yaml.compose(text, yaml.SafeLoader)
    if not isinstance(root, yaml.MappingNode):
        raise TypeError("values are a mapping")
    return list(_entries(root, (), text.splitlines()))


def _entries(section: yaml.MappingNode, above: tuple[str, ...], lines: list[str]) -> Iterator[ChartValue]:
    for name, value in section.value:
        place = (*above, name.value)
        comment = _comment_above(lines, name.start_mark.line)
        if isinstance(value, yaml.MappingNode) and not value.flow_style:
            yield ChartValue(place, comment, is_section=True)
            yield from _entries(value, place, lines)
            continue
        if not comment:
            raise Undocumented(f"{PATH.name}:{name.start_mark.line + 1}: {name.value} has no comment above it")
        yield ChartValue(place, comment, default=yaml.safe_load(yaml.serialize(value, Dumper=yaml.SafeDumper)))


def _comment_above(lines: list[str], line: int) -> str:
    found: list[str] = []
    while line > 0 and lines[line - 1].lstrip().startswith("#"):
        line -= 1
        found.insert(0, lines[line].strip().removeprefix("#").strip())
    return " ".join(found)
