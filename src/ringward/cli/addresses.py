"""Compares node addresses, and explains the mistake of giving a URL instead of ``HOST:PORT``."""

from __future__ import annotations

import re

import click

_URL = re.compile(r"(https?|grpcs?)://(?:[^/]*@)?(\[[^]]*]|[^:/?#]*)", re.IGNORECASE)
_LOOPBACK = ("127.0.0.1", "[::1]")


def url_error_message(address: str) -> str:
    """Return an error message if the address is a URL, else an empty string."""
    if not (url := _URL.match(address)):
        return ""
    tls = ", and --tls for encryption" if url[1].lower().endswith("s") else ""
    return (
        f"expected HOST:PORT, got a URL ({url[1]}://{url[2]}…). Give the node's gRPC port{tls}:"
        f" by default {url[2] or 'HOST'}:3478, while 3476 is for REST and the console"
    )


def refuse_urls(*addresses: str) -> None:
    """Raise click.UsageError, saying which port is meant, if the address of a node is a URL."""
    for address in addresses:
        if fault := url_error_message(address):
            raise click.UsageError(fault)


def is_same_address(one: str, other: str) -> bool:
    """Return whether two addresses differ only in spelling, without resolving names."""
    return _canonical(one) == _canonical(other)


def _canonical(address: str) -> str:
    plain = re.fullmatch(r"(?:dns:///)?(\[[^]]*]|[^:/]*)(?::(\d+))?", address)
    if not plain:  # such as a socket's path, or a list
        return address
    host = plain[1].lower()
    return f"{'localhost' if host in _LOOPBACK else host}:{plain[2] or 443}"  # gRPC's port if none is given
