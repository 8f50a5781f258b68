"""Explanations are correct over random schemas, data, context and questions."""

import asyncio
from dataclasses import dataclass, replace
from functools import lru_cache

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.engine.plan import Plan
from ringward.explain.causes import causes_of
from ringward.explain.changes import candidate_changes
from ringward.explain.dependents import place_of
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explain import explain, with_other_paths
from ringward.explain.explanation import ExplainRequest, FactChange, Paths
from ringward.explain.members import MemberOf, Members
from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    RewriteOperator,
    SetOperation,
    SubjectArrow,
)
from ringward.schema.compiler import compile_schema
from tests.support.cases import cases
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, Path
from tests.support.width import is_wide

__all__ = ("is_wide",)

DEEP = 10_000


@pytest.fixture(scope="module")
def runner():
    with asyncio.Runner() as runner:
        yield runner


@settings(max_examples=100, deadline=None)
@given(case=cases(), paths=st.sampled_from(Paths))
def test_a_witness_alone_allows_and_a_proposed_change_allows(runner, case, paths):
    for question in case.questions:
        outcome = _naive(case, question, case.tuples, case.attributes)
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context), paths)
        if outcome == FAILED:
            with pytest.raises(AuthzError):
                runner.run(_explained(case, request))
            continue
        explanation = runner.run(_explained(case, request))
        assert explanation.sentence
        if outcome == ALLOWED:
            assert explanation.verdict is Verdict.ALLOWED
            stored = [one.fact for one in explanation.witness if not one.is_contextual]
            tuples, attributes = _split(stored)
            assert set(tuples) <= set(case.tuples)
            assert set(attributes) <= set(case.attributes)
            assert _naive(case, question, tuples, attributes) == ALLOWED
        else:
            assert explanation.verdict is Verdict.DENIED
            assert explanation.proposals or explanation.obstacle
            for changes in (one.changes for one in explanation.proposals):
                assert _naive(case, question, *_changed(case, changes)) == ALLOWED
                for one in changes:
                    fewer = [change for change in changes if change != one]
                    assert _naive(case, question, *_changed(case, fewer)) != ALLOWED


@settings(max_examples=100, deadline=None)
@given(case=cases(), data=st.data())
def test_omitted_tuples_do_not_affect_the_verdict(runner, case, data):
    left_out = data.draw(st.lists(st.sampled_from(case.tuples), unique=True)) if case.tuples else []
    kept = [row for row in case.tuples if row not in left_out]
    for question in case.questions:
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context), without=left_out)
        outcome = _naive(case, question, kept, case.attributes)
        if outcome == FAILED:
            with pytest.raises(AuthzError):
                runner.run(_explained(case, request))
        else:
            verdict = runner.run(_explained(case, request)).verdict
            assert verdict is (Verdict.ALLOWED if outcome == ALLOWED else Verdict.DENIED)


@settings(max_examples=60, deadline=None)
@given(case=cases())
def test_certain_effects_are_real_and_complete_lists_omit_nothing(runner, case):
    for question in _denied(case)[:2]:
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context), Paths.ALL)
        for proposal in runner.run(_explained(case, request)).proposals:
            own = _flips(case, proposal, question.subject)
            own.discard((question.entity, question.permission, True))
            assert {one[:3] for one in proposal.effects if one.is_certain} <= own
            if proposal.is_complete:
                assert own <= {one[:3] for one in proposal.effects if one.is_certain}
            if proposal.is_complete and not question.subject.relation:  # a userset stands for its members
                for other in {one.subject for one in case.questions} - {question.subject}:
                    assert _flips(case, proposal, other) <= {one[:3] for one in proposal.effects if one.on_others}


