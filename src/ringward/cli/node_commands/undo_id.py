"""Prints the ``ringward undo`` command that takes back the changes of the running command.

Pasted into the same shell, it reaches the same node and tenant. It never contains a token.
"""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Lock
from typing import Any

from ringward.cli.node_commands.command import connection_flags, flag_for_node
from ringward.cli.node_commands.transport_variables import TLS_OPTIONS
from ringward.config.sources import TARGET_VARIABLES, TOKEN_VARIABLE
from ringward.model.errors import InvalidRequest
from ringward.model.snapshot import is_of_permify
from ringward.sdk.steps import Call
from ringward.text.escapes import one_line, printable
from ringward.tools.client.change_request import APPLY, DELETE
from ringward.tools.client.connection import CallFailed, NodeClient

_PROBE_TIMEOUT_S = 1.0


def say_undo_command(node: NodeClient) -> None:
    """Print the command that undoes the calls of this client in its tenant, on the error stream."""
    _printer(second_node="")(node.access.request_id, node.tenant)


def say_undo_on_write(node: NodeClient, *, second_node: str = "") -> None:
    """From now on, print the command for each tenant as soon as a call may have changed its data.

    So the line is there however the command ends, even if it is killed later. Clients that are derived from this one
    afterwards count too. Nothing is printed for a Permify, which has no undo.

    Args:
        second_node: The name that ``connected_to`` got, if the client is not that of the command's own node.
    """
    say = _printer(second_node=second_node)
    settled: set[str] = set()
    lock = Lock()

    def on_write(client: NodeClient, call: Call, response: Any) -> None:
        tenant = call.request.tenant_id
        with lock:
            if tenant in settled or _has_changed_nothing(call, response):
                return
            if not _is_permify(client, call, response):
                say(client.access.request_id, tenant)
            settled.add(tenant)

    node.on_write = on_write


def _has_changed_nothing(call: Call, response: Any) -> bool:
    """Return whether a call certainly had no effect.

    An answer tells how many rows were deleted, but not whether the written ones were stored already.
    """
    if call.method == "/base.v1.Data/Write":
        return not (call.request.tuples or call.request.attributes)
    if call.method == APPLY:
        if call.request.relationships or call.request.attributes:
            return False
        if not call.request.deletes:
            return True
    return call.method in {APPLY, DELETE} and response is not None and not response.deleted


def _is_permify(node: NodeClient, call: Call, response: Any) -> bool:
    """Return whether the server is known to be a Permify; only a write without an answer costs another call."""
    if call.method.startswith("/ringward."):
        return False
    try:
        if response is None:
            return not node.is_ringward(timeout_s=_PROBE_TIMEOUT_S)
        return is_of_permify(response.snap_token)
    except CallFailed:
        return False
    except InvalidRequest:  # Ringward can read every token that it issues
        return True


def _printer(*, second_node: str) -> Callable[[str, str], None]:
    """Return a function that prints the command for a request id and a tenant.

    It works on any thread, while click's context exists only on this one.
    """
    label = "to undo"
    if second_node:
        variables = _own_credentials_emptied()
        flags = [flag_for_node(second_node), second_node]
    else:
        variables = ""
        flags = list(_repeated_flags())
        if connection_flags().get("token"):
            label = "to undo, add your --token to"

    def say(request_id: str, tenant: str) -> None:
        command = shlex.join(["ringward", "undo", "--request-id", request_id, "--tenant", tenant, *flags])
        # A progress bar replaces sys.stderr to keep lines above itself; ``say_line`` would write into the bar.
        print(printable(one_line(f"{label}: {variables}{command}")), file=sys.stderr, flush=True)

    return say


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


def _own_credentials_emptied() -> str:
    """Return shell assignments that empty the variables for the token and TLS, which are not for a second node."""
    variables = (TOKEN_VARIABLE, *(TARGET_VARIABLES[name] for name in TLS_OPTIONS))
    return "".join(f"{name}= " for name in variables if os.environ.get(name))
