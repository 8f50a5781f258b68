"""Keeps a minute of readings of a node's counters, and reports what happened between them.

Calls only increment counters, and a timer reads them. So the first report already has the last minute, and no reader
has to compare counts across a restart.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from ringward.api.observation.loop_meter import LoopMeter, LoopTimes
from ringward.cluster.invoker.cache import CacheCounts
from ringward.cluster.tenants.heads.lease import LeaseTracker
from ringward.node.memory import resident_bytes
from ringward.proto.ringward.v1.inspect_pb2 import CallOutcomes, LoadInterval
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.call_outcomes import REJECTIONS, CallKind, CallOutcome, kind_of
from ringward.telemetry.histogram import SECONDS
from ringward.telemetry.tenant_tally import TenantStep, TenantTally

STEP_S = 5.0
"""The time between two readings. All periods of reports and of the verdict are multiples of it."""

STEPS = 12
"""A report covers this many steps."""

RECENT_STEPS = 2
"""The verdict takes this many for the present."""

MEMORY_STEPS = 120
"""The latest failure is reported for this many."""

_REFUSALS = REJECTIONS | {"RESOURCE_EXHAUSTED"}


class PeerTraffic(NamedTuple):
    """Counts of the calls between a node and its peers; see ``LoadInterval``."""

    forwarded: int = 0
    unanswered: int = 0
    answered_for_peers: int = 0
    unanswered_rushed: int = 0


@dataclass(frozen=True, slots=True)
class CounterReading:
    """The counters of a node at one time; see ``LoadInterval``.

    Attributes:
        calls: The cumulative histogram of the durations of checks and lookups.
        failures: Their errors and refusals, by status.
        outcomes: All calls, by kind and outcome.
    """

    at_s: float
    calls: Sequence[int] = ()
    checks: int = 0
    failures: Mapping[str, int] = field(default_factory=dict)
    outcomes: Mapping[tuple[CallKind, CallOutcome], int] = field(default_factory=dict)
    slow_invalid_calls: int = 0
    rejected_writes: int = 0
    traffic: PeerTraffic = field(default_factory=PeerTraffic)
    cache_lookups: int = 0
    cache_hits: int = 0
    lease_calls: int = 0
    lease_waits: int = 0
    cpu_s: float = 0.0
    cpu_wait_s: float | None = None
    loop: LoopTimes = field(default_factory=LoopTimes)
    memory_bytes: int = 0


def memory_s() -> float:
    """Return for how long the latest failure is reported."""
    return MEMORY_STEPS * STEP_S


def read_counters(
    calls: CallMetrics | None, cache: CacheCounts, *, traffic: PeerTraffic, lease: LeaseTracker, meter: LoopMeter
) -> CounterReading:
    """Return a reading of the counters.

    Args:
        calls: None if calls are not measured.
    """
    buckets = list[int]()
    checks = 0
    failures = Counter[str]()
    if calls is not None:
        rpcs = [rpc for (_, name), rpc in calls.seen.items() if kind_of(name) == "check"]
        counts = [rpc.durations_s.up_to for rpc in rpcs]
        buckets = [sum(each[bucket] for each in counts) for bucket in range(len(SECONDS) + 1)]
        # The last bucket counts all calls. A bulk call counts as its items instead.
        checks = buckets[-1] + calls.bulks.items - calls.bulks.calls
        failures = sum((Counter(rpc.codes) for rpc in rpcs), calls.bulks.failures.copy())
        del failures["OK"]
    return CounterReading(
        at_s=time.monotonic(),
        calls=buckets,
        checks=checks,
        failures=failures,
        outcomes=calls.count_outcomes() if calls else {},
        slow_invalid_calls=calls.outcomes.slow_invalid_checks if calls else 0,
        rejected_writes=_rejected_writes(calls) if calls else 0,
        traffic=traffic,
        cache_lookups=cache.asked,
        cache_hits=cache.given,
        lease_calls=lease.calls,
        lease_waits=lease.waited,
        cpu_s=time.process_time(),
        cpu_wait_s=meter.cpu_wait_s(),
        loop=meter.totals(),
        memory_bytes=resident_bytes(),
    )


class ActivityLog:
    """The readings of the last minute, taken while ``run`` is running.

    Args:
        tenants: None if calls are not measured.
    """

    def __init__(self, read: Callable[[], CounterReading], tenants: TenantTally | None = None) -> None:
        self._read = read
        self._tenants = tenants
        self._readings: deque[CounterReading] = deque(maxlen=STEPS + 1)
        self._tenant_steps: deque[TenantStep] = deque(maxlen=STEPS - 1)

    async def run(self) -> None:
        """Take a reading every ``STEP_S`` until cancelled."""
        while True:
            self._readings.append(self._read())
            await asyncio.sleep(STEP_S)
            if self._tenants is not None:
                self._tenant_steps.append(self._tenants.next_step())

    def tenant_steps(self) -> Sequence[TenantStep]:
        """Return the tenants' calls of the last minute, oldest first; empty if calls are not measured."""
        return () if self._tenants is None else (*self._tenant_steps, self._tenants.step)

    def intervals(self, now: CounterReading) -> Sequence[LoadInterval]:
        """Return the intervals of the last minute up to a new reading, oldest first."""
        readings = [reading for reading in self._readings if reading.at_s < now.at_s]
        if len(readings) > 1 and now.at_s - readings[-1].at_s < STEP_S / 2:
            readings.pop()  # the rates of a very short interval are noise
        return [_between(*pair) for pair in pairwise([*readings[-STEPS:], now])]


