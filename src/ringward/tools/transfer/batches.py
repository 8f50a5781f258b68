"""Checks the rows of an import, and forms its batches.

Rows are read in *chunks* of consecutive rows, and a chunk is normally written as one batch. A paced import asks for
fewer items than a chunk has. The batch is then cut between two rows, and its rest goes next.

A chunk has either the rows of plain blocks (``plain_rows.py``) or others.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import cast

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import RelationTuple
from ringward.tools.client.change_request import PatternChange
from ringward.tools.transfer.journal import EarlierRows
from ringward.tools.transfer.plain_rows import PlainBlock, PlainRows, keep_blocks
from ringward.tools.transfer.source import ALREADY_WRITTEN, Row, RowRules, Writable, has_ended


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
    """

    end: int = 0
    read: int = 0
    skipped: int = 0
    rows: list[Row] | PlainRows = field(default_factory=list)
    size: int = 0
    written_before: int = 0
    rejected: list[tuple[Row, str]] = field(default_factory=list)
    refused: int = 0
    unwritten: int = 0


class ImportBatch:
    """Rows of one chunk that are written together; they have passed the checks.

    Attributes:
        size: The number of their items.
    """

    def __init__(self, chunk: RowChunk, rows: Sequence[Row]) -> None:
        self.chunk = chunk
        self.rows = rows
        self.size = len(rows)
        self._ordered_keys: set[EntityAttribute | RelationTuple] = set()
        if not isinstance(rows, PlainRows):
            self.size = len(self.items)
            self._ordered_keys = _ordered_keys(self.items)

    @cached_property
    def items(self) -> Sequence[Writable]:
        """The items of the rows, in the source's order."""
        return cast("list[Writable]", [item for row in self.rows for item in row.items])

    def must_follow(self, earlier: ImportBatch) -> bool:
        """Return whether the result depends on the order of the two batches."""
        return not self._ordered_keys.isdisjoint(earlier._ordered_keys)


class BatchQueue:
    """Holds the rows that wait to be written; it is not thread-safe."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[RowChunk, Sequence[Row]]] = deque()

    def __bool__(self) -> bool:
        """Return whether any rows are waiting."""
        return bool(self._waiting)

    def add(self, chunk: RowChunk) -> None:
        """Append the rows of a chunk."""
        chunk.unwritten = chunk.size
        if chunk.size:
            self._waiting.append((chunk, chunk.rows))

    def take(self, max_items: int | None = None) -> ImportBatch:
        """Remove and return the waiting rows of the oldest chunk; there must be some.

        Args:
            max_items: Where to cut the batch; None to leave it whole.
        """
        chunk, rows = self._waiting.popleft()
        count = len(rows) if max_items is None else _count_first_rows(rows, max_items)
        if count < len(rows):
            self._waiting.appendleft((chunk, rows[count:]))
        return ImportBatch(chunk, rows[:count])


def chunks_of(
    parts: Iterable[Row | PlainBlock], rules: RowRules, *, size: int, earlier: EarlierRows | None
) -> Iterator[RowChunk]:
    """Check rows, and yield them in chunks.

    Args:
        size: The most items in a chunk, unless its rows have different numbers of items. No block may have more.
        earlier: The rows that earlier runs have sent, which are only counted.
    """
    earlier = earlier if earlier and earlier.last else None

    def is_new_and_valid(rows: PlainRows) -> bool:
        return not (earlier and rows and rows.positions[0] <= earlier.last) and rows.follow(rules)

    chunk = RowChunk()
    for part in keep_blocks(parts, is_new_and_valid):
        if chunk.read and not _fits(chunk, part, size):
            yield chunk
            chunk = RowChunk()
        if isinstance(part, PlainBlock):
            _add_block(chunk, part)
            limit = size - 1
        else:
            _add_row(chunk, part, rules, earlier)
            limit = size - (len(part.items) or 1)  # leaves room for another row like this one
        if chunk.size > limit or len(chunk.rejected) > limit:
            yield chunk
            chunk = RowChunk()
    if chunk.read:
        yield chunk


def _fits(chunk: RowChunk, part: Row | PlainBlock, size: int) -> bool:
    is_plain = isinstance(chunk.rows, PlainRows)
    if not isinstance(part, PlainBlock):
        return not is_plain
    return not part.rows or (is_plain and chunk.size + len(part.rows) <= size)


def _add_block(chunk: RowChunk, block: PlainBlock) -> None:
    if block.rows:
        chunk.rows = chunk.rows.followed_by(block.rows) if isinstance(chunk.rows, PlainRows) else block.rows
        chunk.size = len(chunk.rows)
    chunk.read += len(block.positions)
    chunk.end = block.positions[-1]


def _add_row(chunk: RowChunk, row: Row, rules: RowRules, earlier: EarlierRows | None) -> None:
    items = row.items
    chunk.read += 1
    chunk.end = row.position
    for item in items:
        # Reject the whole row, since the faulty item may restrict the others.
        if rules.fault_of(item):
            chunk.rejected += [(row, fault) for fault in map(rules.fault_of, items) if fault]
            return
    refusals = earlier.refusals(row.position) if earlier else None
    if not items:
        chunk.skipped += items is not ALREADY_WRITTEN
    elif refusals is not None:
        chunk.rejected += [(row, reason) for reason in refusals]
        chunk.written_before += len(items) - len(refusals)
    elif has_ended(items[0]) and all(map(has_ended, items)):
        chunk.skipped += 1
    else:
        assert isinstance(chunk.rows, list)
        chunk.rows.append(row)
        chunk.size += len(items)


def _ordered_keys(items: Sequence[Writable]) -> set[EntityAttribute | RelationTuple]:
    """Return the keys of attributes, whose last value counts, and of periods, which the node merges or refuses."""
    return {
        item.key
        for item in items
        if isinstance(item, Attribute) or (isinstance(item, Relationship) and item.period != ALWAYS)
    }


def _count_first_rows(rows: Sequence[Row], max_items: int) -> int:
    """Return how many of the first rows fit into a write, or else the fewest that can be written without the others.

    A row stays whole. So do rows that give one relationship different periods: a write merges those in the order of
    their starts, whereas separate writes might be refused for a gap that a later row fills.
    """
    if isinstance(rows, PlainRows):
        return min(len(rows), max_items)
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
