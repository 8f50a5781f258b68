"""Finds what else proposed changes grant or remove, and ranks them by least privilege.

The subject is checked before and after the change, on everything that depends on the changed facts. Other subjects are
not enumerated: for them the result is an upper bound, taken from the direction of each dependency.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.engine.decisions import FAILED, Outcome
from ringward.explain.changes import Changes, breadth_of, privileged_names_in
from ringward.explain.dependents import Influence, ListIds, influences_of, kind_of, place_of
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import Effect, Proposal
from ringward.explain.members import Place
from ringward.explain.restrictions import lifted_for_others
from ringward.model.errors import LimitExceeded
from ringward.model.turns import give_way

_MAX_PROPOSALS = 5
_FEW_PROPOSALS = 3  # in a short explanation


async def ranked_proposals(
    evaluation: ExplainEvaluation, candidates: Sequence[Changes], list_ids: ListIds, *, shows_all: bool
) -> Sequence[Proposal]:
    """Return the candidates that grant least, as proposals with their effects.

    Candidates of equal rank keep their order.

    Args:
        shows_all: Whether to include broad changes even if there is one that names only the subject.
    """
    if not shows_all:
        candidates = [one for one in candidates if not breadth_of(one, evaluation)] or candidates
    limit = _MAX_PROPOSALS if shows_all else _FEW_PROPOSALS
    # Tiers sort by breadth, then by whether the list of effects was cut off. Neither needs a check.
    tiers: dict[tuple[int, bool], dict[Changes, Sequence[Influence]]] = {}
    for changes in candidates:
        await give_way()  # a candidate can take milliseconds, and the embedded store does not yield
        found, is_complete = await influences_of(changes, evaluation, list_ids)
        tiers.setdefault((breadth_of(changes, evaluation), not is_complete), {})[changes] = found
    proposals: list[Proposal] = []
    for (_, is_cut), tier in sorted(tiers.items()):
        if len(proposals) < limit:  # later tiers are not shown, so they need no checks
            checked = [
                await _proposal(evaluation, changes, influences, is_complete=not is_cut)
                for changes, influences in tier.items()
            ]
            proposals += sorted(checked, key=lambda proposal: _rank(evaluation, proposal))
    return proposals[:limit]


def _rank(evaluation: ExplainEvaluation, proposal: Proposal) -> tuple[int, ...]:
    reverse = evaluation.plan.reverse
    effects = [one for one in proposal.effects if reverse.is_permission((one.entity.type, one.name))]
    gained = [(one.entity.type, one.name) for one in effects if one.grants]
    lost = [(one.entity.type, one.name) for one in effects if not one.grants]
    # If the list of effects was cut off, its length says little. Then count each permission of the schema only once,
    # on however many entities it changes.
    gains, losses = (len(kinds if proposal.is_complete else set(kinds)) for kinds in (gained, lost))
    return gains, privileged_names_in(proposal.changes), losses


async def _proposal(
    evaluation: ExplainEvaluation, changes: Changes, found: Sequence[Influence], *, is_complete: bool
) -> Proposal:
    reverse = evaluation.plan.reverse
    changed = set(map(place_of, changes))
    influences = [one for one in found if one.place not in changed]
    influences.sort(key=lambda one: not reverse.is_permission(kind_of(one.place)))
    (question,) = evaluation.request.questions
    own = [one for one in influences if one.place != (question.entity, question.permission)]
    places = list(dict.fromkeys(one.place for one in own))
    before = await _outcomes(evaluation, places)
    after = await _outcomes(evaluation.changed(changes), places)
    effects = [
        *dict.fromkeys(_own_effects(own, before, after)),
        *(Effect(*one.place, one.grants, on_others=True, is_certain=False) for one in influences if one.on_others),
    ]
    is_broad = bool(breadth_of(changes, evaluation))
    return Proposal(changes, effects, is_complete, is_broad, lifts=lifted_for_others(evaluation.plan, changes, found))


async def _outcomes(evaluation: ExplainEvaluation, places: Sequence[Place]) -> dict[Place, Outcome]:
    await give_way()
    try:
        return dict(zip(places, await evaluation.outcomes(places) if places else (), strict=True))
    except LimitExceeded:  # the explanation stands, and these effects are reported as uncertain
        return dict.fromkeys(places, FAILED)


def _own_effects(
    influences: Sequence[Influence], before: dict[Place, Outcome], after: dict[Place, Outcome]
) -> Iterator[Effect]:
    for place, grants, _ in influences:
        old = before[place]
        new = after[place]
        if old != new:
            yield Effect(*place, new > old, is_certain=FAILED not in (old, new))
        elif old == FAILED:
            yield Effect(*place, grants, is_certain=False)
