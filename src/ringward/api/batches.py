"""Gathers checks into batches that share one read of the head.

    gRPC, REST ──▸ gather ──▸ read the head once ──▸ run each call

A batch holds the exact calls of all tenants and transports. While it runs, later calls gather in the next one. So the
head is always read after the calls of its batch have arrived, and each answer shows every write that was acknowledged
before its call.

Calls that accept an older head are batched by bound and tenant: a tenant whose known head is recent enough must not
wait for another tenant's read, which hangs in an outage. The invoker still combines their reads.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from contextvars import Context
from math import inf
from time import perf_counter
from typing import Protocol

import structlog

from ringward.api.headers import staleness_bound
from ringward.model.current_call import EXACT, StalenessBound, current_call
from ringward.model.turns import note_checks
from ringward.telemetry.spans import Span, current_span, set_span

log = structlog.get_logger(__name__)

_SLICE_S = 0.001  # of work before other tasks get a turn

NOTED_WAIT_S = 0.02
"""Shorter waits in a batch are not worth counting for the log of slow calls."""

_Lane = tuple[StalenessBound, str]
"""A bound and a tenant, whose batches run one after the other."""

_EXACT_LANE = (EXACT, "")


class HeadRefresher(Protocol):
    """Reads the head for a batch; see ``Invoker``."""

    def now(self) -> float:
        """The time by the clock of head reads."""

    async def refresh(self, tenants: Collection[str], bound: StalenessBound, /) -> None:
        """Read the head, unless the bound accepts a known one."""


class BatchMember(Protocol):
    """One or more calls that wait for the head."""

    def run(self, arrived: float) -> None:
        """Continue after the head read, even if it failed. arrived: a time between the call's arrival and the read."""


class Batch:
    """Calls that wait for the same head read.

    members: in order of arrival, each with its tenants. span: of a traced member, whose trace shows the read.
    """

    __slots__ = ("_read_from_s", "_read_until_s", "_reader", "members", "span")

    def __init__(self) -> None:
        self.members: dict[BatchMember, Sequence[str]] = {}
        self.span: Span | None = None
        self._reader: asyncio.Task[None] | None = None
        self._read_from_s = self._read_until_s = inf

    def note_wait(self, since_s: float) -> None:
        """Count for the current call that it has waited in this batch until now. since_s: by ``perf_counter``."""
        now_s = perf_counter()
        if now_s - since_s >= NOTED_WAIT_S and (call := current_call()) is not None:
            head_s = max(0.0, min(now_s, self._read_until_s) - self._read_from_s)
            call.add_wait("head", head_s)
            call.add_wait("queue", now_s - since_s - head_s)

    def discard(self, member: BatchMember) -> None:
        """Remove a member that may still wait. Removing the last one cancels the head read."""
        if self.members.pop(member, None) is not None and not self.members and self._reader is not None:
            self._reader.cancel()

    async def run(self, heads: HeadRefresher, bound: StalenessBound) -> None:
        """Read the head, then run all members."""
        members = self.members
        if not members:
            return
        arrived = heads.now()
        self._read_from_s = perf_counter()
        await self._refresh(heads, bound)
        self._read_until_s = perf_counter()
        yield_at_s = self._read_until_s + _SLICE_S
        while members:  # a member may replace itself with its single calls
            for member in tuple(members):
                if perf_counter() > yield_at_s:
                    await asyncio.sleep(0)
                    yield_at_s = perf_counter() + _SLICE_S
                if members.pop(member, None) is not None:
                    try:
                        member.run(arrived)
                    except Exception:  # a bug must not leave the other members waiting
                        log.exception("a call failed in its batch")

    async def _refresh(self, heads: HeadRefresher, bound: StalenessBound) -> None:
        """Errors are ignored: each call then meets the error itself, or falls back to an older head."""
        self._reader = asyncio.current_task()
        set_span(self.span)
        try:
            with suppress(Exception):
                await heads.refresh(set().union(*self.members.values()), bound)
        except asyncio.CancelledError:
            if self._reader is None or self._reader.cancelling():  # otherwise only a shared read was cancelled
                raise
        finally:
            self._reader = None
            set_span(None)


class CheckBatches:
    """The batches of a node. The task of a batch ends with its last member."""

    def __init__(self, heads: HeadRefresher) -> None:
        self._heads = heads
        self._gathering: dict[_Lane, Batch] = {}
        self._running: dict[_Lane, asyncio.Task[None]] = {}

    def join(self, member: BatchMember, tenants: tuple[str] | list[str], bound: StalenessBound) -> Batch:
        """Add a member to the next batch of its lane. tenants: exactly one, unless the bound is exact."""
        lane = _EXACT_LANE if bound == EXACT else (bound, tenants[0])
        batch = self._gathering.get(lane)
        if batch is None:
            batch = self._gathering[lane] = Batch()
            note_checks()
            if lane not in self._running:
                self._start(lane)
        batch.members[member] = tenants
        if batch.span is None:
            batch.span = current_span()
        return batch

    async def wait(self, tenant: str) -> float:
        """Wait in a batch, for a call that has a task. Returns ``arrived``, see ``BatchMember``."""
        member, since_s = _WaitingTask(), perf_counter()
        batch = self.join(member, (tenant,), staleness_bound())
        try:
            return await member.arrived
        finally:
            batch.discard(member)
            batch.note_wait(since_s)

    def _start(self, lane: _Lane) -> None:
        self._running[lane] = asyncio.get_running_loop().create_task(self._run(lane), context=Context())

    async def _run(self, lane: _Lane) -> None:
        try:
            await self._gathering.pop(lane).run(self._heads, bound=lane[0])
        finally:
            del self._running[lane]
            if lane in self._gathering:
                self._start(lane)


class _WaitingTask:
    """A ``BatchMember`` that wakes a task."""

    def __init__(self) -> None:
        self.arrived: asyncio.Future[float] = asyncio.get_running_loop().create_future()

    def run(self, arrived: float) -> None:
        if not self.arrived.done():
            self.arrived.set_result(arrived)
