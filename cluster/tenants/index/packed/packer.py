"""Builds the arrays of ``packed_rows.py`` with NumPy, from pages of row versions and from earlier arrays.

It runs on a thread, and works in calls that release the interpreter's lock. Pages are parsed as they come, and their
keys get provisional numbers. ``finish`` sorts the keys, renumbers the rows, and sorts those in both directions. Steps
go block by block and free their input early, which keeps the peak near ``peak_bytes``.
"""

from __future__ import annotations

from collections.abc import Sequence
from sys import intern

import numpy as np

from ringward.cluster.tenants.index.packed.packed_keys import PackedKeys, width_of
from ringward.cluster.tenants.index.packed.packed_rows import OTHER_VALUE, TRUE, ExpiredRows, LiveRows, PackedArrays
from ringward.cluster.tenants.index.packed.packer_columns import (
    Array,
    GrowingArray,
    KeyCollector,
    TextColumn,
    blocks,
    distinct_rows,
    mapped,
    zeros,
)
from ringward.cluster.tenants.index.tenant_index import max_expired_rows
from ringward.engine.records import slot_of
from ringward.model.pacer import pace_thread
from ringward.storage.versions import VersionPage

_Table = dict[str, Array]
"""Columns of one length."""

_COLUMNS = ("entity", "slot", "subject", "created", "expired")


