"""A real process tells its service manager when it is ready, alive and stopping, and logs how it divides its memory."""

import socket
from itertools import dropwhile

import pytest

from ringward.sdk import Client
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started

pytestmark = pytest.mark.slow

SERVE = ("serve", "--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--database-engine=memory")


@pytest.mark.parametrize("is_abstract", [False, True])
def test_ready_comes_first_and_stopping_while_the_node_still_serves(tmp_path, is_abstract):
    name = str(tmp_path.parent / f"notify{is_abstract:d}")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{name}" if is_abstract else name)
        manager.settimeout(PATIENCE_S)
        messages = iter(lambda: manager.recv(100).decode(), None)
        environment = {"NOTIFY_SOCKET": f"@{name}" if is_abstract else name, "WATCHDOG_USEC": "150000"}
        with started(*SERVE, "--server-drain-delay=1h", home=tmp_path, environment=environment) as process:
            assert [next(messages) for _ in range(3)] == ["READY=1", "WATCHDOG=1", "WATCHDOG=1"]
            with Client(read_until(process, "gRPC").split()[1], timeout=PATIENCE_S) as client:
                process.terminate()
                assert next(dropwhile("WATCHDOG=1".__eq__, messages)) == "STOPPING=1"
                assert client.write_schema("entity user {}")


def test_a_missing_socket_is_logged_after_the_memory_and_stops_nothing(tmp_path):
    environment = {"NOTIFY_SOCKET": str(tmp_path / "gone")}
    with started(*SERVE, "--server-memory-limit=2GiB", home=tmp_path, environment=environment) as process:
        memory = read_until(process, "divided the memory", from_stderr=True)
        assert all(part in memory for part in ("limit=2048MiB", "--server-memory-limit", "index=1024MiB"))
        read_until(process, "notifying systemd failed", from_stderr=True)
        process.terminate()
        process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0
