"""Formats the addresses of listeners: what to bind, and what clients on this machine connect to."""

from __future__ import annotations


def wanted_address(host: str, port: int) -> str:
    """Return the ``host:port`` to listen on; an empty host means every interface."""
    return f"{_bracketed(host) or '[::]'}:{port}"


def local_address(host: str, port: int) -> str:
    """Return the ``host:port`` at which clients on this machine reach a listener on that host."""
    return f"{_bracketed(host) or '127.0.0.1'}:{port}"


def _bracketed(host: str) -> str:
    return f"[{host}]" if ":" in host else host
