"""Applies the starts and ends of relationships in the background, each tenant in a task of its own (docs/adr/0020).

Answers do not depend on it. But until it is done, Watch and the history show nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import Context

import structlog

from ringward.model.errors import AuthzError
from ringward.storage.base import ScheduleStore

log = structlog.get_logger(__name__)

_TENANTS_AT_ONCE = 4
_RETRY_S = 1.0
_SHORT_PAUSE_S = 0.05  # after a search that found tenants, since more may be due than one search returns


class Transitions:
    """Owns the tasks that apply transitions, which end when ``run`` ends.

    Args:
        apply_due: See ``VersionReader.apply_due``.
    """

    def __init__(self, apply_due: Callable[[str], Awaitable[None]]) -> None:
        self._apply_due = apply_due
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._permits = asyncio.Semaphore(_TENANTS_AT_ONCE)

    def start(self, tenant: str) -> asyncio.Task[None]:
        """Return the task that applies what is due in a tenant, starting it unless it is running.

        The task logs a failure instead of raising it.
        """
        if tenant not in self._tasks:
            # An empty context, so that the task does not inherit the deadline of the call that starts it.
            self._tasks[tenant] = asyncio.get_running_loop().create_task(self._apply(tenant), context=Context())
        return self._tasks[tenant]

    async def run(self, schedule: ScheduleStore) -> None:
        """Start the tasks of all due tenants at each second of the database's clock, until cancelled."""
        pause_s = 1.0
        try:
            while True:
                await asyncio.sleep(pause_s)
                pause_s = await self._start_due(schedule)
        finally:
            for task in self._tasks.values():
                task.cancel()
            await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _start_due(self, schedule: ScheduleStore) -> float:
        """Start the tasks of the due tenants, and return the pause before the next search."""
        try:
            tenants, now = await schedule.due_tenants()
        except AuthzError as error:
            log.warning("applying starts and ends of relationships failed", error=str(error))
            return 5 * _RETRY_S
        started = [self.start(tenant) for tenant in tenants if tenant not in self._tasks]
        # Starts and ends are whole seconds, so wake up just after the database's next second.
        next_second_s = 1.01 - now % 1
        return min(_SHORT_PAUSE_S, next_second_s) if started else next_second_s

    async def _apply(self, tenant: str) -> None:
        try:
            async with self._permits:
                await self._apply_due(tenant)
        except AuthzError as error:
            log.warning("applying starts and ends of relationships failed", tenant=tenant, error=str(error))
            # Stay registered during the pause, so that checks don't start a new attempt at once.
            await asyncio.sleep(_RETRY_S)
        finally:
            del self._tasks[tenant]
