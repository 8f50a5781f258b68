"""The PostgreSQL store. Connects the parts of this package."""

from __future__ import annotations

import os
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Any, Self

from ringward.model.attributes import Attribute
from ringward.model.current_call import is_writer_lost
from ringward.model.errors import ErrorCode, StorageFailed, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author, HistoryEntry, HistoryFilter
from ringward.model.periods import Period, Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.xid import XidSequence, time_of_xid
from ringward.storage.base import (
    AppliedChange,
    AtomicChange,
    Bundle,
    Changeset,
    CollectionReport,
    Commit,
    DueTenants,
    Head,
    RequiredSchema,
    SchemaRecord,
    StoredSince,
    Tenant,
)
from ringward.storage.encoding import attribute_of
from ringward.storage.history import read_history
from ringward.storage.postgres import catalog, pages
from ringward.storage.postgres.collection import Collector
from ringward.storage.postgres.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.decisions import PostgresDecisions
from ringward.storage.postgres.entities import PostgresEntityReader
from ringward.storage.postgres.feed import PostgresChangeReader
from ringward.storage.postgres.heads import HeadReader
from ringward.storage.postgres.history import PostgresHistoryTable
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.lists import PostgresListReader
from ringward.storage.postgres.pools import PoolCounts, Pools
from ringward.storage.postgres.readiness import ensure_counter, ensure_ready, open_connection
from ringward.storage.postgres.reading import SnapshotReads
from ringward.storage.postgres.replica import ReplicaLag, ReplicaReader
from ringward.storage.postgres.schedule import PostgresScheduleReader
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.snapshots import raised
from ringward.storage.postgres.times import PostgresTimeReader
from ringward.storage.postgres.versions import PostgresVersionReader
from ringward.storage.postgres.writer import PostgresWriter
from ringward.storage.reads import (
    AttributeFilter,
    EntityRead,
    Facts,
    IdRange,
    Listing,
    Page,
    PageRequest,
    TupleFilter,
)
from ringward.storage.schedule import PENDING, SCHEDULE, relationship_of
from ringward.storage.tables import ATTRIBUTES, TUPLES, restriction_of
from ringward.storage.versions import StoreHead, StoreUpdate, Versions

_MARK = f"SELECT mark, id_offset FROM {HORIZON}"  # noqa: S608 - a constant
_STATE = """
SELECT pg_is_in_recovery() OR current_setting('transaction_read_only')::boolean AS is_read_only,
    pg_snapshot_xmax(pg_current_snapshot()) AS next_id,
    (SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS newest_id
FROM ringward.horizon
"""


@dataclass(frozen=True, slots=True)
class StoreCounts:
    """The state of a store. pools: ``writer``, and ``reader`` if there is a replica.

    head_reads and head_reads_s: how many head reads there were, and how long they took together. replica_reads:
    statements tried on the replica, by result: ``answered``; ``behind``, if it had not replayed everything needed;
    ``failed``; ``unrelated``, if it does not follow the writer. Empty without a replica.
    """

    pools: Mapping[str, PoolCounts]
    head_reads: int
    head_reads_s: float
    replica_reads: Mapping[str, int]


