"""Handles SIGHUP for ``ringward serve``, so that the signal never ends a node.

This module imports little, so that the signal can be ignored before the node's slow imports.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager


def ignore_hangup() -> None:
    """Ignore SIGHUP from now on; this must be called on the main thread."""
    if hasattr(signal, "SIGHUP"):
        signal.signal(signal.SIGHUP, signal.SIG_IGN)


@contextmanager
def on_hangup(handler: Callable[[], object]) -> Iterator[None]:
    """Call a signal handler for each SIGHUP in the context, and ignore the signal afterwards.

    The event loop's ``add_signal_handler`` is not used: its removal restores the default, which ends the process.
    """
    if hasattr(signal, "SIGHUP"):
        signal.signal(signal.SIGHUP, lambda _number, _frame: handler())
        # Restart a system call that the signal interrupts, instead of failing it with EINTR.
        signal.siginterrupt(signal.SIGHUP, False)
    try:
        yield
    finally:
        ignore_hangup()
