"""The limits of JSON."""

from __future__ import annotations

import json

import pytest

from ringward.text.limits import parse_json


def test_400_levels_are_the_limit() -> None:
    assert parse_json("[" * 400 + "]" * 399 + ",[]]")
    with pytest.raises(json.JSONDecodeError, match="nested deeper than 400 levels: line 401"):
        parse_json('{"]\\\\":\n' * 401)


def test_millions_of_objects_are_refused_before_decoding() -> None:
    with pytest.raises(json.JSONDecodeError, match="more than 8000000 opening brackets"):
        parse_json("[" + "{}," * 8_000_000, decode=len)


def test_siblings_and_brackets_in_strings_add_no_depth() -> None:
    value = [{"a": '\\"' + "[" * 500}] * 500

    assert parse_json(json.dumps(value)) == value
