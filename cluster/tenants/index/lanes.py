"""Runs the background jobs of the indexes, a fixed number at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterator
from functools import partial

from ringward.cluster.tenants.index import building
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.model.turns import give_way


class Lane:
    """A queue of background jobs.

    Args:
        workers: The number of jobs that run at a time.
    """

    def __init__(self, workers: int = 1) -> None:
        self.jobs: asyncio.Queue[Callable[[], Awaitable[object]]] = asyncio.Queue()
        self._workers = workers
        self._keys: set[Hashable] = set()

    def add(self, key: Hashable, job: Callable[[], Awaitable[object]]) -> None:
        """Queue a job, unless one with the same key is still waiting."""

        def start() -> Awaitable[object]:
            self._keys.remove(key)
            return job()

        if key not in self._keys:
            self._keys.add(key)
            self.jobs.put_nowait(start)

    async def reached(self) -> None:
        """Wait until a worker is free after the jobs that are queued now."""
        is_reached = asyncio.Event()

        async def report() -> None:
            is_reached.set()

        self.jobs.put_nowait(report)
        await is_reached.wait()

    def start(self, group: asyncio.TaskGroup) -> None:
        """Run jobs until the group is cancelled."""
        for _ in range(self._workers):
            group.create_task(self._work())

    async def _work(self) -> None:
        while True:
            # The job is not kept in a local, which would keep its index alive while the lane is idle.
            await (await self.jobs.get())()
            self.jobs.task_done()


class Chores(Lane):
    """The lane for work that can wait."""

    def add_steps(self, key: Hashable, steps: Iterator[None]) -> None:
        """Queue work that yields to the event loop after each step."""
        self.add(key, partial(_in_slices, steps))

    def free(self, index: TenantIndex | PackedIndex) -> None:
        """Queue the freeing of an index that no request can reach after its next await."""

        async def free() -> None:
            await _in_slices(index.clear())
            if isinstance(index, PackedIndex):  # returning a gigabyte to the system takes a tenth of a second
                await building.on_thread(partial(delattr, index, "rows"))

        self.add(index, free)


async def _in_slices(steps: Iterator[None]) -> None:
    for _ in steps:
        await give_way()
