"""The schema tells a ban from a grant."""

import pytest

from ringward_client import InvalidDeclaration
from ringward_client.clients import stored_rows
from ringward_client.polarity import negations

GRANT, BAN, BOTH = {False}, {True}, {False, True}


@pytest.mark.parametrize(
    ("members", "relation", "expected"),
    [
        ("", "doc.b", GRANT),
        ("permission p = a not b", "doc.a", GRANT),
        ("permission p = a not (c or b)", "doc.b", BAN),
        ("permission p = a not (c not b)", "doc.b", GRANT),
        ("permission p = a not b  permission q = p or parent.q", "doc.b", BAN),
        ("permission p = a not b  permission q = c not p", "doc.b", BOTH),
        ("permission p = b  permission q = a not p", "doc.b", BOTH),
        ("permission p = a not parent.b", "doc.b", BAN),
        ("permission p = a not parent.b", "doc.parent", BAN),
        ("permission p = a not b", "team.member", BAN),
        ("permission p = a not b  relation checked @team#member", "team.member", BOTH),
        ("", "doc.missing", set()),
    ],
)
def test_uses_are_followed_through_the_schema(ringward_client, members, relation, expected):
    ringward_client.write_schema(
        "entity user {} entity team { relation member @user @team#member } entity doc {"
        f" relation a @user  relation b @team#member  relation c @user  relation parent @doc  {members} }}"
    )
    assert negations(stored_rows(ringward_client).schema(), *relation.split(".")) == expected


def test_an_unknown_operator_is_refused(ringward_client):
    schema = stored_rows(ringward_client).schema()
    schema.entity_definitions["document"].permissions["view"].child.rewrite.rewrite_operation = 9
    with pytest.raises(InvalidDeclaration, match="unknown operator"):
        negations(schema, "document", "blocked")
