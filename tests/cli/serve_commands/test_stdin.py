"""``server.stop_with_stdin``: a real process ends with its standard input."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from ringward.sdk import Client
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until

pytestmark = pytest.mark.slow

SERVE = ("serve", "--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1")
MEMORY = "--database-engine=memory"
FLAG = "--server-stop-with-stdin"


@contextmanager
def serving(home, *options, stdin=subprocess.PIPE):
    command = [sys.executable, "-m", "ringward", *SERVE, *options]
    pipes = {"stdin": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=home, env={"HOME": str(home)}, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def answers(process):
    with Client(read_until(process, "gRPC").split()[1], timeout=PATIENCE_S) as client:
        return bool(client.write_schema("entity user {}"))


def test_a_node_discards_its_input_and_stops_in_order_at_the_end(tmp_path):
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    with serving(tmp_path, MEMORY, FLAG, stdin=reading) as process:
        os.close(reading)
        with open(writing, "wb") as pipe:
            pipe.write(bytes(2**20))  # more than a pipe holds
            pipe.flush()
            assert answers(process)
        _, stderr = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0
    assert "standard input has ended" in stderr
    assert "node stopped" in stderr


@pytest.mark.extended
@pytest.mark.parametrize("has_started", [False, True])
def test_a_node_stops_although_its_output_is_broken(tmp_path, has_started):
    with serving(tmp_path, MEMORY, FLAG) as process:
        if has_started:
            assert answers(process)
        for pipe in (process.stdout, process.stderr, process.stdin):
            pipe.close()
        assert process.wait(PATIENCE_S) == 0


def test_a_node_that_waits_for_its_database_stops_too(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as mute:
        uri = f"postgres://nobody@127.0.0.1:{mute.getsockname()[1]}/none?sslmode=disable"
        database = ("--database-engine=postgres", f"--database-uri={uri}", "--database-connect-timeout=1h")
        with serving(tmp_path, *database, FLAG) as process:
            mute.settimeout(PATIENCE_S)
            with mute.accept()[0]:
                _, stderr = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0
    assert "told to stop before the node was started" in stderr


@pytest.mark.extended
def test_a_signal_stops_a_node_whose_input_is_still_open(tmp_path):
    with serving(tmp_path, MEMORY, FLAG) as process:
        assert answers(process)
        process.terminate()
        assert process.wait(PATIENCE_S) == 0


@pytest.mark.extended
def test_without_the_setting_a_node_outlives_its_input(tmp_path):
    with serving(tmp_path, MEMORY, stdin=subprocess.DEVNULL) as process:
        assert answers(process)
