"""A draft that starts, keeps or ends a rename is compared and replayed as the node would answer once it is stored."""

import asyncio
import re
from contextlib import asynccontextmanager
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.insight.impact.comparer import SchemaComparer
from ringward.insight.replay.draft_rows import CopiedRowsReader, DraftRenames
from ringward.insight.replay.replayer import RecordedCheck, Replayer
from ringward.model.check import NO_CONTEXT, Context, Verdict
from ringward.model.errors import FailedPrecondition, NotFound
from ringward.model.renames.log import NO_RENAMES
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.storage import reads
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.cases import RELATIONS, cases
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


async def test_the_new_name_may_replace_a_permission():
    stored = OLD.replace("  permission view", "  permission banned = viewer\n  permission view")
    async with tenant_with(stored) as tenant:
        changes = await tenant.changes(LIVE)
    assert changes == {
        "doc.banned": [
            "widens: 1 user gains it on 1 doc, such as ann on doc:2",
            "narrows: 1 user loses it on 1 doc, such as ann on doc:1",
        ]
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
    [([OLD, LIVE], NEITHER, "declares neither name"), ([OLD, LIVE, NEW], OLD, "would ignore the rows")],
)
async def test_a_draft_that_cannot_be_stored_is_refused(history, draft, text):
    async with tenant_with(*history) as tenant:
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
        originals = DraftRenames(compile_schema(LIVE), NO_RENAMES).originals
        presented = await everything(CopiedRowsReader(tenant.storage, originals))
        await tenant.store(LIVE)
        assert presented == await everything(tenant.storage)


def _renamed(text, names):
    """The schema with each name replaced in all types, and with the clauses."""
    for name in names:
        text = re.sub(rf"\b{name}\b", f"{name}_too", text)
        text = re.sub(rf"(?m)^(\s*(relation|attribute) {name}_too .*)$", rf"\1 renamed from {name}", text)
    return text


@settings(max_examples=40, deadline=None)
@given(case=cases(), names=st.sets(st.sampled_from([*RELATIONS, "flag", "level"]), min_size=1), data=st.data())
def test_a_rename_adds_nothing_to_another_change(case, names, data):
    old, new = data.draw(st.sampled_from([("level > 1", "level < 1"), (" or ", " and "), (" not ", " or ")]))
    edited = case.schema.replace(old, new)
    draft = _renamed(edited, names)
    checks = [
        RecordedCheck(one, 20, "", "", context, None)
        for one in case.questions
        for context in (NO_CONTEXT, case.context)
    ]

    def counts(results):
        return {
            name.replace("_too", ""): sorted(
                (one.kind, one.subject_type.replace("_too", ""), one.subjects, one.entities) for one in impact.changes
            )
            for name, impact in results.items()
        }

    async def compare():
        async with tenant_with(case.schema, rows=()) as tenant:
            await write_to(tenant.storage, "t1", [Changeset(case.tuples, case.attributes)])
            assert await tenant.changes(_renamed(case.schema, names)) == {}
            assert counts(await tenant.compare(draft)) == counts(await tenant.compare(edited))
            tried = await tenant.replay(checks, draft)
            await tenant.store(draft)
            assert answers(tried) == answers(await tenant.replay(checks))

    asyncio.run(compare())
