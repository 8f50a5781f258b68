"""Port reservation within a process and between processes."""

import socket
import subprocess
import sys

import pytest

from ringward.tools.local import ports
from ringward.tools.local.ports import free_port, free_ports, is_port_free

pytestmark = pytest.mark.extended


def test_a_port_is_returned_once():
    assert len({free_port() for _ in range(500)}) == 500


def test_another_process_gets_no_port_of_a_reserved_block():
    port = free_port()
    first = port - port % ports._BLOCK_SIZE
    code = f"from ringward.tools.local import ports as p; p._PORTS = range({first}, {port + 1}); p.free_port()"
    other = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert f"no free port left between {first} and {port}" in other.stderr


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_a_reserved_port_is_free_until_it_is_bound(kind):
    (port,) = free_ports(1)
    assert is_port_free(port)
    with socket.socket(type=kind) as server:
        server.bind(("127.0.0.1", port))
        assert not is_port_free(port)


def test_a_widened_ephemeral_range_is_avoided(tmp_path, monkeypatch):
    (tmp_path / "range").write_text("16000\t65535\n")
    monkeypatch.setattr(ports, "_EPHEMERAL_RANGE", tmp_path / "range")
    assert all(next(ports._reserve_ports()) < 16_000 for _ in range(5))
