"""Formats the addresses of listeners: what to bind, and what clients on this machine connect to."""

from __future__ import annotations

from ipaddress import ip_address

LOOPBACK = "127.0.0.1"


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach a listener on that host."""
    try:
        return host == "localhost" or ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return False


def is_every_interface(host: str) -> bool:
    """Return whether a listener on that host listens on every interface."""
    try:
        return not host or ip_address(host).is_unspecified
    except ValueError:
        return False


def wanted_address(host: str, port: int) -> str:
    """Return the ``host:port`` to listen on; an empty host means every interface."""
    return f"{_bracketed(host) or '[::]'}:{port}"


def local_address(host: str, port: int) -> str:
    """Return the ``host:port`` at which clients on this machine reach a listener on that host."""
    return f"{_bracketed(host) or LOOPBACK}:{port}"


def _bracketed(host: str) -> str:
    return f"[{host}]" if ":" in host else host
