"""``DeclarationFinder`` finds what the compiler finds, however the text is written."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.schema.compiler import compile_schema
from ringward.schema.declarations import DeclarationFinder
from tests.support.generated_schemas import schemas

TRAPS = (
    "// entity ghost { relation ghost @ghost }\n",
    "/* entity ghost {\n relation ghost @ghost } */",
    'rule trap(text string) { text == "} entity ghost { relation ghost @ghost } //" }\n',
    "rule raw(text string) { text == r'\\d}' || text == '''\nentity ghost {\n/*''' }\n",
    "rule maps(text string) { ['a'].exists(entity, entity in {'}': 1, 'b': {'c': 2}}) }\n",
)
BLANKS = (" ", "\t", " /* } relation ghost @ghost */ ", "/**/")


def assert_agrees(text):
    schema = compile_schema(text)
    expected = set()
    for name, entity in schema.entities.items():
        expected.add((name,))
        expected |= {(name, "attribute", member, frozenset()) for member in entity.attributes}
        expected |= {(name, "permission", member, frozenset()) for member in entity.permissions}
        for member in entity.relations:
            targets = ("#".join(filter(None, each)) for each in entity.targets_with_wildcards(member))
            expected.add((name, "relation", member, frozenset(targets)))
    names = {"ghost", "in", *(each[0] for each in expected), *(each[2] for each in expected if len(each) > 1)}
    found = {
        (each[0], each[1].replace("action", "permission"), each[2], frozenset(each[3].split("@")[1:]))
        if len(each) > 1
        else each
        for each in DeclarationFinder(names).find(text)
    }
    assert found == expected


@pytest.mark.parametrize("trap", TRAPS)
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_comments_and_rules_declare_nothing(trap, line_end):
    doc = "entity doc { // }\n relation viewer @user:* @doc # viewer; action v = viewer }"
    text = f"\ufeffentity user {{}}\n{trap}{doc}"
    assert_agrees(text.replace("\n", line_end))


@pytest.mark.slow
@given(schemas(), st.sampled_from(BLANKS))
def test_generated_schemas(text, blank):
    assert_agrees(re.sub(r"(?<=entity) |(?<=relation) | (?=@)", blank, text))


def test_other_names_are_left_out():
    text = "entity user {}\nentity doc { relation viewer @user\n relation viewers @user }"
    assert DeclarationFinder({"viewer"}).find(text) == {("doc", "relation", "viewer", "@user")}
