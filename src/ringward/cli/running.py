"""Sets up the process for a long-running command: event loop, stop signals, output, and the limit of open files."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, redirect_stderr, redirect_stdout, suppress
from types import FrameType
from typing import NoReturn

from ringward.cli.terminal import give_up, say
from ringward.model.errors import AuthzError
from ringward.telemetry.log_writer import LogWriter

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_INIT = 1  # the process id of a container's first process


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a new event loop, from uvloop except on Windows.

    On uvloop, a database statement costs a third less than on Python's own loop.
    """
    if sys.platform == "win32":
        return asyncio.new_event_loop()
    import uvloop  # noqa: PLC0415 - not installed on Windows

    return uvloop.new_event_loop()


def run_until_signal(
    work: Callable[[asyncio.Event], Awaitable[None]],
    *,
    loop_factory: Callable[[], asyncio.AbstractEventLoop] = new_event_loop,
) -> None:
    """Run ``work`` with an event that the first SIGINT or SIGTERM sets; a second one ends the process at once.

    Ends the process with code 1 and a line per error if ``work`` raises AuthzError or OSError.
    """
    problems: list[str] = []
    try:
        with asyncio.Runner(loop_factory=loop_factory) as runner:
            runner.run(_run(work))
    except* (AuthzError, OSError) as group:
        problems = [_describe(error) for error in _leaves(group)]
    if problems:
        give_up(*problems)


class StopRequested(Exception):
    """A stop signal cancelled the work inside ``cancel_on``."""


@asynccontextmanager
async def cancel_on(stop: asyncio.Event) -> AsyncIterator[None]:
    """Cancel the block when the event is set, and raise StopRequested."""
    loop = asyncio.get_running_loop()
    try:
        # A timeout without a deadline serves as a cancel scope: moving its deadline to now cancels the block.
        async with asyncio.timeout(None) as until, asyncio.TaskGroup() as group:

            async def watch() -> None:
                await stop.wait()
                until.reschedule(loop.time())

            watching = group.create_task(watch())
            yield
            watching.cancel()
    except TimeoutError:
        # Otherwise the TimeoutError is the work's own.
        if until.expired():
            raise StopRequested from None
        raise


@contextmanager
def nonblocking_output() -> Iterator[None]:
    """Print through ``LogWriter`` in the context, so that a slow reader of the output never blocks the event loop."""
    for descriptor in range(3):
        _ensure_open(descriptor)
    with LogWriter(1) as out, LogWriter(2) as err, redirect_stdout(out), redirect_stderr(err):
        yield


def _ensure_open(descriptor: int) -> None:
    """Point a standard stream at the null device if it is closed.

    Otherwise a socket could get the free descriptor, and the logs would be written to that socket.
    """
    try:
        os.fstat(descriptor)
    except OSError:
        os.open(os.devnull, os.O_RDWR)  # gets the lowest free number


def raise_open_file_limit() -> None:
    """Raise the limit of open files as far as allowed.

    Each connection counts as a file, and the limit is often 1024.
    """
    if sys.platform == "win32":
        return
    import resource  # noqa: PLC0415 - not there on Windows

    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):  # macOS allows less than it says
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


async def _run(work: Callable[[asyncio.Event], Awaitable[None]]) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in _STOP_SIGNALS:
        loop.add_signal_handler(number, _begin_to_stop, stop)
    await work(stop)


def _begin_to_stop(stop: asyncio.Event) -> None:
    """Begin an orderly stop, and let the next signal end the process at once."""
    stop.set()
    loop = asyncio.get_running_loop()
    for number in _STOP_SIGNALS:
        loop.remove_signal_handler(number)
        signal.signal(number, _end_at_once if os.getpid() == _INIT else signal.SIG_DFL)
    say("stopping; once more to end at once", style="dim", is_error=True)


def _end_at_once(number: int, _frame: FrameType | None) -> NoReturn:
    """End the process, since Linux does not apply a signal's default action to process 1 of a container."""
    os._exit(128 + number)


def _leaves(group: BaseExceptionGroup) -> Iterator[BaseException]:
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _leaves(error)
        else:
            yield error


def _describe(error: BaseException) -> str:
    if isinstance(error, OSError) and error.strerror:
        return f"{error.strerror}: {error.filename}" if error.filename else error.strerror
    return str(error)
