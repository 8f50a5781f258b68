"""Helpers that observe the embedded store: its statements, plans, turns and clock."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from ringward.storage.sqlite import SqliteStorage


async def cancelled_after(turns: int, work: Coroutine[Any, Any, object]) -> bool:
    """Start the work, let the loop turn so often, cancel it; True if it was still running then."""
    task = asyncio.create_task(work)
    for _ in range(turns):
        await asyncio.sleep(0)
    was_running = task.cancel()
    await asyncio.wait([task])
    assert task.cancelled() is was_running
    return was_running


class Watch:
    """The statements a store's reading side ran, and how many steps of SQLite's machine they took."""

    def __init__(self) -> None:
        self.statements: list[str] = []
        self.steps = 0

    def count_step(self) -> int:
        self.steps += 1
        return 0


@contextmanager
def watching(store: SqliteStorage) -> Iterator[Watch]:
    watch, connection = Watch(), store._connections.reading
    connection.set_trace_callback(watch.statements.append)
    connection.set_progress_handler(watch.count_step, 1)
    yield watch
    connection.set_trace_callback(None)
    connection.set_progress_handler(None, 0)


def plan_of(store: SqliteStorage, statements: list[str]) -> list[str]:
    """The steps of the plans that look at tables."""
    details = [
        str(detail)
        for statement in statements
        if "SELECT" in statement
        for *_, detail in store._connections.writing.execute(f"EXPLAIN QUERY PLAN {statement}")
    ]
    return [detail for detail in details if "tuples" in detail or "attributes" in detail or "TEMP" in detail]


class Clock:
    """Unix seconds that move when told."""

    def __init__(self) -> None:
        self.now_s = 1_000_000.0

    def __call__(self) -> float:
        return self.now_s


async def turns_during(work: Coroutine[Any, Any, object]) -> int:
    """How often another task got its turn while the work was done."""
    task, turns = asyncio.create_task(work), 0
    while not task.done():
        turns += 1
        await asyncio.sleep(0)
    await task
    return turns
