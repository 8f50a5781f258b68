"""Which results a request can give a rule."""

from contextlib import suppress
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.explain.rule_results import may_have_result
from ringward.model.attributes import AttributeKind
from ringward.model.errors import AuthzError
from ringward.schema.rules.cel_tree import tree_of
from ringward.schema.rules.rules import Rule

KINDS = {
    "low": AttributeKind.INTEGER,
    "high": AttributeKind.INTEGER,
    "name": AttributeKind.STRING,
    "names": AttributeKind.STRING_ARRAY,
    "on": AttributeKind.BOOLEAN,
}
UNSET = {name: kind.zero for name, kind in KINDS.items()}
SET = {"low": 1, "high": 2, "name": "a", "names": ("a",), "on": True}


def compiled(body):
    return Rule.compile("r", KINDS, body.replace("$", "context.data."))


@pytest.mark.parametrize(
    ("body", "wanted"),
    [
        ("has($x) && $x in names", True),
        ("!has($x) || !($x in names)", False),
        ("has($x) && names.exists(one, $x.startsWith(one))", True),
        ("!has($x) || names.all(one, one != $x)", False),
        ("has($x) && names.exists_one(one, one == $x)", True),
        ("$x >= low && $x < high", True),
        ("has($x.y) && $x.y == name", True),
        ("has($x) && $x == 'a' && on", True),
        ("has($x) ? size(names) > 0 : false", True),
    ],
)
def test_no_request_makes_up_for_attributes_that_are_not_set(body, wanted):
    tree = tree_of(compiled(body).checked_expr)
    assert not may_have_result(tree, UNSET, wanted=wanted)
    assert may_have_result(tree, SET, wanted=wanted)


_CONDITIONS = """
has($x) | $x | $x == true | $x == false | has($x) == true | $x == null | $x == '' | $x == name | $x in names | $y in $x
$x in ['a', 'b'] | $x < low | $x <= high | $x > 1.5 | $y >= high | $x == $y | $x < $y | $x != low | $x < 'b' | $x > 'a'
on | size(names) > 0 | size($x) > low | names.exists(one, one == $x) | names.all(one, one == $y) | $x + 1.0 == 3.0
"""
_BODIES = st.recursive(
    st.sampled_from([one for line in _CONDITIONS.strip().splitlines() for one in line.split(" | ")]),
    lambda parts: (
        st.builds("!({})".format, parts)
        | st.builds("({}) {} ({})".format, parts, st.sampled_from(["&&", "&&", "||"]), parts)
        | st.builds("({}) ? ({}) : ({})".format, parts, parts, parts)
    ),
    max_leaves=5,
)
_VALUES = [None, True, False, -1.0, 0.0, 0.5, 1.0, 1.7, 2.0, 3.0, "a", "aa", "b", ["a"]]
_REQUESTS = [{}, *({"x": x} for x in _VALUES), *({"x": x, "y": y} for x, y in product(_VALUES, _VALUES))]


@given(_BODIES, st.fixed_dictionaries({name: st.sampled_from([UNSET[name], SET[name]]) for name in KINDS}))
def test_a_result_that_some_request_gives_is_never_ruled_out(body, attributes):
    rule = compiled(f"true && ({body})")
    results = set()
    for data in _REQUESTS:
        with suppress(AuthzError):
            results.add(rule.evaluate(attributes, data))
    assert all(may_have_result(tree_of(rule.checked_expr), attributes, wanted=one) for one in results)