class PostgresStorage:
    """Implements ``storage.base.Storage`` over one PostgreSQL database, which any number of nodes share.

    Used from one event loop.
    """

    mark = 0

    def __init__(self, pools: Pools, settings: PostgresSettings, clock: Callable[[], float]) -> None:
        self._pools = pools
        self._heads = HeadReader(pools.writer)
        self._notifier = PostgresCommitNotifier(pools.writer, connect=partial(open_connection, settings))
        self._feed = PostgresChangeReader(self._heads, pools.writer, self._notifier)
        self._writer = PostgresWriter(pools.writer, settings, announce=self._notifier.announce)
        self._collector = Collector(self._writer)
        self._reads = SnapshotReads(pools, self._heads)
        self._lag = ReplicaLag(self._heads, self._reads.replica) if self._reads.replica else None
        self._entities = PostgresEntityReader(self._reads)
        self._lists = PostgresListReader(self._reads)
        self._row_versions = PostgresVersionReader(pools.writer, self._reads, self._heads)
        self._times = PostgresTimeReader(pools.writer, self._reads)
        self._schedule = PostgresScheduleReader(pools.writer, self._reads)
        self._history = PostgresHistoryTable(pools.writer)
        self._versions = XidSequence(clock, origin=os.urandom(5), first_counter=int.from_bytes(os.urandom(3), "big"))

    @classmethod
    async def open(cls, settings: PostgresSettings, clock: Callable[[], float] = time.time) -> Self:
        """Open the store in a database that has our tables. clock: Unix seconds.

        Raises Unavailable if it cannot be reached, StorageFailed if it refuses us or cannot be served from, saying what
        to do.
        """
        pools = await Pools.open(settings)
        try:
            await ensure_ready(pools.writer.fetch)
            store = cls(pools, settings, clock)
            ((store.mark, id_offset),) = await pools.writer.fetch(_MARK)
            store._heads.found_usable(id_offset)
            if replica := store.replica:
                with suppress(Unavailable, StorageFailed):  # the writer may be a standby now; tried again when needed
                    await replica.mark_writer()
        except BaseException:
            await pools.close()
            raise
        return store

    # --- reads at a snapshot ---

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See SnapshotReader. Reads of several callers at one snapshot share a statement."""
        return await self._entities.read(tenant, snapshot, reads)

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        """See SnapshotReader."""
        return await self._lists.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)

    async def read_tuples(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[RelationTuple]:
        """See SnapshotReader."""
        selection = pages.PostgresSelection(TUPLES, tenant, snapshot, restriction_of(where))
        return await pages.read_page(self._reads, selection=selection, page=page, make=RelationTuple._make)

    async def read_attributes(
        self, tenant: str, snapshot: Snapshot, where: AttributeFilter, page: PageRequest
    ) -> Page[Attribute]:
        """See SnapshotReader."""
        selection = pages.PostgresSelection(ATTRIBUTES, tenant, snapshot, restriction_of(where))
        return await pages.read_page(self._reads, selection=selection, page=page, make=attribute_of)

    # --- row versions ---

    def read_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]
    ) -> Coroutine[Any, Any, StoreUpdate]:
        """See VersionReader."""
        return self._heads.read_head(previous, tenants)

    async def count_versions(self, tenant: str, limit: int) -> int:
        """See VersionReader."""
        return await self._row_versions.count(tenant, limit)

    def scan_versions(self, tenant: str, snapshot: Snapshot) -> AsyncGenerator[Versions]:
        """See VersionReader."""
        return self._row_versions.scan(tenant, snapshot)

    async def read_versions(
        self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]
    ) -> Sequence[Versions | None]:
        """See VersionReader."""
        return await self._row_versions.read(tenant, snapshot, entities)

    # --- changes ---

    async def write(
        self,
        tenant: str,
        changesets: Sequence[Changeset],
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> Snapshot:
        """See DataWriter. Raises InvalidRequest (VALIDATION) for names that cannot be stored."""
        return await self._writer.write(tenant, changesets, schema=schema, author=author)

    async def delete(
        self,
        tenant: str,
        tuples: TupleFilter | None,
        attributes: AttributeFilter | None,
        *,
        author: Author = UNKNOWN_AUTHOR,
    ) -> Snapshot:
        """See DataWriter."""
        return await self._writer.delete(tenant, tuples, attributes, author=author)

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> AppliedChange:
        """See DataWriter. Raises as ``write``."""
        return await self._writer.apply(tenant, change, schema=schema, author=author)

    # --- starts and ends ---

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""
        await self._writer.apply_due(tenant)

    async def has_times(self, tenant: str, snapshot: Snapshot) -> bool:
        """See VersionReader."""
        return await self._schedule.has_times(tenant, snapshot)

    async def due_tenants(self) -> DueTenants:
        """See ScheduleStore."""
        return await self._schedule.due_tenants()

    async def read_periods(
        self, tenant: str, snapshot: Snapshot, tuples: Sequence[RelationTuple]
    ) -> Mapping[RelationTuple, Period]:
        """See ScheduleStore."""
        return await self._schedule.read_periods(tenant, snapshot, tuples)

    async def read_pending(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[Relationship]:
        """See ScheduleStore."""
        restriction = {**restriction_of(where), "state": (PENDING,)}
        selection = pages.PostgresSelection(SCHEDULE, tenant, snapshot, restriction)
        return await pages.read_page(self._reads, selection=selection, page=page, make=relationship_of)

    # --- the change feed ---

    async def commits_since(self, tenant: str, since: Snapshot, most: int) -> Sequence[Commit]:
        """See ChangeFeed. Snapshots from before a tenant was deleted are refused like those behind the horizon."""
        return await self._feed.commits_since(tenant, since, most)

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """See ChangeFeed. Raises as ``commits_since`` when it is called, and Unavailable once the store is closed."""
        await self._feed.wait_for_commit(tenant, since)

    # --- times ---

    async def snapshot_at(self, time: datetime) -> Snapshot:
        """See TimeReader."""
        return await self._times.snapshot_at(time)

    async def time_of(self, snapshot: Snapshot) -> datetime | None:
        """See TimeReader."""
        return await self._times.time_of(snapshot)

    async def schema_version_at(self, tenant: str, time: datetime) -> str:
        """See TimeReader."""
        return await catalog.version_at(self._pools.writer, tenant, time)

    async def stored_since(
        self, tenant: str, snapshot: Snapshot, facts: Sequence[RelationTuple | Attribute]
    ) -> Sequence[StoredSince | None]:
        """See TimeReader."""
        return await self._times.stored_since(tenant, snapshot, facts)

    # --- schemas, read from the writer: a replica may not have one that was acknowledged ---

    async def write_schema(
        self, tenant: str, text: str, *, replacing: str | None = None, author: Author = UNKNOWN_AUTHOR
    ) -> str:
        """See SchemaStore."""
        await self._heads.ensure_usable()
        version = self._versions.next()
        record = SchemaRecord(version, text, time_of_xid(version))
        await catalog.insert_schema(self._writer, tenant, record, replacing=replacing, author=author)
        return version

    async def restore_schemas(
        self, tenant: str, records: Sequence[SchemaRecord], *, author: Author = UNKNOWN_AUTHOR
    ) -> None:
        """See SchemaStore."""
        await self._heads.ensure_usable()
        await catalog.append_schemas(self._writer, tenant, records, author=author)

    async def read_schema(self, tenant: str, version: str) -> SchemaRecord | None:
        """See SchemaStore. While the writer is lost the replica is read, which may lack the newest versions."""
        if not is_writer_lost() or self.replica is None:
            return await catalog.schema_of(self._pools.writer, tenant, version)
        record = await catalog.schema_of(self._pools.reader, tenant, version)
        if record is None:
            raise Unavailable(f"schema version {version!r} is not on the replica, and the writer cannot be reached")
        return record

    async def list_schemas(self, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
        """See SchemaStore."""
        return await catalog.schemas_page(self._pools.writer, tenant, page)

    # --- tenants ---

    async def create_tenant(self, tenant_id: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> Tenant:
        """See TenantStore."""
        await self._heads.ensure_usable()
        return await catalog.insert_tenant(self._writer, tenant_id, name, author=author)

    async def restore_tenant(self, tenant: Tenant, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""
        await self._heads.ensure_usable()
        await catalog.upsert_tenant(self._writer, tenant, author=author)

    async def read_tenant(self, tenant_id: str) -> Tenant | None:
        """See TenantStore."""
        return await catalog.find_tenant(self._pools.writer, tenant_id)

    async def list_tenant_ids(self, page: PageRequest) -> Page[str]:
        """See TenantStore."""
        return await catalog.tenant_ids_page(self._pools.writer, page)

    async def delete_tenant(self, tenant_id: str, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore. It is a commit: the head moves, since what snapshots of the tenant show has changed.

        For the feed the tenant begins anew with it: what came before is refused.
        """
        await self._heads.ensure_usable()
        await catalog.remove_tenant(self._writer, tenant_id, author=author)

    async def list_tenants(self, page: PageRequest) -> Page[Tenant]:
        """See TenantStore."""
        return await catalog.tenants_page(self._pools.writer, page)

    # --- bundles ---

    async def write_bundles(self, tenant: str, bundles_: Sequence[Bundle], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See BundleStore."""
        await self._heads.ensure_usable()
        await catalog.upsert_bundles(self._writer, tenant, bundles_, author=author)

    async def read_bundle(self, tenant: str, name: str) -> Bundle | None:
        """See BundleStore."""
        return await catalog.bundle_of(self._pools.writer, tenant, name)

    async def list_bundles(self, tenant: str, page: PageRequest) -> Page[Bundle]:
        """See BundleStore."""
        return await catalog.bundles_page(self._pools.writer, tenant, page)

    async def delete_bundle(self, tenant: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> bool:
        """See BundleStore."""
        await self._heads.ensure_usable()
        return await catalog.remove_bundle(self._writer, tenant, name, author=author)

    # --- the history ---

    async def read_history(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        return await read_history(self._history, tenant, where, page)

    async def remove_history(self, retention_s: float) -> int:
        """See HistoryStore."""
        return await self._history.remove(retention_s)

    # --- the store as a whole ---

    async def head(self, tenant: str) -> Head:
        """See Storage. All callers that wait for a head share one statement."""
        return await self._heads.read(tenant)

    async def collect_garbage(self, window_s: float) -> CollectionReport:
        """See Storage. If several nodes collect at once, one does the work."""
        await self._heads.ensure_usable()
        report = await self._collector.collect(window_s)
        return replace(report, horizon=self._known(report.horizon))

    async def ping(self) -> None:
        """See Storage. The replica is not checked, since the writer can answer without it."""
        rows = await self._pools.writer.fetch(_STATE)
        if not rows:
            raise StorageFailed("the database has lost its horizon; restore it from a backup", ErrorCode.DATASTORE)
        if rows[0]["is_read_only"]:
            raise Unavailable("the database is read-only: a standby, or told to be", ErrorCode.DATASTORE)
        ensure_counter(next_id=rows[0]["next_id"], newest_id=rows[0]["newest_id"] or 0)
        await self._writer.ensure_disk()

    @property
    def decisions(self) -> PostgresDecisions:
        """The rows of the decision log."""
        return PostgresDecisions(self._pools.writer)

    @property
    def replica(self) -> ReplicaReader | None:
        """Reads from the replica; None without one."""
        return self._reads.replica

    @property
    def counts(self) -> StoreCounts:
        """The counts at this moment."""
        return StoreCounts(
            pools=self._pools.counts,
            head_reads=self._heads.reads,
            head_reads_s=self._heads.reads_s,
            replica_reads=self.replica.counts if self.replica else {},
        )

    async def replica_lag_s(self) -> float | None:
        """Return how far the replica lags, as ``ReplicaLag`` measures it; None without one. Raises as ``ping``."""
        return None if self._lag is None else await self._lag.look_s()

    async def close(self) -> None:
        """See Storage."""
        try:
            await self._notifier.close()
        finally:
            await self._pools.close()

    def _known(self, snapshot: Snapshot) -> Snapshot:
        """Return the snapshot as callers know it, for one of stored transaction ids."""
        return raised(snapshot, self._heads.id_offset)

    def __repr__(self) -> str:
        return f"PostgresStorage({self._pools!r}, {self._heads!r})"
