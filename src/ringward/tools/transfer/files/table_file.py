"""Reads CSV and TSV files as Excel, PostgreSQL and other programs write them."""

from __future__ import annotations

import csv
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain, islice, product, repeat
from typing import Any

from ringward.model.errors import InvalidRequest
from ringward.tools.documents.documents import UnusableFile, refuse_secrets
from ringward.tools.documents.not_json import wrapped_json_problem
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.files.columns import Cells, column_name, references_in
from ringward.tools.transfer.files.command_output import keto_table_problem, unfinished_zed_line
from ringward.tools.transfer.files.condition_cells import parse_limited_item
from ringward.tools.transfer.files.json_file import JsonMapper
from ringward.tools.transfer.files.reading import FileReader, ReadContext
from ringward.tools.transfer.files.row_mapping import RowMapper
from ringward.tools.transfer.files.unmapped_columns import UnmappedColumn, unmapped_errors
from ringward.tools.transfer.plain_rows import PlainBlock, plain_block
from ringward.tools.transfer.source import Rejected, Row, RowItem, SpanningCells, new_tuple

_DELIMITERS = (",", ";", "\t", "|")
_NO_DELIMITER = "\x1f"
_HEAD_LINES = 200
_MAX_ABOVE = 10  # rows above the header, such as a title
_REJECTED_HEADINGS = (["line", "reason"], ["reason"])  # what a file of rejected rows has before the original columns
# The rejected rows of an import from Permify have no line numbers, and are recognized by their last columns.
_PERMIFY_ENDING = ["subject_relation", "attribute", "kind", "value"]
_TOTALS = frozenset({"total", "totals", "total:", "subtotal", "grand total", "sum", "summe", "gesamt"})

_NULL = r"\N"  # of PostgreSQL and MySQL
_SPECIAL_SIGNS = "\"'\\\0\r"  # quotes, escapes, and signs of damage
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"t": "\t", "n": "\n", "r": "\r", "b": "\b", "f": "\f", "v": "\v"}

_COLUMNS_HELP = (
    "name them entity_type, entity_id, relation, subject_type, subject_id and perhaps subject_relation, "
    "or say with --row what a row means, such as --row 'document:{id}#owner@user:{owner}'"
)

_Record = tuple[int, Cells, str]  # the line in which a row ends, its cells, and why it is malformed, if it is


