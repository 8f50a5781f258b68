"""Answers cached checks that arrived in one turn of the event loop together.

A cached answer needs the newest snapshot of its tenant and a look into the cache. So the calls of one tenant share a
task, which reads the snapshot once and then answers all of them in one pass:

    arrived ── observed, admitted, parsed ──▸ waits for the snapshot ── cached ──▸ answered
                  │ traced, not admitted         │                        │
                  │ at once, not cacheable       │ client gone            │ not cached
                  ▼                              ▼                        ▼
              handled alone                  cancelled               handled alone

Requests often come again in the same bytes. Their answers are kept beside the transport, each with the head it was
found at (``native.KnownAnswers``), and calls with such requests come as one object:

    arrived together ── observed, admitted ──▸ was anything committed? ── no ──▸ the transport answers all of them
                            │ one is traced            │ yes, or not known
                            ▼                          ▼
                     calls like the others       wait for the snapshot, with the others

No task is needed for that, and nothing is done for each. While the store finds out whether anything was committed,
further calls of this kind wait in the transport, without waking the event loop. They are taken with the answer, since
it does not hold for them. Those whose answer was found at an older head are looked up in the cache.

A call that is handled alone goes on from where it is: it has a record already, and its place if it was admitted. The
snapshot is read after all of these calls have arrived, so each answer sees every write acknowledged before its call.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from inspect import CORO_CREATED, getcoroutinestate
from typing import TYPE_CHECKING, Any, cast

from ringward.api.admission import AdmissionControl
from ringward.api.headers import MAX_STALENESS, REASON, asks_for_reason, staleness_bound_of, staleness_headers
from ringward.api.observation import BatchedRecords, CallRecord, GroupRecord
from ringward.api.services import MOST_BYTES_REMEMBERED, REMEMBERED, CachedAnswers, UnaryEndpoint
from ringward.cluster.invoker.local_checker import BatchKey
from ringward.model.current_call import CallStaleness
from ringward.model.errors import AuthzError
from ringward.telemetry.spans import is_traced
from ringward.transport.calls import ArrivedCalls, Metadata
from ringward.transport.native_calls import NativeCall

if TYPE_CHECKING:
    from ringward import _native as native
    from ringward.api.grpc_host import UnaryHandler
    from ringward.transport.native import NativeTransport

_MOST_AT_ONCE = 256  # answered without letting others have a turn, in about a millisecond
_TELL_CALLS_APART = ("authorization", MAX_STALENESS, REASON)  # headers by which calls with the same request may differ
_MOST_TURNS = 8  # of the loop, each of which has brought another call, before a batch begins to read its snapshot


class BatchedCall(NativeCall):
    """A call that is in a batch, until it is answered or handled alone.

    request: in the form its handler takes. batch: None once it is handled alone. is_admitted: it holds a place.
    """

    __slots__ = ("batch", "batches", "context", "is_admitted", "record", "request")

    batch: _Batch | None
    request: Any

    def __init__(
        self, call: native.Call, message: bytes, batches: CheckBatches, record: CallRecord | None = None
    ) -> None:
        self.native = call  # as NativeCall does, in half of the time
        self.message = message
        self.received = self.sent = None
        self.batches = batches
        self.batch = None
        self.is_admitted = False
        self.record, self.context = batches.records.begin(call) if record is None else (record, None)

    def cancel(self) -> None:
        """See ``NativeCall``."""
        if self.batch is not None:
            self.batch.drop(self)
            return
        if getcoroutinestate(cast("Coroutine[Any, Any, None]", self.task.get_coro())) == CORO_CREATED:
            self.batches.end(self, "CANCELLED")  # the task will end without having run, and end nothing
        self.task.cancel()


class CheckBatches:
    """Handles the calls of one RPC that arrive together.

    records: makes the record of a call. alone: handles a call by itself, from where its batch has left it. gathering:
    the batch that takes calls now. readings: of the newest snapshot, until they end.
    """

    def __init__(
        self,
        endpoint: UnaryEndpoint,
        cached: CachedAnswers,
        admission: AdmissionControl,
        records: BatchedRecords,
        alone: UnaryHandler,
        transport: NativeTransport,
    ) -> None:
        self.cached = cached
        self.transport = transport
        self.records = records
        self.gathering: dict[BatchKey, _Batch] = {}
        self.readings: dict[BatchKey, asyncio.Future[None]] = {}
        self._rpc = endpoint.rpc.name
        self._may_know = cached.may_know
        self._read = endpoint.read
        self._known = lru_cache(REMEMBERED)(self._parsed)
        self._admission = admission
        self._places = admission.places_of(self._rpc)
        self._alone = alone
        self.answers = None
        if records.may_begin_together:
            self.answers = transport.known_answers((*_TELL_CALLS_APART, *records.tell_apart), REMEMBERED)
            cached.tell_ahead(self.answers.put)

    def handle(self, arrived: ArrivedCalls) -> None:
        """Begin all calls that arrived in this turn of the loop."""
        batched = []
        for native_call, raw in arrived:
            call = BatchedCall(native_call, raw, self)
            key = self._key_of(call)
            if key is None:
                continue
            self.batch_of(key).add(call)
            batched.append(call)
        self.transport.track(batched)

    def handle_known(self, calls: native.KnownCalls) -> None:
        """Begin calls of one tenant whose requests were answered before."""
        count = len(calls)
        try:
            key = BatchKey(calls.tenant, staleness_bound_of(calls, self._admission.staleness))
        except AuthzError:
            key = None  # it is raised again for each of them
        if (
            key is None
            or asks_for_reason(calls)
            or self.records.must_see_each(calls, count)
            or not self._admission.admit_all_at_once(count, calls, self._places)
        ):
            self.handle(calls.take())
            return
        known = _KnownCalls(self, key, calls, self.records.begin_together(count))
        self.transport.track_waiting(known)
        if key.accepted.usual_s or not self.cached.confirm(key.tenant, count, known.confirmed):
            known.join_batch()
        elif not known.is_told:
            self.transport.hold_known(count)  # others could only wait, too

    def batch_of(self, key: BatchKey) -> _Batch:
        """The batch that takes calls now."""
        batch = self.gathering.get(key)
        if batch is None:
            batch = self.gathering[key] = _Batch(self, key)
        return batch

    def answer_known(self, known: _KnownCalls, latest: Any) -> None:
        """Answer calls whose answers are still right, and the others as if their requests were new."""
        cached = self.cached
        if not cached.may_give_again(len(known.calls)):
            known.separate()
            return
        if cached.sees_calls:
            given = known.calls.reply_to_each(cached.state_of(latest))
            cached.given_again(given, known.record.began_s)
            marks = [mark for mark, _ in given]
        else:
            marks = known.calls.reply(cached.state_of(latest))
        if marks:
            self.cached.count_given(marks)
            self._places.give_back(len(marks))
            known.record.answered(len(marks))
        left = len(known.calls)
        if left > _MOST_AT_ONCE or (left and known.task is not None):
            known.separate()  # their batch goes on with them
            return
        self.transport.untrack_waiting(known)
        if left:
            calls = [self.separated(call, raw, known.record) for call, raw in known.calls.take()]
            self.answer_at(latest, (), calls)

    def answer_at(self, latest: Any, metadata: Metadata, calls: Sequence[BatchedCall]) -> None:
        """Answer calls from the cache; those that are not there go on alone."""
        find = self.cached.find
        answered = []
        responses = []
        for call in calls:
            try:
                response = find(call.request, latest, call.native, call.record.began_s)
            except Exception:
                response = None
            if response is None:
                self.handle_alone(call)
            else:
                answered.append(call)
                if metadata:
                    call.reply(response, metadata)
                else:
                    responses.append((call.native, response))
                    self.remember(call, response, latest)
        self.transport.reply(responses)
        self.end_answered(answered)

    def remember(self, call: BatchedCall, response: bytes, latest: Any) -> None:
        """Keep a response for calls with the same request."""
        raw = call.message or b""
        if self.answers is not None and len(raw) <= MOST_BYTES_REMEMBERED:
            cached, request = self.cached, call.request
            tenant = cached.tenant_of(request) or ""
            self.answers.put(raw, response, tenant, cached.state_of(latest), cached.mark_of(request, latest))

    def handle_alone(self, call: BatchedCall) -> None:
        """Go on with a call in a task of its own."""
        call.batch = None
        admission = self._admission.admission_of(self._places) if call.is_admitted else None
        handle = partial(self._alone.handle_observed, record=call.record, admission=admission)
        self.transport.start(call, handle, call.context or self.records.context_of(call.native))

    def separated(self, call: native.Call, raw: bytes, record: GroupRecord) -> BatchedCall:
        """One of several known calls, which were admitted together."""
        separated = BatchedCall(call, raw, self, record.of_one(call))
        separated.is_admitted = True
        separated.request, _ = self._known(raw)
        return separated

    def end(self, call: BatchedCall, code: str) -> None:
        """End a call that is in a batch, or was not yet handled alone."""
        call.batch = None
        self.transport.untrack([call])
        if call.is_admitted:
            self._places.give_back()
        call.record.end(code)

    def end_answered(self, calls: Sequence[BatchedCall]) -> None:
        """End calls that were answered, all of which were admitted."""
        self.transport.untrack(calls)
        self._places.give_back(len(calls))
        for call in calls:
            call.record.end("OK")

    def _key_of(self, call: BatchedCall) -> BatchKey | None:
        """The key of the batch that may answer a call; None if the call is refused or handled alone."""
        if call.context is not None and is_traced(call.context):
            self.handle_alone(call)
            return None
        try:
            call.is_admitted = self._admission.admit_at_once(self._rpc, call.native, self._places)
        except AuthzError as refusal:
            self._alone.fail(call, call.record, refusal)
            call.record.end("")
            return None
        if call.is_admitted:
            raw = call.message or b""
            known = self._known(raw) if len(raw) <= MOST_BYTES_REMEMBERED else self._parsed(raw)
            call.request, tenant = known
            if tenant is not None and not asks_for_reason(call.native) and self._may_know(call.request):
                with suppress(AuthzError):  # which is raised again where the call is handled alone
                    return BatchKey(tenant, staleness_bound_of(call.native, self._admission.staleness))
        self.handle_alone(call)
        return None

    def _parsed(self, raw: bytes) -> tuple[Any, str | None]:
        """A request and the tenant whose cache may answer it; None if it has to be handled alone."""
        try:
            request = self._read(raw)
        except AuthzError:  # as above
            return None, None
        return request, self.cached.tenant_of(request)


class _KnownCalls:
    """Calls whose requests were answered before. Fulfils ``WaitingCalls``.

    They wait until it is known whether the newest snapshot is still the same, which is_told then says, or in a batch.
    Nothing is done for each of them, unless they have to be separated.
    """

    __slots__ = ("_batch", "_batches", "_key", "calls", "is_told", "record")

    def __init__(self, batches: CheckBatches, key: BatchKey, calls: native.KnownCalls, record: GroupRecord) -> None:
        self._batches = batches
        self._key = key
        self._batch: _Batch | None = None
        self.calls = calls
        self.is_told = False
        self.record = record

    @property
    def task(self) -> asyncio.Task[None] | None:
        """See ``WaitingCalls``."""
        return None if self._batch is None else self._batch.task

    def confirmed(self, latest: Any | None) -> None:
        """Answer them at a snapshot that is still the newest; None if it has to be read."""
        self.is_told = True
        try:
            if self._batch is not None:
                return  # they were separated meanwhile
            if latest is None:
                self.join_batch()
            else:
                self._batches.answer_known(self, latest)
        finally:
            self._batches.transport.release_known()

    def join_batch(self) -> _Batch:
        """Wait for a reading of the newest snapshot."""
        self._batch = self._batches.batch_of(self._key)
        self._batch.add_known(self)
        return self._batch

    def separate(self) -> None:
        """See ``WaitingCalls``. They stay in their batch, or join one."""
        (self._batch or self.join_batch()).separate(self)


class _Batch:
    """Calls that wait for the same reading of their tenant's newest snapshot.

    It gathers calls until the reading before it has ended: then it begins its own, and later calls go into the next.
    """

    __slots__ = ("_batches", "_calls", "_key", "_known", "_left", "_size", "task")

    def __init__(self, batches: CheckBatches, key: BatchKey) -> None:
        self._batches = batches
        self._key = key
        self._calls: list[BatchedCall] = []
        self._known: list[_KnownCalls] = []
        self._size = self._left = 0
        self.task = asyncio.get_running_loop().create_task(self._answer())

    def add(self, call: BatchedCall) -> None:
        """Answer a call with the others."""
        self._size += 1
        self._left += 1
        self._take(call)

    def add_known(self, known: _KnownCalls) -> None:
        """Answer calls with the others whose requests were answered before."""
        self._size += len(known.calls)
        self._left += len(known.calls)
        self._known.append(known)

    def separate(self, known: _KnownCalls) -> None:
        """Handle calls from now on as if their requests were new."""
        calls = [self._batches.separated(call, raw, known.record) for call, raw in known.calls.take()]
        for call in calls:
            self._take(call)
        self._batches.transport.untrack_waiting(known)
        self._batches.transport.track(calls)

    def drop(self, call: BatchedCall) -> None:
        """End a call whose client has gone."""
        self._batches.end(call, "CANCELLED")
        self._left -= 1
        if not self._left:
            self._close()
            self.task.cancel()

    def _take(self, call: BatchedCall) -> None:
        self._calls.append(call)
        call.batch = self
        call.task = self.task

    def _close(self) -> None:
        if self._batches.gathering.get(self._key) is self:
            del self._batches.gathering[self._key]

    async def _answer(self) -> None:
        try:
            with CallStaleness(self._key.accepted):
                latest = await self._latest()
                metadata = staleness_headers()
        except BaseException as error:
            while self._known:
                self._known.pop().separate()
            for call in self._calls:
                if call.batch is not None:  # another task has cancelled what the reading waited for
                    self._batches.handle_alone(call)
            if isinstance(error, Exception):
                return
            raise
        while self._known:
            known = self._known.pop()
            if metadata:
                known.separate()
            else:
                self._batches.answer_known(known, latest)
        for start in range(0, len(self._calls), _MOST_AT_ONCE):
            if start:
                await asyncio.sleep(0)
            calls = self._calls[start : start + _MOST_AT_ONCE]
            self._batches.answer_at(latest, metadata, [call for call in calls if call.batch is not None])  # not gone
        self._calls.clear()  # they know the batch: a circle that only Python's garbage collection would free

    async def _latest(self) -> Any:
        """The newest snapshot. One reading at a time, since a store shares them anyway."""
        readings = self._batches.readings
        if (before := readings.get(self._key)) is not None:
            await asyncio.shield(before)  # which others may wait for when this batch is cancelled
        gathered = 0
        for _ in range(_MOST_TURNS):
            if self._size == gathered:
                break
            gathered = self._size
            await asyncio.sleep(0)
        self._close()
        reading = readings[self._key] = asyncio.get_running_loop().create_future()
        try:
            return await self._batches.cached.latest(self._key.tenant, self._size)
        finally:
            del readings[self._key]
            reading.set_result(None)
