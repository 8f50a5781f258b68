"""What is decided without a walk is what a walk decides, and what is cached of it holds as long as it says."""

import asyncio
from dataclasses import replace
from functools import lru_cache
from unittest.mock import patch

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from ringward.engine.check import check as checking
from ringward.engine.check.check import check
from ringward.engine.check.direct import DirectChecks
from ringward.engine.dependencies import keys_changed_by
from ringward.engine.plan import Plan
from ringward.model.check import NO_CONTEXT, CheckRequest, Question, Verdict
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.cases import IDS, cases
from tests.support.check_memory import DictMemory, SubjectMemory
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, outcome_of

DEEP = 10_000
DRIVE = """
entity user {}
entity group { relation member @user @group#member }
entity folder {
    relation parent @folder
    relation viewer @user @group#member
    relation banned @user
    permission view = (viewer or parent.view) not banned
}
entity document {
    relation folder @folder
    permission view = folder.view
}
"""


@pytest.fixture(scope="module")
def runner():
    with asyncio.Runner() as runner:
        yield runner


class Awaited(SubjectMemory):
    """Others wait for each sub-check as soon as it is being evaluated, until the evaluation ends."""

    def __init__(self, *args):
        super().__init__(*args)
        self._evaluated = set()

    def find(self, *member):
        found = super().find(*member)
        if found is None:
            self._evaluated.add(member)
        return found

    def awaited(self):
        return tuple(self._evaluated)

    def close(self):
        self._evaluated.clear()


class Memory(DictMemory):
    """Decisions of earlier checks, and the facts of entities whose ids are known."""

    def __init__(self, reader, ids):
        super().__init__()
        self._reader, self._ids = reader, ids

    def for_subject(self, subject):
        return Awaited(self, subject)

    def at_hand(self, read):
        return self._reader.facts(read) if read.entity_id in self._ids else None


@settings(max_examples=200)
@given(case=cases(), ids=st.sets(st.sampled_from(IDS)), depth=st.sampled_from([0, 1, 2, 3, 5, DEEP]))
def test_answers_are_those_of_a_walk_whatever_is_at_hand_and_was_asked_before(runner, case, ids, depth):
    case = replace(case, context=NO_CONTEXT)
    plan, reader = Plan(_compiled(case.schema)), MemoryReader(case.tuples, case.attributes)
    memory = Memory(reader, ids)
    for question in case.questions:
        request = CheckRequest("t1", (question,), depth)
        (walked,) = runner.run(check(reader, plan, Snapshot.at_commit(1), request))
        (answer,) = runner.run(check(reader, plan, Snapshot.at_commit(1), request, cache=memory))
        (unbounded,) = _naive(case, [question])
        assert outcome_of(answer) in (outcome_of(walked), unbounded)
        assert depth < DEEP or outcome_of(answer) == unbounded


@settings(max_examples=100)
@given(case=cases(), data=st.data())
def test_what_is_cached_holds_until_something_it_depends_on_is_changed(runner, case, data):
    case = replace(case, context=NO_CONTEXT)
    plan, reader = Plan(_compiled(case.schema)), MemoryReader(case.tuples, case.attributes)
    memory = Memory(reader, set(IDS))
    for question in case.questions:
        runner.run(check(reader, plan, Snapshot.at_commit(1), CheckRequest("t1", (question,), DEEP), cache=memory))
    assume(memory.kept and case.tuples)
    removed = data.draw(st.sampled_from(case.tuples))
    rest = [row for row in case.tuples if row != removed]
    changed = keys_changed_by([removed])
    for (subject, entity_type, entity_id, name), decision in memory.kept.items():
        question = Question(EntityRef(entity_type, entity_id), name, subject)
        alone = CheckRequest("t1", (question,), decision.levels)
        (walked,) = runner.run(check(reader, plan, Snapshot.at_commit(1), alone))
        assert outcome_of(walked) == decision.outcome  # at the depth that it says is enough
        if changed.isdisjoint(decision.keys):
            assert _naive(replace(case, tuples=rest), [question]) == [decision.outcome]


@settings(max_examples=100)
@given(case=cases(), depth=st.sampled_from([1, 3, DEEP]), keeps_reasons=st.booleans())
def test_entities_with_equal_facts_get_the_decisions_that_each_gets_alone(runner, case, depth, keeps_reasons):
    first = case.questions[0]
    assume(not first.subject.relation and not first.arguments)
    twin = [row._replace(entity_id="twin") for row in case.tuples if row[:2] == first.entity]
    plan, reader = Plan(_compiled(case.schema)), MemoryReader([*case.tuples, *twin], case.attributes)
    ids = list(dict.fromkeys((first.entity.id, "twin", *IDS)))
    questions = [replace(first, entity=first.entity._replace(id=each)) for each in ids]

    def decided(*requests):
        memory = Memory(reader, ids)
        sub_checks = memory.for_subject(first.subject)
        sub_checks.keeps_reasons = keeps_reasons
        for asked in requests:
            direct = DirectChecks(plan, CheckRequest("t1", asked, depth), memory, sub_checks)
            assume(runner.run(direct.answers(None)))
        return memory.kept

    assert decided(questions) == decided(*([question] for question in questions))


async def test_documents_of_one_folder_are_evaluated_once_and_depend_on_their_own_relationships():
    rows = [RelationTuple("document", name, "folder", "folder", "top") for name in "abc"]
    reader = MemoryReader([*rows, RelationTuple.parse("folder:top#viewer@user:ann")])
    memory = Memory(reader, {*"abcd", "top"})
    ann = SubjectRef("user", "ann")
    request = CheckRequest("t1", [Question(EntityRef("document", name), "view", ann) for name in "abcd"], 20)
    with patch.object(DirectChecks, "_derived", autospec=True, side_effect=DirectChecks._derived) as derived:
        answers = await check(reader, Plan(_compiled(DRIVE)), Snapshot.at_commit(1), request, cache=memory)
    assert [answer.outcome for answer in answers] == [*3 * [Verdict.ALLOWED], Verdict.DENIED]
    assert [call.args[1][1] for call in derived.call_args_list] == ["a", "top", "d"]
    changed = keys_changed_by([rows[1]])
    assert [name for name in "abcd" if changed & memory.kept[ann, "document", name, "view"].keys] == ["b"]


async def test_what_is_at_hand_is_not_read(monkeypatch):
    monkeypatch.setattr(checking, "Walk", None)
    rows = ["document:a#folder@folder:low", "folder:low#parent@folder:top", "folder:top#viewer@group:all#member"]
    reader = MemoryReader([RelationTuple.parse(row) for row in (*rows, "group:all#member@user:ann")])
    plan = Plan(_compiled(DRIVE))
    memory = Memory(reader, {"a", "low", "top", "all"})
    for user, verdict in (("ann", Verdict.ALLOWED), ("bob", Verdict.DENIED)):
        question = Question(EntityRef("document", "a"), "view", SubjectRef("user", user))
        request = CheckRequest("t1", (question,), 20)
        (answer,) = await check(reader, plan, Snapshot.at_commit(1), request, cache=memory)
        assert answer.outcome is verdict
    assert reader.batches == []


def _naive(case, questions):
    naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context, None)
    return [naive.outcome(question) for question in questions]


@lru_cache(maxsize=4)
def _compiled(schema):
    return compile_schema(schema)