@dataclass(frozen=True, slots=True)
class _TableLayout:
    """How a table is read.

    Attributes:
        header_line: The line in which the header ends; 0 if there is none.
        is_escaped: Whether cells have backslash escapes, as in the text format of COPY.
        first_cell: The index at which a row's data begins. In a file of rejected rows, line and reason come first.
        mapped_names: The lower-case names of the columns that templates use, by which a second header is recognized.
    """

    delimiter: str
    columns: list[str]
    mapper: RowMapper | JsonMapper
    header_line: int = 0
    is_escaped: bool = False
    first_cell: int = 0
    mapped_names: frozenset[str] = frozenset()

    @property
    def items(self) -> Callable[[Cells, int], Sequence[RowItem]]:
        """The function that returns the items of a row, given its cells and its line."""
        return self.mapper.items if isinstance(self.mapper, RowMapper) else self._json_items

    @property
    def header_word(self) -> str:
        """A text without which a row cannot be a second header."""
        return max(self.mapped_names, key=len, default="\n").casefold()

    def _json_items(self, cells: Cells, line: int) -> Sequence[RowItem]:
        """Return the items of a rejected row of a JSON file, which has its JSON text in one cell."""
        assert isinstance(self.mapper, JsonMapper)
        self.mapper.schemas.clear()
        rows = self.mapper.rows(cells[0], line)
        if len(rows) == 1 and not self.mapper.schemas:
            return rows[0].items
        return [Rejected("expected one relationship or attribute; import a whole body from a JSON file")]

    def is_other_header(self, cells: Cells) -> bool:
        """Return whether a row is a header whose columns, or their order, differ from the first."""
        if not (self.mapped_names and self.mapped_names.issubset(map(str.lower, cells))):
            return False
        names = [*map(column_name, cells)]
        first = [*map(column_name, self.columns)]
        return len({*names} & {*first} - {""}) > 1 and names[: len(first)] != first

    def plain_block(self, lines: Sequence[str], first: int) -> PlainBlock | None:
        """Return the block of some lines below the header, given the first one's number; None unless all are plain."""
        template = self.mapper.sole_template if isinstance(self.mapper, RowMapper) else None
        columns = self._bare_columns(lines) if template else ()
        if not (template and columns):
            return None
        return plain_block(range(first, first + len(lines)), lines, template.texts_of(columns), self._bare_row)

    def _bare_columns(self, lines: Sequence[str]) -> Sequence[Cells]:
        """Return the cells of each column, or nothing if ``TableFile`` may do more with a line than split it."""
        text = "".join(lines).replace("\r\n", "\n")
        width = len(self.columns)
        if (
            self.first_cell
            or any(map(text.__contains__, _SPECIAL_SIGNS))
            or (self.mapped_names and self.header_word in text.casefold())
            or max(map(len, lines)) >= csv.field_size_limit()
            or set(map(str.count, lines, repeat(self.delimiter))) != {width - 1}
        ):
            return ()
        cells = text.removesuffix("\n").replace("\n", self.delimiter).split(self.delimiter)
        columns = [cells[place::width] for place in range(width)]
        firsts = set(map(str.strip, columns[0]))
        # The first cell reveals a repeated header and a total.
        return () if self.columns[0] in firsts or not _TOTALS.isdisjoint(map(str.lower, firsts)) else columns

    def _bare_row(self, line: int, text: str) -> Row:
        cells = [*map(str.strip, text.split(self.delimiter))]
        return new_tuple(Row, (line, self.items(cells, line), cells, ""))

    def reader(self, lines: Iterable[str]) -> Any:
        """Return a ``csv.reader`` for the lines."""
        if self.is_escaped or self.delimiter == _NO_DELIMITER:
            return csv.reader(lines, delimiter=self.delimiter, quoting=csv.QUOTE_NONE, strict=True)
        return csv.reader(lines, delimiter=self.delimiter, strict=True)


