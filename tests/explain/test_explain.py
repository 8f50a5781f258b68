"""Tests explanations on small hand-written examples."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from ringward.explain.explanation import Event, EventKind, Evidence, Explanation, Paths, Step
from ringward.explain.text import text_of
from ringward.model.check import Context, Question, Verdict
from ringward.model.history import Author
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from tests.explain.explaining import DATA, explained

CLOSES = "document:plan$closes|integer:17"


def facts(explanation):
    return [str(one.fact) for one in explanation.witness]


def test_a_denial_names_the_block_and_proposes_its_removal():
    explanation = explained("user:ann view document:plan")
    assert text_of(explanation) == (
        "DENIED  ann is owner of document plan, but is blocked on it\n"
        "  view = (owner or public or parent.view) not blocked      schema:22\n"
        "  ├─ ✓ owner     document:plan#owner@user:ann\n"
        "  └─ ✗ blocked   document:plan#blocked@user:ann\n"
        "To allow: remove document:plan#blocked@user:ann\n"
        "          user:ann may gain print on document:plan\n"
    )
    assert facts(explanation) == ["document:plan#blocked@user:ann"]


def test_a_path_through_groups_and_folders_starts_at_the_subject():
    explanation = explained("user:ben view document:plan")
    assert explanation.sentence == (
        "ben is member of group sales, which is member of group staff, which is viewer of folder all,"
        " which is parent of folder work, which is parent of document plan"
    )
    assert sorted(facts(explanation)) == [
        "document:plan#parent@folder:work",
        "folder:all#viewer@group:staff#member",
        "folder:work#parent@folder:all",
        "group:sales#member@user:ben",
        "group:staff#member@group:sales#member",
    ]


def test_the_shortest_path_is_shown_by_default_and_all_on_request():
    data = f"{DATA}\ndocument:plan#owner@user:ben"
    assert facts(explained("user:ben view document:plan", data)) == ["document:plan#owner@user:ben"]
    every = explained("user:ben view document:plan", data, paths=Paths.ALL)
    assert {"owner", "parent.view"} <= {step.name for step in every.tree.walk() if step.outcome is Verdict.ALLOWED}


@pytest.mark.parametrize("parents", [(), ("a", "b")])
def test_the_attribute_and_the_arrow_of_a_parent_are_steps_on_that_parent(parents):
    schema = """
    entity user {}
    entity folder {
      relation parent @folder
      attribute public boolean
      permission view = public or parent.view
    }
    """
    data = " ".join(["folder:low#parent@folder:top", *(f"folder:top#parent@folder:{one}" for one in parents)])
    _, top = explained("user:ann view folder:low", data, paths=Paths.ALL, schema=schema).tree.steps
    assert [(str(step.entity), step.name) for step in top.steps] == [
        ("folder:top", "public"),
        ("folder:top", "parent.view"),
    ]


def test_a_blocked_path_is_not_given_as_the_reason():
    explanation = explained(
        "user:eva read note:1", "note:1#owner@user:eva note:1#blocked@user:eva note:1#viewer@user:eva"
    )
    assert explanation.sentence == "eva is viewer of note 1"
    assert facts(explanation) == ["note:1#viewer@user:eva"]


def test_an_unrelated_subject_gets_the_least_privilege_proposal_first():
    explanation = explained("user:zoe view document:plan")
    assert explanation.sentence == (
        "zoe is not owner of document plan, nor viewer of folder work, nor viewer of folder all,"
        " nor member of group staff, nor member of group sales, and public is not set for document plan"
    )
    offered = [list(map(str, one.changes)) for one in explanation.proposals]
    assert offered[0] == ["add document:plan#owner@user:zoe"]
    assert ["add document:plan$public|boolean:true"] not in offered  # which would let everybody in


def test_a_rule_shows_its_inputs_and_a_satisfying_value():
    context = Context(data={"hour": 20.0})
    explanation = explained(
        "user:eva print document:plan", attributes=["document:plan$closes|integer:17"], context=context
    )
    assert explanation.sentence == (
        "eva is owner of document plan, but is_open(closes) does not hold with context.data.hour = 20"
    )
    (rule,) = [step for step in explanation.tree.walk() if step.name == "is_open(closes)"]
    assert rule.values == [("closes", "17"), ("context.data.hour", "20")]
    assert list(map(str, explanation.proposals[0].changes)) == ["add document:plan$closes|integer:21"]
    assert facts(explanation) == ["document:plan$closes|integer:17"]


def test_removal_of_a_relationship_can_be_simulated():
    assert explained("user:eva own document:plan").verdict is Verdict.ALLOWED
    assert explained("user:eva own document:plan", without=["document:plan#owner@user:eva"]).verdict is Verdict.DENIED


def test_contextual_data_is_marked_and_never_proposed_for_removal():
    context = Context(tuples=(RelationTuple.parse("document:plan#blocked@user:eva"),))
    explanation = explained("user:eva view document:plan", context=context)
    assert explanation.witness == [Evidence(RelationTuple.parse("document:plan#blocked@user:eva"), is_contextual=True)]
    assert explanation.proposals == ()
    assert explanation.obstacle.startswith("nothing short of")


@pytest.mark.parametrize(
    ("question", "obstacle"),
    [
        ("usr:ann own document:plan", "nothing short of another schema, as this one gives own on document to no usr"),
        (
            "folder:work own document:plan",
            "nothing short of another schema, as this one gives own on document to no folder",
        ),
        (
            "group:staff#member own document:plan",
            "nothing short of another schema, as this one gives own on document to no group#member",
        ),
    ],
)
def test_an_unreachable_subject_gets_an_obstacle_and_no_proposals(question, obstacle):
    explanation = explained(question)
    assert explanation.proposals == ()
    assert explanation.obstacle == obstacle


def test_a_block_on_a_folder_is_reported_for_its_documents():
    data = "document:plan#parent@folder:work folder:work#parent@folder:all folder:all#viewer@group:a#member"
    explanation = explained("user:ann open document:plan", f"{data} group:a#member@user:ann folder:all#closed@user:ann")
    assert explanation.sentence == "ann is member of group a, which is viewer of folder all, but ann is closed on it"
    assert facts(explanation) == ["folder:all#closed@user:ann"]
    assert [str(change) for one in explanation.proposals[:2] for change in one.changes] == [
        "add folder:work#viewer@user:ann",  # opens one folder less
        "remove folder:all#closed@user:ann",
    ]
    assert [step.entity.id for step in explanation.tree.walk() if step.name == "parent.open"] == ["work", "all"]


def test_a_denial_tree_is_pruned_unless_all_paths_are_requested():
    assert len(list(explained("user:zoe view document:plan").tree.walk())) == 5
    assert len(list(explained("user:zoe view document:plan", paths=Paths.ALL).tree.walk())) > 10


@pytest.mark.slow
def test_a_long_path_is_shortened_in_the_sentence():
    folders = "\n".join(f"folder:{number}#parent@folder:{number + 1}" for number in range(300))
    explanation = explained("user:ann view folder:0", f"{folders}\nfolder:300#viewer@user:ann", depth=1000)
    assert explanation.sentence == (
        "ann is viewer of folder 300, which is parent of folder 299, which is parent of folder 298,"
        " which is parent of folder 297, … which is parent of folder 0"
    )
    assert len(explanation.witness) == 301


def test_a_step_undecided_on_one_path_can_be_resolved_by_another():
    data = "document:plan#parent@folder:work folder:work#owner@user:ann folder:work#viewer@group:a#member"
    explanation = explained("user:ann change document:plan", f"{data} folder:work#parent@folder:all")
    assert explanation.sentence == "ann is owner of folder work, which is parent of document plan"


WARDS = """
entity user {}
entity team {
  relation lead @user
  relation members @user
  permission staff = lead or members
}
entity ward {
  relation team @team
  relation doctor @user @team#lead
  relation nurse @user @team#members
  relation away @user
  attribute open boolean
  attribute hours integer
  permission care = (doctor or nurse) not away
  permission visit = open and care
  permission lead = nurse and team.lead
  permission treat = doctor and open and rested(hours)
}
entity patient {
  relation ward @ward
  permission care = ward.care
  permission see = ward.doctor
}
rule rested(hours integer) {
  hours > 8
}
"""


SENTENCES = """
user:ann care ward:1
  team:a#lead@user:ann ward:1#doctor@team:a#lead
  ann is lead of team a, whose leads are doctors of ward 1
