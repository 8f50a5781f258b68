"""Defines the options, warnings and base class that the readers of all file formats share."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import tzinfo
from typing import NamedTuple

from ringward.model.errors import InvalidRequest, InvalidSchema, LimitExceeded
from ringward.schema.faults import schema_problems
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from ringward.tools.transfer.files.columns import KindOf
from ringward.tools.transfer.source import ImportSource, Row

_MAX_WARNINGS = 100


class RowFilter(NamedTuple):
    """A condition of ``--where``.

    Attributes:
        value: The value to match, normalized by ``filter_value``.
        is_negated: Whether the condition is ``COLUMN!=``, which requires a cell that is not empty.
    """

    column: str
    value: str
    is_negated: bool

    @classmethod
    def parse(cls, text: str) -> RowFilter:
        """Parse ``status=active`` or ``accepted_at!=``, whose value may be quoted, or raise InvalidRequest."""
        found = re.fullmatch(r"""([^=]+?)\s*(!?)==?\s*(["']?)(.*)\3""", text.strip(), re.DOTALL)
        if found is None:
            raise InvalidRequest(f"expected COLUMN=VALUE or COLUMN!=, got {text!r}")
        value = filter_value(found[4])
        if found[2] and value:
            raise InvalidRequest(f"{text!r} would let unforeseen values pass; name the values to import with =")
        return cls(found[1], value, bool(found[2]))


def filter_value(text: str) -> str:
    """Return a text as ``--where`` compares it: case-folded, and empty for a null."""
    text = text.strip().casefold()
    return "" if text in ("null", r"\n") else text


@dataclass(frozen=True, slots=True)
class FileOptions:
    """The options of ``ringward import`` that say how to read a file.

    What is left empty is detected from the file.
    """

    columns: Sequence[str] = ()
    templates: Sequence[str] = ()
    delimiter: str = ""
    ignored_columns: Sequence[str] = ()
    skip_unmatched: bool = False
    literal_ids: bool = False
    literal_values: bool = field(default=False, repr=False)  # the repr names the saved progress of an import
    start_column: str = ""
    end_column: str = ""
    end_inclusive: bool = False
    time_zone: tzinfo | None = None
    date_format: str = ""
    filters: Sequence[RowFilter] = ()


class InputWarnings:
    """Collects warnings about the input.

    Equal messages are counted, and reported once with their first line.
    """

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

    @contextmanager
    def muted(self) -> Iterator[None]:
        """Discard the warnings of a block that reads ahead, since the import gives them again."""
        before = self._counts.copy(), self._first.copy()
        yield
        self._counts, self._first = before

    def __iter__(self) -> Iterator[str]:
        """Yield the messages in order of first occurrence."""
        for message, first in self._first.items():
            times = f"{self._counts[message]} times, first in " if self._counts[message] > 1 else ""
            yield f"{message} ({times}line {first})" if first else message


@dataclass(slots=True)
class InputShape:
    """What the readers have found in an input.

    Attributes:
        columns: The columns of all its rows, normalized by ``column_name``.
        has_table: Whether it has CSV or TSV.
        has_times: Whether a column holds a start or an end.
        is_retry: Whether it is a file of rejected rows.
        export_problem: If it is a piece of an export, an error that names the first line that shows this.
    """

    columns: set[str] = field(default_factory=set)
    has_table: bool = False
    has_times: bool = False
    is_retry: bool = False
    export_problem: str = ""


@dataclass(frozen=True, slots=True)
class ReadContext:
    """The state of reading one input.

    Attributes:
        files: The input and the files that it refers to, in the order in which they are opened.
        renamed: The new name for each name that the translation of the input's schema has changed.
        is_checked: Whether ``check_columns`` has seen all rows, so that they need not be examined again.
        tenant: The tenant that gets the rows, if any.
        has_bans: Returns whether its schema has bans; False until that is settled.
    """

    options: FileOptions
    kind_of: KindOf
    warnings: InputWarnings = field(default_factory=InputWarnings)
    files: list[TextFile] = field(default_factory=list)
    renamed: dict[str, str] = field(default_factory=dict)
    is_checked: bool = False
    shape: InputShape = field(default_factory=InputShape)
    tenant: str = ""
    has_bans: Callable[[], bool] = lambda: False


class FileReader(ImportSource):
    """The base class of readers, with the defaults for a file that has only rows.

    Attributes:
        tenant: The tenant that the file names, if any.
    """

    columns: Sequence[str] = ("text",)
    tenant = ""
    _context: ReadContext

    def check_columns(self) -> Sequence[str]:
        """Read ahead, and return an error for each file that has unmapped columns.

        Without this check, ``rows`` raises UnusableFile when it reaches such a column.

        Raises:
            UnusableFile: The file cannot be read with these options.
        """
        if self._context.options.filters:
            raise UnusableFile(f"{self._context.files[0].place} has no columns for --where to test")
        return ()

    def has_schema(self) -> bool:
        """Return whether the file has a schema, which is known after ``check_columns`` or ``rows``."""
        return False

    def schemas(self) -> Sequence[str]:
        """Return the schema texts in the file, which are known after ``check_columns``."""
        return ()

    def share_read(self) -> float | None:
        """Return the fraction read so far, if it is known."""
        return None


def checked_schema(file: SchemaFile, context: ReadContext) -> str:
    """Return the text that a node stores for a schema, and record its warnings.

    Raises:
        UnusableFile: The schema does not compile.
    """
    try:
        composed = ComposedSchema([file])
        compiled = composed.compile()
    except InvalidSchema as error:
        raise UnusableFile(*schema_problems(error)) from error
    except LimitExceeded as error:
        raise UnusableFile(f"{file.name}: {error}") from error
    for warning in composed.warnings(compiled):
        context.warnings.add(str(warning))
    return composed.text


def with_unique_positions(rows: Iterable[Row], after: int) -> Iterator[Row]:
    """Give increasing positions to rows that may share a line, and yield those after a position."""
    position = 0
    for row in rows:
        position = row.position if row.position > position else position + 1
        if position > after:
            yield row if position == row.position else Row(position, row.items, row.cells, row.line or row.position)
