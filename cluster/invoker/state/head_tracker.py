"""Reads the newest snapshot and applies the changes since the last read. This is the node's one proof of freshness.

An exact answer shows every write acknowledged before its call arrived, so it needs a head read that began after that.
One read runs at a time, for all waiting calls of all tenants, and tells which tenants changed. The unchanged ones share
one ``HeadReading`` and advance with it at no cost. A changed tenant keeps its old reading until a call asks for it.
A read brings only a few changed rows, so it is always short. Of more it learns only that there is a *gap*, which is
read behind the checks (``index/gaps.py``).

Calls may accept older heads (docs/design/consistency.md). A head's age counts from the start of its read. A head from
before a write that this node acknowledged is never accepted.

From the time of its tenant's next start or end on, a head is used only together with the time of a fresh read
(docs/adr/0020). The database's clock decides; between reads this node's measures how much of the wait may have passed.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from typing import Protocol
from weakref import WeakValueDictionary

from ringward.cluster.invoker.state.invalidation_log import InvalidationLog
from ringward.cluster.invoker.state.outage import WriterOutage
from ringward.cluster.invoker.state.transitions import Transitions
from ringward.engine.lookup.columns import ColumnTracker
from ringward.model.current_call import waiting_for
from ringward.model.errors import AuthzError, ErrorCode, LimitExceeded, OutcomeUnknown, Unavailable
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import Gap, StoreHead, StoreUpdate, TenantUpdate, VersionReader, Versions
from ringward.telemetry.spans import SpanKind, child_span

MAX_TENANTS = 50_000
"""Tenants that a node follows. Beyond that the least recently used lose their index and their cached answers."""

_MAX_PAST_READINGS = 10_000  # for a replica that lags
_BUSY_S = 0.2
_TRANSITION_S = 0.03  # from its second on, checks wait so long for a transition, which keeps them in memory
_READ_BACK_S = 2.0
_CLOCK_DRIFT = 1.001  # how much faster than ours the clock of the database may run

# Time spent suspended counts: a machine that wakes up must not take the heads it knows for new.
_clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic


class Replica(Protocol):
    """A copy of the store that answers reads, and is a little behind."""

    @property
    def view(self) -> Snapshot | None:
        """The newest snapshot it was seen to show; None if it was never asked."""

    async def look(self) -> None:
        """Ask it what it shows now. Raises Unavailable or StorageFailed."""


@dataclass(slots=True)
class HeadReading:
    """A head, and when the last read that found it began. time: that of the database during that read."""

    head: StoreHead
    read_at: float
    time: float = 0.0


@dataclass(slots=True, eq=False)
class UnreadGap:
    """A gap that the index does not have yet.

    Attributes:
        step: That of the tenant's log.
        before: The tenant's last reading that does not show the gap.
        is_known: Set once the index knows which entity types it touches, or ``is_read`` is set.
        is_read: Set once the index has it, or has given up on it.
    """

    gap: Gap
    step: int
    before: HeadReading
    noticed_at: float = field(default_factory=time.monotonic)
    is_known: asyncio.Event = field(default_factory=asyncio.Event)
    is_read: asyncio.Event = field(default_factory=asyncio.Event)

    def left_s(self, limit_s: float) -> float:
        """For how long ``wait`` may still wait."""
        return 0.0 if self.is_known.is_set() else max(0.0, self.noticed_at + limit_s - time.monotonic())

    async def wait(self, limit_s: float) -> None:
        """Wait until it is known, but not beyond this time after it was noticed."""
        if left_s := self.left_s(limit_s):
            await _wait_for(self.is_known, left_s)


@dataclass(slots=True, eq=False)
class TenantHead:
    """What is known of a tenant. Replaced by a new object, with a new log, whenever changes may have been missed.

    changed_at: every snapshot between this one and the head shows the same data. revision: replaced whenever an answer
    may change. written_at: when this node last acknowledged a write. serves_stale: a call has accepted an older head.
    busy_until: it changed recently, so until then each read asks for its changes right away. due_at, timed_by: see
    ``TenantUpdate``. lineage: that of the ``StoreHead``, and how often a timeline may have gone back. unread_gaps:
    oldest first. next_load_at: before this time, the index makes no attempt to load what it lacks of the tenant.
    wasted_load_s: how long its last attempt took without gaining anything.
    """

    name: str
    database: DatabaseId
    reading: HeadReading
    changed_at: Snapshot
    used_at: float
    schema_version: str = ""
    deleted_by: int = 0
    log: InvalidationLog = field(default_factory=InvalidationLog)
    revision: object = field(default_factory=object)
    written_at: float = -inf
    serves_stale: bool = False
    busy_until: float = -inf
    due_at: float = inf
    timed_by: int = 0
    columns: ColumnTracker = field(default_factory=ColumnTracker)
    lineage: tuple[str, int] = ("", 0)
    unread_gaps: tuple[UnreadGap, ...] = ()
    next_load_at: float = -inf
    wasted_load_s: float = 0.0

    def end_gap(self, unread: UnreadGap) -> None:
        """Say that the index has a gap, or has given up on it."""
        self.unread_gaps = tuple(each for each in self.unread_gaps if each is not unread)
        unread.is_known.set()
        unread.is_read.set()

    @property
    def is_due(self) -> bool:
        """Whether the head lacks a start or end whose time had come when it was read."""
        return self.due_at <= self.reading.time

    @property
    def has_times(self) -> bool:
        """Whether the tenant has timed relationships, or had them since the horizon."""
        return self.due_at < inf or self.timed_by > 0

    def may_be_due(self, now: float) -> bool:
        """Whether the next start or end may have come by a time of this node's clock."""
        return self.due_at <= self.reading.time + (now - self.reading.read_at) * _CLOCK_DRIFT

    def is_within(self, limit_s: float, now: float, reading: HeadReading | None = None) -> bool:
        """Whether a call that accepts an age may use the head, or an earlier reading."""
        read_at = (reading or self.reading).read_at
        return limit_s > 0 and read_at >= max(self.written_at, now - limit_s) and not self.may_be_due(now)

    def expiry_of(self, snapshot: Snapshot) -> str:
        """Why rows of a snapshot may be gone; empty if it is complete."""
        is_kept = snapshot.covers(self.reading.head.horizon)
        if is_kept and (not self.deleted_by or snapshot.sees(self.deleted_by)):
            return ""
        cause = "its state has been collected, or the database was reset by SQL"
        if is_kept:
            cause = "the tenant was deleted since, or a subject was erased"
        return f"the snap token for transaction {snapshot.xmax - 1} is too old: {cause}"

    def accepts(self, reading: HeadReading, limit_s: float, now: float) -> bool:
        """Whether a call that accepts an age may be answered at an earlier reading."""
        snapshot = reading.head.snapshot
        return self.is_within(limit_s, now, reading) and not self.expiry_of(snapshot) and not self.is_outdated(snapshot)

    def is_outdated(self, snapshot: Snapshot) -> bool:
        """Whether a snapshot shows other data than the head, and may miss a transaction that applied or replaced times.

        A transaction with a lower id than ``timed_by`` may be another such, if it can have changed the tenant's data.
        """
        if snapshot.covers(self.changed_at):
            return False
        late = (xid for xid in snapshot.in_progress if xid < self.timed_by)
        return not snapshot.sees(self.timed_by) or any(map(self.changed_at.sees, late))


