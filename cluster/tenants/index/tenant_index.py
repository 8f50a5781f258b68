"""Indexes a tenant's rows as Python objects: by entity, and by subject for lookups and wide checks.

Loading a tenant and following its changes are the same operation: both apply row versions. The *holders* of a subject
are the entities that have it in a slot: in document:1#viewer@user:a, document:1 holds user:a. Large tables are split
into shards, since a dict of a million entries blocks the event loop for 50 ms when it grows.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import groupby
from operator import itemgetter, sub
from statistics import median_low
from sys import intern
from typing import Any, NamedTuple

from ringward.cluster.tenants.index.former_holders import FormerHolders
from ringward.cluster.tenants.index.versioned_records import (
    RecordEditor,
    WideSlot,
    expired_rows_of,
    former_subjects,
    last_change,
    record_at,
    record_bytes,
    untrack,
)
from ringward.engine.decisions import holders_key
from ringward.engine.records import EMPTY_RECORD, EntityKey, Record, slot_of
from ringward.model.snapshot import Snapshot
from ringward.storage.reads import EntitiesHolding, SubjectsHeld, WithAttribute
from ringward.storage.versions import AttributeVersion, TupleVersion, Versions

IndexedListing = EntitiesHolding | SubjectsHeld | WithAttribute
"""The listings that the index answers."""

MIN_EXPIRED_ROWS = 10_000
"""A tenant keeps this many expired rows, or as many as it has live ones. With more, it forgets the older half."""

_LIVE_ROWS_PER_FORMER = 5  # ``FormerHolders`` keeps one expired row for this many live ones
_GRACE_SHARE = 1 / 8  # further expired rows are kept while the older half is being forgotten
_ROWS_PER_SHARD = 30_000
_FREED_PER_STEP = 1_000
_EDITS_PER_STEP = 100
_ENTRY_BYTES = 90  # a string without its characters, and its place in a dict
_LIST_BYTES = 150  # a short list, and the copy of the subject's key in it
_TABLE_BYTES = 400
_NO_TYPES: frozenset[str] = frozenset()
# These stand for subjects in the reverse index of attributes.
_HAS_VALUE = ""
_IS_TRUE = "true"
_TYPE = itemgetter(0)
_ID = itemgetter(1)

_ApplyRow = Callable[[RecordEditor, EntityKey, Any], None]
_Holders = dict[str, EntityKey | list[str]]
"""Maps a subject to the entities that hold it.

