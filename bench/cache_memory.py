"""Measures the memory of a cached answer: ``python -m ringward.bench.cache_memory``.

It checks sessions of users in this process, over the embedded store, and divides the growth of the memory that Python
has allocated by the number of new answers in the cache. That includes keys, dependencies and the tables of the cache.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import tracemalloc
from collections.abc import Iterable, Iterator
from itertools import islice

from ringward.bench.engine_cost import DEPTH, TENANT, load, loaded_stack
from ringward.bench.machine import machine
from ringward.bench.operations import Check
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.sessions import Sessions
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.check import CheckRequest, Question
from ringward.storage.sqlite.store import SqliteStorage

MEASURE = "memory of a kept answer, bytes"
"""The name of this measure in results and targets."""

TUPLES = 10_000
CHECKS = 3_000
WARM_UP = 500
"""The number of checks before the measurement, which keep one-time allocations out of it."""


async def bytes_per_answer(tuples: int = TUPLES, checks: int = CHECKS) -> float:
    """Return the mean memory of one cached answer, in bytes."""
    drive = DriveData(tuples)
    storage = await SqliteStorage.open(None)
    try:
        await storage.schemas.write(TENANT, drive.schema)
        await load(storage, drive.tuples())
        stack = await loaded_stack(storage)
        cache = stack.cache
        invoker = stack.invoker()
        questions = list(islice(_questions(drive), WARM_UP + checks))
        await _check(invoker, questions[:WARM_UP])
        entries_before = len(cache.answers) + len(cache.sub_checks)
        bytes_before = _traced_bytes()
        await _check(invoker, questions[WARM_UP:])
        added_bytes = _traced_bytes() - bytes_before
        added_entries = len(cache.answers) + len(cache.sub_checks) - entries_before
        return added_bytes / added_entries
    finally:
        tracemalloc.stop()
        await storage.close()


def _questions(drive: DriveData) -> Iterator[Question]:
    return (each.question for each in Sessions(drive).operations(0, 1) if isinstance(each, Check))


async def _check(invoker: Invoker, questions: Iterable[Question]) -> None:
    for question in questions:
        await invoker.check(CheckRequest(TENANT, (question,), DEPTH))


def _traced_bytes() -> int:
    """Return the live memory that was allocated since the first call, which starts the tracing."""
    gc.collect()
    if not tracemalloc.is_tracing():
        tracemalloc.start()
    return tracemalloc.get_traced_memory()[0]


def main() -> None:
    """Parse the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tuples", type=int, default=TUPLES, help=f"to load (default {TUPLES})")
    parser.add_argument("--checks", type=int, default=CHECKS, help=f"to cache (default {CHECKS})")
    arguments = parser.parse_args()
    found = asyncio.run(bytes_per_answer(arguments.tuples, arguments.checks))
    print(f"{machine()}\n\na cached answer takes {found:.0f} bytes")


if __name__ == "__main__":
    main()