@settings(max_examples=60, deadline=None)
@given(case=cases())
def test_facts_reported_missing_by_a_denial_are_absent(runner, case):
    schema = _compiled(case.schema)
    admitted = [
        row
        for row in case.tuples
        if row.entity_type in schema.entities
        and (row.subject_type, row.subject_relation) in schema.entities[row.entity_type].relations.get(row.relation, ())
    ]
    for question in _denied(case):
        check = CheckRequest("t1", (question,), DEEP, context=case.context)
        reader = MemoryReader(case.tuples, case.attributes)
        members = Members(ExplainEvaluation(reader, Plan(schema), Snapshot.at_commit(1), check))
        place = (question.entity, question.permission)
        runner.run(members.evaluation.answer())
        runner.run(candidate_changes(members, place, read_all=False))
        causes = causes_of(members, MemberOf(place), question.entity)
        for missing in (*causes.relations, *causes.attributes, *causes.unread):
            assert _naive(case, Question(*missing, question.subject), case.tuples, case.attributes) == DENIED
        assert not {(row.entity, row.relation) for row in (*admitted, *case.context.tuples)} & set(causes.links)


@settings(max_examples=100, deadline=None)
@given(case=cases())
def test_other_paths_are_those_that_survive_a_removal(runner, case):
    for question in case.questions:
        if _naive(case, question, case.tuples, case.attributes) != ALLOWED:
            continue
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context))
        reader = MemoryReader(case.tuples, case.attributes)
        evaluation = ExplainEvaluation(reader, Plan(_compiled(case.schema)), Snapshot.at_commit(1), request.check)
        found = runner.run(with_other_paths(evaluation, runner.run(_explained(case, request))))
        for one in found.witness:
            without = _naive(case, question, *_changed(case, [FactChange(adds=False, fact=one.fact)]))
            assert one.is_redundant == (without == ALLOWED and not one.is_contextual)
        assert found.has_other_paths in (None, any(one.is_redundant for one in found.witness))


@settings(max_examples=100, deadline=None)
@given(case=cases())
def test_another_request_is_proposed_if_one_helps_and_its_results_allow(runner, case):
    for question in _denied(case):
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context))
        explanation = runner.run(_explained(case, request))
        proposal = explanation.request_change
        others = [replace(case, context=replace(case.context, data={"limit": limit})) for limit in (0.0, 1.5, 9.0)]
        if any(_naive(other, question, case.tuples, case.attributes) == ALLOWED for other in others):
            assert proposal is not None
            assert not proposal.changes
            assert not explanation.rules or "context.data.limit" in explanation.sentence
        if proposal is not None:
            assert not proposal.is_broad
            results = {(*call.entity, call.name.partition("(")[0]): holds for call, holds in proposal.rules}
            stored = _changed(case, proposal.changes)
            assert (
                _Assuming(_compiled(case.schema), *stored, case.context, results=results).outcome(question) == ALLOWED
            )


@settings(max_examples=100, deadline=None)
@given(case=cases(), paths=st.sampled_from(Paths))
def test_no_fact_is_missing_under_a_node_that_holds(runner, case, paths):
    for question in _denied(case):
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context), paths)
        explanation = runner.run(_explained(case, request))
        naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context)
        unmet = _unmet_members(naive, question)
        for proposal in filter(None, (explanation.request_change, *explanation.proposals)):
            assert {(fact[:3], ALLOWED) for fact in proposal.missing} <= unmet


@settings(max_examples=60, deadline=None)
@given(case=cases())
def test_a_deletion_that_lets_others_in_says_what_it_lifts(runner, case):
    for question in _denied(case)[:2]:
        request = ExplainRequest(CheckRequest("t1", (question,), DEEP, context=case.context), Paths.ALL)
        for proposal in runner.run(_explained(case, request)).proposals:
            deletions = replace(proposal, changes=[one for one in proposal.changes if not one.adds])
            if deletions.changes and proposal.is_complete and not question.subject.relation:
                others = {one.subject for one in case.questions} - {question.subject}
                assert proposal.lifts or not any(
                    grants for one in others for *_, grants in _flips(case, deletions, one)
                )


