"""The embedded store. Connects the parts of this package."""

from __future__ import annotations

import os
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from sqlite3 import Connection
from typing import Any, Self, TypeVar

from ringward.model.attributes import Attribute
from ringward.model.history import SCHEDULE_AUTHOR, UNKNOWN_AUTHOR, Author, HistoryEntry, HistoryFilter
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
from ringward.storage.reads import AttributeFilter, EntityRead, Facts, IdRange, Listing, Page, PageRequest, TupleFilter
from ringward.storage.schedule import PENDING, SCHEDULE, NothingDue, TransitionsDue, relationship_of
from ringward.storage.sqlite import catalog, changes, pages
from ringward.storage.sqlite.connection import FileOwnership, SqliteConnections, open_file, open_memory
from ringward.storage.sqlite.entities import SqliteEntityReader
from ringward.storage.sqlite.feed import SqliteChangeReader, SqliteCommitNotifier
from ringward.storage.sqlite.history import SqliteHistoryTable, as_author
from ringward.storage.sqlite.lists import SqliteListReader
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.schedule import SqliteScheduleReader
from ringward.storage.sqlite.settings import SqliteSettings
from ringward.storage.sqlite.times import SqliteTimeReader
from ringward.storage.sqlite.versions import SqliteVersionReader
from ringward.storage.sqlite.writer import SqliteWriter
from ringward.storage.tables import ATTRIBUTES, TUPLES, restriction_of
from ringward.storage.versions import StoreHead, StoreUpdate, Versions

T = TypeVar("T")

_MOST_VERSIONS_KEPT = 10_000  # one for each tenant


