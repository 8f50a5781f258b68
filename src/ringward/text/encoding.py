"""Decodes text files in UTF-8, or in UTF-16 if their byte-order mark (BOM) says so."""

from __future__ import annotations

import re

import webencodings

LINE_BREAK = re.compile(r"\r\n?|\n")
"""What ends a line. ``str.splitlines`` also splits at characters that a value may have, such as U+2028."""

SAVE_AS_UTF8 = "save the file as UTF-8"


def decode_text(content: bytes) -> str:
    """Decode a text, and remove its BOM.

    Raises:
        ValueError: It has a NUL, or bytes that are invalid in its encoding. The message names the line.
    """
    try:
        text, _ = webencodings.decode(content, webencodings.UTF8, errors="strict")
    except UnicodeDecodeError as error:
        raise ValueError(f"{decoding_problem(error, error.encoding)}; {SAVE_AS_UTF8}") from error
    if problem := nul_problem(text):
        raise ValueError(f"{problem}; {SAVE_AS_UTF8}")
    return text


def decoding_problem(error: UnicodeDecodeError, encoding: str, *, lines_before: int = 0) -> str:
    """Name the line that could not be decoded. It is not quoted, since it may hold a secret."""
    line = lines_before + error.object[: error.start].decode(encoding, "replace").count("\n") + 1
    return f"not {encoding.upper()} text: see line {line}"


def nul_problem(text: str) -> str:
    """Name the position of the first NUL; empty if there is none.

    A node would cut a schema off there. Binary formats, UTF-32, and UTF-16 without a BOM have NULs too.
    """
    before, nul, _ = text.partition("\0")
    if not nul:
        return ""
    lines = LINE_BREAK.split(before)
    return f"not text: line {len(lines)} has a NUL character (U+0000) in column {len(lines[-1]) + 1}"
