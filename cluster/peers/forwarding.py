"""Forwards checks and reads to other nodes as the public messages, and reads their answers.

Each call carries this node's terms (``../invoker/state/offers.py``). If a peer gives no answer, for whatever reason,
this node answers itself, and so also finds the error of a bad request. Only a node that has lost the writer gets errors
back, since its memory may allow what a peer has refused. ``api/rpc/peer_calls.py`` is the other end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

from google.protobuf.message import DecodeError, Message

from ringward.cluster import tenants
from ringward.cluster.invoker.results import CheckResults, NoAnswer, PeerCall, ReadResult, WriterStatus
from ringward.cluster.invoker.state.offers import Offer, state_of_answer
from ringward.cluster.invoker.state.state import State
from ringward.cluster.peers.peer import Peer
from ringward.cluster.peers.peers import Peers
from ringward.cluster.peers.stream import Ask
from ringward.cluster.peers.wire import encode_terms, error_from_proto, snapshot_from_proto
from ringward.cluster.tenants import ClockUncertain
from ringward.convert import VERDICTS, context_to_proto
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest, PermissionsRequest
from ringward.model.current_call import (
    current_call,
)
from ringward.model.errors import ErrorCode
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, SubjectsRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.base.v1 import service_pb2 as public
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.telemetry.spans import SpanKind, current_span

PATIENCE_S = 1.0
"""How long an owner may take before this node answers itself; half of the caller's time if that is less.

A longer time avoids duplicate work when owners are slow under load, and a shorter one helps callers when an owner
hangs. A lookup or an expansion may take longer, as long as its node keeps sending frames. So may each call for an exact
answer from a node that has lost the writer, whose own answer would be stale.
"""

_OUTAGE_PATIENCE_S = 0.25
"""The same if this node has lost the writer, and the owner's answer may be as stale as one from memory.

