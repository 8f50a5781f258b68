"""A draft that starts, keeps or ends a rename is compared and replayed as the node would answer once it is stored."""

import asyncio
import re
from collections import defaultdict
from contextlib import asynccontextmanager
from functools import partial
from itertools import product
from random import Random

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.explain.impact.comparer import SchemaComparer
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.explain.replay.replayer import RecordedCheck, Replayer
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, Question, Verdict
from ringward.model.current_call import current_call
from ringward.model.errors import AuthzError, FailedPrecondition, InvalidRequest, NotFound
from ringward.model.periods import Period
from ringward.model.renames.log import NO_RENAMES
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiled import RelationTarget
from ringward.schema.compiler import compile_schema
from ringward.storage import reads
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.explain.impact.comparing import KINDS, SUBJECTS, assert_counts
from tests.support.cases import ATTRIBUTES, RELATIONS, cases, fitting_tuples
from tests.support.listings import listed
from tests.support.pipeline import Pipeline, question, write
from tests.support.renamed_schemas import BOTH, LIVE, NEITHER, NEW, OLD
from tests.support.writes import write_to

ROWS = (
    "team:a#member@user:ann", "team:b#member@user:bob", "doc:1#viewer@team:a#member", "doc:1#viewer@user:eve",
    "doc:1#blocked@user:eve", "doc:2#blocked@team:a#member", "doc:2$public|boolean:true",
)  # fmt: skip
RULED = OLD.replace(
    "  permission view", "  attribute level integer\n  permission read = cleared(level)\n  permission view"
)
RULED += "rule cleared(level integer) { double(level) <= context.data.clearance }\n"
RULED_LIVE = RULED.replace("level", "rank").replace(
    "attribute rank integer", "attribute rank integer renamed from level"
)


class Tenant:
    """The tenant t1 on a node of its own."""

    def __init__(self, storage):
        self.storage = storage
        self.pipeline = Pipeline(storage)
        self.pipeline.store.schemas.read_page = storage.schemas.read_page  # for contextual rows that do not fit

    async def store(self, *texts):
        for text in texts:
            await self.storage.schemas.write("t1", text, names=compile_schema(text))

    async def compare(self, draft):
        request = pb.CompareSchemaRequest(tenant_id="t1", schema=draft)
        responses = [one async for one in SchemaComparer(self.storage, self.pipeline.invoker).compare(request)]
        results = (one.result for one in responses if one.HasField("result"))
        return {f"{one.entity_type}.{one.permission}": one for one in results}

    async def changes(self, draft):
        return {name: [*one.summary] for name, one in (await self.compare(draft)).items() if one.affected}

    async def replay(self, checks, draft=""):
        return await Replayer(self.pipeline.invoker, mark=self.storage.mark).replay("t1", draft, checks, explains=True)


@asynccontextmanager
async def tenant_with(first, *later, rows=ROWS):
    storage = await SqliteStorage.open(None)
    try:
        tenant = Tenant(storage)
        await tenant.store(first)
        if rows:
            await write(storage, *rows)
        await tenant.store(*later)
        yield tenant
    finally:
        await storage.close()


def recorded(text, token="", context=NO_CONTEXT):
    return RecordedCheck(question(text), 20, token, "", context, None)


def answers(replayed):
    return [
        (type(one.outcome) if isinstance(one.outcome, Exception) else one.outcome, one.sentence) for one in replayed
    ]


STEPS = {
    "starts": ([OLD], LIVE),
    "keeps": ([OLD, LIVE], LIVE),
    "finishes": ([OLD, LIVE], NEW),
    "goes back": ([OLD, LIVE], OLD),
    "has the clause again": ([OLD, LIVE, NEW], LIVE),
    "starts again": ([OLD, LIVE, OLD], LIVE),
    "renames back": (
        [OLD, LIVE, NEW],
        NEW.replace("banned", "blocked").replace("people\n  attr", "people renamed from banned\n  attr"),
    ),
    "renames a rule's argument": ([RULED], RULED_LIVE),
    "goes back to a rule's argument": ([RULED, RULED_LIVE], RULED),
}


@pytest.mark.parametrize(("history", "draft"), STEPS.values(), ids=STEPS)
async def test_a_draft_that_only_renames_affects_nothing(history, draft):
    async with tenant_with(*history) as tenant:
        assert await tenant.changes(draft) == {}


