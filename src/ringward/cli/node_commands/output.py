"""Prints what commands find: as lines for people, as one JSON value, or as a JSON value on each line."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any

import click

from ringward.cli.ignored_options import is_given
from ringward.text.escapes import one_line, printable, printable_json

_REPLACED = "snap_token_replaced"


def format_options[F: Callable[..., Any]](formats: Sequence[str], explanation: str) -> Callable[[F], F]:
    """Return a decorator that adds --output, with its short forms -o and --json.

    Args:
        formats: The choices; the first is the default.
        explanation: The option's help text.
    """
    output = click.option(
        "-o",
        "--output",
        type=click.Choice(formats),
        default=formats[0],
        show_default=True,
        callback=_read_format,
        help=explanation,
    )
    # --json is eager, so that it is recorded before the callback of --output reads it.
    as_json = click.option(
        "--json", is_flag=True, is_eager=True, expose_value=False, callback=_note_json, help="Same as --output json."
    )
    return lambda command: output(as_json(command))


def output_option[F: Callable[..., Any]](command: F) -> F:
    """Give a command the formats of ``print_one`` and ``print_each``."""
    return format_options(["text", "json", "jsonl"], "Lines for people, one JSON value, or one on each line.")(command)


def list_output_option[F: Callable[..., Any]](command: F) -> F:
    """Give a command the formats of ``print_list``."""
    explanation = (
        "Lines for people, a JSON list, a value on each line, or an object with results and snap_token_replaced."
    )
    return format_options(["text", "json", "jsonl", "json-object"], explanation)(command)


def print_one(value: object, text: str, output: str) -> None:
    """Print a single result: the text, or the JSON value."""
    if output == "text":
        click.echo(printable(text))
    else:
        click.echo(printable_json(_json(value, indent=2 if output == "json" else None)))


def print_each[T](items: Iterable[T], *, text: Callable[[T], str], value: Callable[[T], object], output: str) -> int:
    """Print the items as they arrive, as lines or as a JSON list, and return their number."""
    items = _started(items)
    lines = (
        _json_lines(map(value, items), output) if output != "text" else (printable(one_line(text(i))) for i in items)
    )
    count = 0
    for count, line in enumerate(lines, 1):  # noqa: B007 - the last is returned
        click.echo(line)
    # A JSON list has two more lines, for its brackets.
    return count - 2 if output == "json" else count


def print_list[T](
    items: Iterable[T],
    *,
    text: Callable[[T], str],
    value: Callable[[T], object],
    output: str,
    state: Callable[[], dict[str, Any]],
) -> int:
    """Print a list that was read at one state, like ``print_each`` but also in the format ``json-object``.

    Args:
        state: Returns the JSON fields that say which state was read. It is called after the last item.
    """
    if output != "json-object":
        return print_each(items, text=text, value=value, output=output)
    items = _started(items)
    click.echo('{"results": ', nl=False)
    count = print_each(items, text=text, value=value, output="json")
    # These fields come last, since a later page may replace the token.
    fields = _json({_REPLACED: False} | state())
    click.echo(f", {printable_json(fields).removeprefix('{')}")
    return count


def replacement_field(is_replaced: bool) -> dict[str, bool]:
    """Return the JSON field ``snap_token_replaced`` if the node read the newest state instead of the token's."""
    return {_REPLACED: True} if is_replaced else {}


def _started[T](items: Iterable[T]) -> Iterator[T]:
    """Fetch the first item now, so that a call that fails at once leaves no opening bracket on stdout."""
    rest = iter(items)
    first = list(islice(rest, 1))
    return chain(first, rest)


def _note_json(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    context.meta[__name__] = is_given


def _read_format(context: click.Context, _option: click.Parameter, name: str) -> str:
    if not context.meta.get(__name__):
        return name
    if name != "json" and is_given(context, "output"):
        raise click.UsageError(f"--json and --output {name} cannot be combined")
    return "json"


def _json_lines(values: Iterable[object], output: str) -> Iterator[str]:
    """Yield one line for each value; for the format ``json`` the lines together form a list."""
    if output == "jsonl":
        yield from (printable_json(_json(value)) for value in values)
        return
    yield "["
    # Hold each line back until the next value arrives, since the last one must not end in a comma.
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
