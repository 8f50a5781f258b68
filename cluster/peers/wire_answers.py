"""Converts answers, errors and hot questions to messages between nodes and back.

Answers to one question are cached in both forms, as in ``wire_requests``. An error whose class is not in ``KINDS`` is
sent as the nearest of its base classes that is.
"""

from __future__ import annotations

from functools import lru_cache

from google.protobuf.message import DecodeError

from ringward.cluster.invoker.results import CheckResults
from ringward.engine.decisions import Reason
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import (
    AuthzError,
    Conflict,
    DeadlineExceeded,
    DepthExhausted,
    ErrorCode,
    FailedPrecondition,
    InvalidRequest,
    InvalidSchema,
    LimitExceeded,
    Misconfigured,
    NotFound,
    NotServed,
    OutcomeUnknown,
    PermissionDenied,
    RuleFailed,
    SnapshotExpired,
    SnapshotOutdated,
    StorageFailed,
    Unauthenticated,
    Unavailable,
)
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb

_REMEMBERED = 1_024  # findings, about 500 bytes each
_MOST_REMEMBERED_BYTES = 512  # of one

_TO_PROTO = {
    Verdict.ALLOWED: pb.Outcome.VERDICT_ALLOWED,
    Verdict.DENIED: pb.Outcome.VERDICT_DENIED,
}
_NONE_IN_PROGRESS: frozenset[int] = frozenset()
_FROM_PROTO = {message: verdict for verdict, message in _TO_PROTO.items()}


def answer_to_proto(ask_id: int, outcome: CheckResults | AuthzError, age_s: float | None = None) -> pb.Answer:
    """The message with the outcome of a check. age_s: of the head it was answered at, if that was known before."""
    if isinstance(outcome, AuthzError):
        return pb.Answer(id=ask_id, error=error_to_proto(outcome))
    return pb.Answer(id=ask_id, finding=_bytes_of(outcome), staleness_s=age_s)


def outcome_from_proto(answer: pb.Answer) -> CheckResults | AuthzError:
    """The outcome of a check. Raises ValueError for a message that no node sends."""
    if answer.HasField("error"):
        return error_from_proto(answer.error)
    raw = answer.finding
    known = _decoded_plain(raw) if len(raw) <= _MOST_REMEMBERED_BYTES else None
    return known or _read(_parsed(raw))


def _bytes_of(answered: CheckResults) -> bytes:
    if len(answered.answers) == 1:
        (answer,) = answered.answers
        if isinstance(answer.outcome, Verdict):
            reason = answered.reason()
            return _encoded_answer(
                answer.outcome,
                answer.check_count,
                answered.snapshot,
                answered.schema_version,
                reason,
                reason is not None and any(answered.cached),
            )
    return _message_of(answered).SerializeToString()


@lru_cache(_REMEMBERED)
def _encoded_answer(
    verdict: Verdict, check_count: int, snapshot: Snapshot, schema_version: str, reason: Reason | None, is_cached: bool
) -> bytes:
    answers = (CheckAnswer(verdict, check_count),)
    results = CheckResults(answers, snapshot, schema_version, reasons=(reason,), cached=(is_cached,))
    return _message_of(results).SerializeToString()


def _message_of(answered: CheckResults) -> pb.Finding:
    finding = pb.Finding(schema_version=answered.schema_version)
    _put_snapshot(finding.snapshot, answered.snapshot)
    finding.outcomes.extend(map(outcome_message, answered.answers))
    for number, reason in enumerate(answered.reasons):
        if reason is not None:
            finding.outcomes[number].reason.facts.extend(reason)
            finding.outcomes[number].cached = bool(answered.cached and answered.cached[number])
    return finding


@lru_cache(_REMEMBERED)
def _decoded_plain(raw: bytes) -> CheckResults | None:
    """The results, if they can be shared: not with errors in them, since an exception may be raised only once."""
    finding = _parsed(raw)
    is_plain = not any(each.HasField("error") for each in finding.outcomes)
    return _read(finding) if is_plain else None


def _parsed(raw: bytes) -> pb.Finding:
    try:
        return pb.Finding.FromString(raw)
    except DecodeError as error:
        raise ValueError("this is no finding") from error


def _read(finding: pb.Finding) -> CheckResults:
    has_reasons = any(one.HasField("reason") for one in finding.outcomes)
    return CheckResults(
        answers=tuple(map(outcome_of, finding.outcomes)),
        snapshot=_snapshot_from_proto(finding.snapshot),
        schema_version=finding.schema_version,
        reasons=tuple(map(_reason_of, finding.outcomes)) if has_reasons else (),
        cached=tuple(one.cached for one in finding.outcomes) if has_reasons else (),
    )


def _reason_of(outcome: pb.Outcome) -> Reason | None:
    return tuple(outcome.reason.facts) if outcome.HasField("reason") else None


def outcome_message(answer: CheckAnswer) -> pb.Outcome:
    """The message with the answer to one question."""
    if isinstance(answer.outcome, AuthzError):
        return pb.Outcome(error=error_to_proto(answer.outcome), check_count=answer.check_count)
    return pb.Outcome(verdict=_TO_PROTO[answer.outcome], check_count=answer.check_count)


