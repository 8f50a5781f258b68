"""Escapes untrusted text for terminals, CI logs and spreadsheets.

Output may contain text from others, such as names in a file of a pull request. So control sequences for terminals and
commands for the runner of a GitHub workflow are escaped.
"""

from __future__ import annotations

import re

_INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_COMMAND = re.compile(r"^([^\S\n]*):(?=:.+::)", re.MULTILINE)  # ::error file=a::text
_OLD_COMMAND = "##["  # ##[error]text, anywhere in a line
_FORMULA = ("=", "+", "-", "@", "\t", "\r")  # spreadsheets take a cell that begins with one of these for a formula


def printable(text: str) -> str:
    """Escape control characters, except line feeds and tabs, and the prefixes of GitHub workflow commands."""
    text = _INVISIBLE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)
    return _COMMAND.sub(r"\1\\x3a", text).replace(_OLD_COMMAND, r"#\x23[")


def printable_json(text: str) -> str:
    """Escape a JSON text like ``printable``, without changing its value.

    The escaped characters can occur only inside JSON strings, where a Unicode escape means the same.
    """
    text = _INVISIBLE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)
    return text.replace(_OLD_COMMAND, r"#\u0023[")


def one_line(text: str) -> str:
    """Replace each line feed by an escape."""
    return text.replace("\n", r"\n")


def as_text_cell(text: str) -> str:
    """Return the text for a CSV cell, with a leading apostrophe if a spreadsheet would take it for a formula.

    A text that already looks escaped gets another apostrophe, so that removing one always restores the text.
    """
    return f"'{text}" if text.lstrip("'").startswith(_FORMULA) else text
