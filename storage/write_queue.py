"""Queues the writes of each tenant, and commits those that are waiting in one transaction (docs/adr/0030).

A write that finds its tenant idle starts at once. Those that arrive meanwhile form the next *group*. None of them reads
or changes what an earlier one changes, so a store can test all preconditions first and then make all changes together.

The next group starts as soon as it needs no lock of a running one, and adds none of its rows. A group with
preconditions waits for its locks in the database anyway, so it starts once the running ones have sent their commit.

    if the transaction …                     its writes …
    commits                                  get their results, except those whose preconditions failed
    finds a write's ``not_after`` passed     are queued again without that one, after a rollback
    fails before any statement of a write    all get the error
    fails later                              are queued again in smaller groups, until one fails alone
    has an unknown outcome                   all get OutcomeUnknown

A write *leaves* when it is cancelled, or its deadline passes. It is dropped if the attempt does not hold its locks
yet. After that it is committed with the others: its caller must treat the outcome as unknown anyway, and a revocation
that follows waits for those locks. Locks are released between attempts, so every retry drops it. A group is cancelled
once all its writes have left.

``not_after`` is stricter than a deadline: a write that misses it is certain not to be applied. So if it passes before
the commit has begun, the whole group is rolled back. Once the commit has begun, the caller waits for the outcome.

After a stall the oldest writes are always about to run out of time. Taken in order of arrival they would all fail, for
as long as others keep arriving. So ``_TenantQueue`` takes them last, and keeps those that may force a rollback apart.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence, Set
from contextvars import Context
from dataclasses import dataclass, field
from functools import cached_property, partial
from itertools import islice
from math import inf
from typing import NamedTuple

from ringward.model.current_call import CurrentCall, Phase, current_call, set_call, waiting_for
from ringward.model.errors import (
    AuthzError,
    Conflict,
    DeadlineExceeded,
    ErrorCode,
    LimitExceeded,
    OutcomeUnknown,
    Unavailable,
)
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import is_broad, size_of
from ringward.storage.base import AppliedChange, AtomicChange, RequiredSchema
from ringward.storage.changes import ensure_no_nul
from ringward.storage.stripes import exclusive_stripes, joined_stripes, only_adds, stripes_of
from ringward.storage.write_set import WriteSet

MAX_GROUP_ROWS = 1000
"""A larger group would hold the locks longer and save little. One write may still be larger."""

MAX_GROUP_WRITES = 100

_MAX_SMALL_GROUPS = 2  # with more, each would have fewer writes, and the cost of a transaction would be shared less


class QueueLimits(NamedTuple):
    """The limits of each tenant's queue.

    Attributes:
        max_waiting: How many writes may wait.
        patience_s: How long a write may wait for a group.
        max_group_size: The most writes in a group.
        max_running: How many groups may run at a time. Only two of them may be small.
        max_delay_s: For how long after it was sealed a group may still take its locks.
    """

    max_waiting: int
    patience_s: float = inf
    max_group_size: int = MAX_GROUP_WRITES
    max_running: int = 1
    max_delay_s: float = 0.0


class Regroup(Exception):
    """Rolls back a group from which a write has to be dropped, or that has no writes left.

    It never leaves a store.
    """


class RenamesChanged(Conflict):
    """Refuses a write that was expanded by another log of renames than the tenant has (``renames/twins.py``).

    It never leaves a store.
    """

    def __init__(self) -> None:
        super().__init__("the tenant's renames have changed")


@dataclass(eq=False)
class QueuedWrite:
    """A queued write, and the state of its caller.

    Attributes:
        renames: The log of renames that the tenant must have.
        not_after: The Unix time by which its commit must have begun.
        arrived_s: When it was queued, by ``time.monotonic``.
        deadline_s: The deadline of its call, by the same clock.
        rows: How many rows it changes, as far as the request shows.
        max_group_size: The most writes of a group that includes it.
        outcome: The future that the caller awaits; None once the caller has left.
        group: The running group that includes it; None while it waits.
        refusal: The error for which a store skipped this write, before it changed anything.
    """

    change: AtomicChange
    schema: RequiredSchema | None
    renames: RenameLog
    author: Author
    not_after: float
    arrived_s: float
    deadline_s: float
    rows: int
    max_group_size: int
    call: CurrentCall
    outcome: asyncio.Future[AppliedChange] | None
    group: WriteGroup | None = None
    refusal: AuthzError | None = None

    @cached_property
    def stripes(self) -> Set[int] | None:
        """See ``stripes_of``; a write that is larger than a group locks its tenant."""
        return stripes_of(self.change) if self.rows <= MAX_GROUP_ROWS else None

    @property
    def is_awaited(self) -> bool:
        """Whether the caller still waits."""
        # Read once: SQLite's writer thread asks too, while the event loop may set the field to None.
        outcome = self.outcome
        return outcome is not None and not outcome.done()

    @property
    def is_wanted(self) -> bool:
        """Whether the write may still be applied.

        This reads the clocks, since timers fire late after a pause of the node.
        """
        return self.is_awaited and time.time() < self.not_after and time.monotonic() < self.deadline_s

    @property
    def is_large(self) -> bool:
        """Whether the write would gain little by waiting for others to join its group."""
        return self.max_group_size == 1 or 2 * self.rows > MAX_GROUP_ROWS

    def may_take_long(self, deleted: int) -> bool:
        """Return whether the write is large, given how many rows its filters have deleted.

        A broad filter may search for long even if it deletes little.
        """
        return max(deleted, self.rows) > MAX_GROUP_ROWS or any(map(is_broad, self.change.deletes))

    def end(self, outcome: AppliedChange | BaseException) -> None:
        """Give the caller its result or error, if it still waits."""
        if self.outcome is None or self.outcome.done():
            return
        if isinstance(outcome, BaseException):
            self.outcome.set_exception(outcome)
        else:
            self.outcome.set_result(outcome)


class WriteGroup:
    """Writes of one tenant for one transaction.

    All writes that require a schema require the same one, and all have the same renames. In each attempt, a store calls
    ``begin`` once it holds its locks, and ``seal`` right before COMMIT. If one statement does all three, it calls both
    before that. It may do so on any thread.

    Args:
        on_sealed: Called by ``seal`` if it succeeds.

    Attributes:
        only_adds: Whether it only adds relationships, and so can share its locks.
        has_begun: Whether a failure may be due to one of the writes, so that a smaller group might succeed.
        committing: The writes that were sealed.
        started_s: When the group was formed, by ``time.monotonic``.
        sealed_s: When it reached its commit, by the same clock; None before that. It is infinite for one call, which
            needs the time until its reply.
    """

    def __init__(self, tenant: str, writes: Sequence[QueuedWrite], on_sealed: Callable[[], object]) -> None:
        self.tenant = tenant
        self.writes = writes
        self.only_adds = all(write.rows <= MAX_GROUP_ROWS and only_adds(write.change) for write in writes)
        self._on_sealed = on_sealed
        self.has_begun = False
        self.committing: Sequence[QueuedWrite] = ()
        self.started_s = time.monotonic()
        self.sealed_s: float | None = None

    @cached_property
    def stripes(self) -> Set[int] | None:
        """The stripes that it has to lock; None if it has to lock the tenant."""
        stripes = joined_stripes(write.stripes for write in self.writes)
        return stripes if self.only_adds else exclusive_stripes(stripes)

    @cached_property
    def tuples_written(self) -> Set[RelationTuple]:
        """The tuples that any of its writes writes."""
        return {row for write in self.writes for row in write.change.tuples_written}

    def begin(self) -> Sequence[QueuedWrite]:
        """Begin an attempt, and return the writes that are still wanted and not refused.

        Raises Regroup if there are none.
        """
        self.has_begun = True
        self.committing = ()
        if not (writes := [write for write in self.writes if write.is_wanted and write.refusal is None]):
            raise Regroup
        return writes

    def seal(self, writes: Sequence[QueuedWrite], *, is_one_call: bool = False) -> None:
        """Mark these writes as committing.

        Raises Regroup if none of them is wanted, or the ``not_after`` of one has passed.

        Args:
            is_one_call: Whether the whole transaction still lies ahead.
        """
        # Set before the test below, since ``_expire`` may run on another thread. Either it finds the write committing
        # and lets the caller wait, or the test finds ``not_after`` passed and rolls back.
        self.committing = writes
        self.sealed_s = inf if is_one_call else time.monotonic()
        now = time.time()
        if any(write.not_after <= now for write in writes) or not any(write.is_wanted for write in writes):
            raise Regroup
        self._on_sealed()

    def take_back(self) -> None:
        """Forget an attempt that is known to have changed nothing.

        Raises Regroup if a write is no longer wanted, whose caller must not wait for the next attempt.
        """
        self.has_begun = False
        self.committing = ()
        self.sealed_s = None
        if not all(write.is_wanted for write in self.writes):
            raise Regroup


CommitGroup = Callable[[WriteGroup], Coroutine[object, None, Sequence[AppliedChange]]]
"""Runs the transaction of a group, and returns a result for each sealed write."""


@dataclass(slots=True)
class _TenantQueue:
    """The queue of one tenant, which exists while the tenant has writes.

    Attributes:
        needed_s: How long the last group took to reach its commit.
        gave_up_after_s: How long the last caller without a deadline waited before it gave up.
    """

    waiting: list[QueuedWrite] = field(default_factory=list)
    running: dict[WriteGroup, asyncio.Task[Sequence[AppliedChange]]] = field(default_factory=dict)
    needed_s: float = 0.0
    gave_up_after_s: float = inf

    def candidates(self) -> Iterator[QueuedWrite]:
        """Yield the write that is next, followed by those that may join it.

        A write is *late* if it has used half of its time, and the rest is less than two transactions need. Late writes
        come last, those with the most time left first. A write with a deadline or ``not_after`` risks the whole attempt
        if it is late, or has less time than one transaction needs: one call cannot leave it out. It then shares a group
        only with writes that have the same risk.
        """
        now_s = time.monotonic()
        now = time.time()

        def time_left_s(write: QueuedWrite) -> float:
            return min(write.deadline_s - now_s, write.not_after - now)

        def rank(write: QueuedWrite) -> tuple[bool, float]:
            waited_s = now_s - write.arrived_s
            left_s = time_left_s(write)
            # The caller sent no deadline, but may have a timeout. Assume that of the last caller that gave up.
            if left_s == inf and waited_s < self.gave_up_after_s:
                left_s = self.gave_up_after_s - waited_s
            # All writes that are not late have the same rank, so the stable sort keeps their order of arrival.
            return (True, -left_s) if left_s < min(waited_s, 2 * self.needed_s) else (False, 0.0)

        def risk(write: QueuedWrite) -> tuple[bool, bool]:
            left_s = time_left_s(write)
            return left_s < inf and rank(write)[0], left_s < self.needed_s

        ordered = sorted(self.waiting, key=rank)
        of_first = risk(ordered[0])
        return (write for write in ordered if risk(write) == of_first)

    def note_end(self, group: WriteGroup) -> None:
        """Remove a group that has ended, and update ``needed_s``."""
        del self.running[group]
        if group.sealed_s is None:
            # The group did not reach its commit, so its duration is only a lower bound.
            self.needed_s = max(self.needed_s, time.monotonic() - group.started_s)
        else:
            self.needed_s = min(group.sealed_s, time.monotonic()) - group.started_s


class WriteQueue:
    """Applies changes as they are given, and owns the tasks of the groups.

    Used from one event loop.

    Attributes:
        writes: How many writes were committed.
        commits: In how many transactions they were committed.
    """

    def __init__(self, commit: CommitGroup, limits: QueueLimits) -> None:
        self._commit = commit
        self._limits = limits
        self._queues: dict[str, _TenantQueue] = {}
        self._is_closed = False
        self._drained = asyncio.Event()
        self.writes = self.commits = 0

    @property
    def waiting(self) -> int:
        """How many writes of all tenants wait for a group."""
        return sum(len(queue.waiting) for queue in self._queues.values())

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        renames: RenameLog = NO_RENAMES,
        author: Author = UNKNOWN_AUTHOR,
        not_after: float = inf,
    ) -> AppliedChange:
        """See DataWriter; raises RenamesChanged unless the tenant has ``renames``."""
        ensure_no_nul(change.writes)
        loop = asyncio.get_running_loop()
        now_s = time.monotonic()
        left_s = current_call().time_left_s()
        write = QueuedWrite(
            change,
            schema,
            renames,
            author,
            not_after=not_after,
            arrived_s=now_s,
            deadline_s=inf if left_s is None else now_s + left_s,
            rows=_rows_of(change),
            max_group_size=1 if any(map(is_broad, change.deletes)) else self._limits.max_group_size,
            call=current_call(),
            outcome=None,
        )
        queue = self._enter(tenant, write)
        write.outcome = loop.create_future()
        timeouts = [(not_after - time.time(), _expire), (self._limits.patience_s, self._time_out)]
        timers = [loop.call_later(delay_s, on_timeout, write) for delay_s, on_timeout in timeouts if delay_s < inf]
        # Dispatch on the next iteration of the loop, so that writes that arrived together share a group.
        loop.call_soon(self._dispatch, tenant)
        try:
            with waiting_for("queue"):
                return await write.outcome
        except asyncio.CancelledError:
            # The client may have a timeout that it did not send. Remember it to rank later writes without a deadline.
            if left_s is None:
                queue.gave_up_after_s = time.monotonic() - now_s
            raise
        finally:
            for timer in timers:
                timer.cancel()
            # The future's error refers to this frame, which would make a reference cycle.
            write.outcome = None
            if write.group is None and write in queue.waiting:
                queue.waiting.remove(write)
            elif write.group and not any(other.is_awaited for other in write.group.writes):
                # This was the last caller that waited for the group.
                self._abandon(write.group, queue.running[write.group])

    async def close(self) -> None:
        """Refuse new writes, and wait for the queued ones; idempotent."""
        self._is_closed = True
        if self._queues:
            await self._drained.wait()

    def _enter(self, tenant: str, write: QueuedWrite) -> _TenantQueue:
        if self._is_closed:
            raise Unavailable("the store is closed", ErrorCode.DATASTORE)
        queue = self._queues.get(tenant) or self._queues.setdefault(tenant, _TenantQueue())
        if len(queue.waiting) >= self._limits.max_waiting:
            raise queue_full(len(queue.waiting))
        queue.waiting.append(write)
        return queue

    def _abandon(self, group: WriteGroup, task: asyncio.Task[Sequence[AppliedChange]]) -> None:
        """Cancel a group, but only once it can no longer take its locks: until then, later writes must wait for it."""
        if group.committing and self._limits.max_delay_s:
            timer = asyncio.get_running_loop().call_later(self._limits.max_delay_s, task.cancel)
            task.add_done_callback(lambda _: timer.cancel())
        else:
            task.cancel()

    def _time_out(self, write: QueuedWrite) -> None:
        """Fail a write that is still waiting for a group after ``patience_s``."""
        if write.group is None:
            write.end(not_begun(self._limits.patience_s))

    def _dispatch(self, tenant: str) -> None:
        """Start the groups that may run now, and forget a tenant without writes."""
        if (queue := self._queues.get(tenant)) is None:
            return
        loop = asyncio.get_running_loop()

        def on_sealed() -> None:
            # A store that runs one group at a time may call this on another thread.
            if self._limits.max_running > 1 and queue.waiting:
                loop.call_soon(self._dispatch, tenant)

        while queue.waiting and self._has_room(queue):
            group = WriteGroup(tenant, _next_group(queue.candidates()), on_sealed)
            if not all(_can_follow(group, other) for other in queue.running):
                break
            # A group serves several calls, so it must not inherit the deadline or the trace of any one of them.
            context = Context()
            for write in group.writes:
                write.group = group
            queue.waiting = [write for write in queue.waiting if write.group is None]
            context.run(set_call, _GroupCall(group.writes))
            task = loop.create_task(self._commit(group), context=context)
            queue.running[group] = task
            task.add_done_callback(partial(self._finish, group), context=context)
        if not queue.running:
            del self._queues[tenant]
            if self._is_closed and not self._queues:
                self._drained.set()

    def _has_room(self, queue: _TenantQueue) -> bool:
        """Return whether another group may start, if its locks allow that; forming it to find out costs more."""
        running = queue.running
        if len(running) >= self._limits.max_running:
            return False
        first = queue.waiting[0]
        if any(group.stripes is None and not (group.committing and first.change.preconditions) for group in running):
            return False
        small = [group for group in running if not group.writes[0].is_large]
        # A second small group waits until it is as large as the first, so that the two share the load evenly.
        is_enough = all(len(group.writes) <= len(queue.waiting) for group in small)
        return first.is_large or (len(small) < _MAX_SMALL_GROUPS and is_enough)

    def _finish(self, group: WriteGroup, task: asyncio.Task[Sequence[AppliedChange]]) -> None:
        """End the writes of a group, or queue them again, as the table at the top says."""
        queue = self._queues[group.tenant]
        queue.note_end(group)
        error = OutcomeUnknown("the write was interrupted") if task.cancelled() else task.exception()
        if error is None:
            self.writes += len(group.committing)
            self.commits += 1
            for write, result in zip(group.committing, task.result(), strict=True):
                write.end(result)
        # Splitting the group helps only if one of several writes may have caused the failure. And a write with an
        # unknown outcome must not run again.
        is_final = len(group.writes) == 1 or not group.has_begun or isinstance(error, OutcomeUnknown)
        # Regroup is no error for the callers: the writes that remain are queued again.
        failure = None if isinstance(error, Regroup) else error
        for write in group.writes:
            if outcome := write.refusal or (failure if is_final else None):
                write.end(outcome)
            elif write.is_awaited and not write.is_wanted:
                write.end(_too_late(write))
            elif failure:
                # It is not known which write failed. Halve the group until that one runs alone.
                write.max_group_size = len(group.writes) // 2
            write.group = write.refusal = None
        # Retries go to the front, since they arrived before the writes that are waiting.
        queue.waiting[:0] = [write for write in group.writes if write.is_awaited]
        self._dispatch(group.tenant)


def queue_full(waiting: int) -> LimitExceeded:
    """Return the error for a write that arrives at a full queue."""
    return LimitExceeded(f"{waiting} writes are waiting already", retry_after_s=1.0)


def not_begun(patience_s: float) -> Unavailable:
    """Return the error for a write that has waited for too long."""
    reason = f"the write was not begun: those before it took longer than {patience_s:g} s"
    return Unavailable(reason, ErrorCode.DATASTORE)


class _GroupCall(CurrentCall):
    """The ``CurrentCall`` of a group's task, which adds the group's waiting times to the call of each write."""

    def __init__(self, writes: Sequence[QueuedWrite]) -> None:
        super().__init__()
        self._writes = writes

    def wait_for(self, phase: Phase | None) -> Phase | None:
        for write in self._writes:
            if write.outcome is not None:
                write.call.wait_for(phase or "queue")
        before = self.phase
        self.phase = phase
        return before


def _next_group(candidates: Iterator[QueuedWrite]) -> Sequence[QueuedWrite]:
    """Return the first write, and those that can share its transaction."""
    first = next(candidates)
    writes = [first]
    rows = first.rows
    schema = first.schema
    written = None
    for write in islice(candidates, first.max_group_size - 1):
        # Skipped writes count too, which bounds the work of this loop.
        rows += write.rows
        if rows > MAX_GROUP_ROWS:
            break
        # A write that is limited to smaller groups cannot join, and a group verifies only one schema version.
        if write.max_group_size < first.max_group_size or (schema and write.schema and schema != write.schema):
            continue
        if write.renames != first.renames:
            continue
        # Built only now, so that a lone write does not pay for it.
        if written is None:
            written = WriteSet()
            written.try_add(first.change)
        if written.try_add(write.change):
            writes.append(write)
            schema = schema or write.schema
    return writes


def _rows_of(change: AtomicChange) -> int:
    filters = [*change.deletes, *(precondition.where for precondition in change.preconditions)]
    # A written attribute also expires the row of its old value.
    return sum(map(size_of, filters)) + sum(len(each.keys) + len(each.attributes_written) for each in change.writes)


def _can_follow(group: WriteGroup, running: WriteGroup) -> bool:
    """Return whether a group may start beside a running one."""
    is_awaited = any(write.is_awaited for write in running.writes)
    if running.committing and is_awaited and any(write.change.preconditions for write in group.writes):
        return True
    if group.only_adds and running.only_adds:
        return group.tuples_written.isdisjoint(running.tuples_written)
    return group.stripes is not None and running.stripes is not None and group.stripes.isdisjoint(running.stripes)


def _expire(write: QueuedWrite) -> None:
    """Fail a write whose ``not_after`` has come, unless its commit has begun."""
    # Set first, so that a later ``seal`` rolls back whatever the wall clock says.
    write.not_after = -inf
    if write.group is None or write not in write.group.committing:
        write.end(_too_late(write))


def _too_late(write: QueuedWrite) -> DeadlineExceeded:
    limit = "not_after" if time.monotonic() < write.deadline_s else "the deadline"
    return DeadlineExceeded(f"{limit} has passed; nothing was written")
