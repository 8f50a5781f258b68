"""Connects the parts of this package into the embedded store."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Self

from ringward.model.attributes import Attribute
from ringward.model.erasure import Erasure
from ringward.model.errors import StorageFailed, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.pacer import paced_step
from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import (
    BundleStore,
    ChangeFeed,
    CollectionReport,
    FindKeys,
    Head,
    HistoryStore,
    RequiredSchema,
    ScheduleStore,
    SchemaStore,
    TableSizes,
    TenantStore,
    TimeReader,
)
from ringward.storage.encoding import attribute_of
from ringward.storage.history.erasure import SubjectEraser
from ringward.storage.lease import LeaseStore
from ringward.storage.reads import AttributeFilter, EntityRead, Facts, IdRange, Listing, Page, PageRequest, TupleFilter
from ringward.storage.renames.twins import TwinWriter
from ringward.storage.scans.key_scans import KeyFilter, KeyScanner, few_rows
from ringward.storage.sqlite import changes, pages
from ringward.storage.sqlite.catalog import SqliteBundles, SqliteSchemas, SqliteTenants
from ringward.storage.sqlite.commits import SqliteCommitter
from ringward.storage.sqlite.connection import FileOwnership, SqliteConnections, SqliteSettings, open_file, open_memory
from ringward.storage.sqlite.entities import SqliteEntityReader
from ringward.storage.sqlite.feed import SqliteChangeReader, SqliteCommitNotifier
from ringward.storage.sqlite.free_space import release_space
from ringward.storage.sqlite.history import SqliteHistory
from ringward.storage.sqlite.key_scans import SqliteKeyScanner
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.lists import SqliteListReader
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.scans import SqliteRunner
from ringward.storage.sqlite.schedule import SqliteSchedule
from ringward.storage.sqlite.timed_scan import SqliteTimedScanner
from ringward.storage.sqlite.times import SqliteTimeReader
from ringward.storage.sqlite.versions import SqliteVersionReader
from ringward.storage.sqlite.writer import SqliteWriter
from ringward.storage.tables import ATTRIBUTES, TUPLES, restriction_of
from ringward.storage.write_queue import QueueLimits, WriteQueue


class SqliteStorage:
    """Implements ``storage.base.Storage`` over one SQLite file, or in memory.

    Used from one event loop.
    """

    lease: LeaseStore | None = None

    def __init__(
        self,
        connections: SqliteConnections,
        *,
        ownership: FileOwnership | None,
        place: str,
        settings: SqliteSettings,
        clock: Callable[[], float],
    ) -> None:
        self._connections = connections
        self._ownership = ownership
        self._place = place
        self._settings = settings
        self._clock = clock
        self._closing: asyncio.Task[None] | None = None
        self._commit_range = commit_range = changes.load_commit_range(connections.writing)
        (self.mark,) = connections.writing.execute("SELECT mark FROM mark_of_tokens").fetchone()
        self._reader = reader = Reader(connections.reading, gate=connections.reading_gate, place=place)
        self._writer = SqliteWriter(
            connections.writing,
            gate=connections.writing_gate,
            place=place,
            max_waiting=settings.max_waiting_writes,
            ensure_in_place=ownership.ensure_in_place if ownership is not None else lambda: None,
            clock=clock,
        )
        self._entities = SqliteEntityReader(reader, commit_range)
        self._lists = SqliteListReader(reader, commit_range)
        self._notifier = SqliteCommitNotifier()
        self._feed = feed = SqliteChangeReader(reader, commit_range, self._notifier)
        self._committer = committer = SqliteCommitter(self._writer, commit_range, self._notifier, clock)
        self.write_queue = WriteQueue(committer.commit_group, QueueLimits(settings.max_waiting_writes))
        self._runner = SqliteRunner(reader, self._writer, committer)
        self._schemas = SqliteSchemas(reader, commit_range, committer)
        versions = SqliteVersionReader(reader, commit_range, feed, clock)
        schedule = SqliteSchedule(reader, commit_range, feed, clock)

        self.schedule: ScheduleStore = schedule
        self.keys: KeyScanner = SqliteKeyScanner(reader, commit_range, feed)
        self.feed: ChangeFeed = feed
        self.times: TimeReader = SqliteTimeReader(reader, commit_range, feed, writer=self._writer, clock=clock)
        self.schemas: SchemaStore = self._schemas
        self.tenants: TenantStore = SqliteTenants(reader, commit_range, committer)
        self.bundles: BundleStore = SqliteBundles(reader, committer)
        self.history: HistoryStore = SqliteHistory(reader, self._runner, clock)

        self.read_head = versions.read_head
        self.count_versions = versions.count
        self.scan_expiries = versions.scan_expiries
        self.scan_versions = versions.scan
        self.read_versions = versions.read
        self.read_changes = versions.read_changes
        self.count_changes = versions.count_changes
        self.apply = TwinWriter(self.write_queue, self.head).apply
        self.apply_due = committer.apply_due
        self.undo = committer.undo
        self.has_times = schedule.has_times
        self.scan_schedule = schedule.scan
        self.scan_timed = SqliteTimedScanner(reader, commit_range, feed).scan

    @classmethod
    async def open(
        cls,
        path: Path | None,
        settings: SqliteSettings = SqliteSettings(),  # noqa: B008 - frozen
        clock: Callable[[], float] = time.time,
    ) -> Self:
        """Open the store in a file or in memory.

        The event loop is blocked while a log left by a crash is replayed, so open the store before serving. Raises
        StorageFailed, naming the path, if the file cannot be used or another process owns it, and Unavailable if it
        stays locked.

        Args:
            path: The file, which is created if it doesn't exist; None for a store in memory.
            clock: Returns Unix seconds.
        """
        if path is not None:
            return cls._open_file(path, settings, clock)
        connections = open_memory(settings, now_us=microseconds(clock()))
        return cls(connections, ownership=None, place="in memory", settings=settings, clock=clock)

    @classmethod
    def _open_file(cls, path: Path, settings: SqliteSettings, clock: Callable[[], float]) -> Self:
        real_path = path.resolve()  # two names of one file need the same lock
        ownership = FileOwnership.claim(real_path)
        try:
            connections = open_file(real_path, settings, now_us=microseconds(clock()))
            ownership.note_identity()
            return cls(connections, ownership=ownership, place=str(real_path), settings=settings, clock=clock)
        except BaseException:
            ownership.release()
            raise

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> list[Facts]:
        """See SnapshotReader; about 90 reads that find little are answered without an await."""
        facts = await self._entities.read(tenant, snapshot, reads)
        await self._feed.ensure_kept(tenant, snapshot)
        return facts

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> list[IdRange]:
        """See SnapshotReader."""
        ranges = await self._lists.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)
        await self._feed.ensure_kept(tenant, snapshot)
        return ranges

    async def read_tuples(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[RelationTuple]:
        """See SnapshotReader."""
        restriction = restriction_of(where)
        few = partial(few_rows, self.keys, tenant, snapshot, KeyFilter(TUPLES, restriction))
        selection = pages.SqliteSelection(TUPLES, tenant, self._commit_range.number_of(snapshot), restriction, few)
        found = await pages.read_page(
            self._reader, self._commit_range, selection=selection, page=page, make=RelationTuple._make
        )
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    async def read_attributes(
        self, tenant: str, snapshot: Snapshot, where: AttributeFilter, page: PageRequest
    ) -> Page[Attribute]:
        """See SnapshotReader."""
        selection = pages.SqliteSelection(
            ATTRIBUTES, tenant, self._commit_range.number_of(snapshot), restriction_of(where)
        )
        found = await pages.read_page(
            self._reader, self._commit_range, selection=selection, page=page, make=attribute_of
        )
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    async def head(self, tenant: str) -> Head:
        """See Storage."""
        while True:
            self._reader.ensure_open()
            snapshot = self._commit_range.snapshot_at(self._commit_range.head)
            version, renames = self._schemas.latest(tenant)
            if renames.era_of(snapshot) == len(renames.steps):
                return Head(snapshot, version, renames)
            # The file has a step that the head lacks. The writer thread publishes right after COMMIT.
            await asyncio.sleep(0.001)

    async def read_renames(self, tenant: str, snapshot: Snapshot) -> RenameLog:  # noqa: ARG002 - any snapshot
        """See VersionReader."""
        return (await self.head(tenant)).renames

    async def delete_found(self, tenant: str, find: FindKeys, *, schema: RequiredSchema, author: Author) -> Snapshot:
        """See Storage; the writes of all tenants wait meanwhile."""
        return await self._committer.delete_found(
            tenant, lambda head: find(partial(self.keys.id_step, tenant, head)), schema=schema, author=author
        )

    async def collect_garbage(self, window_s: float, report: CollectionReport | None = None) -> CollectionReport:
        """See Storage; if it is cancelled or fails, it only leaves expired rows for the next pass."""
        report = report or CollectionReport()
        until_us = microseconds(self._clock() - window_s)
        horizon = await self._writer.run(
            partial(changes.raise_horizon, until_us=until_us), publish=self._commit_range.publish_horizon
        )
        report.horizon = Snapshot.at_commit(horizon)
        while True:
            async with paced_step():
                removed = await self._remove_expired(horizon)
            if not any(removed):
                return report
            report.tuples_removed += removed.tuples
            report.attributes_removed += removed.attributes

    async def release_space(self) -> int:
        """See Storage and ``free_space.py``."""
        return await release_space(self._reader, self._writer)

    async def measure_tables(self, window_s: float | None) -> TableSizes:  # noqa: ARG002 - no rows are estimated
        """See Storage; only the whole size is known, since SQLite reads all of a table to measure or count it."""
        ((page_count,),) = self._reader.rows("PRAGMA page_count")
        ((page_bytes,),) = self._reader.rows("PRAGMA page_size")
        return TableSizes(size_bytes={"all": page_count * page_bytes})

    async def erase(self, erasure: Erasure, deletion: Snapshot, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See Storage.

        This also rewrites the file, whose free space and log still contain the erased bytes. Writes wait meanwhile.
        """
        number = deletion.xmax - 1
        if not erasure.is_dry_run:
            self._commit_range.announce_deletion(number)
        await SubjectEraser(self._runner, erasure, number).erase(author, set_number="number = $2")
        try:
            if self._ownership is not None and not erasure.is_dry_run:
                # Even if nothing was found: an earlier attempt may have removed the rows and then failed here.
                await self._writer.rewrite_file()
        except (StorageFailed, Unavailable) as error:
            erasure.report.remaining.append(f"the free space of the database file has the id: {error}; erase again")

    async def ping(self) -> None:
        """See Storage; it waits in the writer thread's queue, unless that thread has long work."""
        self._writer.ensure_open()
        if self._ownership is not None:
            self._ownership.ensure_in_place()
        self._reader.rows("SELECT number FROM horizon")
        # Such work can take longer than a node waits for this, and the node would stop getting checks.
        if not self._writer.is_in_long_work:
            await self._writer.run(lambda _: None)

    async def close(self) -> None:
        """See Storage."""
        self._reader.close()
        self._notifier.close()
        # Closing runs in a shielded task of its own, so that it finishes even if the caller is cancelled.
        self._closing = self._closing or asyncio.create_task(self._finish_writes())
        await asyncio.shield(self._closing)

    def __repr__(self) -> str:
        return f"SqliteStorage({self._place}, {self._commit_range})"

    async def _remove_expired(self, horizon: int) -> changes.RemovedRows:
        return await self._writer.run(
            partial(changes.remove_expired, horizon=horizon, limit=self._settings.collected_rows)
        )

    async def _finish_writes(self) -> None:
        try:
            await self.write_queue.close()
        finally:
            await self._writer.stop(self._release)

    def _release(self) -> None:
        try:
            self._connections.close()
        finally:
            if self._ownership is not None:
                self._ownership.release()
