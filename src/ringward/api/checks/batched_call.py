"""Serves one Check or BulkCheck call without a task, on any transport.

    begin: observe, admit, parse ──▸ wait in a batch ──▸ submit ──▸ reply
                                                           ├─ owned by a peer ──▸ send ──▸ its answer ──▸ reply
                                                           └─ needs I/O ──▸ a task awaits the results ──▸ reply

The steps are callbacks, which saves the cost of a task for each check. Every step runs in the call's own ``Context``,
which holds what a task's context would: the caller, the span and the waiting times.

A call that must wait for authentication or a large body has a task from the start, and enters the same batches through
``CheckHandler``. One that must wait for a token of the cluster's rate limit has a task only for that wait. The checks
that peers forward take the same steps, from the batch on (``api/rpc/peer_calls.py``).
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from math import inf
from time import perf_counter

from ringward.api.checks.batches import Batch
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.headers import (
    note_state,
    read_headers,
)
from ringward.api.limits.admission import AdmissionControl, usable_tenant
from ringward.api.limits.overload import OVERLOADED, Flow, FlowKey, flow_key
from ringward.api.limits.queue_limit import NOTED_WAIT_S
from ringward.api.limits.time_limits import known_timeout_s
from ringward.api.observation.observation import GroupRecord, RecordedCall, RpcRecords
from ringward.api.observation.traces import describe
from ringward.auth.roles import authorize
from ringward.cluster.invoker.results import Checked, CheckResults, PeerCall, PendingResult
from ringward.cluster.invoker.state.state import PeerTerms
from ringward.model.caller import Caller, Role
from ringward.model.check import CheckRequest
from ringward.model.current_call import (
    CallHeaders,
    CurrentCall,
    current_call,
)
from ringward.model.decision_log import AskedChecks
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded, Unavailable
from ringward.telemetry.spans import current_span
from ringward.transport.calls import Metadata

_CHECK = Role.CHECK  # members of an enum are slow to look up


@dataclass(frozen=True, slots=True)
class CheckRoute:
    """The objects that all calls of one RPC on one transport share.

    Attributes:
        rpc: The full name of the RPC.
    """

    rpc: str
    handler: CheckHandler
    admission: AdmissionControl
    records: RpcRecords

    def is_overloaded(self, flow: FlowKey, caller: Caller) -> bool:
        """Return whether an arriving call must be refused with ``OVERLOADED``, and count it if so."""
        # A caller without the role goes on to admission, which refuses it with PermissionDenied instead.
        if _CHECK in caller.roles and self.admission.overload.refuses(flow):
            self.records.count_refused(tenant=flow[0])
            return True
        return False

    def note_unread(self, head: CallHeaders, read: Callable[[], CheckRequest]) -> None:
        """Note the request of the current call, which has ended before it was parsed; see ``CurrentCall.read_checks``.

        Nothing is noted if the request is invalid, or if its caller is unknown or may not ask it.
        """
        call = current_call()
        if (caller := self.admission.known_caller(head)) is None:
            return
        with suppress(AuthzError):
            authorize(caller, self.rpc)
            request = read()
            caller.require_tenant(request.tenant)
            call.caller = caller
            call.tenant = request.tenant
            self.handler.note_asked(request)


class BatchedCall(ABC):
    """A parsed check on its way from its batch to its reply.

    Implements ``BatchEntry``. Until it ends, it waits for one thing at a time: its batch (``_batch``), a peer
    (``_sent``), or a task that awaits I/O (``_task``).
    """

    __slots__ = (
        "_batch",
        "_began_s",
        "_call",
        "_context",
        "_handler",
        "_is_open",
        "_request",
        "_sent",
        "_task",
        "_terms",
    )

    _began_s: float
    _call: CurrentCall
    _context: Context
    _request: CheckRequest

    @property
    def flow(self) -> FlowKey:
        """See ``BatchEntry``."""
        return flow_key(self._request.tenant, "", self._call.time_left_s())

    def run(self, arrived: float) -> None:
        """See ``BatchEntry``."""
        # Most calls hardly wait, and skip the accounting of waits and overload.
        if perf_counter() - self._began_s >= NOTED_WAIT_S:
            self._note_wait()
            if self._is_dropped():
                self._context.run(self._fail, OVERLOADED.error)
                return
        self._context.run(self._submit, arrived)

    @abstractmethod
    def _reply(self, results: CheckResults, arrived: float | None) -> None:
        """Send the response and end the call.

        Args:
            arrived: See ``BatchEntry.run``; None if the results took I/O.

        Raises:
            AuthzError: If the results hold an error that the response cannot carry.
        """

    @abstractmethod
    def _fail(self, error: Exception) -> None:
        """Send an error and end the call, unless it has ended."""

    def _enter(self) -> Flow | None:
        """Count a client's call in its flow, unless it is counted already."""
        return None

    def _is_dropped(self) -> bool:
        """See ``OverloadControl.drops``."""
        return False

    def _received_message(self) -> bytes | None:
        """Return the request as serialized protobuf, or None if it did not arrive in that form."""
        return None

    def _open(self, handler: CheckHandler) -> None:
        """Initialize the state of a call that has not joined a batch yet."""
        self._handler = handler
        self._is_open = True
        self._terms: PeerTerms | None = None
        self._batch: Batch | None = None
        self._sent: PeerCall[CheckResults] | None = None
        self._task: asyncio.Task[None] | None = None

    def _stop(self) -> None:
        """Cancel whatever the call waits for: its batch, a peer or its task."""
        # _batch stays set after the call has run. Only a call that is still an entry has a wait left to record.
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
        self._batch.note_wait(self._call, self._began_s)

    def _submit(self, arrived: float | None) -> None:
        """Submit the request, then reply, forward it to its owner, or start a task for its I/O."""
        try:
            results = self._handler.submit(self._request, arrived, self._call.bound, self._terms)
            if isinstance(results, PendingResult) and results.peer is not None:
                # Reuse the client's bytes if the owner takes the same message type: that saves serializing the request.
                message = self._received_message() if self._handler.can_forward_unchanged(self._request) else None
                self._sent = results.peer
                # Wait for the peer with a callback, so that a forwarded check needs no task either.
                self._sent.send(
                    partial(self._context.run, self._continue, results.after_peer), self._call.time_left_s(), message
                )
            else:
                self._deliver(results, arrived)
        except Exception as error:
            # No task above this callback would catch the error, and the call would never end.
            self._fail(error)

    def _continue(self, after_peer: Callable[[], Checked]) -> None:
        """Continue after the peer's call has ended, with its answer or else by evaluating on this node."""
        self._sent = None
        try:
            self._deliver(after_peer(), None)
        except Exception as error:
            self._fail(error)

    def _deliver(self, results: Checked, arrived: float | None) -> None:
        """Log the results and reply; start a task if the results or the decision log need I/O."""
        results = self._handler.recorded(self._request, results, self._began_s)
        if isinstance(results, CheckResults):
            self._reply(results, arrived)
        else:
            # The call is about to wait, so it must count in its flow even without contention.
            self._enter()
            self._task = asyncio.get_running_loop().create_task(self._reply_later(results))

    async def _reply_later(self, pending: Awaitable[CheckResults]) -> None:
        try:
            results = await pending
            # _stop cancels this task one loop iteration late, so the results can arrive after the call has ended.
            if self._is_open:
                self._reply(results, None)
        except Exception as error:
            self._fail(error)
        except asyncio.CancelledError:
            # After cancel() this does nothing. If anything else cancelled the task, the client still needs a status.
            self._fail(Unavailable("the call was broken off by the node"))
            raise
        finally:
            self._task = None


