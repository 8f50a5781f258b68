"""A preview agrees with the real change, which is applied afterwards and judged by the naive evaluator."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from itertools import product

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ringward.explain.impact import lookup
from ringward.model.attributes import Attribute
from ringward.model.check import Context, Question
from ringward.model.errors import AuthzError
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.matches import matching_tuples
from ringward.storage.reads import AttributeFilter, KnownEntities, PageRequest, TupleFilter
from ringward.tools.client.change_request import PatternChange, apply_request, delete_request
from ringward.tools.client.data_text import DataPattern
from tests.explain.impact.comparing import KINDS, SUBJECTS, assert_counts
from tests.explain.impact.previewing import NOW, property_runs, tenant_with
from tests.support.cases import ATTRIBUTES, IDS, TYPES, cases, fitting_tuples
from tests.support.database_clock import clock_of
from tests.support.listings import listed
from tests.support.naive import NaiveEvaluator

# Rows are written ten seconds before the change, so some starts and ends are due, and not applied.
PERIODS = st.sampled_from(
    [ALWAYS] * 8 + [Period(*(each and NOW + each for each in pair)) for pair in product((None, -5, 10), (None, 20))]
    + [Period(None, NOW - 5), Period(None, NOW + 10), Period(NOW + 15, None), Period(NOW + 20, NOW + 30)]
)  # fmt: skip
OF_USERS = [one._replace(entity_type="user") for one in ATTRIBUTES if one.entity_type == "doc"]
WIDENS = {pb.ACCESS_CHANGE_KIND_GAIN, pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN, pb.ACCESS_CHANGE_KIND_UNDECIDED}
NARROWS = {pb.ACCESS_CHANGE_KIND_LOSS, pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS, pb.ACCESS_CHANGE_KIND_UNDECIDED}
CERTAIN = (pb.ACCESS_CHANGE_KIND_GAIN, pb.ACCESS_CHANGE_KIND_LOSS)


@st.composite
def changes(draw):
    """A schema, its rows, and a request. The rule `within` fails exactly without context data."""
    case = draw(cases())
    text = case.schema.replace("flag || ", "")
    fitting = [row for row in fitting_tuples(compile_schema(text)) if row.subject != row.entity_relation]
    tuples = list(dict.fromkeys([*case.tuples, *draw(st.lists(st.sampled_from(fitting), min_size=4, max_size=12))]))
    periods = {row: period for row in tuples if (period := draw(PERIODS)) != ALWAYS}
    rows = st.one_of(st.sampled_from(tuples), st.sampled_from(tuples), st.sampled_from(fitting))
    forms = st.sampled_from(
        ["{0}", "{0}", "{0.entity}#{0.relation}", "{0.entity}", "{0.entity_type}#@{0.subject_entity}"]
    )
    patterns = st.builds(lambda form, row: DataPattern.parse(form.format(row)), forms, rows)
    patterns |= st.builds(DataPattern, st.sampled_from(["user", *TYPES]), st.sampled_from(IDS))
    stored = Changeset(tuples, case.attributes, periods=periods)
    if draw(st.integers(0, 5)) == 5:
        broad = st.builds(lambda row: DataPattern(row.entity_type, "", row.relation), rows)
        return text, stored, delete_request("t1", draw(st.lists(patterns | broad, min_size=1, max_size=2)))
    admitted = st.sampled_from(fitting) | st.sampled_from([row for row in tuples if row in fitting])
    items = st.builds(Relationship, admitted, PERIODS)
    written = draw(st.lists(st.one_of(items, items, st.sampled_from([*ATTRIBUTES, *OF_USERS])), max_size=3))
    require, forbid = ([draw(patterns)] if draw(st.integers(0, 5)) == 5 else [] for _ in range(2))
    deletes = draw(st.lists(patterns, min_size=not written, max_size=2))
    return text, stored, apply_request("t1", PatternChange(require, forbid, deletes, written))


@property_runs(500)
@pytest.mark.slow
def test_the_preview_equals_the_real_change(databases, engine, examples):
    @settings(max_examples=examples, deadline=None, suppress_health_check=list(HealthCheck))
    @given(case=changes(), is_loaded=st.booleans(), tested=st.sampled_from([0, 8]))
    def holds(case, is_loaded, tested):
        with pytest.MonkeyPatch.context() as patch, clock_of(engine, databases) as clock:
            patch.setattr(lookup, "_MAX_TESTED_SUBJECTS", tested)
            outcome = asyncio.run(_preview_and_apply(*case, clock, is_loaded=is_loaded))
        if outcome:
            _assert_agree(compile_schema(case[0]), *outcome)

    holds()


async def _preview_and_apply(text, stored, request, clock, *, is_loaded):
    """The report, and the rows before and after the real change; None if both calls refuse in the same words."""
    clock.set(-10)
    async with tenant_with(text, clock=clock) as tenant:
        await tenant.storage.apply("t1", AtomicChange(writes=[stored]))
        clock.set(0)
        if is_loaded:
            await tenant.pipeline.load()
        before = await _state(tenant.storage)
        try:
            report = await tenant.preview(request)
        except AuthzError as error:
            report = error.copy()
        if isinstance(report, AuthzError):
            with pytest.raises(type(report)) as refusal:
                await tenant.apply(request)
            assert str(refusal.value) == str(report)
            return None
        await tenant.apply(request)
        return report, before, await _state(tenant.storage)


async def _state(storage):
    at = "t1", (await storage.head("t1")).snapshot
    tuples = [row async for row in matching_tuples(storage, *at, TupleFilter())]
    periods = await storage.schedule.read_periods(*at, tuples)
    attributes: list[Attribute] = (await storage.read_attributes(*at, AttributeFilter(), PageRequest(100))).items
    return {row: periods.get(row, ALWAYS) for row in tuples}, attributes


def _assert_agree(schema, report, *states):
    periods = [period for rows, _ in states for period in rows.values()]
    times = {NOW, *(bound for period in periods for bound in period if bound and bound > NOW)}
    assert {f"{kind}.{name}" for kind, one in schema.entities.items() for name in one.permissions} <= report.keys()
    declared = {one for entity in schema.entities.values() for targets in entity.relations.values() for one in targets}
    for impact, target in product(report.values(), {(kind, "") for kind in ("user", *TYPES)} | declared):
        assert not impact.incomplete
        member = (impact.entity_type, impact.permission)
        is_named = member in schema.reach and target in schema.reach[member].targets
        if target[1] and not is_named:
            continue
        name = "#".join(filter(None, target)) if is_named else ""
        earlier = defaultdict(set)
        for time in sorted(times):
            found = [one for one in impact.changes if one.subject_type == name and one.as_of.seconds <= time]
            expected = _changed_checks(schema, states, member, target, time=time, data={})
            for kind in CERTAIN:
                checks = expected.get(kind, set())
                _assert_exact([one for one in found if one.kind == kind], checks, checks - earlier[kind], time)
                earlier[kind] |= checks
            # Whatever the context, each subject that gains or loses access is at least reported as possible.
            for data in ({"limit": 0.5}, {"limit": 2.5}) if expected.keys() - {*CERTAIN} else ():
                real = _changed_checks(schema, states, member, target, time=time, data=data)
                for kind, kinds in zip(CERTAIN, (WIDENS, NARROWS), strict=True):
                    reported = [one for one in found if one.kind in kinds]
                    named = {example.subject_id for one in reported for example in one.examples}
                    assert any(one.everyone for one in reported) or {subject for _, subject in real[kind]} <= named
            if not expected:
                assert not [one for one in found if (one.as_of.seconds or NOW) == time]
        assert impact.may_widen == any(one.kind in WIDENS for one in impact.changes)
        assert impact.may_narrow == any(one.kind in NARROWS for one in impact.changes)


def _assert_exact(found, checks, new, time):
    """The present has exact counts. A later time has only real changes, and at least those that are new then."""
    own = [one for one in found if (one.as_of.seconds or NOW) == time]
    if not checks:
        assert not own
    elif time == NOW:
        (change,) = own
        assert_counts(change, checks)
    else:
        # An entity whose rows have all ended is still listed, where the evaluator has the empty id.
        known = {entity for entity, _ in checks} if any(not entity for entity, _ in checks) else {"", *IDS}
        assert {
            (each.entity_id, each.subject_id) for one in own for each in one.examples if each.entity_id in known
        } <= checks
        # A change that equals an earlier one is not repeated.
        assert not new or any(_covers(one, new) for one in own or found), (found, new)


def _covers(change, checks):
    named = {each.subject_id for each in change.examples}
    has_subjects = change.everyone or {subject for _, subject in checks} <= named
    return has_subjects and (change.unstored_entities or change.entities >= len({entity for entity, _ in checks}))


def _changed_checks(schema, states, member, target, *, time, data):
    """Pairs of entity id and subject id by kind of change. The empty id occurs in no row."""
    kind, name = member
    changed = defaultdict(set)
    holding = [([row for row, period in rows.items() if period.holds_at(time)], values) for rows, values in states]
    evaluators = [NaiveEvaluator(schema, *each, Context(data=data)) for each in holding]
    entities = {one for each in holding for one in listed(KnownEntities(kind), *each)} | (
        {""} if not target[1] else set()
    )
    if kind in schema.wildcard_types:
        entities.discard("*")
    for entity, subject in product(entities, SUBJECTS):
        question = Question(EntityRef(kind, entity or "new"), name, SubjectRef(target[0], subject or "x", target[1]))
        if change := KINDS.get(tuple(one.outcome(question) for one in evaluators)):
            changed[change].add((entity, subject))
    return changed
