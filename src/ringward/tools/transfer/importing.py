"""Imports the rows of a source: reads and checks them in order, and writes them concurrently.

Each row has exactly one outcome: it is written, rejected with a reason, or skipped on request or with a warning.
Batches may be written in any order, since a write either adds, or replaces a relationship that no other row names. The
exceptions are attributes and periods: batches that set the same one are written one after another.

The calling thread reads chunks of rows into a ``BatchQueue``, and records them in order once they are written. Writer
threads take batches from that queue, also while the source blocks.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import groupby
from threading import Condition
from typing import Protocol, cast

from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.tools.client.pace import JobPace
from ringward.tools.transfer.batches import BatchQueue, ImportBatch, RowChunk, chunks_of
from ringward.tools.transfer.import_log import ImportProgress
from ringward.tools.transfer.journal import BatchJournal
from ringward.tools.transfer.plain_rows import BlockSource, PlainRows, blocks_of
from ringward.tools.transfer.source import ImportSource, Row, RowRules, Writable, are_permanent
from ringward.tools.transfer.writing import BatchOutcome

BATCH_SIZE = 1000
"""The most items in one write, which is the default limit of nodes."""


class Writer(Protocol):
    """A thread-safe sink for the items of an import."""

    def write(self, items: Sequence[Writable]) -> BatchOutcome:
        """Write the items, except for those that are refused."""
        ...

    def write_plain(self, rows: PlainRows) -> BatchOutcome | None:
        """Write all the rows, or else none and return None; ``write`` then gets their items."""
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


def import_rows(  # noqa: PLR0913 - the last three are optional
    source: ImportSource | BlockSource,
    rules: RowRules,
    writer: Writer,
    log: ProgressLog,
    *,
    calls: int,
    on_progress: Callable[[], None],
    journal: BatchJournal | None = None,
    part: str = "",
    pace: JobPace | None = None,
) -> None:
    """Import the rows after the log's position.

    Batches are written concurrently and recorded in order, so the log never claims more than is done. After an error,
    the log says how far the import came.

    Args:
        calls: The number of concurrent writes.
        on_progress: Called whenever the log has advanced.
        journal: Gets each written batch. The rows that it has from earlier runs are counted, and not sent.
        part: The journal's name for each ``RowPart`` of the source.
        pace: Limits the size and the rate of batches. The writer's client must follow the same one.
    """
    run = _ImportRun(writer, journal, part=part, calls=calls, pace=pace or JobPace())

    def record_written() -> None:
        while chunk := run.oldest_if_written():
            written = chunk.written_before + chunk.size - chunk.refused
            log.settle(chunk.end, written, _once_per_row(chunk.rejected), source.columns)
            # Drop it only now, or the position could pass a chunk whose rejected rows could not be saved.
            run.drop_oldest()
            log.progress.read += chunk.read
            log.progress.skipped += chunk.skipped
            on_progress()

    def record_while(is_waiting: Callable[[], bool]) -> None:
        while is_waiting():
            run.wait_for_oldest()
            record_written()

    earlier = journal.earlier_rows(part) if journal else None
    parts = blocks_of(source, log.progress.position, BATCH_SIZE)
    chunks = _UntilError(chunks_of(parts, rules, size=BATCH_SIZE, earlier=earlier))
    with closing(parts), ThreadPoolExecutor(calls) as pool:
        try:
            for _ in range(calls):
                pool.submit(run.write_batches)
            for chunk in chunks:
                run.add(chunk)
                record_written()
                record_while(run.is_full)
            record_while(run.has_chunks)
            chunks.raise_error()
        except BaseException:
            run.close()
            writer.stop()
            pool.shutdown()
            record_written()
            raise
        finally:
            run.close()
            log.save()


class _UntilError:
    """Yields chunks, and keeps an error of the source for later, so that the backlog before it is still written."""

    def __init__(self, chunks: Iterable[RowChunk]) -> None:
        self._chunks = chunks
        self._error: Exception | None = None

    def __iter__(self) -> Iterator[RowChunk]:
        try:
            yield from self._chunks
        except Exception as error:  # raised again by raise_error
            self._error = error

    def raise_error(self) -> None:
        """Raise the source's error, if it had one."""
        if self._error:
            raise self._error


