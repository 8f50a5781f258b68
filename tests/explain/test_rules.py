"""A denial names the rules that decide it, proposes another request first, and warns of lifted restrictions."""

import pytest

from ringward.explain.explanation import Paths
from ringward.explain.text import text_of
from ringward.model.check import Context
from ringward.model.errors import RuleFailed
from tests.explain.explaining import explained

SCHEMA = """
entity user {}
entity organization {
  relation admin @user
  attribute restricted boolean
  attribute networks string[]
  attribute tier integer
  permission outside = restricted not inside(networks)
  permission trusted = inside(networks)
  permission untrusted = restricted not trusted
  permission listed = inside(networks) and restricted
  permission unpaid = restricted not paid(tier)
  permission unverified = restricted not verified()
}
entity project {
  relation organization @organization
  permission outside = organization.outside
  permission foreign = always() not organization.trusted
}
entity document {
  relation organization @organization
  relation project @project
  relation viewer @user
  relation owner @user @organization#admin
  relation blocked @user
  permission download = DOWNLOAD
}
rule inside(networks string[]) { networks.exists(n, context.data.ip.in_cidr(n)) }
rule paid(tier integer) { tier > 0 }
rule verified() { has(context.data.session) && context.data.session.factors > 1.0 }
rule late() { context.data.hour > 18.0 }
rule named() { context.data['user name'] == 'ann' }
rule always() { true }
"""
DATA = """
document:plan#organization@organization:acme
document:plan#project@project:web
project:web#organization@organization:acme
organization:acme#admin@user:ann
document:plan#viewer@user:ben
"""
RESTRICTED = "organization:acme$restricted|boolean:true"
NETWORKS = "organization:acme$networks|string[]:10.0.0.0/8"
DOWNLOAD = "(viewer or organization.admin) not organization.outside"
OUTSIDE = {"ip": "203.0.113.7", "hour": 20.0}
NOT_INSIDE = "inside(networks) does not hold for organization acme with context.data.ip = '203.0.113.7'"
COME_INSIDE = "a request whose context.data.ip makes inside(networks) true for organization:acme"


def denial(user, download=DOWNLOAD, *, request=OUTSIDE, rows="", attributes=(RESTRICTED, NETWORKS), **options):
    return explained(
        f"user:{user} download document:plan",
        f"{DATA} {rows}",
        schema=SCHEMA.replace("DOWNLOAD", download),
        attributes=attributes,
        context=Context(data=request),
        **options,
    )


def advice(explanation):
    text = text_of(explanation)
    return [line.strip() for line in text[text.index("To allow") :].splitlines()]


@pytest.mark.parametrize("paths", Paths)
def test_an_admin_from_outside_learns_of_the_address(paths):
    explanation = denial("ann", paths=paths)
    assert explanation.sentence.startswith(
        f"ann is admin of organization acme, which is organization of document plan, but {NOT_INSIDE}"
    )
    assert advice(explanation)[:2] == [
        f"To allow: {COME_INSIDE}",
        "now networks = ['10.0.0.0/8'], context.data.ip = '203.0.113.7'",
    ]
    assert "✗ not inside(networks)" in text_of(explanation)
    assert "✗ restricted" in text_of(explanation)


@pytest.mark.parametrize(
    "download",
    [
        "viewer and organization.trusted",
        "viewer not organization.untrusted",
        "viewer not project.outside",
        "viewer not project.foreign",
        "viewer not blocked not (owner or project.outside)",
        "viewer not (viewer not (viewer not organization.outside))",
        "owner or (viewer not organization.outside)",
        "(viewer not viewer) or (viewer not organization.outside)",
    ],
)
def test_a_rule_is_found_wherever_it_stands(download):
    explanation = denial("ben", download)
    assert explanation.sentence.count(NOT_INSIDE) == 1
    assert "always" not in explanation.sentence
    assert advice(explanation)[0] == f"To allow: {COME_INSIDE}"
    assert [rule.name for rule in explanation.rules] == ["inside(networks)"]
    assert "inside(networks)" in [step.name for step in explanation.tree.walk()]


def test_a_rule_is_found_beside_many_other_paths():
    rows = " ".join(f"document:plan#owner@organization:{number}#admin" for number in range(120))
    explanation = denial("ben", "owner or (viewer not project.foreign)", rows=rows)
    assert NOT_INSIDE in explanation.sentence
    assert advice(explanation)[0] == f"To allow: {COME_INSIDE}"


def test_a_rule_that_excludes_must_become_false():
    explanation = denial("ben", "viewer not late()")
    assert explanation.sentence == "ben is viewer of document plan, but late() holds with context.data.hour = 20"
    assert advice(explanation)[0] == "To allow: a request whose context.data.hour makes late() false for document:plan"


def test_a_rule_beside_an_attribute_is_named_once():
    sentence = denial("ben", "viewer not organization.listed", request={"ip": "10.0.0.1"}).sentence
    assert "but inside(networks) holds for organization acme with context.data.ip = '10.0.0.1'" in sentence
    assert (sentence.count("inside"), sentence.count("restricted is set")) == (1, 1)


