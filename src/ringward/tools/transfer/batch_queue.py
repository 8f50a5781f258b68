"""Forms the batches of an import from the rows that wait to be written.

A node locks the whole tenant for an *ordinary* batch, which has the oldest waiting rows in the source's order. Batches
of one band each (``storage/stripes.py``) run side by side, but it takes a backlog to fill them. So a free writer gets a
full band if there is one, and otherwise an ordinary batch. No row waits for its band while a writer is idle, and bands
form only while the source is faster than the node.

Rows arrive in *chunks* of consecutive rows, each the size of a batch. Behind a backlog, a chunk is divided into *parts*
by band. Every batch takes the oldest parts of its bands, so the rows of one key leave in the source's order.

A paced import asks for fewer items than a batch has. The batch is then cut between two rows, and its rest goes next.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby, takewhile
from operator import attrgetter, itemgetter
from typing import NamedTuple, cast

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import RelationTuple
from ringward.storage.stripes import band_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.transfer.source import Row, RowItem, Writable

MIN_BACKLOG = 8
"""The number of waiting chunks behind which further ones are divided."""


class BandRows(NamedTuple):
    """The rows of a chunk that are in one band, or in none, and their items."""

    rows: Sequence[Row]
    items: Sequence[Writable]

    @classmethod
    def of(cls, rows: Sequence[Row]) -> BandRows:
        """Return the part for rows that have passed the checks."""
        return cls(rows, cast("list[Writable]", [item for row in rows for item in row.items]))


@dataclass(slots=True, eq=False)
class RowChunk:
    """Consecutive rows, whose outcomes are recorded together.

    Attributes:
        end: The position of the last row.
        read: The number of rows.
        skipped: The number of rows that are skipped.
        rows: The rows to write.
        size: The number of their items.
        written_before: The number of further items, which an earlier run has written.
        rejected: The rows that failed the checks or that the node refused, once for each reason.
        refused: The number of items that the node refused.
        unwritten: The number of items whose write has not ended.
        parts: The waiting rows by band, with the key None for those that have none.
    """

    end: int = 0
    read: int = 0
    skipped: int = 0
    rows: list[Row] = field(default_factory=list)
    size: int = 0
    written_before: int = 0
    rejected: list[tuple[Row, str]] = field(default_factory=list)
    refused: int = 0
    unwritten: int = 0
    parts: dict[int | None, BandRows] = field(default_factory=dict)
    is_divided: bool = False

    def divide(self) -> None:
        """Divide the rows by band, unless that could change their outcome.

        A row with several items has no band, so it may overtake rows with the same keys. That matters for attributes,
        whose last value counts, and for periods, which are merged in the order of their starts.
        """
        by_band: defaultdict[int | None, list[Row]] = defaultdict(list)
        for row in self.rows:
            items = row.items
            if len(items) == 1 and not isinstance(items[0], PatternChange):
                by_band[band_of(items[0].key)].append(row)  # type: ignore[union-attr]  # it has passed the checks
            else:
                by_band[None].append(row)
        has_several_items = self.size > len(self.rows)
        if has_several_items and any(_depends_on_order(item) for row in self.rows for item in row.items):
            return
        self.parts = {band: BandRows.of(rows) for band, rows in by_band.items()}
        self.is_divided = True


@dataclass(frozen=True, slots=True, eq=False)
class ImportBatch:
    """Rows that are written together.

    Attributes:
        band: The band of all its items; None for an ordinary batch.
        parts: Its rows, with the chunk of each.
        items: Their items, in the source's order.
    """

    band: int | None
    parts: Sequence[tuple[RowChunk, BandRows]]
    items: list[Writable]
    attribute_keys: set[EntityAttribute]

    @classmethod
    def of(cls, band: int | None, parts: Sequence[tuple[RowChunk, BandRows]]) -> ImportBatch:
        """Return the batch of some parts, which are given oldest first."""
        if band is None and len(parts) > 1:
            rows = sorted((row for _, part in parts for row in part.rows), key=attrgetter("position"))
            items = list(BandRows.of(rows).items)
        else:
            items = [item for _, part in parts for item in part.items]
        return cls(band, parts, items, attribute_keys={item.key for item in items if isinstance(item, Attribute)})

    def cut(self, max_items: int) -> tuple[ImportBatch, ImportBatch | None]:
        """Return a batch of the first rows, as ``_count_first_rows`` chooses them, and one of the rest if any."""
        rows = [(chunk, row) for chunk, part in self.parts for row in part.rows]
        rows.sort(key=lambda each: each[1].position)
        count = _count_first_rows([row for _, row in rows], max_items)
        if count == len(rows):
            return self, None
        return ImportBatch.of(self.band, _parts_of(rows[:count])), ImportBatch.of(self.band, _parts_of(rows[count:]))

    def must_follow(self, earlier: ImportBatch) -> bool:
        """Return whether both batches set the same attribute, whose last value counts."""
        return not self.attribute_keys.isdisjoint(earlier.attribute_keys)


class BatchQueue:
    """Holds the chunks that have waiting rows; it is not thread-safe.

    Args:
        batch_size: The most items in a batch, unless one chunk has more.
    """

    def __init__(self, batch_size: int) -> None:
        self._batch_size = batch_size
        self._chunks: list[RowChunk] = []
        self._rest: ImportBatch | None = None

    def __len__(self) -> int:
        """Return the number of chunks with waiting rows, counting the rest of a cut batch as one."""
        return len(self._chunks) + (self._rest is not None)

    def add(self, chunk: RowChunk) -> None:
        """Append a chunk, which may have been divided."""
        chunk.unwritten = chunk.size
        if not chunk.is_divided:
            chunk.parts = {None: BandRows.of(chunk.rows)}
        if chunk.size:
            self._chunks.append(chunk)

    def take(self, max_items: int | None = None) -> ImportBatch:
        """Remove and return the full band with the oldest row, or else the oldest rows; there must be some.

        Args:
            max_items: Where to cut the batch; None to leave it whole.
        """
        batch = self._rest or self._take_whole()
        self._rest = None
        if max_items is not None:
            batch, self._rest = batch.cut(max_items)
        return batch

    def _take_whole(self) -> ImportBatch:
        # No band reaches past an undivided chunk, which may have the same keys.
        divided = list(takewhile(attrgetter("is_divided"), self._chunks))
        batch = self._take_full_band(divided) or self._take_oldest(divided or self._chunks[:1])
        self._chunks = [chunk for chunk in self._chunks if chunk.parts]
        return batch

    def _take_full_band(self, chunks: Sequence[RowChunk]) -> ImportBatch | None:
        for band in _oldest_first(chunks):
            holders = [chunk for chunk in chunks if band in chunk.parts]
            sizes = [len(chunk.parts[band].items) for chunk in holders]
            if sum(sizes) >= self._batch_size:
                taken = holders[: self._count_fitting(sizes)]
                return ImportBatch.of(band, [(chunk, chunk.parts.pop(band)) for chunk in taken])
        return None

    def _take_oldest(self, chunks: Sequence[RowChunk]) -> ImportBatch:
        sizes = [sum(len(part.items) for part in chunk.parts.values()) for chunk in chunks]
        taken = chunks[: self._count_fitting(sizes)]
        parts = [(chunk, part) for chunk in taken for part in chunk.parts.values()]
        for chunk in taken:
            chunk.parts.clear()
        return ImportBatch.of(None, parts)

    def _count_fitting(self, sizes: Sequence[int]) -> int:
        """Return how many of the first sizes fit into a batch, but at least one."""
        total = 0
        for count, size in enumerate(sizes):
            total += size
            if total > self._batch_size:
                return max(count, 1)
        return len(sizes)


def _oldest_first(chunks: Sequence[RowChunk]) -> Iterator[int | None]:
    """Yield each band that has waiting rows once."""
    seen: set[int | None] = set()
    for chunk in chunks:
        if not seen.issuperset(chunk.parts):
            yield from [band for band in chunk.parts if band not in seen]
            seen.update(chunk.parts)


def _parts_of(rows: Sequence[tuple[RowChunk, Row]]) -> list[tuple[RowChunk, BandRows]]:
    return [(chunk, BandRows.of([row for _, row in group])) for chunk, group in groupby(rows, itemgetter(0))]


def _count_first_rows(rows: Sequence[Row], max_items: int) -> int:
    """Return how many of the first rows fit into a write, or else the fewest that can be written without the others.

    A row stays whole. So do rows that give one relationship different periods: a write merges those in the order of
    their starts, whereas separate writes might be refused for a gap that a later row fills.
    """
    last_row_of = _last_rows_of_merged(rows)
    count = 0
    size = 0
    last_needed = 0
    for index, row in enumerate(rows):
        for item in row.items:
            size += max(len(item.write), 1) if isinstance(item, PatternChange) else 1
            if isinstance(item, Relationship):
                last_needed = max(last_needed, last_row_of.get(item.key, 0))
        if count and size > max_items:
            break
        if last_needed <= index:
            count = index + 1
    return count


def _last_rows_of_merged(rows: Sequence[Row]) -> dict[RelationTuple, int]:
    """Return the index of the last row of each relationship that has several periods."""
    found = [(index, item) for index, row in enumerate(rows) for item in row.items if isinstance(item, Relationship)]
    last_period = {item.key: item.period for _, item in found}
    merged = {item.key for _, item in found if item.period != last_period[item.key]}
    return {item.key: index for index, item in found if item.key in merged}


def _depends_on_order(item: RowItem) -> bool:
    return isinstance(item, Attribute) or (isinstance(item, Relationship) and item.period != ALWAYS)