class HeadTracker:
    """The heads of all tenants this node is asked about. Used from one event loop.

    replica: where data is read, if not from the writer. clock: seconds that never go back; also ``now``. on_change:
    called with the changes or the gap of each step, and with None for a head that is new or dropped. database: that of
    the last read.
    """

    def __init__(
        self,
        store: VersionReader,
        *,
        mark: int,
        on_change: Callable[[TenantHead, Versions | UnreadGap | None], None] = lambda _tenant, _changes: None,
        replica: Replica | None = None,
        clock: Callable[[], float] = _clock,
    ) -> None:
        self.now = clock
        self.database = DatabaseId(mark, "")
        self.outage = WriterOutage()
        self.transitions = Transitions(lambda name: store.apply_due(name))  # noqa: PLW0108 - looked up when called
        self.store = store
        self._on_change = on_change
        self._replica = replica
        self._reading: HeadReading | None = None
        self._past: deque[HeadReading] = deque(maxlen=_MAX_PAST_READINGS if replica else 0)
        self._tenants: dict[str, TenantHead] = {}
        self._setbacks = 0
        self._written_at = -inf  # for tenants that were not known when they were written
        self._applying: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._batcher = StatementBatcher(self._read_for_all, at_once=1, most=MAX_TENANTS // 10)

    def __repr__(self) -> str:
        return f"HeadTracker({len(self._tenants)} tenants)"

    @property
    def tenant_count(self) -> int:
        """How many tenants are known."""
        return len(self._tenants)

    @property
    def read_at(self) -> float:
        """When the last successful read began."""
        return self._reading.read_at if self._reading else -inf

    def age_within(self, limit_s: float) -> float | None:
        """The age of the newest head; None if it is above the limit, or there is none."""
        age_s = self.now() - self.read_at
        return age_s if limit_s and age_s <= limit_s else None

    def known(self, name: str) -> TenantHead | None:
        """The tenant, however old its head is."""
        return self._tenants.get(name)

    def written_at(self, name: str) -> float:
        """A time at or after the commit of the last write to a tenant that this node acknowledged."""
        tenant = self._tenants.get(name)
        return self._written_at if tenant is None else tenant.written_at

    async def read(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """The tenants, with heads that were read after this call. Raises as ``VersionReader.read_head``."""
        with child_span("storage.head", SpanKind.CLIENT), waiting_for("head"):
            return await self._batcher.ask(names) or ()

    async def read_back(self, name: str) -> None:
        """Bring a write into this node's memory, with all large changes before it. Raises as ``read``."""
        (tenant,) = await self.read([name])
        for unread in tenant.unread_gaps:
            while not await _wait_for(unread.is_read, _READ_BACK_S):
                await self.read([name])  # the reading of a gap waits out an outage, but this call must fail

    async def read_unless_lost(self, names: Sequence[str], *, accepts_stale: bool = False) -> Sequence[TenantHead]:
        """As ``read``; empty if the writer is lost, or turns out to be. See ``WriterOutage.read``."""
        return await self.outage.read(partial(self.read, names), accepts_stale=accepts_stale) or ()

    async def after_transition(self, tenant: TenantHead) -> TenantHead:
        """Start applying what is due in a tenant, and read its head again if that ends within moments of the second.

        The result may still be due: checks wait neither for locks nor for many transitions. Raises as ``read``.
        """
        applying = self.transitions.start(tenant.name)
        if (left_s := tenant.due_at + _TRANSITION_S - tenant.reading.time) > 0:
            with waiting_for("lock"):
                await asyncio.wait([applying], timeout=left_s)
            (tenant,) = await self.read([tenant.name])
        return tenant

    async def without_due(self, tenant: TenantHead) -> TenantHead:
        """The tenant at a head that shows all due starts and ends; they are applied if need be.

        This waits for the tenant's lock, so it is only for reads of stored rows. Raises Unavailable if it fails.
        """
        name = tenant.name
        while tenant.is_due:
            async with self._applying.setdefault(name, asyncio.Lock()):
                tenant = self._tenants.get(name, tenant)
                if tenant.is_due:
                    try:
                        await self.store.apply_due(name)
                    except (OutcomeUnknown, LimitExceeded) as error:
                        raise Unavailable(f"a start or end of a relationship is due: {error}") from error
                    (tenant,) = await self.read([name])
        return tenant

    def shown_by_replica(self, tenant: TenantHead, limit_s: float) -> HeadReading | None:
        """If the replica lacks the tenant's head, the newest reading within an age that it shows."""
        view = self._replica.view if self._replica else None
        now = self.now()
        if view is None or view.covers(tenant.reading.head.snapshot):
            return None
        for reading in reversed(self._past):
            snapshot = reading.head.snapshot
            if not tenant.is_within(limit_s, now, reading) or tenant.expiry_of(snapshot):
                break
            if view.covers(snapshot) and not tenant.is_outdated(snapshot):
                return reading
        return None

    @asynccontextmanager
    async def writing(self, name: str) -> AsyncIterator[None]:
        """Wraps a write, so that no later answer of this node is older than it.

        If calls accept older heads of the tenant, the head is read before the write is acknowledged. If that fails it
        raises OutcomeUnknown: acknowledging the write would leave no head to answer at during the outage.
        """
        yield
        committed_at = self.now()
        tenant = self._tenants.get(name)
        if tenant is not None and tenant.serves_stale:
            try:
                await self.read_back(name)
            except AuthzError as error:
                message = f"the write was committed, but reading it back failed, so checks may not show it yet: {error}"
                raise OutcomeUnknown(message, ErrorCode.DATASTORE) from error
        self._written_at = max(self._written_at, committed_at)
        if (tenant := self._tenants.get(name)) is not None:
            tenant.written_at = max(tenant.written_at, committed_at)

    async def watch_writer(self) -> None:
        """While the writer is lost, probe it and the replica. Never ends."""
        await self.outage.probe(partial(self.read, []), self._replica.look if self._replica else None)

    async def _read_for_all(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """One statement; a second one if it shows that some of the tenants have changed."""
        tenants = self._tenants
        now = self.now()
        if len(tenants) > MAX_TENANTS:
            self._drop(sorted(tenants.values(), key=lambda tenant: tenant.used_at)[: MAX_TENANTS // 10])
        await self._read_once([name for name in names if self._is_behind(name) or tenants[name].busy_until > now])
        behind = [name for name in names if self._is_behind(name)]
        while behind:
            await self._read_once(behind)
            behind = [name for name in names if name not in tenants]  # if another timeline has begun
        return [tenants[name] for name in names]

    def _is_behind(self, name: str) -> bool:
        return name not in self._tenants or self._tenants[name].reading is not self._reading

    async def _read_once(self, names: Collection[str]) -> None:
        tenants = self._tenants
        since = {name: tenants[name].reading.head.snapshot if name in tenants else None for name in names}
        due = {name: tenants[name].due_at for name in names if name in tenants and tenants[name].has_times}
        began_at = self.now()
        update = await self.store.read_head(self._reading.head if self._reading else None, since, due)
        reading = self._advance(update, began_at)
        took_s = self.now() - began_at
        for name, of_tenant in update.tenants.items():
            self._update(name, of_tenant, reading, since[name])
        self.outage.record_read(took_s)

    def _advance(self, update: StoreUpdate, began_at: float) -> HeadReading:
        """Move the shared reading to a new head, leaving the tenants behind that may have changed."""
        shared = self._reading
        head = update.head
        if shared is not None and head is not shared.head:
            before = replace(shared)
            self._past.append(before)
            if not head.continues(before.head) or not head.snapshot.covers(before.head.snapshot):
                # After a restart, failover or restore, transaction ids may mean other writes. Drop all that was known.
                self._drop(list(self._tenants.values()))
                self._past.clear()
                if head.timeline == before.head.timeline:
                    # Epochs cannot reveal a loss within one timeline, so no index may resume across it.
                    self._setbacks += 1
                shared = None
            elif update.changed is None or head.horizon != before.head.horizon:
                shared = None
            else:
                for name in update.changed:
                    if not self._is_behind(name):
                        self._tenants[name].reading = before
        if shared is None:
            shared = self._reading = HeadReading(head, began_at)
            self.database = self.database._replace(timeline=head.timeline)
        shared.head = head
        shared.read_at = began_at
        shared.time = update.time
        return shared

    def _update(self, name: str, update: TenantUpdate, reading: HeadReading, since: Snapshot | None) -> None:
        tenant = self._tenants.get(name)
        changes = update.changes
        head = reading.head
        before = tenant.reading if tenant else reading
        is_new = tenant is None or (changes is None and not update.has_gap)
        if tenant is None or is_new:
            tenant = self._replace(name, reading)
            changes = Versions()
        has_changed = changes is None or bool(changes.tuples or changes.attributes)
        known = tenant.schema_version, tenant.reading.head.horizon, tenant.timed_by, tenant.deleted_by
        if has_changed or known != (update.schema_version, head.horizon, update.timed_by, update.deleted_by):
            tenant.revision = object()
        tenant.reading = reading
        tenant.schema_version = update.schema_version
        tenant.deleted_by = update.deleted_by
        tenant.due_at = update.due_at
        tenant.timed_by = update.timed_by
        tenant.columns.follow(head, changes, has_times=tenant.has_times)
        if has_changed:
            tenant.changed_at = head.snapshot
            tenant.busy_until = reading.read_at + _BUSY_S
        if changes is None:
            assert since is not None, "a gap begins at the snapshot that was given"
            assert before.head.snapshot == since, "a changed tenant keeps its reading"
            unread = UnreadGap(Gap(since, head), tenant.log.open_gap(), before)
            tenant.unread_gaps += (unread,)
            self._on_change(tenant, unread)
        elif has_changed:
            tenant.log.advance(changes, len(self._tenants))
            self._on_change(tenant, changes)
        elif is_new:
            self._on_change(tenant, None)

    def _replace(self, name: str, reading: HeadReading) -> TenantHead:
        """Begin anew with a tenant whose changes may have been missed."""
        old = self._tenants.get(name)
        self._drop([old] if old else [])
        tenant = self._tenants[name] = TenantHead(name, self.database, reading, reading.head.snapshot, reading.read_at)
        tenant.written_at = self._written_at
        tenant.serves_stale = old is not None and old.serves_stale
        tenant.lineage = reading.head.lineage, self._setbacks
        return tenant

    def _drop(self, tenants: Collection[TenantHead]) -> None:
        for tenant in tenants:
            del self._tenants[tenant.name]
            tenant.reading = replace(tenant.reading)  # requests in progress still use it
            tenant.log.close()
            self._on_change(tenant, None)


async def _wait_for(event: asyncio.Event, limit_s: float) -> bool:
    """Return whether an event is set within a time."""
    with suppress(TimeoutError), waiting_for("store"):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()