class TableFile(FileReader):
    """Reads the rows of a table.

    Reading raises UnusableFile if the columns are not recognized.
    """

    def __init__(self, file: TextFile, context: ReadContext) -> None:
        self._file = file
        self._context = context
        self._last_line = "\n"
        self._lines_read = 0

    def share_read(self) -> float | None:
        """See ``ImportSource``."""
        return self._file.share_read()

    def check_columns(self) -> Sequence[str]:
        """See ``FileReader``."""
        self._context = replace(self._context, is_checked=True)
        errors = self._column_errors()
        if not errors:
            self._file.ensure_decodable()  # or a bad byte near the end would stop the import midway
        return errors

    def _column_errors(self) -> Sequence[str]:
        with self._file.reading_ahead(), self._file.opened() as text:
            layout, lines = self._begin(self._file.lines(text))
            if layout is None:
                return ()
            mapper = layout.mapper
            place = self._file.place
            records = self._records(layout, lines, layout.header_line)
            rows = ((line, cells) for line, cells, fault in records if not fault)
            if isinstance(mapper, JsonMapper):
                return mapper.check(((line, cells[0]) for line, cells in rows), place)
            if layout.delimiter == _NO_DELIMITER and self._file.head().partition("\n")[0].rstrip().endswith('"'):
                # An export that was cut inside of a relationship begins like a list of relationships in text form.
                JsonMapper(self._context).check(((line, cells[0]) for line, cells in rows), place)
                return ()
            if layout.delimiter == _NO_DELIMITER and (line := unfinished_zed_line(lines)):
                raise UnusableFile(
                    f"{place}:{line}: the last line has no newline, so zed's output seems to be cut off, and a caveat,"
                    " an expiration or a ban may be missing; read the relationships again, or add the newline if the"
                    " file is whole"
                )
            if not mapper.unmapped:
                return ()
            found: dict[int, UnmappedColumn] = {}
            for line, cells in rows:
                found = {each.number: each for each in mapper.check(cells, line)} | found
                if len(found) == len(mapper.unmapped):
                    break
            return unmapped_errors([found[number] for number in sorted(found)], place)

    def rows(self, after: int) -> Iterator[Row]:
        """Yield the rows after a position, which is the number of the line in which a row ends."""
        with self._file.opened() as text:
            layout, lines = self._begin(self._file.lines(text))
            if layout:
                self.columns = layout.columns
                yield from _rows(layout, self._records(layout, lines, after))

    def blocks(self, after: int, size: int) -> Iterator[Row | PlainBlock]:
        """See ``BlockSource``."""
        with self._file.opened() as text:
            layout, lines = self._begin(self._file.lines(text))
            if layout is None:
                return
            self.columns = layout.columns
            top = islice(lines, max(after, layout.header_line))
            yield from _rows(layout, self._records(layout, top, after, more=lines))
            line = self._lines_read
            while some := list(islice(lines, size)):
                if block := layout.plain_block(some, line + 1):
                    yield block
                    line += len(some)
                else:
                    yield from _rows(layout, self._records(layout, iter(some), after, line=line, more=lines))
                    line = self._lines_read

    def _begin(self, text: Iterator[str]) -> tuple[_TableLayout | None, Iterator[str]]:
        """Return the layout, or None for an empty file, and all lines."""
        blank = 0
        first = next(text, "")
        while first and not first.strip(' \t\r\n,;|"\xa0'):
            blank += 1
            first = next(text, "")
        if not first:
            return None, text
        # Keep an empty line for each skipped one, so that line numbers stay right.
        head = [*["\n"] * blank, first, *islice(text, _HEAD_LINES)]
        try:
            layout = self._layout(head)
        except (InvalidRequest, csv.Error) as error:
            refuse_secrets("".join(head), place=self._file.place)
            raise UnusableFile(f"{self._file.place}: {wrapped_json_problem(''.join(head)) or error}") from error
        self._record_shape(layout)
        # A cell \N among tabs marks the text format of COPY, which escapes with backslashes and does not quote.
        if layout.delimiter == "\t" and any(_NULL in line.rstrip("\r\n").split("\t") for line in head):
            layout = replace(layout, is_escaped=True)
        return layout, chain(head, text)

    def _record_shape(self, layout: _TableLayout) -> None:
        shape = self._context.shape
        shape.has_table = True
        shape.is_retry = layout.first_cell > 0
        if isinstance(layout.mapper, RowMapper):
            shape.columns.update(map(column_name, layout.columns))
            shape.has_times |= layout.mapper.has_times

    def _records(
        self, layout: _TableLayout, lines: Iterator[str], after: int, *, line: int = 0, more: Iterable[str] = ()
    ) -> Iterator[_Record]:
        """Yield the records that begin in some lines and end after a position, and then set ``_lines_read``.

        Args:
            line: The number of lines before them.
            more: The lines after them, in which their last quoted cell may go on.
        """
        handed: list[str] = []
        reader = layout.reader(self._lines_for_reader(handed, chain(lines, more)))
        max_cell = csv.field_size_limit()
        header_word = layout.header_word
        for text in lines:
            line += 1
            begins = line
            self._last_line = text
            # Splitting is several times as fast as the csv module, which is needed only for quotes.
            if '"' not in text and len(text) < max_cell:
                cells = text.split(layout.delimiter)
            else:
                handed.append(text)
                line, cells, fault = self._read_quoted(reader, line)
                if fault:
                    if line > after:
                        yield line, cells, fault
                    continue
            if line > after and line != layout.header_line:
                record = self._record(line, cells, layout, header_word)
                if record:
                    yield record if line == begins else (line, SpanningCells(record[1]), record[2])
        self._lines_read = line

    def _lines_for_reader(self, handed: list[str], lines: Iterator[str]) -> Iterator[str]:
        """Yield each line that is handed over, and the following lines for as long as a quoted cell goes on."""
        while line := handed.pop() if handed else next(lines, ""):
            self._last_line = line
            yield line

    def _read_quoted(self, reader: Any, begins: int) -> tuple[int, list[str], str]:
        """Read the row that begins in a line, or raise UnusableFile."""
        before = reader.line_num
        try:
            cells = next(reader)
        except csv.Error as error:
            # A stray quote within one line spoils only that row. Any other error may have swallowed later rows.
            if "expected after" not in str(error) or reader.line_num > before + 1:
                message = f"{self._file.place}:{begins}: a quoted cell does not end; is the file whole?"
                raise UnusableFile(message) from error
            return begins, [self._last_line.strip()], "a quote within a quoted cell must be doubled"
        further_lines = reader.line_num - before - 1
        if further_lines:
            self._context.warnings.add("a quoted cell spans several lines, which are read as one row", begins)
        return begins + further_lines, cells, ""

    def _record(self, line: int, cells: list[str], layout: _TableLayout, header_word: str) -> _Record | None:
        """Return the record for some cells; None for a blank row or a title."""
        cells = [*map(str.strip, cells)]
        text = "".join(cells)
        if not text:
            return None
        if layout.first_cell or "\\" in text or "'" in text:
            cells = _unescaped(cells[layout.first_cell :], is_escaped=layout.is_escaped)
            text = "".join(cells)
        if header_word in text.casefold() and line > layout.header_line and layout.is_other_header(cells):
            raise UnusableFile(f"{self._file.place}:{line}: a second header has other columns; split the file there")
        width = len(layout.columns)
        # A short row is padded, unless the file may be truncated or a missing cell could limit access.
        if len(cells) < width:
            if not self._last_line.endswith(("\n", "\r")):
                return line, cells, "the file ends within this row; is it whole?"
            needed = layout.mapper.min_cells if isinstance(layout.mapper, RowMapper) else 0
            if len(cells) < needed and line > layout.header_line:
                column = layout.columns[needed - 1]
                return line, cells, f"ends before the column {column!r}, which may limit access; write empty cells too"
            cells += [""] * (width - len(cells))  # Excel leaves out empty cells at the end
        if line < layout.header_line:
            return self._row_above_header(line, cells, layout)
        self._warn_if_suspect(line, cells, text)
        if len(cells) > width and any(cells[width:]):
            fault = f"has more cells than columns ({len(cells)} for {width}); quote cells with {layout.delimiter!r}"
        elif cells == layout.columns:
            fault = "repeats the header"
        else:
            fault = ""
        return line, cells, fault

    def _warn_if_suspect(self, line: int, cells: Cells, text: str) -> None:
        if cells[0].lower() in _TOTALS:
            self._context.warnings.add("a row looks like a total, not like data", line, cells[0])
        if "\0" in text:  # a string attribute may have one, but more likely the file is damaged
            self._context.warnings.add("a row has a NUL character", line, next(cell for cell in cells if "\0" in cell))

    def _row_above_header(self, line: int, cells: list[str], layout: _TableLayout) -> _Record | None:
        if any(not isinstance(item, Rejected) for item in layout.items(cells, line)):
            return line, cells, f"looks like data, but is above the header (line {layout.header_line})"
        if not cells[0].lower().startswith("sep="):
            self._context.warnings.add("a row above the header is taken as a title", line, cells[0])
        return None

    def _layout(self, head: Sequence[str]) -> _TableLayout:
        """Detect the layout of a table from its first lines, or raise InvalidRequest."""
        options = self._context.options
        first = 0  # the header line of a table without a header: 0, or 1 to skip "sep=;"
        delimiters: Sequence[str] = [options.delimiter] if options.delimiter else _DELIMITERS
        # A first line such as "sep=;" tells Excel the delimiter.
        if head[0].lower().startswith("sep=") and len(head[0].strip()) == 5:
            first = 1
            delimiters = [head[0][4]]
            head = ["\n", *head[1:]]
        if problem := keto_table_problem("".join(head)):
            raise InvalidRequest(problem)
        if layout := self._layout_of_rejected(head):
            return layout
        rows = {delimiter: _first_rows(head, delimiter)[:_MAX_ABOVE] for delimiter in delimiters}
        tops = {delimiter: found[0][1] if found else [] for delimiter, found in rows.items()}
        if options.columns:
            # Choose the first delimiter that splits the top row into as many cells as --columns names.
            delimiter = max(delimiters, key=lambda each: len(tops[each]) == len(options.columns))
            return self._layout_of(delimiter, options.columns, first)
        # The header is the first row whose columns can be mapped; a title may stand above it.
        for delimiter in delimiters:
            for line, cells in rows[delimiter]:
                with suppress(InvalidRequest):
                    layout = self._layout_of(delimiter, cells, line)
                    # Templates that refer to columns only by number fit any row, so this one may be data.
                    if options.templates and all(map(str.isdecimal, references_in(options.templates))):
                        message = "the first row is taken as the header; if it is data, pass --columns"
                        self._context.warnings.add(message, line, delimiter.join(cells))
                        return replace(layout, mapped_names=frozenset())
                    return layout
        # Without a header, the file may still have one item per line in the text form.
        if not options.templates and _is_item_text(next(filter(str.strip, head), "").strip()):
            return self._layout_of(_NO_DELIMITER, ["relationship"], first)
        delimiter = max(delimiters, key=lambda each: len(tops[each]))
        return self._layout_of(delimiter, tops[delimiter], first)  # raises, naming what the likeliest header lacks

    def _layout_of(self, delimiter: str, header: Sequence[str], header_line: int) -> _TableLayout:
        """Return the layout for a header, or raise InvalidRequest if its columns cannot be mapped."""
        columns = list(header)
        while columns and not columns[-1]:
            columns.pop()
        mapper = RowMapper(columns, self._context)
        if not mapper.templates:
            raise InvalidRequest(f"unrecognized columns {', '.join(columns)[:200]}; {_COLUMNS_HELP}")
        names = frozenset(columns[place].lower() for template in mapper.templates for place in template.used)
        return _TableLayout(delimiter, columns, mapper, header_line, mapped_names=names if header_line else frozenset())

    def _layout_of_rejected(self, head: Sequence[str]) -> _TableLayout | None:
        """Return the layout of a file of rejected rows, whatever the format of their source; None for other files."""
        for delimiter, heading in product(_DELIMITERS, _REJECTED_HEADINGS):
            line, cells = next(iter(_first_rows(head, delimiter)), (0, []))
            if cells[: len(heading)] != heading or (heading == ["reason"] and cells[-4:] != _PERMIFY_ENDING):
                continue
            columns = cells[len(heading) :]
            if columns == ["json"]:
                return _TableLayout(delimiter, columns, JsonMapper(self._context), line, first_cell=len(heading))
            with suppress(InvalidRequest):
                layout = self._layout_of(delimiter, ["relationship"] if columns == ["text"] else columns, line)
                return replace(layout, first_cell=len(heading))
        return None


