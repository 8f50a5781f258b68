"""Finds how much memory this process may use, which sizes such as ``5%`` and the small caches refer to."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

_ASSUMED_BYTES = 4 * 2**30  # on Windows, where no node runs
_CGROUPS = Path("/sys/fs/cgroup")
_OWN_CGROUPS = Path("/proc/self/cgroup")


class MemoryLimit(NamedTuple):
    """A limit, and where it comes from, in words for the log."""

    size_bytes: int
    source: str


_configured: list[MemoryLimit] = []  # at most one


def set_memory_limit(limit: MemoryLimit) -> None:
    """Replace the detected limit for the whole process; only the command that runs a node does this."""
    _configured[:] = [limit]


def usable_memory_bytes() -> int:
    """Return the limit that was set for this process, or else the detected one."""
    return (_configured[0] if _configured else detected_memory_limit()).size_bytes


def detected_memory_limit(cgroups: Path = _CGROUPS, own: Path = _OWN_CGROUPS) -> MemoryLimit:
    """Return the machine's memory, or the lowest limit of this process's cgroup and its ancestors if that is less."""
    machine_bytes = (
        os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") if hasattr(os, "sysconf") else _ASSUMED_BYTES
    )
    return min([MemoryLimit(machine_bytes, "the machine's memory"), *_limits(cgroups, own)])


def _limits(cgroups: Path, own: Path) -> Iterator[MemoryLimit]:
    """Yield the memory limits that cgroups v1 and v2 set for this process.

    ``memory.high`` counts too: above it the kernel does not kill a process, but throttles it until it is of no use.
    """
    files = ((cgroups, "memory.max"), (cgroups, "memory.high"), (cgroups / "memory", "memory.limit_in_bytes"))
    for folder, name in files:
        for path in _cgroup_paths(own):
            try:
                text = (folder / path / name).read_text(encoding="ascii").strip()
            except OSError:
                continue
            if text.isdecimal():  # "max" stands for no limit
                yield MemoryLimit(int(text), str(folder / path / name))


def _cgroup_paths(own: Path) -> Iterator[Path]:
    """Yield the cgroup of this process and its ancestors, relative to the root."""
    try:
        lines = own.read_text(encoding="utf-8").splitlines()
    except OSError:
        lines = []
    # In a container, the process's own cgroup may be mounted as the root.
    yield Path()
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if controllers == "" or "memory" in controllers.split(","):
            place = Path(path.lstrip("/"))
            yield from (place, *place.parents)
