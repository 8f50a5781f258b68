"""Maps the cells of a row to relationships and attributes, and accounts for the cells that no template uses.

A start or end column, recognized by its name or named by an option, gives its time to the row's relationships. Any
other column must be in a template or be named by an option, or the import stops. Only a column that has neither a name
nor a value needs no option.

In this module a *place* is the index of a column.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from datetime import datetime

from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.tools.client.data_text import DataItem
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.files.columns import Cells, column_name, place_of, template_of, templates_for, words_of
from ringward.tools.transfer.files.command_output import KETO_ID_ADVICE
from ringward.tools.transfer.files.condition_cells import ConditionColumns, parse_limited_item
from ringward.tools.transfer.files.reading import ReadContext, filter_value
from ringward.tools.transfer.files.time_columns import in_zone, is_midnight, read_time
from ringward.tools.transfer.files.unmapped_columns import UnmappedColumn, unmapped_errors
from ringward.tools.transfer.source import Conditional, Rejected, RowItem

_UNSET = frozenset({"null", "{}", "[]"})
# Values that mean "does not end". 2**63 - 1 is the expiring transaction id of a row that is live.
_NEVER = _UNSET | {"false", "f", "no", "n", "0", "never", "infinity", str(2**63 - 1)}
_NO_START = _UNSET | {"0", "-infinity"}
_START = re.compile(r"starts? ?(at|date|time)|valid ?from|not ?before")
_END = re.compile(
    r"(optional )?(expires?|expiry|expiration)( ?(at|on|date|time))?|ends? ?(at|date|time)|(valid ?)?until|valid ?to"
    r"|not ?after"
)


class RowMapper:
    """Maps rows with the given columns to items.

    Attributes:
        templates: The templates of the options, else those for well-known columns; empty if there are neither.
        unmapped: The indexes of the columns that may stop the import.
        has_times: Whether a column holds a start or an end.
        sole_template: The template that alone decides the item of every row, if there is such a one.
        min_cells: A row with fewer cells lacks one that may limit access.

    Raises:
        InvalidRequest: A template or an option does not fit the columns.
    """

    def __init__(self, columns: Sequence[str], context: ReadContext) -> None:
        options = context.options
        kind_of = context.kind_of
        given = [template_of(text, columns, kind_of) for text in options.templates]
        self.templates = given or templates_for(columns, kind_of)
        self._columns = columns
        self._context = context
        names = [column_name(column) for column in columns]
        ignored = set(map(column_name, options.ignored_columns))
        used = {place for template in self.templates for place in template.used}
        checked = [place for place, name in enumerate(names) if name not in ignored]
        self._bounds = self._find_bounds([place for place in checked if place not in used])  # [start, end]
        self.has_times = self._bounds != [None, None]
        self._conditions = ConditionColumns(columns, (place for place in checked if place not in used))
        self._is_text = names == ["relationship"] and not given  # each row is one item in its text form
        self._filters: dict[tuple[int, bool], set[str]] = {}  # (place, is_negated) -> the values of --where
        for column, value, is_negated in options.filters:
            self._filters.setdefault((place_of(column, columns), is_negated), set()).add(value)
        # These columns need no template: times, conditions, and those that --where pins to given values. A negated
        # filter only requires some value, which may still limit access.
        settled = {*self._bounds, *(place for place, is_negated in self._filters if not is_negated)}
        settled |= self._conditions.parts.keys()
        self._used = [place for place in checked if place in used - settled]
        unused = [place for place in checked if place not in used | settled]
        # A column with the name of an earlier, mapped column is harmless as long as both have the same value.
        firsts = {place: names.index(names[place]) for place in unused if names[place]}
        self._repeated = {place: first for place, first in firsts.items() if first in used | settled}
        self.unmapped = [place for place in unused if place not in self._repeated]
        limiting = [*self._bounds, *self._conditions.parts, *(place for place, _ in self._filters)]
        if len(given) > 1 and context.has_bans():  # one template may grant, while another lacks the cell of its ban
            limiting += used
        self.min_cells = max((place + 1 for place in limiting if place is not None), default=0)
        has_other_rules = self._filters or self.has_times or self._conditions.parts or unused
        self.sole_template = self.templates[0] if len(self.templates) == 1 and not has_other_rules else None

    def items(self, cells: Cells, line: int) -> Sequence[RowItem]:  # noqa: C901, PLR0912 - runs for every row
        """Return the items of a row, which are none only if the user asked to skip such rows.

        Raises:
            UnusableFile: The row has an unmapped column.
        """
        if self._filters and not self._passes_filters(cells):
            return []
        try:
            if self._is_text and (cells[0].endswith("]") or " " in cells[0]):
                return [parse_limited_item(cells[0])]
            items = []
            for template in self.templates:
                item = template.item_of(cells)
                if item is not None:
                    items.append(item)
        except InvalidRequest as error:
            return [Rejected(str(error))]
        if not items:
            return [] if self._context.options.skip_unmatched else [Rejected(self._why_unmatched(cells))]
        if self.unmapped and not self._context.is_checked and (errors := unmapped_errors([*self.check(cells, line)])):
            raise UnusableFile(*errors)
        if self._repeated or len(items) < len(self.templates):
            fault = self._why_cell_is_lost(cells)
            if fault:
                return [Rejected(fault)]
        try:
            period = self._period(cells, line) if self.has_times else ALWAYS
        except InvalidRequest as error:
            return [Rejected(str(error), items)]
        if period == ALWAYS and not self._conditions.parts:
            return items
        return [self._limited(item, period, cells) for item in items]

    def check(self, cells: Cells, line: int) -> Iterator[UnmappedColumn]:
        """Yield the unmapped columns that stop the import at this row."""
        if self.unmapped and self._is_imported(cells):
            for place in self.unmapped:
                if self._columns[place] or cells[place]:
                    yield UnmappedColumn(self._columns[place], place + 1, line, cells[place])

    def matches(self, cells: Cells) -> bool:
        """Return whether a row has all the cells of any template."""
        return any(all(map(cells.__getitem__, each.needed)) for each in self.templates)

    def _limited(self, item: DataItem, period: Period, cells: Cells) -> DataItem | Conditional | Rejected:
        """Return an item with the times and the condition of its row."""
        if period != ALWAYS:
            if not (isinstance(item, Relationship) and item.period == ALWAYS):
                return Rejected(f"{item} cannot be limited {period}", [item])
            item = Relationship(item.key, period)
        try:
            return self._conditions.attach(item, cells)
        except InvalidRequest as error:
            return Rejected(str(error), [item])

    def _is_imported(self, cells: Cells) -> bool:
        return self._passes_filters(cells) and self.matches(cells)

    def _passes_filters(self, cells: Cells) -> bool:
        tests = self._filters.items()
        return all((filter_value(cells[place]) in values) != is_negated for (place, is_negated), values in tests)

    def _find_bounds(self, unused: Sequence[int]) -> list[int | None]:
        """Return the indexes of the start and the end: as the options name them, or else by their usual names."""
        options = self._context.options
        columns = self._columns
        named = [place_of(name, columns) if name else None for name in (options.start_column, options.end_column)]
        unnamed = [place for place in unused if place not in named]
        return [
            next((place for place in unnamed if usual.fullmatch(words_of(columns[place]))), None) if at is None else at
            for at, usual in zip(named, (_START, _END), strict=True)
        ]

    def _period(self, cells: Cells, line: int) -> Period:
        """Return the period of a row, or raise InvalidRequest."""
        times = []
        for place, read in zip(self._bounds, (self._start, self._end), strict=True):
            try:
                times.append(read(cells[place], line) if place is not None and cells[place] else None)
            except InvalidRequest as error:
                raise InvalidRequest(f"has a time limit in {self._columns[place or 0]}: {error}") from error
        return Period.between(*times)

    def _start(self, cell: str, _line: int) -> datetime | None:
        options = self._context.options
        if cell.lower() in _NO_START:
            return None
        if cell.lower() in _NEVER:
            raise InvalidRequest(f"a start of {cell!r} never comes")
        return in_zone(read_time(cell, options.date_format), options.time_zone)

    def _end(self, cell: str, line: int) -> datetime | None:
        options = self._context.options
        warnings = self._context.warnings
        if cell.lower() in _NEVER:
            return None
        time = read_time(cell, options.date_format)
        end = in_zone(time, options.time_zone, includes_day=options.end_inclusive)
        if is_midnight(time):
            if time.tzinfo and options.end_inclusive:
                warnings.add("--end-inclusive adds no day to a time with a zone; access ends as the day begins", line)
            elif not (time.tzinfo or options.end_inclusive):
                warnings.add("access ends when its end date begins; --end-inclusive adds that day", line)
        return end

    def _why_cell_is_lost(self, cells: Cells) -> str:
        """Return why a row has a value that none of its items gets, or "" if it has none."""
        for place, first in self._repeated.items():
            if cells[place] and cells[place] != cells[first]:
                return f"column {self._columns[place]!r} has two different values"
        used = {place for each in self.templates if all(map(cells.__getitem__, each.needed)) for place in each.used}
        for place in self._used:
            if cells[place] and place not in used:
                column = self._columns[place]
                needed = next(each.needed for each in self.templates if place in each.used)
                empty = next(self._columns[at] for at in needed if not cells[at])
                return (
                    f"column {column!r} would be lost, since {empty!r} is empty;"
                    f" --ignore-column {shlex.quote(column)} imports the rest of such rows"
                )
        return ""

    def _why_unmatched(self, cells: Cells) -> str:
        if not self._context.options.templates:
            return "has no relation" if self.templates else _why_no_template(self._columns)
        empty = {self._columns[place] for each in self.templates for place in each.needed if not cells[place]}
        return f"matches no --row template (empty: {', '.join(sorted(empty))}); --skip-unmatched skips such rows"


def _why_no_template(columns: Sequence[str]) -> str:
    names = set(map(column_name, columns))
    if names >= {"namespace", "object", "relation", "subject_id"}:
        return KETO_ID_ADVICE
    if "relation" in names:
        return "has a relation, but not both an entity and a subject, each with a type and an id"
    if "attribute" in names:
        return "has an attribute, but not both a value and an entity with a type and an id"
    return "has neither a relation nor an attribute"


def is_time_column(name: str) -> bool:
    """Return whether a column of this name holds a start or an end."""
    return any(usual.fullmatch(words_of(name)) for usual in (_START, _END))
