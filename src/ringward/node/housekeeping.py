"""Collects garbage and removes old history at regular intervals."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

import structlog

from ringward.cluster.task_group import kept_running
from ringward.model.errors import AuthzError
from ringward.node.settings import GarbageCollection
from ringward.storage.base import Storage

log = structlog.get_logger(__name__)

_HISTORY_INTERVAL_S = 600.0


@dataclass(slots=True)
class CollectionCounts:
    """The totals of garbage collection since the node started.

    Attributes:
        taken_s: The duration of all passes together.
        succeeded_at_s: When a pass last succeeded, in Unix time; the node's start if none has.
    """

    completed: int = 0
    failed: int = 0
    taken_s: float = 0.0
    tuples: int = 0
    attributes: int = 0
    succeeded_at_s: float = field(default_factory=time.time)


@asynccontextmanager
async def garbage_collected(
    storage: Storage, settings: GarbageCollection | None, counts: CollectionCounts
) -> AsyncIterator[None]:
    """Collect garbage periodically while the context lasts.

    Args:
        settings: None to collect nothing.
        counts: Updated after each pass.
    """
    if settings is None:
        yield
        return
    async with kept_running(partial(_collect_forever, storage, settings, counts)):
        yield


async def _collect_forever(storage: Storage, settings: GarbageCollection, counts: CollectionCounts) -> None:
    """Run a pass after each interval; one that fails or times out is logged, and the next one retries."""
    while True:
        await asyncio.sleep(settings.interval_s)
        began_s = time.monotonic()
        try:
            async with asyncio.timeout(settings.timeout_s):
                report = await storage.collect_garbage(settings.window_s)
        except (AuthzError, TimeoutError) as error:
            counts.failed += 1
            log.warning("garbage collection failed", error=str(error) or "took too long")
        else:
            counts.completed += 1
            counts.tuples += report.tuples_removed
            counts.attributes += report.attributes_removed
            counts.succeeded_at_s = time.time()
            log.info("garbage collected", tuples=report.tuples_removed, attributes=report.attributes_removed)
        counts.taken_s += time.monotonic() - began_s


async def remove_old_history(storage: Storage, retention_s: float) -> None:
    """Remove history that is older than the retention, until cancelled.

    A pass that fails is logged, and the next one retries.
    """
    while True:
        await asyncio.sleep(min(max(retention_s, 1.0), _HISTORY_INTERVAL_S))
        try:
            removed = await storage.history.remove(retention_s)
        except AuthzError as error:
            log.warning("removing old history failed", error=str(error))
        else:
            if removed:
                log.info("old history removed", entries=removed)
