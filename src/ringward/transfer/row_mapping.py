"""Maps the cells of a row to relationships and attributes, and accounts for the cells that no template uses.

Columns that the options name, or that have the usual names of a start or an end, give their times to the row's
relationships. An unused cell rejects its row if the column's name says that it restricts access. One that holds a date
stops the import, since no list of names can know every limit. Any other gives a warning.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.node_access.data_text import DataItem
from ringward.text.documents import UnusableFile
from ringward.transfer.columns import Cells, column_name, place_of, template_of, templates_for
from ringward.transfer.reading import ReadContext
from ringward.transfer.source import Rejected
from ringward.transfer.time_columns import holds_date, is_day, read_time, records_past_event

_UNSET = frozenset({"null", "{}", "[]"})
_NEVER = _UNSET | {"false", "f", "no", "n", "0", "never", "infinity", str(2**63 - 1)}  # the last: a live row's xid
_GRANTED = frozenset({"true", "t", "yes", "y", "1", "allow", "permit", "grant"})

# A pattern for the words of a column's name, what such a column says about a row, and the values that don't restrict.
_RESTRICTIONS = (
    (r"caveat|\bcondition", "has a condition", _UNSET),
    (
        r"expir|\b(ttl|until|valid ?(from|to|until)|not ?(before|after)|(start|end)s? ?(at|date|time))\b",
        "has a time limit",
        _NEVER,
    ),
    (r"\b(deleted|revoked|removed|disabled|suspended|inactive|deny|denied)\b", "is revoked", _NEVER),
    (r"^(is ?)?(active|enabled|allow|allowed|granted|effect)$", "is not granted", _GRANTED),
    (r"^(optional|subject|user).*relation$", "has a subject relation", _UNSET | {"..."}),
)
_START = re.compile(r"starts? ?(at|date|time)|valid ?from|not ?before")
_END = re.compile(
    r"(optional )?(expires?|expiry|expiration)( ?(at|on|date|time))?|ends? ?(at|date|time)|(valid ?)?until|valid ?to"
    r"|not ?after"
)
_WORD_BREAK = re.compile(r"[\W_]+|(?<=[a-z])(?=[A-Z])")


class RowMapper:
    """Maps rows with the given columns. Raises InvalidRequest for a template that does not fit the columns.

    templates: those of the options, else those for well-known columns; empty if there are neither.
    """

    def __init__(self, columns: Sequence[str], context: ReadContext) -> None:
        options, kind_of = context.options, context.kind_of
        given = [template_of(text, columns, kind_of) for text in options.templates]
        self.templates = given or templates_for(columns, kind_of)
        self._columns = columns
        self._context = context
        names = [column_name(column) for column in columns]
        ignored = set(map(column_name, options.ignored_columns))
        used = {place for template in self.templates for place in template.used}
        checked = [place for place, name in enumerate(names) if name not in ignored]
        self._used = [place for place in checked if place in used]
        self._unused = [place for place in checked if place not in used]
        self._words = [_words(column) for column in columns]
        named = [place_of(name, columns) if name else None for name in (options.start_column, options.end_column)]
        unnamed = [place for place in self._unused if place not in named]
        self._bounds = [
            next((place for place in unnamed if usual.fullmatch(self._words[place])), None) if at is None else at
            for at, usual in zip(named, (_START, _END), strict=True)
        ]
        self._may_limit = {place for place in self._unused if not records_past_event(self._words[place])}
        self._repeated = {place: first for place in self._unused if (first := names.index(names[place])) in used}
        self._restrictions = [_restriction(column) for column in columns]
        self._ignoring = [
            f"column {column!r} is not imported; if it does not restrict access, pass --ignore-column {column!r}"
            for column in columns
        ]

    def items(self, cells: Cells, line: int) -> Sequence[DataItem | Rejected]:
        """Return the items of a row. The result is empty only if the user asked to skip such rows.

        Raises UnusableFile for a date in a column that is neither mapped nor ignored.
        """
        try:
            items = [item for template in self.templates if (item := template(cells)) is not None]
            period = self._period(cells, line) if items and self._bounds != [None, None] else ALWAYS
        except InvalidRequest as error:
            return [Rejected(str(error))]
        if not items:
            return [] if self._context.options.skip_unmatched else [Rejected(self._why_unmatched(cells))]
        for place in self._unused if len(items) == len(self.templates) else self._unused_in(cells):
            if cells[place] and place not in self._bounds and (fault := self._check_unused(cells, place, line)):
                return [Rejected(fault)]
        if period == ALWAYS:
            return items
        return [
            Relationship(item.key, period)
            if isinstance(item, Relationship) and item.period == ALWAYS
            else Rejected(f"{item} cannot be limited {period}")
            for item in items
        ]

    def _period(self, cells: Cells, line: int) -> Period:
        """Return the times of a row. Raises InvalidRequest."""
        options = self._context.options
        times = []
        for place, is_end in zip(self._bounds, (False, True), strict=True):
            cell = "" if place is None or cells[place].lower() in _NEVER else cells[place]
            try:
                includes_day = is_end and options.end_inclusive
                times.append(read_time(cell, options.time_zone, includes_day=includes_day) if cell else None)
            except InvalidRequest as error:
                column = self._columns[place or 0]
                raise InvalidRequest(
                    f"has a time limit in {column}: {error}; --ignore-column {column!r} drops it"
                ) from error
            if is_end and is_day(cell) and not options.end_inclusive:
                self._context.warnings.add("access ends when its end date begins; --end-inclusive adds that day", line)
        return Period.between(*times)

    def _unused_in(self, cells: Cells) -> Sequence[int]:
        """Return the unused columns of a row that only some of the templates match."""
        used = {place for each in self.templates if all(map(cells.__getitem__, each.needed)) for place in each.used}
        return [*self._unused, *(place for place in self._used if place not in used)]

    def _check_unused(self, cells: Cells, place: int, line: int) -> str:
        """Return why an unused cell rejects its row; empty if it does not."""
        column, cell = self._columns[place], cells[place]
        if place in self._repeated:
            return "" if cell == cells[self._repeated[place]] else f"column {column!r} has two different values"
        restriction = self._restrictions[place]
        if restriction is None:
            if place in self._may_limit and holds_date(cell, self._words[place]):
                raise UnusableFile(
                    f"line {line}: column {column!r} holds dates, such as {cell[:100]!r}, which may limit access; pass"
                    f" --end-column {column!r}, --start-column {column!r} or --ignore-column {column!r}"
                )
            self._context.warnings.add(self._ignoring[place], line)
            return ""
        meaning, harmless = restriction
        if cell.lower() in harmless:
            return ""
        return f"{meaning} ({column}: {cell}), which would be lost; --ignore-column {column!r} imports it anyway"

    def _why_unmatched(self, cells: Cells) -> str:
        if not self._context.options.templates:
            return "has no relation" if self.templates else "has neither a relation nor an attribute"
        empty = {self._columns[place] for each in self.templates for place in each.needed if not cells[place]}
        return f"matches no --row template (empty: {', '.join(sorted(empty))}); --skip-unmatched skips such rows"


def _restriction(column: str) -> tuple[str, frozenset[str]] | None:
    words = _words(column)
    return next(((meaning, values) for pattern, meaning, values in _RESTRICTIONS if re.search(pattern, words)), None)


def _words(column: str) -> str:
    return _WORD_BREAK.sub(" ", column).strip().lower()
