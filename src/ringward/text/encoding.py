"""Decodes text files in UTF-8, or in the encoding that their byte-order mark (BOM) names."""

from __future__ import annotations

import codecs
import re

# The order matters: the little-endian mark of UTF-32 begins with that of UTF-16.
_BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),  # as PowerShell 5 writes
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_BOM_BYTES = tuple(bom for bom, _ in _BOMS)
_UTF16_WITHOUT_BOM = re.compile(rb"\0?(?:[^\0]\0){3}")  # ASCII characters, each with a zero byte

LINE_BREAK = re.compile(r"\r\n?|\n")
"""What ends a line. ``str.splitlines`` also splits at characters that a value may have, such as U+2028."""


def encoding_of(head: bytes) -> str:
    """Return Python's codec for a file that begins with these bytes; decoding with it removes the BOM.

    Raises:
        ValueError: The file is UTF-16 without a BOM, or has a NUL in its first line, as binary formats do. A NUL in a
            later line is not refused here, so that an import can reject only that row.
    """
    bom, encoding = _bom_of(head)
    _refuse_nul(LINE_BREAK.split(head[len(bom) :].decode(encoding, "replace"), maxsplit=1)[0])
    return "utf-8-sig" if bom == codecs.BOM_UTF8 else encoding.removesuffix("-le").removesuffix("-be")


def decode_text(content: bytes) -> str:
    """Decode a text, and remove its BOM.

    Raises:
        ValueError: It has a NUL, or bytes that are invalid in its encoding. The message names the line.
    """
    bom, encoding = _bom_of(content)
    if b"\0" in content:
        _refuse_nul(content[len(bom) :].decode(encoding, "replace"))
    try:
        return content[len(bom) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        name = encoding.removesuffix("-le").removesuffix("-be").upper()
        raise ValueError(f"not {name} text: see line {line}, and save the file as UTF-8") from error


def _bom_of(content: bytes) -> tuple[bytes, str]:
    """Return the BOM with which the content begins, empty if there is none, and the encoding."""
    bom, encoding = next(((bom, name) for bom, name in _BOMS if content.startswith(bom)), (b"", "utf-8"))
    if not bom and _UTF16_WITHOUT_BOM.match(content):
        raise ValueError("not UTF-8 text, but UTF-16 without a byte-order mark, it seems; save the file as UTF-8")
    return bom, encoding


def _refuse_nul(text: str) -> None:
    """Raise ValueError with the position of the first NUL, if there is one.

    The line is not quoted, since it may hold a secret.
    """
    before, nul, _ = text.partition("\0")
    if nul:
        lines = LINE_BREAK.split(before)
        raise ValueError(f"not text: line {len(lines)} has a NUL character (U+0000) in column {len(lines[-1]) + 1}")


def in_plain_utf8(content: bytes) -> bytes:
    """Convert a text with a BOM to UTF-8 without one, as most libraries expect it.

    Content without a BOM is returned unchanged. Raises ValueError as ``decode_text`` does.
    """
    return decode_text(content).encode() if content.startswith(_BOM_BYTES) else content
