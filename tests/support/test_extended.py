"""The plugin that divides the tests into tiers, in a pytest process of its own."""

import os
import subprocess
import sys

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT

TESTS = """
import subprocess, pytest
from pathlib import Path
from hypothesis import given, settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

def note(name):
    with Path(__file__).with_name(name).open("a") as file:
        file.write(".")

@pytest.mark.extended
def test_marked():
    subprocess.run(["consul"], check=True)
    subprocess.run(["sh", "-c", "consul"], check=True)

@pytest.mark.slow
def test_unmarked_but_slow():
    subprocess.run(["go"], check=True)
    assert [subprocess.call(["sh", "-c", name]) for name in ("go", "consul")] == [0, 127]

def test_unmarked():
    subprocess.run([Path(__file__).with_name("consul")], check=True)

def test_unmarked_through_a_script():
    subprocess.run(["sh", "-c", "consul"], check=True)

@pytest.mark.parametrize("case", "ab")
@settings(max_examples=50, database=None, deadline=None)
@given(st.integers())
def test_property(case, number):
    note("examples")

class Machine(RuleBasedStateMachine):
    @rule(number=st.integers())
    def step(self, number): pass
    def teardown(self): note("histories")

TestMachine = Machine.TestCase
TestMachine.settings = settings(max_examples=50, stateful_step_count=2, database=None, deadline=None, derandomize=True)
"""


@pytest.fixture
def run(tmp_path):
    """Runs the tests above on a machine that has Consul, and gives the output."""
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    for name in ("consul", "go"):
        (tmp_path / name).write_text("#!/bin/sh\n")
        (tmp_path / name).chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT)}

    def run(*options):
        plugins = ["--disable-plugin-autoload", "-p", "xdist.plugin", "-p", "tests.support.extended"]
        command = [sys.executable, "-m", "pytest", "-v", *plugins, *options]
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False, timeout=PATIENCE_S
        ).stdout

    return run


@pytest.mark.extended
def test_only_a_marked_test_may_start_an_extended_program_and_properties_run_in_full(run, tmp_path):
    output = run()
    assert "test_marked PASSED" in output
    assert "2 failed, 5 passed" in output
    assert "Failed: this test needs consul, which make test does not provide" in output
    assert "\nthis test needs consul, which make test does not provide" in output
    assert len((tmp_path / "examples").read_text()) == 2 * 50
    assert len((tmp_path / "histories").read_text()) >= 50


@pytest.mark.extended
def test_a_quick_run_has_fewer_examples_and_says_what_it_left_out(run, tmp_path):
    *_, note, last = run("--quick", "-n1", "-k", "not unmarked").splitlines()
    assert note == "Extended tests left out: 1 or more. make test-all runs them."
    assert "3 passed" in last
    assert len((tmp_path / "examples").read_text()) == 2 * 2
    assert 2 <= len((tmp_path / "histories").read_text()) < 50


@pytest.mark.extended
@pytest.mark.parametrize(("factor", "examples"), [(0.4, 20), (2, 100)])
def test_a_factor_scales_the_examples_and_leaves_out_no_test(run, tmp_path, factor, examples):
    assert "4 passed" in run(f"--examples={factor}", "-k", "not unmarked")
    assert len((tmp_path / "examples").read_text()) == 2 * examples


@pytest.mark.extended
def test_a_quick_run_has_the_slow_tests_only_on_request(run):
    assert "Slow tests left out: 1." in run("--quick", "-k", "slow")
    assert "1 passed" in run("--quick", "--slow", "-k", "slow")
