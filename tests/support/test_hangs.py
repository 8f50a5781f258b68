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
SWALLOWS_ITS_TIMEOUT = """
import signal, time, pytest
from tests.support import hangs

hangs.GRACE_S = 0.1
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])

@pytest.mark.timeout(1)
def test_it():
    time.sleep(3600)
"""


def run_in_background(source, folder):
    (folder / "test_it.py").write_text(source)
    plugins = ["--disable-plugin-autoload", "-p", "pytest_timeout", "-p", "tests.support.hangs"]
    command = ["sh", "-c", '"$@" & wait', "-", sys.executable, "-m", "pytest", *plugins, "--timeout=300", folder]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    return subprocess.run(command, cwd=ROOT, check=True, timeout=PATIENCE_S, **pipes).stdout


@pytest.mark.extended
def test_a_run_in_the_background_can_interrupt_its_children(tmp_path):
    assert "1 passed" in run_in_background(INTERRUPTS_A_CHILD, tmp_path)


@pytest.mark.extended
def test_the_teardown_of_a_failed_test_has_a_timeout(tmp_path):
    output = run_in_background(HANGS_AFTER_FAILING, tmp_path)
    assert "1 failed, 1 error" in output
    assert "Timeout (>300.0s)" in output


@pytest.mark.extended
def test_a_test_that_swallows_its_timeout_ends_the_process_just_after_that_timeout(tmp_path):
    output = run_in_background(SWALLOWS_ITS_TIMEOUT, tmp_path)
    assert "Timeout (0:00:01.100000)!" in output
    assert "most recent call first" in output


def test_no_fixed_limit_cuts_a_longer_timeout_short(pytestconfig):
    assert not float(pytestconfig.getini("faulthandler_timeout"))
