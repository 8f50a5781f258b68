"""Evaluates equal concurrent requests only once (single flight)."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable

from ringward.model.errors import AuthzError


class SingleFlight[K: Hashable, V]:
    """Tracks the evaluations in progress by key, so that callers with equal keys share one.

    No task is started: the first caller evaluates, and the others wait for it. If the first caller is cancelled, one of
    the waiters evaluates instead. Waiters get copies of an AuthzError, and nothing is kept after the flight. Use it
    from one event loop.

    Attributes:
        evaluations: The number of evaluations.
        joined: The number of callers that found an evaluation in progress.
    """

    def __init__(self) -> None:
        self.evaluations = self.joined = 0
        self._flights: dict[K, asyncio.Future[V | AuthzError | None]] = {}

    async def join(self, key: K, evaluate: Callable[[], Awaitable[V]]) -> V:
        """Return the result of the evaluation in progress for a key, or else run ``evaluate``.

        Raises what the evaluation raises.
        """
        if key in self._flights:
            self.joined += 1
        while (flight := self._flights.get(key)) is not None:
            # Without the shield, cancelling one waiter would cancel the future that all of them share.
            found = await asyncio.shield(flight)
            if isinstance(found, AuthzError):
                raise found.copy()
            if found is not None:
                return found
        return await self._run_flight(key, evaluate)

    async def _run_flight(self, key: K, evaluate: Callable[[], Awaitable[V]]) -> V:
        self.evaluations += 1
        flight = self._flights[key] = asyncio.get_running_loop().create_future()
        try:
            found = await evaluate()
        except AuthzError as error:
            flight.set_result(error.copy())
            raise
        except BaseException:
            # A cancellation or a bug concerns only this caller. None makes the waiters try again.
            flight.set_result(None)
            raise
        finally:
            del self._flights[key]
        flight.set_result(found)
        return found

    def __contains__(self, key: object) -> bool:
        return key in self._flights

    def __len__(self) -> int:
        return len(self._flights)
