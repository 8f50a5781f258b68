"""Counts the calls of each tenant in bounded memory, so that the busiest tenants can be found.

Counting starts afresh in each *step* of a few seconds. If a step meets more tenants than it may hold, it keeps the
leaders by calls, by errors and by time, and forgets the rest. A busy tenant is called again and again before the table
is full once more, so it is among the leaders. No count is ever too high.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field

MAX_TENANTS = 1_000
"""How many tenants a step holds."""

_KEPT_LEADERS = 150  # by each of the three measures, which frees over half of the table


@dataclass(slots=True)
class TenantCounts:
    """The calls of one tenant; see ``TenantCalls`` in inspect.proto."""

    calls: int = 0
    errors: int = 0
    time_s: float = 0.0

    def add(self, calls: int, errors: int, time_s: float) -> None:
        """Add to the three counts."""
        self.calls += calls
        self.errors += errors
        self.time_s += time_s


@dataclass(slots=True)
class TenantStep:
    """The counts of one step.

    Attributes:
        began_s: When it began, by ``time.monotonic``.
        is_partial: Whether tenants were forgotten.
    """

    began_s: float = field(default_factory=time.monotonic)
    tenants: dict[str, TenantCounts] = field(default_factory=dict)
    is_partial: bool = False


class TenantTally:
    """Holds the counts of the current step."""

    __slots__ = ("step",)

    def __init__(self) -> None:
        self.step = TenantStep()

    def counts_of(self, tenant: str) -> TenantCounts:
        """Return the counts of a tenant, which the caller must add to at once."""
        step = self.step
        counts = step.tenants.get(tenant)
        if counts is None:
            if len(step.tenants) >= MAX_TENANTS:
                step.tenants = busiest_of(step.tenants, _KEPT_LEADERS)
                step.is_partial = True
            counts = step.tenants[tenant] = TenantCounts()
        return counts

    def next_step(self) -> TenantStep:
        """Begin a new step, and return the one that has ended."""
        ended = self.step
        self.step = TenantStep()
        return ended


def busiest_of(tenants: Mapping[str, TenantCounts], limit: int) -> dict[str, TenantCounts]:
    """Return the first ``limit`` tenants by each of calls, errors and time."""
    by_calls = sorted(tenants, key=lambda tenant: -tenants[tenant].calls)
    by_time = sorted(tenants, key=lambda tenant: -tenants[tenant].time_s)
    with_errors = (tenant for tenant, counts in tenants.items() if counts.errors)
    by_errors = sorted(with_errors, key=lambda tenant: -tenants[tenant].errors)
    return {tenant: tenants[tenant] for ranking in (by_calls, by_errors, by_time) for tenant in ranking[:limit]}