user:ann care ward:1
  team:a#members@user:ann ward:1#nurse@team:a#members
  ann is among the members of team a, whose members are nurses of ward 1
user:7 care patient:9
  ward:1#doctor@user:7 patient:9#ward@ward:1
  user 7 is doctor of ward 1, which is ward of patient 9
ward:1#care care patient:9
  patient:9#ward@ward:1
  ward 1 is ward of patient 9
team:a#lead care ward:1
  ward:1#doctor@team:a#lead
  team a#lead is doctor of ward 1
ward:1#doctor care ward:1
  ward:1#doctor@user:ann
  whoever has doctor on ward 1 has care on it
user:ann care ward:1
  ward:1#doctor@user:ann ward:1#away@user:ann
  ann is doctor of ward 1, but is away on it
user:ann doctor ward:1
  ward:1#nurse@user:ann
  ann is not doctor of ward 1
user:ann open ward:1
  ward:1#nurse@user:ann
  open is not set for ward 1
user:ann lead ward:1
  ward:1#nurse@user:ann
  ann is nurse of ward 1, but it has no team
user:ann lead ward:1
  ward:1#nurse@user:ann ward:1#team@team:a
  ann is nurse of ward 1, but is not lead of team a
user:ann lead ward:1
  ward:1#nurse@user:ann ward:1#team@team:a ward:1#team@team:b
  ann is nurse of ward 1, but is not lead of team a, nor lead of team b
