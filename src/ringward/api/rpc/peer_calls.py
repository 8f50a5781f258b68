"""Answers the calls that other nodes forward, through the batches and handlers that serve clients.

The *called node* is the one that received a call from its client. It has admitted, validated and observed the call, and
writes its decision log. This node only answers, and never forwards the call again. ``cluster/peers/forwarding.py`` is
the other end.

The called node also chooses the snapshot and the schema version (``PeerTerms``). A call is answered on those terms, or
refused; no setting of this node applies. A check waits for a head read only if this node does not know its tenant at
the given snapshot yet.

A called node that is *cut off* has lost the writer, and asks for an exact answer. It also gets the errors of a request,
or it would answer from its memory instead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextvars import Context
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

import structlog
from google.protobuf.message import DecodeError, Message

from ringward.api.checks.batched_call import BatchedCall
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.request_cache import MAX_CACHED_REQUEST_BYTES, RequestCache
from ringward.api.rpc.grants import GrantService
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.api.rpc.reads import ReadHandler
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.invoker.state.state import State, has_reached
from ringward.cluster.peers.forwarding import READ_BACK_S
from ringward.cluster.peers.request_handler import Reply
from ringward.cluster.peers.wire import decode_terms, error_to_proto, snapshot_to_proto
from ringward.cluster.tenants import ClockUncertain, HeadNeed
from ringward.model.check import CheckAnswer, Verdict
from ringward.model.current_call import (
    EXACT,
    CurrentCall,
    set_call,
)
from ringward.model.errors import REQUEST_ERRORS, AuthzError, LimitExceeded, Unavailable, drop_tracebacks
from ringward.model.lookup import PageOf
from ringward.proto.base.v1 import service_pb2 as public
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.proto.ringward.v1 import grants_pb2, lookup_pb2
from ringward.storage.base import Storage
from ringward.telemetry.spans import Span, error_text, set_span

if TYPE_CHECKING:
    from ringward.telemetry.tracing import Tracer

log = structlog.get_logger(__name__)

MAX_BACKLOG_S = 0.25
"""While a tenant's forwarded checks wait longer than this, further ones are refused at once.

