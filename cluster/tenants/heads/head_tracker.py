"""Reads the newest snapshot and applies the changes since the last read.

This *head read* is the node's only proof of freshness. An exact answer shows every write acknowledged before its call
arrived, so it needs a head read that began after that, or less than a read lease before it (``lease.py``).

One read runs at a time, for all waiting calls of all tenants, and reports which tenants changed. A tenant is in one of
three states, and each change of state is published as an event (``events.py``):

    current      it shares one ``HeadReading`` with all unchanged tenants, and advances with it at no cost
    behind       it may have changed, and keeps its old reading until a call or the follower asks for it
    suspended    its timeline has ended, so no call may use it; its rows may resume with a new head (``resumption.py``)

A read returns only a few changed rows, so it is always short. A larger change is reported as a *gap*, whose rows are
fetched in the background (``../index/gaps.py``).
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from typing import Protocol
from weakref import WeakValueDictionary

import structlog

from ringward.cluster.tenants.heads.database_clock import lead_of, skew_of
from ringward.cluster.tenants.heads.events import (
    AllBehind,
    DatabaseChanged,
    GapFound,
    HeadDropped,
    HeadEvent,
    HeadResumed,
    HeadStarted,
    HeadSuspended,
    RowsChanged,
    SchemaChanged,
    TenantBehind,
    TimesChanged,
)
from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog, LogBudget
from ringward.cluster.tenants.heads.lease import LeaseTracker
from ringward.cluster.tenants.heads.outage import WriterOutage
from ringward.cluster.tenants.heads.resumption import has_lost_removal, surviving_reading
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.cluster.tenants.heads.transitions import Transitions
from ringward.model.current_call import waiting_for
from ringward.model.errors import LimitExceeded, OutcomeUnknown, Unavailable
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import Gap, StoreHead, StoreUpdate, TenantUpdate, VersionReader
from ringward.telemetry.spans import SpanKind, child_span

log = structlog.get_logger(__name__)

MAX_TENANTS = 50_000
"""The number of tenants that a node tracks beside those in its index.

