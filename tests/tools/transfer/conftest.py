"""Commands that call a node have one."""

from __future__ import annotations

from tests.support.commands import _no_contexts, address, ringward, run

__all__ = ("_no_contexts", "address", "ringward", "run")