class SqliteStorage:
    """Implements ``storage.base.Storage`` over one SQLite file, or in memory. Used from one event loop."""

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
        self._timeline = changes.load_timeline(connections.writing)
        (self.mark,) = connections.writing.execute("SELECT mark FROM mark_of_tokens").fetchone()
        self._reader = Reader(connections.reading, gate=connections.reading_gate, place=place)
        self._timeline.publish_schema(catalog.last_schema_sequence(self._reader))
        self._entities = SqliteEntityReader(self._reader, self._timeline)
        self._lists = SqliteListReader(self._reader, self._timeline)
        self._feed = SqliteChangeReader(self._reader, self._timeline)
        self._row_versions = SqliteVersionReader(self._reader, self._timeline, self._feed, clock)
        self._times = SqliteTimeReader(self._reader, self._timeline)
        self._schedule = SqliteScheduleReader(self._reader, self._timeline)
        self._notifier = SqliteCommitNotifier()
        self._latest_versions: dict[str, str] = {}  # of tenants, for as long as nothing is written
        self._state_of_versions = self._timeline.state
        self._writer = SqliteWriter(
            connections.writing,
            gate=connections.writing_gate,
            place=place,
            most_waiting=settings.most_waiting_writes,
            ensure_in_place=ownership.ensure_in_place if ownership is not None else lambda: None,
        )
        self._history = SqliteHistoryTable(self._reader, self._writer)
        self._versions = XidSequence(clock, origin=os.urandom(5), first_counter=int.from_bytes(os.urandom(3), "big"))

    @classmethod
    async def open(
        cls,
        path: Path | None,
        settings: SqliteSettings = SqliteSettings(),  # noqa: B008 - frozen
        clock: Callable[[], float] = time.time,
    ) -> Self:
        """Open the store in a file, which is created if it doesn't exist, or in memory if path is None. clock: Unix
        seconds.

        The event loop waits while a log left by a crash is read back, so open before serving. Raises StorageFailed,
        naming the path, if the file cannot be used or another process has it, Unavailable if it stays locked.
        """
        if path is not None:
            return cls._open_file(path, settings, clock)
        connections = open_memory(settings, now_us=_microseconds(clock()))
        return cls(connections, ownership=None, place="in memory", settings=settings, clock=clock)

    @classmethod
    def _open_file(cls, path: Path, settings: SqliteSettings, clock: Callable[[], float]) -> Self:
        real_path = path.resolve()  # two names of one file need the same lock
        ownership = FileOwnership.claim(real_path)
        try:
            connections = open_file(real_path, settings, now_us=_microseconds(clock()))
            ownership.note_identity()
            return cls(connections, ownership=ownership, place=str(real_path), settings=settings, clock=clock)
        except BaseException:
            ownership.release()
            raise

    # --- reads at a snapshot ---

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> list[Facts]:
        """See SnapshotReader. About 90 reads that find little are answered without an await."""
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
        selection = pages.SqliteSelection(TUPLES, tenant, self._timeline.number_of(snapshot), restriction_of(where))
        found = await pages.read_page(
            self._reader, self._timeline, selection=selection, page=page, make=RelationTuple._make
        )
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    async def read_attributes(
        self, tenant: str, snapshot: Snapshot, where: AttributeFilter, page: PageRequest
    ) -> Page[Attribute]:
        """See SnapshotReader."""
        selection = pages.SqliteSelection(ATTRIBUTES, tenant, self._timeline.number_of(snapshot), restriction_of(where))
        found = await pages.read_page(self._reader, self._timeline, selection=selection, page=page, make=attribute_of)
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    # --- row versions ---

    def read_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]
    ) -> Coroutine[Any, Any, StoreUpdate]:
        """See VersionReader."""
        return self._row_versions.read_head(previous, tenants)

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
        changes.ensure_storable(changesets)

        def work(connection: Connection, number: int) -> None:
            if schema is not None:
                catalog.ensure_schema(connection, tenant, schema)
            changes.apply_changesets(
                connection, tenant=tenant, number=number, changesets=changesets, time=self._clock()
            )

        return await self._commit(tenant, work, author)

    async def delete(
        self,
        tenant: str,
        tuples: TupleFilter | None,
        attributes: AttributeFilter | None,
        *,
        author: Author = UNKNOWN_AUTHOR,
    ) -> Snapshot:
        """See DataWriter."""
        change = AtomicChange(deletes=[where for where in (tuples, attributes) if where is not None])
        return (await self.apply(tenant, change, author=author)).snapshot

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> AppliedChange:
        """See DataWriter. Raises as ``write``."""
        changes.ensure_storable([change.writes])
        deleted = 0

        def work(connection: Connection, number: int) -> None:
            nonlocal deleted
            if schema is not None:
                catalog.ensure_schema(connection, tenant, schema)
            deleted = changes.apply_change(connection, tenant=tenant, number=number, change=change, time=self._clock())

        while True:
            with suppress(TransitionsDue):
                return AppliedChange(await self._commit(tenant, work, author), deleted)
            await self.apply_due(tenant)

    # --- starts and ends ---

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""

        def work(connection: Connection, number: int) -> None:
            changes.apply_transitions(connection, tenant=tenant, number=number, time=self._clock())

        with suppress(NothingDue):
            while True:
                await self._commit(tenant, work, SCHEDULE_AUTHOR)

    async def has_times(self, tenant: str, snapshot: Snapshot) -> bool:  # noqa: ARG002 - any snapshot
        """See VersionReader."""
        return self._schedule.has_times(tenant)

    async def due_tenants(self) -> DueTenants:
        """See ScheduleStore."""
        time = self._clock()
        return DueTenants(self._schedule.due_tenants(time), time)

    async def read_periods(
        self, tenant: str, snapshot: Snapshot, tuples: Sequence[RelationTuple]
    ) -> Mapping[RelationTuple, Period]:
        """See ScheduleStore."""
        found = await self._schedule.read_periods(tenant, self._timeline.number_of(snapshot), tuples)
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    async def read_pending(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[Relationship]:
        """See ScheduleStore."""
        restriction = {**restriction_of(where), "state": (PENDING,)}
        selection = pages.SqliteSelection(SCHEDULE, tenant, self._timeline.number_of(snapshot), restriction)
        found = await pages.read_page(
            self._reader, self._timeline, selection=selection, page=page, make=relationship_of
        )
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    # --- the change feed ---

    async def commits_since(self, tenant: str, since: Snapshot, most: int) -> list[Commit]:
        """See ChangeFeed. Snapshots from before a tenant was deleted are refused like those behind the horizon."""
        return await self._feed.commits_since(tenant, since, most)

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """See ChangeFeed. Raises as ``commits_since`` when it is called, and Unavailable once the store is closed."""
        await self._notifier.wait(tenant, partial(self._feed.has_commit_since, tenant, since))

    # --- times ---

    async def snapshot_at(self, time: datetime) -> Snapshot:
        """See TimeReader."""
        return self._times.snapshot_at(time)

    async def time_of(self, snapshot: Snapshot) -> datetime | None:
        """See TimeReader."""
        return self._times.time_of(snapshot)

    async def schema_version_at(self, tenant: str, time: datetime) -> str:
        """See TimeReader."""
        return catalog.version_at(self._reader, tenant, time)

    async def stored_since(
        self, tenant: str, snapshot: Snapshot, facts: Sequence[RelationTuple | Attribute]
    ) -> list[StoredSince | None]:
        """See TimeReader."""
        found = await self._times.stored_since(tenant, snapshot, facts)
        await self._feed.ensure_kept(tenant, snapshot)
        return found

    # --- schemas ---

    async def write_schema(
        self, tenant: str, text: str, *, replacing: str | None = None, author: Author = UNKNOWN_AUTHOR
    ) -> str:
        """See SchemaStore."""
        version = self._versions.next()
        second = time_of_xid(version)
        fraction_us = _microseconds(self._clock()) - _microseconds(second.timestamp())
        record = SchemaRecord(version, text, second.replace(microsecond=min(max(fraction_us, 0), 999_999)))
        insert = partial(catalog.insert_schema, tenant=tenant, record=record, replacing=replacing)
        await self._writer.run(self._by(author, insert), publish=self._timeline.publish_schema)
        return version

    async def restore_schemas(
        self, tenant: str, records: Sequence[SchemaRecord], *, author: Author = UNKNOWN_AUTHOR
    ) -> None:
        """See SchemaStore."""
        append = partial(catalog.append_schemas, tenant=tenant, records=records)
        await self._writer.run(self._by(author, append), publish=self._timeline.publish_schema)

    async def read_schema(self, tenant: str, version: str) -> SchemaRecord | None:
        """See SchemaStore."""
        return catalog.schema_of(self._reader, tenant, version)

    async def list_schemas(self, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
        """See SchemaStore."""
        return await catalog.schemas_page(self._reader, tenant, page)

    # --- tenants ---

    async def create_tenant(self, tenant_id: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> Tenant:
        """See TenantStore."""
        insert = partial(catalog.insert_tenant, tenant_id=tenant_id, name=name, now_us=_microseconds(self._clock()))
        return await self._writer.run(self._by(author, insert))

    async def restore_tenant(self, tenant: Tenant, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""
        await self._writer.run(self._by(author, partial(catalog.upsert_tenant, tenant=tenant)))

    async def read_tenant(self, tenant_id: str) -> Tenant | None:
        """See TenantStore."""
        return catalog.find_tenant(self._reader, tenant_id)

    async def list_tenant_ids(self, page: PageRequest) -> Page[str]:
        """See TenantStore."""
        return await catalog.tenant_ids_page(self._reader, page)

    async def delete_tenant(self, tenant_id: str, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore. It is a commit: the head moves, since what snapshots of the tenant show has changed.

        For the feed the tenant begins anew with it: what came before is refused.
        """

        def work(connection: Connection, number: int) -> None:
            self._timeline.announce_deletion(number)
            catalog.remove_tenant(connection, tenant_id, number=number)

        await self._commit(tenant_id, work, author)

    async def list_tenants(self, page: PageRequest) -> Page[Tenant]:
        """See TenantStore."""
        return await catalog.tenants_page(self._reader, page)

    # --- bundles ---

    async def write_bundles(self, tenant: str, bundles_: Sequence[Bundle], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See BundleStore."""
        await self._writer.run(self._by(author, partial(catalog.upsert_bundles, tenant=tenant, bundles=bundles_)))

    async def read_bundle(self, tenant: str, name: str) -> Bundle | None:
        """See BundleStore."""
        return catalog.bundle_of(self._reader, tenant, name)

    async def list_bundles(self, tenant: str, page: PageRequest) -> Page[Bundle]:
        """See BundleStore."""
        return await catalog.bundles_page(self._reader, tenant, page)

    async def delete_bundle(self, tenant: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> bool:
        """See BundleStore."""
        return await self._writer.run(self._by(author, partial(catalog.remove_bundle, tenant=tenant, name=name)))

    # --- the history ---

    async def read_history(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        return await read_history(self._history, tenant, where, page)

    async def remove_history(self, retention_s: float) -> int:
        """See HistoryStore."""
        return await self._history.remove(_microseconds(self._clock() - retention_s))

    # --- the store as a whole ---

    async def head(self, tenant: str) -> Head:
        """See Storage."""
        self._reader.ensure_open()
        return Head(Snapshot.at_commit(self._timeline.head), self._latest_version(tenant))

    async def collect_garbage(self, window_s: float) -> CollectionReport:
        """See Storage. Cancelled or failed half way it leaves expired rows for the next pass, nothing else."""
        until_us = _microseconds(self._clock() - window_s)
        horizon = await self._writer.run(
            partial(changes.raise_horizon, until_us=until_us), publish=self._timeline.publish_horizon
        )
        tuples_removed = attributes_removed = 0
        while any(removed := await self._remove_expired(horizon)):
            tuples_removed += removed.tuples
            attributes_removed += removed.attributes
        return CollectionReport(Snapshot.at_commit(horizon), tuples_removed, attributes_removed)

    async def ping(self) -> None:
        """See Storage. Waits for its turn among the writes."""
        self._writer.ensure_open()
        if self._ownership is not None:
            self._ownership.ensure_in_place()
        self._reader.rows("SELECT number FROM horizon")
        await self._writer.run(lambda _: None)

    async def close(self) -> None:
        """See Storage."""
        self._reader.close()
        self._notifier.close()
        await self._writer.stop(self._release)

    def __repr__(self) -> str:
        return f"SqliteStorage({self._place}, {self._timeline})"

    def _latest_version(self, tenant: str) -> str:
        """Return the id of the latest schema version; empty if there is none.

        It is kept for the state that was current before it was looked up. A version that is stored meanwhile changes
        the state, so that it is looked up again.
        """
        state = self._timeline.state
        if state != self._state_of_versions or len(self._latest_versions) > _MOST_VERSIONS_KEPT:
            self._state_of_versions, self._latest_versions = state, {}
        version = self._latest_versions.get(tenant)
        if version is None:
            version = self._latest_versions[tenant] = catalog.latest_version(self._reader, tenant)
        return version

    def _by(self, author: Author, work: Callable[[Connection], T]) -> Callable[[Connection], T]:
        """Return the work with its changes recorded under an author, at the time when it runs."""
        return lambda connection: as_author(connection, author, _microseconds(self._clock()), work)

    async def _commit(self, tenant: str, work: Callable[[Connection, int], object], author: Author) -> Snapshot:
        def numbered(connection: Connection) -> int:
            number = self._timeline.head + 1  # only this thread moves the head
            changes.record_commit(connection, number=number, tenant=tenant, now_us=_microseconds(self._clock()))
            work(connection, number)
            return number

        def publish(number: int) -> None:
            self._timeline.publish_head(number)
            self._notifier.announce(tenant)

        return Snapshot.at_commit(await self._writer.run(self._by(author, numbered), publish=publish))

    async def _remove_expired(self, horizon: int) -> changes.Removed:
        return await self._writer.run(
            partial(changes.remove_expired, horizon=horizon, limit=self._settings.collected_rows)
        )

    def _release(self) -> None:
        try:
            self._connections.close()
        finally:
            if self._ownership is not None:
                self._ownership.release()


def _microseconds(seconds: float) -> int:
    return int(seconds * 1_000_000)
