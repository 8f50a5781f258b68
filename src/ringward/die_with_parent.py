"""Runs a program that ends when the process that started it ends: ``die_with_parent.py PID PROGRAM ARGUMENT …``.

A process that is killed with SIGKILL can't stop the programs it has started. On Linux the kernel then interrupts them
(SIGINT). On other systems they go on.

The setting has to be made between fork and exec, where a process with threads should run no Python. So this file is a
program of its own, and imports nothing of Ringward.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys

_PR_SET_PDEATHSIG = 1


def command_prefix() -> tuple[str, ...]:
    """Return the arguments to put before a command so that it ends with this process.

    The command must be given by its path, since ``PATH`` is not searched.
    """
    return (sys.executable, "-I", "-S", __file__, str(os.getpid()))


def main(parent: int, *command: str) -> None:
    """Replace this process by the command, unless the parent has ended already."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGINT)
    # Check after prctl: if the parent ended before that call, the signal will never come.
    if os.getppid() == parent:
        os.execv(command[0], command)  # noqa: S606 - there is no shell, on purpose


if __name__ == "__main__":
    main(int(sys.argv[1]), *sys.argv[2:])
