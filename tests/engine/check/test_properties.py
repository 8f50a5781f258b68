"""The engine agrees with the naive evaluator over random schemas, data, context and questions."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache, partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import ringward.engine.check.check
import ringward.engine.check.walk
import ringward.engine.plan
import ringward.engine.planner
import ringward.engine.unions
from ringward.engine.check.check import answer_of, check
from ringward.engine.check.reads import FactBatcher, Tally
from ringward.engine.check.walk import walk_question
from ringward.engine.decisions import ALLOWED, FAILED, Outcome
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from tests.support.cases import IDS, TYPES, Case, cases
from tests.support.check_memory import DictMemory
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, outcome_of
from tests.support.width import assert_same_results, is_wide

__all__ = ("is_wide",)

DEEP = 10_000


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as runner:
        yield runner


@pytest.mark.slow
@settings(max_examples=500, deadline=None)
@given(case=cases())
def test_the_engine_agrees_with_the_naive_evaluator(runner: asyncio.Runner, case: Case) -> None:
    for question in case.questions:
        alone = replace(case, questions=(question,))
        assert runner.run(_outcomes(alone, DEEP)) == _naive(alone, depth=None)


@pytest.mark.slow
@settings(max_examples=100, deadline=None)
@given(case=cases(), typo=st.sampled_from([{"type": "usr", "relation": ""}, {"relation": "membr"}]))
def test_a_subject_outside_the_schema_is_never_allowed(runner: asyncio.Runner, case: Case, typo) -> None:
    misspelt = tuple(replace(question, subject=question.subject._replace(**typo)) for question in case.questions)
    case = replace(case, questions=misspelt)
    outcomes = runner.run(_outcomes(case, DEEP))
    assert outcomes == _naive(case, depth=None)
    assert ALLOWED not in outcomes


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(case=cases(), depth=st.integers(0, 8))
def test_a_bound_on_depth_turns_answers_into_errors_but_never_into_other_answers(
    runner: asyncio.Runner, case: Case, depth: int
) -> None:
    for question in case.questions:
        alone = replace(case, questions=(question,))
        (outcome,) = runner.run(_outcomes(alone, depth))
        (within,), (unbounded,) = _naive(alone, depth=depth), _naive(alone, depth=None)
        assert outcome in (FAILED, unbounded)
        assert within in (FAILED, outcome)


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(case=cases())
def test_questions_asked_together_are_answered_as_if_asked_alone(runner: asyncio.Runner, case: Case) -> None:
    assert runner.run(_outcomes(case, DEEP)) == _naive(case, depth=None)


@settings(max_examples=300, deadline=None)
@given(case=cases())
@pytest.mark.extended
def test_questions_of_one_sort_are_answered_as_if_asked_alone(runner: asyncio.Runner, case: Case) -> None:
    entities = [EntityRef(kind, entity_id) for kind in TYPES for entity_id in (*IDS, "unheard-of")]
    questions = tuple(replace(question, entity=entity) for question in case.questions for entity in entities)
    together = replace(case, questions=questions)
    answers = runner.run(_answers(together, DEEP))
    assert [outcome_of(answer) for answer in answers] == _naive(together, depth=None)


@settings(max_examples=100, deadline=None)
@given(case=cases())
def test_long_schema_planning_agrees_with_the_naive_evaluator(runner: asyncio.Runner, case: Case) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ringward.engine.planner, "_MAX_LEAVES", 1)
        patch.setattr(ringward.engine.plan, "_MAX_PREDICATES_AT_ONCE", 0)
        patch.setattr(ringward.engine.unions, "_MAX_INLINED", 1)
        assert runner.run(_outcomes(case, DEEP)) == _naive(case, depth=None)


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(case=cases())
def test_the_reported_failure_does_not_depend_on_read_batching(runner: asyncio.Runner, case: Case) -> None:
    in_big_batches = runner.run(_answers(case, DEEP))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ringward.engine.check.walk, "NODES_PER_BATCH", 1)
        one_by_one = runner.run(_answers(case, DEEP))
    assert [str(answer.outcome) for answer in one_by_one] == [str(answer.outcome) for answer in in_big_batches]


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(case=cases(), missing=st.just(()) | st.sets(st.sampled_from(TYPES)))
def test_search_and_walk_agree_at_every_depth_whatever_is_in_memory(
    runner: asyncio.Runner, case: Case, missing
) -> None:
    plan = Plan(_compiled(case.schema))
    memory = DictMemory(case.tuples, case.attributes, is_packed=len(case.tuples) % 2 == 1, missing=missing)
    reader, snapshot = MemoryReader(case.tuples, case.attributes), Snapshot.at_commit(1)

    walks = []

    async def compare(depth: int) -> None:
        request = CheckRequest("t1", case.questions, depth, context=case.context)
        facts = FactBatcher(partial(reader.read, "t1", snapshot), plan, overlay_of(case.context, plan.schema), Tally())
        walked = [answer_of(await walk_question(facts, question, depth)) for question in case.questions]
        searched = await check(reader, plan, snapshot, request, memory=memory)
        walks.append(walked)
        assert_same_results(searched, walked, walks[0])

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ringward.engine.check.check, "MIN_CACHED_COST", 0)
        for depth in (DEEP, *range(7)):
            runner.run(compare(depth))


async def _outcomes(case: Case, depth: int) -> list[Outcome]:
    return [outcome_of(answer) for answer in await _answers(case, depth)]


async def _answers(case: Case, depth: int) -> tuple[CheckAnswer, ...]:
    plan = Plan(_compiled(case.schema))
    reader = MemoryReader(case.tuples, case.attributes)
    request = CheckRequest("t1", case.questions, depth, context=case.context)
    return await check(reader, plan, Snapshot.at_commit(1), request)


def _naive(case: Case, depth: int | None) -> list[Outcome]:
    naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context, depth)
    return [naive.outcome(question) for question in case.questions]


@lru_cache(maxsize=4)
def _compiled(schema: str) -> CompiledSchema:
    return compile_schema(schema)
