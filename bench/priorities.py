"""Sets the CPU priorities of a benchmark's processes.

Linux may divide the CPU among sessions first, by the weight of each session's *autogroup*. Then a nice value counts
only within a session, and every program of the benchmark, like every backend of PostgreSQL, has a session of its own.
So a priority is set twice: as the nice value of each thread, and as that of the session.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

# Nice values.
_PREFERRED = -10
_LOWEST = 19
_USUAL = os.getpriority(os.PRIO_PROCESS, 0)  # that of this process at its start

_AUTOGROUPS_ENABLED = Path("/proc/sys/kernel/sched_autogroup_enabled")
_WRITE_PAUSE_S = 0.11
_WRITE_ATTEMPTS = 10
# A shell script that waits until its input closes, then sets the session's nice value to $1, in up to five attempts.
_RESTORE_AT_END_OF_INPUT = 'read _; for _ in 1 2 3 4 5; do echo "$1" >/proc/self/autogroup && break; sleep 0.2; done'

# ``nice -n`` adds to the current value, and 39 reaches 19 even from -20.
LOWEST_PRIORITY = ("sh", "-c", '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 39 "$@"', "sh")
"""A command prefix that sets the lowest priority. The command must be started in a new session."""


def usual_priority() -> tuple[str, ...]:
    """Return a command prefix that keeps a child from inheriting the priority that ``preferred`` has raised.

    It resets only the nice value, since a new session does not inherit the weight of its parent's.
    """
    raised_by = _USUAL - os.getpriority(os.PRIO_PROCESS, 0)
    return ("nice", "-n", str(raised_by)) if raised_by > 0 else ()


@contextmanager
def preferred(pids: Sequence[int]) -> Iterator[str]:
    """Raise the priority of processes and their sessions while the context lasts.

    It yields a sentence for the report, which says how far that succeeded.

    At the end it restores the nice values, and the weight of this process's session, which is usually shared
    with the user's shell. It does not restore other sessions, so each other process must have its own.
    """
    with ExitStack() as restoring:
        yield _prefer(pids, restoring)


def give_lowest_priority(pid: int) -> None:
    """Give the lowest priority to a process that has a session of its own."""
    _set_nice(pid, _LOWEST)
    with suppress(OSError):  # there may be no autogroups
        _set_session_nice(pid, _LOWEST)


def _prefer(pids: Sequence[int], restoring: ExitStack) -> str:
    try:
        for pid in pids:
            before = os.getpriority(os.PRIO_PROCESS, pid)
            restoring.callback(_set_nice, pid, before)
            _set_nice(pid, _PREFERRED)
    except PermissionError:
        return "nodes and callers not preferred, since that needs root"
    if not _AUTOGROUPS_ENABLED.exists():
        return "nodes and callers first, by nice value alone, since autogroups are unavailable"
    if _AUTOGROUPS_ENABLED.read_text().strip() == "0":
        return "nodes and callers first, by nice value alone, since autogroups are off"
    try:
        restoring.enter_context(_session_restorer())
        for pid in pids:
            _set_session_nice(pid, _PREFERRED)
    except (OSError, IndexError) as error:  # the file is empty for a process that is in no autogroup
        return f"nodes and callers not preferred, since the weight of a session could not be raised: {error}"
    return "nodes and callers first, by nice value and session weight"


def _set_nice(pid: int, nice: int) -> None:
    """Set the nice value of the main thread, and shift those of the other threads by the same amount.

    A process that has ended is skipped.
    """
    with suppress(ProcessLookupError, FileNotFoundError):
        step = nice - os.getpriority(os.PRIO_PROCESS, pid)
        for thread in [int(each.name) for each in Path(f"/proc/{pid}/task").iterdir()]:
            with suppress(ProcessLookupError):
                os.setpriority(os.PRIO_PROCESS, thread, os.getpriority(os.PRIO_PROCESS, thread) + step)


def _set_session_nice(pid: int, nice: int) -> None:
    file = Path(f"/proc/{pid}/autogroup")
    # Without CAP_SYS_ADMIN, Linux accepts only ten changes a second on the whole machine.
    for _ in range(_WRITE_ATTEMPTS - 1):
        with suppress(BlockingIOError):
            file.write_text(str(nice))
            return
        time.sleep(_WRITE_PAUSE_S)
    file.write_text(str(nice))


def _session_restorer() -> subprocess.Popen[bytes]:
    """Start a process that restores this session's present weight when its context ends, or this process does.

    A second Ctrl-C ends this process without any cleanup. The restorer has its own process group, so it gets no Ctrl-C.
    """
    nice = Path("/proc/self/autogroup").read_text().split()[-1]
    command = ("sh", "-c", _RESTORE_AT_END_OF_INPUT, "sh", nice)
    return subprocess.Popen(command, stdin=subprocess.PIPE, process_group=0)  # noqa: S603 - a fixed command