async def test_a_draft_that_declares_both_names_changes_only_the_usersets_that_it_no_longer_admits():
    check = recorded("doc:2#view@team:a#member")
    async with tenant_with(OLD, LIVE) as tenant:
        results = await tenant.compare(BOTH)
        (before,) = await tenant.replay([check])
        await tenant.store(BOTH)
        (after,) = await tenant.replay([check])
    assert all("#" in change.subject_type for one in results.values() for change in one.changes)
    assert [name for name, one in results.items() if one.may_widen] == ["doc.view"]
    assert results["doc.view"].summary[0] == "widens: 1 team#member userset gains it on 1 doc, such as a on doc:2"
    assert (before.outcome, after.outcome) == (Verdict.DENIED, Verdict.ALLOWED)


async def test_another_change_is_shown_under_the_new_names():
    async with tenant_with(OLD) as tenant:
        draft = LIVE.replace("banned @user @team#people", "banned @user")
        assert await tenant.changes(draft) == {
            "doc.banned": ["narrows: 1 user loses it on 1 doc, such as ann on doc:2"],
            "doc.view": ["widens: 1 user gains it on 1 doc, such as ann on doc:2"],
        }
        assert [one.subject_type for one in (await tenant.compare(draft))["doc.banned"].changes] == [
            "user",
            "team#people",
        ]


async def test_a_rule_that_changes_with_its_argument_is_evaluated():
    stored, draft = (text.replace("context.data.clearance", "2.0") for text in (RULED, RULED_LIVE))
    async with tenant_with(stored, rows=["doc:1$level|integer:3", "doc:2$level|integer:4"]) as tenant:
        assert await tenant.changes(draft.replace("2.0", "3.0")) == {
            "doc.read": ["widens: every subject gains it on 1 doc, such as doc:1"]
        }


async def test_an_arrow_may_lead_to_a_type_that_renames_and_to_one_that_does_not():
    stored = """entity user {} entity team { relation member @user } entity org { relation member @user
        relation people @user } entity doc { relation parent @team @org permission view = parent.member }"""
    draft = stored.replace("team { relation member @user", "team { relation people @user renamed from member")
    rows = ["doc:1#parent@team:a", "team:a#member@user:ann", "doc:1#parent@org:a", "org:a#people@user:bob"]
    async with tenant_with(stored, rows=rows) as tenant:
        assert await tenant.changes(draft.replace("parent.member", "parent.people")) == {
            "doc.view": ["widens: 1 user gains it on 1 doc, such as bob on doc:1"]
        }


async def test_a_late_clause_changes_what_has_the_same_definition():
    async with tenant_with(OLD, OLD.replace("blocked", "banned")) as tenant:
        assert await tenant.changes(LIVE) == {
            "doc.banned": ["widens: 2 users gain it on 2 docs, such as eve on doc:1"],
            "doc.view": ["narrows: 2 users lose it on 2 docs, such as eve on doc:1"],
        }


async def test_entities_that_differ_only_in_the_rows_of_a_late_clause_are_compared_apart():
    rows = ["doc:1#viewer@user:eve", "doc:2#viewer@user:eve", "doc:2#blocked@user:eve"]
    async with tenant_with(OLD, OLD.replace("blocked", "banned"), rows=rows) as tenant:
        assert (await tenant.changes(LIVE))["doc.view"] == ["narrows: 1 user loses it on 1 doc, such as eve on doc:2"]


async def test_a_new_name_that_a_rule_has_as_a_variable_changes_the_rule():
    stored = RULED.replace("double(level) <= context.data.clearance", "[1].all(rank, rank == level)")
    draft = stored.replace("level", "rank").replace("rank integer\n", "rank integer renamed from level\n")
    async with tenant_with(stored, rows=["doc:1$level|integer:1"]) as tenant:
        assert await tenant.changes(draft) == {
            "doc.read": ["widens: every subject gains it on every doc without stored data"]
        }


async def test_the_new_name_may_replace_a_permission():
    stored = OLD.replace("  permission view", "  permission banned = viewer\n  permission view")
    async with tenant_with(stored) as tenant:
        changes = await tenant.changes(LIVE)
    assert changes == {
        "doc.banned": [
            "widens: 1 user gains it on 1 doc, such as ann on doc:2",
            "narrows: 1 user loses it on 1 doc, such as ann on doc:1",
        ],
        "doc.blocked": ["unchanged for the stored data"],
        "doc.view": ["unchanged for the stored data"],
    }


