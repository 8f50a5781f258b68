"""Reads the newest snapshot and applies the changes since the last read.

This *head read* is the node's only proof of freshness. An exact answer shows every write acknowledged before its call
arrived, so it needs a head read that began after that.

One read runs at a time, for all waiting calls of all tenants, and reports which tenants changed. The unchanged ones
share one ``HeadReading`` and advance with it at no cost. A changed tenant keeps its old reading until a call asks for
it. A read returns only a few changed rows, so it is always short. A larger change is reported as a *gap*, whose rows
are fetched in the background (``../index/gaps.py``). The tracker publishes what it finds as events (``events.py``).
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from typing import Protocol
from weakref import WeakValueDictionary

from ringward.cluster.invoker.state.events import GapFound, HeadDropped, HeadEvent, HeadStarted, RowsChanged
from ringward.cluster.invoker.state.invalidation_log import InvalidationLog, LogBudget
from ringward.cluster.invoker.state.outage import WriterOutage
from ringward.cluster.invoker.state.tenant_head import HeadReading, TenantHead
from ringward.cluster.invoker.state.transitions import Transitions
from ringward.model.current_call import waiting_for
from ringward.model.errors import LimitExceeded, OutcomeUnknown, Unavailable
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import Gap, StoreUpdate, TenantUpdate, VersionReader, Versions
from ringward.telemetry.spans import SpanKind, child_span

MAX_TENANTS = 50_000
"""The number of tenants that a node follows.

