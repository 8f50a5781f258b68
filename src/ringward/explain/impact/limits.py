"""Bounds the comparisons of a node: how many run at once, for how long, and how many examples they give."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol
from weakref import WeakValueDictionary

from ringward.model.errors import InvalidRequest, LimitExceeded

_DEFAULT_TIME_LIMIT_MS = 120_000
_MAX_TIME_LIMIT_MS = 3_600_000
_DEFAULT_EXAMPLES = 5
_MAX_EXAMPLES = 1_000


class _LimitedRequest(Protocol):
    time_limit_ms: int
    examples: int


class ComparisonLimits(NamedTuple):
    """The limits that a request asks for.

    Attributes:
        examples: How many subjects to name for each change.
    """

    time_s: float
    examples: int

    @classmethod
    def of(cls, request: _LimitedRequest) -> ComparisonLimits:
        """Return a request's limits or their defaults; raise InvalidRequest for one that is too high."""
        for name, maximum in (("time_limit_ms", _MAX_TIME_LIMIT_MS), ("examples", _MAX_EXAMPLES)):
            if getattr(request, name) > maximum:
                raise InvalidRequest(f"{name}: expected at most {maximum}, got {getattr(request, name)}")
        return cls((request.time_limit_ms or _DEFAULT_TIME_LIMIT_MS) / 1000, request.examples or _DEFAULT_EXAMPLES)


class ComparisonSlots:
    """Limits how many comparisons run at a time, which bounds their memory. Others wait."""

    def __init__(self, *, per_node: int, per_tenant: int) -> None:
        self._per_tenant = per_tenant
        self._running = asyncio.Semaphore(per_node)
        self._tenants: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    async def run(self, tenant: str, work: Callable[[], Awaitable[None]], *, limit_s: float) -> str:
        """Run work until it ends or the time is up, and return the reason to give for what it has not finished.

        The time limit includes the wait for other comparisons. LimitExceeded from the work is such a reason too, and
        its other errors pass through.
        """
        of_tenant = self._tenants.setdefault(tenant, asyncio.Semaphore(self._per_tenant))
        waited = " after waiting for another comparison" if of_tenant.locked() or self._running.locked() else ""
        limit = asyncio.timeout(limit_s)
        try:
            async with limit, of_tenant, self._running:
                await work()
        except LimitExceeded as error:
            return str(error)
        except TimeoutError:
            if not limit.expired():
                raise
        finally:
            # The timeout refers to this task, which would keep the comparison in memory if it is cancelled here.
            del limit
        return f"the time limit of {limit_s:.4g} s was reached{waited}"