def test_all_rules_that_must_change_are_named():
    explanation = denial("ben", "viewer not organization.outside not late()")
    assert NOT_INSIDE in explanation.sentence
    assert "late() holds with context.data.hour = 20" in explanation.sentence
    assert advice(explanation)[0] == (
        "To allow: a request whose context.data.hour makes late() false for document:plan,"
        " and whose context.data.ip makes inside(networks) true for organization:acme"
    )


def test_a_stranger_from_outside_needs_a_grant_and_another_request():
    assert advice(denial("zoe"))[0] == f"To allow: add document:plan#viewer@user:zoe, and {COME_INSIDE}"


def test_a_missing_value_is_named():
    explanation = denial("ben", "viewer not organization.unverified", request={})
    assert "verified() does not hold for organization acme without context.data.session.factors" in explanation.sentence
    assert advice(explanation)[1] == "now context.data.session.factors is missing"
    with pytest.raises(RuleFailed, match=r"rule 'inside': context\.data has no key 'ip'"):
        denial("ben", request={})
    assert advice(denial("zoe", request={}))[:2] == [
        f"To allow: add document:plan#viewer@user:zoe, and {COME_INSIDE}",
        "now networks = ['10.0.0.0/8'], context.data.ip is missing",
    ]


@pytest.mark.parametrize(
    ("download", "attributes", "clause"),
    [
        ("viewer not organization.unpaid", [RESTRICTED], "paid(tier) does not hold for organization acme"),
        (DOWNLOAD, [RESTRICTED], NOT_INSIDE),  # no address is in an empty list
        ("viewer and organization.trusted not organization.trusted", [NETWORKS], NOT_INSIDE),
    ],
)
def test_no_request_is_proposed_if_none_can_help(download, attributes, clause):
    explanation = denial("ben", download, attributes=attributes)
    assert clause in explanation.sentence
    assert explanation.request_change is None


def test_values_stay_short_and_stay_text():
    request = {"user name": f"\x1b[2J\nALLOWED {'x' * 5000}", "password": "secret"}
    explanation = denial("ben", "viewer and named()", request=request)
    assert "with context.data['user name'] = '\\x1b[2J\\nALLOWED xxx" in explanation.sentence
    assert len(explanation.sentence) < 200
    assert "secret" not in text_of(explanation)


@pytest.mark.parametrize("change", ["document:plan#organization@organization:acme", RESTRICTED])
def test_a_deletion_says_that_it_lifts_the_restriction(change):
    lines = advice(denial("ben"))
    assert lines[lines.index(f"Broader: remove {change}") + 1] == (
        "lifts the restriction organization.outside for others too"
    )


def test_a_link_to_the_subject_can_carry_a_restriction_for_others():
    schema = """
    entity user { attribute suspended boolean  permission gone = suspended }
    entity doc { relation owner @user  relation viewer @user  permission view = viewer not owner.gone }
    """
    rows = "doc:1#owner@user:ann doc:1#viewer@user:ann"
    explanation = explained("user:ann view doc:1", rows, schema=schema, attributes=["user:ann$suspended|boolean:true"])
    assert advice(explanation)[:2] == [
        "To allow: remove doc:1#owner@user:ann",
        "lifts the restriction owner.gone for others too",
    ]


def test_lifting_a_ban_of_the_subject_alone_needs_no_warning():
    (proposal,) = denial("ben", "viewer not blocked", rows="document:plan#blocked@user:ben").proposals
    assert proposal.lifts == ()


def test_the_links_of_an_allowed_check_name_the_restrictions_that_they_carry():
    witness = denial("ann", request={"ip": "10.0.0.1"}).witness
    assert {str(one.fact): one.lifts for one in witness} == {
        "document:plan#organization@organization:acme": ("organization.outside",),
        "organization:acme#admin@user:ann": (),
    }


def test_a_grant_that_only_replaces_a_removed_one_is_not_missing():
    proposals = denial("ann", paths=Paths.ALL).proposals
    assert "add document:plan#viewer@user:ann" in {str(change) for one in proposals for change in one.changes}
    assert not any(one.missing for one in proposals)
    assert list(map(str, denial("zoe").request_change.missing)) == ["document:plan#viewer@user:zoe"]


@pytest.mark.parametrize(
    ("body", "download"),
    [
        ("context.data.used < quota", "viewer and fits(quota)"),
        ("context.data.used < double(quota)", "viewer and fits(quota)"),
        ("context.data.used >= quota", "viewer not fits(quota)"),
    ],
)
def test_a_limit_that_is_not_set_is_named_so_and_no_request_is_proposed_to_stay_below_it(body, download):
    schema = f"""
    entity user {{}}
    entity document {{ relation viewer @user  attribute quota integer  permission download = {download} }}
    rule fits(quota integer) {{ {body} }}
    """
    given = {"data": "document:plan#viewer@user:ben", "schema": schema, "context": Context(data={"used": 5.0})}
    unset = explained("user:ben download document:plan", **given)
    assert "quota is not set (counts as 0), context.data.used = 5" in text_of(unset)
    assert (unset.request_change, str(unset.proposals[0].changes[0])) == (None, "add document:plan$quota|integer:6")
    used_up = explained("user:ben download document:plan", attributes=["document:plan$quota|integer:3"], **given)
    assert advice(used_up)[1] == "now quota = 3, context.data.used = 5"
