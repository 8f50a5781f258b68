"""Reads the commands and files of a page of the manual. tests/README.md describes the markup."""

from __future__ import annotations

import re
import textwrap
from typing import NamedTuple

_BLOCK = re.compile(
    r"^ *<!-- setup\n(?P<setup>.*?)^ *-->$"
    r"|(?:^ *<!-- (?P<mark>not run|file): (?P<value>[^\n]+) -->\n)?^ *```(?P<language>\w*)\n(?P<text>.*?)^ *```$",
    re.DOTALL | re.MULTILINE,
)
_PROMPT = re.compile(r"^\$ ((?:.*[\\|]\n)*.*)\n", re.MULTILINE)
_HOST = re.compile(r"://(?:[^/\s@]*@)?([\w.-]+)|(?:--(?:address|against|primary|source|to)[ =]|curl .*?)([\w.-]+):\d+")


class Command(NamedTuple):
    """A shell script, and the output that the page shows for it, if any."""

    script: str
    shown: str | None = None


class File(NamedTuple):
    """A file that the reader is told to save."""

    name: str
    text: str


def steps_of(page: str) -> list[Command | File]:
    """What a reader of the page does, in order. Raises ValueError for a command that names another machine."""
    steps: list[Command | File] = []
    for block in _BLOCK.finditer(page):
        text = textwrap.dedent(block["setup"] or block["text"])
        if block["mark"] == "not run":
            continue
        if block["mark"] == "file":
            steps.append(File(block["value"], text))
        elif block["setup"] or block["language"] in {"sh", "bash", "shell"}:
            steps.append(Command(text))
        elif block["language"] == "console" or text.startswith("$ "):
            _, *parts = _PROMPT.split(text)
            steps += [Command(script, shown) for script, shown in zip(parts[::2], parts[1::2], strict=True)]
    for step in steps:
        if isinstance(step, Command):
            _refuse_other_hosts(step.script)
    return steps


def matches(shown: str, output: str) -> bool:
    """Whether the output is the one shown. ``…`` stands for any text, and the amount of white space is ignored."""
    pattern = ".*".join(re.escape(" ".join(part.split())) for part in shown.split("…"))
    return re.fullmatch(pattern, " ".join(output.split())) is not None


def _refuse_other_hosts(script: str) -> None:
    for found in _HOST.finditer(script):
        if (host := found[1] or found[2]) not in {"localhost", "127.0.0.1"}:
            raise ValueError(f"a command names the host {host!r}; use localhost, or mark the block as not run")