@pytest.mark.parametrize(("history", "draft"), [*STEPS.values(), ([OLD, LIVE], BOTH)], ids=[*STEPS, "splits"])
@pytest.mark.parametrize("is_loaded", [False, True])
async def test_a_replay_answers_as_the_stored_draft(history, draft, is_loaded):
    subjects = ("user:ann", "user:bob", "user:eve", "team:a#member", "team:a#people")
    contexts = (NO_CONTEXT, Context((RelationTuple.parse("doc:2#blocked@team:b#member"),), (), {"clearance": 1.0}))
    checks = [
        recorded(f"doc:{entity}#{name}@{subject}", context=context)
        for entity, name, subject, context in product("12", ("view", "read", "blocked", "banned"), subjects, contexts)
    ]
    async with tenant_with(*history, rows=[*ROWS, "doc:1$level|integer:3"]) as tenant:
        if is_loaded:
            await tenant.pipeline.load()
        before = await tenant.replay(checks)
        tried = await tenant.replay(checks, draft)
        assert answers(await tenant.replay(checks)) == answers(before)
        await tenant.store(draft)
        assert answers(tried) == answers(await tenant.replay(checks))


async def test_a_draft_that_starts_a_rename_is_replayed_at_the_recorded_moment():
    async with tenant_with(OLD) as tenant:
        token = await write(tenant.storage, "doc:3#viewer@user:eve")
        await write(tenant.storage, deleted=["doc:1#blocked@user:eve"])
        (found,) = await tenant.replay([recorded("doc:1#view@user:eve", token)], LIVE)
    assert (found.outcome, found.is_at_present) == (Verdict.DENIED, False)


async def test_a_moment_before_the_old_name_had_rows_is_not_used():
    draft = OLD.replace("blocked", "barred").replace("member\n  attr", "member renamed from banned\n  attr")
    async with tenant_with(OLD) as tenant:
        token = await write(tenant.storage, "doc:3#viewer@user:eve")
        await tenant.store(draft.replace("from banned", "from blocked").replace("barred", "banned"))
        await tenant.store(OLD.replace("blocked", "banned"))
        (found,) = await tenant.replay([recorded("doc:1#view@user:eve", token)], draft)
    assert (found.outcome, found.is_at_present) == (Verdict.DENIED, True)


async def test_a_check_of_the_name_that_a_draft_drops_fails():
    async with tenant_with(OLD, LIVE) as tenant:
        (found,) = await tenant.replay([recorded("doc:1#blocked@user:eve")], NEW)
    assert isinstance(found.outcome, NotFound)
    assert "use 'banned'" in str(found.outcome)


@pytest.mark.parametrize(
    ("history", "draft", "text"),
    [
        ([OLD, LIVE], NEITHER, "declares neither name"),
        ([OLD, LIVE, NEW], OLD, "would ignore the rows"),
        ([OLD, LIVE], LIVE.replace("banned", "barred").replace("from blocked", "from banned"), "is not finished"),
    ],
)
async def test_a_draft_that_cannot_be_stored_is_refused(history, draft, text):
    async with tenant_with(*history) as tenant:
        with pytest.raises(FailedPrecondition, match=text):
            await tenant.store(draft)
        with pytest.raises(FailedPrecondition, match=text):
            await tenant.compare(draft)
        with pytest.raises(FailedPrecondition, match=text):
            await tenant.replay([recorded("doc:1#view@user:eve")], draft)


@pytest.mark.parametrize("row", ["doc:9#banned@user:ann", "doc:9#viewer@team:a#people", "doc:9$open|boolean:true"])
async def test_a_comparison_refuses_a_new_name_that_has_rows_as_the_store_does(row):
    async with tenant_with(OLD, rows=[row]) as tenant:
        with pytest.raises(FailedPrecondition) as compared:
            await tenant.compare(LIVE)
        with pytest.raises(FailedPrecondition) as stored:
            await tenant.store(LIVE)
    assert str(compared.value) == str(stored.value)


