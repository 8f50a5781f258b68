"""The plugin against stalled runs, each case in a pytest process of its own."""

import subprocess
import sys

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT

INTERRUPTS_A_CHILD = """
import signal, subprocess

def test_it():
    assert subprocess.run(["sh", "-c", "kill -INT $$"]).returncode == -signal.SIGINT
"""
HANGS_AFTER_FAILING = """
import signal, time, pytest

@pytest.fixture
def stuck():
    yield
    if signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, 0.01)  # fast-forward the timeout
    time.sleep(30)

def test_it(stuck):
    assert False
"""


def run_in_background(source, folder):
    (folder / "test_it.py").write_text(source)
    plugins = ["--disable-plugin-autoload", "-p", "pytest_timeout", "-p", "tests.support.hangs"]
    command = ["sh", "-c", '"$@" & wait', "-", sys.executable, "-m", "pytest", *plugins, "--timeout=300", folder]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout


@pytest.mark.extended
def test_a_run_in_the_background_can_interrupt_its_children(tmp_path):
    assert "1 passed" in run_in_background(INTERRUPTS_A_CHILD, tmp_path)


@pytest.mark.extended
def test_the_teardown_of_a_failed_test_has_a_timeout(tmp_path):
    output = run_in_background(HANGS_AFTER_FAILING, tmp_path)
    assert "1 failed, 1 error" in output
    assert "Timeout (>300.0s)" in output
