"""Explains checks: resolves the moment and the schema version, and adds when and by whom facts were changed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from ringward.cluster.invoker.invoker import Invoker
from ringward.engine.plan import Plan
from ringward.insight.explain.evaluation import Evaluation
from ringward.insight.explain.explain import explain
from ringward.insight.explain.explanation import Evidence, ExplainRequest, Explanation, Fact, Step
from ringward.insight.explain.provenance import entry_of_write, revocations_of
from ringward.model.check import Verdict
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.history import HistoryEntry
from ringward.model.periods import time_at
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_tuple
from ringward.storage.base import Storage
from ringward.storage.reads import EntityRead, Wanted

_CLOCK_SKEW = timedelta(seconds=5)  # by which the clock of a caller may be ahead
_MAX_AUTHORS = 100  # of one explanation; each is a search of the history


class _Moment(NamedTuple):
    """What a check is explained at. latest_version: set if the moment selected an older schema version."""

    snapshot: Snapshot
    schema_version: str
    plan: Plan
    time: datetime | None
    latest_version: str = ""


class Explainer:
    """Explains checks over one store."""

    def __init__(
        self, store: Storage, invoker: Invoker, now: Callable[[], datetime] = lambda: datetime.now(UTC)
    ) -> None:
        self._store = store
        self._invoker = invoker
        self._now = now

    def __repr__(self) -> str:
        return f"<Explainer over {self._store!r}>"

    async def explain(self, request: ExplainRequest) -> Explanation:
        """The explanation at the request's time or snap token, else at the newest state.

        Raises SnapshotExpired for a moment that has been collected, InvalidRequest for one in the future, a token of
        another database or a relationship in ``without`` that is not stored, NotFound if there is no schema, and as
        ``engine.explain``.
        """
        moment = await self._moment_of(request)
        await self._ensure_stored(request, moment)
        explanation = await explain(self._store, moment.plan, moment.snapshot, request)
        dated = await self._dated_facts(request.check.tenant, moment.snapshot, explanation)
        return replace(
            explanation,
            witness=_dated(explanation.witness, dated),
            tree=_dated_step(explanation.tree, dated),
            revoked=await self._revocations(request, moment, explanation),
            schema_version=moment.schema_version,
            latest_schema_version=moment.latest_version,
            snap_token=encode_snap_token(moment.snapshot, self._store.mark),
            at=moment.time,
        )

    async def _moment_of(self, request: ExplainRequest) -> _Moment:
        check, now = request.check, self._now()
        if request.at is not None and check.snap_token:
            raise InvalidRequest("a check is explained at a time or at a snap token, not at both")
        if request.at is not None and request.at > now + _CLOCK_SKEW:
            raise InvalidRequest(f"the time {request.at.isoformat()} lies in the future")
        resolved = await self._invoker.resolve(check.tenant, check.snap_token, check.schema_version)
        moment = _Moment(resolved.snapshot, resolved.schema_version, resolved.plan, now)
        if request.at is not None:
            moment = moment._replace(snapshot=await self._store.times.snapshot_at(request.at), time=request.at)
        elif check.snap_token:
            moment = moment._replace(time=await self._store.times.time_of(resolved.snapshot))
        else:
            return moment
        if check.schema_version or moment.time is None:
            return moment
        version = await self._store.schemas.version_at(check.tenant, moment.time)
        if not version and request.at is not None:
            message = f"tenant {check.tenant!r} had no schema at {request.at.isoformat()}"
            raise NotFound(message, ErrorCode.SCHEMA_NOT_FOUND)
        if version in ("", resolved.schema_version):  # a token of a tenant without data can be older than its schemas
            return moment
        plan = await self._invoker.plan(check.tenant, version)
        return moment._replace(schema_version=version, plan=plan, latest_version=resolved.schema_version)

    async def _ensure_stored(self, request: ExplainRequest, moment: _Moment) -> None:
        """Raise InvalidRequest for a relationship in ``without`` that is not stored: it would seem not to matter."""
        if not request.without:
            return
        wanted = {row.relation: Wanted(memberships=(row.relation,)) for row in request.without}
        reads = [EntityRead(*row.entity, row.subject, wanted[row.relation]) for row in request.without]
        found = await self._store.read(request.check.tenant, moment.snapshot, reads)
        for row, facts in zip(request.without, found, strict=True):
            if row.relation in facts.memberships:
                continue
            try:
                admit_tuple(moment.plan.schema, row)
            except (NotFound, InvalidRequest) as error:
                raise InvalidRequest(f"cannot leave out {row}: {error}") from error
            raise InvalidRequest(f"cannot leave out {row}: it is not stored at the explained moment; check its ids")

    async def _dated_facts(self, tenant: str, snapshot: Snapshot, explanation: Explanation) -> Mapping[Fact, Evidence]:
        """Return the stored facts of an explanation with their times and authors, as far as these are known."""
        facts = list(dict.fromkeys(one.fact for one in _evidence_in(explanation) if not one.is_contextual))
        times = await self._store.times.stored_since(tenant, snapshot, facts) if facts else ()
        dated: dict[Fact, Evidence] = {}
        for fact, since in zip(facts, times, strict=True):
            if since is None:
                continue
            if len(dated) < _MAX_AUTHORS and (entry := await entry_of_write(self._store.history, tenant, fact, since)):
                dated[fact] = Evidence(fact, since=entry.time, author=entry.author)
            else:
                dated[fact] = Evidence(fact, since=since.time, since_at_latest=since.is_at_latest)
        tuples = [fact for fact in dated if isinstance(fact, RelationTuple)]
        for fact, period in (await self._store.schedule.read_periods(tenant, snapshot, tuples)).items():
            if period.ends_at is not None:
                dated[fact] = dated[fact]._replace(until=time_at(period.ends_at))
        return dated

    async def _revocations(
        self, request: ExplainRequest, moment: _Moment, explanation: Explanation
    ) -> Sequence[HistoryEntry]:
        if explanation.verdict is Verdict.ALLOWED or request.question.permission in moment.plan.schema.rules:
            return ()
        evaluation = Evaluation(self._store, moment.plan, moment.snapshot, request.check, request.without)
        is_past = request.at is not None or bool(request.check.snap_token)  # the node's clock is not the database's
        until = moment.time if is_past else None
        return await revocations_of(self._store.history, evaluation, request, explanation, until=until)


def _evidence_in(explanation: Explanation) -> Iterator[Evidence]:
    yield from explanation.witness
    for step in explanation.tree.walk():
        yield from step.evidence


def _dated(evidence: Sequence[Evidence], dated: Mapping[Fact, Evidence]) -> Sequence[Evidence]:
    return [one if one.is_contextual else dated.get(one.fact, one) for one in evidence]


def _dated_step(step: Step, dated: Mapping[Fact, Evidence]) -> Step:
    return replace(step, evidence=_dated(step.evidence, dated), steps=[_dated_step(one, dated) for one in step.steps])