class _ImportRun:
    """Passes rows from the reading thread to the writing threads, and their outcomes back."""

    def __init__(self, writer: Writer, journal: BatchJournal | None, *, part: str, calls: int, pace: JobPace) -> None:
        self._journal = journal
        self._part = part
        self._writer = writer
        self._calls = calls
        self._chunks: deque[RowChunk] = deque()  # those that are not yet recorded; only the reading thread uses it
        self._changed = Condition()  # guards the fields below, and the chunks that have been added
        self._pace = pace
        self._queue = BatchQueue()
        self._running: list[ImportBatch] = []
        self._failure: BaseException | None = None
        self._is_closed = False

    def add(self, chunk: RowChunk) -> None:
        """Queue a chunk, or raise the error of a failed write."""
        with self._changed:
            if self._failure:
                raise self._failure
            self._chunks.append(chunk)
            self._queue.add(chunk)
            self._changed.notify_all()

    def has_chunks(self) -> bool:
        """Return whether any chunk is not yet recorded."""
        return bool(self._chunks)

    def is_full(self) -> bool:
        """Return whether the reading must pause, to bound the memory and the lag of the recorded position."""
        return len(self._chunks) > 2 * self._calls

    def wait_for_oldest(self) -> None:
        """Wait until the oldest chunk is written, or raise the error of a failed write."""
        oldest = self._chunks[0]
        with self._changed:
            self._changed.wait_for(lambda: self._failure or not oldest.unwritten)
            if self._failure:
                raise self._failure

    def oldest_if_written(self) -> RowChunk | None:
        """Return the oldest chunk, if there is one and all its rows are written."""
        oldest = self._chunks[0] if self._chunks else None
        return oldest if oldest and not oldest.unwritten else None

    def drop_oldest(self) -> None:
        """Forget the oldest chunk, which has been recorded."""
        self._chunks.popleft()

    def close(self) -> None:
        """Let the writers end after the writes that they have begun."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def write_batches(self) -> None:
        """Write batches until the run is closed, which a failure does too."""
        try:
            while batch := self._next_batch():
                refused, tokens = _write_batch(self._writer, batch)
                if self._journal:
                    self._journal.record(batch.rows, tokens, refused, part=self._part)
                self._finish(batch, refused)
        except BaseException as error:  # the reading thread raises it
            with self._changed:
                self._failure = self._failure or error
            self.close()

    def _next_batch(self) -> ImportBatch | None:
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or self._queue)
            if self._is_closed:
                return None
            batch = self._queue.take(self._pace.max_items())
            earlier = set(filter(batch.must_follow, self._running))
            self._running.append(batch)
            self._changed.wait_for(lambda: self._is_closed or earlier.isdisjoint(self._running))
            if pause_s := self._pace.reserve(len(batch.rows), now_s=time.monotonic()):
                self._changed.wait_for(lambda: self._is_closed, pause_s)
            return None if self._is_closed else batch

    def _finish(self, batch: ImportBatch, refused: Mapping[Writable, str]) -> None:
        with self._changed:
            chunk = batch.chunk
            if refused:
                pairs = ((row, cast("Writable", item)) for row in batch.rows for item in row.items)
                failed = [(row, refused[item]) for row, item in pairs if item in refused]
                chunk.rejected += failed
                chunk.refused += len(failed)
            # This comes last, since ``oldest_if_written`` reads it without the lock.
            chunk.unwritten -= batch.size
            self._running.remove(batch)
            self._changed.notify_all()


def _write_batch(writer: Writer, batch: ImportBatch) -> BatchOutcome:
    if isinstance(batch.rows, PlainRows) and (written := writer.write_plain(batch.rows)) is not None:
        return written
    items = batch.items
    if are_permanent(items):
        return writer.write(list(dict.fromkeys(items)))
    # A relationship has only one period, so of two periods with a gap between them the node refuses the second that
    # it gets. Sort by start, so that it keeps the earlier.
    now = time.time()
    items = sorted(items, key=lambda item: _start_of(item, now))
    outcome = BatchOutcome()
    while items:
        latest = {item.key if isinstance(item, Attribute) else item: item for item in items}
        attempt = writer.write(list(latest.values()))
        outcome = outcome.merged(attempt)
        if not attempt.refused:
            break
        refused = outcome.refused
        # Only the last value of each attribute was sent. Where that was refused, try the value before it.
        unset = {item.key for item in attempt.refused if isinstance(item, Attribute)}
        items = [item for item in items if isinstance(item, Attribute) and item.key in unset and item not in refused]
    return outcome


def _start_of(item: Writable, now: float) -> float:
    start = item.period.starts_at if isinstance(item, Relationship) else None
    return max(start, now) if start else now


def _once_per_row(faults: Sequence[tuple[Row, str]]) -> list[tuple[Row, str]]:
    """Return the rejected rows in order, each with all its reasons."""
    by_row = groupby(sorted(faults, key=lambda each: each[0].position), key=lambda each: each[0])
    return [(row, "; ".join(dict.fromkeys(reason for _, reason in group))) for row, group in by_row]
