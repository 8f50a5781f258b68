"""Decodes text files in UTF-8, or in the encoding that their byte-order mark names."""

from __future__ import annotations

import codecs

_MARKS = (  # that of UTF-32 begins like that of UTF-16
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),  # as PowerShell 5 writes
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_MARK_BYTES = tuple(mark for mark, _ in _MARKS)


def encoding_of(head: bytes) -> str:
    """Python's name for the encoding of a file that begins so; reading by it takes the mark away.

    Raises ValueError for UTF-16 without a mark.
    """
    mark, encoding = _mark_of(head)
    return "utf-8-sig" if mark == codecs.BOM_UTF8 else encoding.removesuffix("-le").removesuffix("-be")


def decode_text(content: bytes) -> str:
    """The text without its mark. Raises ValueError, naming the line, for bytes that are none in its encoding."""
    mark, encoding = _mark_of(content)
    try:
        return content[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        name = encoding.removesuffix("-le").removesuffix("-be").upper()
        raise ValueError(f"not {name} text: see line {line}, and save the file as UTF-8") from error


def _mark_of(content: bytes) -> tuple[bytes, str]:
    """The mark a text begins with, if any, and the encoding."""
    mark, encoding = next(((mark, name) for mark, name in _MARKS if content.startswith(mark)), (b"", "utf-8"))
    if not mark and b"\0" in content:
        raise ValueError("not UTF-8 text, but UTF-16 without a byte-order mark, it seems; save the file as UTF-8")
    return mark, encoding


def in_plain_utf8(content: bytes) -> bytes:
    """The same text in UTF-8 without a mark, as most libraries want it. Bytes without a mark stay as they are.

    Raises ValueError as ``decode_text`` does.
    """
    return decode_text(content).encode() if content.startswith(_MARK_BYTES) else content
