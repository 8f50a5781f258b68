"""Hints for the habits of other schema languages."""

import pytest

from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.schema.syntax.parser import parse_member, parse_schema


def error_of(text, parse=parse_schema):
    with pytest.raises(InvalidSchema) as caught:
        parse(text)
    assert caught.value.code is ErrorCode.SCHEMA_PARSE
    return caught.value


@pytest.mark.parametrize(
    ("member", "hint"),
    [
        ("relation owner: [user]", "write `relation owner @user`"),
        ("relation owner user", "write `relation owner @user`"),
        ("relation\towner : user | team#member | user:* // all", "write `relation owner @user @team#member @user:*`"),
        ("define owner: [user, team#member]", "write `relation owner @user @team#member`"),
        ("relation owner: [user with in_office]", "a condition is a rule"),
        ("relation owner: [user] or admin", "combine relations in a permission"),
        (f"relation owner: {' | '.join(['user'] * 200)}", "write each type with @"),
        ("relation owner @user | @team", "separate the types"),
        ("relation owner @user with expiration", "may have an end"),
        ("define view: owner", "`permission view = a or b`"),
        ("relations", "leave out"),
        ("permission view: owner", "write `permission view = …`"),
        ("permission view = (a + b)", "write `or` for `+`; operators apply from left to right"),
        ("permission view = a || b", "write `or` for `||`"),
        ("permission view = a & b", "write `and` for `&`"),
        ("permission view = a - b", "write `not` for `-`"),
        ("permission view = a or parent->view", "write `parent.view`"),
        ("permission view = a or viewer from parent", "write `parent.viewer`"),
        ("permission view = a but not b", "write `not` for `but not`"),
        ("permission view = a and not b", "write `a not b`"),
        ("permission can-view = a", "expected here: '='"),
    ],
    ids=lambda text: text[:40],
)
def test_a_hint_says_what_to_write(member, hint):
    assert hint in error_of(f"entity doc {{\n  {member}\n}}").hint
    assert hint in error_of(member, parse_member).hint


@pytest.mark.parametrize(
    "text",
    ["model\n  schema 1.1", "# ours\nmodel", "type user", "/** a */\ndefinition user {}", "use partial", '{"a": 1}'],
)
def test_a_pasted_model_is_pointed_to_import(text):
    assert "`ringward import FILE`" in error_of(text).hint


def test_the_message_stays_that_of_the_contract():
    assert str(error_of("entity a { relation b: [a] }")) == "1:22: expected next token to be SIGN, got COLON instead"
    assert "schema write FOLDER" in error_of("entity a {}\nextend entity a {}").hint


@pytest.mark.parametrize("text", ["schema.perm", "./authz/model.perm\n", r"authz\docs.perm"])
def test_a_file_name_in_place_of_the_text_is_named(text):
    assert "pass the file's text" in error_of(text).hint
