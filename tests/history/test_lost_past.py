"""Which questions survive an erasure, decided from the schema and the shapes of the erased rows."""

from collections import Counter
from itertools import product

import pytest

from ringward.engine.decisions import ALLOWED
from ringward.history.lost_past import PermissionScope, RowScope, lost_permissions
from ringward.model.attributes import Attribute
from ringward.model.check import Context, Question
from ringward.model.erasure import ErasedRows, RowShape
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.history.erasable import (
    ATTRIBUTES,
    ERASABLE,
    IDS,
    MEMBERS,
    SUBJECTS,
    TUPLES,
    random_context,
    random_schema,
)
from tests.support.naive import NaiveEvaluator
from tests.support.seeds import seeded

SCHEMA = """
entity user {{
    relation manager @user
    relation friend @user
    attribute suspended boolean
    attribute level integer
    permission junior = low(level)
}}
entity group {{ relation member @user }}
entity doc {{
    relation parent @doc
    relation author @user
    relation viewer @user @group#member @user#friend
    relation reader @user @user:*
    relation blocked @user @group#member
    attribute public boolean
    attribute level integer
    permission open = public not blocked
    permission view = {view}
}}
rule low(level integer) {{ level < 5 }}
"""
ANN = EntityRef("user", "ann")
VIEWER = "doc:1#viewer@user:ann"
BAN = "doc:1#blocked@user:ann"
AUTHOR = "doc:1#author@user:ann"
MANAGER = "user:ann#manager@user:ben"
OTHERS = "may have mattered to other subjects"
GAIN = "could appear as allowed"


def key_of(text):
    return (*text.replace("$", ":").split(":"),) if "$" in text else RelationTuple.parse(text)


def erased_rows(removed, left="", subject=ANN):
    shapes = (frozenset(RowShape.of(key_of(text), subject) for text in texts.split()) for texts in (removed, left))
    return ErasedRows(subject.type, *shapes)


def reason_of(view, erased, scope=PermissionScope("doc", ["view"]), names=NO_TRANSLATION):  # noqa: B008 - frozen
    loss = scope.loss(compile_schema(SCHEMA.format(view=view)), names, erased)
    return loss.reason if loss else ""


@pytest.mark.parametrize(
    ("view", "removed", "left"),
    [
        ("viewer or author or parent.view", f"{VIEWER} {AUTHOR} group:dev#member@user:ann", ""),
        ("(viewer or parent.view) not blocked", f"{VIEWER} {BAN} group:dev#member@user:ann", ""),
        ("public or reader or (viewer not blocked)", f"{VIEWER} {BAN}", ""),
        ("(viewer not blocked) and low(level)", BAN, ""),
        ("viewer and open", BAN, ""),
        ("reader not blocked", "doc:1#reader@user:ann", BAN),
        ("viewer not @user.suspended", f"{VIEWER} user:ann$suspended", ""),
        ("@user.suspended not blocked", f"{BAN} user:ann$suspended", ""),
        ("author.manager", MANAGER, ""),
        ("author.manager", "user:ben#manager@user:ann", ""),
        ("viewer", "doc:1$level", ""),
    ],
)
def test_a_check_is_answered(view, removed, left):
    assert reason_of(view, erased_rows(removed, left)) == ""


@pytest.mark.parametrize(
    ("view", "removed", "left", "reason"),
    [
        ("reader not blocked", BAN, "", GAIN),
        ("(viewer or public) not blocked", BAN, "", GAIN),
        ("low(level) not blocked", BAN, "", GAIN),
        ("parent.open", BAN, "", GAIN),
        ("reader not blocked", "group:dev#member@user:ann", "", GAIN),
        ("viewer not blocked", BAN, "group:dev#member@user:ann", GAIN),
        ("viewer", VIEWER, "doc:2#viewer@user:ann", GAIN),
        ("reader not @user.suspended", "user:ann$suspended", "", GAIN),
        ("@user.junior", "user:ann$level", "", GAIN),
        ("author.manager", AUTHOR, "", OTHERS),
        ("author.manager", MANAGER, AUTHOR, OTHERS),
        ("viewer", "doc:1#viewer@user:ann#friend", "", OTHERS),
        ("viewer and low(level)", "doc:1$level", "", OTHERS),
    ],
)
def test_a_check_is_refused(view, removed, left, reason):
    assert reason in reason_of(view, erased_rows(removed, left))


def test_a_question_about_the_erased_entity_is_refused_if_it_had_rows_for_it():
    erased = erased_rows(f"{MANAGER} user:ann#friend@user:ann")
    assert OTHERS in reason_of("viewer", erased, PermissionScope("user", ["manager"]))
    assert reason_of("viewer", erased, PermissionScope("user", ["friend", "junior"])) == ""
    assert OTHERS in reason_of("viewer", erased, PermissionScope("user", None, with_relations=True))
    assert reason_of("viewer", erased, PermissionScope("user", None)) == ""


def test_an_erased_group_matters_to_its_members():
    erased = erased_rows("doc:1#blocked@group:dev#member", subject=EntityRef("group", "dev"))
    assert reason_of("viewer not blocked", erased) == f"the erased rows of doc#blocked@group#member {OTHERS}"
    assert reason_of("viewer", erased) == ""


