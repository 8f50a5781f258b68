"""Runs the background jobs of the indexes, a fixed number at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable


class Lane:
    """A queue of jobs. A job is not added while another with its key waits. workers: how many run at a time."""

    def __init__(self, workers: int = 1) -> None:
        self.jobs: asyncio.Queue[Callable[[], Awaitable[None]]] = asyncio.Queue()
        self._workers = workers
        self._keys: set[Hashable] = set()

    def add(self, key: Hashable, job: Callable[[], Awaitable[None]]) -> None:
        """Queue a job."""

        def start() -> Awaitable[None]:
            self._keys.remove(key)
            return job()

        if key not in self._keys:
            self._keys.add(key)
            self.jobs.put_nowait(start)

    def start(self, group: asyncio.TaskGroup) -> None:
        """Run jobs until the group is cancelled."""
        for _ in range(self._workers):
            group.create_task(self._work())

    async def _work(self) -> None:
        while True:
            await (await self.jobs.get())()
            self.jobs.task_done()
