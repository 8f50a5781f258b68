"""Forwards checks and reads to other nodes as the public messages, and reads their answers.

Each call carries this node's terms (``SnapshotResolver.terms_for``).

Only successes come back. If a peer gives no answer, for whatever reason, this node answers itself, and so finds the
error of a bad request too. ``peer_calls.py`` is the other end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, Generic, TypeVar

from google.protobuf.message import DecodeError, Message

from ringward.api.convert import VERDICTS, context_to_proto
from ringward.api.rpc.pages import PageCursor
from ringward.cluster.invoker.results import CheckResults, NoAnswer, PeerCall
from ringward.cluster.invoker.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.state import State, StateRequest
from ringward.cluster.peers.peer import Peer
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.stream import Ask
from ringward.cluster.peers.wire import encode_terms, snapshot_from_proto
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest
from ringward.model.current_call import (
    current_call,
    wants_reasons,
)
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, PageOf, SubjectsRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.base.v1 import service_pb2 as public
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.proto.ringward.v1 import lookup_pb2
from ringward.telemetry.spans import SpanKind, current_span

PATIENCE_S = 1.0
"""How long an owner may take before this node answers itself; half of the caller's time if that is less.

Longer spares work when owners are slow under load, shorter spares callers waiting for an owner that hangs. A read may
take longer, as long as its node is heard.
"""

T = TypeVar("T")
M = TypeVar("M", bound=Message)
Read = FilterRequest | ExpandRequest | PageOf[EntitiesRequest] | PageOf[SubjectsRequest]


class Forwarder:
    """Makes the calls for peers. A state is None if this node cannot read the head.

    on_loading: called with the tenant of an answer whose sender is still loading it.
    """

    def __init__(self, peers: Peers, resolver: SnapshotResolver) -> None:
        self.peers = peers
        self.resolver = resolver
        self.on_loading: Callable[[str], None] = lambda _: None

    def check(
        self, address: str, request: CheckRequest, wanted: StateRequest, state: State | None
    ) -> PeerCall[CheckResults]:
        """See ``NewPeerCheck``."""
        method = pb.METHOD_CHECK if len(request.questions) == 1 else pb.METHOD_BULK_CHECK
        return _ForwardedCall(self, address, method, request, wanted, state, _check_results)

    def read(
        self,
        address: str,
        request: Read,
        wanted: StateRequest,
        state: State | None,
        *,
        method: pb.Method,
        response_type: type[M],
    ) -> PeerCall[tuple[M, State]]:
        """The call for a lookup or an expansion."""
        return _ForwardedCall(
            self,
            address,
            method,
            request,
            wanted,
            state,
            lambda call, at: (response_type.FromString(call.response), at),
        )


class _ForwardedCall(Ask, Generic[T]):
    """A call with its span. Fulfils ``PeerCall``."""

    __slots__ = (
        *("_forwarder", "_address", "_method", "_asked", "_wanted", "_state", "_parse"),
        *("_terms", "_max_age_s", "_peer", "_refusal", "_span", "questions"),
    )

    def __init__(
        self,
        forwarder: Forwarder,
        address: str,
        method: pb.Method,
        request: CheckRequest | Read,
        wanted: StateRequest,
        state: State | None,
        parse: Callable[[_ForwardedCall[T], State], T],
    ) -> None:
        self._forwarder, self._address, self._method = forwarder, address, method
        self._asked, self._wanted, self._state, self._parse = request, wanted, state, parse
        self.questions = len(request.questions) if isinstance(request, CheckRequest) else 0

    def send(self, on_end: Callable[[], object], left_s: float | None, message: bytes | None) -> None:
        Ask.__init__(self, b"", on_end, timeout_s=_patience_s(left_s), is_patient=not self.questions)
        span, call = current_span(), current_call()
        self._span = span = span and span.child("peer.ask", SpanKind.CLIENT)
        self._peer: Peer | None = None
        self._refusal: asyncio.Handle | None = None
        request_id = ""
        if call is not None:
            request_id, call.peer = call.given_id, self._address
            call.wait_for("peer")
        if self._method or request_id or span or wants_reasons():
            self.options = pb.AskOptions(method=self._method, request_id=request_id, wants_reasons=wants_reasons())
            if span is not None:
                self.options.traceparent, self.options.tracestate = span.traceparent, span.tracestate
                span.set_attribute("network.peer.address", self._address)
                span.set_attribute("ringward.questions", self.questions)
        try:
            if not (offer := self._forwarder.resolver.terms_for(self._wanted, self._state)):
                raise NoAnswer("no head confirms the snap token, or this node's last write")
            self._terms, self._max_age_s = offer
            self.terms = encode_terms(self._terms)
            self.request = message or _message_of(self._asked).SerializeToString()
            self._peer = self._forwarder.peers.at(self._address)
            self._peer.ask(self)
        except (NoAnswer, ValueError, RecursionError, DecodeError) as error:  # not every context fits into a message
            self.failure = str(error)
            self._refusal = asyncio.get_running_loop().call_soon(on_end)

    def cancel(self) -> None:
        if self._refusal is not None:
            self._refusal.cancel()
        elif self._peer is not None:
            self._peer.give_up(self)
        self.on_end = _nothing
        if self._span is not None:
            self._span.set_attribute("ringward.cancelled", True)
            self._span.end()

    def result(self) -> T | None:
        result, self.on_end, self._refusal = None, _nothing, None  # both refer to this call
        if (call := current_call()) is not None:
            call.wait_for(None)
        if self.details is not None and self.details.is_loading:
            self._forwarder.on_loading(self._wanted.tenant)
        if not self.failure:
            try:
                result = self._parse(self, self._answered_at())
            except (NoAnswer, DecodeError, LookupError) as error:
                self.failure = f"its response cannot be used: {error}"
        if (span := self._span) is not None:
            span.set_attribute("ringward.outcome", "no answer" if self.failure else "answered")
            if self.failure:
                span.set_error(self.failure)
            span.end()
        return result

    def _answered_at(self) -> State:
        """Raises NoAnswer if the owner has chosen an older state than the terms accept."""
        state, details = self._state, self.details
        if state is not None and self._terms.schema_version:
            return state if details is None else replace(state, snapshot=snapshot_from_proto(details.snapshot))
        if details is None or details.staleness_s > self._max_age_s:
            raise NoAnswer("this node knows of a newer state")
        age_s = details.staleness_s if details.HasField("staleness_s") else None
        snapshot = snapshot_from_proto(details.snapshot)
        return State(self._terms.database, snapshot, details.schema_version, details.is_token_replaced, age_s)


def _check_results(call: _ForwardedCall[CheckResults], state: State) -> CheckResults:
    answers = (_single_answer if call.questions == 1 else _bulk_answers)(call.response)
    if len(answers) != call.questions:
        raise LookupError(f"{len(answers)} answers to {call.questions} questions")
    if call.details is None:
        return CheckResults(answers, state)
    reasons = call.details.reasons
    return CheckResults(answers, state, [tuple(each.facts) for each in reasons], [each.is_cached for each in reasons])


def _nothing() -> None:
    """Replaces the callback of a call that has ended."""


def _patience_s(left_s: float | None) -> float:
    return PATIENCE_S if left_s is None else min(PATIENCE_S, left_s / 2)


@lru_cache(1_000)
def _single_answer(raw: bytes) -> Sequence[CheckAnswer]:
    return (_answer_of(public.PermissionCheckResponse.FromString(raw)),)


def _bulk_answers(raw: bytes) -> Sequence[CheckAnswer]:
    return tuple(map(_answer_of, public.PermissionBulkCheckResponse.FromString(raw).results[:]))


def _answer_of(response: public.PermissionCheckResponse) -> CheckAnswer:
    return CheckAnswer(VERDICTS[response.can], response.metadata.check_count)


def _message_of(request: CheckRequest | Read) -> Message:
    """The public message of a request that came in another form, or was changed. Raises ValueError."""
    wanted = request.of if isinstance(request, PageOf) else request
    metadata: dict[str, Any] = {"snap_token": wanted.snap_token, "schema_version": wanted.schema_version}
    fields: dict[str, Any] = {"tenant_id": wanted.tenant, "metadata": metadata}
    if wanted.context is not NO_CONTEXT:
        fields["context"] = context_to_proto(wanted.context)
    if isinstance(wanted, CheckRequest):
        metadata["depth"] = wanted.depth
        fields["arguments"] = [{"computed_attribute": {"name": name}} for name in wanted.questions[0].arguments]
        items: list[Any] = [
            {"entity": _fields(each.entity), "permission": each.permission, "subject": _fields(each.subject)}
            for each in wanted.questions
        ]
        if len(items) == 1:
            return public.PermissionCheckRequest(**fields, **items[0])
        return public.PermissionBulkCheckRequest(**fields, items=items)
    fields["permission"] = wanted.permission
    if isinstance(wanted, ExpandRequest):
        return public.PermissionExpandRequest(**fields, entity=_fields(wanted.entity))
    if isinstance(wanted, FilterRequest):
        metadata["depth"] = wanted.depth
        fields |= {"entity_type": wanted.entity_type, "columns": wanted.columns}
        return lookup_pb2.FilterRequest(**fields, subject=_fields(wanted.subject))
    assert isinstance(request, PageOf)
    fields["page_size"] = request.size
    if wanted.beyond:
        fields["continuous_token"] = PageCursor(wanted.snap_token, wanted.schema_version, wanted.beyond).token
    if isinstance(wanted, SubjectsRequest):
        fields["subject_reference"] = {"type": wanted.subject_type, "relation": wanted.subject_relation}
        return public.PermissionLookupSubjectRequest(**fields, entity=_fields(wanted.entity))
    metadata["depth"] = wanted.depth
    fields["scope"] = {kind: {"data": list(ids)} for kind, ids in wanted.scope.items()}
    return public.PermissionLookupEntityRequest(
        **fields, entity_type=wanted.entity_type, subject=_fields(wanted.subject)
    )


def _fields(reference: EntityRef | SubjectRef) -> dict[str, str]:
    return dict(zip(("type", "id", "relation"), reference, strict=False))
