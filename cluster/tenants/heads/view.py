"""Defines a view: a tenant at the snapshot of one request, with what memory needs to show that snapshot."""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from ringward.cluster.tenants.heads.schedule_window import DueChanges
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.model.errors import ErrorCode, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.lease import CLOCK_MARGIN


class Uncertainty(NamedTuple):
    """Says that the time of a snapshot may not have come yet (``schedule_window.py``).

    Attributes:
        certain_through: The last second that has certainly come.
        max_wait_s: How long the call may wait for a later one, if its deadline allows that.
    """

    certain_through: int
    max_wait_s: float


class ClockUncertain(Unavailable):
    """An answer depends on a start or an end that may not be due yet, and the call cannot wait for it."""


class TenantView:
    """A tenant at one snapshot.

    Attributes:
        tenant: None if no head confirms the snapshot, so that only the store can answer.
        step: The step of the tenant's invalidation log whose data the snapshot shows. None if the snapshot shows older
            data than the head, or has a time that only the store can show.
        due: The starts and ends to apply to the stored rows. None if the snapshot has no time, or memory lacks them.
        owns_keys: Whether what was read through the view may hold entity keys that no index shares.
        has_read: Whether an evaluation has waited for facts, which makes its decisions costly.
    """

    __slots__ = ("due", "has_read", "owns_keys", "snapshot", "step", "tenant", "uncertainty")

    def __init__(self, tenant: TenantHead | None, snapshot: Snapshot, uncertainty: Uncertainty | None) -> None:
        self.tenant = tenant
        self.snapshot = snapshot
        self.uncertainty = uncertainty
        self.owns_keys = False
        self.has_read = False
        self.step = tenant.log.step if tenant and snapshot.covers(tenant.changed_at) else None
        self.due: DueChanges | None = None
        if snapshot.time:
            if tenant and tenant.schedule:
                certain_through = uncertainty.certain_through if uncertainty else snapshot.time
                self.due = tenant.schedule.due_at(snapshot, certain_through)
            if self.due is None:
                self.step = None


def clock_wait_s(
    uncertainty: Uncertainty, reading: HeadReading, *, second: int, now: float, left_s: float | None
) -> float:
    """Return how long a call must wait before it may read a start or an end of some second.

    Raises ClockUncertain if that takes too long.

    Args:
        left_s: The time until the call's deadline, if it has one.
    """
    wait_s = max(0.0, second - reading.earliest_time(now)) * CLOCK_MARGIN
    if wait_s > min(uncertainty.max_wait_s, inf if left_s is None else left_s):
        raise ClockUncertain(
            "the answer depends on a relationship that starts or ends about now, and the time of the database is"
            f" uncertain; try again in {wait_s:.1f} s",
            ErrorCode.EXECUTION,
        )
    return wait_s
