"""Serves one Check or BulkCheck call without a task, on any transport.

    begin: observe, admit, parse ──▸ wait in a batch ──▸ submit ──▸ reply
                                                           ├─ of another node ──▸ send ──▸ its answer ──▸ reply
                                                           └─ needs I/O ──▸ a task awaits the results ──▸ reply

Every step runs in the call's own ``Context``. A call that must wait before it is parsed (for authentication, the
cluster's rate limit or a large body) has a task from the start, and enters the same batches through ``CheckHandler``.
The checks that peers forward take the same steps, from the batch on (``rpc/peer_calls.py``).
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from math import inf
from time import perf_counter

from ringward.api.checks.batches import Batch
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.headers import reason_headers, staleness_bound_of, staleness_headers, want_reason
from ringward.api.limits.admission import AdmissionControl
from ringward.api.limits.overload import NOTED_WAIT_S, OVERLOADED, Flow, FlowKey, flow_key
from ringward.api.observation.observation import CallHead, CallRecord, GroupRecord, RpcRecords
from ringward.api.observation.traces import describe
from ringward.cluster.invoker.results import Checked, CheckResults, PeerCall, PendingResult
from ringward.cluster.invoker.state.state import PeerTerms
from ringward.model.caller import Caller, Role, set_caller
from ringward.model.check import CheckRequest
from ringward.model.current_call import EXACT, note_origin, note_queue_wait, time_limited
from ringward.model.errors import AuthzError, LimitExceeded, Unavailable
from ringward.telemetry.spans import current_span
from ringward.transport.calls import Metadata

_CHECK = Role.CHECK  # members of an enum are slow to look up


@dataclass(frozen=True, slots=True)
class CheckRoute:
    """What the calls of one RPC on one transport share. rpc: its full name."""

    rpc: str
    handler: CheckHandler
    admission: AdmissionControl
    records: RpcRecords

    def is_overloaded(self, flow: FlowKey, caller: Caller) -> bool:
        """Whether a call that has arrived must be refused with ``OVERLOADED``; if so, it is counted."""
        if _CHECK in caller.roles and self.admission.overload.refuses(flow):
            self.records.count_refused()
            return True
        return False


class BatchedCall(ABC):
    """A parsed check, from its batch to its reply; a ``BatchEntry``."""

    __slots__ = (
        "_batch",
        "_began_s",
        "_bound",
        "_context",
        "_handler",
        "_is_open",
        "_request",
        "_sent",
        "_task",
        "_terms",
    )

    _began_s: float
    _context: Context
    _request: CheckRequest

    @property
    def flow(self) -> FlowKey:
        """See ``BatchEntry``."""
        return flow_key(self._request.tenant, "", self._time_left_s())

    def run(self, arrived: float) -> None:
        """See ``BatchEntry``."""
        if perf_counter() - self._began_s >= NOTED_WAIT_S:
            self._note_wait()
            if self._is_dropped():
                self._context.run(self._fail, OVERLOADED.error)
                return
        self._context.run(self._submit, arrived)

    @abstractmethod
    def _reply(self, results: CheckResults, arrived: float | None) -> None:
        """Send the response and end the call. arrived: None if the results took I/O. Raises AuthzError."""

    @abstractmethod
    def _fail(self, error: Exception) -> None:
        """Send an error and end the call, unless it has ended."""

    def _time_left_s(self) -> float | None:
        """Seconds until the deadline, at which the transport cancels the call; None without one."""
        return None

    def _enter(self) -> Flow | None:
        """Count a client's call in its flow, unless it is counted already."""
        return None

    def _is_dropped(self) -> bool:
        """See ``OverloadControl.drops``."""
        return False

    def _received_message(self) -> bytes | None:
        """The request as serialized protobuf, if it came as that."""
        return None

    def _open(self, handler: CheckHandler) -> None:
        self._handler = handler
        self._is_open = True
        self._bound = EXACT
        self._terms: PeerTerms | None = None
        self._batch: Batch | None = None
        self._sent: PeerCall[CheckResults] | None = None
        self._task: asyncio.Task[None] | None = None

    def _stop(self) -> None:
        """Stop whatever the call waits for."""
        if self._batch is not None and self in self._batch.entries:
            self._batch.discard(self)
            self._note_wait()
        if self._sent is not None:
            self._sent.cancel()
            self._sent = None
        if self._task is not None:
            # Deferred until the task has started, so that the coroutine it awaits is started and cleaned up too.
            self._task.get_loop().call_soon(self._task.cancel)

    def _note_wait(self) -> None:
        assert self._batch is not None
        self._context.run(self._batch.note_wait, self._began_s)

    def _submit(self, arrived: float | None) -> None:
        try:
            results = self._handler.submit(self._request, arrived, self._bound, self._terms)
            if isinstance(results, PendingResult) and results.peer is not None:
                message = self._received_message() if self._handler.is_forwarded_as_it_is(self._request) else None
                self._sent = results.peer
                self._sent.send(
                    partial(self._context.run, self._continue, results.after_peer), self._time_left_s(), message
                )
            else:
                self._deliver(results, arrived)
        except Exception as error:
            self._fail(error)

    def _continue(self, after_peer: Callable[[], Checked]) -> None:
        self._sent = None
        try:
            self._deliver(after_peer(), None)
        except Exception as error:
            self._fail(error)

    def _deliver(self, results: Checked, arrived: float | None) -> None:
        results = self._handler.recorded(self._request, results, self._began_s)
        if isinstance(results, CheckResults):
            self._reply(results, arrived)
        else:
            self._enter()
            self._task = asyncio.get_running_loop().create_task(self._reply_later(results))

    async def _reply_later(self, pending: Awaitable[CheckResults]) -> None:
        try:
            with time_limited(self._time_left_s()):
                results = await pending
            if self._is_open:
                self._reply(results, None)
        except Exception as error:
            self._fail(error)
        except asyncio.CancelledError:
            self._fail(Unavailable("the call was broken off by the node"))
            raise
        finally:
            self._task = None


