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


def detected_memory_limit(cgroups: Path = _CGROUPS, own: Path = _OWN_CGROUPS, *, instances: int = 1) -> MemoryLimit:
    """Return the machine's memory, or the lowest limit of this process's cgroup and its ancestors if that is less.

    Args:
        instances: The number of nodes for which the result holds together. They share each limit, except that of a
            systemd unit which runs only this process: each node has such a limit to itself.
    """
    machine_bytes = (
        os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") if hasattr(os, "sysconf") else _ASSUMED_BYTES
    )
    return min([MemoryLimit(machine_bytes, "the machine's memory"), *_limits(cgroups, own, instances)])


def _limits(cgroups: Path, own: Path, instances: int) -> Iterator[MemoryLimit]:
    """Yield the memory limits that cgroups v1 and v2 set for this process.

    ``memory.high`` counts too: above it the kernel does not kill a process, but throttles it until it is of no use.
    """
    files = ((cgroups, "memory.max"), (cgroups, "memory.high"), (cgroups / "memory", "memory.limit_in_bytes"))
    groups = list(_own_cgroups(own))
    units = [group for group in groups if group.suffix == ".service"] if _is_main_process() else []
    # In a container, the process's own cgroup may be mounted as the root.
    paths = {Path(), *groups, *(parent for group in groups for parent in group.parents)}
    for folder, name in files:
        for path in paths:
            try:
                text = (folder / path / name).read_text(encoding="ascii").strip()
            except OSError:
                continue
            if not text.isdecimal():  # "max" stands for no limit
                continue
            if path in units and instances > 1:
                yield MemoryLimit(int(text) * instances, f"{instances} times {folder / path / name}")
            else:
                yield MemoryLimit(int(text), str(folder / path / name))


def _is_main_process() -> bool:
    """Return whether systemd itself has started this process, and not a supervisor that may run further nodes."""
    return os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid())


def _own_cgroups(own: Path) -> Iterator[Path]:
    """Yield the cgroup of this process in each hierarchy that can limit memory, relative to the root."""
    try:
        lines = own.read_text(encoding="utf-8").splitlines()
    except OSError:
        lines = []
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if controllers == "" or "memory" in controllers.split(","):
            yield Path(path.lstrip("/"))
