"""Defines which ids and names are valid, and explains why others are not.

Ids are compared exactly, without case folding or Unicode normalisation. Their order is that of code points, which is
also the order of their UTF-8 bytes in both stores.

The refused characters are listed as ranges instead of taken from ``unicodedata``, so that nodes agree whatever version
of Unicode their Python has.
"""

from __future__ import annotations

import re
import string
import unicodedata

MAX_ID_BYTES = 1024
MAX_NAME_LENGTH = 64

_ID_SIGNS = "_-@.:+/|=,'{}~%"  # not # and $, which end an id in text forms, nor [, which begins a caveat in imports
_REFUSED = "".join(
    (
        re.escape("".join(sign for sign in string.punctuation if sign not in _ID_SIGNS)),
        r"\x00-\x20\x7f-\x9f",  # control characters and the space
        r"\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u2800\u3000",  # other blanks
        r"\xad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u202a-\u202e",  # invisible, bidirectional
        r"\u2060-\u206f\u3164\ufe00-\ufe0f\ufeff\uffa0\U0001bca0-\U0001bca3\U0001d173-\U0001d17a",
        r"\u0600-\u0605\u06dd\u070f\u0890\u0891\u08e2\U000110bd\U000110cd\U00013430-\U0001343f",  # other formatting
        r"\ud800-\uf8ff\ufdd0-\ufdef\ufff0-\uffff",  # surrogates, private use, noncharacters, signs of failed decoding
        r"\U0001fffe\U0001ffff\U0002fffe\U0002ffff\U0003fffe-\U0010ffff",  # the same, tags, and unused planes
    )
)
_refused_in = re.compile(f"[{_REFUSED}]").search
_MAX_QUOTED = 100

_ASCII_CHARACTER = f"[a-zA-Z0-9{re.escape(_ID_SIGNS)}]"

ASCII_ID = f"{_ASCII_CHARACTER}{{1,{MAX_ID_BYTES}}}+"
"""The pattern of a valid id in ASCII, other than ``*``."""

NAME = f"[a-zA-Z_][a-zA-Z0-9_]{{0,{MAX_NAME_LENGTH - 1}}}+"
"""The pattern of a valid name of a type, relation or permission."""

# The first alternative is a subset of the second, which tests each character against all its ranges in turn.
has_id_characters = re.compile(rf"{_ASCII_CHARACTER}++|[^{_REFUSED}]+|\*").fullmatch
"""Matches a text that is a valid id, if it is not too long."""

is_name = re.compile(NAME).fullmatch
"""Matches a valid name."""


def id_fault(text: str) -> str:
    """Return why a text is not a valid entity or subject id, quoting it; empty if it is valid."""
    if has_id_characters(text):
        # A character takes at most four bytes, so short ids need not be encoded.
        is_too_long = len(text) > MAX_ID_BYTES // 4 and len(text.encode()) > MAX_ID_BYTES
        return f"{_quoted(text)} is longer than an id may be, {MAX_ID_BYTES} bytes" if is_too_long else ""
    found = _refused_in(text)
    if found is None:
        return "'' is empty, which an id cannot be"
    character = f"U+{ord(found[0]):04X} {unicodedata.name(found[0], '')}".strip()
    return f"{_quoted(text)} has {character}, which an id cannot have"


def name_fault(text: str) -> str:
    """Return why a text is not a valid name of a type, relation or permission, quoting it; empty if it is valid."""
    if is_name(text):
        return ""
    return f"{_quoted(text)} is not a name: use up to {MAX_NAME_LENGTH} of a-z, A-Z, 0-9 and _, with no digit first"


def _quoted(text: str) -> str:
    """Quote a text, with escapes for the refused characters that ``repr`` takes for printable."""
    characters = repr(text[:_MAX_QUOTED])
    quoted = "".join(each if each.isascii() or has_id_characters(each) else ascii(each)[1:-1] for each in characters)
    return f"{quoted}…" if len(text) > _MAX_QUOTED else quoted
