"""Warnings about names that are too long for requests."""

import pytest

from ringward.schema.compiler import compile_schema
from ringward.schema.warnings import schema_warnings


@pytest.mark.parametrize(
    ("schema", "place"),
    [
        ("entity NAME {}", ""),
        ("entity user { relation NAME @user }", "user#"),
        ("entity user { attribute NAME boolean }", "user#"),
        ("entity user { relation boss @user; permission NAME = boss }", "user#"),
    ],
)
def test_a_name_over_64_characters_gets_a_warning(schema, place):
    assert not list(schema_warnings(compile_schema(schema.replace("NAME", "a" * 64))))
    (warning,) = schema_warnings(compile_schema(schema.replace("NAME", "a" * 65)))
    assert warning.startswith(f"{place}{'a' * 65}: the name has 65 characters")


def test_a_rule_may_have_a_long_name():
    assert not list(schema_warnings(compile_schema(f"entity user {{}}\nrule {'a' * 65}(n integer) {{ n > 0 }}")))
