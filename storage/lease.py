"""Defines the read lease as a store keeps it, and changes it safely (docs/adr/0036).

With a lease of 50 ms, every write is acknowledged no sooner than 50 ms after its commit. So a head that was read under
50 ms ago shows every acknowledged write. The store has two values, since writers must keep waiting until the leases
that were granted before a change have run out:

                     lease    wait
    before            400      400
    begin_change       50      400    heads that were read before this still have 400 ms
    finish_change      50       50    once those have run out

A higher value needs only the first step. Nodes hold it back until all writers know of it
(``cluster/tenants/heads/lease.py``).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple, Protocol

from ringward.model.errors import Conflict, ErrorCode, InvalidRequest

MAX_LEASE_MS = 1000
"""The longest lease. A node that cannot read the stored wait assumes this one, so no later release may raise it."""

CLOCK_MARGIN = 1.1
"""How much faster one node's clock may run than another's. By default, chrony slews a clock by up to a twelfth."""


class ReadLease(NamedTuple):
    """The stored read lease.

    Attributes:
        lease_ms: How long a head is exact, from the start of its read.
        wait_ms: How long an acknowledgement waits; at least ``lease_ms``. Unless it is 0, the database refuses the
            writes of releases that do not wait.
        changes: How many changes have begun.
    """

    lease_ms: int = 0
    wait_ms: int = 0
    changes: int = 0


NO_LEASE = ReadLease()


class LeaseChange(NamedTuple):
    """What ``begin_change`` has stored, and on which timeline."""

    stored: ReadLease
    timeline: str


class LeaseStore(Protocol):
    """Keeps the read lease. Use ``change_lease`` to change it."""

    async def read(self) -> ReadLease:
        """Return the lease from the writer."""

    async def begin_change(self, lease_ms: int) -> LeaseChange:
        """Set the lease, raise the wait to at least that, and count the change, in one transaction.

        If the wait is not 0, no write of an earlier release commits after that transaction.
        """

    async def finish_change(self, change: LeaseChange) -> bool:
        """Lower the wait to the lease and return True, unless another change or another timeline has begun."""


async def change_lease(store: LeaseStore, lease_ms: int, *, clock: Callable[[], float] = time.monotonic) -> ReadLease:
    """Change the lease, and return what is stored then.

    If it is interrupted, writes only wait longer than they must, and calling it again finishes it. Raises
    InvalidRequest, Conflict if it was overtaken, and the errors of the store.
    """
    if not 0 <= lease_ms <= MAX_LEASE_MS:
        message = f"the read lease must be from 0 to {MAX_LEASE_MS} ms, got {lease_ms} ms"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    change = await store.begin_change(lease_ms)
    if change.stored.wait_ms > lease_ms:
        await outlast(change.stored.wait_ms / 1000, since=clock(), clock=clock)
        if not await store.finish_change(change):
            raise Conflict("the read lease was changed again meanwhile, or the database failed over; set it again")
    return change.stored._replace(wait_ms=lease_ms)


async def outlast(duration_s: float, *, since: float, clock: Callable[[], float]) -> None:
    """Sleep until a duration has passed on the clock of every node."""
    until = since + duration_s * CLOCK_MARGIN
    # A timer can fire early, since uvloop rounds to milliseconds.
    while (left_s := until - clock()) > 0:  # noqa: ASYNC110 - no event to wait for
        await asyncio.sleep(max(left_s, 0.001))
