"""Brings the checks of the native gRPC transport into batches, and resends the responses to repeated requests.

A response that came from the cache is remembered by the bytes of its request, with the tenant's revision
(``native/src/known.rs``). Later calls with such bytes arrive as one group, which waits in a batch like any call. If the
revision is the same after the head read, the transport sends the responses again and Python does nothing for each call.
Otherwise the group is split into ordinary calls.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import nullcontext
from contextvars import Context
from copy import copy
from time import perf_counter
from typing import TYPE_CHECKING, Any

from google.protobuf.message import Message
from grpc import StatusCode

from ringward.api.checks.batched_call import CheckRoute, ClientCheck
from ringward.api.checks.batches import BatchKey
from ringward.api.checks.turnstiles import CheckTurnstiles
from ringward.api.errors import details_of, fail_call
from ringward.api.headers import (
    REQUEST_HEADERS,
    read_headers,
)
from ringward.api.limits.admission import flow_of, tenant_in
from ringward.api.limits.overload import OVERLOADED, FlowKey, is_tight
from ringward.api.limits.queue_limit import NOTED_WAIT_S
from ringward.api.limits.request_memory import SMALL_REQUEST_BYTES
from ringward.api.observation.observation import CallsByTenant, GroupRecord, RecordedCall
from ringward.api.request_cache import MAX_CACHED_REQUEST_BYTES, max_cached_requests
from ringward.api.services import RequestReader
from ringward.auth.roles import authorize
from ringward.cluster.invoker.results import CheckResults
from ringward.model.check import CheckRequest
from ringward.model.current_call import NO_HEADERS, CallHeaders, CurrentCall, StalenessBound, set_call
from ringward.model.errors import InvalidRequest, LimitExceeded, PermissionDenied
from ringward.transport.calls import Metadata
from ringward.transport.native_calls import NativeCall

if TYPE_CHECKING:
    from ringward import _native as native
    from ringward.transport.native import NativeTransport

_GROUP_HEADERS = ("authorization", *REQUEST_HEADERS)  # equal for all calls of a group

_Mark = tuple[CheckRequest, CheckResults]


def note_unread_message(route: CheckRoute, reader: RequestReader, head: CallHeaders, message: bytes) -> None:
    """Do as ``CheckRoute.note_unread`` does, unless the request is too large to parse without reserving memory."""
    if len(message) <= SMALL_REQUEST_BYTES:
        route.note_unread(head, lambda: reader.of_bytes(message)[1])


class GrpcChecks:
    """The ``BatchHandler`` of one RPC.

    Attributes:
        answers: The transport's cache of responses to resend; None if this RPC has none.
        shedding: Has the transport refuse the excess calls of an overload.
        turnstiles: Its table in the transport.
    """

    def __init__(self, route: CheckRoute, reader: RequestReader, transport: NativeTransport) -> None:
        self.route = route
        self.reader = reader
        self.transport = transport
        self.answers = None
        self.shedding = CheckTurnstiles(route, transport)
        self.turnstiles = self.shedding.native
        self._refused: list[native.Call] = []
        if route.handler.can_be_resent and route.records.may_begin_together:
            self.answers = transport.known_answers(_GROUP_HEADERS, max_cached_requests())

    def handle(self, call: native.Call, message: bytes) -> None:
        """See ``BatchHandler``."""
        route = self.route
        caller = None
        if len(message) <= SMALL_REQUEST_BYTES:
            caller = route.admission.known_caller(call)
        if caller is None:
            # The call needs a task: it may have to wait for memory or authentication.
            self.transport.start(call, message)
            return
        tenant = ""
        parsed = None
        # Overload control needs the tenant. Validating and converting the request cost far more, and come later.
        if route.admission.overload.is_contended:
            try:
                parsed = self.reader.parse(message)
                tenant = getattr(parsed, "tenant_id", "")
            except InvalidRequest:
                pass  # raised again if the call is admitted
            tenant, _, _ = flow = flow_of(route.rpc, caller, tenant, call.time_left_s())
            queued = self.transport.queued_behind(call, message)
            route.admission.overload.note_upstream(flow, queued=queued, fills_connection=call.fills_connection)
            if route.is_overloaded(flow, caller):
                was_known = self.answers is not None and self.answers.has(message)
                self.shedding.note_refused(flow, call.header("authorization"), was_known=was_known)
                if not self._refused:
                    asyncio.get_running_loop().call_soon(self._send_refusals)
                self._refused.append(call)
                return
        _GrpcCheck(self, call, message, parsed).begin(route, call, caller, tenant, call.waited_s())

    def queue_of(self, call: native.Call, message: bytes) -> tuple[int, bytes, bool]:
        """Return what tells flows apart, without parsing the request; see ``BatchHandler``."""
        # The tenant id is the first field: a byte for the tag, one for the length, and the text. ``sum`` reads the
        # length byte, and gives 0 if the message is too short to have one.
        return call.method, message[: 2 + sum(message[1:2])], is_tight(call.time_left_s())

    def handle_known(self, arrived: Sequence[native.KnownCalls]) -> None:
        """Begin repeated calls; see ``BatchHandler``.

        Calls with equal headers form one group, whatever their tenants.
        """
        groups: dict[tuple[str | None, ...], list[native.KnownCalls]] = {}
        for calls in arrived:
            groups.setdefault(tuple(map(calls.header, _GROUP_HEADERS)), []).append(calls)
        for parts in groups.values():
            self._begin_group(parts)

    def _send_refusals(self) -> None:
        """Send all queued refusals together, so that the transport's thread wakes only once."""
        code = StatusCode.RESOURCE_EXHAUSTED.value[0]
        details = details_of(OVERLOADED)
        while self._refused:
            self._refused.pop().fail(code, OVERLOADED.text, details, OVERLOADED.retry_after_ms)

    def _begin_group(self, parts: Sequence[native.KnownCalls]) -> None:
        """Admit repeated calls with equal headers as a group, or else handle them one by one."""
        call = self._call_of_group(parts)
        if call is None:
            self._handle_each(parts, self.handle)
            return
        parts = self._handle_traced(parts)
        for group in [parts] if len(parts) == 1 else self._by_batch(parts, call.bound):
            self._admit_group(group, call)

    def _call_of_group(self, parts: Sequence[native.KnownCalls]) -> CurrentCall | None:
        """Return the call that stands for all of a group; None if each must get an error or a response of its own.

        Responses are cached by request alone, so the caller of a repeated call must be checked like any other.
        """
        admission = self.route.admission
        caller = admission.known_caller(parts[0])
        if caller is None:
            return None
        call = CurrentCall(parts[0])
        call.caller = caller
        try:
            read_headers(call, admission.staleness)
            authorize(caller, self.route.rpc)
            for calls in parts:
                caller.require_tenant(calls.tenant)
        except InvalidRequest, PermissionDenied:
            return None
        # Other headers differ from call to call, and are not there to read.
        call.headers = None
        return None if call.asks_for_reason or call.asks_for_snapshot else call

    def _handle_traced(self, parts: Sequence[native.KnownCalls]) -> Sequence[native.KnownCalls]:
        """Handle the sampled calls one by one, and return the parts that have other calls."""
        sampler = self.route.records.sampler
        if sampler is None:
            return parts
        for calls in parts:
            traced = sampler.sample(calls.header_of_each("traceparent"))
            if not traced:
                continue
            for sampled, (call, message) in zip(traced.values(), calls.take([*traced]), strict=True):
                with sampler.decided(sampled):
                    self.handle(call, message)
        return [calls for calls in parts if len(calls)]

    def _admit_group(self, parts: Sequence[native.KnownCalls], call: CurrentCall) -> None:
        route = self.route
        count = sum(map(len, parts))
        try:
            tokens = route.admission.admit(route.rpc, call.caller, group=count)
        except LimitExceeded:
            self._handle_each(parts, self._handle_untraced)
            return
        record = route.records.begin_together(count)
        if tokens is None:
            self.transport.groups.add(_RepeatedCalls(self, parts, call=call, record=record))
        else:
            self.transport.groups.add(_CallsAwaitingTokens(self, parts, tokens=tokens, call=call, record=record))

    def _handle_each(self, parts: Sequence[native.KnownCalls], handle: Callable[[native.Call, bytes], None]) -> None:
        for part in parts:
            for call, message in part.take():
                self.transport.begin_later(call, message, handle)

    def _handle_untraced(self, call: native.Call, message: bytes) -> None:
        """Handle a call that sampling has passed over already."""
        sampler = self.route.records.sampler
        with sampler.decided(None) if sampler else nullcontext():
            self.handle(call, message)

    def _by_batch(self, parts: Sequence[native.KnownCalls], bound: StalenessBound) -> Iterable[list[native.KnownCalls]]:
        """Group the parts that may share a batch."""
        groups: dict[BatchKey, list[native.KnownCalls]] = {}
        for calls in parts:
            groups.setdefault(self.route.handler.batches.key_of(calls.tenant, bound), []).append(calls)
        return groups.values()


