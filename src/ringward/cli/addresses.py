"""Compares the addresses of nodes, and explains what is wrong with a URL in the place of one."""

from __future__ import annotations

import re

import click

_URL = re.compile(r"(https?|grpcs?)://(?:[^/]*@)?(\[[^]]*]|[^:/?#]*)", re.IGNORECASE)
_LOOPBACK = ("127.0.0.1", "[::1]")


def url_fault(address: str, *, port: str = "gRPC", default: int = 3478) -> str:
    """The error for an address that is a URL; empty for any other. port, default: the kind and usual number."""
    if not (url := _URL.match(address)):
        return ""
    tls = ", and --tls for encryption" if port == "gRPC" and url[1].lower().endswith("s") else ""
    return (
        f"expected HOST:PORT, got a URL ({url[1]}://{url[2]}…). Give the node's {port} port{tls}:"
        f" by default {url[2] or 'HOST'}:{default}, while 3476 is for REST and the console"
    )


def refuse_urls(*addresses: str) -> None:
    """Raise click.UsageError, saying which port is meant, if the address of a node is a URL."""
    for fault in filter(None, map(url_fault, addresses)):
        raise click.UsageError(fault)


def is_same_address(one: str, other: str) -> bool:
    """Whether two addresses differ only in spelling. Names are not resolved."""
    return _canonical(one) == _canonical(other)


def _canonical(address: str) -> str:
    plain = re.fullmatch(r"(?:dns:///)?(\[[^]]*]|[^:/]*)(?::(\d+))?", address)
    if not plain:  # such as a socket's path, or a list
        return address
    host = plain[1].lower()
    return f"{'localhost' if host in _LOOPBACK else host}:{plain[2] or 443}"  # gRPC's port if none is given
