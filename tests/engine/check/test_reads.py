"""Facts that are not in memory are read in batches, once, and within a bound on memory."""

import gc

import pytest

from ringward.engine.check.check import CheckRun, check
from ringward.engine.check.reads import KnownFacts
from ringward.engine.decisions import DENIED
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.check_memory import DictMemory
from tests.support.memory_reader import MemoryReader

SNAPSHOT = Snapshot.at_commit(1)
LEVELS = 20
PLAN = Plan(
    compile_schema("""
    entity user {}
    entity group { relation member @user @group#member }
    entity folder {
      relation parent @folder
      relation viewer @user @group#member
      permission view = viewer or parent.view
    }
    entity doc {
      relation parent @folder
      permission view = parent.view
    }
    """)
)
TREE = [
    *(RelationTuple("folder", str(level), "parent", "folder", str(level + 1)) for level in range(LEVELS)),
    RelationTuple("folder", str(LEVELS), "viewer", "group", "outer", "member"),
    RelationTuple("group", "outer", "member", "group", "inner", "member"),
    RelationTuple("group", "inner", "member", "user", "ann"),
    RelationTuple("group", "inner", "member", "user", "bob"),
    RelationTuple("doc", "a", "parent", "folder", "0"),
    RelationTuple("doc", "b", "parent", "folder", "0"),
]


def request(docs, users):
    questions = (Question(EntityRef("doc", doc), "view", SubjectRef("user", user)) for doc in docs for user in users)
    return CheckRequest("t1", tuple(questions), 100)


async def test_all_questions_share_one_batch_for_each_level():
    reader = MemoryReader(TREE)
    answers = await check(reader, PLAN, SNAPSHOT, request("ab", ["ann", "eve"]))
    assert [answer.outcome for answer in answers] == [Verdict.ALLOWED, Verdict.DENIED] * 2
    assert [len(batch) for batch in reader.batches] == [4] + [2] * (LEVELS + 3)


async def test_records_in_memory_are_not_read():
    reader = MemoryReader(TREE)
    answers = await check(reader, PLAN, SNAPSHOT, request("a", ["ann", "eve"]), memory=DictMemory(TREE))
    assert [answer.outcome for answer in answers] == [Verdict.ALLOWED, Verdict.DENIED]
    assert reader.batches == []


@pytest.mark.parametrize("batches", [0, 1, 3])
async def test_a_failed_read_fails_the_check(batches):
    class FailingReader(MemoryReader):
        async def read(self, *arguments):
            if len(self.batches) == batches:
                raise Unavailable("no facts")
            return await super().read(*arguments)

    with pytest.raises(Unavailable, match="no facts"):
        await check(FailingReader(TREE), PLAN, SNAPSHOT, request("a", ["ann"]))


async def test_the_memory_of_large_walks_does_not_add_up_over_a_bulk_check(monkeypatch):
    monkeypatch.setattr("ringward.engine.check.check.MAX_SEARCH_STEPS", 10)
    monkeypatch.setattr("ringward.engine.check.walk.MAX_NODES", 400)
    rows = [RelationTuple("doc", "a", "parent", "folder", str(number)) for number in range(300)]
    gc.collect()
    before = sum(type(one) is KnownFacts for one in gc.get_objects())
    run = CheckRun(MemoryReader(rows), PLAN, SNAPSHOT, request("a", "0123456789"))
    decisions = run.start() or await run.finish()
    assert [decision.outcome for decision in decisions] == [DENIED] * 10
    assert sum(type(one) is KnownFacts for one in gc.get_objects()) - before <= 800
    assert sum(len(decision.entities) for decision in decisions) <= 800
