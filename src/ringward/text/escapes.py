"""Escapes untrusted text for terminals, CI logs and spreadsheets.

Output may contain text from others, such as names in a file of a pull request. So control sequences for terminals and
commands for the runner of a GitHub workflow are escaped.
"""

from __future__ import annotations

import re

_INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_COMMAND = re.compile(r"^([^\S\n]*):(?=:.+::)", re.MULTILINE)  # ::error file=a::text
_OLD_COMMAND = "##["  # ##[error]text, anywhere in a line
_FORMULA = ("=", "+", "-", "@", "\t", "\r")  # how cells begin that spreadsheets compute


def printable(text: str) -> str:
    """The text with escapes for control characters, except line breaks and tabs, and for what begins a command."""
    text = _INVISIBLE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)
    return _COMMAND.sub(r"\1\\x3a", text).replace(_OLD_COMMAND, r"#\x23[")


def printable_json(text: str) -> str:
    """The same JSON value without such characters; what begins a command can only stand in its strings."""
    text = _INVISIBLE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)
    return text.replace(_OLD_COMMAND, r"#\u0023[")


def one_line(text: str) -> str:
    """The text with an escape for each line break."""
    return text.replace("\n", r"\n")


def as_text_cell(text: str) -> str:
    """The text for a cell of a CSV file, with an apostrophe if a spreadsheet would compute it.

    A text that already looks so gets another apostrophe, so that removing one always restores the text.
    """
    return f"'{text}" if text.lstrip("'").startswith(_FORMULA) else text
