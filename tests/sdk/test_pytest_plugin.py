"""The node of the pytest plugin, in a pytest process of its own."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest

from tests.support.eventually import wait_until
from tests.support.programs import ROOT, read_until

pytestmark = pytest.mark.slow

WAITS_FOR_INPUT = """
import sys

def test_it(ringward_client, ringward_address):
    assert ringward_client.write_schema("entity user {}")
    print("serving", ringward_address, flush=True)
    sys.stdin.read()
"""


@contextmanager
def pytest_run(folder):
    """A run whose test has used the node and waits for the end of its input, and the node's address."""
    (folder / "test_it.py").write_text(WAITS_FOR_INPUT)
    plugins = ("--disable-plugin-autoload", "-p", "ringward_client.pytest_plugin")
    command = [sys.executable, "-m", "pytest", "-qs", *plugins, f"--basetemp={folder / 'base'}"]
    variables = {"PATH": f"{folder}:{os.environ['PATH']}", "HOME": str(folder), "PYTHONPATH": str(ROOT / "sdk/python")}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, cwd=folder, env=variables, start_new_session=True, **pipes) as run:
        try:
            yield run, read_until(run, "serving 127").split()[1]
        finally:
            with suppress(ProcessLookupError):
                os.killpg(run.pid, signal.SIGKILL)


def is_listening(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


async def test_a_killed_run_leaves_no_node_behind(tmp_path):
    with pytest_run(tmp_path) as (run, address):
        assert is_listening(address)
        run.kill()
        await wait_until(lambda: not is_listening(address))
