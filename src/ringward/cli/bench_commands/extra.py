"""Explains that a command needs the extra ``bench``."""

from __future__ import annotations

from typing import NoReturn

from ringward.cli.terminal import give_up, require_unix
from ringward.version import install_command


def give_up_without(error: ModuleNotFoundError) -> NoReturn:
    """End the command, saying how to get the missing module."""
    if error.name in {"fcntl", "pwd", "resource", "uvloop"}:
        require_unix("running a benchmark")
    give_up(f"benchmarks need {error.name}, which is not installed: {install_command('bench')}")
