"""Gathers checks into batches that share one read of the head.

    gRPC, REST ──▸ gather ──▸ read the head once ──▸ run each call

A batch holds the exact calls of all tenants and transports. While it runs, later calls gather in the next one. So the
head is always read after the calls of its batch have arrived, and each answer shows every write that was acknowledged
before its call.

A batch runs for a few milliseconds. Each call that is left then goes into the backlog of its *flow*: the calls of its
tenant, with tight deadlines or without. Later calls of that flow queue behind it. The tenants of the backlogs take
turns, so a tenant with few calls never waits behind another's many.

With a read lease or a staleness bound, a known head may do. So calls are batched by their bound, and by the head that
they need: they must not wait for another tenant's read, which hangs in an outage. The invoker still combines the reads.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from contextvars import Context, copy_context
from math import inf
from time import perf_counter
from typing import Protocol

import structlog

from ringward.api.limits.overload import FlowKey, flow_key
from ringward.api.limits.queue_limit import NOTED_WAIT_S
from ringward.cluster.tenants import HeadNeed
from ringward.model import turns
from ringward.model.current_call import CurrentCall, StalenessBound, current_call
from ringward.model.pacer import Pacer
from ringward.model.turns import as_check, give_way, note_checks
from ringward.model.waiting import until_done
from ringward.telemetry.spans import Span, current_span, set_span

log = structlog.get_logger(__name__)


BatchKey = tuple[StalenessBound, HeadNeed]
"""What the calls of a batch have in common. The batches with one key run one after the other."""


class HeadRefresher(Protocol):
    """Reads the head for a batch; see ``SnapshotResolver``."""

    def now(self) -> float:
        """Return the current time on the clock that head reads use."""

    def head_needed(self, tenant: str, bound: StalenessBound, /) -> HeadNeed:
        """Return which head a tenant's call needs now."""

    async def refresh(self, tenants: Collection[str], bound: StalenessBound, /) -> None:
        """Read the head, unless the bound accepts a known one."""


class BatchEntry(Protocol):
    """One or more calls that wait for a head read.

    Attributes:
        flow: The flow whose backlog takes the entry; None for calls that are too cheap to defer.
    """

    @property
    def flow(self) -> FlowKey | None: ...  # noqa: D102

    def run(self, arrived: float) -> None:
        """Continue after the head read, even if it failed.

        Args:
            arrived: A time between the call's arrival and the start of the read, by ``HeadRefresher.now``.
        """


class Batch:
    """Calls that wait for the same head read.

    Attributes:
        entries: The waiting entries in order of arrival, each with its tenants.
        began_s: When its first call joined, by ``perf_counter``.
        span: The span of a traced entry, whose trace shows the read.
        read_until_s: When the head read ended, by ``perf_counter``; infinite until then.
    """

    __slots__ = ("_arrived", "_reader", "began_s", "entries", "read_until_s", "span")

    def __init__(self) -> None:
        self.entries: dict[BatchEntry, Sequence[str]] = {}
        self.began_s = perf_counter()
        self.span: Span | None = None
        self.read_until_s = self._arrived = inf
        self._reader: asyncio.Task[None] | None = None

    def note_wait(self, call: CurrentCall, since_s: float) -> None:
        """Add the time in this batch to a call's waits, split into head read and queue.

        Args:
            since_s: When the call joined, by ``perf_counter``.
        """
        now_s = perf_counter()
        if now_s - since_s >= NOTED_WAIT_S:
            head_s = max(0.0, min(now_s, self.read_until_s) - since_s)
            call.add_wait("head", head_s)
            call.add_wait("queue", now_s - since_s - head_s)

    def discard(self, entry: BatchEntry) -> None:
        """Remove an entry if it still waits.

        Removing the last one cancels the head read.
        """
        if self.entries.pop(entry, None) is not None and not self.entries and self._reader is not None:
            self._reader.cancel()

    def run(self, entry: BatchEntry) -> None:
        """Run an entry after ``read_head``, unless it was discarded."""
        if self.entries.pop(entry, None) is not None:
            try:
                entry.run(self._arrived)
            except Exception:
                # A bug in one entry must not leave the others waiting.
                log.exception("a call failed in its batch")

    async def read_head(self, heads: HeadRefresher, bound: StalenessBound) -> None:
        """Read the head for the tenants of all entries.

        Errors are ignored: each call then gets the error itself, or falls back to an older head.
        """
        self._arrived = heads.now()
        self._reader = asyncio.current_task()
        set_span(self.span)
        try:
            with suppress(Exception):
                await heads.refresh(set().union(*self.entries.values()), bound)
        except asyncio.CancelledError:
            # Unless this task is being cancelled, only a shared read was, and the entries must still run.
            if self._reader is None or self._reader.cancelling():
                raise
        finally:
            self._reader = None
            self.read_until_s = perf_counter()
            set_span(None)


