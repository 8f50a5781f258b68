"""Commands that call a node have one."""

from __future__ import annotations

from tests.cli.calling import _no_contexts, address, ringward, run

__all__ = ("_no_contexts", "address", "ringward", "run")