class _GrpcCheck(ClientCheck):
    """A ``TasklessCall`` of the transport."""

    __slots__ = ("_checks", "_message", "_parsed", "native")

    def __init__(self, checks: GrpcChecks, call: native.Call, message: bytes, parsed: Message | None = None) -> None:
        self._checks = checks
        self._message = message
        self._parsed = parsed
        self.native = call
        checks.transport.taskless[call.id] = self

    def _read(self) -> CheckRequest:
        request: CheckRequest = self._checks.reader.of_bytes(self._message, self._parsed)[1]
        return request

    def _named_tenant(self) -> str:
        return tenant_in(self._message)

    def _set_deadline(self) -> None:
        self._call.set_deadline(self.native.time_left_s())

    def _received_message(self) -> bytes:
        return self._message

    def _send(self, response: bytes, headers: Metadata) -> None:
        if headers:
            NativeCall(self.native, None).reply(response, headers)
        else:
            self._checks.transport.reply_soon(self.native, response)

    def _send_error(self, error: Exception, record: RecordedCall) -> None:
        fail_call(self._route.rpc, NativeCall(self.native, None), record, error)

    def _release(self) -> None:
        self._checks.transport.taskless.pop(self.native.id, None)

    def _note_refused_from_group(self, flow: FlowKey) -> None:
        self._checks.shedding.note_refused(flow, self.native.header("authorization"), was_known=True)

    def _remember(self, response: bytes, results: CheckResults, arrived: float) -> None:
        answers = self._checks.answers
        handler = self._route.handler
        request = self._request
        # Responses are cached by request alone, and the same bytes without the header ask for the newest data.
        if answers is None or len(self._message) > MAX_CACHED_REQUEST_BYTES or self._call.asks_for_snapshot:
            return
        if (revision := handler.pipeline.revision(request.tenant, arrived)) is not None:
            # A repeated call is not parsed. The transport returns this mark with it, for the counters and the decision
            # log.
            mark = (request, results) if handler.sampler or handler.slow else request
            answers.put(self._message, response, request.tenant, revision, mark)


