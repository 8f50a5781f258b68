"""Finds how many files this process may open; each connection takes one."""

from __future__ import annotations

import sys


def max_open_files() -> int:
    """Return the current limit, or ``sys.maxsize`` if there is none."""
    if sys.platform == "win32":
        return sys.maxsize
    import resource  # noqa: PLC0415 - not there on Windows

    allowed, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if allowed == resource.RLIM_INFINITY else allowed