Beyond it, the least recently used lose their index and their cached answers.
"""

_MAX_PAST_READINGS = 10_000  # for a replica that lags
_BUSY_S = 0.2  # for this long after a change, a tenant is expected to change again
_TRANSITION_S = 0.03  # checks wait for a start or end until it is this much overdue, to avoid reading the store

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
        replica: Where data is read, if not from the writer.
        clock: Returns seconds that never go back. It is also available as ``now``.

    Attributes:
        database: The database and timeline of the last read.
    """

    def __init__(
        self,
        store: VersionReader,
        *,
        mark: int,
        replica: Replica | None = None,
        clock: Callable[[], float] = _clock,
    ) -> None:
        self.now = clock
        self.database = DatabaseId(mark, "")
        self.outage = WriterOutage()
        self.transitions = Transitions(lambda name: store.apply_due(name))  # noqa: PLW0108 - looked up when called
        self.store = store
        self._listeners: list[Callable[[HeadEvent], None]] = []
        self._replica = replica
        self._reading: HeadReading | None = None
        self._past: deque[HeadReading] = deque(maxlen=_MAX_PAST_READINGS if replica else 0)
        self._tenants: dict[str, TenantHead] = {}
        self._log_budget = LogBudget()
        self._setbacks = 0  # how often a timeline may have lost commits without ending
        self._written_at = -inf  # for tenants that were not known when they were written
        self._applying: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._batcher = StatementBatcher(self._read_for_all, at_once=1, max_size=MAX_TENANTS // 10)

    def __repr__(self) -> str:
        return f"HeadTracker({len(self._tenants)} tenants)"

    @property
    def read_at(self) -> float:
        """When the last successful read began."""
        return self._reading.read_at if self._reading else -inf

    def subscribe(self, listener: Callable[[HeadEvent], None]) -> None:
        """Call a function with each event from now on."""
        self._listeners.append(listener)

    def age_within(self, limit_s: float) -> float | None:
        """Return the age of the newest head; None if there is no head, or it is older than the limit."""
        age_s = self.now() - self.read_at
        return age_s if limit_s and age_s <= limit_s else None

    def known(self, name: str) -> TenantHead | None:
        """Return a tenant however old its head is; None if it is not tracked."""
        return self._tenants.get(name)

    def written_at(self, name: str) -> float:
        """Return a time at or after the commit of the tenant's last write that this node acknowledged."""
        tenant = self._tenants.get(name)
        return self._written_at if tenant is None else tenant.written_at

    async def read(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """Return the tenants, with heads from a read that begins after this call.

        Raises as ``VersionReader.read_head``.
        """
        with child_span("storage.head", SpanKind.CLIENT), waiting_for("head"):
            return await self._batcher.ask(names) or ()

    async def read_unless_lost(self, names: Sequence[str], *, accepts_stale: bool = False) -> Sequence[TenantHead]:
        """Return what ``read`` returns, or nothing if the writer is lost or turns out to be.

        See ``WriterOutage.read``.
        """
        return await self.outage.read(partial(self.read, names), accepts_stale=accepts_stale) or ()

    async def after_transition(self, tenant: TenantHead) -> TenantHead:
        """Start applying a tenant's due starts and ends, wait briefly for that, and return the tenant.

        The wait ends ``_TRANSITION_S`` after they became due. So the result may still be due: checks wait neither for
        locks nor for many transitions. Raises as ``read``.
        """
        applying = self.transitions.start(tenant.name)
        if (left_s := tenant.due_at + _TRANSITION_S - tenant.reading.time) > 0:
            with waiting_for("lock"):
                await asyncio.wait([applying], timeout=left_s)
            (tenant,) = await self.read([tenant.name])
        return tenant

    async def without_due(self, tenant: TenantHead) -> TenantHead:
        """Return the tenant at a head that shows all due starts and ends, applying them if necessary.

        This waits for the tenant's write lock, so it is only for reads of stored rows. Raises Unavailable if it fails.
        """
        name = tenant.name
        while tenant.is_due:
            async with self._applying.setdefault(name, asyncio.Lock()):
                # The caller that held the lock before may have applied them already.
                tenant = self._tenants.get(name, tenant)
                if tenant.is_due:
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
            if view.covers(snapshot) and not tenant.is_outdated(snapshot):
                return reading
        return None

    def record_write(self, name: str, committed_at: float) -> None:
        """Rule out the tenant's heads from before a write that this node is about to acknowledge."""
        self._written_at = max(self._written_at, committed_at)
        if (tenant := self._tenants.get(name)) is not None:
            tenant.written_at = max(tenant.written_at, committed_at)

    async def watch_writer(self) -> None:
        """Probe the writer and the replica whenever the writer is lost, until cancelled."""
        await self.outage.probe(partial(self.read, []), self._replica.refresh if self._replica else None)

    async def _read_for_all(self, names: Sequence[str]) -> Sequence[TenantHead]:
        """Read the heads for all waiting calls: in one statement, and a second if some tenants have changed."""
        tenants = self._tenants
        now = self.now()
        if len(tenants) > MAX_TENANTS:
            self._drop(sorted(tenants.values(), key=lambda tenant: tenant.used_at)[: MAX_TENANTS // 10])
        # Most tenants are unchanged, and advance with the shared reading. So ask only for the changes of those that are
        # known to be behind, or that changed recently and would probably need the second statement.
        await self._read_once([name for name in names if self._is_behind(name) or tenants[name].busy_until > now])
        behind = [name for name in names if self._is_behind(name)]
        while behind:
            await self._read_once(behind)
            # That read may have found a new timeline, which drops the tenants that it did not ask about.
            behind = [name for name in names if name not in tenants]
        return [tenants[name] for name in names]

    def _is_behind(self, name: str) -> bool:
        """Return whether a tenant is unknown, or may have changed since its reading."""
        return name not in self._tenants or self._tenants[name].reading is not self._reading

    async def _read_once(self, names: Collection[str]) -> None:
        tenants = self._tenants
        since = {name: tenants[name].reading.head.snapshot if name in tenants else None for name in names}
        due = {name: tenants[name].due_at for name in names if name in tenants and tenants[name].has_times}
        # Take the time before the statement: only writes acknowledged before then are certain to be in the head.
        began_at = self.now()
        update = await self.store.read_head(self._reading.head if self._reading else None, since, due)
        reading = self._advance(update, began_at)
        took_s = self.now() - began_at
        for name, of_tenant in update.tenants.items():
            self._update(name, of_tenant, reading, since[name])
        self.outage.record_read(took_s)

    def _advance(self, update: StoreUpdate, began_at: float) -> HeadReading:
        """Move the shared reading to a new head, and detach the tenants that may have changed."""
        shared = self._reading
        head = update.head
        # The store returns the same head object if nothing was committed.
        if shared is not None and head is not shared.head:
            # The shared reading is changed in place below, so detached tenants and the replica need a copy.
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
                # Any tenant may have changed, or snapshots may have expired. A new shared reading detaches all tenants
                # at once, since they keep the old object.
                shared = None
            else:
                for name in update.changed:
                    # A tenant that is behind already must keep its older reading: its changes are read from there.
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
        """Move a tenant to a new reading, and pass its changes to its log and to the listeners.

        Args:
            since: The snapshot from which the changes were requested; None for a tenant that was unknown.
        """
        tenant = self._tenants.get(name)
        changes = update.changes
        head = reading.head
        before = tenant.reading if tenant else reading
        # With neither changes nor a gap, the store cannot say what has changed, so nothing known still holds.
        is_new = tenant is None or (changes is None and not update.has_gap)
        if tenant is None or is_new:
            tenant = self._replace(name, reading)
            changes = Versions()
        has_changed = changes is None or bool(changes.tuples or changes.attributes)
        # An answer can change although no row did: by a new schema, or because its token has expired or is outdated.
        old_inputs = tenant.schema_version, tenant.reading.head.horizon, tenant.timed_by, tenant.deleted_by
        if has_changed or old_inputs != (update.schema_version, head.horizon, update.timed_by, update.deleted_by):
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
            # A gap. The log treats everything as changed until its rows have been read.
            assert since is not None, "a gap begins at the snapshot that was given"
            assert before.head.snapshot == since, "a changed tenant keeps its reading"
            self._publish(GapFound(tenant, Gap(since, head), tenant.log.open_gap(), before))
        elif has_changed:
            tenant.log.advance(changes)
            self._publish(RowsChanged(tenant, changes))
        elif is_new:
            self._publish(HeadStarted(tenant))

    def _replace(self, name: str, reading: HeadReading) -> TenantHead:
        """Track a tenant from scratch, since its changes may have been missed."""
        old = self._tenants.get(name)
        self._drop([old] if old else [])
        tenant = self._tenants[name] = TenantHead(
            name, self.database, reading, reading.head.snapshot, reading.read_at, log=InvalidationLog(self._log_budget)
        )
        # The tenant may have been written while it was not tracked, so assume the node's last write to any tenant.
        tenant.written_at = self._written_at
        tenant.serves_stale = old is not None and old.serves_stale
        tenant.lineage = reading.head.lineage, self._setbacks
        return tenant

    def _drop(self, tenants: Collection[TenantHead]) -> None:
        for tenant in tenants:
            del self._tenants[tenant.name]
            # Requests in progress still use the tenant. With a copy, its head no longer advances with the shared one.
            tenant.reading = replace(tenant.reading)
            tenant.log.close()
            self._publish(HeadDropped(tenant))

    def _publish(self, event: HeadEvent) -> None:
        for listener in self._listeners:
            listener(event)
