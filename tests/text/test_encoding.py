"""Text files are read in the encoding they have, or refused with the line that has another."""

from __future__ import annotations

import pytest

from ringward.text.encoding import decode_text, in_plain_utf8

TEXT = "zone: Köln\nhost: 10.0.0.1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_a_bom_selects_the_encoding_and_is_stripped(encoding: str) -> None:
    assert decode_text(TEXT.encode(encoding)) == TEXT


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"a: 1\n\nzone: K\xf6ln\n", "not UTF-8 text: see line 3"),
        (b"\xff\xfea\0\n\0b", "not UTF-16 text: see line 2"),
        (TEXT.encode("utf-16-le"), "UTF-16 without a byte-order mark"),
        (TEXT.encode("utf-16-be"), "UTF-16 without a byte-order mark"),
        (b"a: 1\nb: x\0y\n", r"not text: line 2 has a NUL character \(U\+0000\) in column 5"),
        ("a\r\0".encode("utf-16"), "line 2 has a NUL character"),
        (b"PK\3\4\x14\0\xff", "line 1 has a NUL character"),
    ],
)
def test_undecodable_bytes_are_rejected_with_their_position(content: bytes, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        decode_text(content)


def test_in_plain_utf8_converts_text_and_leaves_binary_unchanged() -> None:
    assert {in_plain_utf8(TEXT.encode(encoding)) for encoding in ("utf-8", "utf-8-sig", "utf-16")} == {TEXT.encode()}
    assert in_plain_utf8(b"\x30\x82\0\xe4") == b"\x30\x82\0\xe4"
