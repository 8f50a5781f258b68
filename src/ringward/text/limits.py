"""Defines limits of size and depth for JSON and YAML, and reads files and JSON within them."""

from __future__ import annotations

import errno
import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

MAX_DOCUMENT_BYTES = 64 << 20
MAX_CHARACTERS = 256 << 20
"""The longest text that is held in memory: a line, an imported YAML file, or YAML with its aliases expanded."""

MAX_DEPTH = 400
"""The deepest nesting of lists and maps.

Code that walks them may use two of Python's 1000 frames for each level.
"""

TOO_DEEP = f"nested deeper than {MAX_DEPTH} levels"

_MAX_BRACKETS = 8_000_000  # each list or object takes about 80 bytes, even an empty one
_STRING_OR_BRACKET = re.compile(r'"(?>[^"\\]++|\\.)*+"?|([\[{])|([\]}])')


def read_limited(path: Path) -> bytes:
    """Return the content of a file or device.

    Raises:
        OSError: It cannot be read, or is larger than ``MAX_DOCUMENT_BYTES``.
    """
    with path.open("rb") as file:
        content = file.read(MAX_DOCUMENT_BYTES + 1)
    if len(content) > MAX_DOCUMENT_BYTES:
        raise OSError(errno.EFBIG, f"larger than {MAX_DOCUMENT_BYTES >> 20} MiB")
    return content


def parse_json(text: str, decode: Callable[[str], Any] = json.loads) -> Any:
    """Parse a JSON text, after checking its depth and its number of brackets.

    Raises:
        ValueError: The text is invalid. If it exceeds a limit, this is a JSONDecodeError, which has the line.
    """
    # Skip the scan for a text that has too few characters or brackets to be nested too deeply.
    brackets = text.count("[") + text.count("{") if len(text) > MAX_DEPTH else 0
    if brackets > MAX_DEPTH:
        if brackets > _MAX_BRACKETS:
            raise json.JSONDecodeError(f"more than {_MAX_BRACKETS} opening brackets", text, 0)
        depth = 0
        for found in _STRING_OR_BRACKET.finditer(text):
            # A string matches no group, so the brackets inside it don't count.
            if found.lastindex:
                depth += 1 if found[1] else -1
                if depth > MAX_DEPTH:
                    raise json.JSONDecodeError(TOO_DEEP, text, found.start())
                if depth <= 0:  # the decoder stops here too
                    break
    return decode(text)
