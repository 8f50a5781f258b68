"""Shows the progress of long-running work on the error stream."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from threading import Event, Thread

from ringward.cli.terminal import console, say

_UPDATE_EVERY_S = 0.2
_SPINNER_AFTER_S = 1.0
_FIRST_LINE_AFTER_S = 10.0
_LINE_EVERY_S = 30.0


@contextmanager
def progress_shown(
    count: Callable[[], int],
    *,
    done: str,
    share: Callable[[], float | None] = lambda: None,
    is_giving_way: Callable[[], bool] = lambda: False,
) -> Iterator[Callable[[], None]]:
    """Show a progress bar with a count and a rate, and print the final count when the block ends.

    Args:
        count: Returns the number of items so far.
        done: What has been done to the items, such as ``written``.
        share: Returns the finished fraction from 0 to 1, or None if it is unknown.
        is_giving_way: Returns whether the node slows the work down.

    Yields:
        A function that updates the bar. It is rate-limited, so it may be called often.
    """
    begun_s = time.monotonic()
    before = count()

    def text() -> str:
        rate = (count() - before) / max(time.monotonic() - begun_s, 0.001)
        return f"{done}: {count()}, {rate:.0f}/s"

    def bar_text() -> str:
        return f"{text()}, giving way to checks" if is_giving_way() else text()

    try:
        with progress_bar(bar_text, share=share) as update_progress:
            yield update_progress
    finally:
        say(text(), is_error=True)


@contextmanager
def progress_bar(text: Callable[[], str], *, share: Callable[[], float | None]) -> Iterator[Callable[[], None]]:
    """Show a progress bar that disappears when the block ends, and yield a function that updates it."""
    from rich.progress import (  # noqa: PLC0415 - it takes long to load
        BarColumn,
        Progress,
        TaskProgressColumn,
        TextColumn,
        TimeRemainingColumn,
    )

    updated_s = 0.0
    out = console(is_error=True)
    columns = (BarColumn(), TaskProgressColumn(), TextColumn("{task.description}"), TimeRemainingColumn())
    with Progress(*columns, console=out, disable=not out.is_terminal, transient=True) as bar:
        task = bar.add_task("", total=None)

        def update_progress() -> None:
            nonlocal updated_s
            if time.monotonic() - updated_s > _UPDATE_EVERY_S:
                updated_s = time.monotonic()
                known = share()
                bar.update(task, description=text(), completed=known or 0, total=None if known is None else 1)

        yield update_progress


@contextmanager
def elapsed_shown(activity: str) -> Iterator[None]:
    """Show on the error stream how long slow work has run: a spinner on a terminal, else a line now and then."""
    begun_s = time.monotonic()
    done = Event()
    out = console(is_error=True)

    def text() -> str:
        return f"still {activity}, {timedelta(seconds=int(time.monotonic() - begun_s))} elapsed"

    def spin() -> None:
        if not done.wait(_SPINNER_AFTER_S):
            with out.status(text(), spinner="line") as status:
                while not done.wait(_UPDATE_EVERY_S):
                    status.update(text())

    def print_lines() -> None:
        pause_s = _FIRST_LINE_AFTER_S
        while not done.wait(pause_s):
            out.print(text())
            pause_s = _LINE_EVERY_S

    thread = Thread(target=spin if out.is_interactive else print_lines, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
