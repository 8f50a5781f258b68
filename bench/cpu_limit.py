"""Limits the CPU time of child processes with cgroups v1 or v2, as Kubernetes limits a pod.

Each process gets a cgroup below that of this process. In v2 these cgroups have the type ``threaded``: a cgroup that
contains processes, as ours does, can pass a controller only to children of that type.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path, PurePath

from ringward.tools.local.processes import process_tree

_PERIOD_US = 100_000  # the default of Kubernetes
_PREFIX = "ringward-bench-"
_PROC = Path("/proc")


class CpuLimitUnavailable(Exception):
    """The system does not allow this process to limit the CPU time of its children."""


@contextmanager
def limited_cpu(pids: Iterable[int], cores: float, *, proc: Path = _PROC) -> Iterator[None]:
    """Limit the CPU time of each child process while the context lasts.

    Args:
        cores: The limit for each process; 0 for no limit.
        proc: Where the proc file system is mounted.

    Raises:
        CpuLimitUnavailable: A cgroup could not be set up.
    """
    with ExitStack() as undo:
        try:
            if cores:
                own = _own_group(proc)
                _remove_stale_groups(own, proc)
                for pid in pids:
                    _limit(own / f"{_PREFIX}{pid}", pid, quota_us=round(cores * _PERIOD_US), undo=undo)
        except OSError as error:
            raise CpuLimitUnavailable(f"a cgroup could not be set up: {error}") from error
        yield


def try_cpu_limit(cores: float) -> None:
    """Raise CpuLimitUnavailable unless a CPU limit can be set, by trying it on an idle child process."""
    command = (sys.executable, "-c", "import sys; sys.stdin.read()")
    with subprocess.Popen(command, stdin=subprocess.PIPE) as child, limited_cpu([child.pid], cores):  # noqa: S603
        pass


def _own_group(proc: Path) -> Path:
    """Return the directory of this process's cgroup, in the hierarchy that has the cpu controller."""
    lines = (line.split(":", 2) for line in (proc / "self/cgroup").read_text().splitlines())
    paths = {name: PurePath(path) for _, names, path in lines for name in names.split(",")}  # v2 has the name ""
    for line in (proc / "self/mountinfo").read_text().splitlines():
        _, _, _, root, mount_point, *_, kind, _, options = line.split(" ")
        is_v1 = kind == "cgroup" and "cpu" in options.split(",")
        path = paths.get("cpu" if is_v1 else "")
        if path is None or not (is_v1 or kind == "cgroup2"):
            continue
        # A mount may show only a subtree of its hierarchy, so the group must lie below the mount's root.
        if path.is_relative_to(root) and ".." not in path.parts:
            group = Path(mount_point, path.relative_to(root))
            # If a machine mounts both versions, the cpu controller belongs to only one of them.
            if is_v1 or "cpu" in (group / "cgroup.controllers").read_text().split():
                return group
    raise CpuLimitUnavailable("the cgroup of this process has no cpu controller")


def _limit(group: Path, pid: int, *, quota_us: int, undo: ExitStack) -> None:
    settings = {"cpu.cfs_period_us": str(_PERIOD_US), "cpu.cfs_quota_us": str(quota_us)}
    # Only cgroups v2 have this file.
    if (control := group.parent / "cgroup.subtree_control").exists():
        settings = {"cgroup.type": "threaded", "cpu.max": f"{quota_us} {_PERIOD_US}"}
        if "cpu" not in control.read_text().split():
            control.write_text("+cpu")
            undo.callback(control.write_text, "-cpu")
    group.mkdir()
    undo.callback(_remove, group)
    for name, value in settings.items():
        (group / name).write_text(value)
    (group / "cgroup.procs").write_text(str(pid))
    undo.callback(_move_back, pid, group.parent)


def _move_back(pid: int, own: Path) -> None:
    # The process may have started children in its group, and a group can be removed only when it is empty.
    for each in process_tree(pid):
        with suppress(ProcessLookupError):
            (own / "cgroup.procs").write_text(str(each))


def _remove(group: Path) -> None:
    # If the process has ended, another benchmark may have removed its group as stale.
    with suppress(FileNotFoundError):
        group.rmdir()


def _remove_stale_groups(own: Path, proc: Path) -> None:
    """Remove the empty groups that a killed benchmark has left, which are named after processes that have ended."""
    for group in own.glob(f"{_PREFIX}[0-9]*"):
        if not (proc / group.name.removeprefix(_PREFIX)).exists():
            with suppress(OSError):
                group.rmdir()
