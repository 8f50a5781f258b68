"""Runs ``ringward`` as a process of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.forking import ROOT, python
from tests.support.patience import PATIENCE_S

RINGWARD = "from ringward.cli.main import main; main()"
"""Code that runs the program."""

REAL_START = f"{RINGWARD}  # not forked"
"""The same for tests of the start or the exit itself: imports, signals that come early, and finalizers."""

FORKED = {RINGWARD: ""}
"""Code that is forked, with the ``source`` of its release. Any other code gets a new interpreter."""


def start(
    code: str, *arguments: str, home: Path, environment: Mapping[str, str] | None = None, **options: Any
) -> subprocess.Popen[Any]:
    """Start ``python -c`` at home in a folder, without this process's variables. options: of ``Popen``."""
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "PYTHONPATH": str(ROOT), **(environment or {})}
    options |= {"env": variables, "cwd": home, "stdin": subprocess.DEVNULL}
    if code in FORKED:
        return python("-c", code, *arguments, source=FORKED[code], **options)
    return subprocess.Popen([sys.executable, "-c", code, *arguments], **options)


@contextmanager
def started(
    *arguments: str, home: Path, code: str = RINGWARD, environment: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[str]]:
    """The program with its output piped, at home in an empty folder; killed at the end if it still runs."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with start(code, *arguments, home=home, environment=environment, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def finished(*arguments: str, home: Path) -> subprocess.CompletedProcess[str]:
    """The program after it ended by itself."""
    with started(*arguments, home=home) as process:
        stdout, stderr = process.communicate(timeout=PATIENCE_S)
    return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)


def read_until(process: subprocess.Popen[str], word: str, *, from_stderr: bool = False) -> str:
    """The first line with the word in it; fails if the output ends before."""
    stream = process.stderr if from_stderr else process.stdout
    assert stream is not None
    for line in stream:
        if word in line:
            return line
    raise AssertionError(f"no line with {word!r}")


@contextmanager
def node(home: Path, *options: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """A node that serves from memory, and its gRPC address."""
    memory = ("--database-engine=memory", "--http-enabled=false", "--server-host=127.0.0.1", "--log-level=error")
    with started("serve", "--grpc-port=0", *memory, *options, home=home) as process:
        yield process, read_until(process, "gRPC").split()[1]
