"""Tracks which part of a tenant has each entity type, and passes each part the changes of its types.

    shared     records of every type that is not excluded from them; a small tenant has nothing else
    packed     for a large tenant, a part for each larger type that fits
    missing    the types that are in neither; their entities are read from the store

The shared part is defined by what it excludes. So it may answer "absent" for a type that no count has shown, and a
wrong count can cost memory or time, but never an answer. An excluded type does not return to it.

The changes of a type must be applied in order. So those that come after a gap wait until it is read (``unread.py``).
After a failover, the tenant continues with a new ``TenantHead`` if its rows have survived (``../heads/resumption.py``).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence, Set
from typing import Literal, NamedTuple

from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.cluster.tenants.index import building, part
from ringward.cluster.tenants.index.estimates import PACKED, RECORDS, FormCost, MemoryEstimate, MissingType
from ringward.cluster.tenants.index.lanes import Chores
from ringward.cluster.tenants.index.packed.packed_index import DECODED_SHARE, PackedIndex
from ringward.cluster.tenants.index.part import Part
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.cluster.tenants.index.type_table import TypeState, TypeTable
from ringward.cluster.tenants.index.unread import HeldChange, UnreadChanges, UnreadGap
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import Gap, VersionPage, Versions

MIN_PACKED_ROWS = 200_000
"""Smaller tenants keep a record for each entity, which is faster to read and needs no NumPy."""

TENANT_BYTES = 4_000
"""The memory of a loaded tenant without rows, including its head."""

SHARED_SHARE = 1 / 10
"""The smallest types of a large tenant stay in records, up to this share of MIN_PACKED_ROWS.

