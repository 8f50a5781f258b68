"""Collects garbage, removes old history, releases free space and measures the tables at regular intervals."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

import structlog

from ringward.cluster.task_group import kept_running
from ringward.model.backoff import FailureStreak
from ringward.model.errors import AuthzError
from ringward.model.pacer import Pacer
from ringward.node.settings import GarbageCollection
from ringward.storage.base import CollectionReport, RetentionReport, Storage, TableSizes

log = structlog.get_logger(__name__)

SAMPLE_INTERVAL_S = 60.0
MAX_SAMPLE_AGE_S = 180.0
_HISTORY_INTERVAL_S = 600.0
_SPACE_INTERVAL_S = 10.0
_SPACE_RETRY_S = 600.0  # an attempt may have held up writes before it failed


class TableSampler:
    """Measures the tables in the background, so that a scrape never waits for the database.

    Attributes:
        is_wanted: Whether metrics read the samples. Otherwise the database is spared the work.
    """

    def __init__(self) -> None:
        self.is_wanted = False
        self._sizes = TableSizes()
        self._began_s = 0.0

    @property
    def latest(self) -> TableSizes:
        """The last sample; empty if it has failed or is too old."""
        is_recent = time.monotonic() - self._began_s <= MAX_SAMPLE_AGE_S
        return self._sizes if is_recent else TableSizes()

    async def run(self, storage: Storage, window_s: float | None) -> None:
        """Take a sample now and after each interval, until cancelled.

        Args:
            window_s: The window of garbage collection; None if it is off.
        """
        while True:
            began_s = time.monotonic()
            try:
                sizes = await storage.measure_tables(window_s)
            except AuthzError as error:
                sizes = TableSizes(errors={"all": str(error)})
            # A lasting cause, such as a missing privilege, is logged only once.
            if sizes.errors and sizes.errors != self._sizes.errors:
                reasons = sorted(set(sizes.errors.values()))
                log.warning("tables could not be measured", tables=list(sizes.errors), errors=reasons)
            self._sizes = sizes
            self._began_s = began_s
            await asyncio.sleep(SAMPLE_INTERVAL_S)


@dataclass(slots=True)
class CollectionCounts:
    """The totals of garbage collection since the node started.

    Attributes:
        taken_s: The duration of all passes together.
        succeeded_at_s: When a pass last succeeded, in Unix time; the node's start if none has.
        tables: Measures the tables, and what is left to collect in them.
        history_failures: Of the removal of old history, which runs separately.
    """

    completed: int = 0
    failed: int = 0
    taken_s: float = 0.0
    tuples: int = 0
    attributes: int = 0
    succeeded_at_s: float = field(default_factory=time.time)
    tables: TableSampler = field(default_factory=TableSampler)
    failures: FailureStreak = field(default_factory=FailureStreak)
    history_failures: FailureStreak = field(default_factory=FailureStreak)


@asynccontextmanager
async def garbage_collected(
    storage: Storage, settings: GarbageCollection | None, counts: CollectionCounts, pacer: Pacer
) -> AsyncIterator[None]:
    """Collect garbage periodically while the context lasts, and measure the tables if that is wanted.

    Args:
        settings: None to collect nothing.
        counts: Updated after each pass.
    """
    loops: list[Callable[[], Awaitable[None]]] = []
    if settings is not None:
        loops.append(partial(_collect_forever, storage, settings, counts, pacer))
    if counts.tables.is_wanted:
        loops.append(partial(counts.tables.run, storage, settings.window_s if settings else None))
    async with kept_running(*loops):
        yield


async def _collect_forever(
    storage: Storage, settings: GarbageCollection, counts: CollectionCounts, pacer: Pacer
) -> None:
    """Run a pass after each interval; one that fails or times out is logged, and the next one retries."""
    while True:
        await asyncio.sleep(settings.interval_s)
        began_s = time.monotonic()
        report = CollectionReport()
        try:
            async with asyncio.timeout(settings.timeout_s) as timeout:
                with pacer.job(timeout=timeout):
                    await storage.collect_garbage(settings.window_s, report)
        except (AuthzError, TimeoutError) as error:
            counts.failed += 1
            reason = str(error) or "took too long"
            counts.failures.add(reason)
            log.warning(
                "garbage collection failed",
                error=reason,
                tuples=report.tuples_removed,
                attributes=report.attributes_removed,
            )
        else:
            counts.failures.reset()
            counts.completed += 1
            counts.succeeded_at_s = time.time()
            log.info("garbage collected", tuples=report.tuples_removed, attributes=report.attributes_removed)
        # The steps of a failed pass stay committed, so their rows count too.
        counts.tuples += report.tuples_removed
        counts.attributes += report.attributes_removed
        counts.taken_s += time.monotonic() - began_s


async def remove_old_history(storage: Storage, retention_s: float, pacer: Pacer, failures: FailureStreak) -> None:
    """Remove history that is older than the retention, until cancelled.

    A pass that fails is logged, and the next one continues where it stopped.
    """
    while True:
        await asyncio.sleep(min(max(retention_s, 1.0), _HISTORY_INTERVAL_S))
        report = RetentionReport()
        try:
            with pacer.job():
                removed = await storage.history.remove(retention_s, report)
        except AuthzError as error:
            log.warning("removing old history failed", error=str(error), entries=report.entries_removed)
            failures.add(str(error))
        else:
            failures.reset()
            if removed:
                log.info("old history removed", entries=removed)


async def release_free_space(storage: Storage, pacer: Pacer) -> None:
    """Give the space of removed rows back to the file system, until cancelled."""
    while True:
        await asyncio.sleep(_SPACE_INTERVAL_S)
        try:
            with pacer.job():
                released_bytes = await storage.release_space()
        except AuthzError as error:
            log.warning("releasing free space failed", error=str(error))
            await asyncio.sleep(_SPACE_RETRY_S)
        else:
            if released_bytes:
                log.info("free space released", size_bytes=released_bytes)
