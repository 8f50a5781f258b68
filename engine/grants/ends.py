"""Finds when the grants of a subject stop counting for it, and how long its access would last without each.

The period of a relationship and its chain is not enough: the subject's membership in a group may end earlier, and a ban
may begin. The forecasts are those that explanations make, so both name the same end.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from ringward.engine.check.reads import Place
from ringward.engine.grants.checks import SubjectChecks, failing_among
from ringward.engine.grants.values import NO_CHANGE, Grant, GrantList
from ringward.engine.timeline import Timeline
from ringward.model.check import Verdict
from ringward.model.periods import Forecast
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.model.turns import in_slices

_GRANTS_PER_SLICE = 200


async def with_ends(found: GrantList, checks: SubjectChecks, timeline: Timeline) -> GrantList:
    """Return the list of a subject with its forecast, and with the ends of its grants or bans."""
    verdict = Verdict.ALLOWED if found.is_allowed else Verdict.DENIED
    forecast = await timeline.forecast(partial(checks.verdict_without, ()), verdict)
    # No grant outlasts the access. But a ban may outlast the denial, if a grant starts that it does not overrule.
    access = forecast if found.is_allowed else NO_CHANGE
    memberships = await _ending_memberships(found.grants, checks, timeline)
    spare = [row for grant in found.grants if found.is_allowed and not grant.is_required and (row := grant.row)]
    remains = await _access_without_each(spare, checks, timeline, access)
    grants = []
    async for some in in_slices(found.grants, _GRANTS_PER_SLICE):
        for grant in some:
            membership = memberships.get(_group_of(grant, checks.subject), NO_CHANGE)
            grants.append(_ended_by(grant, (access, membership))._replace(remains=remains.get(grant.row, NO_CHANGE)))
    return found._replace(grants=grants, forecast=forecast)


async def _ending_memberships(
    grants: Iterable[Grant], checks: SubjectChecks, timeline: Timeline
) -> dict[Place | None, Forecast]:
    """Return the forecast for each group of the grants in which the subject may not stay."""

    async def forecast_for(places: Sequence[Place]) -> Forecast:
        return await timeline.forecast(partial(checks.verdict_at, places), Verdict.ALLOWED)

    async def stays_in(places: Sequence[Place]) -> bool:
        return await forecast_for(places) == NO_CHANGE

    groups = dict.fromkeys(place for grant in grants if (place := _group_of(grant, checks.subject)))
    return {place: await forecast_for([place]) for place in await failing_among([[*groups]], stays_in)}


async def _access_without_each(
    rows: Sequence[RelationTuple], checks: SubjectChecks, timeline: Timeline, access: Forecast
) -> dict[RelationTuple | None, Forecast]:
    """Return how long the subject's access would last without each row."""

    async def forecast_without(group: Sequence[RelationTuple]) -> Forecast:
        return await timeline.forecast(partial(checks.verdict_without, group), Verdict.ALLOWED)

    async def changes_nothing(group: Sequence[RelationTuple]) -> bool:
        return await forecast_without(group) == access

    remains: dict[RelationTuple | None, Forecast] = dict.fromkeys(rows, access)
    for row in await failing_among(checks.removable_groups(rows), changes_nothing):
        remains[row] = await forecast_without([row])
    return remains


def _group_of(grant: Grant, subject: SubjectRef) -> Place | None:
    """Return the place that must allow the subject for a grant to count: its userset, or that of ``@type.name``."""
    if grant.subject is not None:
        return grant.subject if grant.subject.relation else None
    return (subject.type, subject.id, grant.name.partition(".")[2]) if grant.name.startswith("@") else None


def _ended_by(grant: Grant, forecasts: Iterable[Forecast]) -> Grant:
    """Return a grant that ends no later than any of the forecasts."""
    ends = [] if grant.period.ends_at is None else [grant.period.ends_at]
    horizons = []  # up to which the incomplete forecasts are known
    for until, is_complete in forecasts:
        if not is_complete:
            horizons.append(int(until.timestamp()) if until else 0)
        elif until:
            ends.append(int(until.timestamp()))
    end = min(ends, default=None)
    is_unknown = any(end is None or horizon < end for horizon in horizons)
    return grant._replace(period=grant.period._replace(ends_at=end), is_end_unknown=is_unknown)
