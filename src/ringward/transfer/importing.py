"""Imports the rows of a source: reads and checks them in order, and writes them concurrently.

Each row has exactly one outcome: it is written, rejected with a reason, or skipped on request or with a warning.
Batches may be written in any order, since a write either adds, or replaces a relationship that no other row names. The
exception is attributes: the last value counts, so batches with attributes are written one after another.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import groupby
from typing import Protocol

from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.transfer.import_log import ImportProgress
from ringward.transfer.source import ImportSource, Row, RowRules, Writable, has_ended

BATCH_SIZE = 1000
"""The most items in one write, which is the default limit of nodes."""


class Writer(Protocol):
    """A thread-safe sink for the items of an import."""

    def write(self, items: Sequence[Writable]) -> Mapping[Writable, str]:
        """Write the items, and return the refused ones, each with its reason."""
        ...

    def stop(self) -> None:
        """Stop retrying failed calls."""
        ...


class ProgressLog(Protocol):
    """Records how far an import has come, as ``ImportLog`` does."""

    progress: ImportProgress

    def settle(self, position: int, written: int, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:
        """Record that all rows up to a position are done."""
        ...

    def save(self) -> None:
        """Save the progress."""
        ...


@dataclass(slots=True)
class _ImportBatch:
    """Consecutive rows that are written together.

    Attributes:
        end: The position of the last row.
        read: The number of rows.
        skipped: The number of rows that are skipped.
        rows: The row of each item, in the order of ``items``.
        rejected: The rows that failed the checks, once for each reason.
    """

    end: int = 0
    read: int = 0
    skipped: int = 0
    items: list[Writable] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)
    rejected: list[tuple[Row, str]] = field(default_factory=list)
    has_attributes: bool = False


def import_rows(
    source: ImportSource,
    rules: RowRules,
    writer: Writer,
    log: ProgressLog,
    *,
    calls: int,
    on_progress: Callable[[], None],
) -> None:
    """Import the rows after the log's position.

    Batches are written concurrently and recorded in order, so the log never claims more than is done. After an error,
    the log says how far the import came.

    Args:
        calls: The number of concurrent writes.
        on_progress: Called whenever the log has advanced.
    """
    pending: deque[tuple[_ImportBatch, Future[Mapping[Writable, str]]]] = deque()

    def settle_first() -> None:
        batch, written = pending[0]
        refused = written.result()
        failed = [(row, refused[item]) for item, row in _pairs(batch) if item in refused] if refused else []
        rejected = _once_per_row([*batch.rejected, *failed])
        pending.popleft()
        log.settle(batch.end, len(batch.items) - len(failed), rejected, source.columns)
        log.progress.read += batch.read
        log.progress.skipped += batch.skipped
        on_progress()

    with ThreadPoolExecutor(calls) as pool:
        last_attributes: Future[Mapping[Writable, str]] | None = None
        try:
            for batch in _batches(source, rules, log.progress.position):
                # The last value of an attribute counts, so a batch with attributes waits for the previous such batch.
                after = last_attributes if batch.has_attributes else None
                pending.append((batch, pool.submit(_write_batch, writer, batch, after)))
                if batch.has_attributes:
                    last_attributes = pending[-1][1]
                # Bound the number of batches in memory.
                if len(pending) > 2 * calls:
                    settle_first()
            while pending:
                settle_first()
        except BaseException:
            writer.stop()
            _settle_done(pending, settle_first)
            raise
        finally:
            log.save()


def _settle_done(
    pending: deque[tuple[_ImportBatch, Future[Mapping[Writable, str]]]], settle_first: Callable[[], None]
) -> None:
    """Cancel the batches that have not begun, wait for the others, and record them up to the first failure."""
    for _, written in pending:
        written.cancel()
    while pending and not pending[0][1].cancelled() and pending[0][1].exception() is None:
        settle_first()


def _write_batch(
    writer: Writer, batch: _ImportBatch, after: Future[Mapping[Writable, str]] | None
) -> Mapping[Writable, str]:
    """Write a batch, and return the refused items, each with its reason.

    Args:
        after: A write to wait for first, whether it succeeds or not.
    """
    if after is not None:
        after.exception()
    refused: dict[Writable, str] = {}
    # A relationship has only one period, so of two periods with a gap between them the node refuses the second that
    # it gets. Sort by start, so that it keeps the earlier.
    now = time.time()
    items = sorted(batch.items, key=lambda item: _start_of(item, now))
    while items:
        latest = {item.key if isinstance(item, Attribute) else item: item for item in items}
        newly_refused = writer.write(list(latest.values()))
        if not newly_refused:
            break
        refused |= newly_refused
        # Only the last value of each attribute was sent. Where that was refused, try the value before it.
        unset = {item.key for item in newly_refused if isinstance(item, Attribute)}
        items = [item for item in items if isinstance(item, Attribute) and item.key in unset and item not in refused]
    return refused


def _start_of(item: Writable, now: float) -> float:
    start = item.period.starts_at if isinstance(item, Relationship) else None
    return max(start, now) if start else now


def _batches(source: ImportSource, rules: RowRules, after: int) -> Iterator[_ImportBatch]:
    batch = _ImportBatch()
    fault_of = rules.fault_of
    for row in source.rows(after):
        items = row.items
        batch.read += 1
        # Reject the whole row, since the faulty item may restrict the others.
        if any(map(fault_of, items)):
            batch.rejected += [(row, fault) for fault in map(fault_of, items) if fault]
        elif all(map(has_ended, items)):
            batch.skipped += 1
        else:
            for item in items:
                batch.items.append(item)  # type: ignore[arg-type]  # what is Rejected has a fault
                batch.rows.append(row)
                batch.has_attributes = batch.has_attributes or isinstance(item, Attribute)
        batch.end = row.position
        limit = BATCH_SIZE - (len(items) or 1)  # leaves room for another row like this one
        if len(batch.items) > limit or len(batch.rejected) > limit:
            yield batch
            batch = _ImportBatch()
    if batch.read:
        yield batch


def _once_per_row(faults: Sequence[tuple[Row, str]]) -> list[tuple[Row, str]]:
    """Return the rejected rows in order, each with all its reasons."""
    by_row = groupby(sorted(faults, key=lambda each: each[0].position), key=lambda each: each[0])
    return [(row, "; ".join(dict.fromkeys(reason for _, reason in group))) for row, group in by_row]


def _pairs(batch: _ImportBatch) -> Iterator[tuple[Writable, Row]]:
    return zip(batch.items, batch.rows, strict=True)
