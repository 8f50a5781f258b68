"""Commands that delete wait for a slow node, show that they work, and can be cancelled."""

import signal
import subprocess
import sys
from threading import Event

import grpc
import pytest
from rich.console import Console

from ringward.cli import progress
from tests.cli.node_commands.stand_ins import serving

DELETIONS = ["tenant delete acme", "data delete document", "data apply --delete document:1", "erase user:zoe"]
_YEAR_S = 365 * 86400


class SlowNode(grpc.GenericRpcHandler):
    """Answers any call with an empty message once ``released`` is set, which the end of a call does too."""

    def __init__(self):
        self.called, self.released = Event(), Event()
        self.timeouts_s = []
        self.code = grpc.StatusCode.OK

    def service(self, details):
        if details.method.startswith("/ringward.v1.Restrictions/"):
            return grpc.unary_unary_rpc_method_handler(lambda *_: b"")

        def answer(_request, context):
            self.timeouts_s.append(context.time_remaining())
            context.add_callback(self.released.set)
            self.called.set()
            self.released.wait(60)
            context.set_code(self.code)
            return b""

        return grpc.unary_unary_rpc_method_handler(answer)


@pytest.fixture
def node():
    node = SlowNode()
    with serving(node) as address:
        node.at = ("--address", address)
        yield node
        node.released.set()


@pytest.mark.parametrize("command", DELETIONS)
def test_only_an_explicit_timeout_applies(run, node, command):
    node.released.set()
    result = run(*command.split(), *node.at)
    assert result.exit_code == 0
    assert "elapsed" not in result.output
    assert min(node.timeouts_s) > _YEAR_S
    run(*command.split(), *node.at, "--timeout", "30s")
    assert node.timeouts_s[-1] < 31


@pytest.mark.parametrize("command", DELETIONS)
def test_a_failed_deletion_is_not_repeated(run, node, command):
    node.code = grpc.StatusCode.UNAVAILABLE
    node.released.set()
    assert run(*command.split(), *node.at).exit_code == 2
    assert len(node.timeouts_s) == 1


@pytest.mark.parametrize("is_terminal", [False, True])
def test_a_slow_deletion_shows_the_elapsed_time(run, node, monkeypatch, is_terminal):
    class Releasing(Console):
        def print(self, *args, **options):
            super().print(*args, **options)
            node.released.set()

    options = {"force_terminal": is_terminal, "highlight": False, "_environ": {}}
    monkeypatch.setattr(progress, "console", lambda is_error: Releasing(stderr=is_error, **options))
    monkeypatch.setattr(progress, "_SPINNER_AFTER_S" if is_terminal else "_FIRST_LINE_AFTER_S", 0)
    result = run("tenant", "delete", "acme", *node.at)
    assert result.stdout == "deleted acme\n"
    assert "still deleting, 0:00:" in result.stderr
    assert ("\x1b" in result.stderr) == is_terminal


@pytest.mark.slow
def test_ctrl_c_cancels_the_call(node):
    command = [sys.executable, "-m", "ringward", "tenant", "delete", "acme", "--yes", *node.at]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert node.called.wait(60)
        process.send_signal(signal.SIGINT)
        out, errors = process.communicate(timeout=60)
    assert (process.returncode, out) == (130, "")
    assert "cancelled; the deletion is either complete or has not happened" in errors
    assert node.released.wait(30)
