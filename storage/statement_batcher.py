"""Combines the questions of many callers into one statement, which costs little more for fifty than for one.

A caller waits for others only until the event loop has run all tasks that are ready. If few statements are running, its
statement starts then. Otherwise it is queued, and the next statement takes all queued callers. So the busier the store,
the larger its statements; an idle store serves each caller alone.

There is no background task: one of the callers becomes the *leader*, runs the statement for its batch, and then makes
the next queued caller the leader. A leader that is cancelled first puts its batch back into the queue. Every way out of
a leader must pass the role on, even a cancellation before it has run, or the queue would stall.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from ringward.model.current_call import is_writer_lost, waiting_for
from ringward.model.errors import AuthzError

type Ask[Q, A] = Callable[[Sequence[Q]], Awaitable[Sequence[A] | None]]
"""Returns an answer for each question, in order; None if the answers are too large for one statement."""


class _BatchWaiter[Q, A]:
    """The questions of one queued caller.

    Attributes:
        outcome: Resolves to the answers, to an error, or to ``_LEAD`` if this caller is to run the next statement.
    """

    __slots__ = ("outcome", "questions")

    def __init__(self, questions: Sequence[Q]) -> None:
        self.questions = questions
        self.outcome: asyncio.Future[Sequence[A] | AuthzError | _BatchLeader | None] = asyncio.Future()


class _BatchLeader:
    """The type of ``_LEAD``, which a waiter gets instead of answers when it becomes the leader."""


_LEAD = _BatchLeader()


class StatementBatcher[Q, A]:
    """Combines questions that one statement can answer: reads of one tenant at one snapshot, or heads.

    Args:
        at_once: How many statements may run at the same time. More use more of the database's cores, and combine less.
        max_size: The largest size of one statement, unless a single caller's questions are larger.
        size_of: Returns the size of some questions; by default their number.
    """

    def __init__(
        self, ask: Ask[Q, A], *, at_once: int, max_size: int, size_of: Callable[[Sequence[Q]], int] = len
    ) -> None:
        self._ask = ask
        self._size_of = size_of
        self._free = at_once
        # True while a leader waits for the other ready tasks to run. New callers then join its batch.
        self._is_leader_waiting = False
        self._at_once = at_once
        self._max_size = max_size
        self._queue: list[_BatchWaiter[Q, A]] = []

    @property
    def is_idle(self) -> bool:
        """Whether no statement runs and no caller waits."""
        return self._free == self._at_once and not self._queue

    @property
    def waiting(self) -> int:
        """How many callers wait for the next statement."""
        return len(self._queue)

    async def ask(self, questions: Sequence[Q]) -> Sequence[A] | None:
        """Return the answers; None if those of the whole batch are too large for one statement.

        An error of the statement is raised to every caller in the batch.
        """
        if self._free and not self._is_leader_waiting:
            self._give_lead()
            return await self._lead(questions)
        waiter: _BatchWaiter[Q, A] = _BatchWaiter(questions)
        self._queue.append(waiter)
        try:
            with waiting_for("store"):
                outcome = await waiter.outcome
        except asyncio.CancelledError:
            self._leave(waiter)
            raise
        if isinstance(outcome, AuthzError):
            raise outcome.copy()
        return await self._lead(questions) if isinstance(outcome, _BatchLeader) else outcome

    async def _lead(self, questions: Sequence[Q]) -> Sequence[A] | None:
        """Run one statement for these questions and those of queued callers, and distribute its answers."""
        batch = await self._gather_batch(questions)
        all_questions = [*questions]
        for waiter in batch:
            all_questions += waiter.questions
        try:
            answers = await self._ask(all_questions)
        except AuthzError as error:
            for waiter in _still_waiting(batch):
                waiter.outcome.set_result(error.copy())
            raise
        except BaseException:
            # The leader was cancelled, or failed for a reason that is not the store's. Its batch goes back to the front
            # of the queue, for the next leader.
            self._queue[:0] = _still_waiting(batch)
            raise
        finally:
            self._take_lead_back()
        start = len(questions)
        for waiter in batch:
            end = start + len(waiter.questions)
            if not waiter.outcome.done():
                waiter.outcome.set_result(answers and answers[start:end])
            start = end
        return answers and answers[: len(questions)]

    async def _gather_batch(self, questions: Sequence[Q]) -> list[_BatchWaiter[Q, A]]:
        """Return the other callers of this batch: those queued now, and those that come while the ready tasks run."""
        try:
            await asyncio.sleep(0)
        except BaseException:
            self._is_leader_waiting = False
            self._take_lead_back()
            raise
        self._is_leader_waiting = False
        if not self._queue:
            return []
        batch = self._take(self._max_size - self._size_of(questions))
        # Callers that did not fit can start a statement of their own.
        self._pass_lead_on()
        return batch

    def _take(self, room: int) -> list[_BatchWaiter[Q, A]]:
        """Remove and return the callers that have waited longest, as many as fit."""
        taken = 0
        for waiter in self._queue:
            room -= self._size_of(waiter.questions)
            if room < 0:
                break
            taken += 1
        batch = self._queue[:taken]
        self._queue = self._queue[taken:]
        return _still_waiting(batch)

    def _give_lead(self) -> None:
        self._free -= 1
        self._is_leader_waiting = True

    def _take_lead_back(self) -> None:
        self._free += 1
        self._pass_lead_on()

    def _pass_lead_on(self) -> None:
        while self._queue and self._free and not self._is_leader_waiting:
            waiter = self._queue.pop(0)
            # A waiter that was cancelled stays in the queue until its task runs.
            if not waiter.outcome.done():
                waiter.outcome.set_result(_LEAD)
                self._give_lead()

    def _leave(self, waiter: _BatchWaiter[Q, A]) -> None:
        """Remove a cancelled caller from the queue."""
        if waiter in self._queue:
            self._queue.remove(waiter)
        outcome = waiter.outcome
        if outcome.done() and not outcome.cancelled() and outcome.result() is _LEAD:
            # The caller got the lead just before it was cancelled. Unless that is passed on, the queue would stall.
            self._is_leader_waiting = False
            self._take_lead_back()


class KeyedStatementBatcher[K, Q, A]:
    """Keeps a ``StatementBatcher`` for each key that has callers."""

    def __init__(
        self,
        ask: Callable[[K, Sequence[Q]], Awaitable[Sequence[A] | None]],
        *,
        at_once: int,
        max_size: int,
        size_of: Callable[[Sequence[Q]], int] = len,
    ) -> None:
        self._ask = ask
        self._at_once = at_once
        self._max_size = max_size
        self._size_of = size_of
        self._batchers: dict[tuple[K, bool], StatementBatcher[Q, A]] = {}

    async def ask(self, key: K, questions: Sequence[Q]) -> Sequence[A] | None:
        """Return the answers as ``StatementBatcher.ask`` does, in a batch with other callers of the same key.

        Calls that are answered without the writer get batches of their own, since other batches may be waiting for it.
        """
        place = key, is_writer_lost()
        batcher = self._batchers.get(place)
        if batcher is None:
            batcher = StatementBatcher(
                partial(self._ask, key), at_once=self._at_once, max_size=self._max_size, size_of=self._size_of
            )
            self._batchers[place] = batcher
        try:
            return await batcher.ask(questions)
        finally:
            # Another caller of the same batch may have removed this batcher already, and a new one may be in its place.
            if batcher.is_idle and self._batchers.get(place) is batcher:
                del self._batchers[place]


def _still_waiting[Q, A](waiters: Sequence[_BatchWaiter[Q, A]]) -> list[_BatchWaiter[Q, A]]:
    return [waiter for waiter in waiters if not waiter.outcome.done()]