@dataclass(frozen=True)
class _Assuming(NaiveEvaluator):
    """Gives some rule calls a fixed result."""

    results: dict | None = None

    def _rule(self, place, arguments, path):
        if place in self.results:
            return ALLOWED if self.results[place] else DENIED
        return super()._rule(place, arguments, path)


def _unmet_members(naive, question):
    """Each (member, wanted outcome) that is reached from the question only over nodes without their wanted outcome."""
    unmet = set()
    stack = [((*question.entity, question.permission), ALLOWED)]
    while stack:
        place, wanted = stack.pop()
        if (place, wanted) in unmet or naive._member(place, question.subject, Path()) == wanted:
            continue
        unmet.add((place, wanted))
        definition = naive.schema.entities.get(place[0])
        if definition and place[2] in definition.permissions:
            stack += _operands(naive, definition.permissions[place[2]], place, question.subject, wanted)
        elif definition and place[2] in definition.relations:
            stack += [(tuple(one), wanted) for one in naive._subjects(place) if one.relation]
    return unmet


def _operands(naive, rewrite, place, subject, wanted):
    if naive._rewrite(rewrite, place, subject, Path()) == wanted:
        return
    match rewrite:
        case SetOperation(operator, operands):
            for number, operand in enumerate(operands):
                is_excluded = number > 0 and operator is RewriteOperator.EXCLUSION
                yield from _operands(naive, operand, place, subject, ALLOWED - wanted if is_excluded else wanted)
        case Arrow(relation, name):
            yield from (((end.type, end.id, name), wanted) for end in naive._subjects((*place[:2], relation)))
        case SubjectArrow(_, name):
            yield (*subject[:2], name), wanted
        case ComputedUserset(name) | ComputedAttribute(name):
            yield (*place[:2], name), wanted


def _denied(case):
    return [one for one in case.questions if _naive(case, one, case.tuples, case.attributes) == DENIED]


def _flips(case, proposal, subject):
    """Each (entity, name, is granted) whose answer the proposal turns around, except what it changes directly."""
    facts = (*case.tuples, *case.context.tuples, *(one.fact for one in proposal.changes))
    definitions = _compiled(case.schema).entities
    entities = {*(EntityRef(*fact[:2]) for fact in facts), *(question.entity for question in case.questions)}
    places = {
        (entity, name)
        for entity in entities
        if entity.type in definitions
        for name in (*definitions[entity.type].relations, *definitions[entity.type].permissions)
    }
    changed, flips = _changed(case, proposal.changes), set()
    for place in places - set(map(place_of, proposal.changes)):
        question = Question(*place, subject)
        after = _naive(case, question, *changed)
        if {_naive(case, question, case.tuples, case.attributes), after} == {ALLOWED, DENIED}:
            flips.add((*place, after == ALLOWED))
    return flips


async def _explained(case, request):
    reader = MemoryReader(case.tuples, case.attributes)
    return await explain(reader, Plan(_compiled(case.schema)), Snapshot.at_commit(1), request)


def _naive(case, question, tuples, attributes):
    return NaiveEvaluator(_compiled(case.schema), tuples, attributes, case.context).outcome(question)


def _split(facts):
    return (
        [fact for fact in facts if isinstance(fact, RelationTuple)],
        [fact for fact in facts if isinstance(fact, Attribute)],
    )


def _changed(case, changes):
    added_tuples, added_attributes = _split([change.fact for change in changes if change.adds])
    removed_tuples, removed_attributes = _split([change.fact for change in changes if not change.adds])
    gone = {attribute.key for attribute in (*removed_attributes, *added_attributes)}
    tuples = [*(row for row in case.tuples if row not in removed_tuples), *added_tuples]
    attributes = [*(one for one in case.attributes if one.key not in gone), *added_attributes]
    return tuples, attributes


@lru_cache(maxsize=4)
def _compiled(schema):
    return compile_schema(schema)
