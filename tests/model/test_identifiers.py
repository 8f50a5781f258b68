from __future__ import annotations

import re
import sys
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.identifiers import has_id_characters, id_fault, name_fault
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.base_pb2 import Entity
from ringward.proto.validate import validate_pb2
from ringward.tools.client.data_text import DataPattern, parse_stored

ids = st.text(st.characters().filter(has_id_characters), min_size=1).filter(has_id_characters)


@pytest.mark.parametrize(
    "text", ["o'brien@example.com", "josé", "jose\u0301", "auth0|5f", "/todos/{todoId}", "~a=b%20c", "山田", "😀", "*"]
)
def test_valid_ids(text):
    assert id_fault(text) == ""


@pytest.mark.parametrize(
    "character", '#$*[" \t\n\0\x7f\x85\xa0\xad\u200b\u202e\u2066\u3164\ufe0f\ufeff\ufffd\ud800', ids=ord
)
def test_an_invalid_id_is_quoted_visibly_with_its_character(character):
    fault = id_fault(f"ann{character}")
    assert fault.startswith("'ann")
    assert f"U+{ord(character):04X}" in fault
    assert fault.isascii()
    assert fault.isprintable()


def test_the_limit_counts_bytes():
    assert id_fault("é" * 512) == ""
    assert "1024 bytes" in id_fault("é" * 513)


@pytest.mark.slow
def test_no_blank_control_or_format_character_is_accepted():
    accepted = filter(has_id_characters, map(chr, range(sys.maxunicode + 1)))
    assert not set(map(unicodedata.category, accepted)) & {"Cc", "Cf", "Cs", "Co", "Zs", "Zl", "Zp"}


def test_the_published_pattern_agrees_on_ascii():
    pattern = Entity.DESCRIPTOR.fields_by_name["id"].GetOptions().Extensions[validate_pb2.rules].string.pattern
    for text in (*(f"a{chr(code)}" for code in range(128)), "é", "*", ""):
        assert bool(re.fullmatch(pattern, text)) == bool(has_id_characters(text)), text


@given(entity=ids, subject=ids, userset=st.sampled_from(["", "member2"]))
def test_text_forms_keep_every_id(entity, subject, userset):
    row = RelationTuple("doc", entity, "viewer", "user", subject, userset)
    attribute = Attribute("doc", entity, "public", AttributeValue(AttributeKind.BOOLEAN, True))
    assert parse_stored(str(row)) == row
    assert parse_stored(str(attribute)) == attribute
    assert DataPattern.parse(str(row)) == DataPattern(*row)


def test_names_may_have_digits_but_not_first():
    assert name_fault("s3_bucket") == name_fault("a" * 64) == ""
    assert all(map(name_fault, ["", "3d", "a-b", "é", "a" * 65, "a\n"]))
