"""Handles the Insight service: explains and replays checks, compares schemas, and searches decisions and history."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from ringward.api.rpc.permission import check_request_of
from ringward.api.services import takes
from ringward.api.streams import Responses
from ringward.convert import (
    RESULTS,
    VERDICTS,
    attribute_to_proto,
    context_from_proto,
    period_to_proto,
    time_from_proto,
    time_to_proto,
    tuple_from_proto,
    tuple_to_proto,
)
from ringward.decision_log.context_mask import EVERYTHING
from ringward.decision_log.streams import DecisionStreams
from ringward.explain.explainer import Explainer
from ringward.explain.explanation import (
    Event,
    Evidence,
    ExplainRequest,
    Explanation,
    FactChange,
    Paths,
    Proposal,
    Step,
)
from ringward.explain.impact.comparer import SchemaComparer
from ringward.explain.replay.replayer import MaskedContextNeeded, RecordedCheck, ReplayedCheck, Replayer
from ringward.explain.text import effect_lines, request_text, text_of
from ringward.history.entries import author_to_proto, entry_to_proto, history_page
from ringward.model.check import Question, Verdict
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.model.history import SCHEDULE_AUTHOR, UNKNOWN_AUTHOR, HistoryEntry
from ringward.model.periods import ALWAYS
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import base_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.base import Storage

_DEFAULT_DEPTH = 100  # for a recorded check without a depth
_OTHER_PATHS = {None: pb.OTHER_PATHS_UNSPECIFIED, False: pb.OTHER_PATHS_NONE, True: pb.OTHER_PATHS_SOME}


def explain_request_of(request: pb.ExplainRequest) -> ExplainRequest:
    """Convert the request of an Explain."""
    return ExplainRequest(
        check_request_of(request),
        paths=Paths.ALL if request.paths == pb.Paths.PATHS_ALL else Paths.SHORTEST,
        at=time_from_proto(request.at) if request.HasField("at") else None,
        without=tuple(tuple_from_proto(row) for row in request.without),
    )


@dataclass(frozen=True, slots=True)
class _ReplayBatch:
    """A parsed Replay request.

    Attributes:
        checks: For each record its check, or the error that makes it unusable.
    """

    tenant: str
    schema: str
    checks: Sequence[RecordedCheck | InvalidRequest]
    explains: bool


def _replay_request(request: pb.ReplayRequest) -> _ReplayBatch:
    return _ReplayBatch(request.tenant_id, request.schema, [*map(_recorded, request.decisions)], request.explain)


def _recorded(decision: pb.Decision) -> RecordedCheck | InvalidRequest:
    if decision.masked and not decision.masked_fields and not decision.context.ByteSize():
        return InvalidRequest("the context was not recorded: it was too large, or masked as a whole")
    try:
        question = Question(
            EntityRef.parse(decision.entity),
            decision.permission,
            SubjectRef.parse(decision.subject),
            tuple(decision.arguments),
        )
        return RecordedCheck(
            question,
            depth=decision.depth or _DEFAULT_DEPTH,
            snap_token=decision.snap_token,
            schema_version=decision.schema_version,
            context=context_from_proto(decision.context),
            recorded=VERDICTS.get(decision.can),
            # A masked record that does not name its masked fields may lack any of them.
            masks=tuple(decision.masked_fields or [EVERYTHING]) if decision.masked else (),
        )
    except InvalidRequest as error:
        return error


class InsightService:
    """Implements the Insight service, by delegating each RPC to its component."""

    def __init__(
        self,
        explainer: Explainer,
        replayer: Replayer,
        comparer: SchemaComparer,
        decision_streams: DecisionStreams,
        storage: Storage,
    ) -> None:
        self._explainer = explainer
        self._replayer = replayer
        self._comparer = comparer
        self._decision_streams = decision_streams
        self._storage = storage

    @takes(explain_request_of)
    async def explain(self, request: ExplainRequest) -> pb.ExplainResponse:
        """Explain a check, or raise the error that keeps it from being decided."""
        return explanation_to_proto(await self._explainer.explain(request))

    def decisions(self, request: pb.DecisionsRequest) -> Responses:
        """Stream records of the decision log; see ``DecisionStreams.answers``."""
        return self._decision_streams.answers(request, self._storage)

    def compare_schema(self, request: pb.CompareSchemaRequest) -> Responses:
        """Stream the comparison of a draft with a stored schema; see ``SchemaComparer.compare``."""
        return self._comparer.compare(request)

    async def history(self, request: pb.HistoryRequest) -> pb.HistoryResponse:
        """Return a page of the history; see ``history_page``."""
        return await history_page(self._storage, request)

    @takes(_replay_request)
    async def replay(self, request: _ReplayBatch) -> pb.ReplayResponse:
        """Evaluate recorded checks again, and return their answers in order."""
        checks = [check for check in request.checks if isinstance(check, RecordedCheck)]
        answers = iter(await self._replayer.replay(request.tenant, request.schema, checks, explains=request.explains))
        return pb.ReplayResponse(
            decisions=[
                pb.ReplayedDecision(error=str(check)) if isinstance(check, InvalidRequest) else _answered(next(answers))
                for check in request.checks
            ]
        )


def _answered(answer: ReplayedCheck) -> pb.ReplayedDecision:
    message = pb.ReplayedDecision(
        at_present=answer.is_at_present,
        sentence=answer.sentence,
        independent_of_masked=not isinstance(answer.outcome, MaskedContextNeeded),
    )
    if isinstance(answer.outcome, AuthzError):
        message.error = str(answer.outcome)
    else:
        message.can = RESULTS[answer.outcome]
    return message


def explanation_to_proto(explanation: Explanation) -> pb.ExplainResponse:
    """Return the message of an explanation."""
    cost = explanation.cost
    return pb.ExplainResponse(
        can=RESULTS[explanation.verdict],
        sentence=explanation.sentence,
        evidence=_evidence_to_proto(explanation.witness),
        changes=[_proposal_to_proto(one, explanation.question.subject) for one in explanation.proposals],
        obstacle=explanation.obstacle,
        blocking_rules=map(_step_to_proto, explanation.rules),
        request_change=_request_change_to_proto(explanation.request_change, explanation.question.subject),
        tree=_step_to_proto(explanation.tree),
        schema_version=explanation.schema_version,
        latest_schema_version=explanation.latest_schema_version,
        snap_token=explanation.snap_token,
        at=time_to_proto(explanation.at) if explanation.at else None,
        cost=pb.Cost(
            duration_us=round(cost.duration_s * 1e6),
            rounds=cost.rounds,
            entities_read=cost.entities_read,
            check_count=cost.check_count,
        ),
        text=text_of(explanation),
        revoked=map(_deletion_to_proto, explanation.revoked),
        events=map(_event_to_proto, explanation.events),
        until=time_to_proto(explanation.forecast.until) if explanation.forecast.until else None,
        until_unknown=not explanation.forecast.is_complete,
        other_paths=_OTHER_PATHS[explanation.has_other_paths],
        unknown_ids=[
            pb.UnknownId(entity=base_pb2.Entity(type=entity.type, id=entity.id), similar_ids=similar)
            for entity, similar in explanation.unknown_ids
        ],
        erased_subjects_missing=explanation.lacks_erased_subjects,
    )


def _deletion_to_proto(entry: HistoryEntry) -> pb.HistoryEntry:
    return entry_to_proto(entry._replace(author=UNKNOWN_AUTHOR) if entry.author == SCHEDULE_AUTHOR else entry)


def _event_to_proto(event: Event) -> pb.Event:
    return pb.Event(
        kind=f"EVENT_KIND_{event.kind.name}",
        tuple=tuple_to_proto(event.fact) if isinstance(event.fact, RelationTuple) else None,
        attribute=None if isinstance(event.fact, RelationTuple) else attribute_to_proto(event.fact),
        time=time_to_proto(event.time),
        author=author_to_proto(event.author) if event.author else None,
        until=time_to_proto(event.until) if event.until else None,
    )


def _evidence_to_proto(evidence: Iterable[Evidence]) -> list[pb.Evidence]:
    found = []
    for one in evidence:
        message = pb.Evidence(
            contextual=one.is_contextual,
            since_or_earlier=one.since_at_latest,
            redundant=one.is_redundant,
            lifts=one.lifts,
        )
        if isinstance(one.fact, RelationTuple):
            message.tuple.CopyFrom(tuple_to_proto(one.fact))
        else:
            message.attribute.CopyFrom(attribute_to_proto(one.fact))
        if one.since is not None:
            message.since.CopyFrom(time_to_proto(one.since))
        if one.until is not None:
            message.until.CopyFrom(time_to_proto(one.until))
        if one.author is not None:
            message.author.CopyFrom(author_to_proto(one.author))
        if one.rescheduled is not None:
            message.rescheduled.CopyFrom(entry_to_proto(one.rescheduled))
        found.append(message)
    return found


def _request_change_to_proto(proposal: Proposal | None, subject: SubjectRef) -> pb.RequestChange | None:
    if proposal is None:
        return None
    return pb.RequestChange(
        text=request_text(proposal.rules),
        rules=[pb.RuleChange(call=_step_to_proto(call), holds=holds) for call, holds in proposal.rules],
        stored=_proposal_to_proto(proposal, subject),
    )


def _proposal_to_proto(proposal: Proposal, subject: SubjectRef) -> pb.ChangeSet:
    return pb.ChangeSet(
        changes=[_change_to_proto(one, proposal) for one in proposal.changes],
        effects=[
            pb.Effect(
                entity=base_pb2.Entity(type=one.entity.type, id=one.entity.id),
                permission=one.name,
                granted=one.grants,
                others=one.on_others,
                certain=one.is_certain,
            )
            for one in proposal.effects
        ],
        effects_complete=proposal.is_complete,
        broad=proposal.is_broad,
        summary=effect_lines(proposal, subject),
        lifts=proposal.lifts,
    )


def _change_to_proto(change: FactChange, proposal: Proposal) -> pb.Change:
    is_missing = change.fact in proposal.missing
    if isinstance(change.fact, RelationTuple):
        starts_at, ends_at = period_to_proto(proposal.periods.get(change.fact, ALWAYS))
        return pb.Change(
            add=change.adds,
            tuple=tuple_to_proto(change.fact),
            replaces_start=starts_at,
            ends_at=ends_at,
            missing=is_missing,
        )
    before = proposal.replaced.get(change.fact)
    return pb.Change(
        add=change.adds,
        attribute=attribute_to_proto(change.fact),
        missing=is_missing,
        replaces=attribute_to_proto(before) if before else None,
    )


def _step_to_proto(step: Step) -> pb.Step:
    is_decided = isinstance(step.outcome, Verdict)
    return pb.Step(
        entity=base_pb2.Entity(type=step.entity.type, id=step.entity.id),
        name=step.name,
        can=RESULTS[step.outcome] if isinstance(step.outcome, Verdict) else None,
        error="" if is_decided else str(step.outcome),
        excluded=step.is_excluded,
        definition=step.definition,
        line=step.line,
        evidence=_evidence_to_proto(step.evidence),
        values=[pb.SeenValue(name=name, value=value) for name, value in step.values],
        steps=map(_step_to_proto, step.steps),
        left_out=step.left_out,
    )