class ClientCheck(BatchedCall):
    """A call of an ``AdmissionControl.known_caller``. A subclass connects it to its transport."""

    __slots__ = ("_caller", "_deadline_s", "_entered", "_head", "_record", "_route")

    _entered: Flow | None

    def begin(self, route: CheckRoute, head: CallHead, caller: Caller, tenant: str, waited_s: float = 0.0) -> None:
        """Observe, admit and parse the call, and join a batch.

        tenant: of its flow, while the node is busy. waited_s: since it arrived in the transport.
        """
        self._route = route
        self._head = head
        self._caller = caller
        self._is_open = False
        self._context = Context()
        self._context.run(self._begin, tenant, waited_s)

    def begin_from_group(
        self, route: CheckRoute, head: CallHead, *, caller: Caller, group: GroupRecord, batch: Batch
    ) -> None:
        """Continue a valid call that was observed and admitted with a group, in the batch of that group."""
        self._route = route
        self._head = head
        self._caller = caller
        self._context = Context()
        self._record = self._context.run(route.records.split, group, head)
        self._began_s = group.began_s
        self._context.run(self._prepare)
        if route.admission.overload.is_busy:
            if route.admission.overload.refuses(flow_key(self._request.tenant, route.rpc, self._time_left_s())):
                self.cancel(OVERLOADED.error)
                return
            self._enter()
        self._batch = batch
        batch.entries[self] = (self._request.tenant,)

    def cancel(self, error: AuthzError | None = None) -> None:
        """End the call now, unless it has ended. error: sent to the client, if given."""
        if not self._is_open:
            return
        self._stop()
        self._deadline_s = 0.0
        if error is None:
            self._context.run(self._end, "CANCELLED")
        else:
            self._context.run(self._fail, error)

    @abstractmethod
    def _read(self) -> CheckRequest:
        """Parse and validate the request. Raises AuthzError."""

    @abstractmethod
    def _send(self, response: bytes, headers: Metadata) -> None:
        """Send a response, given as serialized protobuf."""

    @abstractmethod
    def _send_error(self, error: Exception, record: CallRecord) -> None:
        """Send the status of an error, and note it in the record."""

    @abstractmethod
    def _release(self) -> None:
        """Remove the ended call from its transport."""

    def _remember(self, response: bytes, results: CheckResults, arrived: float) -> None:
        """Keep a response that came from the cache without I/O and has no headers, if the transport replays them."""

    def _enter(self) -> Flow:
        if self._entered is None:
            route = self._route
            left_s = self._time_left_s()
            key = flow_key(self._request.tenant, route.rpc, left_s)
            self._entered = route.admission.overload.enter(key, self._record.began_s)
            self._deadline_s = inf if left_s is None else perf_counter() + left_s
        return self._entered

    def _is_dropped(self) -> bool:
        flow = self._enter()
        if is_dropped := self._route.admission.overload.drops(flow, self._record.began_s, self._deadline_s):
            self._deadline_s = 0.0
        return is_dropped

    def _begin(self, tenant: str, waited_s: float) -> None:
        route = self._route
        self._record = route.records.begin(self._head)
        self._began_s = self._record.began_s
        if waited_s >= NOTED_WAIT_S:
            self._record.began_s -= waited_s
            note_queue_wait(waited_s)
            route.admission.overload.note_busy()
        try:
            route.admission.admit(route.rpc, self._caller, tenant)
        except AuthzError as error:
            if isinstance(error, LimitExceeded):
                route.admission.overload.note_busy()  # the limits are fair only if they know the tenants
            self._send_error(error, self._record)
            self._release()
            self._record.end("")
            return
        try:
            self._prepare()
        except Exception as error:
            self._fail(error)
        else:
            if route.admission.overload.is_busy:
                self._enter()
            self._batch = route.handler.batches.join(self, (self._request.tenant,), self._bound)

    def _prepare(self) -> None:
        """Read the headers and the request of an admitted call."""
        self._open(self._route.handler)
        self._entered = None
        set_caller(self._caller)
        want_reason(self._head)
        self._bound = staleness_bound_of(self._head, self._route.admission.staleness)
        self._request = self._read()
        note_origin(self._request.tenant, self._caller.name)
        self._caller.require_tenant(self._request.tenant)
        if (span := current_span()) is not None:
            describe(span, self._request)

    def _reply(self, results: CheckResults, arrived: float | None) -> None:
        response = self._handler.encode(results)
        headers = staleness_headers(results.state)
        if results.reasons:
            headers = (*headers, *reason_headers(self._head))
        if arrived is not None and not headers and results.cached and all(results.cached):
            self._remember(response, results, arrived)
        self._send(response, headers)
        self._end("OK")

    def _fail(self, error: Exception) -> None:
        if self._is_open:
            self._send_error(error, self._record)
            self._end("")

    def _end(self, code: str) -> None:
        self._is_open = False
        admission = self._route.admission
        admission.calls.give_back()
        if self._entered is None:
            admission.overload.unentered += 1
        else:
            admission.overload.leave(self._entered, self._record.began_s, self._deadline_s)
        self._release()
        self._record.end(code)
