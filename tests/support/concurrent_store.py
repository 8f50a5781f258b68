"""A store in memory whose transactions overlap as PostgreSQL's do, and whose every call may be overtaken by others.

Ids are given when a transaction begins, and it may commit after many with higher ones; so snapshots are only partially
ordered, as they are in earnest. It keeps just what answering checks needs: rows, schemas, heads and update.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Iterable
from datetime import UTC, datetime
from types import SimpleNamespace

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.errors import SnapshotExpired, Unavailable
from ringward.model.renames.log import NO_RENAMES
from ringward.model.snapshot import Epochs, Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import SchemaRecord, version_digest
from ringward.storage.versions import ALL_TYPES, StoreHead, StoreUpdate, TenantUpdate, VersionPage, Versions
from tests.support.memory_reader import MemoryReader

Item = RelationTuple | Attribute
_NOW = datetime(2026, 1, 1, tzinfo=UTC)


class ItemVersion:
    """An item, the transaction it came with, and the one it went with, if it did."""

    def __init__(self, item: Item, created: int) -> None:
        self.item = item
        self.created = created
        self.expired: int | None = None


class ConcurrentStore:
    """One tenant's data. chance decides how long calls take, in iterations of the loop.

    max_changes: the most rows in an update. timelines: how often the past was lost. reads: of facts and listings.
    """

    mark = 0
    lease = None

    def __init__(self, chance: random.Random, *, max_changes: int = 1000) -> None:
        self._chance = chance
        self.max_changes = max_changes
        self._rows: list[ItemVersion] = []
        self._next = 1
        self.epoch = 0  # if set, heads show what a new timeline has lost
        self._ends: dict[int, int] = {}  # the last surviving id of each earlier epoch
        self._running: set[int] = set()
        self._schemas: list[str] = []
        self._first_schema = 0  # earlier ones were deleted with the tenant
        self.horizon = Snapshot(1, 1)
        self.schemas = SimpleNamespace(read=self._read_schema, digests=self._digests)
        self.timelines = self.deleted_by = self.reads = 0

    # --- writing: the items a running transaction is about are nobody else's meanwhile, as locks see to in earnest ---

    def begin(self) -> int:
        """A transaction's id."""
        xid, self._next = self._next, self._next + 1
        self._running.add(xid)
        return xid

    def put(self, xid: int, item: Item) -> None:
        """Write an item, in place of what has its key."""
        self.take_away(xid, item)
        self._rows.append(ItemVersion(item, xid))

    def take_away(self, xid: int, item: Item) -> None:
        """Delete the item that has this one's key, if there is any."""
        for row in self._rows:
            if _key_of(row.item) == _key_of(item) and row.expired is None:
                row.expired = xid

    def commit(self, xid: int) -> Snapshot:
        """End a transaction; the snapshot that sees it."""
        self._running.remove(xid)
        return self.snapshot()

    def write_schema(self, text: str) -> str:
        """A new version, which is the latest; its id."""
        self._schemas.append(text)
        return str(len(self._schemas) - 1)

    def lose_past(self) -> None:
        """Fall back to an earlier state, as after a failover to a replica that lagged: ids will be used again."""
        first_lost = max(1, self._next - 3, self.horizon.xmax, self.deleted_by + 1)
        self._rows = [row for row in self._rows if row.created < first_lost]
        for row in self._rows:
            if row.expired is not None and row.expired >= first_lost:
                row.expired = None
        self._next = first_lost
        if self.epoch:
            self._ends = {epoch: min(end, first_lost - 1) for epoch, end in self._ends.items()}
            self._ends[self.epoch] = first_lost - 1
            self.epoch += 1
        self.timelines += 1

    def collect(self, horizon: Snapshot) -> None:
        """Move the horizon. Rows that expired behind it stay visible to ``state_at`` alone."""
        if horizon.covers(self.horizon):
            self.horizon = horizon

    def delete_tenant(self) -> Snapshot:
        """Delete all data and schemas, while no transaction runs."""
        self.deleted_by = self.begin()
        for row in self._rows:
            row.expired = row.expired or self.deleted_by
        self._first_schema = len(self._schemas)
        return self.commit(self.deleted_by)

    def has_expired(self, snapshot: Snapshot) -> bool:
        return not (snapshot.covers(self.horizon) and snapshot.sees(self.deleted_by))

    def has_schema(self, version: str) -> bool:
        return self._first_schema <= int(version) < len(self._schemas)

    # --- what can be known ---

    def snapshot(self) -> Snapshot:
        """What has been committed by now, cut off behind the newest of it."""
        newest = max((xid for xid in range(1, self._next) if xid not in self._running), default=0)
        in_progress = frozenset(xid for xid in self._running if xid < newest)
        return Snapshot(min(in_progress, default=newest + 1), newest + 1, in_progress)

    def state_at(self, snapshot: Snapshot) -> tuple[list[RelationTuple], list[Attribute]]:
        """All that a snapshot sees."""
        items = [row.item for row in self._rows if _sees(snapshot, row)]
        tuples = [item for item in items if isinstance(item, RelationTuple)]
        return tuples, [item for item in items if isinstance(item, Attribute)]

    @property
    def is_quiet(self) -> bool:
        """True if no transaction runs."""
        return not self._running

    # --- the ports ---

    async def read_head(self, previous, tenants, _due=None):
        await self._pause()
        snapshot = self.snapshot()
        position = str((snapshot, self.horizon, len(self._schemas)))
        epoch = next((each for each, end in self._ends.items() if snapshot.xmax - 1 <= end), self.epoch)
        epochs = Epochs(self.epoch, {each: Snapshot.at_commit(end) for each, end in self._ends.items()})
        head = StoreHead(str(self.timelines), snapshot._replace(epoch=epoch), self.horizon, position, epochs)
        version = str(len(self._schemas) - 1) if len(self._schemas) > self._first_schema else ""
        updates = {name: self._update(version, since) for name, since in tenants.items()}
        await self._pause()
        if head == previous:
            return StoreUpdate(previous, (), updates)
        return StoreUpdate(head, self._chance.choice((None, {"t1"})), updates)

    async def has_times(self, _tenant, _snapshot):
        return False

    async def read_renames(self, _tenant, _snapshot):
        return NO_RENAMES

    async def count_versions(self, _tenant, limit, types=ALL_TYPES):
        """Sometimes overlooks a type, as if it had been written just afterwards."""
        await self._pause()
        counts = Counter(row.item[0] for row in self._rows if row.expired is None)
        found = (name for name in counts if types.first <= name < types.end and self._chance.random() < 0.9)
        return {name: min(limit, counts[name]) for name in found}

    async def scan_expiries(self, _tenant, types, *, per_entity):
        """Sometimes counts rows many times, so that a load leaves out old ones."""
        await self._pause()
        expiries = [row.expired for row in self._kept() if row.expired and types.first <= row.item[0] < types.end]
        yield expiries[-per_entity:] * self._chance.choice((1, 2_000))

    async def scan_versions(self, _tenant, snapshot, size=2000, types=ALL_TYPES, *, expired_from=0):
        self._ensure_readable(snapshot)
        for entity in sorted({row.item[:2] for row in self._rows if types.first <= row.item[0] < types.end}):
            await self._pause()
            self._ensure_readable(snapshot)
            rows = [row for row in self._kept() if row.item[:2] == entity and snapshot.sees(row.created)]
            rows = [
                row for row in rows if not (row.expired and row.expired < expired_from and snapshot.sees(row.expired))
            ]
            for page in VersionPage.split(_versions(rows, snapshot), size):
                yield page

    async def read_changes(self, _tenant, gap, *, max_rows, max_bytes, types=None):
        changes = await self._gap(gap)
        pages = [*VersionPage.split(changes if types is None else changes.of_types(types.__contains__), 2)]
        is_small = sum(page.rows for page in pages) <= max_rows and sum(page.size_bytes for page in pages) <= max_bytes
        return pages if is_small else None

    async def count_changes(self, _tenant, gap, *, max_rows):
        counts = Counter(row[0] for rows in await self._gap(gap) for row in rows)
        return counts if counts.total() <= max_rows else None

    async def _gap(self, gap):
        await self._pause()
        if self.has_expired(gap.since) or gap.until.timeline != str(self.timelines):
            raise SnapshotExpired(f"{gap} has expired")
        if self._chance.random() < 0.1:
            raise Unavailable("the connection broke")
        changes = self.changes_between(gap.since, gap.until.snapshot)
        for _ in range(self._chance.choice((1, 1, 10))):  # long enough for later changes to arrive
            await self._pause()
        return changes

    async def read_versions(self, _tenant, snapshot, entities):
        """Entities with more than four rows have too many."""
        self.reads += 1
        self._ensure_readable(snapshot)
        rows = [[row for row in self._rows if row.item[:2] == one and _sees(snapshot, row)] for one in entities]
        found = [_versions(some, snapshot) if len(some) <= 4 else None for some in rows]
        await self._pause()
        return found

    async def read(self, tenant, snapshot, reads):
        return await (await self._reader(snapshot)).read(tenant, snapshot, reads)

    async def list_ids(self, tenant, snapshot, listings, *, beyond, about):
        return await (await self._reader(snapshot)).list_ids(tenant, snapshot, listings, beyond=beyond, about=about)

    async def _read_schema(self, _tenant, version):
        await self._pause()
        return SchemaRecord(version, self._schemas[int(version)], _NOW) if self.has_schema(version) else None

    async def _digests(self, versions):
        records = [await self._read_schema(*each) for each in versions]
        return [record and version_digest(record.text) for record in records]

    async def _reader(self, snapshot):
        self.reads += 1
        self._ensure_readable(snapshot)
        reader = MemoryReader(*self.state_at(snapshot))
        await self._pause()
        return reader

    def _ensure_readable(self, snapshot):
        if self.has_expired(snapshot):
            raise SnapshotExpired(f"{snapshot} has expired")

    def _kept(self):
        """The rows that neither garbage collection nor a deletion of the tenant has removed."""
        rows = (row for row in self._rows if row.created > self.deleted_by)
        return [row for row in rows if not (row.expired and self.horizon.sees(row.expired))]

    def _update(self, version, since):
        head = self.snapshot()
        if since is None or self.has_expired(since) or not head.covers(since):
            return TenantUpdate(version, self.deleted_by, None)
        changes = self.changes_between(since, head)
        has_gap = sum(map(len, changes)) > self.max_changes
        return TenantUpdate(version, self.deleted_by, None if has_gap else changes, has_gap=has_gap)

    def changes_between(self, since, head):
        new = {xid for xid in range(since.xmin, head.xmax) if head.sees(xid) and not since.sees(xid)}
        rows = [row for row in self._kept() if row.created in new or row.expired in new]
        self._chance.shuffle(rows)
        return _versions(rows, head)

    async def _pause(self) -> None:
        for _ in range(self._chance.choice((0, 0, 1, 2, 5))):
            await asyncio.sleep(0)


def _key_of(item: Item) -> RelationTuple | EntityAttribute:
    return item.key if isinstance(item, Attribute) else item


def _sees(snapshot: Snapshot, row: ItemVersion) -> bool:
    return snapshot.sees(row.created) and not (row.expired is not None and snapshot.sees(row.expired))


def _versions(rows: Iterable[ItemVersion], snapshot: Snapshot) -> Versions:
    found = Versions([], [])
    for row in rows:
        expired = row.expired if row.expired and snapshot.sees(row.expired) else 0
        (found.attributes if isinstance(row.item, Attribute) else found.tuples).append(
            (*row.item, row.created, expired)
        )
    return found