Beyond it, those without a schema are dropped first, and then the least recently used, with their cached answers.
"""

_MAX_PAST_READINGS = 10_000  # for a replica that lags

# This clock counts suspended time, so that a machine that wakes up does not take its old heads for new.
_clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic


class Replica(Protocol):
    """A copy of the store that answers reads, and may lag behind the writer."""

    @property
    def view(self) -> Snapshot | None:
        """The newest snapshot that the replica is known to show; None if it was never asked."""

    async def refresh(self) -> None:
        """Update ``view`` by querying the replica.

        Raises Unavailable or StorageFailed.
        """


class HeadTracker:
    """Tracks the heads of all tenants that this node is asked about.

    Use it from one event loop.

    Args:
        mark: The number that identifies the database.
        is_held: Returns whether the index has a tenant, which then stays tracked.
        replica: Where data is read, if not from the writer.
        clock: Returns seconds that never go back. It is also available as ``now``.
        max_silence_s: See ``WriterOutage``.

    Attributes:
        database: The database and timeline of the last read.
        read_in_progress: An object that identifies the statement that is reading the head; None if there is none.
    """

    def __init__(
        self,
        store: VersionReader,
        *,
        mark: int,
        is_held: Callable[[str], bool] = lambda _name: False,
        replica: Replica | None = None,
        clock: Callable[[], float] = _clock,
        max_silence_s: float = 0.0,
    ) -> None:
        self.now = clock
        self.database = DatabaseId(mark, "")
        self.lease = LeaseTracker()
        self.outage = WriterOutage(max_silence_s, clock)
        self.transitions = Transitions(lambda name: store.apply_due(name))  # noqa: PLW0108 - looked up when called
        self.store = store
        self.read_in_progress: object | None = None
        self._listeners: list[Callable[[HeadEvent], None]] = []
        self._is_held = is_held
        self._held = 0  # how many tenants were held when they were last counted
        self._replica = replica
        self._reading: HeadReading | None = None
        self._past: deque[HeadReading] = deque(maxlen=_MAX_PAST_READINGS if replica else 0)
        self._tenants: dict[str, TenantHead] = {}
        self._suspended: dict[str, TenantHead] = {}
        self._being_read: Collection[str] = ()  # the tenants of the statement in progress
        self._log_budget = LogBudget()
        self._setbacks = 0  # how often a timeline may have lost commits without ending
        self._written_at = -inf  # the last write to any tenant that is not tracked
        self._applying: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._batcher = StatementBatcher(self._read_for_all, at_once=1, max_size=MAX_TENANTS // 10)

    def __repr__(self) -> str:
        return f"HeadTracker({len(self._tenants)} tenants)"

    @property
    def read_at(self) -> float:
        """When the last successful read began."""
        return self._reading.read_at if self._reading else -inf

    @property
    def last_head(self) -> StoreHead | None:
        """The head of the last successful read; None before the first."""
        return self._reading.head if self._reading else None

    @property
    def clock_skew_s(self) -> float | None:
        """The result of ``skew_of`` for the last read; None before the first."""
        return skew_of(self._reading, now=self.now(), wall_time=time.time()) if self._reading else None

    @property
    def tenants(self) -> Sequence[TenantHead]:
        """All tracked tenants, including the suspended ones."""
        return [*self._tenants.values(), *self._suspended.values()]

    def subscribe(self, listener: Callable[[HeadEvent], None]) -> None:
        """Call a function with each event from now on."""
        self._listeners.append(listener)

    def age_within(self, limit_s: float) -> float | None:
        """Return the age of the newest head; None if there is no head, or it is older than the limit."""
        age_s = self.now() - self.read_at
        return age_s if limit_s and age_s <= limit_s else None

    def known(self, name: str) -> TenantHead | None:
        """Return a tenant however old its head is; None if it is suspended or not tracked."""
        return self._tenants.get(name)

    def tracks(self, name: str) -> bool:
        """Return whether this node has a head of a tenant, or is reading its first one."""
        return self._tracked(name) is not None or name in self._being_read

    def is_behind(self, name: str) -> bool:
        """Return whether a tenant is tracked, but behind or suspended."""
        return self._tracked(name) is not None and not self._is_current(name)

    def written_at(self, name: str) -> float:
        """Return a time at or after the commit of the tenant's last write that this node acknowledged."""
        tenant = self._tracked(name)
        return self._written_at if tenant is None else tenant.written_at

    async def read(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """Return the tenants, with heads from a read that begins after this call.

        Raises as ``VersionReader.read_head``.
        """
        with child_span("storage.head", SpanKind.CLIENT), waiting_for("head"):
            return await self._batcher.ask(names) or ()

    def read_unless_silent(self, names: Sequence[str]) -> Awaitable[Sequence[TenantHead]]:
        """Do as ``read`` does; see ``WriterOutage.unless_silent``."""
        return self.outage.unless_silent(partial(self.read, names)) if self.outage.max_silence_s else self.read(names)

    async def read_unless_lost(self, names: Sequence[str], *, accepts_stale: bool = False) -> Sequence[TenantHead]:
        """Return what ``read`` returns, or nothing if the writer is lost or turns out to be.

        See ``WriterOutage.read``.
        """
        return await self.outage.read(partial(self.read, names), accepts_stale=accepts_stale) or ()

    async def track(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """Do as ``read_unless_lost`` does, without counting new tenants as used."""
        new = {name for name in names if self._tracked(name) is None}
        tenants = await self.read_unless_lost(names)
        for tenant in tenants:
            if tenant.name in new:
                tenant.used_at = -inf
        return tenants

    async def without_due(self, tenant: TenantHead) -> TenantHead:
        """Return the tenant at a head that shows all due starts and ends, applying them if necessary.

        This waits for the tenant's write lock, so it is only for reads of stored rows. Raises Unavailable if it fails.
        """
        name = tenant.name
        while tenant.can_apply_due:
            async with self._applying.setdefault(name, asyncio.Lock()):
                # The caller that held the lock before may have applied them already.
                tenant = self._tenants.get(name, tenant)
                if tenant.can_apply_due:
                    try:
                        await self.store.apply_due(name)
                    except (OutcomeUnknown, LimitExceeded) as error:
                        # These are errors of a write, but the caller only reads.
                        raise Unavailable(f"a start or end of a relationship is due: {error}") from error
                    (tenant,) = await self.read([name])
        return tenant

    def shown_by_replica(self, tenant: TenantHead, limit_s: float) -> HeadReading | None:
        """Return the newest earlier reading that the replica shows, and that is at most ``limit_s`` old.

        Returns None if there is no such reading, or if the replica shows the tenant's head.
        """
        view = self._replica.view if self._replica else None
        now = self.now()
        if view is None or view.covers(tenant.reading.head.snapshot):
            return None
        for reading in reversed(self._past):
            snapshot = reading.head.snapshot
            # Newest first: once a reading is too old or has expired, so have all before it.
            if not tenant.is_within(limit_s, now, reading) or tenant.expiry_of(snapshot):
                break
            if view.covers(snapshot) and tenant.accepts(reading, limit_s, now):
                return reading
        return None

    def record_write(self, name: str, committed_at: float) -> None:
        """Rule out the tenant's heads from before a write that this node is about to acknowledge."""
        if (tenant := self._tracked(name)) is None:
            self._written_at = max(self._written_at, committed_at)
        else:
            tenant.written_at = max(tenant.written_at, committed_at)

    async def watch_writer(self) -> None:
        """Probe the writer and the replica whenever the writer is lost, until cancelled."""
        await self.outage.probe(partial(self.read, []), self._replica.refresh if self._replica else None)

    async def _read_for_all(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """Read the heads for all waiting calls: in one statement, and a second if some tenants have changed."""
        tenants = self._tenants
        now = self.now()
        if len(tenants) + len(self._suspended) > MAX_TENANTS + self._held:
            self._drop_unused()
        # Most tenants are unchanged, and advance with the shared reading. So ask only for the changes of those that are
        # known to be behind, or that changed recently and would probably need the second statement.
        asked = [name for name in names if not self._is_current(name) or tenants[name].changing_until > now]
        await self._read_once(asked, is_first=True)
        behind = [name for name in names if not self._is_current(name)]
        while behind:
            await self._read_once(behind, is_first=False)
            # That read may have found a new timeline, which suspends the tenants that it did not ask about.
            behind = [name for name in names if name not in tenants]
        return [tenants[name] for name in names]

    def _tracked(self, name: str) -> TenantHead | None:
        return self._tenants.get(name) or self._suspended.get(name)

    def _is_current(self, name: str) -> bool:
        return name in self._tenants and self._tenants[name].reading is self._reading

    def _last_reading(self, name: str) -> HeadReading | None:
        """Return the reading from which a tenant's changes are read; None if it must start from scratch."""
        if name in self._tenants:
            return self._tenants[name].reading
        suspended = self._suspended.get(name)
        if suspended is None or self._reading is None or suspended.setbacks != self._setbacks:
            return None
        return surviving_reading(suspended, self._reading.head)

    async def _read_once(self, names: Collection[str], *, is_first: bool) -> None:
        tenants = self._tenants
        previous = self._reading.head if self._reading else None
        readings: dict[str, HeadReading | None] = {}
        since: dict[str, Snapshot | None] = {}
        due: dict[str, float] = {}
        for name in names:
            last = readings[name] = self._last_reading(name)
            since[name] = last.head.snapshot if last else None
            if name in tenants and tenants[name].has_times:
                due[name] = tenants[name].due_at
        # Take the time before the statement: only writes acknowledged before then are certain to be in the head.
        began_at = self.now()
        self._being_read = self.read_in_progress = since
        try:
            update = await self.store.read_head(previous, since, due)
        finally:
            self._being_read = ()
            self.read_in_progress = None
        ended_at = self.now()
        is_continued = previous is not None and _continues(update.head, previous)
        self.lease.record_read(update.head.lease, began_at=began_at, ended_at=ended_at, is_same_timeline=is_continued)
        lead_s = lead_of(update, self._reading, ended_at, is_continued=is_continued)
        reading = self._advance(update, began_at) if is_continued else self._begin_timeline(update, began_at)
        reading.time = update.time + lead_s
        reading.lead_s = lead_s
        reading.took_s = ended_at - began_at
        if is_continued:
            for name, of_tenant in update.tenants.items():
                # A tracked tenant may have been detached since, and then has a copy of its reading.
                before = tenants[name].reading if name in tenants else readings[name]
                self._update(name, of_tenant, reading, before)
        else:
            for name, of_tenant in update.tenants.items():
                # Leave a tenant that can resume to the second statement. That one must end the read, or two servers
                # that take turns would keep it going.
                if not (is_first and self._last_reading(name)):
                    self._update(name, of_tenant, reading, None)
        self.outage.record_read(ended_at - began_at)

    def _begin_timeline(self, update: StoreUpdate, began_at: float) -> HeadReading:
        """Suspend all tenants: after a restart, failover or restore, transaction ids may mean other writes."""
        timeline = update.head.timeline
        if timeline == self.database.timeline:
            # Epochs cannot reveal a loss within one timeline, so no tenant may resume across it.
            self._setbacks += 1
        self._reading = HeadReading(update.head, began_at)
        self._past.clear()
        self.database = self.database._replace(timeline=timeline)
        for tenant in [*self._tenants.values()]:
            self._suspend(tenant)
        self._publish(AllBehind())
        self._publish(DatabaseChanged(self.database))
        return self._reading

    def _advance(self, update: StoreUpdate, began_at: float) -> HeadReading:
        """Move the shared reading to a later head of its timeline, and detach the tenants that may have changed."""
        shared = self._reading
        head = update.head
        assert shared is not None, "the first read begins a timeline"
        # The store returns the same head object if nothing was committed.
        if head is not shared.head:
            # The shared reading is changed in place below, so detached tenants and the replica need a copy.
            before = replace(shared)
            self._past.append(before)
            if update.changed is None:
                # A new shared reading detaches all tenants at once, since they keep the old object.
                shared = self._reading = HeadReading(head, began_at)
                self._publish(AllBehind())
            else:
                for name in update.changed:
                    self._detach(name, before)
                if head.horizon != before.head.horizon:
                    self._follow_horizon(head.horizon, before)
        shared.head = head
        shared.read_at = began_at
        shared.leased_until = began_at + self.lease.usable_s if self.lease.usable_s else -inf
        return shared

    def _detach(self, name: str, before: HeadReading) -> None:
        # A tenant that is behind already must keep its older reading: its changes are read from there.
        if self._is_current(name):
            self._tenants[name].reading = before
            self._publish(TenantBehind(self._tenants[name]))

    def _follow_horizon(self, horizon: Snapshot, before: HeadReading) -> None:
        """Apply a garbage collection, which changes no tenant's data."""
        revision = object()
        for tenant in self._tenants.values():
            # A token may have expired, which changes the answers at it.
            tenant.revision = revision
            # Its last timed relationships may have been collected, which only the store knows.
            if tenant.timed_by and horizon.sees(tenant.timed_by):
                self._detach(tenant.name, before)

    def _update(self, name: str, update: TenantUpdate, reading: HeadReading, before: HeadReading | None) -> None:
        """Move a tenant to a new reading, and pass its changes to its log and to the listeners.

        Args:
            before: The reading from which the changes were requested; None if the tenant starts from scratch.
        """
        tenant = self._tenants.get(name)
        # With neither changes nor a gap, the store cannot say what has changed, so nothing known still holds.
        is_unknown = update.changes is None and not update.has_gap
        lacks_rows = name in self._suspended and has_lost_removal(self._suspended[name], update, reading.head)
        if before is None or is_unknown or lacks_rows:
            self._publish(HeadStarted(self._new_head(name, update, reading)))
            return
        if tenant is None:
            tenant = self._new_head(name, update, reading)
            # Epochs do not cover schema writes.
            tenant.versions_known_after = before.read_at
            self._publish(HeadResumed(tenant))
        else:
            version = tenant.schema_version
            tenant.move_to(reading, update)
            if version != tenant.schema_version:
                tenant.record_schema_change(version, before)
                self._publish(SchemaChanged(tenant, version))
        if update.changes is None:
            # A gap. The log treats everything as changed until its rows have been read.
            assert before is not reading, "a changed tenant keeps its reading"
            tenant.record_change()
            self._publish(GapFound(tenant, Gap(before.head.snapshot, reading.head), tenant.log.open_gap(), before))
        elif update.changes.tuples or update.changes.attributes:
            tenant.record_change()
            tenant.log.advance(update.changes)
            self._publish(RowsChanged(tenant, update.changes))
        if update.schedule or (update.schedule is None and tenant.has_times):
            self._publish(TimesChanged(tenant))

    def _new_head(self, name: str, update: TenantUpdate, reading: HeadReading) -> TenantHead:
        """Track a tenant with a new head and a new log, so that none of its cached answers or schemas holds."""
        if name in self._tenants:
            self._suspend(self._tenants[name])
        old = self._suspended.pop(name, None)
        tenant = self._tenants[name] = TenantHead(
            name,
            self.database,
            reading,
            changed_at=reading.head.snapshot,
            used_at=old.used_at if old else reading.read_at,
            log=InvalidationLog(self._log_budget),
            written_at=old.written_at if old else self._written_at,
            serves_stale=old is not None and old.serves_stale,
            setbacks=self._setbacks,
        )
        tenant.move_to(reading, update)
        return tenant

    def _suspend(self, tenant: TenantHead) -> None:
        self._suspended[tenant.name] = self._tenants.pop(tenant.name)
        if tenant.reading is self._reading:
            # Requests in progress still use the tenant. With a copy, its head no longer advances with the shared one.
            tenant.reading = replace(tenant.reading)
        tenant.log.close()
        self._publish(HeadSuspended(tenant))

    def _drop_unused(self) -> None:
        """Stop tracking enough tenants that are not held to leave room for a tenth of ``MAX_TENANTS``."""
        tracked = self.tenants
        others = [each for each in tracked if not (each.schema_version and self._is_held(each.name))]
        self._held = len(tracked) - len(others)
        others.sort(key=lambda each: (bool(each.schema_version), each.used_at), reverse=True)
        dropped = others[MAX_TENANTS - MAX_TENANTS // 10 + 1 :]
        if with_schema := sum(bool(each.schema_version) for each in dropped):
            log.warning(
                "too many tenants are outside the index, so the least recently used lose their cached answers",
                dropped=with_schema,
                limit=MAX_TENANTS,
            )
        for tenant in dropped:
            if tenant.name in self._tenants:
                self._suspend(tenant)
            del self._suspended[tenant.name]
            self._written_at = max(self._written_at, tenant.written_at)
            self._publish(HeadDropped(tenant))

    def _publish(self, event: HeadEvent) -> None:
        for listener in self._listeners:
            listener(event)


def _continues(head: StoreHead, previous: StoreHead) -> bool:
    """Return whether a head has all transactions of the previous one, under the same ids."""
    return head is previous or (head.continues(previous) and head.snapshot.covers(previous.snapshot))
