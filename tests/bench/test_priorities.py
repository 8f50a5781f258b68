"""Priorities are raised for the chosen processes only, and given back.

Each scenario runs in a session of its own, so that the weight of the tests' session stays as it is.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(not Path("/proc/self/autogroup").exists(), reason="needs Linux with autogroups")

PRELUDE = """
import asyncio, json, os, sys
from pathlib import Path
from ringward.bench import priorities
from ringward.bench.systems.system import run_program

folder, me = Path(sys.argv[1]), os.getpid()
priorities._AUTOGROUPS_ENABLED = folder / "enabled"
priorities._set_session_nice(me, 3)

def state():
    return [os.getpriority(os.PRIO_PROCESS, 0), int(Path("/proc/self/autogroup").read_text().split()[-1])]
"""
USUAL = os.getpriority(os.PRIO_PROCESS, 0)


@pytest.fixture
def may_raise():
    if subprocess.run(["nice", "-n", "-40", "true"], capture_output=True, check=False).stderr:
        pytest.skip("needs the right to raise priorities")


def run(code, folder, enabled="1"):
    if enabled is not None:
        (folder / "enabled").write_text(f"{enabled}\n")
    command = [sys.executable, "-c", PRELUDE + code, str(folder)]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, start_new_session=True).stdout)


@pytest.mark.usefixtures("may_raise")
@pytest.mark.parametrize(
    ("enabled", "session", "ending"),
    [("1", -10, "and session weight"), ("0", 3, "autogroups are off"), (None, 3, "autogroups are unavailable")],
)
def test_the_priority_is_reported_and_given_back_after_an_interrupt(tmp_path, enabled, session, ending):
    code = """
try:
    with priorities.preferred([me]) as achieved:
        during = state()
        raise KeyboardInterrupt
except KeyboardInterrupt:
    print(json.dumps([achieved, during, state()]))
"""
    achieved, during, after = run(code, tmp_path, enabled)
    assert achieved.endswith(ending)
    assert during == [-10, session]
    assert after == [USUAL, 3]


@pytest.mark.usefixtures("may_raise")
def test_the_session_gets_its_weight_back_if_the_benchmark_ends_without_cleanup(tmp_path):
    code = """
import subprocess
benchmark = "import os; from ringward.bench.priorities import preferred\\nwith preferred([os.getpid()]): os._exit(0)"
subprocess.run([sys.executable, "-c", benchmark], stdout=subprocess.PIPE, check=True)  # until no process has the pipe
print(state())
"""
    assert run(code, tmp_path) == [USUAL, 3]


@pytest.mark.usefixtures("may_raise")
def test_a_program_that_starts_meanwhile_inherits_nothing(tmp_path):
    code = """
with priorities.preferred([me]):
    asyncio.run(run_program(("sh", "-c", "nice; cat /proc/self/autogroup"), log=folder / "log"))
print(json.dumps((folder / "log").read_text().split()))
"""
    nice, *_, session = run(code, tmp_path)
    assert (int(nice), int(session)) == (USUAL, 0)


def test_without_root_nothing_is_raised_and_the_report_says_so(tmp_path):
    code = """
import resource
resource.setrlimit(resource.RLIMIT_NICE, (0, 0))
if os.geteuid() == 0:
    os.setuid(65534)
with priorities.preferred([me]) as achieved:
    print(json.dumps([achieved, state()]))
"""
    assert run(code, tmp_path) == ["nodes and callers not preferred, since that needs root", [USUAL, 3]]


def test_the_lowest_priority_holds_for_the_process_and_its_session(tmp_path):
    assert run("priorities.give_lowest_priority(me); print(state())", tmp_path) == [19, 19]