class Packer:
    """Collects rows, and then packs them once.

    Args:
        expected_rows: Given for a scan, which has each version once. Expired rows beyond this number are then dropped.
    """

    def __init__(self, expected_rows: int | None = None) -> None:
        self._expected_rows = expected_rows
        self._keys = KeyCollector()
        self._slots: dict[str, int] = {}
        self._live = {name: GrowingArray(np.uint8) for name in _COLUMNS[:-1]}
        self._expired = {name: GrowingArray(np.uint8) for name in _COLUMNS}
        self._dropped = 0

    @property
    def live_rows(self) -> int:
        """The number of live rows that were added."""
        return self._live["slot"].count

    @property
    def expired_rows(self) -> int:
        """The number of expired rows that were added and kept."""
        return self._expired["slot"].count

    @property
    def peak_bytes(self) -> int:
        """The approximate peak memory for packing these rows, while sorting either the keys or the rows."""
        texts = self._keys.sizes_bytes
        rows = self.live_rows + 2 * self._expired["slot"].count
        # Beside the texts, the first term is the memory for sorting the keys, and the second for sorting the rows.
        return sum(texts) + max(max(texts, default=0) + 14 * self._keys.count + 14 * rows, 40 * rows)

    def add_arrays(self, arrays: PackedArrays, horizon: int) -> None:
        """Start from earlier arrays, whose keys keep their numbers as provisional ones.

        Their ``removed`` flags are not read: the pages that are added afterwards have those expiries.
        """
        for run in arrays.keys.runs:
            self._keys.add(run.prefix[:-1], np.frombuffer(run.text, f"S{run.width}", run.end - run.first))
        self._slots = {slot: number for number, slot in enumerate(arrays.slots)}
        self._dropped = arrays.dropped
        live = (arrays.by_entity.offsets, arrays.by_entity.edges, arrays.created)
        for columns, views in ((self._live, live), (self._expired, arrays.expired_by_entity)):
            offsets, edges, *versions = map(np.asarray, views)
            for block in blocks(len(edges)):
                places = np.arange(block.start, block.stop, dtype=offsets.dtype)
                if columns is self._expired:
                    places = places[versions[1][block] >= horizon]
                slot, subject = np.divmod(edges[places], np.uint64(arrays.keys.count))
                entity = offsets.searchsorted(places, "right") - 1
                _extend(columns, entity, slot, subject, *(each[places] for each in versions))

    def add_pages(self, pages: Sequence[VersionPage]) -> None:
        """Add row versions.

        The pages of an update must follow those of earlier updates.
        """
        columns = [b"".join(column) for column in zip(*pages, strict=True)]
        created, expired = (np.frombuffer(column, ">u8").astype(np.uint64) for column in columns[6:])
        is_kept = created != expired  # no snapshot sees a row that one transaction created and expired
        # A scan may bring far more expired rows than live ones. Drop the surplus now, to bound the memory.
        if self._expected_rows is not None:
            is_expired = is_kept & (expired != 0)
            room = max_expired_rows(self._expected_rows, self.live_rows) - self.expired_rows
            is_surplus = is_expired & (np.cumsum(is_expired) > room)
            self._dropped = max(self._dropped, int(expired.max(where=is_surplus, initial=0)))
            is_kept &= ~is_surplus
        if not is_kept.any():
            return
        texts = (TextColumn(column, is_kept) for column in columns[:6])
        entity_types, entity_ids, relations, subject_types, subject_ids, subject_relations = texts
        # Rows have few combinations of types and relations, so Python handles each combination once, not each row.
        # ``kinds`` has those combinations, and ``kind`` has for each row the position of its own.
        kinds, kind = distinct_rows(entity_types, relations, subject_types, subject_relations)
        # A row without a subject type is an attribute, whose name is in the column of relations.
        slots = [
            slot_of(relation, subject_type, subject_relation) if subject_type else intern(relation)
            for _, relation, subject_type, subject_relation in kinds
        ]
        # In the order of _COLUMNS.
        rows = (
            self._keys.add_texts([names[0] for names in kinds], kind, entity_ids),
            np.array([self._slots.setdefault(slot, len(self._slots)) for slot in slots])[kind],
            self._keys.add_texts([names[2] for names in kinds], kind, subject_ids),
            created[is_kept],
            expired[is_kept],
        )
        is_live = rows[4] == 0
        _extend(self._live, *(column[is_live] for column in rows[:4]))
        _extend(self._expired, *(column[~is_live] for column in rows))

    def finish(self) -> PackedArrays:
        """Sort the rows, and return the arrays.

        Raises OverflowError if there are too many keys and slots for one sort key.
        """
        # Take the columns out of the packer, so that each is freed as soon as a step has replaced it.
        live = {name: self._live.pop(name).values for name in list(self._live)}
        expired = {name: self._expired.pop(name).values for name in list(self._expired)}
        # Attributes are listed under these two keys, so they need numbers even if no row has them.
        values = [self._keys.add("", np.array([key[1:]], f"S{width_of(len(key) - 1)}")) for key in (TRUE, OTHER_VALUE)]
        used = (table[side] for table in (live, expired) for side in ("entity", "subject"))
        keys, numbers = self._keys.finish([*values, *used])
        order = _RowOrder(keys, list(self._slots))
        for table in (live, expired):
            order.encode(table, numbers)
        del numbers
        _keep_live(live, expired)
        newest = int(max(column.max(initial=0) for column in (live["created"], expired["created"], expired["expired"])))
        _select(expired, np.argsort(expired["expired"], kind="stable"))
        # Keep only the most recently expired rows.
        surplus = len(expired["edge"]) - max_expired_rows(len(live["edge"]))
        if surplus > 0:
            self._dropped = max(self._dropped, int(expired["expired"][surplus - 1]))
            expired = {name: column[surplus:] for name, column in expired.items()}
        by_entity = LiveRows(order.offsets(live["item"]), live["edge"].data)
        reverse = order.reverse(live.pop("item"), live["edge"])
        reverse.sort()
        by_subject = LiveRows(order.offsets(reverse), order.edges(reverse).data)
        reverse = order.reverse(expired["item"], expired["edge"])
        return PackedArrays(
            keys,
            list(self._slots),
            by_entity,
            live["created"].data,
            by_subject,
            order.expired_rows(expired),
            order.expired_rows({**expired, "item": reverse, "edge": order.edges(reverse)}),
            relationships=int(np.count_nonzero(mapped(order.is_relationship, bool, live["edge"]))),
            newest=newest,
            dropped=self._dropped,
        )


