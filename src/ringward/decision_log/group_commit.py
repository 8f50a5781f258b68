"""Commits records of the decision log in groups, while their checks wait.

One write is in progress at a time, and the records that arrive meanwhile form the next. A failed write is not retried:
its checks fail with Unavailable, which clients retry, possibly at another node.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

import structlog

from ringward.model.errors import Unavailable
from ringward.telemetry.export_queue import ExportFailed, ExportQueueCounts, ExportQueueSettings

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class _CommitGroup:
    records: list[str] = field(default_factory=list)
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    is_committed: bool = False


class GroupCommit:
    """Commits records in groups while ``run`` is running.

    Args:
        place: The name of the sink, for log messages.
        write: Returns once the records are on stable storage, or raises ExportFailed.
        settings: Only ``max_waiting``, ``max_per_batch`` and ``send_timeout_s`` apply. The records of one call are
            never split, so they may exceed the first two.
    """

    def __init__(
        self, place: str, write: Callable[[Sequence[str]], Awaitable[object]], settings: ExportQueueSettings
    ) -> None:
        self._place = place
        self._write = write
        self._settings = settings
        self._groups: deque[_CommitGroup] = deque()
        self._has_groups = asyncio.Event()
        self._has_room = asyncio.Event()
        self._sent = self._lost = self._waiting = 0
        self._is_failing = False

    @property
    def counts(self) -> ExportQueueCounts:
        """The current counts of records; the checks of lost records were not answered."""
        return ExportQueueCounts(self._sent, self._lost, self._waiting)

    @property
    def room_now(self) -> int:
        """How many records can be added before checks have to wait for room."""
        return self._settings.max_waiting - self._waiting

    def put(self, record: str) -> None:
        """Add a record that no check waits for, even if there is no room."""
        self._join([record])

    async def commit(self, records: Sequence[str]) -> None:
        """Wait until the records are committed.

        After an error or a cancellation, they may still be committed.

        Raises:
            Unavailable: The write failed or timed out.
        """
        if not records:
            return
        while self._waiting >= self._settings.max_waiting:
            self._has_room.clear()
            await self._has_room.wait()
        group = self._join(records)
        await group.ended.wait()
        if not group.is_committed:
            raise Unavailable("the decision log cannot be written, and decisions.durable requires a record; try again")

    async def run(self) -> None:
        """Write groups until cancelled.

        This must outlive the callers of ``commit``, which would otherwise wait for ever.
        """
        while True:
            while not self._groups:
                self._has_groups.clear()
                await self._has_groups.wait()
            group = self._groups.popleft()
            group.is_committed = await self._try_write(group.records)
            if group.is_committed:
                self._sent += len(group.records)
            else:
                self._lost += len(group.records)
            self._waiting -= len(group.records)
            group.ended.set()
            self._has_room.set()

    def _join(self, records: Sequence[str]) -> _CommitGroup:
        # Joining the last group is safe: ``run`` removes a group from the queue before it writes it.
        if not self._groups or len(self._groups[-1].records) >= self._settings.max_per_batch:
            self._groups.append(_CommitGroup())
            self._has_groups.set()
        group = self._groups[-1]
        group.records += records
        self._waiting += len(records)
        return group

    async def _try_write(self, records: Sequence[str]) -> bool:
        try:
            async with asyncio.timeout(self._settings.send_timeout_s):
                await self._write(records)
        except Exception as error:  # even a bug must fail only this group, and not end ``run``
            if not self._is_failing:
                reason = str(error) if isinstance(error, ExportFailed) else repr(error)
                log.warning("the decision log cannot be written; recorded checks fail", to=self._place, reason=reason)
            self._is_failing = True
            return False
        if self._is_failing:
            log.info("the decision log is written again", to=self._place, lost_in_all=self._lost)
        self._is_failing = False
        return True