class _CallsAwaitingTokens:
    """Repeated calls that wait for tokens of the cluster's rate limit, and then become ``_RepeatedCalls``.

    Implements ``CallGroup``.
    """

    def __init__(
        self,
        checks: GrpcChecks,
        parts: Sequence[native.KnownCalls],
        *,
        tokens: Awaitable[None],
        call: CurrentCall,
        record: GroupRecord,
    ) -> None:
        self.parts = parts
        self._checks = checks
        self._call = call
        self._record = record
        # None once the group has ended.
        self._task: asyncio.Task[None] | None = asyncio.create_task(self._wait(tokens))

    def split(self) -> None:
        """Undo the group's admission, and admit its calls one by one; see ``CallGroup``."""
        if self._task is None:
            return
        # Deferred until the task has started, so that the wait for the tokens is cancelled too.
        self._task.get_loop().call_soon(self._task.cancel)
        self._end()
        route = self._checks.route
        count = sum(map(len, self.parts))
        route.admission.bucket.release(count)
        route.admission.calls.release(count)
        for calls in self.parts:
            for call, message in calls.take():
                check = _GrpcCheck(self._checks, call, message)
                check.begin(route, call, self._call.caller, calls.tenant, group=self._record)

    def release(self, _calls: native.KnownCalls, _position: int) -> None:
        """Release all calls, since their tokens are awaited together; see ``CallGroup``."""
        self.split()

    async def _wait(self, tokens: Awaitable[None]) -> None:
        try:
            await tokens
        except LimitExceeded:
            self.split()
        # The tokens can also arrive between a split and the cancellation of this task.
        if self._task is not None:
            self._end()
            group = _RepeatedCalls(self._checks, self.parts, call=self._call, record=self._record)
            self._checks.transport.groups.add(group)

    def _end(self) -> None:
        self._task = None
        self._checks.transport.groups.discard(self)


