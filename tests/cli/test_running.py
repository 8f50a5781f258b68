"""The first signal stops gracefully and the second immediately; startup errors print one line."""

from __future__ import annotations

import asyncio
import resource
import signal
from pathlib import Path

import click
import pytest
import uvloop

from ringward.cli.running import raise_open_file_limit, run_until_signal
from ringward.model.errors import StorageFailed, Unavailable
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started

STUBBORN = """
import asyncio
from ringward.cli.running import run_until_signal

async def work(stop):
    print("ready", flush=True)
    await stop.wait()
    print("stopping", flush=True)
    await asyncio.sleep(SECONDS)

run_until_signal(work)
print("done", flush=True)
"""


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_first_signal_stops_gracefully(tmp_path: Path, number: signal.Signals) -> None:
    with started(home=tmp_path, code=STUBBORN.replace("SECONDS", "0")) as process:
        read_until(process, "ready")
        process.send_signal(number)
        read_until(process, "done")
        assert process.wait(PATIENCE_S) == 0


def test_a_second_signal_ends_at_once(tmp_path: Path) -> None:
    with started(home=tmp_path, code=STUBBORN.replace("SECONDS", "3600")) as process:
        read_until(process, "ready")
        process.send_signal(signal.SIGINT)
        read_until(process, "stopping")
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == -signal.SIGINT


@pytest.mark.parametrize(
    ("error", "lines"),
    [
        (Unavailable("port 1 is in use"), ["error: port 1 is in use"]),
        (PermissionError(13, "Permission denied", "/x.db"), ["error: Permission denied: /x.db"]),
        (
            ExceptionGroup("both", [Unavailable("a"), ExceptionGroup("more", [StorageFailed("b")])]),
            ["error: a", "error: b"],
        ),
    ],
)
def test_an_error_at_start_is_a_line_and_exit_code_1(
    error: Exception, lines: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    async def work(_stop: asyncio.Event) -> None:
        raise error

    with pytest.raises(click.exceptions.Exit) as raised:
        run_until_signal(work)
    assert raised.value.exit_code == 1
    assert capsys.readouterr().err.splitlines() == lines


def test_a_bug_keeps_its_traceback() -> None:
    async def work(_stop: asyncio.Event) -> None:
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        run_until_signal(work)


def test_work_runs_on_uvloop() -> None:
    loops: list[asyncio.AbstractEventLoop] = []

    async def work(stop: asyncio.Event) -> None:  # noqa: ARG001 - what is run takes it
        loops.append(asyncio.get_running_loop())

    run_until_signal(work)
    assert isinstance(loops[0], uvloop.Loop)


def test_open_file_limit_is_raised_to_the_maximum() -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    _, most = before
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (most // 2, most))
        raise_open_file_limit()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (most, most)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