A value is either the only such entity, or a list: first the subject's key, which records share, then the sorted
entities.
"""


class Smallest[T: (int, str)]:
    """Merges sorted runs, and keeps their ``limit`` smallest items.

    Attributes:
        bound: No item from this one on is needed; None until enough items are known.
    """

    def __init__(self, limit: int) -> None:
        self.bound: T | None = None
        self._limit = limit
        self._items: set[T] = set()

    def add(self, run: Sequence[T]) -> None:
        """Add a run."""
        self._items.update(run if self.bound is None else run[: bisect_left(run, self.bound)])
        if len(self._items) > 2 * self._limit:
            kept = self.sorted()
            self._items = set(kept)
            self.bound = kept[-1]

    def sorted(self) -> list[T]:
        """Return the smallest so far."""
        return sorted(self._items)[: self._limit]


class NewerKeys(NamedTuple):
    """Collects the keys of a listing whose packed rows a snapshot may not see.

    They are found while they are decoded, since finding the rows of a key again would cost ten times as much.
    """

    snapshot: Snapshot
    keys: set[EntityKey]


class TypeSize(NamedTuple):
    """The share of one entity type in an index."""

    size_bytes: int = 0
    relationships: int = 0
    attributes: int = 0
    expired_rows: int = 0

    @property
    def rows(self) -> int:
        """How many are live."""
        return self.relationships + self.attributes


_NO_SIZE = TypeSize()


class TenantIndex:
    """The rows of a tenant, with their recent versions.

    Args:
        expected_rows: About how many live rows there will be.

    Attributes:
        excluded: The entity types whose rows it ignores, and which it must not be asked about.
        types: The size of each other type that it has had rows of.
        dropped: The newest transaction whose expired rows were not kept for lack of room.
    """

    def __init__(self, expected_rows: int, *, excluded: Iterable[str] = ()) -> None:
        self.excluded = frozenset(excluded) or _NO_TYPES
        self.types: dict[str, TypeSize] = {}
        self._bytes = 0
        self._former_bytes: dict[str, int] = {}  # by entity type
        self.relationships = self.attributes = 0
        self.dropped = 0
        self._expected_rows = expected_rows
        self._expired_rows = 0
        # The number is odd, or the hashes of a shard's keys would collide in their low bits.
        self._shards = expected_rows // _ROWS_PER_SHARD | 1
        self._records: list[dict[EntityKey, Record]] = [{} for _ in range(self._shards)]
        for shard in self._records:
            untrack(shard)
        self._holders: dict[tuple[str, str, int], _Holders] = {}  # by entity type, slot and shard
        self._former = [FormerHolders(self._former_bytes) for _ in range(self._shards)]
        # The highest transaction ids that created and that expired a row, by entity type and slot.
        self._last_creation: dict[tuple[str, str], int] = {}
        self._last_expiry: dict[tuple[str, str], int] = {}

    @property
    def size_bytes(self) -> int:
        """The estimated memory."""
        return self._bytes + sum(self._former_bytes.values())

    def bytes_of(self, entity_type: str) -> int:
        """Return the share of one type in ``size_bytes``."""
        return self.types.get(entity_type, _NO_SIZE).size_bytes + self._former_bytes.get(entity_type, 0)

    @property
    def has_too_many_expired(self) -> bool:
        """Whether it is time for ``forget_oldest``."""
        return self._expired_rows > max_expired_rows(self._expected_rows, self.relationships)

    def record(self, entity: EntityKey) -> Record:
        """Return the record of an entity after all versions applied so far."""
        return self._records[hash(entity) % self._shards].get(entity, EMPTY_RECORD)

    def record_at(self, snapshot: Snapshot, entity: EntityKey) -> Record | None:
        """Return the record of an entity at an older snapshot; None if the versions for that are not kept."""
        return record_at(self.record(entity), snapshot) if self.dropped < snapshot.xmin else None

    def holders(self, entity_type: str, slot: str, subject: EntityKey, limit: int) -> Sequence[EntityKey]:
        """Return up to ``limit`` entities that currently hold a subject in a slot; see ``PeekHolders``."""
        run, start = self._run_of_holders(entity_type, slot, subject)
        return run[start : start + limit]

    def holders_since(
        self, snapshot: Snapshot, entity_type: str, slot: str, subject: EntityKey, limit: int
    ) -> Sequence[EntityKey] | None:
        """Return the current holders and those that may have lost the subject since a snapshot; None if unknown."""
        former = self._former[hash(subject) % self._shards].since(snapshot, holders_key(entity_type, slot, subject))
        return None if former is None else [*former, *self.holders(entity_type, slot, subject, limit)]

    def runs(
        self, listing: IndexedListing, beyond: EntityKey, limit: int, _newer: NewerKeys | None = None, /
    ) -> Iterator[Sequence[EntityKey]]:
        """Yield sorted keys of a listing that are greater than ``beyond``, among them the ``limit`` smallest."""
        slot = slot_listed_by(listing)
        if isinstance(listing, SubjectsHeld):
            held = self.record(f"{listing.entity_type}:{listing.entity_id}").get(slot, ())
            ordered = held.ordered if isinstance(held, WideSlot) else sorted(held)
            start = bisect_right(ordered, beyond)
            yield ordered[start : start + limit]
            return
        for subject in _subjects_of(listing):
            run, first = self._run_of_holders(listing.entity_type, slot, subject)
            start = bisect_right(run, beyond, first)
            yield run[start : start + limit]

    def former_runs(self, snapshot: Snapshot, listing: IndexedListing) -> Iterator[Sequence[EntityKey] | None]:
        """Yield the keys that may have left a listing since a snapshot, in any order; None if some are unknown."""
        slot = slot_listed_by(listing)
        if isinstance(listing, SubjectsHeld):
            record = self.record(f"{listing.entity_type}:{listing.entity_id}")
            yield former_subjects(record, slot, snapshot) if self.dropped < snapshot.xmin else None
        elif self._last_expiry.get((listing.entity_type, slot), 0) >= snapshot.xmin:
            for subject in _subjects_of(listing):
                former = self._former[hash(subject) % self._shards]
                yield former.since(snapshot, holders_key(listing.entity_type, slot, subject))

    def newer_among(
        self, keys: Sequence[EntityKey], snapshot: Snapshot, listing: IndexedListing
    ) -> Sequence[EntityKey]:
        """Return those keys of ``runs`` that may have entered a listing since a snapshot."""
        xmin = snapshot.xmin
        if self._last_creation.get((listing.entity_type, slot_listed_by(listing)), 0) < xmin:
            return ()
        if self.dropped >= xmin:
            return keys
        if isinstance(listing, SubjectsHeld):
            return keys if last_change(self.record(f"{listing.entity_type}:{listing.entity_id}")) >= xmin else ()
        records = zip(keys, map(self.record, keys), strict=True)
        return [key for key, record in records if record and last_change(record) >= xmin]

    def apply(self, versions: Versions) -> None:
        """Apply row versions.

        The versions of one scan or one update may come in any order, and in any number of calls.
        """
        self._apply(versions.tuples, self._apply_tuple)
        self._apply(versions.attributes, self._apply_attribute)

    def exclude(self, entity_type: str) -> Iterator[None]:
        """Ignore a type from now on and stop counting it, and return the steps that free its memory."""
        self.excluded |= {entity_type}
        totals = map(sub, self._totals(), self.types.pop(entity_type, _NO_SIZE), strict=True)
        self._bytes, self.relationships, self.attributes, self._expired_rows = totals
        self._former_bytes.pop(entity_type, None)
        return self._free(entity_type)

    def forget_oldest(self) -> Iterator[None]:
        """Free the older half of the expired rows, in steps of about a millisecond; it can be used in between."""
        entities: list[EntityKey] = []
        expiries: list[int] = []
        for shard in self._records:
            for number, entity in enumerate(list(shard), 1):
                if rows := expired_rows_of(self.record(entity)):
                    entities.append(entity)
                    expiries += (row[3] for row in rows)
                if not number % _FREED_PER_STEP:
                    yield
        # First this, so that no snapshot that needs the freed rows is answered from here.
        sample = expiries[:: len(expiries) // _FREED_PER_STEP + 1]
        self.dropped = max(self.dropped, median_low(sample or [0]))
        for start in range(0, len(entities), _EDITS_PER_STEP):
            # ``_apply`` counts the sizes. It needs rows, of which it reads the entity and the two transactions.
            edits = [(*entity.split(":", 1), 0, 1) for entity in entities[start : start + _EDITS_PER_STEP]]
            self._apply(edits, self._forget_dropped)
            yield

    def clear(self) -> Iterator[None]:
        """Free the memory, in steps of about a millisecond."""
        return _empty([*self._holders.values(), *self._records, *self._former])

    def _free(self, entity_type: str) -> Iterator[None]:
        yield from _empty([self._holders.pop(place) for place in list(self._holders) if place[0] == entity_type])
        for former in self._former:
            yield from former.forget(entity_type)
        for number, shard in enumerate(self._records):
            keys = list(shard)
            prefix = f"{entity_type}:"
            while keys:
                key = keys.pop()
                if key.startswith(prefix):
                    shard.pop(key, None)
                if not len(keys) % _FREED_PER_STEP:
                    yield
            self._records[number] = dict(shard)  # a dict doesn't shrink by itself
            untrack(self._records[number])

    def _totals(self) -> tuple[int, int, int, int]:
        return self._bytes, self.relationships, self.attributes, self._expired_rows

    def _run_of_holders(self, entity_type: str, slot: str, subject: str) -> tuple[Sequence[EntityKey], int]:
        """Return a sequence with a subject's holders, and the position at which they begin in it."""
        table = self._holders.get((entity_type, slot, hash(subject) % self._shards))
        holders = table.get(subject, ()) if table else ()
        return ((holders,), 0) if isinstance(holders, str) else (holders, 1)

    def _apply(self, rows: Iterable[Any], apply_row: _ApplyRow) -> None:
        for entity_type, of_type in groupby(rows, _TYPE):
            if entity_type not in self.excluded:
                # Only the totals are updated for each row. The type's size is what remains without the other types.
                others = [*map(sub, self._totals(), self.types.get(entity_type, _NO_SIZE), strict=True)]
                for entity_id, of_entity in groupby(of_type, _ID):
                    self._edit(f"{entity_type}:{entity_id}", of_entity, apply_row)
                self.types[intern(entity_type)] = TypeSize._make(map(sub, self._totals(), others, strict=True))

    def _edit(self, entity: EntityKey, rows: Iterable[Any], apply_row: _ApplyRow) -> None:
        shard = self._records[hash(entity) % self._shards]
        if (before := shard.get(entity)) is not None:
            self._bytes -= _ENTRY_BYTES + len(entity) + record_bytes(before)
        editor = RecordEditor(before)
        self._expired_rows -= len(editor.expired)
        for row in rows:
            if row[-2] != row[-1]:  # no snapshot sees a row that one transaction created and expired
                apply_row(editor, entity, row)
        record = editor.pack()
        self._expired_rows += len(editor.expired)
        # Every record has one entry for its versions, so a length of 1 means no live rows.
        if len(record) > 1 or editor.expired:
            shard[entity] = record
            self._bytes += _ENTRY_BYTES + len(entity) + record_bytes(record)
        else:
            shard.pop(entity, None)

    def _apply_tuple(self, editor: RecordEditor, entity: EntityKey, row: TupleVersion) -> None:
        entity_type, _, relation, subject_type, subject_id, subject_relation, created, expired = row
        slot = slot_of(relation, subject_type, subject_relation)
        subject = f"{subject_type}:{subject_id}"
        held = editor.live.setdefault(slot, {})
        if expired:
            # Versions come in any order, so the live row may be a newer one, which this expiry must not remove.
            if held.get(subject) == created:
                del held[subject]
                self._unlink(entity_type, slot, subject, entity)
                self.relationships -= 1
            self._keep_expired(editor, slot, subject, created, expired)
            self._keep_former(entity_type, slot, subject, entity, expired)
            return
        if subject not in held:
            subject = self._link(entity_type, slot, subject, entity)
            self.relationships += 1
        held[subject] = created = _shared(created)
        if created > self._last_creation.get((entity_type, slot), 0):
            self._last_creation[entity_type, slot] = created
        editor.changed = max(editor.changed, created)

    def _apply_attribute(self, editor: RecordEditor, entity: EntityKey, row: AttributeVersion) -> None:
        entity_type, _, name, value, created, expired = row
        untrack(value)
        held = editor.live.setdefault(intern(name), {})
        # Remove the current value if a new one replaces it, or if this is the expiry of that very version.
        if held and (not expired or created in held.values()):
            self._unlink(entity_type, name, _HAS_VALUE, entity)
            self.attributes -= 1
            if held.popitem()[0].value is True:
                self._unlink(entity_type, name, _IS_TRUE, entity)
        if expired:
            self._keep_expired(editor, name, value, created, expired)
            for subject in (_HAS_VALUE, _IS_TRUE) if value.value is True else (_HAS_VALUE,):
                self._keep_former(entity_type, name, subject, entity, expired)
            return
        held[value] = created = _shared(created)
        if created > self._last_creation.get((entity_type, name), 0):
            self._last_creation[entity_type, name] = created
        editor.changed = max(editor.changed, created)
        self._link(entity_type, name, _HAS_VALUE, entity)
        self.attributes += 1
        if value.value is True:
            self._link(entity_type, name, _IS_TRUE, entity)

    def _keep_expired(self, editor: RecordEditor, slot: str, item: object, created: int, expired: int) -> None:
        editor.changed = max(editor.changed, created, expired)
        max_rows = max_expired_rows(self._expected_rows, self.relationships) * (1 + _GRACE_SHARE)
        # A row that expired up to ``dropped`` is of no use: no snapshot that sees it is answered from here.
        if expired > self.dropped and self._expired_rows < max_rows:
            editor.expired.append((slot, item, created, expired))
        else:
            self.dropped = max(self.dropped, expired)

    def _forget_dropped(self, editor: RecordEditor, _entity: EntityKey, _row: object) -> None:
        editor.expired = [row for row in editor.expired if row[3] > self.dropped]

    def _keep_former(self, entity_type: str, slot: str, subject: str, entity: EntityKey, expired: int) -> None:
        """Remember a former holder, for the reverse index at older snapshots."""
        rows = max_former_rows(self._expected_rows, self.relationships)
        self._former_bytes.setdefault(entity_type, 0)
        self._last_expiry[entity_type, slot] = max(expired, self._last_expiry.get((entity_type, slot), 0))
        former = self._former[hash(subject) % self._shards]
        former.add(holders_key(entity_type, slot, subject), entity, expired, max_rows=rows // self._shards)

    def _link(self, entity_type: str, slot: str, subject: str, entity: EntityKey) -> str:
        """Add a row to the reverse index, and return the copy of the subject's key that records share."""
        place = (entity_type, slot, hash(subject) % self._shards)
        table = self._holders.get(place)
        if table is None:
            table = self._holders[place] = {}
            untrack(table)
            self._bytes += _TABLE_BYTES
        holders = table.get(subject)
        if holders is None:
            table[subject] = entity
            self._bytes += _ENTRY_BYTES + len(subject)
            return subject
        if isinstance(holders, str):
            holders = table[subject] = [subject, holders]
            untrack(holders)
            self._bytes += _LIST_BYTES + len(subject)
        insort(holders, entity, 1)
        self._bytes += 10  # the entity's place in the list
        return holders[0]

    def _unlink(self, entity_type: str, slot: str, subject: str, entity: EntityKey) -> None:
        table = self._holders[entity_type, slot, hash(subject) % self._shards]
        holders = table[subject]
        if isinstance(holders, str):
            del table[subject]
            self._bytes -= _ENTRY_BYTES + len(subject)
            return
        del holders[bisect_left(holders, entity, 1)]
        self._bytes -= 10
        # The list has only the subject's key and one entity left, so store that entity alone; see ``_Holders``.
        if len(holders) == 2:
            table[subject] = holders[1]
            self._bytes -= _LIST_BYTES + len(subject)


def max_expired_rows(*live_rows: int) -> int:
    """Return how many expired rows an index keeps, given one or more counts of its live rows."""
    return max(MIN_EXPIRED_ROWS, *live_rows)


def max_former_rows(*live_rows: int) -> int:
    """Return how many of them it keeps for lookups too, as former holders."""
    return max(MIN_EXPIRED_ROWS, max(live_rows) // _LIVE_ROWS_PER_FORMER)


def slot_listed_by(listing: IndexedListing) -> str:
    """Return the slot or the attribute that a listing reads."""
    if isinstance(listing, WithAttribute):
        return listing.name
    return slot_of(listing.relation, listing.subject_type, listing.subject_relation)


def _subjects_of(listing: EntitiesHolding | WithAttribute) -> Iterable[str]:
    if isinstance(listing, WithAttribute):
        return (_IS_TRUE if listing.is_true else _HAS_VALUE,)
    return map(f"{listing.subject_type}:".__add__, listing.subject_ids)


def _empty(tables: Sequence[dict[str, Any]]) -> Iterator[None]:
    for table in tables:
        while table:
            for _ in range(min(len(table), _FREED_PER_STEP)):
                table.popitem()
            yield


@lru_cache(4_096)
def _shared(xid: int) -> int:
    """Return one shared int object for the rows of a transaction."""
    return xid
