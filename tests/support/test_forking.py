"""A forked program behaves like a started one."""

import signal
from subprocess import PIPE

from tests.support.forking import python

REPORT = """
import atexit, os, sys
atexit.register(print, "at exit")
print(sys.argv[1:], os.getcwd(), os.environ.get("A"), "PATH" in os.environ, input(), "ringward" in sys.modules)
sys.exit("failed")
"""


def test_arguments_environment_streams_and_exit_code_arrive(tmp_path):
    streams = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, "text": True}
    with python("-c", REPORT, "a b", env={"A": "ü"}, cwd=tmp_path, **streams) as process:
        assert process.communicate("line\n") == (f"['a b'] {tmp_path} ü False line True\nat exit\n", "failed\n")
    assert process.returncode == 1


def test_a_signal_is_reported():
    with python("-c", "input()", stdin=PIPE) as process:
        process.kill()
    assert process.returncode == -signal.SIGKILL


def test_a_variable_that_is_read_at_the_start_causes_a_real_start():
    code = "import sys; print(sys.flags.optimize, 'ringward' in sys.modules)"
    with python("-c", code, env={"PYTHONOPTIMIZE": "1"}, stdout=PIPE, text=True) as process:
        assert process.stdout.read() == "1 False\n"
