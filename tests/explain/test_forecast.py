"""A forecast names the first time at which stored starts and ends change the answer."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.engine import timeline
from ringward.engine.decisions import ALLOWED, FAILED
from ringward.engine.plan import Plan
from ringward.explain.explanation import EventKind, ExplainRequest
from ringward.explain.forecast import forecast_of
from ringward.model.check import NO_CONTEXT, CheckRequest, Question, Verdict
from ringward.model.periods import ALWAYS, Forecast, Period, time_at
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.explain.explaining import SCHEMA
from tests.support.cases import cases
from tests.support.naive import NaiveEvaluator
from tests.support.width import is_wide
from tests.support.writes import write_to

__all__ = ("is_wide",)

NOW = 1000
LAST = NOW + 5
PERIODS = [ALWAYS] * 8 + [
    Period(start, end)
    for start in (None, NOW - 1, *range(NOW + 1, LAST))
    for end in (None, *range(max(start or 0, NOW) + 1, LAST + 1))
]
VIEW = Question(EntityRef("document", "plan"), "view", SubjectRef("user", "ann"))
OWNER, BLOCKED = "document:plan#owner@user:ann", "document:plan#blocked@user:ann"
PARENT, VIEWER = "document:plan#parent@folder:work", "folder:work#viewer@group:staff#member"
MEMBER = "group:staff#member@user:ann"


async def forecasts(schema, periods, verdicts, *, attributes=(), context=NO_CONTEXT, due_at=0):
    store = await SqliteStorage.open(None, clock=lambda: NOW)
    try:
        timed = {row: period for row, period in periods.items() if period != ALWAYS}
        snapshot = await write_to(store, "t1", [Changeset(tuple(periods), attributes, periods=timed)])
        plan, found = Plan(schema), []
        for question, verdict in verdicts.items():
            request = ExplainRequest(CheckRequest("t1", (question,), 10_000, context=context))
            found.append(await forecast_of(store, plan, snapshot._replace(time=due_at), request, verdict))
        return found
    finally:
        await store.close()


@settings(max_examples=400, deadline=None)
@given(case=cases(), data=st.data(), due_at=st.sampled_from([0, 0, NOW + 2]))
@pytest.mark.extended
def test_forecast_equals_the_naive_evaluator_at_later_times(case, data, due_at):
    schema = compile_schema(case.schema)
    periods = {row: data.draw(st.sampled_from(PERIODS)) for row in case.tuples}
    times = range(due_at or NOW, LAST + 1)
    outcomes = {}
    for time in times:
        rows = [row for row, period in periods.items() if period.holds_at(time)]
        naive = NaiveEvaluator(schema, rows, case.attributes, case.context)
        outcomes[time] = {question: naive.outcome(question) for question in case.questions}
    now = {question: outcome for question, outcome in outcomes[times[0]].items() if outcome != FAILED}
    verdicts = {question: Verdict.ALLOWED if now[question] == ALLOWED else Verdict.DENIED for question in now}
    found = asyncio.run(
        forecasts(schema, periods, verdicts, attributes=case.attributes, context=case.context, due_at=due_at)
    )
    for question, (result, events) in zip(verdicts, found, strict=True):
        change = next((time for time in times if outcomes[time][question] != now[question]), None)
        if change is None:
            assert (result, events) == (Forecast(), ())
            continue
        assert result == Forecast(time_at(change), is_complete=outcomes[change][question] != FAILED)
        assert bool(events) == result.is_complete
        for event in events:
            assert event.time == time_at(periods[event.fact][event.kind is EventKind.ENDS]) <= result.until


async def forecast_for(rows, verdict=Verdict.ALLOWED):
    periods = {
        RelationTuple.parse(text): Period(*(bound and NOW + bound for bound in bounds)) for text, bounds in rows.items()
    }
    ((found, events),) = await forecasts(compile_schema(SCHEMA), periods, {VIEW: verdict})
    return found, [(event.kind.value, str(event.fact)) for event in events]


@pytest.mark.parametrize(
    ("rows", "end", "events"),
    [
        ({OWNER: (None, 10), MEMBER: ()}, None, []),
        ({OWNER: (None, 10), MEMBER: (None, 20)}, 20, [("Ends", OWNER), ("Ends", MEMBER)]),
        ({OWNER: (None, 10), MEMBER: (10, None)}, None, []),
        ({OWNER: (None, 10), MEMBER: (11, None)}, 10, [("Ends", OWNER)]),
        ({OWNER: (None, 10), MEMBER: (), BLOCKED: (30, 40)}, 30, [("Starts", BLOCKED)]),
    ],
    ids=["permanent path", "longer path", "bridge", "gap", "later exclusion"],
)
async def test_access_ends_with_its_last_path(rows, end, events):
    assert await forecast_for({PARENT: (), VIEWER: (), **rows}) == (Forecast(end and time_at(NOW + end)), events)


async def test_denial_ends_when_all_pending_links_have_started():
    rows = {PARENT: (10, None), VIEWER: (), MEMBER: (20, 30), "group:staff#member@user:ben": (5, None)}
    expected = Forecast(time_at(NOW + 20)), [("Starts", PARENT), ("Starts", MEMBER)]
    assert await forecast_for(rows, Verdict.DENIED) == expected


@pytest.mark.parametrize(("limit", "value", "until"), [("MAX_TIMES", 1, time_at(NOW + 10)), ("MAX_PENDING", 0, None)])
async def test_forecast_is_incomplete_at_a_limit(monkeypatch, limit, value, until):
    monkeypatch.setattr(timeline, limit, value)
    rows = {OWNER: (None, 10), PARENT: (10, None), VIEWER: (), MEMBER: (), BLOCKED: (20, None)}
    found, events = await forecast_for(rows)
    assert (found, events) == (Forecast(until, is_complete=False), [])


async def test_ends_that_cannot_matter_are_not_evaluated(monkeypatch):
    monkeypatch.setattr(timeline, "MAX_TIMES", 1)
    rows = {PARENT: (), **{f"folder:work#viewer@group:g{number}#member": (None, number) for number in range(1, 9)}}
    assert await forecast_for(rows, Verdict.DENIED) == (Forecast(), [])
    assert await forecast_for({**rows, VIEWER: (), MEMBER: ()}) == (Forecast(), [])
