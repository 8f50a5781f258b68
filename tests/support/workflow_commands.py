"""Finds the workflow commands in a step's log, as GitHub's runner does."""

from __future__ import annotations

import re


def commands_in(log: str) -> list[str]:
    """The lines that are commands; those between ``::stop-commands::TOKEN`` and ``::TOKEN::`` are none.

    A line is one if it begins with ``::name …::``, blanks aside, or has ``##[name …]`` anywhere.
    """
    found, resume = [], ""
    for line in re.split(r"\r\n|\r|\n", log):
        if resume:
            resume = "" if line.strip() == resume else resume
        elif stopped := re.fullmatch(r"\s*::stop-commands::(.+)", line):
            resume = f"::{stopped[1]}::"
        elif re.match(r"\s*::.+::", line) or re.search(r"##\[.+\]", line):
            found.append(line)
    return found
