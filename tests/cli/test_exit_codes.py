"""Commands that are interrupted, or whose output cannot be written, end with a code of their own and no traceback."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, ROOT, started

SAMPLE = ROOT / "examples" / "drive.yaml"
COMMANDS = [("version",), ("--help",), ("ast", str(SAMPLE)), ("validate", str(SAMPLE))]


def ended(words: tuple[str, ...], *, stdout: int) -> tuple[int, str]:
    """The exit code of a command whose output goes there, and what it says on the error stream."""
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}
    done = subprocess.run(
        [sys.executable, "-c", RINGWARD, *words],
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=stdout,
        stderr=subprocess.PIPE,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )
    return done.returncode, done.stderr


@pytest.mark.extended
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="there is no /dev/full")
@pytest.mark.parametrize("words", COMMANDS, ids=" ".join)
def test_full_disk_exits_74_with_a_message(words: tuple[str, ...]) -> None:
    with Path("/dev/full").open("wb") as full:
        assert ended(words, stdout=full.fileno()) == (
            74,
            "error: cannot write the output: No space left on device\n",
        )


@pytest.mark.extended
@pytest.mark.parametrize("words", COMMANDS, ids=" ".join)
def test_broken_pipe_exits_141_silently(words: tuple[str, ...]) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    try:
        assert ended(words, stdout=writing) == (141, "")
    finally:
        os.close(writing)


@pytest.mark.slow
def test_ctrl_c_exits_130(tmp_path: Path) -> None:
    interrupted = (
        "import signal; from ringward.tools.documents import documents; "
        "documents._read_standard_input = lambda: signal.raise_signal(signal.SIGINT); "
    )
    with started("ast", "-", home=tmp_path, code=interrupted + RINGWARD) as process:
        stdout, stderr = process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, stdout, stderr) == (130, "", "\n")
