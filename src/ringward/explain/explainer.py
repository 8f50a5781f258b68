"""Explains checks over a store: chooses the state, and adds authors, times and events."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple, cast

from ringward.api.headers import note_state
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import StateRequest, TokenUse
from ringward.engine.plan import Plan
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explain import explain, with_other_paths
from ringward.explain.explanation import (
    Evidence,
    ExplainRequest,
    Explanation,
    Fact,
    Proposal,
    Step,
    entities_in,
)
from ringward.explain.forecast import forecast_of
from ringward.explain.provenance import TenantHistory, entry_of_times, event_of, evidence_of, revocations_of
from ringward.explain.unknown_ids import unknown_ids
from ringward.history.lost_past import PermissionScope
from ringward.history.moments import Moment, Moments
from ringward.model.check import Verdict
from ringward.model.current_call import EXACT, current_call
from ringward.model.errors import InvalidRequest, NotFound
from ringward.model.periods import ALWAYS, Period, time_at
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_tuple
from ringward.storage.base import Storage
from ringward.storage.reads import EntityRead, Wanted

_MAX_AUTHORS = 100  # authors looked up for one explanation; each takes a search of the history


class _ExplainedState(NamedTuple):
    """The state at which a check is explained.

    Attributes:
        past: The upper bound for searches of the history. None for the present, since the node's clock may differ from
            the one that dates the history.
    """

    snapshot: Snapshot
    plan: Plan
    past: datetime | None
    history: TenantHistory


class Explainer:
    """Explains checks over one store."""

    def __init__(
        self, store: Storage, invoker: Invoker, now: Callable[[], datetime] = lambda: datetime.now(UTC)
    ) -> None:
        self._store = store
        self._invoker = invoker
        self._now = now
        self._moments = Moments(store, invoker)

    def __repr__(self) -> str:
        return f"<Explainer over {self._store!r}>"

    async def explain(self, request: ExplainRequest) -> Explanation:
        """Explain a check at the request's time, or else at the state at which the check would be answered.

        It also raises the errors of ``Moments.answer`` and of the function ``explain``.

        Raises:
            InvalidRequest: A relationship in ``without`` is not stored.
            NotFound: There is no schema.
        """
        check = request.check
        if request.at is not None and check.snap_token:
            raise InvalidRequest("a check is explained at a time or at a snap token, not at both")
        bound = current_call().bound
        as_of = request.at or check.snap_token
        if check.snap_token and self._invoker.resolver.advances():
            decode_snap_token(check.snap_token)  # refuses a malformed one
            # An exact head is at least as new as any token.
            as_of = ""
            bound = EXACT
        if as_of:
            work = partial(self.explain_at, request)
            scope = PermissionScope.of_check(check, shows_steps=True)
            version = check.schema_version
            return await self._moments.answer(check.tenant, as_of, work, scope=scope, schema_version=version)
        now = self._now()
        wanted = StateRequest(check.tenant, "", check.schema_version, bound, use=TokenUse.PAST)
        arrived = await self._invoker.require_own_answer(check, wanted.bound)
        explanation = await self._invoker.resolver.answer(wanted, partial(self._explain, request, None), arrived)
        return replace(explanation, at=now)

    async def explain_at(self, request: ExplainRequest, moment: Moment, resolved: ResolvedRequest) -> Explanation:
        """Explain a check at a past moment, whatever the request's own time or snap token."""
        explanation = await self._explain(request, moment.time, resolved)
        return replace(
            explanation,
            latest_schema_version=moment.latest_version,
            at=moment.time,
            lacks_erased_subjects=moment.lacks_erased_subjects,
        )

    async def _explain(self, request: ExplainRequest, past: datetime | None, resolved: ResolvedRequest) -> Explanation:
        without = [*map(resolved.translation().relation_tuple, request.without)]
        request = replace(request, check=await self._invoker.fitter.fit(request.check, resolved), without=without)
        history = TenantHistory(self._store.history, request.check.tenant, resolved.renames)
        state = _ExplainedState(resolved.snapshot, resolved.plan, past, history)
        await self._ensure_stored(request, state)
        explanation = await explain(self._store, state.plan, state.snapshot, request)
        if request.question.permission not in state.plan.schema.rules:
            explanation = await self._with_causes(request, state, explanation)
        dated = await self._dated_facts(request.check.tenant, state, explanation)
        known = {entity for one in _evidence_in(explanation) for entity in entities_in(one.fact)}
        known.update(entity for event in explanation.events for entity in entities_in(event.fact))
        note_state(resolved.state)
        return replace(
            explanation,
            witness=_dated(explanation.witness, dated),
            tree=_dated_step(explanation.tree, dated),
            unknown_ids=await unknown_ids(self._store, state.snapshot, request, known=known, until=state.past),
            schema_version=resolved.state.schema_version,
            snap_token=encode_snap_token(state.snapshot, self._store.mark),
        )

    async def _ensure_stored(self, request: ExplainRequest, state: _ExplainedState) -> None:
        """Raise InvalidRequest for a relationship in ``without`` that is not stored.

        Leaving it out would change nothing, so a typo would look like a relationship that does not matter.
        """
        if not request.without:
            return
        wanted = {row.relation: Wanted(memberships=(row.relation,)) for row in request.without}
        reads = [EntityRead(*row.entity, row.subject, wanted[row.relation]) for row in request.without]
        found = await self._store.read(request.check.tenant, state.snapshot, reads)
        for row, facts in zip(request.without, found, strict=True):
            if row.relation in facts.memberships:
                continue
            # If the schema does not admit the relationship, its error says more than "not stored".
            try:
                admit_tuple(state.plan.schema, row)
            except (NotFound, InvalidRequest) as error:
                raise InvalidRequest(f"cannot leave out {row}: {error}") from error
            raise InvalidRequest(f"cannot leave out {row}: it is not stored at the explained moment; check its ids")

    async def _with_causes(
        self, request: ExplainRequest, state: _ExplainedState, explanation: Explanation
    ) -> Explanation:
        """Add the other paths of an allowed check or the removals behind a denial, and the forecast."""
        tenant = request.check.tenant
        evaluation = ExplainEvaluation(self._store, state.plan, state.snapshot, request.check, request.without)
        if explanation.verdict is Verdict.ALLOWED:
            explanation = await with_other_paths(evaluation, explanation)
        else:
            revoked = await revocations_of(state.history, evaluation, request, explanation, until=state.past)
            events = [await event_of(state.history, fact, entry) for fact, entry in revoked.items()]
            # ``revoked`` has only relationships, which must be enough to allow the check.
            is_enough = all(isinstance(fact, RelationTuple) for fact in revoked)
            explanation = replace(explanation, revoked=[*revoked.values()] if is_enough else [], events=events)
        if not await self._store.has_times(tenant, state.snapshot):
            return explanation
        return await self._with_forecast(request, state, explanation)

    async def _with_forecast(
        self, request: ExplainRequest, state: _ExplainedState, explanation: Explanation
    ) -> Explanation:
        """Add the starts and ends that will change the verdict, and the times that proposals would replace."""
        tenant = request.check.tenant
        snapshot = state.snapshot
        forecast, coming = await forecast_of(self._store, state.plan, snapshot, request, explanation.verdict)
        request_change = explanation.request_change
        proposed = [*explanation.proposals, *([request_change] if request_change else ())]
        added = [change.fact for proposal in proposed for change in proposal.changes if change.adds]
        rows = [fact for fact in (*(one.fact for one in coming), *added) if isinstance(fact, RelationTuple)]
        periods = await self._store.schedule.read_periods(tenant, snapshot, rows)
        events = list(explanation.events)
        for event in coming:
            row = cast(RelationTuple, event.fact)
            write = await entry_of_times(state.history, row, periods[row].ends_at, state.past)
            events.append(event._replace(author=write.author if write else None))
        return replace(
            explanation,
            forecast=forecast,
            events=events,
            proposals=[_with_periods(one, periods) for one in explanation.proposals],
            request_change=request_change and _with_periods(request_change, periods),
        )

    async def _dated_facts(
        self, tenant: str, state: _ExplainedState, explanation: Explanation
    ) -> Mapping[Fact, Evidence]:
        """Return the stored facts of an explanation with their times and authors, as far as these are known."""
        facts = list(dict.fromkeys(one.fact for one in _evidence_in(explanation) if not one.is_contextual))
        times = await self._store.times.stored_since(tenant, state.snapshot, facts) if facts else ()
        tuples = [fact for fact in facts if isinstance(fact, RelationTuple)]
        periods = await self._store.schedule.read_periods(tenant, state.snapshot, tuples)
        dated: dict[Fact, Evidence] = {}
        for fact, since in zip(facts, times, strict=True):
            period = periods.get(fact, ALWAYS) if isinstance(fact, RelationTuple) else ALWAYS
            # The relationship is due, but its start has not been applied yet, so it has no stored row to date it by.
            if since is None and period.starts_at is not None:
                write = await entry_of_times(state.history, fact, period.ends_at, state.past)
                found = Evidence(fact, since=time_at(period.starts_at), author=write.author if write else None)
            elif since is None:
                continue
            elif len(dated) < _MAX_AUTHORS:
                found = await evidence_of(state.history, fact, since=since, period=period, until=state.past)
            else:
                found = Evidence(fact, since=since.time, since_at_latest=since.is_at_latest)
            dated[fact] = found._replace(until=None if period.ends_at is None else time_at(period.ends_at))
        return dated


def _with_periods(proposal: Proposal, periods: Mapping[RelationTuple, Period]) -> Proposal:
    adds = {change.fact for change in proposal.changes if change.adds}
    return replace(proposal, periods={row: times for row, times in periods.items() if row in adds})


def _evidence_in(explanation: Explanation) -> Iterator[Evidence]:
    yield from explanation.witness
    for step in explanation.tree.walk():
        yield from step.evidence


def _dated(evidence: Sequence[Evidence], dated: Mapping[Fact, Evidence]) -> Sequence[Evidence]:
    return [
        one if one.is_contextual else dated.get(one.fact, one)._replace(is_redundant=one.is_redundant, lifts=one.lifts)
        for one in evidence
    ]


def _dated_step(step: Step, dated: Mapping[Fact, Evidence]) -> Step:
    return replace(step, evidence=_dated(step.evidence, dated), steps=[_dated_step(one, dated) for one in step.steps])
