"""``@user.name`` tests the subject's own entity: its syntax, its cost, and what is cached and explained."""

import pytest

from ringward.api.convert_schema import schema_to_proto
from ringward.engine.check.check import CheckRun
from ringward.engine.decisions import ALLOWED, DENIED
from ringward.engine.plan import Plan
from ringward.explain.explain import explain
from ringward.explain.explanation import ExplainRequest
from ringward.explain.text import effect_lines
from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Context, Question
from ringward.model.errors import InvalidSchema
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.schema.warnings import schema_warnings
from ringward.tools.client.schema_text import print_definition
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {
  attribute email string
  attribute suspended boolean
  attribute admin boolean
  permission is_owner = owns(email)
}
entity team { relation member @user }
entity doc {
  relation editor @user @team @team#member
  permission view = editor not @user.suspended
  permission edit = editor and @user.is_owner
  permission audit = @user.admin
  permission purge = @user.admin
}
rule owns(email string) { context.data.owner == email }
"""
TUPLES = [f"doc:1#editor@{subject}" for subject in ("team:ann", "team:ann#member", "user:ann", "user:ben")]
ATTRIBUTES = ["user:ann$suspended|boolean:true", "user:ann$email|string:a@example.com", "user:cy$admin|boolean:true"]


def arguments(question, *, schema=SCHEMA, tuples=TUPLES, owner="a@example.com"):
    row = RelationTuple.parse(question)
    request = CheckRequest(
        "t1", (Question(row.entity, row.relation, row.subject),), 20, context=Context(data={"owner": owner})
    )
    reader = MemoryReader(map(RelationTuple.parse, tuples), map(Attribute.parse, ATTRIBUTES))
    return reader, Plan(compile_schema(schema)), Snapshot.at_commit(1), request


async def decided(question, **options):
    run = CheckRun(*arguments(question, **options), wants_reasons=True)
    (decision,) = run.start() or await run.finish()
    return decision


async def explained(question, **options):
    *source, request = arguments(question, **options)
    return await explain(*source, ExplainRequest(request))


@pytest.mark.parametrize(
    ("question", "outcome"),
    [
        ("doc:1#view@user:ann", DENIED),
        ("doc:1#view@user:ben", ALLOWED),
        ("doc:1#view@team:ann", ALLOWED),
        ("doc:1#view@team:ann#member", ALLOWED),
        ("doc:1#edit@user:ann", ALLOWED),
        ("doc:1#edit@user:ben", DENIED),
        ("doc:unknown#audit@user:cy", ALLOWED),
        ("doc:1#audit@user:ann", DENIED),
        ("doc:1#audit@team:cy", DENIED),
    ],
)
async def test_only_the_subject_itself_is_tested(question, outcome):
    assert (await decided(question)).outcome == outcome


async def test_a_check_depends_on_the_subject_and_on_no_other_editor():
    editors = [*TUPLES[2:], *(f"doc:1#editor@user:{number}" for number in range(1000))]
    decision = await decided("doc:1#edit@user:ann", tuples=editors)
    assert set(decision.entities) == {"doc:1", "user:ann"}
    assert set(decision.reason) == {"doc:1#editor@user:ann", ATTRIBUTES[1]}


def test_the_cache_key_has_the_data_that_the_subjects_rules_read():
    def digests(question):
        found = (arguments(question, owner=owner) for owner in "ab")
        return {plan.context_digest(request) for _, plan, _, request in found}

    assert (len(digests("doc:1#edit@user:ann")), len(digests("doc:1#view@user:ann"))) == (2, 1)


async def test_explanations_name_the_subjects_attributes():
    assert (await explained("doc:1#view@user:ann")).sentence == (
        "ann is editor of doc 1, but suspended is set for user ann"
    )
    denial = await explained("doc:1#audit@user:ben")
    assert denial.sentence == "admin is not set for user ben"
    (proposal,) = denial.proposals
    assert [str(change) for change in proposal.changes] == ["add user:ben$admin|boolean:true"]
    assert not proposal.is_broad
    assert effect_lines(proposal, denial.question.subject) == [
        "user:ben also gains purge on doc:1",
        "and possibly more: not everything that depends on it was examined",
    ]


async def test_a_denial_does_not_call_a_relation_missing_that_the_plan_left_unread():
    schema = """
    entity user {}
    entity team { attribute flag boolean }
    entity doc {
      relation owner @user
      relation member @user
      relation parent @doc
      permission edit = (@team.flag not owner) or member
      permission admin = edit and parent.owner
    }"""
    tuples = ["doc:1#owner@user:ann", "doc:1#parent@doc:1"]
    assert "not owner" not in (await explained("doc:1#admin@user:ann", schema=schema, tuples=tuples)).sentence


def test_the_stored_text_and_the_definition_keep_the_arrow():
    schema = compile_schema(SCHEMA)
    for text in (schema.text, print_definition(schema_to_proto(schema))):
        assert compile_schema(text).entities["doc"].permissions == schema.entities["doc"].permissions
    assert list(schema_warnings(schema)) == []


@pytest.mark.parametrize(
    ("expression", "hint"),
    [
        ("@usr.admin", "'usr' is no entity type; did you mean 'user'"),
        ("@user.is_ownr", "did you mean 'is_owner'"),
        ("@user.email", "only a boolean attribute stands alone"),
        ("@user", "its type and one member"),
        ("@user.team.member", "its type and one member"),
    ],
)
def test_a_faulty_arrow_gets_a_hint(expression, hint):
    with pytest.raises(InvalidSchema) as refused:
        compile_schema(SCHEMA.replace("@user.admin", expression))
    assert hint in refused.value.hint
