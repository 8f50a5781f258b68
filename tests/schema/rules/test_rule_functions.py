from __future__ import annotations

import json
import sys
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.api.convert_schema import schema_to_proto
from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidSchema, RuleFailed
from ringward.schema.compiler import compile_schema
from ringward.schema.rules.rule_functions import bind_parameters
from ringward.schema.rules.rules import Rule
from ringward.tools.client.schema_text import print_definition


def rule(body: str) -> Rule:
    return Rule.compile("r", {"stored": AttributeKind.STRING}, body)


def bound(declaration: str, expression: str) -> Rule:
    return rule(f'[parameters("{declaration}", stored, context.data)].all(p, {expression})')


@pytest.mark.parametrize(
    ("address", "cidr", "holds"),
    [
        ("10.1.2.3", "10.0.0.9/8", True),
        ("11.0.0.0", "10.0.0.0/8", False),
        ("::ffff:10.1.2.3", "10.0.0.0/8", True),
        ("::FFFF:a01:203", "10.0.0.0/8", True),
        ("::ffff:10.1.2.3", "::/0", False),
        ("2001:db8::1", "2001:db8::/32", True),
        ("::1", "0.0.0.0/0", False),
    ],
)
def test_an_address_is_in_a_range(address: str, cidr: str, holds: bool) -> None:
    assert rule("context.data.ip.in_cidr(stored)").evaluate({"stored": cidr}, {"ip": address}) is holds


@pytest.mark.parametrize(
    ("address", "cidr"),
    [
        *((each, "10.0.0.0/8") for each in ("", "010.0.0.1", " 10.0.0.1", "10.0.0.1:80", "fe80::1%a", 7.0, None)),
        *(("10.0.0.1", each) for each in ("", "10.0.0.1", "10.0.0.0/33", "10.0.0.0/255.0.0.0", "::ffff:10.0.0.0/104")),
    ],
)
def test_invalid_addresses_and_ranges_fail_without_being_quoted(address: object, cidr: str) -> None:
    with pytest.raises(RuleFailed, match=r"invalid IP|No matching overloads") as caught:
        rule("!context.data.ip.in_cidr(stored)").evaluate({"stored": cidr}, {"ip": address})
    assert "10." not in str(caught.value)


def test_functions_print_back_and_leave_their_names_to_attributes() -> None:
    body = "ipaddress(ipaddress).in_cidr('::/0') && parameters('a: int', parameters, context.data).a > 1"
    schema = compile_schema(f"entity user {{}}\nrule r(ipaddress string, parameters string) {{ {body} }}")
    assert body in print_definition(schema_to_proto(schema))
    assert schema.rules["r"].evaluate({"ipaddress": "::1", "parameters": "{}"}, {"a": 2.0})
    assert schema.rules["r"].context_keys == {"a"}


@pytest.mark.parametrize(
    ("type_", "value", "expression"),
    [
        ("int", 7.0, "p.a / 2 == 3"),
        ("int", "9007199254740993", "p.a % 2 == 1"),
        ("double", 7, "p.a / 2.0 == 3.5"),
        ("duration", "-1.5h", "duration(p.a) == duration('-90m')"),
        ("timestamp", "2030-01-01T02:00:00+02:00", "timestamp(p.a).getHours() == 0"),
        ("ipaddress", "::ffff:1.2.3.4", "p.a == ipaddress('1.2.3.4')"),
        ("map<list<int>>", {"k": [7.0]}, "p.a.k[0] / 2 == 3"),
        ("any", [None, 1], "p.a[0] == null && type(p.a[1]) == double"),
        ("string", "^ab", "'abc'.matches(p.a)"),
    ],
)
def test_a_stored_value_wins_and_both_get_their_type(type_: str, value: object, expression: str) -> None:
    typed = bound(f"a: {type_}", expression)
    assert typed.evaluate({"stored": json.dumps({"a": value})}, {"a": False})
    assert typed.evaluate({"stored": "{}"}, {"a": value})


@pytest.mark.parametrize(
    ("type_", "value"),
    [
        *(("int", each) for each in ("1.5", "true", "null", "1e30", '" 1"')),
        *(("double", each) for each in ("NaN", "1e999", '"0.1"')),
        *(("string", each) for each in ("1", r'"a\u0000b"', r'"\ud800"')),
        ("uint", "-1"),
        ("bool", '"true"'),
        ("timestamp", '"2030-02-30T00:00:00Z"'),
        ("duration", '"1d"'),
        ("list<string>", '"a"'),
        ("any", "[" * 99 + "]" * 99),
    ],
)
def test_a_value_of_another_type_fails(type_: str, value: str) -> None:
    with pytest.raises(RuleFailed, match=f"parameter 'a' is not a valid {type_}$"):
        bound(f"a?: {type_}", "true").evaluate({"stored": f'{{"a": {value}}}'}, {})


@pytest.mark.parametrize("stored", ["", "null", "[]", '{"A": 1}', '{"a": 1, "a": 2}', "[" * 5000], ids=range(6))
def test_the_request_does_not_stand_in_for_damaged_values(stored: str) -> None:
    with pytest.raises(RuleFailed, match="the stored values"):
        bound("a: int", "p.a > 0").evaluate({"stored": stored}, {"a": 1.0})


def test_a_missing_value_fails_unless_it_is_optional_and_makes_no_difference() -> None:
    optional, required = (bound(f"a{mark}: bool, b{mark}: bool", "!p.b || p.a") for mark in ("?", ""))
    assert optional.evaluate({"stored": '{"a": true}'}, {})
    for each, stored in ((optional, '{"a": false}'), (required, '{"a": true}')):
        with pytest.raises(RuleFailed, match=r"context.data has no key 'b'$"):
            each.evaluate({"stored": stored}, {})


@pytest.mark.parametrize("declaration", ["stored", "'a int'", "'a: bytes'", "'a: list<int'", "'a: int, a: int'"])
def test_a_wrong_declaration_is_refused_with_the_schema(declaration: str) -> None:
    with pytest.raises(InvalidSchema, match="parameter"):
        rule(f"parameters({declaration}, stored, context.data).a == 1")


def test_the_work_of_the_functions_is_bounded() -> None:
    ranges = bound("a: list<string>", "p.a.all(each, '::1'.in_cidr(each))")
    assert ranges.evaluate({"stored": json.dumps({"a": ["::/0"] * 500})}, {})
    for each, values in ((ranges, ["::/0"] * 4000), (bound("a: list<int>", "true"), [1] * 20_000)):
        with pytest.raises(RuleFailed, match="inputs too large"):
            each.evaluate({"stored": json.dumps({"a": values})}, {})


def test_calls_of_the_functions_leak_nothing() -> None:
    inside = bound("ip: ipaddress", "p.ip.in_cidr('::/0')")
    before = sys.getallocatedblocks()
    for _ in range(1000):
        inside.evaluate({"stored": "{}"}, {"ip": "::1"})
    assert sys.getallocatedblocks() - before < 3000


@given(st.recursive(st.floats() | st.integers() | st.text("019.:-+eTZhms/f"), st.lists, max_leaves=3))
def test_any_value_is_converted_or_refused(value: object) -> None:
    for type_ in ("int", "uint", "double", "timestamp", "duration", "ipaddress", "any", "list<int>", "map<any>"):
        with suppress(ValueError):
            assert "a" in bind_parameters(f"a: {type_}", "{}", {"a": value})