class _RowOrder:
    """Gives rows one integer to sort by: ``key * span + edge``, where ``span`` is the number of possible edges.

    With the entity as the key, this integer is the row's *item*. An attribute's item leaves out its value, so that all
    versions of the attribute have the same item.
    """

    def __init__(self, keys: PackedKeys, slots: Sequence[str]) -> None:
        span = keys.count * max(1, len(slots))
        if keys.count * span >= 2**64:
            raise OverflowError(f"{keys.count} ids in {len(slots)} relations are too many to pack")
        self._count = np.uint64(keys.count)
        self._span = np.uint64(span)
        self._edge_type = np.min_scalar_type(span)
        self._is_relation = np.array(["@" in slot for slot in slots], bool)
        self._true = keys.number(TRUE)
        self._other_value = keys.number(OTHER_VALUE)

    def encode(self, table: _Table, numbers: Array) -> None:
        """Replace the columns entity, slot and subject by item and edge.

        Args:
            numbers: The final number of each key, by its provisional number.
        """

        def edge_of(slot: Array, subject: Array) -> Array:
            edge: Array = slot * self._count + numbers[subject]
            return edge

        def item_of(entity: Array, edge: Array) -> Array:
            place = np.where(self.is_relationship(edge), edge, edge - edge % self._count)
            item: Array = numbers[entity] * self._span + place
            return item

        table["edge"] = mapped(edge_of, self._edge_type, table.pop("slot"), table.pop("subject"))
        table["item"] = mapped(item_of, np.uint64, table.pop("entity"), table["edge"])

    def is_relationship(self, edge: Array) -> Array:
        mask: Array = self._is_relation[edge // self._count]
        return mask

    def reverse(self, items: Array, edges: Array) -> Array:
        """Return the integers that sort the rows by subject."""

        def reverse_of(item: Array, edge: Array) -> Array:
            subject = edge % self._count
            listed = np.where(self.is_relationship(edge) | (subject == self._true), subject, self._other_value)
            order: Array = listed * self._span + (edge - subject) + item // self._span
            return order

        return mapped(reverse_of, np.uint64, items, edges)

    def edges(self, integers: Array) -> Array:
        return mapped(lambda block: block % self._span, self._edge_type, integers)

    def offsets(self, ordered: Array) -> memoryview:
        offsets = zeros(int(self._count) + 1, np.min_scalar_type(len(ordered)))
        for block in blocks(len(offsets)) if len(ordered) else ():
            offsets[block] = ordered.searchsorted(np.arange(block.start, block.stop, dtype=np.uint64) * self._span)
        return offsets.data

    def expired_rows(self, by_expiry: _Table) -> ExpiredRows:
        table = {**by_expiry, "item": mapped(lambda item: item - item % self._span, np.uint64, by_expiry["item"])}
        _select(table, np.argsort(table["item"], kind="stable"))
        return ExpiredRows(self.offsets(table["item"]), *(table[name].data for name in ("edge", "created", "expired")))


def _keep_live(live: _Table, expired: _Table) -> None:
    """Sort the live rows, and keep the last version of each item unless it is among the expired rows too."""
    _select(live, np.argsort(live["item"], kind="stable"))
    is_kept = np.ones(len(live["item"]), bool)
    np.not_equal(live["item"][:-1], live["item"][1:], out=is_kept[:-1])
    for block in blocks(len(expired["item"])) if len(is_kept) else ():
        last = live["item"].searchsorted(expired["item"][block], "right") - 1
        is_same = (live["item"][last] == expired["item"][block]) & (live["created"][last] == expired["created"][block])
        is_kept[last[is_same]] = False
    if not is_kept.all():
        _select(live, np.flatnonzero(is_kept))


def _extend(columns: dict[str, GrowingArray], *values: Array) -> None:
    for column, more in zip(columns.values(), values, strict=True):
        pace_thread()
        column.extend(more.astype(np.min_scalar_type(more.max(initial=0))))


def _select(table: _Table, places: Array) -> None:
    for name, column in table.items():
        table[name] = mapped(column.__getitem__, column.dtype, places)
