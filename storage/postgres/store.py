"""Connects the parts of this package into the PostgreSQL store."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from functools import partial
from typing import Self

from ringward.model.attributes import Attribute
from ringward.model.erasure import Erasure
from ringward.model.errors import StorageFailed, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.renames.log import NO_RENAMES, RenameLog, rename_log_of
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import (
    BundleStore,
    ChangeFeed,
    CollectionReport,
    HistoryStore,
    ScheduleStore,
    SchemaStore,
    TenantStore,
    TimeReader,
)
from ringward.storage.encoding import attribute_of
from ringward.storage.history.erasure import SubjectEraser
from ringward.storage.lease import LeaseStore
from ringward.storage.postgres.admin.readiness import ensure_ready, ensure_replica_shows_all_rows, open_connection
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.pools import PoolCounts, Pools
from ringward.storage.postgres.read import pages
from ringward.storage.postgres.read.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.read.entities import PostgresEntityReader
from ringward.storage.postgres.read.feed import PostgresChangeReader
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.key_scans import PostgresKeyScanner
from ringward.storage.postgres.read.lists import PostgresListReader
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.replica import ReplicaLag, ReplicaReader
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.read.timed_scan import PostgresTimedScanner
from ringward.storage.postgres.read.times import PostgresTimeReader
from ringward.storage.postgres.read.versions import PostgresVersionReader
from ringward.storage.postgres.rename_log import RENAME_LOG
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.sizes import measure_tables
from ringward.storage.postgres.snapshots import raised
from ringward.storage.postgres.write.catalog import PostgresBundles, PostgresSchemas, PostgresTenants
from ringward.storage.postgres.write.collection import Collector
from ringward.storage.postgres.write.decisions import PostgresDecisions
from ringward.storage.postgres.write.groups import GroupCommitter
from ringward.storage.postgres.write.history import PostgresHistory
from ringward.storage.postgres.write.lease import PostgresLease
from ringward.storage.postgres.write.locks import locks_on_tenant_and_schemas
from ringward.storage.postgres.write.scans import PostgresRunner
from ringward.storage.postgres.write.schedule import PostgresSchedule
from ringward.storage.postgres.write.writer import PostgresWriter
from ringward.storage.reads import (
    AttributeFilter,
    Page,
    PageRequest,
    TupleFilter,
)
from ringward.storage.renames.twins import TwinWriter
from ringward.storage.scans.key_scans import KeyFilter, KeyScanner, few_rows
from ringward.storage.tables import ATTRIBUTES, TUPLES, restriction_of

_MARK = f"SELECT mark, id_offset FROM {HORIZON}"  # noqa: S608 - a constant
_RENAMES = f"SELECT {RENAME_LOG.format('$2')} AS steps WHERE {{at}} IS NOT NULL"


@dataclass(frozen=True, slots=True)
class StoreCounts:
    """The counters of a store, for metrics.

    Attributes:
        pools: By name: ``writer``, and ``reader`` if there is a replica.
        head_reads: How many head reads there were.
        head_reads_s: How long they took together.
        write_fallbacks: See ``GroupCommitter.fallbacks``.
        replica_reads: The statements tried on the replica, by result: ``answered``; ``behind``, if it had not replayed
            everything needed; ``failed``; ``unrelated``, if it does not follow the writer. Empty without a replica.
    """

    pools: Mapping[str, PoolCounts]
    head_reads: int
    head_reads_s: float
    write_fallbacks: int
    replica_reads: Mapping[str, int]


class PostgresStorage:
    """Implements ``storage.base.Storage`` over one PostgreSQL database, which any number of nodes share.

    Used from one event loop.
    """

    mark = 0

    def __init__(self, pools: Pools, settings: PostgresSettings, clock: Callable[[], float]) -> None:
        self._pools = pools
        self._heads = heads = HeadReader(pools.writer)
        self._notifier = PostgresCommitNotifier(pools.writer, connect=partial(open_connection, settings))
        self._writer = writer = PostgresWriter(pools.writer, settings, announce=self._notifier.announce)
        self._committer = committer = GroupCommitter(writer, settings)
        self.write_queue = committer.queue
        self._runner = PostgresRunner(pools.writer, writer)
        self._collector = Collector(writer)
        self._reads = reads = SnapshotReads(pools, heads)
        self._lag = ReplicaLag(heads, reads.replica) if reads.replica else None
        versions = PostgresVersionReader(pools.writer, reads, heads)
        schedule = PostgresSchedule(pools.writer, reads, heads)

        self.schedule: ScheduleStore = schedule
        self.keys: KeyScanner = PostgresKeyScanner(reads)
        self.feed: ChangeFeed = PostgresChangeReader(heads, pools.writer, self._notifier)
        self.times: TimeReader = PostgresTimeReader(
            pools.writer, reads, lambda tenant: locks_on_tenant_and_schemas(tenant).keys
        )
        self.schemas: SchemaStore = PostgresSchemas(pools, heads, writer, clock)
        self.tenants: TenantStore = PostgresTenants(pools, heads, writer)
        self.bundles: BundleStore = PostgresBundles(pools, heads, writer)
        self.history: HistoryStore = PostgresHistory(pools.writer, self._runner)
        self.lease: LeaseStore | None = PostgresLease(heads.read_lease, writer)
        self.decisions = PostgresDecisions(pools.writer)

        self.apply = TwinWriter(committer.queue, heads.read).apply
        self.undo = committer.undo
        self.delete_found = committer.delete_found
        self.head = heads.read
        self.read_head = heads.read_head
        self.read = PostgresEntityReader(reads).read
        self.list_ids = PostgresListReader(reads).list_ids
        self.scan_timed = PostgresTimedScanner(reads).scan
        self.count_versions = versions.count
        self.scan_expiries = versions.scan_expiries
        self.scan_versions = versions.scan
        self.read_versions = versions.read
        self.read_changes = versions.read_changes
        self.count_changes = versions.count_changes
        self.apply_due = committer.apply_due
        self.has_times = schedule.has_times
        self.scan_schedule = schedule.scan
        self.measure_tables = partial(measure_tables, pools.writer)

    @classmethod
    async def open(cls, settings: PostgresSettings, clock: Callable[[], float] = time.time) -> Self:
        """Open the store in a database that has our tables.

        Raises Unavailable if the database cannot be reached. Raises StorageFailed, saying what to do, if it refuses the
        connection or is not fit to serve from.

        Args:
            clock: Returns Unix seconds.
        """
        pools = await Pools.open(settings)
        try:
            await ensure_ready(pools.writer.fetch)
            await ensure_replica_shows_all_rows(pools)
            store = cls(pools, settings, clock)
            ((store.mark, id_offset),) = await pools.writer.fetch(_MARK)
            store._heads.mark_usable(id_offset)
            with suppress(Unavailable, StorageFailed):  # the writer may be a standby now; tried again when needed
                await store._heads.examine_files()
                if replica := store.replica:
                    await replica.record_writer_start()
        except BaseException:
            await pools.close()
            raise
        return store

    async def read_renames(self, tenant: str, snapshot: Snapshot) -> RenameLog:
        """See VersionReader."""
        if not is_searchable(tenant):
            return NO_RENAMES
        (row,) = await self._reads.fetch(snapshot, _RENAMES, tenant)
        return rename_log_of(row[0])

    async def read_tuples(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[RelationTuple]:
        """See SnapshotReader."""
        restriction = restriction_of(where)
        few = partial(few_rows, self.keys, tenant, snapshot, KeyFilter(TUPLES, restriction))
        selection = pages.PostgresSelection(TUPLES, tenant, snapshot, restriction, few)
        return await pages.read_page(self._reads, selection=selection, page=page, make=RelationTuple._make)

    async def read_attributes(
        self, tenant: str, snapshot: Snapshot, where: AttributeFilter, page: PageRequest
    ) -> Page[Attribute]:
        """See SnapshotReader."""
        selection = pages.PostgresSelection(ATTRIBUTES, tenant, snapshot, restriction_of(where))
        return await pages.read_page(self._reads, selection=selection, page=page, make=attribute_of)

    async def collect_garbage(self, window_s: float, report: CollectionReport | None = None) -> CollectionReport:
        """See Storage; if several nodes collect at once, one does the work."""
        report = report or CollectionReport()
        await self._heads.ensure_usable()
        await self._collector.collect(window_s, report)
        report.horizon = raised(report.horizon, self._heads.id_offset)
        return report

    async def release_space(self) -> int:
        """See Storage."""
        return 0

    async def erase(self, erasure: Erasure, deletion: Snapshot, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See Storage."""
        await self._heads.read("")
        timeline = self._heads.timeline
        offset = self._heads.id_offset
        eraser = SubjectEraser(self._runner, erasure, deletion.xmax - 1 - offset, id_offset=offset)
        await eraser.erase_decisions()
        # After a failover that lost the deletion, this server may not have reached its id yet. The erasure's own id is
        # stored then.
        await eraser.erase(author, set_number="id = least(id, $2)")
        # The erasure took many transactions, of which a new primary may lack some.
        await self._heads.read("")
        if self._heads.timeline != timeline:
            erasure.report.remaining.append("the database failed over or restarted during the erasure; erase again")

    async def application_names(self) -> set[str]:
        """Return the application names of the database's sessions, and ``pooler`` if a pooler may hide some.

        Raises as ``Pool.fetch``.
        """
        query = "SELECT DISTINCT application_name FROM pg_stat_activity WHERE datname = current_database()"

        async def read(connection: PooledConnection) -> set[str]:
            names = {row[0] for row in await connection.fetch(query) if row[0]}
            return names if connection.is_direct else {*names, "pooler"}

        return await self._pools.writer.read_in_transaction(read)

    async def ping(self) -> None:
        """See Storage; the replica is not checked, since the writer can answer without it."""
        await self._heads.ping()
        await self._writer.ensure_disk()

    @property
    def replica(self) -> ReplicaReader | None:
        """The reader of the replica; None without a replica."""
        return self._reads.replica

    @property
    def unacknowledged_commits(self) -> int:
        """How many commits have had no answer for over a second."""
        return self._pools.writer.unacknowledged_commits

    @property
    def do_logins_fail(self) -> bool:
        """Whether the latest login to the writer failed."""
        return self._pools.writer.do_logins_fail

    @property
    def counts(self) -> StoreCounts:
        """The counts at this moment."""
        return StoreCounts(
            pools=self._pools.counts,
            head_reads=self._heads.reads,
            head_reads_s=self._heads.reads_s,
            write_fallbacks=self._committer.fallbacks,
            replica_reads=self.replica.counts if self.replica else {},
        )

    async def replica_lag_s(self) -> float | None:
        """Return how far the replica lags, as ``ReplicaLag`` measures it; None without a replica.

        Raises as ``ping``.
        """
        return None if self._lag is None else await self._lag.measure_s()

    async def close(self) -> None:
        """See Storage."""
        async with AsyncExitStack() as stack:  # closes in reverse order, also after an error
            for close in (self._writer.permits.close, self._pools.close, self._notifier.close, self.write_queue.close):
                stack.push_async_callback(close)

    def __repr__(self) -> str:
        return f"PostgresStorage({self._pools!r}, {self._heads!r})"
