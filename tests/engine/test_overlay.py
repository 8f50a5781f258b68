"""Rule evaluation within a request is memoized, is bounded, and yields to other requests."""

from __future__ import annotations

import asyncio

import pytest

from ringward.engine import overlay
from ringward.engine.check.check import check
from ringward.engine.plan import Plan
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.check import CheckRequest, Context, Question, Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.schema.rules.rules import Rule
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {}
entity doc {
  attribute level integer
  permission view = listed(level)
}
rule listed(level integer) { level in context.data.levels }
"""
DOCS = 150
LEVELS = 9_000


def request() -> CheckRequest:
    """As many questions as one request may have, each of which needs a rule over a long list."""
    questions = tuple(Question(EntityRef("doc", str(n)), "view", SubjectRef("user", "ann")) for n in range(DOCS))
    data = {"levels": [float(level) for level in range(0, 2 * LEVELS, 2)]}
    return CheckRequest("t1", questions, 20, context=Context((), (), data))


def reader() -> MemoryReader:
    return MemoryReader([], [Attribute("doc", str(n), "level", _level(n)) for n in range(DOCS)])


def _level(n: int) -> AttributeValue:
    return AttributeValue(AttributeKind.INTEGER, n)


@pytest.mark.slow
async def test_rule_evaluation_yields_to_other_tasks() -> None:
    asking = asyncio.create_task(check(reader(), Plan(compile_schema(SCHEMA)), Snapshot.at_commit(1), request()))
    turns = 0
    while not asking.done():
        await asyncio.sleep(0)
        turns += 1
    assert [answer.outcome is Verdict.ALLOWED for answer in await asking] == [n % 2 == 0 for n in range(DOCS)]
    assert turns > 5


async def test_equal_calls_are_evaluated_once(monkeypatch: pytest.MonkeyPatch) -> None:
    evaluated = []
    evaluate = Rule.evaluate

    def counted(rule: Rule, *arguments: dict[str, object]) -> bool:
        evaluated.append(rule.name)
        return evaluate(rule, *arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(Rule, "evaluate", counted)
    same = MemoryReader([], [Attribute("doc", str(n), "level", _level(n % 3)) for n in range(DOCS)])
    answers = await check(same, Plan(compile_schema(SCHEMA)), Snapshot.at_commit(1), request())
    assert [answer.outcome is Verdict.ALLOWED for answer in answers] == [n % 3 != 1 for n in range(DOCS)]
    assert len(evaluated) == 3


async def test_the_rules_of_a_request_are_bounded_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(overlay, "MAX_S", 0.0)
    answers = await check(reader(), Plan(compile_schema(SCHEMA)), Snapshot.at_commit(1), request())
    assert answers[0].outcome is Verdict.ALLOWED
    assert all(isinstance(answer.outcome, LimitExceeded) for answer in answers[1:])
    assert "the rules of this request take more than" in str(answers[-1].outcome)
