"""Prints what commands find: as lines for people, as one JSON value, or as a JSON value on each line."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

import click

from ringward.text.escapes import one_line, printable, printable_json

_T = TypeVar("_T")
_F = TypeVar("_F", bound=Callable[..., Any])


def output_option(command: _F) -> _F:
    """Give a command the option --output."""
    return click.option(
        "--output",
        type=click.Choice(["text", "json", "jsonl"]),
        default="text",
        show_default=True,
        help="Lines for people, one JSON value, or one on each line.",
    )(command)


def print_one(value: object, text: str, output: str) -> None:
    """Print a single result: the text, or the JSON value."""
    if output == "text":
        click.echo(printable(text))
    else:
        click.echo(printable_json(_json(value, indent=2 if output == "json" else None)))


def print_each(items: Iterable[_T], *, text: Callable[[_T], str], value: Callable[[_T], object], output: str) -> int:
    """Print a line for each item, or a JSON list, as they come; return how many there were."""
    lines = (
        _json_lines(map(value, items), output) if output != "text" else (printable(one_line(text(i))) for i in items)
    )
    count = 0
    for count, line in enumerate(lines, 1):  # noqa: B007 - the last is returned
        click.echo(line)
    return count - 2 if output == "json" else count


def _json_lines(values: Iterable[object], output: str) -> Iterator[str]:
    """A value on each line; for ``json`` they form one list."""
    if output == "jsonl":
        yield from (printable_json(_json(value)) for value in values)
        return
    yield "["
    before = ""
    for value in values:
        if before:
            yield f"{before},"
        before = "  " + printable_json(_json(value))
    if before:
        yield before
    yield "]"


def _json(value: object, *, indent: int | None = None) -> str:
    return json.dumps(value, ensure_ascii=False, indent=indent)