def outcome_of(outcome: pb.Outcome) -> CheckAnswer:
    """The answer to one question. Raises ValueError for a message that no node sends."""
    if outcome.HasField("error"):
        return CheckAnswer(error_from_proto(outcome.error), outcome.check_count)
    if outcome.verdict not in _FROM_PROTO:
        raise ValueError(f"no verdict: {outcome.verdict}")
    return CheckAnswer(_FROM_PROTO[outcome.verdict], outcome.check_count)


def _put_snapshot(message: pb.Snapshot, snapshot: Snapshot) -> None:
    message.xmin, message.xmax = snapshot.xmin, snapshot.xmax
    if snapshot.in_progress:
        message.in_progress.extend(sorted(snapshot.in_progress))


def _snapshot_from_proto(snapshot: pb.Snapshot) -> Snapshot:
    in_progress = snapshot.in_progress
    return Snapshot(snapshot.xmin, snapshot.xmax, frozenset(in_progress) if in_progress else _NONE_IN_PROGRESS)


# --- errors ---

KINDS: dict[str, type[AuthzError]] = {
    "AuthzError": AuthzError,
    "Conflict": Conflict,
    "DeadlineExceeded": DeadlineExceeded,
    "DepthExhausted": DepthExhausted,
    "FailedPrecondition": FailedPrecondition,
    "InvalidRequest": InvalidRequest,
    "InvalidSchema": InvalidSchema,
    "LimitExceeded": LimitExceeded,
    "Misconfigured": Misconfigured,
    "NotFound": NotFound,
    "NotServed": NotServed,
    "OutcomeUnknown": OutcomeUnknown,
    "PermissionDenied": PermissionDenied,
    "RuleFailed": RuleFailed,
    "SnapshotExpired": SnapshotExpired,
    "SnapshotOutdated": SnapshotOutdated,
    "StorageFailed": StorageFailed,
    "Unauthenticated": Unauthenticated,
    "Unavailable": Unavailable,
}
"""The names of errors on the wire, which stay when a class is renamed."""

_NAMES = {kind: name for name, kind in KINDS.items()}
_CODES = {code.value: code for code in ErrorCode}


def error_to_proto(error: AuthzError) -> pb.Error:
    """The message of an error. Characters that are not valid Unicode are replaced."""
    kind = next(ancestor for ancestor in type(error).__mro__ if ancestor in _NAMES)
    message = pb.Error(kind=_NAMES[kind], message=_valid_text(str(error)), code=error.code or 0)
    if isinstance(error, LimitExceeded) and error.retry_after_s is not None:
        message.retry_after_s = error.retry_after_s
    if isinstance(error, InvalidSchema):
        message.place.line, message.place.column = error.line, error.column
        message.place.source_line, message.place.hint = _valid_text(error.source_line), _valid_text(error.hint)
    return message


def error_from_proto(message: pb.Error) -> AuthzError:
    """The error. A kind that only newer nodes know becomes Unavailable."""
    kind = KINDS.get(message.kind, Unavailable)
    code = _CODES.get(message.code)
    if kind is InvalidSchema:
        return _schema_error(message, code)
    if kind is LimitExceeded:
        retry_after_s = message.retry_after_s if message.HasField("retry_after_s") else None
        return LimitExceeded(message.message, code, retry_after_s=retry_after_s)
    if kind is DepthExhausted or kind is NotServed:  # their code is always the same
        return kind(message.message)
    return kind(message.message, code)


def _schema_error(message: pb.Error, code: ErrorCode | None) -> InvalidSchema:
    place = message.place
    return InvalidSchema(
        message.message.removeprefix(f"{place.line}:{place.column}: "),
        line=place.line,
        column=place.column,
        code=code or ErrorCode.SCHEMA_PARSE,
        source_line=place.source_line,
        hint=place.hint,
    )


def _valid_text(text: str) -> str:
    return text.encode(errors="replace").decode()


# --- hot questions, for nodes that join ---


def hot_question_to_proto(request: CheckRequest) -> pb.KeptAnswer:
    """The message of a hot question. Earlier releases expect a verdict, and ignore it since it has no evidence."""
    (question,) = request.questions
    scope = (request.tenant, request.schema_version, "")
    key = (*scope, *question.entity, question.permission, *question.subject, *question.arguments)
    return pb.KeptAnswer(key=key, depth=request.depth, outcome=pb.Outcome(verdict=pb.Outcome.VERDICT_DENIED))


def hot_question_from_proto(message: pb.KeptAnswer) -> CheckRequest | None:
    """The request for a hot question; None if it had a context. Raises ValueError for a key with too few parts."""
    tenant, version, digest, entity_type, entity_id, permission, kind, subject_id, relation, *arguments = message.key
    subject = SubjectRef(kind, subject_id, relation)
    question = Question(EntityRef(entity_type, entity_id), permission, subject, tuple(arguments))
    return None if digest else CheckRequest(tenant, (question,), message.depth, schema_version=version)