They may grow to twice that before one of them is packed.
"""


class TypeReport(NamedTuple):
    """The state of an entity type, for operators.

    Attributes:
        size_bytes: The memory that it takes if it is held, and otherwise what it would need.
    """

    name: str
    state: Literal["held", "loading", "missing"]
    rows: int
    size_bytes: int


class LoadedTenant:
    """The parts of one tenant in memory.

    Attributes:
        head: The head that the parts follow.
        records: The index of the shared part.
        types: The state of each entity type.
        packed: See ``TypeTable``.
        missing: See ``TypeTable``.
        sequence: The number of the last change that it has followed.
        unread: The changes that are in no journal yet; None if there are none.
        forgetting: The remaining steps of ``TenantIndex.forget_oldest``, while that runs for the shared part.
    """

    __slots__ = (
        "_chores",
        "forgetting",
        "head",
        "loaded_at",
        "missing",
        "packed",
        "records",
        "sequence",
        "shared",
        "types",
        "unread",
    )

    def __init__(
        self, head: TenantHead, shared_rows: int, missing: Mapping[str, MissingType], *, chores: Chores, now: float
    ) -> None:
        self.head = head
        self.loaded_at = now
        self.records = TenantIndex(shared_rows, excluded=missing)
        self.shared = Part(self.records, shared_rows)
        self.types = TypeTable(missing)
        self.packed = self.types.packed
        self.missing = self.types.missing
        self.sequence = 0
        self.unread: UnreadChanges | None = None
        self.forgetting: Iterator[None] | None = None
        self._chores = chores

    @property
    def parts(self) -> Sequence[Part]:
        """All parts that are loaded or loading."""
        return (self.shared, *self.packed.values())

    @property
    def size_bytes(self) -> int:
        """About how much memory is used or reserved."""
        unread_bytes = self.unread.size_bytes if self.unread else 0
        schedule_bytes = self.head.schedule.size_bytes if self.head.schedule else 0
        return TENANT_BYTES + sum([each.size_bytes for each in self.parts]) + unread_bytes + schedule_bytes

    @property
    def index_bytes(self) -> int:
        """The same without pending changes and reservations."""
        return TENANT_BYTES + sum([each.index.size_bytes for each in self.parts])

    @property
    def rows(self) -> int:
        """About how many live rows its parts have."""
        return sum([each.rows for each in self.parts])

    @property
    def relationships(self) -> int:
        """The number of relationships in memory."""
        return sum([each.index.relationships for each in self.parts])

    @property
    def form(self) -> FormCost:
        """The form in which its missing types would be loaded."""
        return PACKED if self.rows + sum(each.rows for each in self.missing.values()) >= MIN_PACKED_ROWS else RECORDS

    @property
    def missing_bytes(self) -> int:
        """About how much more memory would hold it completely."""
        return sum(each.usual_bytes(self.form) for each in self.missing.values())

    @property
    def is_catching_up(self) -> bool:
        """Whether it has fetched changes that are not applied yet, which needs no store."""
        has_movable = self.unread is not None and self.unread.next_movable() is not None
        return has_movable or any(each.journal.pending and each.horizon for each in self.parts)

    @property
    def largest_type(self) -> str | None:
        """The type that takes the most memory; None if none is loaded or loading."""
        sizes = self._sizes()
        return max(sizes, key=sizes.__getitem__, default=None)

    @property
    def outgrown_type(self) -> str | None:
        """The type that should leave the shared part for a packed one, if any."""
        if self.packed:
            is_outgrown = self.shared.rows > 2 * SHARED_SHARE * MIN_PACKED_ROWS
        else:
            is_outgrown = self.shared.rows >= MIN_PACKED_ROWS
        if not is_outgrown or self.shared.horizon is None:
            return None
        return max(self.records.types, key=self.records.types.__getitem__, default=None)

    def follows(self, entity_type: str) -> bool:
        """Return whether a part has a type, or is loading it."""
        return self.types.state_of(entity_type) not in (TypeState.MISSING, TypeState.OUTDATED)

    def part_of(self, entity_type: str, snapshot: Snapshot | None = None) -> Part | None:
        """Return the part that has all rows of a type up to a snapshot, by default the head; None if none has."""
        found = self.packed.get(entity_type) if entity_type in self.records.excluded else self.shared
        if found is None or found.horizon is None:
            return None
        if self.unread and self.unread.hides(entity_type, snapshot or self.head.reading.head.snapshot):
            return None
        return found

    def report(self) -> list[TypeReport]:
        """Return the state of each type, sorted by name."""
        state: Literal["held", "loading"] = "held" if self.shared.horizon else "loading"
        held = {name: size.rows for name, size in self.records.types.items() if size.rows}
        types = {name: TypeReport(name, state, rows, self.records.bytes_of(name)) for name, rows in held.items()}
        for name, missing in self.missing.items():
            size_bytes = missing.usual_bytes(self.form)
            is_loading = self.types.state_of(name) is TypeState.PACKING
            types[name] = TypeReport(name, "loading" if is_loading else "missing", missing.rows, size_bytes)
        for name, packed in self.packed.items():
            types.setdefault(name, TypeReport(name, "held", packed.rows, packed.size_bytes))
        return sorted(types.values())

    # --- adding and dropping types ---

    def recount(self, counts: Mapping[str, int]) -> None:
        """Update the row counts of the missing types."""
        for entity_type, missing in self.missing.items():
            missing.rows = counts.get(entity_type, 0)

    def note_overflow(self, entity_type: str, estimate: MemoryEstimate, *, scanned_rows: int) -> None:
        """Record what a missing type would need, after packing it ran out of room.

        A type that is in the shared part just stays there.
        """
        if (missing := self.missing.get(entity_type)) is not None:
            missing.rows = max(missing.rows, scanned_rows)
            missing.estimate = estimate
            missing.estimated_at = None

    def finish_packing(self, entity_type: str) -> None:
        """Let a type's new packed part answer, in place of the shared part or the store."""
        self.types.finish_packing(entity_type)
        self._exclude(entity_type)
        self.divide_cache()

    def drop_type(self, entity_type: str) -> None:
        """Stop holding or loading a type for lack of room, and record how much room it needs to be loaded again."""
        rows = self._rows_of(entity_type)
        if rows is None:
            size = self.missing.get(entity_type) or MissingType(0)
        else:
            size = MissingType(rows, self._estimate_to_return(entity_type))
        self._remove(entity_type, TypeState.MISSING, size)

    def drop_outdated(self, gap: UnreadGap, types: Collection[str]) -> None:
        """Stop holding or loading types whose rows in a gap will not be read.

        They may be loaded again at once.
        """
        if not self.awaits(gap):
            return
        for entity_type in filter(self.follows, types):
            size = self.missing.get(entity_type) or MissingType(self._rows_of(entity_type) or 0)
            self._remove(entity_type, TypeState.OUTDATED, size)

    def reclaimable_bytes(self, rows: int) -> int:
        """Return how much more room a missing type with this many rows would find if the tenant were reloaded.

        A reload would free all memory of a type with more rows, which would be loaded later, and of one that takes more
        memory, which would be dropped first. Of a smaller type, it would free collected rows and unmerged changes.
        """
        horizon = self.head.reading.head.horizon
        is_repacked = self.form is PACKED and self.shared.rows > SHARED_SHARE * MIN_PACKED_ROWS
        reclaimable = 0
        for entity_type, size_bytes in self._sizes().items():
            own_rows = self._rows_of(entity_type) or 0
            estimate = self._estimate_of(entity_type)
            if own_rows > rows or size_bytes > rows * RECORDS.usual_bytes or estimate is None:
                kept_bytes = 0
            elif estimate.form is RECORDS and is_repacked:
                kept_bytes = own_rows * PACKED.min_bytes
            else:
                kept_bytes = estimate.at(horizon).bytes_for(own_rows)
            reclaimable += max(0, size_bytes - kept_bytes)
        return reclaimable

    def divide_cache(self) -> None:
        """Give the packed parts equal shares of the memory for decoded records; call it when one has a new index.

        Shares by size would starve the folders and groups, whose records are the ones that checks read again.
        """
        indexes = [each.index for each in self.packed.values() if isinstance(each.index, PackedIndex)]
        cache_bytes = sum(index.packed_bytes for index in indexes) // DECODED_SHARE
        for index in indexes:
            steps = index.resize_cache(cache_bytes // len(indexes))
            # A new key each time, so that the job is queued even while an earlier one is waiting.
            self._chores.add_steps(object(), steps)

    def free(self) -> None:
        """Free all parts.

        A load that is still running finds none of them afterwards.
        """
        for each in self.parts:
            self._chores.free(each.index)
        for entity_type, packed in [*self.packed.items()]:
            self.types.drop(entity_type, TypeState.MISSING, MissingType(packed.rows))
        self.unread = None
        self.head.schedule = None

    def _exclude(self, entity_type: str) -> None:
        """Take a type out of the shared part, which stops answering for it at once, and frees it later."""
        if entity_type not in self.records.excluded:
            self._chores.add_steps((self, entity_type), self.records.exclude(entity_type))

    def _remove(self, entity_type: str, state: TypeState, size: MissingType) -> None:
        self._exclude(entity_type)
        if (packed := self.types.drop(entity_type, state, size)) is not None:
            self._chores.free(packed.index)
            self.divide_cache()

    def _sizes(self) -> Counter[str]:
        sizes = Counter({name: self.records.bytes_of(name) for name in self.records.types})
        sizes.update({name: each.size_bytes for name, each in self.packed.items()})
        return sizes

    def _rows_of(self, entity_type: str) -> int | None:
        """Return the live rows of a type in memory; None if it has none there, or is only being packed."""
        if entity_type in self.records.types:
            return self.records.types[entity_type].rows
        packed = self.packed.get(entity_type)
        return packed.rows if packed is not None and packed.horizon is not None else None

    def _estimate_of(self, entity_type: str) -> MemoryEstimate | None:
        """Return what a type in memory would take if it had just been loaded."""
        if (size := self.records.types.get(entity_type)) is not None:
            horizon = self.shared.horizon or self.head.reading.head.horizon
            size_bytes = self.records.bytes_of(entity_type)
            return MemoryEstimate.of(RECORDS, size_bytes, live=size.rows, expired=size.expired_rows, horizon=horizon)
        packed = self.packed[entity_type]
        if not isinstance(packed.index, PackedIndex):
            return None
        return _packed_estimate(packed.index, packed.index.packed_bytes * (1 + 1 / DECODED_SHARE), packed.horizon)

    def _estimate_to_return(self, entity_type: str) -> MemoryEstimate | None:
        """Return the room that a type needs to be loaded again after it is dropped.

        For a packed type that includes its merges, or it would be loaded and dropped again and again.
        """
        packed = self.packed.get(entity_type)
        if packed is None or not isinstance(packed.index, PackedIndex):
            return self._estimate_of(entity_type)
        index = packed.index
        held_bytes = index.packed_bytes * (1 + 1 / DECODED_SHARE)
        peak_bytes = held_bytes + part.merged_bytes(index) + building.merge_bytes(index, 0)
        return _packed_estimate(index, peak_bytes, packed.horizon)

    # --- following changes ---

    def follow_gap(self, gap: Gap, before: HeadReading) -> UnreadGap:
        """Hold back further changes until a gap is read, and return its entry."""
        unread = UnreadGap(gap, before)
        self.sequence += 1
        self.unread = self.unread or UnreadChanges()
        self.unread.add(HeldChange(self.sequence, unread))
        return unread

    def follow(self, changes: Versions) -> None:
        """Pass the changes of a head read to the parts, or hold them back behind an unread gap."""
        self.sequence += 1
        if self.unread:
            changes = self._hold_back(self.unread, changes)
        for follower, has_type in self._followers():
            follower.follow(changes.of_types(has_type))

    def awaits(self, gap: UnreadGap) -> bool:
        """Return whether it has followed a gap, and still needs its rows."""
        return self.unread is not None and gap in self.unread.gaps

    def types_of(self, gap: UnreadGap) -> Set[str] | None:
        """Return the types of a gap whose rows are still awaited; None for all."""
        return self.unread.change_of(gap).types if self.unread and self.awaits(gap) else frozenset()

    def narrow(self, gap: UnreadGap, types: Collection[str]) -> None:
        """Record which of the followed types a gap touches, if the gap is still awaited."""
        if self.unread and self.awaits(gap):
            self.unread.narrow(gap, types)

    def fill(self, gap: UnreadGap, pages: Sequence[VersionPage], types: Collection[str] | None = None) -> None:
        """Give a gap the pages of some types, by default of all, if they are still awaited."""
        if self.unread and self.awaits(gap):
            self.unread.fill(gap, pages, types)

    def take_unread(self, count: int) -> bool:
        """Move up to ``count`` pages to the journals, as far as their order allows; return whether more may move."""
        for _ in range(count):
            change = self.unread.next_movable() if self.unread else None
            if self.unread is None or change is None:
                return False
            if (page := self.unread.take(change)) is not None:
                self._distribute(page, change)
            elif not self.unread.changes:
                self.unread = None
        return True

    def resume(self, head: TenantHead) -> bool:
        """Switch to the head that continues a suspended one; return False if the tenant must be dropped instead."""
        new = head.reading.head
        unread_gaps = self.unread.gaps if self.unread else []
        # An unfinished scan may have pages of both timelines.
        if self.shared.horizon is None:
            return False
        # Rows may have been removed since the oldest missing change.
        if unread_gaps and head.expiry_of(unread_gaps[0].gap.since):
            return False
        self.head = head
        # Unread gaps are read again through the new head. They keep their places in the queue, since some types may
        # have got later changes already.
        for each in unread_gaps:
            again = UnreadGap(Gap(each.gap.since, new._replace(snapshot=each.gap.until.snapshot)), each.before)
            assert self.unread is not None, "it has these gaps"
            self.unread.change_of(each).gap = again
        return True

    def _hold_back(self, unread: UnreadChanges, changes: Versions) -> Versions:
        """Queue the rows of the types that have earlier changes waiting, and return the others."""
        types = {row[0] for rows in changes for row in rows if self.follows(row[0])}
        waiting = set(filter(unread.concerns, types))
        for entity_type in sorted(waiting):
            pages = VersionPage.split(changes.of_types(entity_type.__eq__), part.ROWS_PER_SLICE)
            unread.add(HeldChange(self.sequence, types={entity_type}, pages=deque(pages)))
        return changes.of_types((types - waiting).__contains__)

    def _distribute(self, page: VersionPage, change: HeldChange) -> None:
        """Give each part its rows of a page, unless its scan has them already."""
        in_page = page.types()
        types = in_page if change.types is None else in_page & change.types
        for follower, has_type in self._followers():
            own = set(filter(has_type, types))
            if own and change.sequence > follower.scanned_sequence:
                follower.add(page if own == in_page else page.of_types(own))

    def _followers(self) -> Iterator[tuple[Part, Callable[[str], bool]]]:
        """Yield each part with a test for its entity types.

        A type that is moving to a packed part is in two, since the shared part answers until the packed one is loaded.
        """
        yield self.shared, lambda entity_type: entity_type not in self.records.excluded
        for entity_type, packed in self.packed.items():
            yield packed, entity_type.__eq__


def _packed_estimate(index: PackedIndex, size_bytes: float, horizon: Snapshot | None) -> MemoryEstimate:
    live = index.packed_rows - index.rows.removed
    return MemoryEstimate.of(PACKED, size_bytes, live=live, expired=index.expired_rows, horizon=horizon)
