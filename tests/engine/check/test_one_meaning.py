"""Search, walk and naive evaluator agree on small graphs that are full of cycles, at every depth and with any cache."""

from functools import partial

import pytest

import ringward.engine.check.check
from ringward.engine.check.check import answer_of, check
from ringward.engine.check.reads import FactBatcher, Tally
from ringward.engine.check.walk import walk_question
from ringward.engine.overlay import Overlay
from ringward.engine.plan import Plan
from ringward.model.check import NO_CONTEXT, CheckRequest, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.check_memory import DictMemory
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, outcome_of
from tests.support.seeds import seeded
from tests.support.width import assert_same_results, is_wide

__all__ = ("is_wide",)

DEEP = 10_000
SNAPSHOT = Snapshot.at_commit(1)
SCHEMA = """
entity user {}
entity f {
  relation up @f
  relation a @user @f#a @f#b @f#p
  relation b @user @user:* @f#a @f#q
  attribute n integer
  permission p = %s
  permission q = %s
  permission s = %s
}
rule failing(n integer) { 1 / n > 0 }
"""
LEAVES = ("a", "b", "a", "b", "p", "q", "s", "up.p", "up.q", "up.s", "up.a", "up.b", "failing(n)")
ROWS = ("up@f:{}", "up@f:{}", "up@f:{}", "a@f:{}#a", "a@f:{}#b", "b@f:{}#a", "a@user:u", "b@user:u")
ROWS += ("a@f:{}#p", "b@f:{}#q", "a@user:*", "b@user:*")
SUBJECTS = ("user:u", "user:u", "user:u", "f:1#a", "f:1#p")


@pytest.mark.parametrize("seed", range(4))
async def test_all_evaluators_agree(seed, monkeypatch, rounds):
    monkeypatch.setattr(ringward.engine.check.check, "MIN_CACHED_COST", 0)
    chance = seeded(seed)
    for _ in rounds(60):
        plan = Plan(compile_schema(SCHEMA % tuple(_rewrite(chance, 2) for _ in range(3))))
        for _ in range(4):
            rows = sorted({_row(chance) for _ in range(chance.randrange(9))})
            await _compare(plan, rows, SubjectRef.parse(chance.choice(SUBJECTS)))


async def _compare(plan, rows, subject):
    reader, memory = MemoryReader(rows), DictMemory(rows)
    facts = FactBatcher(partial(reader.read, "t1", SNAPSHOT), plan, Overlay(NO_CONTEXT, plan.schema), Tally())
    questions = [Question(EntityRef("f", "0"), name, subject) for name in "pqs"]
    unlimited = None
    for depth in (DEEP, 1, 2, 3, 4):
        walked = [answer_of(await walk_question(facts, question, depth)) for question in questions]
        searched = await check(reader, plan, SNAPSHOT, CheckRequest("t1", questions, depth), memory=memory)
        case = (plan.schema.text, rows, subject, depth)
        assert_same_results(searched, walked, unlimited := unlimited or walked)
        if depth == DEEP and len(rows) < 5:  # the naive evaluator takes exponential time
            naive = NaiveEvaluator(plan.schema, rows)
            assert list(map(outcome_of, searched)) == list(map(naive.outcome, questions)), case


def _rewrite(chance, levels):
    if levels == 0 or chance.random() < 0.3:
        return chance.choice(LEAVES)
    operator = chance.choice(("or", "or", "or", "and", "not"))
    return f"({_rewrite(chance, levels - 1)} {operator} {_rewrite(chance, levels - 1)})"


def _row(chance):
    return RelationTuple.parse(f"f:{chance.randrange(3)}#{chance.choice(ROWS).format(chance.randrange(3))}")