class ClientCheck(BatchedCall):
    """A client's check whose caller is known without waiting (``AdmissionControl.known_caller``).

    A subclass connects it to its transport. While it is open, the call holds a slot in ``AdmissionControl.calls``.
    """

    __slots__ = ("_deadline_s", "_entered", "_route")

    _call: RecordedCall
    _entered: Flow | None

    def begin(
        self,
        route: CheckRoute,
        head: CallHeaders,
        caller: Caller,
        tenant: str,
        waited_s: float = 0.0,
        *,
        group: GroupRecord | None = None,
    ) -> None:
        """Observe, admit and parse the call, and join a batch.

        Args:
            tenant: The tenant of its flow, not validated yet; empty unless calls contend.
            waited_s: How long the call has waited in the transport.
            group: The record of a group with which the call was observed, but not admitted.
        """
        self._route = route
        # The call opens only once it is admitted: until then cancel() and _fail() have no slot to release.
        self._is_open = False
        self._context = Context()
        self._context.run(self._begin, head, caller, tenant, waited_s, group)

    def begin_from_group(
        self, route: CheckRoute, head: CallHeaders, *, caller: Caller, group: GroupRecord, batch: Batch
    ) -> None:
        """Continue a valid call that was observed and admitted with a group, in the batch of that group."""
        self._route = route
        self._context = Context()
        self._call = self._context.run(group.of_one, head)
        self._call.caller = caller
        self._began_s = group.began_s
        self._open(route.handler)
        self._entered = None
        self._context.run(self._prepare)
        # The group passed the rate and concurrency limits, but not overload control, which works per flow.
        if route.admission.overload.is_contended:
            flow = flow_key(self._request.tenant, route.rpc, self._call.time_left_s())
            if route.admission.overload.refuses(flow):
                self._note_refused_from_group(flow)
                self.cancel(OVERLOADED.error)
                return
            self._enter()
        # Stay in the group's batch: its head read also covers this call, and join() would wait for another.
        self._batch = batch
        batch.entries[self] = (self._request.tenant,)

    def cancel(self, error: AuthzError | None = None) -> None:
        """End the call now, unless it has ended.

        Args:
            error: The error to send to the client. Without one, nothing is sent and the call ends as CANCELLED.
        """
        if not self._is_open:
            return
        self._stop()
        self._call.timeout_s = known_timeout_s(self._call.headers.header("grpc-timeout"))
        # Overload control counts a call with a deadline of 0 as abandoned; see OverloadControl.leave.
        self._deadline_s = 0.0
        if error is None:
            self._context.run(self._end, "CANCELLED")
        else:
            self._context.run(self._fail, error)

    @abstractmethod
    def _read(self) -> CheckRequest:
        """Parse and validate the request.

        Raises AuthzError.
        """

    @abstractmethod
    def _named_tenant(self) -> str:
        """Return the tenant of a request that was not read, and may be invalid."""

    @abstractmethod
    def _send(self, response: bytes, headers: Metadata) -> None:
        """Send a response, given as serialized protobuf."""

    @abstractmethod
    def _send_error(self, error: Exception, record: RecordedCall) -> None:
        """Send the status of an error, and note it in the record."""

    @abstractmethod
    def _release(self) -> None:
        """Remove the ended call from its transport."""

    @abstractmethod
    def _set_deadline(self) -> None:
        """Set the call's deadline, and enforce it unless the transport does.

        Raises InvalidRequest if the timeout is malformed.
        """

    def _note_refused_from_group(self, flow: FlowKey) -> None:
        """Learn that a repeated call was refused for overload, if the transport has groups."""

    def _remember(self, response: bytes, results: CheckResults, arrived: float) -> None:
        """Cache a response for resending, if the transport supports that.

        Called only for a response without headers that came from the check cache without I/O.
        """

    def _enter(self) -> Flow:
        if self._entered is None:
            route = self._route
            left_s = self._call.time_left_s()
            key = flow_key(self._request.tenant, route.rpc, left_s)
            self._entered = route.admission.overload.enter(key, self._call.began_s)
            self._deadline_s = inf if left_s is None else perf_counter() + left_s
        return self._entered

    def _is_dropped(self) -> bool:
        flow = self._enter()
        if is_dropped := self._route.admission.overload.drops(flow, self._call.began_s, self._deadline_s):
            # A dropped call counts as abandoned, like a cancelled one.
            self._deadline_s = 0.0
        return is_dropped

    def _begin(
        self, head: CallHeaders, caller: Caller, tenant: str, waited_s: float, group: GroupRecord | None
    ) -> None:
        route = self._route
        self._call = route.records.begin(head) if group is None else group.of_one(head)
        self._call.caller = caller
        self._began_s = self._call.began_s
        if waited_s >= NOTED_WAIT_S:
            # The call's time includes the wait in the transport. _began_s does not, or the batch would count it again.
            self._call.began_s -= waited_s
            self._call.add_wait("queue", waited_s)
            route.admission.overload.note_contention()
        try:
            token = route.admission.admit(route.rpc, caller, tenant)
        except AuthzError as error:
            if isinstance(error, LimitExceeded):
                # The limits are fair only if they know the tenants, which are read only while calls contend.
                route.admission.overload.note_contention()
            self._note_named_tenant()
            # Not _fail(): the call never took a slot, so it must not release one.
            self._send_error(error, self._call)
            self._release()
            self._allow_late_reading()
            self._call.end("")
            return
        # Open first: the steps below can fail, and _fail() releases the slot only of an open call.
        self._open(route.handler)
        self._entered = None
        if token is None:
            self._join_batch()
        else:
            self._allow_late_reading()
            self._task = asyncio.get_running_loop().create_task(self._join_batch_later(token))
            with suppress(InvalidRequest):  # _prepare() raises it again, if the call is admitted
                self._set_deadline()

    async def _join_batch_later(self, token: Awaitable[None]) -> None:
        """Wait for a token of the cluster's rate limit, and then continue without a task."""
        try:
            await token
        except LimitExceeded as error:
            self._route.admission.bucket.release()
            self._context.run(self._refuse, error)
            return
        except asyncio.CancelledError:
            self._route.admission.bucket.release()
            raise
        finally:
            self._task = None
        # _stop cancels this task one loop iteration late, so the token can arrive after the call has ended.
        if self._is_open:
            # The batch must not count the wait for Redis as its own.
            self._began_s = perf_counter()
            self._context.run(self._join_batch)

    def _join_batch(self) -> None:
        """Parse an admitted call, and add it to the next batch."""
        route = self._route
        try:
            self._prepare()
        except Exception as error:
            self._refuse(error)
        else:
            # Counting every check in its flow is measurably slow, so an idle node counts only those that wait.
            if route.admission.overload.is_contended:
                self._enter()
            self._batch = route.handler.batches.join(self, (self._request.tenant,), self._call.bound)

    def _refuse(self, error: Exception) -> None:
        """Fail a call whose request is unread or invalid, unless it has ended."""
        if self._is_open:
            self._note_named_tenant()
            self._fail(error)

    def _note_named_tenant(self) -> None:
        """Attribute a call that ends before it is accepted to its tenant, if its caller may use that."""
        self._call.tenant = usable_tenant(self._call.caller, self._named_tenant()) or self._call.tenant

    def _allow_late_reading(self) -> None:
        """Let the decision log read the request, if the call ends slowly without having been admitted."""
        if self._route.handler.slow is not None:
            self._call.read_checks = partial(self._route.note_unread, self._call.headers, self._read)

    def _prepare(self) -> None:
        """Read the headers and the request of an admitted call."""
        call = self._call
        read_headers(call, self._route.admission.staleness)
        self._set_deadline()
        self._request = self._read()
        call.tenant = self._request.tenant
        call.caller.require_tenant(call.tenant)
        if self._handler.slow is not None:
            # As ``CheckHandler.note_asked`` does, without the cost of calling it.
            call.checks = {id(self._request): AskedChecks(self._handler.method, self._request)}
        if (span := current_span()) is not None:
            describe(span, self._request)

    def _reply(self, results: CheckResults, arrived: float | None) -> None:
        if (checks := self._call.checks) is not None:
            checks[id(self._request)].results = results
        response = self._handler.encode(results)
        note_state(results.state)
        headers = self._call.response_headers
        # Only the bytes are kept, so a response with headers cannot be resent. Nor can one that took I/O
        # (arrived is None): the tenant's revision may have changed since its state was chosen.
        if arrived is not None and not headers and results.cached and all(results.cached):
            self._remember(response, results, arrived)
        self._send(response, headers)
        self._end("OK")

    def _fail(self, error: Exception) -> None:
        if self._is_open:
            self._send_error(error, self._call)
            self._end("")

    def _end(self, code: str) -> None:
        """Release the call's slot, leave its flow and end its record.

        Args:
            code: The name of the gRPC status; empty if ``_send_error`` has put it in the record.
        """
        self._is_open = False
        admission = self._route.admission
        admission.calls.release()
        if self._entered is None:
            # The call never waited. An increment is cheaper than adding its zero wait to the histogram now.
            admission.overload.unentered += 1
        else:
            admission.overload.leave(self._entered, self._call.began_s, self._deadline_s)
        self._release()
        self._call.end(code)
