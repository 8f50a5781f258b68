"""Runs slow work on a thread, once for all callers that need the same result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from functools import partial
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class ThreadJobs(Generic[K, V]):
    """Jobs in progress, by key. Used from one event loop.

    A thread cannot be cancelled, so a job outlives its callers and its result is kept all the same. Otherwise callers
    whose deadline is shorter than the job would start it again and again. started: how many jobs there were.
    """

    def __init__(self) -> None:
        self.started = 0
        self._jobs: dict[K, asyncio.Future[V]] = {}

    async def join(self, key: K, work: Callable[[], V], keep: Callable[[K, V], object]) -> V:
        """The result of ``work``, or of the job in progress for an equal key. Raises what that raises.

        keep: if this call starts the job, gets the key and the result on the event loop, before any caller does.
        """
        job = self._jobs.get(key)
        if job is None:
            self.started += 1
            job = self._jobs[key] = asyncio.create_task(asyncio.to_thread(work))
            job.add_done_callback(partial(self._finish, key, keep))
        await asyncio.wait([job])  # which leaves the job running if the caller is cancelled
        return job.result()

    def _finish(self, key: K, keep: Callable[[K, V], object], job: asyncio.Future[V]) -> None:
        del self._jobs[key]
        if not job.cancelled() and job.exception() is None:
            keep(key, job.result())
