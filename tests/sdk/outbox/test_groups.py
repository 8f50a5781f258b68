"""Which changes of memberships take access away."""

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
    entity club { relation member @user  permission enter = member }
    entity queue { relation member @user  relation open @user  permission join = open not member }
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

    def restricts(names, *rows, beside=(), member=("user", "eve", "")):
        for entity, relation, group in rows:
            ringward_client.write(Relationship(entity, relation, SubjectSet(group, "member")))
        changes = [
            Difference(*name.split(":"), "member", *member, *values)
            for name in names.split()
            for values in (("", None), (None, ""))
        ]
        found = groups.restricting_changes([*changes, *beside], stored, Denials(stored))
        return [{each.entity for each in found if (each.wanted is None) == leaves} for leaves in (False, True)]

    return restricts


def test_joining_a_barred_team_and_leaving_a_granted_one(restricts):
    rows = [(f"document:{key}", "viewer", f"team:{name}") for name in ("a", "both") for key in range(5)]
    rows += [("document:1", "barred", "team:b"), ("document:1", "barred", "team:both")]
    assert restricts("team:a team:b team:both team:unused", *rows) == [{"team:b", "team:both"}, {"team:a", "team:both"}]


def test_a_nested_team_only_if_it_cannot_also_give_access(restricts):
    rows = [("document:1", "viewer", "team:a"), ("document:1", "barred", "team:b")]
    rows += [("document:2", each, "team:both") for each in ("viewer", "barred")]
    assert restricts("team:a team:b team:both", *rows, member=("team", "c", "member")) == [{"team:b"}, {"team:a"}]


def test_a_team_counts_as_those_that_contain_it(restricts):
    nested = [("team:a", "member", "team:b"), ("team:b", "member", "team:c"), ("team:c", "member", "team:b")]
    assert restricts("team:c team:d", *nested, ("document:1", "barred", "team:a")) == [{"team:c"}, set()]


def test_so_do_its_own_permissions(restricts):
    assert restricts("club:a queue:a") == [{"queue:a"}, {"club:a", "queue:a"}]


def test_and_a_ban_that_the_same_delivery_writes(restricts):
    ban = Difference("document", "1", "barred", "team", "a", "member", "", None)
    assert restricts("team:a team:b", beside=[ban]) == [{"team:a"}, set()]
