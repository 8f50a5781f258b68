"""Defines the types of command-line arguments: documents, times, and the text forms of data."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, TypeVar

import click

from ringward.model.errors import InvalidRequest
from ringward.text.documents import STANDARD_INPUT, read_document
from ringward.text.value_forms import parse_duration

DOCUMENT_PATH = click.Path(allow_dash=True, readable=False)
"""The type of arguments for ``read_document``: shells complete file names for it."""

_T = TypeVar("_T")

if TYPE_CHECKING:
    _ParamType = click.ParamType[Any]
else:
    _ParamType = click.ParamType  # takes no parameter before click 8.4


class TextForm(_ParamType):
    """The type of arguments that a function reads; its InvalidRequest becomes an error of the command line."""

    def __init__(self, parse: Callable[[str], Any], name: str) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """What the function makes of a text."""
        if not isinstance(value, str):
            return value
        try:
            return self._parse(value)
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)


def texts_to(parse: Callable[[str], _T], texts: Iterable[str]) -> Iterator[_T]:
    """What a function reads from each text, and from each line of standard input in the place of ``-``.

    Ends the command for a text that is malformed.
    """
    for text in texts:
        lines = [text]
        try:
            if text == STANDARD_INPUT:
                lines = [line for line in read_document(text).text.splitlines() if line.strip()]
            for line in lines:
                yield parse(line)
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error


def _time(text: str) -> datetime:
    """A time, or a duration before now. Raises InvalidRequest."""
    try:
        if text[:1].isdigit() and text[-1].isalpha() and "-" not in text:
            return datetime.now(UTC) - timedelta(seconds=parse_duration(text))
        return datetime.fromisoformat(text).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidRequest(
            f"expected a time such as 2026-12-01T09:00Z, or 1h for an hour ago, got {text!r}"
        ) from error


TIME = TextForm(_time, "time")
"""The type of arguments that are a time, or a duration before now."""


def _moment(text: str) -> datetime:
    try:
        return datetime.fromisoformat(text).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidRequest(f"expected a time such as 2027-01-31T17:00Z, got {text!r}") from error


MOMENT = TextForm(_moment, "time")
"""The type of arguments that are a time; in the local zone unless they name one."""


def _duration(text: str) -> timedelta:
    days = re.match(r"(\d{1,6})d", text, re.ASCII)
    try:
        rest = (text[days.end() :] or "0") if days else text
        duration = timedelta(days=int(days[1]) if days else 0, seconds=parse_duration(rest))
    except ValueError:
        duration = timedelta()
    if duration < timedelta(seconds=1):
        raise InvalidRequest(f"expected a duration of at least 1s, such as 90m, 8h or 7d, got {text!r}")
    return duration


DURATION = TextForm(_duration, "duration")
"""The type of arguments that are a duration, which may begin with days."""
