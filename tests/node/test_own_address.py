"""A node without an advertised address detects a local one."""

from __future__ import annotations

import socket

import pytest

from ringward.node.cluster import own_host


def test_own_host_is_a_local_address() -> None:
    host = own_host()
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family) as listener:
        listener.bind((host, 0))  # only own addresses can be bound


def test_own_host_is_loopback_without_a_route(monkeypatch: pytest.MonkeyPatch) -> None:
    class Lost(socket.socket):
        def connect(self, _address: object, /) -> None:
            raise OSError(101, "Network is unreachable")

    monkeypatch.setattr(socket, "socket", Lost)
    assert own_host() == "127.0.0.1"