async def test_the_reader_gives_what_the_store_does_after_the_copy():
    wanted = reads.Wanted(("banned", "viewer"), ("banned", "viewer"), ("banned", "viewer"), ("open",))
    asked = [reads.EntityRead("doc", entity, SubjectRef("team", "a", "people"), wanted) for entity in "123"]
    listings = [
        reads.EntitiesHolding("doc", "banned", "team", "people", ["a"]),
        reads.WithAttribute("doc", "open"),
        reads.KnownEntities("doc"),
        reads.SubjectsHeld("doc", "1", "banned", "user", ""),
        reads.KnownSubjects("team", "people"),
        reads.WithSeveral("doc", "banned", "team", "people"),
    ]

    async def everything(reader):
        snapshot = (await tenant.pipeline.resolve()).snapshot
        facts = await reader.read("t1", snapshot, asked)
        ranges = await reader.list_ids("t1", snapshot, listings, beyond="", about=10)
        lists = [{name: [*found] for name, found in each.items()} for one in facts for each in one[1:3]]
        return lists, [({*one.memberships}, {**one.attributes}) for one in facts], [[*one.ids] for one in ranges]

    async with tenant_with(OLD, rows=[*ROWS, "doc:2#blocked@team:b#member", "doc:2#blocked@user:bob"]) as tenant:
        presented = await everything(DraftRenames(compile_schema(LIVE), NO_RENAMES).reader_over(tenant.storage))
        await tenant.store(LIVE)
        assert presented == await everything(tenant.storage)


# The versions that a member goes through; the last is the draft. See ``_in_state`` for the words.
STORIES = (
    "old old old old", "old old old live", "old old live live", "old old live new", "old old live old",
    "old old live split", "old old live aliased", "old live new live", "old live old live", "old live new back",
    "old live new chained", "old old new live", "old old taken live", "old live split split",
)  # fmt: skip
RENAMABLE = (*RELATIONS, "flag", "level")
EDITS = (("", ""), ("level > 1", "level < 1"), (" or ", " and "), (" not ", " or "), (" @group#member", " @doc"))
FAR = 4_000_000_000  # a Unix time
PERIODS = (Period(None, FAR), Period(FAR, None))


def _in_state(text, name, state):
    """The schema with a member in some state of its rename, in all types."""
    new = f"{name}_too"
    declared = {"old": name, "taken": name, "back": name, "chained": f"{name}_again"}.get(state, new)

    def declaration(found):
        line = found[0]
        return line + {
            "live": f" renamed from {name}",
            "back": f" renamed from {new}",
            "chained": f" renamed from {new}",
            "split": "\n" + line.replace(new, name).partition(" renamed from")[0],
            "aliased": f"\n  permission {name} = edit",
            "taken": f"\n  permission {new} = edit",
        }.get(state, "")

    text = re.sub(rf"\b{name}\b", declared, text)
    return re.sub(rf"(?m)^ *(relation|attribute) {declared} .*$", declaration, text)


def _versions(schema, stories, edit):
    # Without its first operand, the rule `within` fails exactly if there is no context data.
    texts = [schema.replace("flag || ", "")] * 4
    texts[-1] = texts[-1].replace(*edit)
    # A split copies the declarations of its member, so it comes after the other members have their names.
    for index in range(len(texts)):
        states = {name: story.split()[index] for name, story in stories.items()}
        for name in sorted(states, key=lambda name, states=states: states[name] == "split"):
            texts[index] = _in_state(texts[index], name, states[name])
    return texts


async def _outcomes(tenant, questions, context=NO_CONTEXT):
    """What the node answers now; an error as its text."""
    try:
        request = CheckRequest("t1", tuple(questions), 100, context=context)
        results = await tenant.pipeline.invoker.check(request, current_call().bound)
    except (InvalidRequest, NotFound) as error:
        return [str(error)] * len(questions)
    return [one.outcome if isinstance(one.outcome, Verdict) else str(one.outcome) for one in results.answers]


def _old_name(stored, kind, name):
    """The name to ask before the draft. A node knows a new name only once a version has its clause."""
    base = name.partition("_")[0]
    names = (name, f"{base}_too", base) if name else ()
    return next((one for one in names if stored.entities[kind].has_member(one)), name)


def _compared_checks(draft, rows):
    """Yield each member and subject type, with the ids of an entity and a subject. The empty id occurs in no row."""
    entities = draft.entities.values()
    targets = {RelationTarget(kind) for kind in draft.entities}.union(
        *(targets for entity in entities for targets in entity.relations.values())
    )
    for (kind, name), target in product(sorted(draft.reach), sorted(targets)):
        ids = {*listed(reads.KnownEntities(kind), *rows), *([] if target.relation else [""])}
        if kind in draft.wildcard_types:
            ids.discard("*")
        for pair in product(sorted(ids), SUBJECTS):
            yield (kind, name), target, pair


def _question(member, target, pair, name_of=lambda _, name: name):
    subject = SubjectRef(target.type, pair[1] or "x", name_of(*target))
    return Question(EntityRef(member[0], pair[0] or "new"), name_of(*member), subject)


