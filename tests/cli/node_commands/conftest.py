"""Fixtures that provide a node for commands to call."""

from __future__ import annotations

from tests.cli.node_commands.attempts import attempt
from tests.support.commands import _no_contexts, address, ringward, run

__all__ = ("_no_contexts", "address", "attempt", "ringward", "run")