def _rows(layout: _TableLayout, records: Iterable[_Record]) -> Iterator[Row]:
    items_of = layout.items
    for line, cells, fault in records:
        yield new_tuple(Row, (line, [Rejected(fault)] if fault else items_of(cells, line), cells, ""))


def _first_rows(head: Sequence[str], delimiter: str) -> list[tuple[int, list[str]]]:
    """Return the non-empty rows of the first lines, each with the line in which it ends."""
    reader = csv.reader(head, delimiter=delimiter)
    return [(reader.line_num, [cell.strip() for cell in cells]) for cells in reader if any(map(str.strip, cells))]


def _is_item_text(text: str) -> bool:
    try:
        parse_limited_item(text)
    except InvalidRequest:
        return False
    return True


def _unescaped(cells: list[str], *, is_escaped: bool) -> list[str]:
    """Return the cells without null markers, backslash escapes, and the apostrophe that guards against formulas."""
    cells = ["" if cell == _NULL else cell for cell in cells]
    if is_escaped:
        cells = [_ESCAPE.sub(lambda found: _ESCAPED.get(found[1], found[1]), cell) for cell in cells]
    return [cell[1:] if cell[:1] == "'" and cell.lstrip("'")[:1] in ("=", "+", "-", "@") else cell for cell in cells]
