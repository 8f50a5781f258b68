"""Helpers for the commands that show a plan, ask, and apply it."""

import os
import pty
import re
import shlex
import subprocess
import sys
from contextlib import contextmanager


def undo_of(result):
    """The words of the undo that a command has printed."""
    return shlex.split(re.search(r"^to undo: ringward (.*)$", result.stderr, re.MULTILINE)[1])


def stored(ringward):
    return set(ringward("data", "read").stdout.splitlines())


@contextmanager
def at_terminal(words):
    """The command as a process whose input is a terminal, and a function that types at it."""
    ours, theirs = pty.openpty()
    pipes = {"stdin": theirs, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-m", "ringward", *words], **pipes) as process:
        try:
            yield process, lambda text: os.write(ours, text.encode())
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)
