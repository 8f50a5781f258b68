"""Checks of more groups than an explanation reads are explained."""

from unittest.mock import patch

import pytest

from ringward.explain import changes
from ringward.explain.explanation import Paths
from ringward.explain.witness import MAX_MEMBERS
from ringward.model.check import Verdict
from tests.explain.explaining import explained
from tests.support.width import COMPANY_SCHEMA, company

COMPANY = ["doc:1#viewer@group:g#member", *company(4), "group:g1234#member@user:ann", "doc:1#pardoned@user:ann"]
UNITS = [f"doc:1#unit@group:{number}" for number in range(MAX_MEMBERS + 1)]


def explain(question, rows, **options):
    return explained(question, " ".join(rows), schema=COMPANY_SCHEMA, **options)


@pytest.mark.parametrize(("permission", "facts"), [("view", 6), ("special", 7)])
def test_the_witness_is_the_way_through_the_company(permission, facts):
    explanation = explain(f"user:ann {permission} doc:1", COMPANY)
    assert (explanation.verdict, len(explanation.witness)) == (Verdict.ALLOWED, facts)
    assert explanation.cost.entities_read < 20


@pytest.mark.extended
def test_all_paths_of_a_denial_are_bounded():
    explanation = explain("user:eve view doc:1", COMPANY, paths=Paths.ALL)
    assert explanation.verdict is Verdict.DENIED
    assert len(list(explanation.tree.walk())) < 1_500


@pytest.mark.extended
def test_a_denial_proposes_one_of_very_many_groups():
    (change,) = explain("user:eve work doc:1", UNITS).proposals[0].changes
    assert str(change.fact) == "group:0#member@user:eve"


@pytest.mark.extended
def test_a_member_of_all_the_groups_has_a_witness():
    rows = [*UNITS, *(f"group:{number}#member@user:ann" for number in range(len(UNITS)))]
    assert len(explain("user:ann work doc:1", rows, paths=Paths.ALL).witness) == 2


def test_bans_that_do_not_apply_are_not_ranked_as_changes():
    bans = [f"doc:1#banned@group:{number}#member" for number in range(300)]
    with patch.object(changes, "breadth_of", wraps=changes.breadth_of) as ranked:
        explanation = explain("user:ann view doc:1", ["doc:1#viewer@user:ann", "group:7#member@user:ann", *bans])
    assert [str(one.fact) for one in explanation.proposals[0].changes] == ["group:7#member@user:ann"]
    assert ranked.call_count < 20