Otherwise the called node would stop waiting and evaluate them itself, and each would be evaluated twice.
"""

# Shorter than the called node's timeout, or a large change would count against this node's breaker.
_READ_BACK_S = 0.8 * READ_BACK_S

_UNDECIDED = CheckAnswer(Verdict.DENIED, 0)  # in a response, for a question whose error is in the details


class PeerCalls:
    """The handlers and caches that all forwarded calls share.

    Args:
        invoker: Answers on this node.
        storage: Has the times of relationships, for lists of grants.
        me: This node's address.
        count_received: See ``Placement``.
        on_write: Called when a peer is about to acknowledge a write.
        tracer: Continues the traces of peers.
    """

    def __init__(
        self,
        invoker: Invoker,
        *,
        storage: Storage,
        me: str,
        count_received: Callable[[str], None],
        on_write: Callable[[], None] = lambda: None,
        tracer: Tracer | None = None,
    ) -> None:
        permission = PermissionService(invoker)
        lookup = LookupService(invoker)
        self.check = permission.check
        self.methods: Mapping[int, tuple[type[Message], Any]] = {
            pb.METHOD_CHECK: (public.PermissionCheckRequest, permission.check),
            pb.METHOD_BULK_CHECK: (public.PermissionBulkCheckRequest, permission.bulk_check),
            pb.METHOD_EXPAND: (public.PermissionExpandRequest, permission.expand),
            pb.METHOD_LOOKUP_ENTITY: (public.PermissionLookupEntityRequest, permission.lookup_entity),
            pb.METHOD_LOOKUP_ENTITY_STREAM: (public.PermissionLookupEntityRequest, permission.entity_stream_part),
            pb.METHOD_LOOKUP_SUBJECT: (public.PermissionLookupSubjectRequest, permission.lookup_subject),
            pb.METHOD_SUBJECT_PERMISSION: (public.PermissionSubjectPermissionRequest, permission.all_permissions),
            pb.METHOD_SUBJECTS: (public.PermissionLookupSubjectRequest, lookup.subjects),
            pb.METHOD_FILTER: (lookup_pb2.FilterRequest, lookup.filter),
            pb.METHOD_GRANTS: (grants_pb2.ListGrantsRequest, GrantService(storage, invoker).list),
        }
        self.tenants = invoker.tenants
        self.count_received = count_received
        self.on_write = on_write
        self.new_call = partial(_IncomingCall, self)
        self._me = me
        self._tracer = tracer
        self._checks = RequestCache(self._parse)

    def read(self, method: int, raw: bytes) -> Any:
        """Parse a request into the argument of its method's handler.

        Small checks are cached.
        """
        is_small_check = method == pb.METHOD_CHECK and len(raw) <= MAX_CACHED_REQUEST_BYTES
        return self._checks.read(raw, method, raw) if is_small_check else self._parse(method, raw)

    def span_of(self, options: pb.AskOptions) -> Span | None:
        """Start the span in which this node answers a traced call."""
        if self._tracer is None or not options.traceparent:
            return None
        span = self._tracer.resume("peer.answer", options.traceparent, tracestate=options.tracestate)
        if span is not None:
            span.set_attribute("ringward.node", self._me)
        return span

    def _parse(self, method: int, raw: bytes) -> Any:
        request_type, handler = self.methods[method]
        return handler.form(request_type.FromString(raw))


class _IncomingCall(BatchedCall):
    """A call that a peer has forwarded; implements ``ForwardedCall``."""

    __slots__ = ("_calls", "_id", "_send", "_span")

    def __init__(self, calls: PeerCalls, call_id: int, send: Reply) -> None:
        self._calls = calls
        self._id = call_id
        self._send = send
        self._context = Context()
        # The called node observes the call, so no wait is recorded here, and the call is never dropped.
        self._began_s = inf
        self._span: Span | None = None
        self._open(calls.check)

    def begin(self, request: bytes, options: pb.AskOptions | None, terms: bytes, *, must_wait: bool) -> None:
        self._context.run(self._begin, request, options, terms, must_wait)

    def cancel(self) -> None:
        self._is_open = False
        self._stop()
        if self._span is not None:
            self._span.set_attribute("ringward.cancelled", True)
            self._span.end()

    def _begin(self, raw: bytes, options: pb.AskOptions | None, raw_terms: bytes, must_wait: bool) -> None:
        calls = self._calls
        method = pb.METHOD_CHECK
        self._call = CurrentCall(request_id=options.request_id if options else "")
        set_call(self._call)
        if options is not None:
            method = options.method
            self._call.wants_reasons = options.wants_reasons
            self._span = calls.span_of(options)
            set_span(self._span)
            if method == pb.METHOD_WRITER_STATUS:
                self._task = asyncio.get_running_loop().create_task(self._report_writer(raw_terms))
                return
            if method == pb.METHOD_READ_BACK:
                calls.on_write()
                self._task = asyncio.get_running_loop().create_task(self._read_back(raw))
                return
        try:
            self._terms = terms = decode_terms(raw_terms)
            self._call.bound = terms.bound
            handler = calls.methods[method][1]
            request = calls.read(method, raw)
        except Exception:  # a method of a later release, or a context that is nested too deeply for a message
            self._end(b"", pb.AnswerDetails(refusal="it cannot read the request"))
            return
        self._call.tenant = tenant = (request.of if isinstance(request, PageOf) else request).tenant
        calls.count_received(tenant)
        if not isinstance(handler, CheckHandler):
            self._task = asyncio.get_running_loop().create_task(self._answer_read(handler, request))
            return
        self._handler = handler
        self._request = request
        backlog_s = handler.batches.backlog_s(self)
        if backlog_s > MAX_BACKLOG_S:
            self._end(b"", pb.AnswerDetails(refusal="it is overloaded", cause=pb.AnswerDetails.CAUSE_OVERLOAD))
            return
        # Skip the batch if this node already knows the tenant at the wanted state, and no backlog would be overtaken.
        if not (must_wait or backlog_s):
            known = calls.tenants.head(tenant)
            if known and has_reached(known, terms, request.snap_token):
                calls.tenants.pacer.note_wait(0.0)
                self._submit(None)
                return
        # If the called node has chosen the snapshot, only a fresh head read can catch up with it. If it could not read
        # the head, it has sent no version, and its staleness bound applies.
        self._batch = handler.batches.join(self, (tenant,), EXACT if terms.schema_version else terms.bound)

    async def _answer_read(self, handler: ReadHandler[Any, Message], request: object) -> None:
        try:
            response, state = await handler.answer(request, self._call.bound, self._terms)
            self._end(response.SerializeToString(), self._details_of(state))
        except Exception as error:
            self._fail(error)
        finally:
            self._task = None

    async def _read_back(self, raw: bytes) -> None:
        tenants = self._calls.tenants
        try:
            tenant = pb.ReadBackRequest.FromString(raw).tenant
            # Not only a tenant in the index: in an outage, an old head would also keep cached answers alive.
            if tenants.tracks(tenant):
                async with asyncio.timeout(_READ_BACK_S):
                    await tenants.read_back(tenant)
            self._end(b"", None)
        except AuthzError, DecodeError, TimeoutError:
            tenants.record_missed_write()
            details = pb.AnswerDetails(refusal="it could not read the write back")
            # Make the called node avoid this one, or each write would wait for it for as long as it is cut off.
            if tenants.is_writer_lost:
                details.cause = details.CAUSE_OVERLOAD
            self._end(b"", details)
        finally:
            self._task = None

    async def _report_writer(self, raw_terms: bytes) -> None:
        tenants = self._calls.tenants
        try:
            terms = decode_terms(raw_terms)
            # The last head read may be a second old, and the writer may hang by now.
            await tenants.refresh([], HeadNeed.FRESH_OR_PEERS)
            status = pb.WriterStatus(head_age_s=inf)
            if terms.accepts(tenants.database, tenants.last_head):
                status.is_connected = not tenants.is_writer_lost
                status.head_age_s = tenants.now() - tenants.read_at
            self._end(status.SerializeToString(), pb.AnswerDetails())
        except AuthzError, DecodeError:
            self._end(b"", pb.AnswerDetails(refusal="it could not read the head"))
        finally:
            self._task = None

    def _reply(self, results: CheckResults, _arrived: float | None) -> None:
        errors = {}
        for number, answer in enumerate(results.answers):
            if isinstance(error := answer.outcome, AuthzError):
                if not self._sends_back(error):
                    # Raise an item's error, which refuses the whole call: a bulk response has no field for it.
                    answer.verdict()
                errors[number] = error_to_proto(error)
        if errors:
            answers = [_UNDECIDED if number in errors else each for number, each in enumerate(results.answers)]
            results = results._replace(answers=answers)
        if (details := self._details_of(results.state, has_reasons=bool(results.reasons))) is not None:
            for number, message in errors.items():
                details.question_errors[number].CopyFrom(message)
            for number, reason in enumerate(results.reasons):
                details.reasons.add(facts=reason, is_cached=bool(results.cached and results.cached[number]))
        self._end(self._handler.encode(results), details)

    def _sends_back(self, error: AuthzError) -> bool:
        """Return whether an error is the answer for a node that is cut off: no retry and no other node would help."""
        is_final = isinstance(error, REQUEST_ERRORS) or (isinstance(error, LimitExceeded) and not error.retry_after_s)
        return is_final and self._terms is not None and self._terms.is_cut_off

    def _details_of(self, state: State, *, has_reasons: bool = False) -> pb.AnswerDetails | None:
        """Return the details of an answer's state, or None if the called node does not need them.

        It needs them if this node has chosen the state, if this node is loading the tenant, or to log the reasons.
        """
        is_loading = self._calls.tenants.is_loading(self._call.tenant)
        if self._terms and self._terms.schema_version and not (has_reasons or is_loading):
            return None
        return pb.AnswerDetails(
            staleness_s=state.age_s,
            is_token_replaced=state.is_token_replaced,
            snapshot=snapshot_to_proto(state.snapshot),
            schema_version=state.schema_version,
            is_loading=is_loading,
        )

    def _fail(self, error: Exception) -> None:
        if not self._is_open:
            return
        if not isinstance(error, AuthzError):
            log.exception("a forwarded call failed", exc_info=error)
        refusal = error_text(error).encode(errors="replace").decode() or "an error"
        details = pb.AnswerDetails(refusal=refusal, is_clock_uncertain=isinstance(error, ClockUncertain))
        # If neither node reaches the writer, this one is not at fault. An open breaker would keep the called node from
        # the tenants that this one can still answer for.
        is_common_outage = isinstance(error, Unavailable) and self._terms is not None and not self._terms.schema_version
        if not (isinstance(error, LimitExceeded | ClockUncertain) or is_common_outage):
            details.cause = details.CAUSE_REQUEST if isinstance(error, REQUEST_ERRORS) else details.CAUSE_FAILURE
        if isinstance(error, AuthzError) and self._sends_back(error):
            details.error.CopyFrom(error_to_proto(error))
        drop_tracebacks(error)
        self._end(b"", details)

    def _end(self, response: bytes, details: pb.AnswerDetails | None) -> None:
        if not self._is_open:
            return
        self._is_open = False
        if self._span is not None:
            if details is not None and details.refusal:
                self._span.set_error(details.refusal)
            self._span.end()
        self._send(self._id, response, details)