class CheckBatches:
    """The batches and backlogs of a node.

    The task of a batch or a backlog ends with its last entry.

    Args:
        pacer: Gets the longest wait of each batch, and of each slice of a backlog.
    """

    def __init__(self, heads: HeadRefresher, pacer: Pacer) -> None:
        self._heads = heads
        self._pacer = pacer
        self._gathering: dict[BatchKey, Batch] = {}
        self._running: dict[BatchKey, asyncio.Task[None]] = {}
        # For each flow: its waiting entries with their batches, oldest first, and the task that runs them.
        self._backlogs: dict[FlowKey, tuple[deque[tuple[Batch, BatchEntry]], asyncio.Task[None]]] = {}

    def key_of(self, tenant: str, bound: StalenessBound) -> BatchKey:
        """Return a value that is equal for the calls that may share a batch now."""
        return bound, self._heads.head_needed(tenant, bound)

    def join(self, entry: BatchEntry, tenants: tuple[str] | list[str], bound: StalenessBound) -> Batch:
        """Add an entry to the next batch with its key, and return that batch.

        Args:
            tenants: The tenants of the entry, which must have the same key.
        """
        key = self.key_of(tenants[0], bound)
        batch = self._gathering.get(key)
        if batch is None:
            batch = self._gathering[key] = Batch()
            note_checks()
            if key not in self._running:
                self._start(key)
        batch.entries[entry] = tenants
        if batch.span is None:
            batch.span = current_span()
        return batch

    async def run[T](self, tenant: str, work: Callable[[float], T]) -> T:
        """Run ``work`` in a batch and return its result, for a call that has a task.

        Args:
            work: Called after the head read with ``arrived``; see ``BatchEntry.run``.
        """
        # The RPC is left empty, so that Check and BulkCheck share a backlog.
        call = current_call()
        entry = _WaitingTask(flow_key(tenant, "", call.time_left_s()), work)
        since_s = perf_counter()
        batch = self.join(entry, (tenant,), call.bound)
        try:
            return await entry.result
        finally:
            batch.discard(entry)
            batch.note_wait(call, since_s)

    def backlog_s(self, entry: BatchEntry) -> float:
        """Return how long the oldest call in the backlog of an entry's flow has waited, or 0 if there is none."""
        if not self._backlogs:
            return 0.0
        flow = entry.flow
        if flow and flow in self._backlogs:
            waiting, _ = self._backlogs[flow]
            if waiting:
                oldest_batch, _ = waiting[0]
                return perf_counter() - oldest_batch.read_until_s
        return 0.0

    def _start(self, key: BatchKey) -> None:
        # A batch serves many calls, so it must not inherit the context of the call that happens to start it.
        self._running[key] = asyncio.get_running_loop().create_task(self._run(key), context=Context())

    async def _run(self, key: BatchKey) -> None:
        try:
            # Stop gathering before the read starts: a call that arrives later needs a later head.
            if (batch := self._gathering.pop(key)).entries:
                await batch.read_head(self._heads, bound=key[0])
                await self._run_entries(batch)
                self._pacer.note_wait(perf_counter() - batch.began_s)
        finally:
            del self._running[key]
            if key in self._gathering:
                self._start(key)

    async def _run_entries(self, batch: Batch) -> None:
        """Run the entries of a batch for ``BATCH_S``, and move the rest into backlogs."""
        backlogs = self._backlogs
        deferred = set[BatchEntry]()
        backlog_task = None
        yield_at_s = batch.read_until_s + turns.CHECK_SLICE_S
        until_s = batch.read_until_s + turns.BATCH_S
        # Look again after each pass: a group of repeated calls may add its single calls while it runs.
        while entries := [each for each in batch.entries if each not in deferred]:
            for entry in entries:
                if (now_s := perf_counter()) > yield_at_s:
                    await asyncio.sleep(0)
                    yield_at_s = perf_counter() + turns.CHECK_SLICE_S
                is_out_of_time = now_s > until_s
                # Computing the flow has a cost, so skip it while nothing can be deferred.
                flow = entry.flow if backlogs or is_out_of_time else None
                # An entry whose flow has a backlog must not overtake the calls in it.
                if flow and (is_out_of_time or flow in backlogs):
                    deferred.add(entry)
                    backlog_task = self._defer(batch, entry, flow)
                else:
                    batch.run(entry)
        if backlog_task is None:
            return
        left_s = until_s - perf_counter()
        if left_s > 0:
            # Hold back the next batch: more head reads would only take time from the backlog.
            await until_done(backlog_task, timeout_s=left_s)

    def _defer(self, batch: Batch, entry: BatchEntry, flow: FlowKey) -> asyncio.Task[None]:
        """Append an entry to the backlog of its flow, and return the task that runs the backlog."""
        if flow not in self._backlogs:
            self._backlogs[flow] = deque(), asyncio.create_task(self._run_backlog(flow))
        waiting, task = self._backlogs[flow]
        waiting.append((batch, entry))
        return task

    async def _run_backlog(self, flow: FlowKey) -> None:
        waiting, _ = self._backlogs[flow]
        try:
            while waiting:
                # Wait for the turn of this flow's tenant.
                with as_check(flow[0]):
                    await give_way()
                until_s = perf_counter() + turns.CHECK_SLICE_S
                oldest_batch, _ = waiting[0]
                self._pacer.note_wait(perf_counter() - oldest_batch.began_s)
                while waiting:
                    Batch.run(*waiting.popleft())
                    if perf_counter() > until_s:
                        break
        finally:
            del self._backlogs[flow]


class _WaitingTask[T]:
    """A ``BatchEntry`` that runs its work in a copy of a task's context, and then wakes the task."""

    def __init__(self, flow: FlowKey, work: Callable[[float], T]) -> None:
        self.flow = flow
        self.result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._context = copy_context()
        self._work = work

    def run(self, arrived: float) -> None:
        result = self.result
        if not result.done():
            try:
                result.set_result(self._context.run(self._work, arrived))
            except Exception as error:
                result.set_exception(error)
                # Mark the exception as retrieved: the task may be cancelled before it wakes.
                result.exception()
                # Break a reference cycle: the future holds the error, whose traceback holds this frame.
                del self.result, result
