"""Prints the ``ringward undo`` command that takes back the changes of the running command.

Pasted into the same shell, it reaches the same node and tenant. It never contains a token.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from pathlib import Path

from ringward.cli.node_commands.command import connection_flags, flag_for_node
from ringward.cli.node_commands.transport_variables import TLS_OPTIONS
from ringward.cli.terminal import say_line
from ringward.config.sources import TARGET_VARIABLES, TOKEN_VARIABLE
from ringward.node_access.connection import NodeClient


def say_undo_command(node: NodeClient, *, second_node: str = "") -> None:
    """Print the command that undoes the calls of this client in its tenant, on the error stream.

    Args:
        second_node: The name that ``connected_to`` got, if the client is not that of the command's own node.
    """
    words = ["ringward", "undo", "--request-id", node.access.request_id, "--tenant", node.tenant]
    if second_node:
        command = _without_own_credentials(shlex.join([*words, flag_for_node(second_node), second_node]))
        say_line(f"to undo: {command}", is_error=True)
        return
    label = "to undo, add your --token to" if connection_flags().get("token") else "to undo"
    say_line(f"{label}: {shlex.join([*words, *_repeated_flags()])}", is_error=True)


def _repeated_flags() -> Iterator[str]:
    """Yield the words of the command line that choose the node and secure the connection."""
    for name, value in connection_flags().items():
        flag = f"--{name.replace('_', '-')}"
        if name == "tls":
            yield flag
        elif name in {"tls_ca", "tls_cert", "tls_key"}:
            yield from (flag, str(Path(str(value)).absolute()))
        elif name in {"context", "address", "tls_name"}:
            yield from (flag, str(value))
        # An empty --token is no secret, and keeps the token of a variable or a context from being sent.
        elif name == "token" and not value:
            yield from (flag, "")


def _without_own_credentials(command: str) -> str:
    """Make a shell command empty the variables for the token and TLS, which are not meant for a second node."""
    variables = (TOKEN_VARIABLE, *(TARGET_VARIABLES[name] for name in TLS_OPTIONS))
    return "".join(f"{name}= " for name in variables if os.environ.get(name)) + command