def _rejected_writes(calls: CallMetrics) -> int:
    writes = (rpc.codes for (_, name), rpc in calls.seen.items() if kind_of(name) == "write")
    return sum(codes.get(status, 0) for codes in writes for status in REJECTIONS)


def _between(before: CounterReading, after: CounterReading) -> LoadInterval:
    failures = Counter(after.failures) - Counter(before.failures)
    outcomes: dict[str, dict[str, int]] = {}
    for (kind, outcome), count in after.outcomes.items():
        outcomes.setdefault(kind, {})[outcome] = count - before.outcomes[kind, outcome]
    return LoadInterval(
        length_s=after.at_s - before.at_s,
        calls=[new - old for old, new in zip(before.calls, after.calls, strict=True)],
        checks=max(0, after.checks - before.checks),  # a bulk call without items counts as none
        errors={status: count for status, count in failures.items() if status not in _REFUSALS},
        refusals={status: count for status, count in failures.items() if status in _REFUSALS},
        outcomes={kind: CallOutcomes(**counts) for kind, counts in outcomes.items()},
        slow_invalid_calls=after.slow_invalid_calls - before.slow_invalid_calls,
        rejected_writes=after.rejected_writes - before.rejected_writes,
        forwarded=after.traffic.forwarded - before.traffic.forwarded,
        unanswered=after.traffic.unanswered - before.traffic.unanswered,
        unanswered_rushed=after.traffic.unanswered_rushed - before.traffic.unanswered_rushed,
        answered_for_peers=after.traffic.answered_for_peers - before.traffic.answered_for_peers,
        cache_lookups=after.cache_lookups - before.cache_lookups,
        cache_hits=after.cache_hits - before.cache_hits,
        lease_calls=after.lease_calls - before.lease_calls,
        lease_waits=after.lease_waits - before.lease_waits,
        cpu_s=after.cpu_s - before.cpu_s,
        cpu_wait_s=None
        if after.cpu_wait_s is None or before.cpu_wait_s is None
        else after.cpu_wait_s - before.cpu_wait_s,
        saturated_s=after.loop.saturated_s - before.loop.saturated_s,
        database_wait_s=after.loop.database_s - before.loop.database_s,
        memory_bytes=after.memory_bytes,
    )
