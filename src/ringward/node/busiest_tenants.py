"""Picks the busiest tenants from the counts of a node's last minute, and sums them over nodes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence

from ringward.proto.ringward.v1.inspect_pb2 import BusiestTenants, TenantCalls
from ringward.telemetry.tenant_tally import TenantCounts, TenantStep, busiest_of

MAX_LISTED = 10
"""How many tenants are listed by each of calls, errors and time."""

MAX_REPORTED = 50
"""How many a node reports for the sum. A tenant that leads the cluster need not be among the first ten of any node."""


def busiest_in(steps: Sequence[TenantStep], *, is_wanted: Callable[[str], bool], now_s: float) -> BusiestTenants:
    """Return the busiest of the wanted tenants in consecutive steps, of which the last one lasts until now."""
    totals = defaultdict[str, TenantCounts](TenantCounts)
    for step in steps:
        for tenant, counts in step.tenants.items():
            if is_wanted(tenant):
                totals[tenant].add(counts.calls, counts.errors, counts.time_s)
    return BusiestTenants(
        tenants=_messages_of(busiest_of(totals, MAX_REPORTED)),
        partial=any(step.is_partial for step in steps),
        length_s=now_s - steps[0].began_s,
    )


def summed(lists: Sequence[BusiestTenants]) -> BusiestTenants:
    """Return the busiest tenants of several nodes together."""
    return BusiestTenants(
        tenants=_listed(tenant for each in lists for tenant in each.tenants),
        partial=any(each.partial for each in lists),
        length_s=max(each.length_s for each in lists),
    )


def keep_listed(reported: BusiestTenants) -> None:
    """Remove the tenants that a node has reported only for the sum."""
    listed = _listed(reported.tenants)
    del reported.tenants[:]
    reported.tenants.extend(listed)


def _listed(tenants: Iterable[TenantCalls]) -> list[TenantCalls]:
    totals = defaultdict[str, TenantCounts](TenantCounts)
    for each in tenants:
        totals[each.tenant_id].add(each.calls, each.errors, each.time_s)
    return _messages_of(busiest_of(totals, MAX_LISTED))


def _messages_of(tenants: dict[str, TenantCounts]) -> list[TenantCalls]:
    messages = [
        TenantCalls(tenant_id=tenant, calls=counts.calls, errors=counts.errors, time_s=counts.time_s)
        for tenant, counts in tenants.items()
    ]
    return sorted(messages, key=lambda each: (-each.time_s, -each.calls, each.tenant_id))
