"""The comparison of a draft covers the later starts and ends of relationships."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from itertools import product

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ringward.explain.impact import reach
from ringward.explain.impact.comparer import SchemaComparer
from ringward.explain.impact.comparison import AccessComparison
from ringward.model.check import Context, Question
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset
from tests.explain.impact.comparing import KINDS, edits
from tests.explain.impact.previewing import NOW, property_runs, tenant_with
from tests.support.cases import IDS
from tests.support.database_clock import clock_of
from tests.support.naive import NaiveEvaluator

SCHEMA = """
entity user { relation paused @user }
entity group { relation member @user }
entity folder { relation viewer @user @user:* @group#member }
entity doc {
  relation folder @folder
  relation owner @user
  relation editor @user @group#member
  relation banned @user
  relation note @user
  permission view = owner
}
"""
SOON = "2040-01-01T00:00:00Z"
LATER = "2041-01-01T00:00:00Z"
EVE = f"widens: 1 user gains it on 1 doc as of {LATER}, such as eve on doc:1"
PERIODS = st.sampled_from(
    [ALWAYS] * 3 + [Period(*(each and NOW + each for each in pair)) for pair in product((None, -5, 10), (None, 20))]
    + [Period(None, NOW - 5), Period(None, NOW + 10), Period(NOW + 20, NOW + 30)]
)  # fmt: skip


def draft(view):
    return SCHEMA.replace("view = owner", f"view = {view}")


async def compare(tenant, text, **limits):
    request = pb.CompareSchemaRequest(tenant_id="t1", schema=text, **limits)
    responses = [one async for one in SchemaComparer(tenant.storage, tenant.pipeline.invoker).compare(request)]
    return {f"{one.result.entity_type}.{one.result.permission}": one.result for one in responses if one.result.summary}


@pytest.mark.parametrize(
    ("view", "rows"),
    [
        ("owner or editor", [f"doc:1#editor@user:eve from {LATER}"]),
        ("owner or editor", ["doc:1#editor@user:eve", f"doc:1#owner@user:eve until {LATER}"]),
        ("owner or (editor not banned)", ["doc:1#editor@user:eve", f"doc:1#banned@user:eve until {LATER}"]),
        ("owner or (editor not @user.paused)", ["doc:1#editor@user:eve", f"user:eve#paused@user:eve until {LATER}"]),
        ("owner or folder.viewer", ["folder:f#viewer@user:eve", f"doc:1#folder@folder:f from {LATER}"]),
        ("owner or editor", [f"doc:1#editor@group:g#member from {SOON}", f"group:g#member@user:eve from {LATER}"]),
    ],
)
async def test_a_gain_that_waits_for_a_start_or_an_end_is_found(view, rows):
    async with tenant_with(SCHEMA, "doc:2#owner@user:ann", *rows) as tenant:
        impact = (await compare(tenant, draft(view)))["doc.view"]
    assert (impact.may_widen, impact.may_narrow, impact.summary[-1]) == (True, False, EVE)


async def test_a_later_loss_is_no_gain():
    async with tenant_with(SCHEMA, "doc:1#owner@user:eve", f"doc:1#banned@user:eve from {LATER}") as tenant:
        impact = (await compare(tenant, draft("owner not banned")))["doc.view"]
    assert (impact.may_widen, impact.may_narrow, impact.changes[0].as_of.ToJsonString()) == (False, True, LATER)


async def test_a_new_type_gains_what_becomes_public_later():
    folder = "entity folder {\n attribute public boolean\n permission view = public\n"
    stored = draft("folder.view").replace("entity folder {", folder)
    async with tenant_with(stored, "folder:f$public|boolean:true", f"doc:1#folder@folder:f from {LATER}") as tenant:
        impact = (await compare(tenant, stored + "entity guest {}"))["doc.view"]
    assert impact.summary == [f"widens: every guest gains it on 1 doc as of {LATER}, such as doc:1"]


async def test_a_relationship_that_the_draft_revives_is_followed():
    async with tenant_with(SCHEMA, f"doc:1#note@user:eve from {LATER}") as tenant:
        await tenant.store(SCHEMA.replace("  relation note @user\n", ""))
        assert (await compare(tenant, draft("owner or note")))["doc.view"].summary == [EVE]


@pytest.mark.parametrize("is_live", [False, True])
async def test_renamed_relationships_are_followed_under_their_new_names(is_live):
    renamed = SCHEMA.replace("editor @user @group#member", "writer @user @group#member renamed from editor")
    renamed = renamed.replace("member @user", "person @user renamed from member").replace("#member", "#person")
    rows = f"doc:1#editor@group:g#member from {SOON}", f"group:g#member@user:eve from {LATER}"
    async with tenant_with(SCHEMA, *rows) as tenant:
        assert not any(one.may_widen or one.may_narrow for one in (await compare(tenant, renamed)).values())
        if is_live:
            await tenant.store(renamed)
        impact = (await compare(tenant, renamed.replace("view = owner", "view = owner or writer")))["doc.view"]
    assert impact.summary[-1] == EVE


async def test_only_the_times_that_can_matter_are_compared(monkeypatch):
    runs = []
    run = AccessComparison.run
    monkeypatch.setattr(AccessComparison, "run", lambda self: runs.append(self) or run(self))
    notes = [f"doc:1#note@user:u{minute} until 2040-01-01T00:{minute}:00Z" for minute in range(10, 40)]
    async with tenant_with(SCHEMA, *notes, f"doc:1#editor@user:eve from {LATER}") as tenant:
        assert (await compare(tenant, draft("owner or editor")))["doc.view"].summary == [EVE]
    assert len(runs) == 2


async def test_too_many_timed_relationships_leave_a_gain_possible(monkeypatch):
    monkeypatch.setattr(reach, "MAX_REACHED", 1)
    rows = (f"doc:1#banned@user:{name} from {LATER}" for name in ("ann", "bob"))
    async with tenant_with(SCHEMA, *rows) as tenant:
        impact = (await compare(tenant, draft("owner not banned")))["doc.view"]
    assert impact.may_widen
    assert "more than 1 timed relationships" in impact.incomplete


async def test_a_time_limit_after_the_present_leaves_a_gain_possible(monkeypatch):
    async def hang(*_):
        await asyncio.Event().wait()

    monkeypatch.setattr(reach.ReachedPlaces, "find_entities", hang)
    async with tenant_with(SCHEMA, f"doc:1#editor@user:eve from {LATER}") as tenant:
        impact = (await compare(tenant, draft("owner or editor"), time_limit_ms=50))["doc.view"]
    assert (impact.may_widen, bool(impact.incomplete)) == (True, True)


@property_runs(150)
@pytest.mark.slow
def test_the_report_agrees_with_all_checks_at_all_times(databases, engine, examples):
    @settings(max_examples=examples, deadline=None, suppress_health_check=list(HealthCheck))
    @given(edit=edits(), is_loaded=st.booleans(), data=st.data())
    def holds(edit, is_loaded, data):
        case, *texts = edit
        rows = {row: data.draw(PERIODS) for row in case.tuples}
        stored = Changeset(
            [*rows], case.attributes, periods={row: each for row, each in rows.items() if each != ALWAYS}
        )
        with clock_of(engine, databases) as clock:
            report = asyncio.run(_compared(texts, stored, clock, is_loaded=is_loaded))
        both = [compile_schema(text) for text in texts]
        for impact in report.values():
            _assert_agree(impact, both, rows, case.attributes)

    holds()


async def _compared(texts, stored, clock, *, is_loaded):
    clock.set(-10)  # so that some starts and ends are due, and not applied
    async with tenant_with(texts[0], clock=clock) as tenant:
        await tenant.storage.apply("t1", AtomicChange(writes=[stored]))
        clock.set(0)
        if is_loaded:
            await tenant.pipeline.load()
        return await compare(tenant, texts[1], examples=100)


def _assert_agree(impact, both, rows, attributes):
    """Each user's gain or loss is reported by the time at which it begins, and each example is real."""
    assert not impact.incomplete
    for time in (NOW, NOW + 10, NOW + 20, NOW + 30):
        holding = [row for row, period in rows.items() if period.holds_at(time)]
        evaluators = [NaiveEvaluator(one, holding, attributes, Context()) for one in both]
        real = defaultdict(set)
        for entity, subject in product(IDS, IDS):
            question = Question(EntityRef(impact.entity_type, entity), impact.permission, SubjectRef("user", subject))
            real[KINDS.get(tuple(one.outcome(question) for one in evaluators))].add((entity, subject))
        for kind in (pb.ACCESS_CHANGE_KIND_GAIN, pb.ACCESS_CHANGE_KIND_LOSS):
            found = [one for one in impact.changes if one.kind == kind and one.subject_type in ("user", "")]
            earlier = [one for one in found if one.as_of.seconds <= time]
            named = {example.subject_id for one in earlier for example in one.examples}
            assert any(one.everyone for one in earlier) or {subject for _, subject in real[kind]} <= named
            own = [one for one in found if (one.as_of.seconds or NOW) == time and one.subject_type]
            examples = {(each.entity_id, each.subject_id) for one in own for each in one.examples}
            assert examples & {*product(IDS, IDS)} <= real[kind]
        assert impact.may_widen or not real[pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN]
        assert impact.may_narrow or not real[pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS]
