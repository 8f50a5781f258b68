"""Maps the cells of a row to relationships and attributes, and accounts for the cells that no template uses.

A start or end column, recognized by its name or named by an option, gives its time to the row's relationships. For any
other unused cell:

- If the column is a known restriction, the row is rejected unless the value is harmless: ``active=false`` is rejected,
  and ``active=true`` is imported.
- If the name or the value suggests a state or a time, as ``status=pending`` does, the import stops, since only the user
  knows what it means. It goes on if every row has a value that is known to grant access, such as ``status=active``.
- Otherwise the cell is dropped with a warning.

In this module a *place* is the index of a column.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.node_access.data_text import DataItem
from ringward.text.documents import UnusableFile
from ringward.transfer.files.columns import Cells, column_name, place_of, template_of, templates_for
from ringward.transfer.files.condition_cells import VALUES_ADVICE, ConditionColumns, parse_limited_item
from ringward.transfer.files.reading import ReadContext, filter_value
from ringward.transfer.files.time_columns import in_zone, is_midnight, read_time
from ringward.transfer.files.unmapped_columns import UnmappedColumn, describe_unmapped, words_of
from ringward.transfer.source import Conditional, Rejected, RowItem

_UNSET = frozenset({"null", "{}", "[]"})
# Values that mean "does not end" or "not revoked". 2**63 - 1 is the expiring transaction id of a row that is live.
_NEVER = _UNSET | {"false", "f", "no", "n", "0", "never", "infinity", str(2**63 - 1)}
_NO_START = _UNSET | {"0", "-infinity"}
_GRANTED = frozenset({"true", "t", "yes", "y", "1", "allow", "permit", "grant"})
_REVOKED = "deleted|revoked|removed|disabled|suspended|inactive|deny|denied"

# A pattern for the words of a column's name, what such a column says about a row, and the values that don't restrict.
_RESTRICTIONS = (
    (rf"\b(not|non|never|un) ?(expired|{_REVOKED})", "is not granted", _GRANTED),
    (r"caveat|\bcondition", "has a condition", _UNSET),
    (r"\b(valid ?from|not ?before|starts? ?(at|date|time))\b", "has a start", _NO_START),
    (r"expir|\b(ttl|until|valid ?(to|until)|not ?after|ends? ?(at|date|time))\b", "has a time limit", _NEVER),
    (rf"\b({_REVOKED})\b", "is revoked", _NEVER),
    (r"^(is ?)?(active|enabled|allow|allowed|granted|effect)$", "is not granted", _GRANTED),
    (r"^(optional|subject|user).*relation$", "has a subject relation", _UNSET | {"..."}),
)
_TIME_OPTIONS = {"has a start": "--start-column", "has a time limit": "--end-column"}
_START = re.compile(r"starts? ?(at|date|time)|valid ?from|not ?before")
_END = re.compile(
    r"(optional )?(expires?|expiry|expiration)( ?(at|on|date|time))?|ends? ?(at|date|time)|(valid ?)?until|valid ?to"
    r"|not ?after"
)


@dataclass(slots=True)
class FirstRow:
    """The first imported row of a file, with which later rows are compared.

    Attributes:
        line: Its line; None until there is one.
        granting: The index and value of each of its unmapped cells that is known to grant, by column name.
        flags: The names of its unused columns that must be true, such as ``active``; None until they are recorded.
    """

    line: int | None = None
    granting: dict[str, tuple[int, str]] = field(default_factory=dict)
    flags: set[str] | None = None


class RowMapper:
    """Maps rows with the given columns to items.

    Args:
        first_row: Shared by the mappers of a file whose rows have different columns.

    Attributes:
        templates: The templates of the options, else those for well-known columns; empty if there are neither.
        unmapped: The columns that may stop the import, by index.
        has_times: Whether a column holds a start or an end.
        min_cells: A row with fewer cells lacks one that may limit it.

    Raises:
        InvalidRequest: A template or an option does not fit the columns.
    """

    def __init__(self, columns: Sequence[str], context: ReadContext, *, first_row: FirstRow | None = None) -> None:
        options = context.options
        kind_of = context.kind_of
        given = [template_of(text, columns, kind_of) for text in options.templates]
        self.templates = given or templates_for(columns, kind_of)
        self._columns = columns
        self._context = context
        self._first_row = first_row or FirstRow()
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
        self._unused = [place for place in checked if place not in used | settled]
        # A column with the name of an earlier, mapped column is harmless as long as both have the same value.
        firsts = {place: names.index(names[place]) for place in self._unused if names[place]}
        self._repeated = {place: first for place, first in firsts.items() if first in used | settled}
        self._restrictions = [restriction_of(column) for column in columns]
        restricting = {place: found[1] for place in self._unused if (found := self._restrictions[place])}
        self._must_grant = {place for place, harmless in restricting.items() if harmless is _GRANTED}
        self._flags = {columns[place] for place in self._must_grant}
        limiting = [*self._bounds, *self._conditions.parts, *restricting, *(place for place, _ in self._filters)]
        self.min_cells = max((place + 1 for place in limiting if place is not None), default=0)
        # A column with a known restriction rejects single rows in ``_check_unused``, so it stops the whole import only
        # under --strict.
        self.unmapped = {
            place: UnmappedColumn(columns[place])
            for place in self._unused
            if place not in self._repeated and (options.strict or not self._restrictions[place])
        }
        # The columns for which ``check`` has returned an error.
        self._reported: set[str] = set()
        # The warning for each column, formatted once and not for each row.
        self._ignoring = [
            f"column {column!r} is not imported; if it does not restrict access, pass --ignore-column {column!r}"
            for column in columns
        ]

    def items(self, cells: Cells, line: int) -> Sequence[RowItem]:  # noqa: C901, PLR0912 - runs for every row
        """Return the items of a row, which are none only if the user asked to skip such rows.

        Raises:
            UnusableFile: ``check`` reports an error for this row.
        """
        if self._filters and not self._passes_filters(cells):
            return []
        try:
            if self._is_text and cells[0].endswith("]"):
                return [parse_limited_item(cells[0])]
            items = []
            for template in self.templates:
                item = template.item_of(cells)
                if item is not None:
                    items.append(item)
            period = self._period(cells, line) if items and self.has_times else ALWAYS
        except InvalidRequest as error:
            return [Rejected(str(error))]
        if not items:
            return [] if self._context.options.skip_unmatched else [Rejected(self._why_unmatched(cells))]
        if not self._context.is_checked:
            errors = self.check(cells, line)
            if errors:
                raise UnusableFile(*errors.values())
        # If a template did not match this row, the columns that only it reads are unused too.
        unused = self._unused if len(items) == len(self.templates) else self._unused_in(cells)
        for place in unused:
            # An empty cell restricts nothing, except in a flag such as ``active``, which must be true.
            if cells[place] or place in self._must_grant:
                fault = self._check_unused(cells, place, line)
                if fault:
                    return [Rejected(fault)]
        if self._flags != self._first_row.flags:
            self._warn_of_missing_flags()
        if period == ALWAYS and not self._conditions.parts:
            return items
        return [self._limited(item, period, cells) for item in items]

    def check(self, cells: Cells, line: int) -> dict[str, str]:
        """Return an error for each unmapped column that stops the import at this row, unless it has done so before."""
        first = self._first_row
        if not (self.unmapped or first.granting or first.line is None):
            return {}
        errors = {}
        granting = {}
        is_strict = self._context.options.strict
        for place, column in self.unmapped.items():
            name = self._columns[place]
            cell = cells[place]
            if name in self._reported:
                continue
            limit = column.limit_in(cell)
            # A value such as status=active passes, provided that the column grants in every imported row.
            if limit and not is_strict and column.grants(cell) and self._columns.count(name) == 1:
                granting[name] = place, cell
            elif (limit or is_strict) and self._is_imported(cells):
                errors[name] = f"line {line}: {describe_unmapped(name, number=place + 1, cell=cell, limit=limit)}"
                self._reported.add(name)
        # A column that grants in only some rows is empty or unknown in the others, which may mean no access.
        if (first.line is None or granting.keys() != first.granting.keys()) and self._is_imported(cells):
            errors |= self._compare_with_first(granting, line)
        return errors

    def _compare_with_first(self, granting: dict[str, tuple[int, str]], line: int) -> dict[str, str]:
        """Return an error for each column that grants in only one of this row and the first."""
        first = self._first_row
        errors = {}
        if first.line is None:
            first.line = line
            first.granting = granting
        for name in sorted((granting.keys() ^ first.granting.keys()) - self._reported):
            place, cell = granting.get(name) or first.granting[name]
            found = describe_unmapped(name, number=place + 1, cell=cell, limit=UnmappedColumn(name).limit_in(cell))
            errors[name] = f"line {first.line if name in granting else line}: a value is empty or unknown, and {found}"
            self._reported.add(name)
        return errors

    def _warn_of_missing_flags(self) -> None:
        """Warn of each flag that only one of this row and the first has, since JSON encoders may omit false values."""
        if self._first_row.flags is None:
            self._first_row.flags = self._flags
        for name in sorted(self._flags ^ self._first_row.flags):
            self._context.warnings.add(
                f"objects without the key {name!r} are imported as granted;"
                f" --where {shlex.quote(name)}=VALUE imports only those with that value"
            )

    def _limited(self, item: DataItem, period: Period, cells: Cells) -> DataItem | Conditional | Rejected:
        """Return an item with the times and the condition of its row."""
        if period != ALWAYS:
            if not (isinstance(item, Relationship) and item.period == ALWAYS):
                return Rejected(f"{item} cannot be limited {period}")
            item = Relationship(item.key, period)
        try:
            return self._conditions.attach(item, cells, self._unused)
        except InvalidRequest as error:
            return Rejected(str(error))

    def _is_imported(self, cells: Cells) -> bool:
        return self._passes_filters(cells) and any(all(map(cells.__getitem__, each.needed)) for each in self.templates)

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

    def _unused_in(self, cells: Cells) -> Sequence[int]:
        """Return the unused columns of a row that only some of the templates match."""
        used = {place for each in self.templates if all(map(cells.__getitem__, each.needed)) for place in each.used}
        return [*self._unused, *(place for place in self._used if place not in used)]

    def _check_unused(self, cells: Cells, place: int, line: int) -> str:
        """Return why an unused cell rejects its row, or "" if it does not."""
        column = self._columns[place]
        cell = cells[place]
        if place in self._repeated:
            return "" if cell == cells[self._repeated[place]] else f"column {column!r} has two different values"
        restriction = self._restrictions[place]
        if restriction is None:
            self._context.warnings.add(self._ignoring[place], line)
            return ""
        meaning, harmless = restriction
        if cell.lower() in harmless:
            return ""
        name = shlex.quote(column)
        cell = cell or "empty"
        mapping = f"{_TIME_OPTIONS[meaning]} {name} reads its times, " if meaning in _TIME_OPTIONS else ""
        if meaning == "has a condition" and self._conditions.parts:
            mapping = f"{VALUES_ADVICE}; "
        return (
            f"{meaning} ({column}: {cell}), which would be lost; {mapping}--where {name}=VALUE imports only the rows"
            f" with that value, and --ignore-column {name} drops the restriction, which may make the grant permanent"
        )

    def _why_unmatched(self, cells: Cells) -> str:
        if not self._context.options.templates:
            return "has no relation" if self.templates else _why_no_template(self._columns)
        empty = {self._columns[place] for each in self.templates for place in each.needed if not cells[place]}
        return f"matches no --row template (empty: {', '.join(sorted(empty))}); --skip-unmatched skips such rows"


def _why_no_template(columns: Sequence[str]) -> str:
    names = set(map(column_name, columns))
    if "relation" in names:
        return "has a relation, but not both an entity and a subject, each with a type and an id"
    if "attribute" in names:
        return "has an attribute, but not both a value and an entity with a type and an id"
    return "has neither a relation nor an attribute"


def restriction_of(column: str) -> tuple[str, frozenset[str]] | None:
    """Return what a column of this name says about a row, and its harmless values; None if the name is unknown."""
    words = words_of(column)
    return next(((meaning, values) for pattern, meaning, values in _RESTRICTIONS if re.search(pattern, words)), None)
