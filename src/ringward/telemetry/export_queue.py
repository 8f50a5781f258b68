"""Queues the records of the decision log, and sends them to its sink in batches.

Unlike with OpenTelemetry's batch processors, a producer can wait for room, and a batch can be retried without limit.

A batch is sent when it is full, or after ``linger_s``. If that fails, it is retried with exponential backoff. It is
dropped after ``max_tries``, or at once if the failure is permanent. A full queue drops its oldest item. All dropped
items are counted as lost. The log has one warning when sending begins to fail, and one line when it works again.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, Protocol

import structlog

log = structlog.get_logger(__name__)


class ExportFailed(Exception):
    """The collector did not accept a batch.

    Attributes:
        can_retry: Whether the same batch may be retried.
        retry_after_s: How long the collector asks to wait.
    """

    def __init__(self, reason: str, *, can_retry: bool, retry_after_s: float | None = None) -> None:
        super().__init__(reason)
        self.can_retry = can_retry
        self.retry_after_s = retry_after_s


class RejectedItems(NamedTuple):
    """The part of an accepted batch that the collector rejected: how many items, and why."""

    items: int
    reason: str


@dataclass(frozen=True, slots=True)
class ExportQueueSettings:
    """The limits and timing of an export queue.

    Attributes:
        max_waiting: The number of queued items beyond which the oldest are lost.
        max_per_batch: The most items in one batch.
        linger_s: How long an item waits for a batch to fill.
        send_timeout_s: The timeout of one attempt.
        max_tries: How often a batch is sent before it is dropped.
        first_pause_s: The pause after the first failure. Each further one doubles it.
        longest_pause_s: The limit of that doubling.
        longest_asked_pause_s: The longest wait that a collector can ask for.
        flush_timeout_s: How long a stopping node keeps sending.
    """

    max_waiting: int = 4_096
    max_per_batch: int = 512
    linger_s: float = 1.0
    send_timeout_s: float = 10.0
    max_tries: int = 10
    first_pause_s: float = 1.0
    longest_pause_s: float = 30.0
    longest_asked_pause_s: float = 300.0
    flush_timeout_s: float = 1.0


@dataclass(frozen=True, slots=True)
class ExportQueueCounts:
    """The number of items in each state.

    Attributes:
        sent: Items sent since the node started.
        lost: Items lost since the node started.
        waiting: Items in the queue now.
        sending: Items in the batch that is being sent now.
    """

    sent: int = 0
    lost: int = 0
    waiting: int = 0
    sending: int = 0


class CountedQueue(Protocol):
    """A queue that metrics report on."""

    @property
    def counts(self) -> ExportQueueCounts:
        """The current counts."""


class ExportQueue[T]:
    """Sends items of one kind to one destination while ``run`` is running.

    Args:
        what: The queue's name, for logs.
        place: The destination, for logs.
        send: Sends a batch, and returns the part that the collector rejected. Raises ExportFailed if the batch failed.
        noun: What the items are called in logs.
    """

    def __init__(
        self,
        what: str,
        place: str,
        send: Callable[[Sequence[T]], Awaitable[RejectedItems | None]],
        settings: ExportQueueSettings | None = None,
        *,
        noun: str = "telemetry",
    ) -> None:
        self._noun = noun
        self._settings = settings or ExportQueueSettings()
        self._what = what
        self._place = place
        self._send = send
        self._waiting: deque[T] = deque(maxlen=self._settings.max_waiting)
        self._enough = asyncio.Event()  # a full batch is waiting, or the queue is being flushed
        self._has_room = asyncio.Event()
        self._ending = asyncio.Event()
        self._is_done = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._sent = self._lost = self._sending = 0
        self._lost_before = 0  # the losses that ``_log_success`` has already seen
        self._pause_s = self._settings.first_pause_s
        self._not_before_s = 0.0
        self._trouble = _Trouble.NONE
        self._troubled_since_s = 0.0
        self._has_logged_rejection = False

    def __repr__(self) -> str:
        return f"<ExportQueue {self._what} {self.counts}>"

    @property
    def counts(self) -> ExportQueueCounts:
        """The current counts."""
        return ExportQueueCounts(self._sent, self._lost, len(self._waiting), self._sending)

    def put(self, item: T) -> None:
        """Queue an item without blocking, dropping the oldest if the queue is full.

        It may be called from any thread.
        """
        if len(self._waiting) == self._settings.max_waiting:
            self._lost += 1
        self._waiting.append(item)
        if len(self._waiting) == self._settings.max_per_batch and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._enough.set)

    @property
    def room_now(self) -> int:
        """How many items can be put without another being lost."""
        return self._settings.max_waiting - len(self._waiting)

    @property
    def is_full(self) -> bool:
        """Whether the next item would push out the oldest."""
        return self.room_now <= 0

    async def room(self) -> None:
        """Wait until an item can be put without another being lost."""
        while self.is_full:
            self._has_room.clear()
            await self._has_room.wait()

    async def run(self) -> None:
        """Send batches until ``finish`` is called, and count what is unsent at the end as lost."""
        try:
            is_over = False
            while not is_over:
                await _wait_for(self._enough, self._settings.linger_s)
                self._enough.clear()
                await self._send_waiting()
                # Tested last, so that a node that stops at once still sends what it has.
                is_over = self._ending.is_set()
        finally:
            self._lost += len(self._waiting) + self._sending
            self._waiting.clear()
            self._sending = 0
            self._is_done.set()

    async def finish(self) -> None:
        """Send what is left, for a bounded time; the caller then cancels ``run``."""
        self._ending.set()
        self._enough.set()
        await _wait_for(self._is_done, self._settings.flush_timeout_s)

    async def _send_waiting(self) -> None:
        while self._waiting:
            items = min(len(self._waiting), self._settings.max_per_batch)
            batch = [self._waiting.popleft() for _ in range(items)]
            self._has_room.set()
            self._sending = items
            is_delivered = await self._deliver(batch)
            self._sending = 0
            if not is_delivered and self._ending.is_set():
                return
            # Let a partial batch fill up first, unless the node is stopping.
            if len(self._waiting) < self._settings.max_per_batch and not self._ending.is_set():
                return

    async def _deliver(self, batch: Sequence[T]) -> bool:
        """Send a batch with retries, and return whether it was accepted."""
        for _ in range(self._settings.max_tries):
            await _wait_for(self._ending, self._not_before_s - self._loop.time())
            outcome = await self._try_send(batch)
            if not isinstance(outcome, ExportFailed):
                self._on_accepted(batch, outcome)
                return True
            self._log_failure(str(outcome))
            if not outcome.can_retry:
                break
            self._back_off(outcome.retry_after_s)
            if self._ending.is_set():
                break
        self._lost += len(batch)
        return False

    async def _try_send(self, batch: Sequence[T]) -> RejectedItems | ExportFailed | None:
        try:
            async with asyncio.timeout(self._settings.send_timeout_s):
                return await self._send(batch)
        except ExportFailed as failure:
            return failure
        except TimeoutError:
            return ExportFailed(f"no answer within {self._settings.send_timeout_s:.3g} s", can_retry=True)
        except Exception as error:  # a batch that cannot be encoded must not stop the later ones
            log.exception(f"{self._noun} could not be encoded", signal=self._what, exc_info=error)
            return ExportFailed("it could not be encoded", can_retry=False)

    def _back_off(self, asked_s: float | None) -> None:
        """Back off before the next attempt, of this batch or the next, for longer if the collector asks for it."""
        pause_s = self._pause_s * random.uniform(0.75, 1.25)  # noqa: S311 - so that nodes do not retry in step
        asked_s = min(asked_s or 0.0, self._settings.longest_asked_pause_s)
        self._not_before_s = self._loop.time() + max(pause_s, asked_s)
        self._pause_s = min(2 * self._pause_s, self._settings.longest_pause_s)

    def _on_accepted(self, batch: Sequence[T], rejected: RejectedItems | None) -> None:
        lost = min(rejected.items, len(batch)) if rejected else 0
        self._sent += len(batch) - lost
        self._pause_s = self._settings.first_pause_s
        self._log_success()
        if rejected:
            self._lost += lost
            # Rejected items have their own warning, and must not look like an overflow in _log_success.
            self._lost_before += lost
            self._log_rejection(rejected)

    def _log_failure(self, reason: str) -> None:
        if self._trouble is not _Trouble.REFUSED:
            self._report_trouble(_Trouble.REFUSED, f"{self._noun} cannot be sent", reason=reason)

    def _log_rejection(self, rejected: RejectedItems) -> None:
        if not self._has_logged_rejection:
            self._has_logged_rejection = True
            facts = {"signal": self._what, "to": self._place, "reason": rejected.reason, "items": rejected.items}
            log.warning(f"the collector rejects some of the {self._noun}", **facts)

    def _log_success(self) -> None:
        lost = self._lost - self._lost_before
        self._lost_before = self._lost
        # Losses without a failed attempt can only come from a full queue.
        if self._trouble is _Trouble.NONE and lost:
            self._report_trouble(_Trouble.FLOODED, f"more {self._noun} comes than can be sent", lost=lost)
        elif self._trouble is _Trouble.REFUSED or (self._trouble is _Trouble.FLOODED and not lost):
            took_s = round(self._loop.time() - self._troubled_since_s, 1)
            log.info(
                f"{self._noun} is sent again", signal=self._what, to=self._place, after_s=took_s, lost_in_all=self._lost
            )
            self._trouble = _Trouble.NONE

    def _report_trouble(self, trouble: _Trouble, event: str, **facts: object) -> None:
        if self._trouble is _Trouble.NONE:
            self._troubled_since_s = self._loop.time()
        self._trouble = trouble
        log.warning(event, signal=self._what, to=self._place, **facts)


class _Trouble(Enum):
    NONE = "none"
    REFUSED = "refused"  # sending fails
    FLOODED = "flooded"  # sending works, but the queue overflows


async def _wait_for(event: asyncio.Event, max_s: float) -> None:
    """Wait until the event is set, for ``max_s`` at most."""
    if max_s <= 0:
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(max_s):
            await event.wait()
