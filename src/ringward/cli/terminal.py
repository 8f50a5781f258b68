"""Prints text, tables and JSON, with control sequences escaped.

Output is coloured on a terminal, and plain elsewhere or if NO_COLOR is set.
"""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, NoReturn, TextIO

import click

from ringward.text.escapes import one_line, printable, printable_json

if TYPE_CHECKING:
    from rich.console import Console


def console(*, is_error: bool = False) -> Console:
    """Return a console for the current output or error stream that neither interprets markup nor wraps lines."""
    return _rich(stderr=is_error, soft_wrap=True, highlight=False, markup=False, emoji=False)


def say(text: str = "", *, style: str = "", is_error: bool = False) -> None:
    """Print text of one or more lines.

    Args:
        style: A style of rich, such as ``bold red``.
        is_error: Print on the error stream instead of standard output. The text need not be an error.
    """
    console(is_error=is_error).print(printable(text), style=style or None)


def say_line(text: str, *, style: str = "", is_error: bool = False) -> None:
    """Print the text as one line, with its line breaks escaped."""
    say(one_line(text), style=style, is_error=is_error)


def warn(text: str) -> None:
    """Print a warning of one line on the error stream."""
    say_line(f"warning: {text}", style="yellow", is_error=True)


def print_library_logs() -> None:
    """From now on, print the log records of the packages that commands call as plain lines on the error stream."""
    for name in ("ringward.config", "ringward.tools"):
        logger = logging.getLogger(name)
        logger.handlers = [_LineHandler()]
        logger.setLevel(logging.INFO)
        logger.propagate = False


def say_json(value: object) -> None:
    """Print one JSON value, for machines."""
    print(printable_json(json.dumps(value, indent=2, ensure_ascii=False)))


def give_up(*problems: str, code: int = 1) -> NoReturn:
    """Print each problem on the error stream and end the process with the exit code."""
    for problem in problems:
        say(f"error: {problem}", style="red", is_error=True)
    raise click.exceptions.Exit(code)


def require_unix(action: str, *, code: int = 1) -> None:
    """End the command on a system without the file locks and signals of Unix.

    Args:
        action: What needs Unix, as the subject of the message, such as ``running a node``.
    """
    if find_spec("fcntl") is None:
        give_up(f"{action} needs Linux or macOS; on Windows, use WSL or the container image", code=code)


def confirm(warning: str, *, is_confirmed: bool) -> None:
    """Print a warning and, if standard input is a terminal, ask for confirmation.

    Args:
        is_confirmed: Skip the question, as with ``--yes``.

    Raises:
        click.Abort: The user declines.
    """
    say(f"warning: {warning}", style="yellow", is_error=True)
    if not is_confirmed and sys.stdin.isatty():
        click.confirm("Go on?", abort=True, err=True)


def takes_colour(stream: TextIO) -> bool:
    """Return whether text on this stream should be coloured."""
    target = _rich(file=stream)
    return target.is_terminal and not target.no_color


def stdout_is_terminal() -> bool:
    """Return whether standard output is a terminal, so that a progress bar makes sense."""
    return sys.stdout.isatty()


def _rich(**options: Any) -> Console:
    """Return a rich console, importing rich only now: that takes as long as the rest of a small command."""
    from rich.console import Console  # noqa: PLC0415 - see above

    return Console(**options)


@dataclass(frozen=True, slots=True)
class TextTable:
    """A table with aligned columns that is never wrapped, so that it works with grep and cut.

    Attributes:
        right_aligned: The indexes of the columns that are aligned to the right.
        red_rows: The indexes of the rows that are printed in red.
    """

    heading: Sequence[str]
    rows: Sequence[Sequence[str]]
    right_aligned: frozenset[int] = frozenset()
    red_rows: frozenset[int] = frozenset()

    def print(self) -> None:
        """Print the heading and the rows."""
        say_line(self._line(self.heading), style="bold")
        for number, row in enumerate(self.rows):
            say_line(self._line(row), style="red" if number in self.red_rows else "")

    def _line(self, row: Sequence[str]) -> str:
        widths = [max(len(each[column]) for each in (self.heading, *self.rows)) for column in range(len(row))]
        cells = (
            f"{cell:>{width}}" if column in self.right_aligned else f"{cell:<{width}}"
            for column, (cell, width) in enumerate(zip(row, widths, strict=True))
        )
        return "  ".join(cells).rstrip()


class _LineHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if record.levelno >= logging.ERROR:
            say_line(f"error: {text}", style="red", is_error=True)
        elif record.levelno >= logging.WARNING:
            warn(text)
        else:
            # A progress bar replaces sys.stderr to keep lines above itself; ``say_line`` would write into the bar.
            print(printable(one_line(text)), file=sys.stderr, flush=True)
