"""``make cluster`` end to end, including cleanup."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import click
import pytest

from ringward.cli.main import main
from ringward.model.errors import Misconfigured
from ringward.tools.demo.layout import USUAL_PORTS
from ringward.tools.demo.programs import Programs
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT, read_until, started


@pytest.fixture
def place() -> Iterator[Path]:
    """A folder that PostgreSQL's user gets to, whoever we are; its name stands in all commands of what is started."""
    folder = Path(tempfile.mkdtemp(prefix="ringward-place-", dir="/tmp"))
    folder.chmod(0o755)
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(autouse=True)
def _usual_ports_taken() -> Iterator[None]:
    """Make clusters fall back to reserved ports: parallel tests would race for the usual ones."""
    with ExitStack() as stack:
        for port in USUAL_PORTS:
            taken = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            with suppress(OSError):  # taken already
                taken.bind(("127.0.0.1", port))
        yield


def _left_over(mark: str) -> list[str]:
    """Commands of processes that name what only ours do."""
    found = []
    for entry in Path("/proc").iterdir():
        try:
            command = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
        except OSError:
            continue
        if mark in command and entry.name != str(os.getpid()):
            found.append(command)
    return found


@pytest.mark.extended
def test_make_cluster_shows_a_check_and_the_ring_and_leaves_nothing_behind(place: Path) -> None:
    result = subprocess.run(
        ["make", "-s", "cluster", "RUN_ONCE=1"],
        cwd=ROOT,
        env={**os.environ, "TMPDIR": str(place), "PGSSLROOTCERT": "system", "PGSSLMODE": "verify-full"},
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE_S,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "user:cem edit document:budget?  denied" in result.stdout
    ring = [line.split() for line in result.stdout.partition("SHARE  STATE\n")[2].splitlines()[:3]]
    status = [line.split() for line in result.stdout.partition("ENGINE LOST\n")[2].splitlines()]
    assert sum(int(row[8]) for row in status) > 0, "checks were passed on"
    assert sorted(row[1] for row in ring) == ["east", "east", "west"]
    assert [row[-1] for row in ring] == ["serving"] * 3
    assert "serving until" not in result.stdout
    assert list(place.iterdir()) == []
    assert _left_over(str(place)) == []


@pytest.mark.extended
def test_interrupt_during_startup_stops_all_processes(place: Path, tmp_path: Path) -> None:
    with started("local-cluster", home=tmp_path, environment={"TMPDIR": str(place)}) as process:
        read_until(process, "starting PostgreSQL")
        for _ in range(200):
            if list(place.glob("ringward-cluster-*/node-1.log")):
                break
            time.sleep(0.1)
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 0
    assert list(place.iterdir()) == []
    assert _left_over(str(place)) == []


def test_all_programs_that_are_missing_are_named_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.tools.demo.programs._ALSO_IN", "/nowhere")
    monkeypatch.setattr("ringward.tools.local.postgres_server.PROGRAMS", Path("/nowhere"))
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(Misconfigured, match=r"initdb, postgres, redis-server, haproxy or traefik; .*apt-get install"):
        Programs.found()


def test_command_is_hidden_from_help() -> None:
    assert "local-cluster" not in main.get_help(click.Context(main))
