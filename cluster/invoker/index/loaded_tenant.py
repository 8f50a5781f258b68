"""Says which part of a tenant has an entity type, and hands each part the changes of its types.

    shared     records of every type that is not excluded from them; a small tenant has nothing else
    packed     for a large tenant, a part for each larger type that fits
    missing    the types that are in neither; their entities are read from the store

The shared part is defined by what it excludes. So it may answer "absent" for a type that no count has shown, and a
wrong count can cost memory or time, but never an answer. An excluded type does not return to it.

Changes must be applied in order. So those that come after a gap wait in ``unread`` until it is read (``gaps.py``).
After a failover, the tracker starts a new ``TenantHead``. If the history proves that nothing was lost, the tenant goes
on with that one, and what lies between the two is a gap too.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Literal, NamedTuple

from ringward.cluster.invoker.head_tracker import TenantHead, UnreadGap
from ringward.cluster.invoker.index import building, part
from ringward.cluster.invoker.index.lanes import Chores
from ringward.cluster.invoker.index.packed_index import DECODED_SHARE, PackedIndex
from ringward.cluster.invoker.index.part import Part
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.storage.versions import Gap, VersionPage, Versions

MIN_PACKED_ROWS = 200_000
"""Smaller tenants keep a record for each entity, which is faster to read and needs no NumPy."""

SHARED_SHARE = 1 / 10
"""The smallest types of a large tenant stay in records, up to this share of MIN_PACKED_ROWS. They may then double."""


class Form(NamedTuple):
    """The memory for a row in records, or packed and while packing: with the shortest ids, and with UUIDs."""

    least_bytes: int
    usual_bytes: int


RECORDS, PACKED = Form(150, 300), Form(50, 120)


@dataclass(slots=True)
class MissingType:
    """A type that is not held. row_bytes: what a row has turned out to need, so that no load fails twice."""

    rows: int
    row_bytes: dict[Form, float] = field(default_factory=dict)

    def least_bytes(self, form: Form) -> int:
        """Return the room below which loading it is not tried."""
        return round(self.rows * self.row_bytes.get(form, form.least_bytes))

    def usual_bytes(self, form: Form) -> int:
        """Return the room that is probably enough."""
        return round(self.rows * self.row_bytes.get(form, form.usual_bytes))


class TypeReport(NamedTuple):
    """An entity type, for operators. size_bytes: what it takes if it is held, and otherwise what it would need."""

    name: str
    state: Literal["held", "loading", "missing"]
    rows: int
    size_bytes: int


class LoadedTenant:
    """The parts of a tenant. head: the one that they follow. records: the index of the shared part.

    missing: given with the rows of each type. unread: gaps and pages that are in no journal yet, in order.
    """

    __slots__ = ("_chores", "head", "loaded_at", "missing", "packed", "records", "shared", "unread", "unread_bytes")

    def __init__(
        self, head: TenantHead, shared_rows: int, missing: Mapping[str, int], *, chores: Chores, now: float
    ) -> None:
        self.head = head
        self.loaded_at = now
        self.records = TenantIndex(shared_rows, excluded=missing)
        self.shared = Part(self.records, shared_rows)
        self.packed: dict[str, Part] = {}
        self.missing = {entity_type: MissingType(rows) for entity_type, rows in missing.items()}
        self.unread: deque[UnreadGap | VersionPage] = deque()
        self.unread_bytes = 0
        self._chores = chores

    @property
    def parts(self) -> Sequence[Part]:
        """All that are loaded or loading."""
        return (self.shared, *self.packed.values())

    @property
    def size_bytes(self) -> int:
        """About how much memory is used or reserved."""
        return sum([each.size_bytes for each in self.parts]) + self.unread_bytes

    @property
    def rows(self) -> int:
        """About how many live rows its parts have."""
        return sum([each.rows for each in self.parts])

    @property
    def relationships(self) -> int:
        """How many are in memory."""
        return sum([each.index.relationships for each in self.parts])

    @property
    def form(self) -> Form:
        """The form in which its missing types would be loaded."""
        return PACKED if self.rows + sum(each.rows for each in self.missing.values()) >= MIN_PACKED_ROWS else RECORDS

    @property
    def missing_bytes(self) -> int:
        """About how much more memory would hold it completely."""
        return sum(each.usual_bytes(self.form) for each in self.missing.values())

    @property
    def largest_type(self) -> str | None:
        """The type that takes the most memory; None if none is loaded or loading."""
        sizes = Counter({name: size.size_bytes for name, size in self.records.types.items()})
        sizes.update({name: each.size_bytes for name, each in self.packed.items()})
        return max(sizes, key=sizes.__getitem__, default=None)

    @property
    def outgrown_type(self) -> str | None:
        """The type that should leave the shared part for a packed one, if any."""
        if self.packed:  # to reload it because of its expired rows would take too long
            is_outgrown = self.shared.rows > 2 * SHARED_SHARE * MIN_PACKED_ROWS or self.records.is_full_of_expired
        else:
            is_outgrown = self.shared.rows >= MIN_PACKED_ROWS
        if not is_outgrown or self.shared.horizon is None:
            return None
        return max(self.records.types, key=self.records.types.__getitem__, default=None)

    def part_of(self, entity_type: str) -> Part | None:
        """Return the part that has all rows of a type; None if none has."""
        found = self.packed.get(entity_type) if entity_type in self.records.excluded else self.shared
        return found if found is not None and found.horizon is not None else None

    def report(self) -> list[TypeReport]:
        """Return its types by name."""
        state: Literal["held", "loading"] = "held" if self.shared.horizon else "loading"
        sizes = self.records.types.items()
        types = {name: TypeReport(name, state, size.rows, size.size_bytes) for name, size in sizes if size.rows}
        for name, missing in self.missing.items():
            size_bytes = missing.usual_bytes(self.form)
            types[name] = TypeReport(name, "loading" if name in self.packed else "missing", missing.rows, size_bytes)
        for name, packed in self.packed.items():
            types.setdefault(name, TypeReport(name, "held", packed.rows, packed.size_bytes))
        return sorted(types.values())

    # --- types that come and go ---

    def recount(self, counts: Mapping[str, int]) -> None:
        """Note how many rows the missing types have."""
        for entity_type, missing in self.missing.items():
            missing.rows = counts.get(entity_type, 0)

    def exclude(self, entity_type: str) -> None:
        """Take a type out of the shared part, which stops answering for it at once, and frees it later."""
        if entity_type not in self.records.excluded:
            self._chores.add_steps((self, entity_type), self.records.exclude(entity_type))

    def drop_type(self, entity_type: str) -> None:
        """Stop holding or loading a type, and note what it would need to return."""
        if (size := self.records.types.get(entity_type)) is not None:
            self.missing[entity_type] = MissingType(size.rows, {RECORDS: size.size_bytes / max(1, size.rows)})
            self.exclude(entity_type)
        if (packed := self.packed.pop(entity_type, None)) is not None:
            if isinstance(index := packed.index, PackedIndex):
                # It returns only if its merges fit too, or it would be loaded and dropped in turns.
                held_bytes = index.packed_bytes * (1 + 1 / DECODED_SHARE)
                peak_bytes = held_bytes + part.merged_bytes(index) + building.merge_bytes(index, 0)
                self.missing[entity_type] = MissingType(packed.rows, {PACKED: peak_bytes / max(1, index.packed_rows)})
            self._chores.free(packed.index)
            self.divide_cache()

    def divide_cache(self) -> None:
        """Give the packed parts equal shares of the memory for decoded records; call it when one has a new index.

        Shares by size would starve the folders and groups, whose records are the ones that checks read again.
        """
        indexes = [each.index for each in self.packed.values() if isinstance(each.index, PackedIndex)]
        cache_bytes = sum(index.packed_bytes for index in indexes) // DECODED_SHARE
        for index in indexes:
            steps = index.resize_cache(cache_bytes // len(indexes))
            self._chores.add_steps(object(), steps)

    def free(self) -> None:
        """Free all parts. A load that is still running finds none of them afterwards."""
        for each in self.parts:
            self._chores.free(each.index)
        self.packed.clear()

    # --- following ---

    def follow(self, changes: Versions | UnreadGap) -> None:
        """Take the changes of a head read."""
        if isinstance(changes, UnreadGap):
            self.unread.append(changes)
        elif self.unread:
            for page in VersionPage.split(changes, part.ROWS_PER_TURN):
                self.unread.append(page)
                self.unread_bytes += page.size_bytes
        else:
            for follower, has_type in self._followers():
                follower.follow(changes.of_types(has_type))

    def fill(self, gap: UnreadGap, pages: Sequence[VersionPage]) -> None:
        """Put the pages of a gap in its place."""
        place = self.unread.index(gap)
        self.unread.rotate(-place)
        self.unread.popleft()
        self.unread.extendleft(reversed(pages))
        self.unread.rotate(place)
        self.unread_bytes += sum(page.size_bytes for page in pages)

    def take_unread(self, count: int) -> bool:
        """Move up to so many unread pages to the journals, stopping at a gap. Returns whether more can be moved."""
        while self.unread and isinstance(page := self.unread[0], VersionPage):
            if (count := count - 1) < 0:
                return True
            self.unread.popleft()
            self.unread_bytes -= page.size_bytes
            types = page.types()
            for follower, has_type in self._followers():
                if own := {*filter(has_type, types)}:
                    follower.add(page if own == types else page.of_types(own))
        return False

    def resume(self, head: TenantHead) -> UnreadGap | None:
        """Follow a head that has replaced the last one; return the gap up to it, or None if that may be incomplete."""
        old, new = self.head.reading.head, head.reading.head
        since = next((each.gap.since for each in self.unread if isinstance(each, UnreadGap)), old.snapshot)
        if head.lineage != self.head.lineage or not new.includes(old.snapshot) or head.expiry_of(since):
            return None
        if new.timeline != old.timeline and not (old.snapshot.epoch and self.shared.horizon):
            return None
        pages = [*takewhile(lambda each: isinstance(each, VersionPage), self.unread)]
        self.head, head.last_gap = head, UnreadGap(Gap(since, new), 0)
        self.unread = deque([*pages, head.last_gap])
        self.unread_bytes = sum(page.size_bytes for page in pages if isinstance(page, VersionPage))
        return head.last_gap

    def _followers(self) -> Iterator[tuple[Part, Callable[[str], bool]]]:
        """A type that is moving to a packed part is in both, since the shared one answers until the other is loaded."""
        yield self.shared, lambda entity_type: entity_type not in self.records.excluded
        for entity_type, packed in self.packed.items():
            yield packed, entity_type.__eq__