class _RepeatedCalls:
    """Admitted calls whose responses may be resent.

    Implements ``BatchEntry`` and ``CallGroup``.

    Attributes:
        parts: The calls, in one part for each tenant.
    """

    __slots__ = ("_batch", "_call", "_checks", "_record", "parts")

    flow = None

    def __init__(
        self,
        checks: GrpcChecks,
        parts: Sequence[native.KnownCalls],
        *,
        call: CurrentCall,
        record: GroupRecord,
    ) -> None:
        self._call = call
        self._checks = checks
        self.parts = parts
        self._record = record
        self._batch = checks.route.handler.batches.join(self, [calls.tenant for calls in parts], call.bound)
        # Only the first entry of a batch starts the hold, which lasts until the batch runs.
        if len(self._batch.entries) == 1:
            asyncio.get_running_loop().call_soon(self._hold_others)

    def run(self, arrived: float) -> None:
        """See ``BatchEntry``."""
        try:
            self._resend(arrived)
        finally:
            # The calls that got no response continue as ordinary checks.
            self.split()
            self._checks.transport.release_known()

    def split(self) -> None:
        """See ``CallGroup``."""
        for calls in self.parts:
            self._continue_alone(calls.take())
        self._batch.discard(self)
        self._checks.transport.groups.discard(self)

    def release(self, calls: native.KnownCalls, position: int) -> None:
        """See ``CallGroup``."""
        self._continue_alone(calls.take([position]))
        if not any(map(len, self.parts)):
            self.split()

    def _continue_alone(self, taken: Iterable[tuple[native.Call, bytes]]) -> None:
        checks = self._checks
        for call, message in taken:
            check = _GrpcCheck(checks, call, message)
            check.begin_from_group(checks.route, call, caller=self._call.caller, group=self._record, batch=self._batch)

    def _hold_others(self) -> None:
        """Have the transport hold back further repeated calls.

        During the head read they could only wait, so they need not wake the event loop.
        """
        if waiting := sum(map(len, self.parts)):
            self._checks.transport.hold_known(waiting)

    def _resend(self, arrived: float) -> None:
        route = self._checks.route
        handler = route.handler
        slow = handler.slow
        # Headers cost time, so fetch them only if the calls may be slow by the time they are answered.
        may_be_slow = slow is not None and perf_counter() - self._record.began_s >= slow.slow_s / 2
        # All revisions first: the first reply wakes the transport's thread, which should find the others too.
        revisions = [(calls, handler.pipeline.revision(calls.tenant, arrived)) for calls in self.parts]
        marks: list[Any] = []
        heads: list[CallHeaders] = []
        by_tenant = []
        # A revision of None resends nothing, since no response is cached for it.
        for calls, revision in revisions:
            if handler.sampler is None and not may_be_slow:
                resent = calls.reply(revision)
            else:
                resent = self._resend_each(calls, revision, heads, room=len(marks) + len(calls))
            if resent:
                marks += resent
                by_tenant.append((calls.tenant, len(resent)))
        if not marks:
            return
        route.admission.calls.release(len(marks))
        taken_s = perf_counter() - self._record.began_s
        if slow is not None and taken_s >= slow.slow_s:
            Context().run(self._end_slow, marks, heads, by_tenant, taken_s)
        else:
            if handler.sampler is not None:
                self._sample(marks, heads)
            if taken_s < NOTED_WAIT_S:
                self._record.answered(len(marks), by_tenant, taken_s)
            else:
                Context().run(self._end_late, len(marks), by_tenant, taken_s)
        requests = [request for request, _ in marks] if handler.sampler or slow else marks
        handler.pipeline.count_resent(requests, arrived)

    def _resend_each(
        self, calls: native.KnownCalls, revision: object | None, heads: list[CallHeaders], *, room: int
    ) -> list[_Mark]:
        """Resend the responses of one tenant, append the calls to ``heads``, and return their marks.

        Args:
            room: For how many records the decision log must have room. Otherwise nothing is resent.
        """
        sampler = self._checks.route.handler.sampler
        if sampler is not None and not sampler.has_room_for(room):
            return []
        answered = calls.reply_to_each(revision)
        heads += [call for _, call in answered]
        return [mark for mark, _ in answered]

    def _sample(self, marks: Sequence[_Mark], heads: Sequence[CallHeaders]) -> None:
        sampler = self._checks.route.handler.sampler
        assert sampler is not None
        for (request, results), head in zip(marks, heads, strict=True):
            sampler.record_cached(request, results, call=head, caller=self._call.caller, began_s=self._record.began_s)

    def _end_late(self, calls: int, by_tenant: CallsByTenant, taken_s: float) -> None:
        """End answered calls that have waited noticeably.

        The first of them stands for all in the log of slow calls.
        """
        self._set_call(by_tenant[0][0])
        self._record.answered(calls, by_tenant, taken_s)

    def _end_slow(
        self, marks: Sequence[_Mark], heads: Sequence[CallHeaders], by_tenant: CallsByTenant, taken_s: float
    ) -> None:
        """Do as ``_end_late`` does, and record each call in the decision log with a request id of its own.

        Args:
            heads: Empty if the node has stalled while it answered the calls.
        """
        handler = self._checks.route.handler
        slow = handler.slow
        assert slow is not None
        for number, (request, results) in enumerate(marks):
            if number and handler.sampler is None and not slow.has_budget():
                slow.left_out += len(marks) - number
                return
            self._set_call(request.tenant).headers = heads[number] if heads else NO_HEADERS
            handler.note_asked(request).results = results
            if handler.sampler is not None:
                handler.sampler.try_record(handler.method, request, results, self._record.began_s)
            if number:
                slow.keep("OK", None, taken_s, is_logged=False)
            else:
                self._record.answered(len(marks), by_tenant, taken_s)

    def _set_call(self, tenant: str) -> CurrentCall:
        """Make one of the answered calls the current call."""
        call = copy(self._call)  # the group's call may also stand for groups in other batches
        call.tenant = tenant
        set_call(call)
        self._batch.note_wait(call, self._record.began_s)
        return call
