"""Defines the types of command-line arguments: documents, times, and the text forms of data."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import click

from ringward.cli.terminal import warn
from ringward.model.attributes import Attribute, list_warning
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault, name_fault
from ringward.model.periods import Relationship, text_of_time
from ringward.model.times import WrittenTime
from ringward.model.tuples import RelationTuple
from ringward.text.encoding import LINE_BREAK
from ringward.text.value_forms import parse_duration
from ringward.tools.documents.documents import STANDARD_INPUT, read_document

DOCUMENT_PATH = click.Path(allow_dash=True, readable=False)
"""The type of arguments for ``read_document``: shells complete file names for it."""


if TYPE_CHECKING:
    _ParamType = click.ParamType[Any]
else:
    _ParamType = click.ParamType  # takes no parameter before click 8.4


class TextForm(_ParamType):
    """A parameter type that parses with a given function, and turns its InvalidRequest into a usage error."""

    def __init__(self, parse: Callable[[str], Any], name: str) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Parse the text of an argument."""
        if not isinstance(value, str):
            return value
        try:
            return _warn_of_list(self._parse(value))
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)


def parse_texts[T: Relationship | RelationTuple | Attribute](
    parse: Callable[[str], T], texts: Iterable[str]
) -> Iterator[T]:
    """Parse each text and yield the items; ``-`` stands for the lines of standard input.

    Warns if there are none, since the command before the pipe may have failed.

    Raises:
        click.UsageError: A text is malformed or has an invalid name or id. For standard input, it names the line.
    """
    for text in texts:
        try:
            if text == STANDARD_INPUT:
                content = read_document(text).text
                if not content.strip():
                    warn("standard input is empty")
                yield from parse_lines(parse, LINE_BREAK.split(content), place="standard input")
            else:
                yield _valid_item(parse, text)
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error


def parse_lines[T: Relationship | RelationTuple | Attribute](
    parse: Callable[[str], T], lines: Iterable[str], *, place: str
) -> Iterator[T]:
    """Parse each line that is not blank, and yield the items.

    Raises:
        InvalidRequest: A line is malformed or has an invalid name or id. The message has the place and the line.
    """
    for number, line in enumerate(lines, 1):
        try:
            if line.strip():
                yield _valid_item(parse, line)
        except InvalidRequest as error:
            raise InvalidRequest(f"{place}:{number}: {error}") from error


def _valid_item[T: Relationship | RelationTuple | Attribute](parse: Callable[[str], T], text: str) -> T:
    """Parse a text, and validate its names and ids.

    A node validates them too, but its error would name only a field of the request.
    """
    if text.lstrip().startswith(('"', "'", "“", "„")):
        raise InvalidRequest(f"{text!r}: remove the quotes")
    item = parse(text)
    key = item.key if isinstance(item, Relationship) else item
    if isinstance(key, RelationTuple):
        names = [key.entity_type, key.relation, key.subject_type, key.subject_relation]
        ids = [key.entity_id, key.subject_id]
    else:
        names = [key.entity_type, key.name]
        ids = [key.entity_id]
    for fault in (*map(name_fault, filter(None, names)), *map(id_fault, ids)):
        if fault:
            raise InvalidRequest(f"{text!r}: {fault}")
    return _warn_of_list(item)


def _warn_of_list[T: Relationship | RelationTuple | Attribute](
    item: T,
) -> T:
    """Warn if the item is an attribute whose list value looks mistyped, and return the item."""
    if warning := list_warning(item):
        warn(warning)
    return item


def parse_local_time(text: str) -> WrittenTime:
    """Parse a time, which is local if it has no zone, and return it in UTC.

    Warns if a change of the clocks repeats or skips it.

    Raises:
        InvalidRequest: The text is not a time.
    """
    try:
        written = WrittenTime.parse(text)
        time = written.time.astimezone(UTC)
        other = written.time.replace(fold=1).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidRequest(f"expected a time such as 2027-01-31T17:00Z, got {text!r}") from error
    if time != other:
        exists = time.astimezone().replace(tzinfo=None) == written.time
        warn(
            f"the local time {text!r} {'occurs twice' if exists else 'does not exist'}, since the clocks change;"
            f" it is taken as {text_of_time(time)}, not as {text_of_time(other)}. Add a zone to choose"
        )
    return written._replace(time=time)


def parse_past_time(text: str) -> WrittenTime:
    """Parse a time as ``parse_local_time`` does, or a duration before now.

    Raises:
        InvalidRequest: The text is neither.
    """
    with suppress(InvalidRequest):
        return parse_local_time(text)
    # A duration needs its unit, and has no sign.
    if text[:1].isdigit() and text[-1].isalpha():
        with suppress(ValueError, OverflowError):
            return WrittenTime(datetime.now(UTC) - _with_days(text))
    raise InvalidRequest(f"expected a time such as 2026-12-01T09:00Z, or 1h for an hour ago, got {text!r}")


def moment_of(written: WrittenTime) -> datetime:
    """Return the moment to ask about: the time, or for a rounded one its last instant that has passed."""
    return max(written.time, min(written.upper_bound, datetime.now(UTC)))


TIME = TextForm(lambda text: parse_past_time(text).time, "time")
"""A time, or a duration before now: ``1h`` is an hour ago, and ``3d`` three days."""

UNTIL = TextForm(parse_past_time, "time")
"""Like TIME, for the end of a search. Its value is a WrittenTime."""

MOMENT = TextForm(lambda text: parse_local_time(text).time, "time")
"""Like TIME, but accepts no duration."""


def _with_days(text: str) -> timedelta:
    """Parse a duration that may begin with days, or raise ValueError."""
    days = re.match(r"(\d{1,6})d", text, re.ASCII)
    rest = (text[days.end() :] or "0") if days else text
    return timedelta(days=int(days[1]) if days else 0, seconds=parse_duration(rest))


def _duration(text: str) -> timedelta:
    try:
        duration = _with_days(text)
    except ValueError:
        duration = timedelta()
    if duration < timedelta(seconds=1):
        raise InvalidRequest(f"expected a duration of at least 1s, such as 90m, 8h or 7d, got {text!r}")
    return duration


DURATION = TextForm(_duration, "duration")
"""The type of arguments that are a duration, which may begin with days."""
