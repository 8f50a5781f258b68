"""Finds when the answer of an explained check will change, and the starts and ends that change it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol

from ringward.engine.plan import Plan, cached_exclusions
from ringward.engine.timeline import TimedCheck, Timeline
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import Event, EventKind, ExplainRequest
from ringward.model.check import Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.periods import Forecast, time_at
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import ScheduleStore
from ringward.storage.reads import GraphReader

_MAX_EVENTS = 24  # each costs an evaluation


class ScheduledData(GraphReader, Protocol):
    """The part of ``Storage`` that a forecast needs."""

    schedule: ScheduleStore


async def forecast_of(
    store: ScheduledData, plan: Plan, snapshot: Snapshot, request: ExplainRequest, verdict: Verdict
) -> tuple[Forecast, Sequence[Event]]:
    """Return how long a verdict holds if nothing is written, and the starts and ends that then change it."""
    question = request.question

    async def check(reader: GraphReader) -> Verdict | None:
        evaluation = ExplainEvaluation(reader, plan, snapshot, request.check, request.without)
        outcome = (await evaluation.answer_about((question.entity, question.permission))).outcome
        return outcome if isinstance(outcome, Verdict) else None

    excluding = cached_exclusions(plan, (question.entity.type, question.permission)).members
    timeline = Timeline(store, store.schedule, tenant=request.check.tenant, snapshot=snapshot, excluding=excluding)
    forecast = await timeline.forecast(check, verdict)
    if forecast.until is None or not forecast.is_complete:
        return forecast, ()
    later = Verdict.DENIED if verdict is Verdict.ALLOWED else Verdict.ALLOWED
    return forecast, await _deciding_events(timeline, check, int(forecast.until.timestamp()), later)


async def _deciding_events(timeline: Timeline, check: TimedCheck, time: int, verdict: Verdict) -> Sequence[Event]:
    """Return the starts and ends up to a time that are needed for the verdict at that time, earliest first.

    Each is undone in turn, and stays undone if the verdict is the same without it.
    """
    passed = sorted(
        (max(bounds), row)
        for row, period in timeline.periods.items()
        if (bounds := [bound for bound in period if bound is not None and bound <= time])
    )
    events: list[Event] = []
    undone: set[RelationTuple] = set()
    with suppress(LimitExceeded):
        for bound, row in passed[-_MAX_EVENTS:]:
            outcome, _ = await timeline.evaluate(check, time, inverted={*undone, row})
            period = timeline.periods[row]
            if outcome is verdict:
                undone.add(row)
            elif bound == period.ends_at:
                events.append(Event(EventKind.ENDS, row, time_at(bound)))
            else:
                until = None if period.ends_at is None else time_at(period.ends_at)
                events.append(Event(EventKind.STARTS, row, time_at(bound), until=until))
    return events
