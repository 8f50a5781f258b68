"""Text files are read in the encoding they have, or refused with the line that has another."""

from __future__ import annotations

import pytest

from ringward.text.encoding import decode_text

TEXT = "zone: Köln\nhost: 10.0.0.1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_bom_selects_the_encoding_and_is_stripped(encoding: str) -> None:
    assert decode_text(TEXT.encode(encoding)) == TEXT


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"a: 1\n\nzone: K\xf6ln\n", "not UTF-8 text: see line 3"),
        (b"\xff\xfea\0\n\0b", "not UTF-16-LE text: see line 2"),
        *((TEXT.encode(name), "save the file as UTF-8") for name in ("utf-16-le", "utf-16-be", "utf-32", "utf-32-be")),
        (b"a: 1\nb: x\0y\n", r"not text: line 2 has a NUL character \(U\+0000\) in column 5"),
        ("a\r\0".encode("utf-16"), "line 2 has a NUL character"),
        (b"PK\3\4\x14\0\xff", "not UTF-8 text: see line 1"),
    ],
)
def test_undecodable_bytes_are_rejected_with_their_position(content: bytes, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        decode_text(content)
