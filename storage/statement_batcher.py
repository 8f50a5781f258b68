"""Combines the questions of many callers into one statement, which costs little more for fifty than for one.

A caller waits for others only until the event loop has run all tasks that are ready. If few statements are running, it
asks then. If not, it waits, and the next statement takes all who wait. So the busier the store, the larger its
statements; an idle store serves each caller alone.

There is no background task: one of the waiting callers becomes the leader, asks for all, and then passes the lead on. A
leader that is cancelled puts the others back first. The lead is always held by a running caller, by a waiter that was
given it and has not run yet, or is free.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Generic, TypeVar

from ringward.model.current_call import is_writer_lost, waiting_for
from ringward.model.errors import AuthzError

K = TypeVar("K")
Q = TypeVar("Q")
A = TypeVar("A")

Ask = Callable[[Sequence[Q]], Awaitable[Sequence[A] | None]]
"""Answers aligned with the questions; None if they are too much to be answered together."""


class _BatchWaiter(Generic[Q, A]):
    """The questions of one caller. outcome: the answers, or the lead, which means: ask for all who wait."""

    __slots__ = ("outcome", "questions")

    def __init__(self, questions: Sequence[Q]) -> None:
        self.questions = questions
        self.outcome: asyncio.Future[Sequence[A] | _BatchLeader | None] = asyncio.get_running_loop().create_future()


class _BatchLeader:
    """What a waiter gets instead of answers: the lead."""


_LEAD = _BatchLeader()


class StatementBatcher(Generic[Q, A]):
    """Combines questions that one statement can answer: reads of one tenant at one snapshot, or heads.

    at_once: how many statements may run at the same time; more use more of the database's cores and combine less. most:
    the size of one statement, unless a single caller has more. size_of: by default the number of questions.
    """

    def __init__(self, ask: Ask[Q, A], *, at_once: int, most: int, size_of: Callable[[Sequence[Q]], int] = len) -> None:
        self._ask = ask
        self._size_of = size_of
        self._free = at_once
        self._is_leader_waiting = False  # for the other ready tasks to run
        self._at_once = at_once
        self._most = most
        self._gathered: list[_BatchWaiter[Q, A]] = []

    @property
    def is_idle(self) -> bool:
        """Whether no statement runs and no caller waits."""
        return self._free == self._at_once and not self._gathered

    @property
    def waiting(self) -> int:
        """How many callers wait for the next statement."""
        return len(self._gathered)

    async def ask(self, questions: Sequence[Q]) -> Sequence[A] | None:
        """Return the answers; None if they are too many for one statement, with those of the callers combined with this
        one.

        Raises what the statement raises, to all callers combined in it.
        """
        if self._free and not self._is_leader_waiting:
            self._give_lead()
            return await self._lead(questions)
        waiter: _BatchWaiter[Q, A] = _BatchWaiter(questions)
        self._gathered.append(waiter)
        try:
            with waiting_for("store"):
                outcome = await waiter.outcome
        except asyncio.CancelledError:
            self._leave(waiter)
            raise
        return await self._lead(questions) if isinstance(outcome, _BatchLeader) else outcome

    async def _lead(self, questions: Sequence[Q]) -> Sequence[A] | None:
        company = await self._company_of(questions)
        try:
            answers = await self._ask([*questions, *(one for waiter in company for one in waiter.questions)])
        except AuthzError as error:
            for waiter in _still_waiting(company):
                waiter.outcome.set_exception(error)
            raise
        except BaseException:
            self._gathered[:0] = _still_waiting(company)
            raise
        finally:
            self._take_lead_back()
        start = len(questions)
        for waiter in company:
            end = start + len(waiter.questions)
            if not waiter.outcome.done():
                waiter.outcome.set_result(answers and answers[start:end])
            start = end
        return answers and answers[: len(questions)]

    async def _company_of(self, questions: Sequence[Q]) -> list[_BatchWaiter[Q, A]]:
        """Return the callers to ask for as well: those waiting, and those that come before all ready tasks have run."""
        try:
            await asyncio.sleep(0)
        except BaseException:
            self._is_leader_waiting = False
            self._take_lead_back()
            raise
        self._is_leader_waiting = False
        company = self._take(self._most - self._size_of(questions))
        self._pass_lead_on()  # to those that did not fit
        return company

    def _take(self, most: int) -> list[_BatchWaiter[Q, A]]:
        """Remove and return those who have waited longest, as many as fit."""
        taken = 0
        for waiter in self._gathered:
            most -= self._size_of(waiter.questions)
            if most < 0:
                break
            taken += 1
        company = self._gathered[:taken]
        self._gathered = self._gathered[taken:]
        return _still_waiting(company)

    def _give_lead(self) -> None:
        self._free -= 1
        self._is_leader_waiting = True

    def _take_lead_back(self) -> None:
        self._free += 1
        self._pass_lead_on()

    def _pass_lead_on(self) -> None:
        while self._gathered and self._free and not self._is_leader_waiting:
            waiter = self._gathered.pop(0)
            if not waiter.outcome.done():  # cancelled, but has not run yet
                waiter.outcome.set_result(_LEAD)
                self._give_lead()

    def _leave(self, waiter: _BatchWaiter[Q, A]) -> None:
        if waiter in self._gathered:
            self._gathered.remove(waiter)
        outcome = waiter.outcome
        if outcome.done() and not outcome.cancelled() and outcome.exception() is None and outcome.result() is _LEAD:
            self._is_leader_waiting = False  # it got the lead just when it was cancelled
            self._take_lead_back()


class KeyedStatementBatcher(Generic[K, Q, A]):
    """Joint questions for each of the keys that anybody asks for now, as ``StatementBatcher`` has them."""

    def __init__(
        self,
        ask: Callable[[K, Sequence[Q]], Awaitable[Sequence[A] | None]],
        *,
        at_once: int,
        most: int,
        size_of: Callable[[Sequence[Q]], int] = len,
    ) -> None:
        self._ask = ask
        self._bounds = {"at_once": at_once, "most": most}
        self._size_of = size_of
        self._joint: dict[tuple[K, bool], StatementBatcher[Q, A]] = {}

    async def ask(self, key: K, questions: Sequence[Q]) -> Sequence[A] | None:
        """As ``StatementBatcher.ask``, together with others of the same key.

        Calls that are answered without the writer go apart: others may be waiting for it.
        """
        place = key, is_writer_lost()
        joint = self._joint.get(place)
        if joint is None:
            joint = StatementBatcher(partial(self._ask, key), **self._bounds, size_of=self._size_of)
            self._joint[place] = joint
        try:
            return await joint.ask(questions)
        finally:
            if joint.is_idle and self._joint.get(place) is joint:
                del self._joint[place]


def _still_waiting(waiters: Sequence[_BatchWaiter[Q, A]]) -> list[_BatchWaiter[Q, A]]:
    return [waiter for waiter in waiters if not waiter.outcome.done()]