The call may have waited a second for a silent writer already, and the owner may be about to do the same.
"""

READ_BACK_S = 0.5
"""How long a write waits for a peer to read it back."""

_NO_REQUEST = pb.ReadBackRequest()  # no bytes

_Read = FilterRequest | ExpandRequest | EntitiesRequest | SubjectsRequest | PermissionsRequest


class Forwarder:
    """Creates the calls to peers; implements ``PeerChecks``.

    Args:
        on_loading: Called with the tenant of an answer whose sender is still loading that tenant.

    Attributes:
        reads: The number of forwarded lookups and expansions.
    """

    def __init__(self, peers: Peers, *, on_loading: Callable[[str], None]) -> None:
        self.peers = peers
        self.is_avoided = peers.is_avoided
        self.on_loading = on_loading
        self.reads = 0

    def check(self, address: str, request: CheckRequest, offer: Offer | None) -> PeerCall[CheckResults]:
        """See ``PeerChecks``."""
        method = pb.METHOD_CHECK if len(request.questions) == 1 else pb.METHOD_BULK_CHECK
        return _OutgoingCall(self, address, offer, method, request, _check_message, _check_results)

    def read[M: Message](
        self,
        address: str,
        request: _Read,
        offer: Offer | None,
        *,
        method: pb.Method,
        message: Callable[[], Message],
        response_type: type[M],
    ) -> PeerCall[ReadResult[M]]:
        """Create the call for a lookup or an expansion, without sending it.

        Args:
            message: Builds the request's message, or raises ValueError.
        """
        self.reads += 1
        return _OutgoingCall(
            self,
            address,
            offer,
            method,
            request,
            lambda _: message(),
            lambda call, at: ReadResult(response_type.FromString(call.response), at),
        )

    def read_back(self, address: str, tenant: str, offer: Offer) -> PeerCall[State]:
        """See ``PeerChecks``."""
        request = pb.ReadBackRequest(tenant=tenant)
        return _OutgoingCall(self, address, offer, pb.METHOD_READ_BACK, request, lambda it: it, lambda _, at: at)

    def writer_status(self, address: str, offer: Offer) -> PeerCall[WriterStatus]:
        """See ``PeerChecks``."""
        return _OutgoingCall(self, address, offer, pb.METHOD_WRITER_STATUS, _NO_REQUEST, lambda it: it, _writer_status)


def common_fields(request: CheckRequest | _Read) -> dict[str, Any]:
    """Return the fields that the messages of all requests have.

    Raises ValueError for a context that cannot be converted to a message.
    """
    metadata = {"snap_token": request.snap_token, "schema_version": request.schema_version}
    fields: dict[str, Any] = {"tenant_id": request.tenant, "metadata": metadata}
    if request.context is not NO_CONTEXT:
        fields["context"] = context_to_proto(request.context)
    return fields


def fields_of(reference: EntityRef | SubjectRef) -> dict[str, str]:
    """Return the fields of an entity's or a subject's message."""
    return dict(zip(("type", "id", "relation"), reference, strict=False))


class _OutgoingCall[T](Ask):
    """A forwarded call with its span; implements ``PeerCall``."""

    __slots__ = (
        *("_forwarder", "_address", "_offer", "_method", "_asked", "_message_of", "_parse"),
        *("_peer", "_refusal", "_span", "questions"),
    )

    def __init__(
        self,
        forwarder: Forwarder,
        address: str,
        offer: Offer | None,
        method: pb.Method,
        request: CheckRequest | _Read | pb.ReadBackRequest,
        message_of: Callable[[Any], Message],
        parse: Callable[[_OutgoingCall[T], State], T],
    ) -> None:
        self._forwarder = forwarder
        self._address = address
        self._offer = offer
        self._method = method
        self._asked = request
        self._message_of = message_of
        self._parse = parse
        self.questions = len(request.questions) if isinstance(request, CheckRequest) else 0

    def send(self, on_end: Callable[[], object], left_s: float | None, message: bytes | None) -> None:
        is_read_back = self._method == pb.METHOD_READ_BACK
        is_patient = not (self.questions or is_read_back) or bool(self._offer and self._offer.terms.is_cut_off)
        is_optional = self._offer is not None and self._offer.has_fallback
        timeout_s = READ_BACK_S if is_read_back else _patience_s(self._offer)
        if left_s is not None:
            timeout_s = min(timeout_s, left_s / 2)
        Ask.__init__(self, b"", on_end, timeout_s=timeout_s, is_patient=is_patient, is_optional=is_optional)
        span = current_span()
        call = current_call()
        self._span = span = span and span.child("peer.ask", SpanKind.CLIENT)
        self._peer: Peer | None = None
        self._refusal: asyncio.Handle | None = None
        request_id = call.given_id
        call.peer = self._address
        call.wait_for("peer")
        # A plain check needs no options: its method is the default, 0.
        if self._method or request_id or span or call.wants_reasons:
            self.options = pb.AskOptions(method=self._method, request_id=request_id, wants_reasons=call.wants_reasons)
            if span is not None:
                self.options.traceparent = span.traceparent
                self.options.tracestate = span.tracestate
                span.set_attribute("network.peer.address", self._address)
                span.set_attribute("ringward.questions", self.questions)
        try:
            if self._offer is None:
                raise NoAnswer("no head confirms the snap token, or this node's last write")
            self.terms = encode_terms(self._offer.terms)
            self.request = message or self._message_of(self._asked).SerializeToString()
            self._peer = self._forwarder.peers.at(self._address)
            self._peer.ask(self)
        except (NoAnswer, ValueError, RecursionError, DecodeError) as error:
            # The last three: not every context fits into a message.
            self.failure = str(error)
            # ``PeerCall`` promises that on_end runs in a later iteration of the event loop, even for a call that was
            # not sent.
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
        result = None
        # Both refer back to this call. Break the cycles, so that it is freed without the garbage collector.
        self.on_end = _nothing
        self._refusal = None
        current_call().wait_for(None)
        if self.details is not None and self.details.is_loading:
            self._forwarder.on_loading(self._asked.tenant)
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
        offer = self._offer
        if self.details and self.details.is_clock_uncertain and offer and not (offer.state or offer.has_fallback):
            # This node has neither the writer nor the tenant, and other holders are as uncertain.
            raise ClockUncertain(self.failure, ErrorCode.EXECUTION)
        if self.details and self.details.HasField("error") and offer and offer.terms.is_cut_off:
            raise error_from_proto(self.details.error)
        return result

    def _answered_at(self) -> State:
        """Return the state of the answer.

        Raises NoAnswer if the owner has chosen an older state than the offer accepts.
        """
        offer = self._offer
        details = self.details
        reported = None
        assert offer is not None, "it was not sent without one"
        if details is not None:
            age_s = details.staleness_s if details.HasField("staleness_s") else None
            snapshot = snapshot_from_proto(details.snapshot)
            reported = State(offer.terms.database, snapshot, details.schema_version, details.is_token_replaced, age_s)
        if (state := state_of_answer(offer, reported)) is None:
            raise NoAnswer("this node knows of a newer state")
        return state


def _writer_status(call: _OutgoingCall[WriterStatus], _state: State) -> WriterStatus:
    status = pb.WriterStatus.FromString(call.response)
    return WriterStatus(status.is_connected, status.head_age_s)


def _check_results(call: _OutgoingCall[CheckResults], state: State) -> CheckResults:
    answers = _single_answer(call.response) if call.questions == 1 else _bulk_answers(call.response)
    if len(answers) != call.questions:
        raise LookupError(f"{len(answers)} answers to {call.questions} questions")
    if call.details is None:
        return CheckResults(answers, state)
    if errors := call.details.question_errors:
        answers = [
            CheckAnswer(error_from_proto(errors[number]), each.check_count) if number in errors else each
            for number, each in enumerate(answers)
        ]
    reasons = call.details.reasons
    return CheckResults(answers, state, [tuple(each.facts) for each in reasons], [each.is_cached for each in reasons])


def _nothing() -> None:
    """Do nothing, in place of the callback of a call that has ended."""


def _patience_s(offer: Offer | None) -> float:
    if offer is None or offer.state is not None or offer.terms.is_cut_off:
        return PATIENCE_S
    if offer.has_fallback:
        return _OUTAGE_PATIENCE_S
    # Only a peer can give a stale answer, and it may first have to find out that the writer is silent.
    return PATIENCE_S + (tenants.PATIENCE_S if offer.terms.bound.outage_s else 0.0)


@lru_cache(1_000)
def _single_answer(raw: bytes) -> Sequence[CheckAnswer]:
    """Parse the response to a single check, with a cache, since few distinct ones occur."""
    return (_answer_of(public.PermissionCheckResponse.FromString(raw)),)


def _bulk_answers(raw: bytes) -> Sequence[CheckAnswer]:
    return tuple(map(_answer_of, public.PermissionBulkCheckResponse.FromString(raw).results[:]))


def _answer_of(response: public.PermissionCheckResponse) -> CheckAnswer:
    return CheckAnswer(VERDICTS[response.can], response.metadata.check_count)


def _check_message(request: CheckRequest) -> Message:
    """Build the public message for a request that did not arrive as one, or was changed.

    Raises ValueError as ``common_fields``.
    """
    fields = common_fields(request)
    fields["metadata"]["depth"] = request.depth
    fields["arguments"] = [{"computed_attribute": {"name": name}} for name in request.questions[0].arguments]
    items: list[Any] = [
        {"entity": fields_of(each.entity), "permission": each.permission, "subject": fields_of(each.subject)}
        for each in request.questions
    ]
    if len(items) == 1:
        return public.PermissionCheckRequest(**fields, **items[0])
    return public.PermissionBulkCheckRequest(**fields, items=items)
