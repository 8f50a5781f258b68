"""Proposed changes are ranked by least privilege and state their effects."""

import pytest

from ringward.explain.dependents import MAX_ENTITIES
from ringward.explain.explanation import Paths
from ringward.explain.text import text_of
from ringward.model.check import Context
from tests.explain.explaining import explained

SCHEMA = """
entity user {}
entity team { relation member @user }
entity org {
  relation admin @user
  relation member @user
  relation suspended @user
  attribute frozen boolean
  permission locked = frozen
}
entity repo {
  relation org @org
  relation invited @user
  permission read = org.admin or org.member
  permission push = org.admin or (org.member and invited)
  permission delete = org.admin
}
entity doc {
  relation org @org
  relation viewer @user @team#member
  relation blocked @team#member
  permission view = viewer not blocked not org.suspended not org.locked
}
entity movie {
  relation guest @user
  attribute rating integer
  permission watch = old_enough(rating)
  permission preview = old_enough(rating) or guest
}
rule old_enough(rating integer) { context.data.age >= rating }
"""


def advice(question, data="", *, schema=SCHEMA, **options):
    """The lines of the text from "To allow" on."""
    text = text_of(explained(question, data, schema=schema, **options))
    return [line.strip() for line in text[text.index("To allow") :].splitlines()]


def test_member_comes_before_admin():
    assert advice("user:ann read repo:1", "repo:1#org@org:a repo:2#org@org:a") == [
        "To allow: add org:a#member@user:ann",
        "user:ann also gains read on repo:2",
        "or: add org:a#admin@user:ann",
        "user:ann also gains delete, push, read on repo:2; delete, push on repo:1",
    ]


@pytest.mark.parametrize("repos", [1, 500])
def test_rank_follows_what_a_role_grants_whatever_its_name(repos):
    data = " ".join(f"repo:{number}#org@org:a" for number in range(repos))
    lines = advice("user:ann read repo:0", data, schema=SCHEMA.replace("admin", "chief"))
    assert lines[0] == "To allow: add org:a#member@user:ann"


def test_member_comes_before_admin_if_both_grant_the_same():
    schema = (
        "entity user {}\nentity org {\nrelation admin @user\nrelation member @user\naction see = admin or member\n}"
    )
    lines = advice("user:ann see org:a", schema=schema)
    assert lines[:2] == ["To allow: add org:a#member@user:ann", "grants and removes nothing else"]


def test_two_small_changes_come_before_one_that_grants_more():
    lines = advice("user:ann push repo:1", "repo:1#org@org:a")
    assert lines[0] == "To allow: add org:a#member@user:ann, add repo:1#invited@user:ann"


def test_unblocking_a_team_is_shown_only_on_request_and_marked():
    data = "doc:1#viewer@user:ann doc:1#blocked@team:x#member team:x#member@user:ann doc:2#viewer@team:x#member"
    narrow = ["To allow: remove team:x#member@user:ann", "user:ann also loses view, viewer on doc:2; blocked on doc:1"]
    assert advice("user:ann view doc:1", data) == narrow
    assert advice("user:ann view doc:1", data, paths=Paths.ALL) == [
        *narrow,
        "Broader: remove doc:1#blocked@team:x#member",
        "lifts the restriction blocked for others too",
        "applies to everybody in team:x#member",
        "others may gain view on doc:1",
    ]


def test_leaving_a_blocked_team_replaces_the_access_it_gave():
    data = "doc:1#viewer@team:x#member doc:1#blocked@team:x#member team:x#member@user:ann"
    assert (
        advice("user:ann view doc:1", data)[0] == "To allow: remove team:x#member@user:ann, add doc:1#viewer@user:ann"
    )


def test_detaching_a_document_is_never_the_advice():
    data = "doc:1#viewer@user:ann doc:1#org@org:a"
    assert advice("user:ann view doc:1", f"{data} org:a#suspended@user:ann") == [
        "To allow: remove org:a#suspended@user:ann",
        "grants and removes nothing else",
    ]
    lines = advice("user:ann view doc:1", data, attributes=["org:a$frozen|boolean:true"])
    assert lines[0] == "To allow: no change found for user:ann alone"
    assert lines[lines.index("Broader: remove doc:1#org@org:a") + 1 :][:2] == [
        "lifts the restrictions org.locked, org.suspended for others too",
        "detaches doc:1 from org:a for everybody",
    ]


def test_lowering_an_age_rating_is_never_the_advice():
    options = {"attributes": ["movie:1$rating|integer:18"], "context": Context(data={"age": 12.0})}
    other_request = [
        "To allow: a request whose context.data.age makes old_enough(rating) true for movie:1",
        "now rating = 18, context.data.age = 12",
    ]
    assert advice("user:kid preview movie:1", **options) == [
        *other_request,
        "or: add movie:1#guest@user:kid",
        "grants and removes nothing else",
    ]
    assert advice("user:kid watch movie:1", **options)[:6] == [
        *other_request,
        "Broader: set movie:1$rating|integer:12 in place of 18",
        "relaxes the restriction old_enough(rating) for others too",
        "changes rating of movie:1 for everybody",
        "user:kid also gains preview on movie:1",
    ]
    assert explained("user:kid watch movie:1", "", schema=SCHEMA, **options).obstacle == (
        "no change found for user:kid alone; the answer depends on context.data.age of the request"
    )


@pytest.mark.parametrize(
    ("body", "values"),
    [
        ("floor < 5000 && credit >= context.data.amount", [300]),
        ("context.data.zip > 0 && credit > context.data['order'].total", [41]),
        ("floor < 5000 && credit / 2 >= context.data.amount", []),
        ("credit >= 900 || double(credit) >= 70.0", [70]),
        ("credit < -5", [-6]),
        ("credit >= 20 && floor >= 7000", [20, 7000]),
    ],
)
def test_values_come_only_from_what_the_attribute_is_compared_to(body, values):
    schema = f"""
    entity user {{}}
    entity account {{
      attribute credit integer
      attribute floor integer
      permission pay = covered(credit, floor)
    }}
    rule covered(credit integer, floor integer) {{ {body} }}
    """
    context = Context(data={"amount": 300.0, "order": {"total": 40.0, "id": 777.0}, "zip": 90210.0})
    proposals = explained("user:ann pay account:1", "", schema=schema, context=context).proposals
    assert [change.fact.value.value for one in proposals for change in one.changes] == values


@pytest.mark.parametrize(("repos", "is_complete"), [(MAX_ENTITIES, True), (MAX_ENTITIES + 1, False)])
def test_effects_say_when_they_are_cut_off(repos, is_complete):
    data = " ".join(f"repo:{number}#org@org:a" for number in range(repos))
    explanation = explained("user:ann read repo:0", data, schema=SCHEMA)
    first = explanation.proposals[0]
    assert (len(first.effects), first.is_complete) == (MAX_ENTITIES - 1, is_complete)
    assert ("possibly more" in text_of(explanation)) != is_complete
