"""Runs slow work on a thread, once for all callers that need the same result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from functools import partial

from ringward.model.waiting import until_done


class ThreadJobs[K: Hashable, V]:
    """The jobs in progress, by key, for use from one event loop.

    A thread cannot be cancelled, so a job outlives its callers and its result is kept all the same. Otherwise callers
    whose deadline is shorter than the job would start it again and again.

    Attributes:
        started: The number of jobs started so far.
    """

    def __init__(self) -> None:
        self.started = 0
        self._jobs: dict[K, asyncio.Future[V]] = {}

    async def join(self, key: K, work: Callable[[], V], keep: Callable[[K, V], object]) -> V:
        """Return the result of ``work``, or of the job in progress for an equal key.

        Raises what that job raises.

        Args:
            keep: If this call starts the job, called with the key and the result on the event loop, before any caller
                resumes.
        """
        job = self._jobs.get(key)
        if job is None:
            self.started += 1
            job = self._jobs[key] = asyncio.create_task(asyncio.to_thread(work))
            job.add_done_callback(partial(self._finish, key, keep))
        # Unlike awaiting the job itself, this leaves it running if the caller is cancelled.
        await until_done(job)
        return job.result()

    def _finish(self, key: K, keep: Callable[[K, V], object], job: asyncio.Future[V]) -> None:
        del self._jobs[key]
        if not job.cancelled() and job.exception() is None:
            keep(key, job.result())
