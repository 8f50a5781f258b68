"""Notices the end of standard input, for ``server.stop_with_stdin``.

The operating system closes a process's pipes however it dies. So a node whose input is a pipe from its parent learns of
the parent's death, even after SIGKILL.
"""

from __future__ import annotations

import asyncio
import os
import select
from collections.abc import Callable
from contextlib import suppress
from threading import Thread

_STDIN = 0


def on_end_of_stdin(callback: Callable[[], object]) -> None:
    """Discard standard input, and call back on the running event loop once it has ended or cannot be read.

    A thread reads, because an event loop cannot watch a file or the null device.
    """
    loop = asyncio.get_running_loop()

    def watch() -> None:
        _read_to_end()
        with suppress(RuntimeError):  # the loop is closed: the node has stopped for another reason
            loop.call_soon_threadsafe(callback)

    Thread(target=watch, name="standard input", daemon=True).start()


def _read_to_end() -> None:
    # sys.stdin is not used: a thread that holds its lock makes the interpreter abort at exit.
    while True:
        try:
            if not os.read(_STDIN, 65536):
                return
        except BlockingIOError:  # the parent has made the descriptor non-blocking
            select.select([_STDIN], [], [])
        except OSError:  # such as a socket that was reset
            return
