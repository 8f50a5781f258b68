"""Decodes text files in UTF-8, or in the encoding that their byte-order mark names."""

from __future__ import annotations

import codecs
import re

_MARKS = (  # that of UTF-32 begins like that of UTF-16
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),  # as PowerShell 5 writes
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_MARK_BYTES = tuple(mark for mark, _ in _MARKS)
_UNMARKED_UTF16 = re.compile(rb"\0?(?:[^\0]\0){3}")  # ASCII characters, each with a zero byte

LINE_BREAK = re.compile(r"\r\n?|\n")
"""What ends a line. ``str.splitlines`` also splits at characters that a value may have, such as U+2028."""


def encoding_of(head: bytes) -> str:
    """Python's name for the encoding of a file that begins so; reading by it takes the mark away.

    Raises ValueError for UTF-16 without a mark, and for a NUL in the first line, as binary formats have it. A later
    NUL concerns only its row.
    """
    mark, encoding = _mark_of(head)
    _refuse_nul(LINE_BREAK.split(head[len(mark) :].decode(encoding, "replace"), maxsplit=1)[0])
    return "utf-8-sig" if mark == codecs.BOM_UTF8 else encoding.removesuffix("-le").removesuffix("-be")


def decode_text(content: bytes) -> str:
    """The text without its mark. Raises ValueError, naming the line, for a NUL or bytes invalid in its encoding."""
    mark, encoding = _mark_of(content)
    if b"\0" in content:
        _refuse_nul(content[len(mark) :].decode(encoding, "replace"))
    try:
        return content[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        name = encoding.removesuffix("-le").removesuffix("-be").upper()
        raise ValueError(f"not {name} text: see line {line}, and save the file as UTF-8") from error


def _mark_of(content: bytes) -> tuple[bytes, str]:
    """The mark a text begins with, if any, and the encoding."""
    mark, encoding = next(((mark, name) for mark, name in _MARKS if content.startswith(mark)), (b"", "utf-8"))
    if not mark and _UNMARKED_UTF16.match(content):
        raise ValueError("not UTF-8 text, but UTF-16 without a byte-order mark, it seems; save the file as UTF-8")
    return mark, encoding


def _refuse_nul(text: str) -> None:
    """Raise ValueError with the place of the first NUL. The line is not quoted, since it may hold a secret."""
    before, nul, _ = text.partition("\0")
    if nul:
        lines = LINE_BREAK.split(before)
        raise ValueError(f"not text: line {len(lines)} has a NUL character (U+0000) in column {len(lines[-1]) + 1}")


def in_plain_utf8(content: bytes) -> bytes:
    """The same text in UTF-8 without a mark, as most libraries want it. Bytes without a mark stay as they are.

    Raises ValueError as ``decode_text`` does.
    """
    return decode_text(content).encode() if content.startswith(_MARK_BYTES) else content
