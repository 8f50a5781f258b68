"""The report of a comparison agrees with all checks under both schemas."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import replace
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.engine.plan import Plan
from ringward.explain.impact import comparison, lookup
from ringward.model.check import Context, Question
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import KnownEntities
from tests.explain.impact.comparing import KINDS, SUBJECTS, assert_counts, compared, edits
from tests.support.cases import TYPES
from tests.support.listings import listed
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator

_NO_MEMBERS = compile_schema("entity user {}")


@settings(max_examples=200, deadline=None)
@given(edit=edits(), batch=st.sampled_from([1, 200]), cache_bytes=st.sampled_from([1_200, 1 << 20]))
@pytest.mark.extended
def test_the_report_counts_exactly_the_checks_that_differ(edit, batch, cache_bytes):
    case, *texts = edit
    both = [compile_schema(f"{text}entity robot {{}}") for text in texts]  # a type that no relation names
    reader = MemoryReader(case.tuples, case.attributes)
    reader.longest_stretch = batch
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(comparison, "_PLACES_PER_BATCH", batch)
        patch.setattr(lookup, "_CACHE_BYTES", cache_bytes)
        report = asyncio.run(compared(reader, *map(Plan, both)))
    for member in {*both[0].reach, *both[1].reach}:
        impact = report.get(".".join(member), pb.PermissionImpact())
        assert not impact.incomplete
        for target in _subject_types(both):
            with_context = _changed_checks(case, both, member, target, {"limit": 2.0})
            assert impact.may_widen or pb.ACCESS_CHANGE_KIND_GAIN not in with_context
            assert impact.may_narrow or pb.ACCESS_CHANGE_KIND_LOSS not in with_context
            expected = _changed_checks(case, both, member, target, {})
            if not impact.affected:
                assert expected.keys() <= {pb.ACCESS_CHANGE_KIND_UNDECIDED}
                continue
            is_named = any(member in one.reach and target in one.reach[member].targets for one in both)
            if is_named or not target[1]:
                name = "#".join(filter(None, target)) if is_named else ""
                found = {change.kind: change for change in impact.changes if change.subject_type == name}
                assert found.keys() == expected.keys()
                for kind, checks in expected.items():
                    assert_counts(found[kind], checks)


@settings(max_examples=200, deadline=None)
@given(edit=edits(), step=st.sampled_from([1, -1]))
@pytest.mark.extended
def test_a_removed_or_added_type_loses_or_gains_exactly_what_it_has(edit, step):
    case, text, other = edit
    with_robots, without = compile_schema(f"{text}entity robot {{}}"), compile_schema(other)
    reader = MemoryReader(case.tuples, case.attributes)
    report = asyncio.run(compared(reader, *map(Plan, [with_robots, without][::step])))
    for member in with_robots.reach:
        changes = report.get(".".join(member), pb.PermissionImpact()).changes
        # If only one schema can allow any subject, the change for all other types stands for robots too.
        name = "robot" if member in without.reach and without.reach[member].anyone else ""
        found = {change.kind: change for change in changes if change.subject_type == name}
        # A schema without robots never allows one, so the report treats it like a schema that denies everything.
        never = replace(_NO_MEMBERS, wildcard_types=without.wildcard_types)
        expected = _changed_checks(case, [with_robots, never][::step], member, ("robot", ""), {})
        assert found.keys() == expected.keys()
        for kind, checks in expected.items():
            assert_counts(found[kind], checks)


def _subject_types(both):
    relations = (one for schema in both for entity in schema.entities.values() for one in entity.relations.values())
    return {(kind, "") for kind in ("user", "robot", *TYPES)}.union(*relations)


def _changed_checks(case, both, member, target, data):
    """Pairs of entity id and subject id by kind of change. The empty id occurs in no row."""
    (kind, name), changed = member, defaultdict(set)
    evaluators = [NaiveEvaluator(one, case.tuples, case.attributes, Context(data=data)) for one in both]
    entities = {*listed(KnownEntities(kind), case.tuples, case.attributes), *([] if target[1] else [""])}
    if any(kind in schema.wildcard_types for schema in both):
        entities.discard("*")
    for entity, subject in product(entities, SUBJECTS):
        question = Question(EntityRef(kind, entity or "new"), name, SubjectRef(target[0], subject or "x", target[1]))
        if change := KINDS.get(tuple(one.outcome(question) for one in evaluators)):
            changed[change].add((entity, subject))
    return changed