user:ann visit ward:1
  ward:1#nurse@user:ann
  ann is nurse of ward 1, but open is not set for it
user:ann care ward:1
  ward:1#nurse@team:a#members
  ann is not doctor or nurse of ward 1, nor among the members of team a
user:ann care ward:1
  ward:1#away@user:ann
  ann is away on ward 1 and is not doctor or nurse of it
user:ann care patient:9
  ward:1#doctor@user:ann
  patient 9 has no ward
user:ann see patient:9
  patient:9#ward@ward:1
  ann is not doctor of ward 1
patient:1 see patient:9
  patient:9#ward@ward:1
  no patient can have see on patient 9
user:ann treat ward:1
  ward:1#nurse@user:ann
  ann is not doctor of ward 1, rested(hours) does not hold, and open is not set for ward 1
user:ann treat ward:11
  ward:11#doctor@user:ann
  ann is doctor of ward 11 and rested holds for it, but open is not set for it
""".strip().split("\n")


@pytest.mark.parametrize(("question", "data", "sentence"), [*zip(*[map(str.strip, SENTENCES)] * 3, strict=True)])
def test_sentences_match_the_stored_data(question, data, sentence):
    attributes = ["ward:11$hours|integer:9"]
    assert explained(question, data, attributes=attributes, schema=WARDS).sentence == sentence


def test_a_contextual_tuple_may_use_a_permission_as_userset():
    context = Context(tuples=[RelationTuple.parse("ward:1#nurse@team:a#staff")])
    schema = WARDS.replace("@team#members", "@team#staff")
    explanation = explained("user:ann care ward:1", "team:a#lead@user:ann", context=context, schema=schema)
    assert explanation.sentence == "ann is lead of team a, and whoever has staff on it is nurse of ward 1"


def test_all_reasons_of_an_intersection_are_listed():
    attributes = ["ward:1$open|boolean:true", "ward:1$hours|integer:9"]
    explanation = explained("user:ann treat ward:1", "ward:1#doctor@user:ann", attributes=attributes, schema=WARDS)
    assert explanation.sentence == "ann is doctor of ward 1, open is set for it, and rested holds for it"


def test_unneeded_steps_are_not_shown_as_undecided():
    schema = WARDS.replace("permission lead", "permission calm = nurse not (away not team.staff)\n  permission lead")
    explanation = explained("user:ann calm ward:1", "ward:1#nurse@user:ann ward:1#team@team:a", schema=schema)
    assert [step.name for step in explanation.tree.walk()] == ["calm", "nurse", "away"]


def test_contextual_data_is_named_as_the_obstacle():
    context = Context(tuples=[RelationTuple.parse("ward:1#away@user:ann")])
    explanation = explained("user:ann care ward:1", "ward:1#doctor@user:ann", context=context, schema=WARDS)
    assert explanation.sentence == "ann is doctor of ward 1, but is away on it"
    assert explanation.obstacle == "nothing short of a request without ward:1#away@user:ann"


def test_a_mistyped_subject_type_is_named():
    sentence = "public is not set for document plan, and the schema has no entity type 'usr'"
    assert explained("usr:ann view document:plan").sentence == sentence


def test_ids_cannot_inject_terminal_escapes():
    asked = Question(EntityRef("document", "plan"), "view", SubjectRef("user", "\x1b[2J"))
    row = RelationTuple("document", "plan", "owner", "user", "\x1b[2J", "")
    tree = Step(
        asked.entity, "owner", Verdict.ALLOWED, evidence=[Evidence(row, since=datetime(2026, 12, 1, tzinfo=UTC))]
    )
    text = text_of(Explanation(asked, Verdict.ALLOWED, "\x1b[2J is owner", [], tree))
    assert "\x1b" not in text
    assert text.splitlines()[1] == "  ✓ owner   document:plan#owner@user:\\x1b[2J   since 1 Dec 2026"


def test_recent_facts_have_the_time_of_day_and_old_ones_the_day():
    at = datetime(2026, 12, 2, 9, 30, 5, tzinfo=UTC)
    fact = RelationTuple.parse("document:plan#owner@user:ann")
    for since, told in (
        (datetime(2026, 12, 2, 9, 5, tzinfo=UTC), "since 2 Dec 2026 09:05 UTC"),
        (datetime(2026, 11, 2, 9, 5, tzinfo=UTC), "since 2 Nov 2026"),
    ):
        tree = Step(EntityRef("document", "plan"), "owner", Verdict.ALLOWED, evidence=[Evidence(fact, since=since)])
        asked = Question(EntityRef("document", "plan"), "owner", SubjectRef("user", "ann"))
        lines = text_of(Explanation(asked, Verdict.ALLOWED, "", [], tree, at=at, schema_version="v1")).splitlines()
        assert lines[1].endswith(told)
        assert lines[2] == "As of 2 Dec 2026 09:30:05 UTC, schema v1; the check took 0.0 ms"


@pytest.mark.parametrize("name", ["nothing", "user"])
def test_an_unknown_permission_is_an_error(name):
    with pytest.raises(Exception, match=name):
        explained(f"user:ann {name} document:plan")


def test_a_cycle_through_an_exclusion_gives_no_proposal_that_does_not_help():
    schema = """
    entity user {}
    entity group { relation owner @user @doc#view }
    entity doc {
      relation owner @user @group#owner @doc#member
      relation member @user @group#owner
      permission view = owner or (member not member)
    }"""
    data = """
    doc:a#owner@doc:b#member doc:a#member@group:b#owner doc:b#member@group:a#owner doc:b#owner@group:a#owner
    group:a#owner@doc:a#view group:b#owner@doc:b#view group:b#owner@user:ben
    """
    proposals = explained("user:ben view doc:b", data, schema=schema).proposals
    assert proposals
    for proposal in proposals:
        rows = {*data.split()} ^ {str(change.fact) for change in proposal.changes}
        assert explained("user:ben view doc:b", " ".join(sorted(rows)), schema=schema).verdict is Verdict.ALLOWED


def test_text_names_the_bundle_of_a_change():
    row, time = RelationTuple.parse("document:plan#owner@user:zoe"), datetime(2027, 5, 3, tzinfo=UTC)
    event = Event(EventKind.REVOKED, row, time, Author("hr-sync", "r-1", "left", "offboard"))
    text = text_of(replace(explained("user:zoe own document:plan"), events=[event]))
    assert f" Revoked: {row} on 3 May 2027 00:00 UTC by hr-sync through the bundle offboard: left\n" in text