@pytest.mark.parametrize(
    ("view", "removed", "row", "reason"),
    [
        ("viewer not blocked", BAN, "doc:1#viewer@user:ben", GAIN),
        ("viewer not blocked", BAN, "doc:1#old_viewer@user:ben", GAIN),
        ("viewer not blocked", BAN, "doc:1#viewer@doc:2#reader", GAIN),
        ("@user.suspended not blocked", BAN, "user:ben$suspended|boolean:true", GAIN),
        ("author.manager", MANAGER, "doc:1#author@user:cyd", OTHERS),
    ],
)
def test_any_id_in_the_context_may_be_the_erased_one(view, removed, row, reason):
    context = Context((), (Attribute.parse(row),)) if "$" in row else Context((RelationTuple.parse(row),))
    names = NameTranslation({("doc", "old_viewer"): "viewer"})
    assert reason_of(view, erased_rows(removed)) == ""
    assert reason in reason_of(view, erased_rows(removed), PermissionScope("doc", ["view"], context), names)


def test_a_rule_is_not_called_with_erased_values():
    scope = PermissionScope("doc", ["low"], arguments=["level"])
    assert reason_of("viewer", erased_rows("doc:1$level"), scope)
    assert not reason_of("viewer", erased_rows(VIEWER), scope)


@pytest.mark.parametrize(
    ("view", "removed", "kind", "is_refused"),
    [
        ("viewer or low(level)", VIEWER, {"lists_entities": True}, True),
        ("viewer or @user.suspended", VIEWER, {"lists_entities": True}, True),
        ("viewer and low(level)", VIEWER, {"lists_entities": True}, False),
        ("viewer or low(level)", "group:dev#member@user:ann", {"lists_entities": True}, False),
        ("public", MANAGER, {"listed_subjects": "user"}, True),
        ("viewer", MANAGER, {"listed_subjects": "user"}, False),
        ("public", VIEWER, {"listed_subjects": "user"}, False),
        ("viewer and open", BAN, {"shows_steps": True}, True),
        ("viewer not blocked", BAN, {"shows_steps": True}, False),
    ],
)
async def test_lookups_and_explanations_need_more_than_checks(view, removed, kind, is_refused):
    erased = erased_rows(removed)
    assert reason_of(view, erased) == ""
    assert bool(reason_of(view, erased, PermissionScope("doc", ["view"], **kind))) is is_refused
    lost = {loss.member: loss async for loss in lost_permissions(compile_schema(SCHEMA.format(view=view)), erased)}
    assert ("doc.view" in lost and lost["doc.view"].checks_remain) is is_refused


@pytest.mark.parametrize(
    ("scope", "member"),
    [
        (RowScope(TupleFilter()), "user#manager@user"),
        (RowScope(TupleFilter(subject_type="user", subject_ids=["ben"])), "user#manager@user"),
        (RowScope(TupleFilter("doc")), None),
        (RowScope(TupleFilter("user", relation="friend")), None),
        (RowScope(TupleFilter("user"), relations=["friend"]), None),
        (RowScope(TupleFilter(subject_type="group")), None),
        (RowScope(AttributeFilter()), "doc$level"),
        (RowScope(AttributeFilter("doc", names=["public"])), None),
        (RowScope(AttributeFilter("user")), None),
    ],
)
def test_a_read_may_lack_only_what_the_erased_subject_had(scope, member):
    erased = erased_rows(f"{VIEWER} {MANAGER} user:ann$level doc:1$level")
    loss = scope.loss(compile_schema(SCHEMA.format(view="viewer")), NO_TRANSLATION, erased)
    assert (loss and loss.member) == member


@pytest.mark.parametrize("count", [300, pytest.param(5_000, marks=pytest.mark.extended)])
def test_answers_agree_with_the_naive_evaluator(count):
    seen = Counter()
    for number in range(count):
        _compare(seeded(f"lost past {number}"), seen)
    assert seen["answered"] > seen["refused"] > 0
    assert seen["the erased subject is denied"]


def _compare(random, seen):
    text = random_schema(random)
    schema = compile_schema(text)
    subject = random.choice(ERASABLE)
    tuples = random.sample(TUPLES, random.randint(5, 25))
    attributes = [*{each.key: each for each in random.sample(ATTRIBUTES, random.randint(0, 6))}.values()]
    own = [row for row in tuples if subject in (row[:2], row[3:5])] + [row for row in attributes if row[:2] == subject]
    left = random.sample(own, min(len(own), random.choice([0, 0, 1, 2])))
    mentions = [row for row in attributes if row.name == "deny" and str(subject) in row.value.value]
    removed = [row for row in (*own, *mentions) if row not in left]
    shapes = (frozenset(RowShape.of(getattr(row, "key", row), subject) for row in rows) for rows in (removed, left))
    erased = ErasedRows(subject.type, *shapes)
    context = random_context(random)
    then = NaiveEvaluator(schema, tuples, attributes, context)
    now = NaiveEvaluator(
        schema, *([row for row in rows if row not in removed] for rows in (tuples, attributes)), context
    )
    for entity_type, name in ((entity_type, name) for entity_type, names in MEMBERS.items() for name in names):
        is_refused = PermissionScope(entity_type, [name], context).loss(schema, NO_TRANSLATION, erased)
        seen["refused" if is_refused else "answered"] += 1
        for entity_id, asker in () if is_refused else product(IDS[entity_type], SUBJECTS):
            question = Question(EntityRef(entity_type, entity_id), name, asker)
            if (outcome := now.outcome(question)) != then.outcome(question):
                assert (asker, outcome != ALLOWED) == ((*subject, ""), True), (question, text, removed, left, context)
                seen["the erased subject is denied"] += 1
