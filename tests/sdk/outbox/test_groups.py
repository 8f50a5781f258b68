"""Which changes of memberships only take access away."""

import pytest

from ringward_client import Relationship, SubjectSet
from ringward_client.clients import stored_rows
from ringward_client.outbox import groups
from ringward_client.outbox.denials import Denials
from ringward_client.rows import Difference


@pytest.fixture
def ringward_schema():
    return """
    entity user {}
    entity team { relation member @user @team#member }
    entity club { relation member @user  relation suspended @user  permission enter = member not suspended }
    entity queue { relation member @user  relation open @user  permission waits = member
      permission join = open or (open not waits) }
    entity document {
      relation viewer @team#member @club#member @queue#member
      relation barred @team#member @club#member
      permission view = viewer not barred
    }
    """


@pytest.fixture
def restricts(ringward_client, monkeypatch):
    """Returns the groups for which joining takes access away, and those for which leaving does."""
    monkeypatch.setattr(groups, "BATCH_SIZE", 2)
    stored = stored_rows(ringward_client)

    def restricts(names, *rows, beside=(), member=("user", "eve", ""), periods=(("", None), (None, ""))):
        for entity, relation, group in rows:
            ringward_client.write(Relationship(entity, relation, SubjectSet(group, "member")))
        changes = [
            Difference(*name.split(":"), "member", *member, *values) for name in names.split() for values in periods
        ]
        found = groups.restricting_changes([*changes, *beside], stored, Denials(stored))
        return [{each.entity for each in found if (each.wanted is None) == leaves} for leaves in (False, True)]

    return restricts


def test_joining_a_team_that_is_only_barred_and_leaving_one_that_is_only_granted(restricts):
    rows = [(f"document:{key}", "viewer", f"team:{name}") for name in ("a", "both") for key in range(5)]
    rows += [("document:1", "barred", "team:b"), ("document:1", "barred", "team:both")]
    assert restricts("team:a team:b team:both team:unused", *rows) == [{"team:b"}, {"team:a"}]


def test_the_same_holds_for_a_nested_team(restricts):
    rows = [("document:1", "viewer", "team:a"), ("document:1", "barred", "team:b")]
    rows += [("document:2", each, "team:both") for each in ("viewer", "barred")]
    assert restricts("team:a team:b team:both", *rows, member=("team", "c", "member")) == [{"team:b"}, {"team:a"}]


def test_a_team_counts_as_those_that_contain_it(restricts):
    nested = [("team:a", "member", "team:b"), ("team:b", "member", "team:c"), ("team:c", "member", "team:b")]
    assert restricts("team:c team:d", *nested, ("document:1", "barred", "team:a")) == [{"team:c"}, set()]


def test_so_do_its_own_permissions(restricts):
    assert restricts("club:a queue:a") == [set(), {"club:a"}]


@pytest.mark.parametrize(
    ("old", "new", "group"),
    [("", "/9", "a"), ("/9", "", "b"), ("5/", "", "b"), ("5/9", "6/8", "a"), ("5/8", "6/9", "")],
)
def test_a_shorter_period_counts_as_leaving_and_a_longer_one_as_joining(restricts, old, new, group):
    rows = ("document:1", "viewer", "team:a"), ("document:1", "barred", "team:b")
    assert restricts("team:a team:b", *rows, periods=[(new, old)]) == [{f"team:{each}" for each in group}, set()]


def test_and_a_ban_that_the_same_delivery_writes(restricts):
    ban = Difference("document", "1", "barred", "team", "a", "member", "", None)
    assert restricts("team:a team:b", beside=[ban]) == [{"team:a"}, set()]
