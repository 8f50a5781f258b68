"""Gives the rest of a node access to the tenants in memory.

A question, such as ``head`` or ``residency``, reads nothing and starts nothing. A tenant is loaded after ``want``,
which a ``reader`` calls too when it finds a tenant incomplete.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum, auto

from ringward.cluster.tenants.commit_wait import CommitWait
from ringward.cluster.tenants.follower import Follower
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.lease import LeaseTracker
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.cluster.tenants.heads.view import TenantView
from ringward.cluster.tenants.index.indexes import Indexes, Residency
from ringward.cluster.tenants.index.reader import IndexReader
from ringward.cluster.tenants.index.unread import UnreadGap
from ringward.cluster.tenants.preload import Preloader
from ringward.engine.lookup.columns import ReadRemovals
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.model.errors import REQUEST_ERRORS
from ringward.model.pacer import Pacer
from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.storage.base import ScheduleStore
from ringward.storage.versions import IndexedStore, StoreHead

_READ_BACK_S = 2.0  # between tests that the writer is still up, while a write waits for a gap


class HeadNeed(IntEnum):  # hashed for each check, which a plain Enum does in Python
    """The head that a call needs, which decides how long it waits for the writer."""

    KNOWN = auto()  # the last one is new enough
    FRESH_OR_KNOWN = auto()  # the last one will do if the writer turns out to be lost
    FRESH_OR_PEERS = auto()  # without the writer, another node may answer
    FRESH = auto()


@dataclass(slots=True, eq=False)
class Tenants:
    """The node's copy of the database.

    Attributes:
        store: For what memory lacks.
        catalog: The compiled schemas.
        lease: What the last head read has said about the read lease.
        pacer: Paces loads and other background work, by how long checks wait.
        read_removals: Tells whether memory may have what an erasure has removed from the store.
    """

    _heads: HeadTracker
    _indexes: Indexes
    _follower: Follower
    _preloader: Preloader
    store: IndexedStore
    catalog: SchemaCatalog
    lease: LeaseTracker
    commit_wait: CommitWait
    pacer: Pacer
    read_removals: ReadRemovals

    async def run(self, schedule: ScheduleStore, *, is_in_ring: bool) -> None:
        """Load tenants, follow the database, and apply starts and ends, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._heads.watch_writer())
            group.create_task(self._heads.transitions.run(schedule))
            group.create_task(self._follower.keep_renewing())
            group.create_task(self._indexes.run())
            group.create_task(self._preloader.run())
            # A member of a ring that only answers peers from memory would otherwise miss an outage or a new timeline.
            if is_in_ring or self._follower.follows_tenants:
                group.create_task(self._follower.run())

    # --- heads ---

    def now(self) -> float:
        """Return the time by the clock of head reads."""
        return self._heads.now()

    @property
    def database(self) -> DatabaseId:
        """The database and timeline of the last head read."""
        return self._heads.database

    @property
    def read_at(self) -> float:
        """When the last successful head read began."""
        return self._heads.read_at

    @property
    def last_head(self) -> StoreHead | None:
        """The head of that read; None before the first."""
        return self._heads.last_head

    def head(self, name: str) -> TenantHead | None:
        """Return a tenant however old its head is; None if no call may use it."""
        return self._heads.known(name)

    def refresh(self, names: Sequence[str], need: HeadNeed) -> Awaitable[Sequence[TenantHead]]:
        """Return the tenants with fresh heads; none if the writer is lost and ``need`` has a fallback.

        Raises as ``HeadTracker.read``.
        """
        if need is HeadNeed.FRESH:
            return self._heads.read_unless_silent(names)
        return self._heads.read_unless_lost(names, accepts_stale=need is HeadNeed.FRESH_OR_KNOWN)

    def earlier_reading(self, tenant: TenantHead, age_s: float, *, may_use_memory: bool) -> HeadReading | None:
        """Return a reading before the tenant's head, at most ``age_s`` old, at which memory or the replica answers."""
        # Without the writer a gap cannot be read, but memory still has the state before it.
        reading = self._indexes.before_gap(tenant) if may_use_memory and self.is_writer_lost else None
        if reading is not None and tenant.accepts(reading, age_s, self.now()):
            return reading
        return self._heads.shown_by_replica(tenant, age_s)

    async def read_renames(self, name: str, snapshot: Snapshot) -> RenameLog:
        """See ``VersionReader.read_renames``."""
        return await self._heads.store.read_renames(name, snapshot)

    # --- starts and ends ---

    async def has_times(self, name: str, snapshot: Snapshot) -> bool:
        """See ``VersionReader.has_times``."""
        return await self._heads.store.has_times(name, snapshot)

    async def without_due(self, tenant: TenantHead) -> TenantHead:
        """See ``HeadTracker.without_due``."""
        return await self._heads.without_due(tenant)

    def apply_due_soon(self, tenant: TenantHead) -> None:
        """Start applying the tenant's starts and ends that are due, unless the writer is lost."""
        if tenant.can_apply_due and not self.is_writer_lost:
            self._heads.transitions.start(tenant.name)

    # --- outages ---

    @property
    def is_writer_lost(self) -> bool:
        """True from a failed head read until the next one that succeeds."""
        return self._heads.outage.is_lost

    @property
    def is_writer_silent(self) -> bool:
        """Whether the writer has been lost for so long that no call waits for it."""
        return self._heads.outage.is_silent

    @property
    def failed_at(self) -> float:
        """See ``WriterOutage``."""
        return self._heads.outage.failed_at

    def record_missed_write(self) -> None:
        """Record that a peer's write could not be read back."""
        self._heads.outage.record_failure()

    def wait_for_outage(self) -> Awaitable[None]:
        """Return once the writer is lost."""
        return self._heads.outage.wait_until_lost()

    def retry_on_outage[T](self, work: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """See ``WriterOutage.retry_on_outage``."""
        return self._heads.outage.retry_on_outage(work)

    # --- rows in memory ---

    def residency(self, name: str) -> Residency:
        """Return how much of a tenant is in memory."""
        return self._indexes.residency(name)

    def is_loading(self, name: str) -> bool:
        """Return whether a tenant is being loaded, or is queued for that."""
        return self._indexes.is_loading(name)

    def want(self, name: str) -> None:
        """Start loading what memory lacks of a tenant whose head is known, if it belongs on this node."""
        if tenant := self.head(name):
            self._indexes.want(tenant)

    def pin(self, name: str) -> None:
        """See ``Indexes.pin``."""
        self._indexes.pin(name)

    def newest_gap(self, tenant: TenantHead) -> UnreadGap | None:
        """Return the latest large change that a tenant in memory has yet to read."""
        gaps = self._indexes.gaps_of(tenant)
        return gaps[-1] if gaps and self.residency(tenant.name) else None

    def reader(self, view: TenantView) -> IndexReader:
        """Return the source of facts at a view: memory, and the store for what that lacks."""
        return IndexReader(self.store, self._indexes, view)

    # --- writes ---

    async def read_heads(self, *names: str) -> Sequence[TenantHead]:
        """Do as ``refresh`` does, for a write, which waits for the writer however long it has been lost."""
        return await self._heads.read(names)

    def tracks(self, name: str) -> bool:
        """Return whether this node has a head of a tenant, or is reading its first one."""
        return self._heads.tracks(name)

    async def read_back(self, name: str) -> TenantHead:
        """Read the head after a write, and wait until memory has its schema, its times and all gaps up to it.

        Raises the errors of the store.
        """
        (tenant,) = await self.read_heads(name)
        for unread in self._indexes.gaps_of(tenant):
            while not await unread.wait_until_read(_READ_BACK_S):
                # The gap reader retries for as long as an outage lasts. This read raises in one, which ends the wait.
                await self.read_heads(name)
        # The tenant may have been deleted since, which is no failure of this write.
        with suppress(*REQUEST_ERRORS):
            await self._indexes.schedules.read(name)
            if tenant.schema_version:
                await self.catalog.plan(name, tenant.schema_version, tenant.log)
        return tenant

    def record_write(self, name: str, committed_at: float) -> None:
        """Rule out the tenant's heads from before a write that this node is about to acknowledge."""
        self._heads.record_write(name, committed_at)

    def written_at(self, name: str) -> float:
        """Return a time at or after the commit of the tenant's last write that this node acknowledged."""
        return self._heads.written_at(name)
