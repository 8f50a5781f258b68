"""Runs the comparing process of ``ringward shadow``, and prints its differences and summaries.

It is a separate process, so that it takes no time from the relay. It reads observed calls from standard input only
while it has room for more. If the pipe fills up, the relay leaves calls out of the comparison instead of waiting.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import asdict, fields
from functools import partial
from typing import Any

import msgpack

from ringward.cli.node_commands.command import FAILED
from ringward.cli.terminal import say, say_line, warn
from ringward.telemetry.logs import LogLevel, configure_logs
from ringward.text.escapes import printable_json
from ringward.tools.client.connection import connected
from ringward.tools.shadow.comparing import CallComparer, ComparisonSettings
from ringward.tools.shadow.observed import MAX_CALL_BYTES
from ringward.tools.shadow.report import AnswerDifference, ComparisonReport, WriteReport
from ringward.tools.shadow.system import ComparedSystem

DIFFERENT = 1
"""The exit code if there was a difference without an explanation."""

_NICENESS = 5  # passing calls on comes first
_READ_BYTES = 2**16


def print_summary(report: ComparisonReport, *, is_json: bool) -> None:
    """Print all counts: as a few lines, or as JSON on one."""
    if is_json:
        _print_json({"summary": _fields_of(report) | {"writes": _fields_of(report.writes)}})
        return
    say(f"{report.passed_on} calls passed on, {report.compared} compared:")
    _print_count("agree", report.agree)
    _print_count("differ as documented", report.known)
    _print_count("the second was behind", report.behind)
    _print_count("different", report.different, is_bad=True)
    _print_count("not compared", report.not_compared)
    writes = report.writes
    if total := writes.accepted + writes.refused.total() + writes.not_validated:
        say(f"{total} writes:")
        _print_count("valid for Ringward", writes.accepted)
        _print_count("Ringward would refuse", writes.refused, is_bad=True)
        _print_count("not validated", writes.not_validated)


def print_difference(found: AnswerDifference, *, names: tuple[str, str], is_json: bool) -> None:
    """Print a difference on one line.

    Args:
        names: The names of the primary and of the second system.
    """
    if is_json:
        _print_json({"difference": asdict(found)})
        return
    file = f"; saved as {found.file}" if found.file else ""
    text = f"{found.question}: {found.primary} by {names[0]}, {found.second} by {names[1]}; {found.cause}{file}"
    say_line(f"different: {text}", style="red")


def _print_count(what: str, counted: int | Counter[str], *, is_bad: bool = False) -> None:
    count = counted if isinstance(counted, int) else counted.total()
    say_line(f"  {what:<22}{count:>9}", style="red" if is_bad and count else "")
    if isinstance(counted, Counter):
        for reason, number in counted.most_common():
            say_line(f"  {'':<22}{number:>9} {reason}", style="dim")


def _fields_of(report: ComparisonReport | WriteReport) -> dict[str, object]:
    return {each.name: getattr(report, each.name) for each in fields(report)}  # asdict would garble the Counters


def _print_json(value: object) -> None:
    print(printable_json(json.dumps(value, ensure_ascii=False)), flush=True)


async def _items(pipe: asyncio.StreamReader) -> AsyncIterator[Any]:
    """Yield the msgpack items that the relaying process sends."""
    unpacker = msgpack.Unpacker(max_buffer_size=8 * MAX_CALL_BYTES)
    while data := await pipe.read(_READ_BYTES):
        unpacker.feed(data)
        for item in unpacker:
            yield item


async def _compare_calls() -> int:
    """Read the settings and then the calls from standard input, compare the calls, and return the exit code."""
    pipe = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(pipe)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin.buffer)
    items = _items(pipe)
    settings = ComparisonSettings.of(await anext(items))
    with (
        connected(settings.primary, waits_if_busy=False) as first,
        connected(settings.second, waits_if_busy=False) as second,
    ):
        systems = ComparedSystem(first, token=""), ComparedSystem(second, token=settings.second.token)
        comparer = CallComparer(
            settings,
            *systems,
            on_difference=partial(print_difference, names=(systems[0].name, systems[1].name), is_json=settings.is_json),
            on_refusal=lambda reason: warn(f"Ringward would refuse {reason}"),
            on_summary=partial(print_summary, is_json=settings.is_json),
        )
        await comparer.run(items)
    print_summary(comparer.report, is_json=settings.is_json)
    # A run that could compare no call at all must not pass as "no differences".
    if comparer.report.not_compared.total() and not comparer.report.compared:
        return FAILED
    return DIFFERENT if comparer.report.different else 0


if __name__ == "__main__":
    # Ignore stop signals: this process ends when the relaying process closes the pipe.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    if hasattr(os, "nice"):
        os.nice(_NICENESS)
    # The node's parser logs the fields that it ignores, which would go to standard output by default.
    configure_logs(LogLevel.parse("warn"), json=False)
    sys.exit(asyncio.run(_compare_calls()))
