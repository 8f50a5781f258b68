"""Concurrent equal calls share one execution, and cancelling one does not affect the others."""

from __future__ import annotations

import asyncio

import pytest

from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.model.errors import AuthzError, Unavailable


class Looking:
    """Something to look into; it takes until ``found`` or ``failed`` is called."""

    def __init__(self) -> None:
        self.times = 0
        self._outcome: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    async def look(self) -> str:
        self.times += 1
        return await asyncio.shield(self._outcome)

    def found(self, answer: str) -> None:
        self._outcome.set_result(answer)

    def failed(self, error: BaseException) -> None:
        self._outcome.set_exception(error)


async def under_way(count: int, flights: SingleFlight[str, str], looking: Looking) -> list[asyncio.Task[str]]:
    tasks = [asyncio.create_task(flights.join("key", looking.look)) for _ in range(count)]
    await asyncio.sleep(0)
    return tasks


async def test_concurrent_callers_share_one_execution() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(5, flights, looking)
    assert len(flights) == 1
    looking.found("yes")
    assert await asyncio.gather(*tasks) == ["yes"] * 5
    assert (looking.times, len(flights)) == (1, 0)


async def test_different_keys_run_separately() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    looking.found("yes")
    assert await flights.join("one", looking.look) == "yes"
    assert await flights.join("two", looking.look) == "yes"
    assert looking.times == 2


async def test_a_failure_reaches_all_callers_and_is_not_cached() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(3, flights, looking)
    looking.failed(Unavailable("no"))
    outcomes = await asyncio.gather(*tasks, return_exceptions=True)
    assert all(isinstance(outcome, AuthzError) for outcome in outcomes)
    again = Looking()
    again.found("yes")
    assert await flights.join("key", again.look) == "yes"


async def test_each_caller_reruns_after_an_unexpected_exception() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(3, flights, looking)
    looking.failed(ZeroDivisionError())
    outcomes = await asyncio.gather(*tasks, return_exceptions=True)
    assert all(isinstance(outcome, ZeroDivisionError) for outcome in outcomes)
    assert looking.times == 3


@pytest.mark.parametrize("leaving", [0, 1, 2])
async def test_cancelling_one_caller_does_not_affect_the_others(leaving: int) -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(3, flights, looking)
    tasks[leaving].cancel()
    for _ in range(5):
        await asyncio.sleep(0)
    looking.found("yes")
    outcomes = await asyncio.gather(*tasks, return_exceptions=True)
    assert isinstance(outcomes.pop(leaving), asyncio.CancelledError)
    assert outcomes == ["yes", "yes"]
    assert looking.times == (2 if leaving == 0 else 1)
    assert len(flights) == 0


async def test_cancelling_all_callers_leaves_no_flight() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(3, flights, looking)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert len(flights) == 0


async def test_leaders_and_waiters_are_counted() -> None:
    flights: SingleFlight[str, str] = SingleFlight()
    looking = Looking()
    tasks = await under_way(5, flights, looking)
    looking.found("yes")
    await asyncio.gather(*tasks)
    await flights.join("another", looking.look)
    assert (flights.evaluations, flights.joined) == (2, 4)