def _assert_reports(report, checks, before, after):
    decisions = {Verdict.ALLOWED: ALLOWED, Verdict.DENIED: DENIED}
    changed = defaultdict(lambda: defaultdict(set))
    for (member, target, pair), *outcomes in zip(checks, before, after, strict=True):
        of_target = changed[member, target]
        if kind := KINDS.get(tuple(decisions.get(one, FAILED) for one in outcomes)):
            of_target[kind].add(pair)
    for (member, target), expected in changed.items():
        impact = report.get(".".join(member), pb.PermissionImpact())
        assert not impact.incomplete
        if not impact.affected:
            assert expected.keys() <= {pb.ACCESS_CHANGE_KIND_UNDECIDED}, (member, target)
            continue
        present = [one for one in impact.changes if not one.HasField("as_of")]
        found = {one.kind: one for one in present if one.subject_type == "#".join(filter(None, target))}
        # The types that no relation leads to are reported together.
        found = found or {one.kind: one for one in present if not one.subject_type}
        for kind, pairs in expected.items():
            assert kind in found, (member, target)
            if found[kind].subject_type or not target.relation:
                assert_counts(found[kind], pairs)
        assert all(kind in expected for kind, one in found.items() if one.subject_type), (member, target)


@settings(max_examples=60, deadline=None, phases=[Phase.generate])  # shrinking would take minutes
@given(
    case=cases(),
    stories=st.fixed_dictionaries(dict.fromkeys(RENAMABLE, st.sampled_from(STORIES))),
    edit=st.sampled_from(EDITS),
    seed=st.integers(),
    is_loaded=st.booleans(),
)
def test_both_tools_predict_what_the_node_answers_once_the_draft_is_stored(case, stories, edit, seed, is_loaded):
    random = Random(seed)
    *history, draft = _versions(case.schema, stories, edit)
    stored = compile_schema(history[-1])
    tuples = sorted({*case.tuples, *random.sample(fitting_tuples(compile_schema(case.schema)), 15)})
    periods = {row: random.choice(PERIODS) for row in random.sample(tuples, 4)}
    attributes = tuple({one.key: one for one in (*random.sample(ATTRIBUTES, 5), *case.attributes)}.values())
    present = [row for row in tuples if periods.get(row) != PERIODS[1]]
    compared = [*_compared_checks(compile_schema(draft), (present, attributes))]
    new_names = NameTranslation({(kind, name): f"{name}_too" for kind in stored.entities for name in RENAMABLE})
    context = case.context
    new_rows = (
        tuple(map(new_names.relation_tuple, context.tuples)),
        tuple(map(new_names.attribute, context.attributes)),
    )
    questions = (*case.questions, *(_question(*one) for one in random.sample(compared, 15)))
    contexts = (NO_CONTEXT, context, Context(*new_rows, context.data))
    checks = [RecordedCheck(one, 100, "", "", context, None) for one, context in product(questions, contexts)]

    async def run():
        async with tenant_with(history[0], rows=()) as tenant:
            await write_to(tenant.storage, "t1", [Changeset(tuples, attributes, periods=periods)])
            await tenant.store(*history[1:])
            if is_loaded:
                await tenant.pipeline.load()
            report = await tenant.compare(draft)
            replayed = await tenant.replay(checks, draft)
            before = await _outcomes(tenant, [_question(*one, partial(_old_name, stored)) for one in compared])

            await tenant.store(draft)

            _assert_reports(report, compared, before, await _outcomes(tenant, [_question(*one) for one in compared]))
            assert answers(replayed) == answers(await tenant.replay(checks))
            for check, one in zip(checks, replayed, strict=True):
                (outcome,) = await _outcomes(tenant, [check.question], check.context)
                assert one.outcome is outcome if isinstance(outcome, Verdict) else isinstance(one.outcome, AuthzError)

    asyncio.run(run())


@settings(max_examples=40, deadline=None)
@given(case=cases(), stories=st.dictionaries(st.sampled_from(RENAMABLE), st.sampled_from(STORIES[:5] + STORIES[7:11])))
def test_a_draft_that_only_renames_needs_no_comparison_of_data(case, stories):
    *history, draft = _versions(case.schema, stories, EDITS[0])

    async def run():
        async with tenant_with(*history, rows=()) as tenant:
            assert await tenant.changes(draft) == {}

    asyncio.run(run())
