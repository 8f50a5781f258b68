"""Decides how long a head stays exact, and how long an acknowledgement waits, from the lease that head reads return.

A node takes the wait from any head read of the last ``NOTICE_S``, so that a write needs no statement for it. In return,
a node uses a higher lease only once it has seen it stored for that long:

    0 s    node W reads a wait of 0; just afterwards, lease and wait are set to 50 ms
    1 s    node R reads the new lease, and does not use it
    2 s    W's reading is too old, so it reads the new wait before it acknowledges anything
    3 s    R's heads are leased from now on

A new timeline counts as a raise from 0, since a failover or a restore may have brought an earlier lease back.
"""

from __future__ import annotations

import asyncio
from collections import deque
from math import ceil, inf

from ringward.storage.lease import CLOCK_MARGIN, MAX_LEASE_MS, NO_LEASE, ReadLease

NOTICE_S = 2.0
"""How long a reading of the wait is valid. All nodes rely on the same value, so no later release may change it."""

RENEWALS_PER_LEASE = 3
"""A head must outlast the renewal that finds a change of its tenant, and the next one, which brings that change."""

_READS_PER_SUGGESTED_LEASE = 5  # leaves room for slow reads
_TIMED_READS = 64


class LeaseTracker:
    """What a node knows about the read lease.

    Attributes:
        stored: The lease at the last head read.
        usable_s: How long the head of that read is exact; 0 without a lease.
        calls: The checks and lookups since the node started, while it had a usable lease.
        waited: How many of those waited for a head read all the same.
        has_calls: Set by each of those calls, so that the follower renews the head.
    """

    def __init__(self) -> None:
        self.stored = NO_LEASE
        self.usable_s = 0.0
        self.calls = 0
        self.waited = 0
        self.has_calls = asyncio.Event()
        self._read_at = -inf
        self._usable_from = inf  # reads that begin from then on get the whole stored lease
        self._durations_s: deque[float] = deque(maxlen=_TIMED_READS)

    @property
    def round_trip_s(self) -> float:
        """How long a head read takes: the lower quartile of recent ones, which load affects less than distance does."""
        durations_s = sorted(self._durations_s)
        return durations_s[len(durations_s) // 4] if durations_s else 0.0

    @property
    def needed_ms(self) -> int:
        """A lease that would do for this distance, which may exceed the limit; 0 unless the lease is too short."""
        round_trip_ms = 1000 * self.round_trip_s
        shortest_ms = RENEWALS_PER_LEASE * round_trip_ms
        if not 0 < self.stored.lease_ms < shortest_ms:
            return 0
        suggested_ms = 10 * ceil(_READS_PER_SUGGESTED_LEASE * round_trip_ms / 10)
        # The suggestion has room to spare, so the longest lease may do even if the suggestion is longer.
        return min(suggested_ms, MAX_LEASE_MS) if shortest_ms <= MAX_LEASE_MS else suggested_ms

    def record_read(self, stored: ReadLease, *, began_at: float, ended_at: float, is_same_timeline: bool) -> None:
        """Take the lease that a head read has returned."""
        before = self.stored
        if not is_same_timeline or stored.changes != before.changes or stored.lease_ms != before.lease_ms:
            # Writers have waited for the lower of both leases all along, unless a change in between was missed.
            is_next_change = is_same_timeline and stored.changes == before.changes + 1
            self.usable_s = min(self.usable_s, stored.lease_ms / 1000) if is_next_change else 0.0
            self._usable_from = ended_at + NOTICE_S * CLOCK_MARGIN
        elif began_at >= self._usable_from:
            self.usable_s = stored.lease_ms / 1000
        self.stored = stored
        self._read_at = began_at
        self._durations_s.append(ended_at - began_at)

    def record_call(self, *, has_waited: bool) -> None:
        """Count a check or a lookup that arrived while the lease was usable."""
        self.calls += 1
        self.waited += has_waited
        self.has_calls.set()

    def wait_s(self, committed_by: float) -> float | None:
        """Return the wait for what was committed up to a time; None if the last head read is too old to tell."""
        return self.stored.wait_ms / 1000 if self._read_at >= committed_by - NOTICE_S else None
