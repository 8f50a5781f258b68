"""Warnings about names that are too long for requests."""

import pytest

from ringward.model.errors import RuleFailed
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


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("a or b and a", "(a or b) and a"),
        ("a not (b or\n a not b and a)", "a not ((b or a not b) and a)"),
        ("a or (b) and a or b and a", "((a or (b)) and a or b) and a"),
        ("a not b or a", "(a not b) or a"),
        ("a or b not a", None),
        ("a and b or a", None),
        ("(a or b) and a", None),
        ("a or (b and a) not b /* and */", None),
    ],
)
def test_or_before_and_gives_a_warning_that_shows_the_reading(written, read):
    text = "entity e {\n relation a @e\n relation b @e\n permission p = %s\n}"
    schema = compile_schema(text % written)
    assert [each.split("`")[1] for each in schema_warnings(schema)] == [read] * bool(read)
    assert compile_schema(text % (read or written)) == schema


@pytest.mark.parametrize("body", ["context.ip == a", "context['ip'] == a"])
def test_a_key_beside_the_data_gives_a_warning_and_is_named_when_it_fails(body):
    schema = compile_schema(f"entity user {{}}\nrule office(a string) {{ {body} }}")
    (warning,) = schema_warnings(schema)
    assert warning.endswith("write context.data.ip")
    with pytest.raises(RuleFailed, match=r"write context\.data\.ip"):
        schema.rules["office"].evaluate({"a": ""}, {"ip": ""})


@pytest.mark.parametrize("body", ["context.data.context.ip == 'context.ip'", "[{'a': 1}].all(context, context.a == 1)"])
def test_other_uses_of_the_word_context_give_no_warning(body):
    assert not list(schema_warnings(compile_schema(f"entity user {{}}\nrule office() {{ {body} }}")))
