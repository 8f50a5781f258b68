"""A leak fails the test that caused it, and no other."""

import subprocess
import sys

import pytest

from tests.support.forking import ROOT

TESTS = """
import socket, pytest

@pytest.fixture(scope="module")
def shared():
    with socket.socket() as one:
        yield one

def test_closes(shared):
    socket.socket().close()

def test_leaks():
    cycle = [socket.socket()]
    cycle.append(cycle)

def test_fails_with_an_open_file():
    opened = open(__file__)
    assert opened.closed

def test_next(shared):
    import gc; gc.collect()
    assert shared.fileno() != -1
"""


@pytest.mark.extended
def test_only_the_leaking_test_fails(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS, encoding="utf-8")
    command = [
        sys.executable,
        "-m",
        "pytest",
        "--disable-plugin-autoload",
        "-p",
        "tests.support.leaks",
        "-Werror",
        "-q",
    ]
    done = subprocess.run(
        command, cwd=tmp_path, env={"PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=False
    )
    assert "ERROR test_it.py::test_leaks - Failed: the test left sockets open" in done.stdout
    assert "1 failed, 3 passed, 1 error" in done.stdout
