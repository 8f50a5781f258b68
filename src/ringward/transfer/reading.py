"""Defines the options, warnings and base class that the readers of all file formats share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo

from ringward.text.text_file import TextFile
from ringward.transfer.columns import KindOf
from ringward.transfer.source import Row

_MAX_WARNINGS = 100


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """How to read a file; each field is an option of ``ringward import``. Empty values are detected."""

    columns: Sequence[str] = ()
    templates: Sequence[str] = ()
    delimiter: str = ""
    ignored_columns: Sequence[str] = ()
    skip_unmatched: bool = False
    literal_ids: bool = False
    start_column: str = ""
    end_column: str = ""
    end_inclusive: bool = False
    time_zone: tzinfo | None = None


class InputWarnings:
    """Collects warnings about the input. Equal messages are counted, and reported once with their first line."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._first: dict[str, str] = {}

    def add(self, message: str, line: int | str = "", example: str = "") -> None:
        """Record a warning about a row, or without a line about the whole file."""
        if message not in self._first and len(self._first) >= _MAX_WARNINGS:
            message = "further warnings are not shown"
        if message not in self._first:
            self._first[message] = f"{line}: {example!r}" if example else str(line)
        self._counts[message] += 1

    def __iter__(self) -> Iterator[str]:
        """Yield the messages in order of first occurrence."""
        for message, first in self._first.items():
            times = f"{self._counts[message]} times, first in " if self._counts[message] > 1 else ""
            yield f"{message} ({times}line {first})" if first else message


@dataclass(frozen=True, slots=True)
class ReadContext:
    """The state of reading one input. files: the input and the data files that it refers to, as they are opened.

    renamed: the names that the translation of the input's schema has changed.
    """

    options: ReadOptions
    kind_of: KindOf
    warnings: InputWarnings = field(default_factory=InputWarnings)
    files: list[TextFile] = field(default_factory=list)
    renamed: dict[str, str] = field(default_factory=dict)


class FileReader:
    """Defaults for a Source that has rows only."""

    columns: Sequence[str] = ("text",)

    def schemas(self) -> Sequence[str]:
        """Return the schema texts in the file."""
        return ()

    def share_read(self) -> float | None:
        """Return the fraction read so far, if it is known."""
        return None


def with_unique_positions(rows: Iterable[Row], after: int) -> Iterator[Row]:
    """Give increasing positions to rows that may share a line, and yield those after a position."""
    position = 0
    for row in rows:
        position = max(position + 1, row.position)
        if position > after:
            yield row if position == row.position else Row(position, row.items, row.cells, row.line or row.position)
