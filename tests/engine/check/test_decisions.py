"""The reason, dependencies and depth of a decision hold, whether the search or the walk made it."""

import asyncio
from dataclasses import replace
from functools import lru_cache, partial
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.engine.check.check import CheckRun
from ringward.engine.check.pruning import Pruner
from ringward.engine.check.reads import FactBatcher, Tally
from ringward.engine.check.reasons import MAX_FACTS
from ringward.engine.check.walk import walk_question
from ringward.engine.decisions import ALLOWED, Decision
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.engine.records import contextual_records
from ringward.model.check import NO_CONTEXT, CheckRequest, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.versions import Versions
from tests.support.cases import IDS, Case, cases
from tests.support.check_memory import DictMemory
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator
from tests.support.width import is_wide

__all__ = ("is_wide",)

SNAPSHOT = Snapshot.at_commit(1)
DEEP = 10_000


@pytest.fixture(scope="module")
def runner():
    with asyncio.Runner() as runner:
        yield runner


@lru_cache(4)
def plan_of(schema):
    return Plan(compile_schema(schema))


async def walked(case, depth=DEEP):
    """Each question with its result."""
    plan, reader = plan_of(case.schema), MemoryReader(case.tuples, case.attributes)
    facts = FactBatcher(partial(reader.read, "t1", SNAPSHOT), plan, overlay_of(case.context, plan.schema), Tally())
    pruner = Pruner(partial(reader.list_ids, "t1", SNAPSHOT), plan, contextual_records(case.context), Tally())
    return [(one, await walk_question(facts, one, depth, pruner=pruner, wants_reason=True)) for one in case.questions]


async def searched(case, unloaded=()):
    """Each question, then each sub-check, with its result. unloaded: ids of entities that have to be read."""
    memory, reader = DictMemory(case.tuples, case.attributes), MemoryReader(case.tuples, case.attributes)
    peek = memory.records()
    memory.records = lambda: lambda entity: None if entity.partition(":")[2] in unloaded else peek(entity)
    request = CheckRequest("t1", case.questions, DEEP, context=case.context)
    run = CheckRun(reader, plan_of(case.schema), SNAPSHOT, request, memory, wants_reasons=True)
    with patch("ringward.engine.check.check.MIN_CACHED_COST", 0):
        results = run.start() or await run.finish()
    kept = {key: decision for key, decision in memory.kept.items() if key[2]}  # without the lookups of holders
    sub_checks = [Question(EntityRef.parse(entity), name, subject) for subject, entity, name in kept]
    return list(zip((*case.questions, *sub_checks), (*results, *kept.values()), strict=True))


async def decisions(case, unloaded=()):
    return [pair for pair in (*await searched(case, unloaded), *await walked(case)) if isinstance(pair[1], Decision)]


def naive(case):
    return NaiveEvaluator(plan_of(case.schema).schema, case.tuples, case.attributes, case.context)


def only(case, facts):
    """The case with the stored facts that have these texts."""
    tuples, attributes = (tuple(one for one in items if str(one) in facts) for items in (case.tuples, case.attributes))
    return replace(case, tuples=tuples, attributes=attributes)


def stored(case):
    return {str(item): item for item in (*case.tuples, *case.attributes)}


def invalidates(case, item, question, decision):
    log, rows = InvalidationLog(), [(*item, 1, 0)]
    log.advance(Versions(tuples=rows) if isinstance(item, RelationTuple) else Versions(attributes=rows))
    subject = ":".join(question.subject[:2])
    return not log.is_unchanged(0, decision.entities, subject, plan_of(case.schema).arrow_relations)


@pytest.mark.slow
@settings(max_examples=200)
@given(case=cases(), unloaded=st.sets(st.sampled_from(IDS)))
def test_a_reason_proves_the_verdict_and_the_levels_suffice(runner, is_wide, case, unloaded):
    contextual = {*map(str, (*case.context.tuples, *case.context.attributes))}
    for question, decision in runner.run(decisions(case, unloaded)):
        assert decision.outcome == naive(case).outcome(question)
        for fact in set(decision.reason) - contextual:
            assert invalidates(case, stored(case)[fact], question, decision)
        if decision.outcome == ALLOWED and " not " not in case.schema and len(decision.reason) < MAX_FACTS:
            assert naive(only(case, decision.reason)).outcome(question) == ALLOWED
        ((_, alone),) = runner.run(walked(replace(case, questions=(question,)), decision.levels))
        assert is_wide or alone.outcome == decision.outcome


@pytest.mark.slow
@settings(max_examples=120)
@given(case=cases())
def test_a_write_or_delete_that_does_not_invalidate_a_decision_does_not_change_it(runner, case):
    with_all = runner.run(decisions(case))
    for text, item in stored(case).items():
        without = only(case, stored(case).keys() - {text})
        for before, after in ((with_all, naive(without)), (runner.run(decisions(without)), naive(case))):
            for question, decision in before:
                assert invalidates(case, item, question, decision) or after.outcome(question) == decision.outcome


def ann_views(predicates, *rows):
    schema = f"entity user {{}} entity group {{ relation member @user }} entity doc {{ {predicates} }}"
    question = Question(EntityRef("doc", "1"), "view", SubjectRef("user", "ann"))
    return Case(schema, tuple(map(RelationTuple.parse, rows)), (), NO_CONTEXT, (question,))


@pytest.mark.parametrize("evaluate", [searched, walked])
def test_the_reason_of_a_denial_is_the_exclusion(runner, evaluate):
    predicates = "relation owner @user  relation blocked @user @group#member  permission view = owner not blocked"
    exclusion = "doc:1#blocked@group:a#member", "group:a#member@user:ann"
    assert runner.run(evaluate(ann_views(predicates, "doc:1#owner@user:ann", *exclusion)))[0][1].reason == exclusion


@pytest.mark.parametrize("evaluate", [searched, walked])
def test_permissions_that_refer_to_each_other_have_a_reason(runner, evaluate):
    predicates = """
        relation owner @user
        permission read = (edit or owner) and (edit or owner)
        permission edit = (read or owner) and (read or owner)
        permission view = read and edit
    """
    assert runner.run(evaluate(ann_views(predicates, "doc:1#owner@user:ann")))[0][1].reason == ("doc:1#owner@user:ann",)
