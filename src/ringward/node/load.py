"""Reports the load of a node: its health, its work in the last minute and since its start, and its tenants."""

from __future__ import annotations

import asyncio
import heapq
import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from ringward.api.health import Health
from ringward.api.observation.loop_meter import LoopMeter
from ringward.api.rpc.lease import lease_to_proto
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.model.caller import TenantScope
from ringward.model.errors import AuthzError
from ringward.node.activity import ActivityLog, CounterReading, PeerTraffic, memory_s, read_counters
from ringward.node.busiest_tenants import busiest_in
from ringward.node.check_stack import CheckStack
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.histogram import SECONDS
from ringward.text.memory_limit import usable_memory_bytes

_MAX_TENANTS = 100
_MAX_TYPES = 50
_TENANTS_PER_SLICE = 500  # some 2 ms
_LEASE_READ_S = 1.0  # half of the time for which another node waits for the report
_MAX_LEASE_AGE_S = 2.0  # an older reading is reported as unknown


def partial_tenants(indexes: Indexes) -> dict[str, LoadedTenant]:
    """Return the tenants that lack an entity type and are not being loaded, by id."""
    return {name: loaded for name, loaded in indexes.loaded if _is_partial(indexes, name, loaded)}


def _is_partial(indexes: Indexes, name: str, loaded: LoadedTenant) -> bool:
    return bool(loaded.missing and not indexes.is_loading(name))


def _partial_to_proto(name: str, loaded: LoadedTenant) -> pb.PartialTenant:
    types = loaded.report()
    message = pb.PartialTenant(tenant_id=name, type_count=len(types), missing_bytes=loaded.missing_bytes)
    for each in heapq.nsmallest(_MAX_TYPES, types, key=lambda each: (each.state == "held", -each.size_bytes)):
        message.types.add(name=each.name, state=each.state, rows=each.rows, size_bytes=each.size_bytes)
    return message


class LoadReporter:
    """Reports the load of a node.

    Args:
        calls: None if calls are not measured.
        traffic: Returns the counts of calls to and from peers.
        meter: Samples the node's event loop, if it serves calls.
        unacknowledged_commits: Returns how many commits hang now.
        own_findings: Returns new messages of the findings that hold now; see ``faults/``.
    """

    def __init__(
        self,
        checks: CheckStack,
        health: Health,
        calls: CallMetrics | None,
        traffic: Callable[[], PeerTraffic] = PeerTraffic,
        *,
        meter: LoopMeter | None = None,
        unacknowledged_commits: Callable[[], int] = lambda: 0,
        own_findings: Callable[[], Sequence[pb.ClusterFinding]] = tuple,
    ) -> None:
        loop_meter = meter or LoopMeter()
        self._own_findings = own_findings
        self._unacknowledged_commits = unacknowledged_commits
        self._checks = checks
        self._health = health
        self._calls = calls
        self._read: Callable[[], CounterReading] = lambda: read_counters(
            calls, checks.cache.counts, traffic=traffic(), lease=checks.heads.lease, meter=loop_meter
        )
        self._started_s = time.monotonic()
        self._memory_limit_bytes = usable_memory_bytes()
        self.activity = ActivityLog(self._read, calls.tenants if calls else None)

    async def report(self, tenants: Sequence[str], search: str = "") -> pb.NodeLoad:
        """Return the node's current load.

        Args:
            tenants: Ids and prefixes of the tenants that the caller may see.
            search: Report only tenants whose id contains this text.
        """
        scope = TenantScope(tenants)
        search = search.lower()
        indexes = self._checks.indexes

        def is_wanted(tenant: str) -> bool:
            return tenant in scope and search in tenant.lower()

        await self._read_head()
        held, partial = await self._tenants(is_wanted)
        steps = self.activity.tenant_steps()
        listed = heapq.nlargest(_MAX_TENANTS, partial.items(), key=lambda each: each[1].missing_bytes)
        load = pb.NodeLoad(
            tenant_count=len(held),
            partial_tenants=[_partial_to_proto(name, loaded) for name, loaded in listed],
            partial_tenant_count=len(partial),
            unfit_preload_count=sum(map(is_wanted, self._checks.preloader.unfit)),
            index_needed_bytes=indexes.needed_bytes,
            index_limit_bytes=indexes.budget.max_bytes,
            index_bytes=indexes.size_bytes,
            busiest_tenants=busiest_in(steps, is_wanted=is_wanted, now_s=time.monotonic()) if steps else None,
        )
        load.MergeFrom(self.summary(with_causes=scope.is_all))
        for _, name, loaded in heapq.nlargest(_MAX_TENANTS, held, key=lambda each: each[0]):
            is_loading = indexes.is_loading(name)
            load.tenants.add(
                tenant_id=name, relationships=loaded.relationships, size_bytes=loaded.size_bytes, loading=is_loading
            )
        return load

    def summary(self, *, with_causes: bool) -> pb.NodeLoad:
        """Return the part of the report that the verdict needs, without I/O or work for each tenant.

        Args:
            with_causes: Whether to quote errors, which can name any tenant, and the node's files and keys.
        """
        now = self._read()
        findings = self._own_findings()
        if not with_causes:
            for finding in findings:
                finding.cause = ""
        return pb.NodeLoad(
            health=self._health.describe(self._health.last_seen),
            uptime_s=now.at_s - self._started_s,
            bounds_s=SECONDS if now.calls else (),
            calls=now.calls,
            cache_lookups=now.cache_lookups,
            cache_hits=now.cache_hits,
            memory_limit_bytes=self._memory_limit_bytes,
            intervals=self.activity.intervals(now),
            latest_calls=self._latest_calls(now.at_s, with_causes=with_causes),
            warning=self._health.warning,
            unacknowledged_commits=self._unacknowledged_commits(),
            lease=self._lease(),
            max_outage_staleness_s=self._checks.staleness.outage_s,
            own_findings=pb.OwnFindings(findings=findings),
        )

    async def _read_head(self) -> None:
        """Read the head, since the read lease that an idle node knows may be hours old."""
        heads = self._checks.heads
        if not heads.outage.is_lost:
            # A node must also report while its database fails.
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(_LEASE_READ_S):
                    await heads.read([])

    def _lease(self) -> pb.NodeLease:
        heads = self._checks.heads
        if heads.age_within(_MAX_LEASE_AGE_S) is None:
            return pb.NodeLease()
        return pb.NodeLease(stored=lease_to_proto(heads.lease.stored), needed_ms=heads.lease.needed_ms)

    async def _tenants(
        self, is_wanted: Callable[[str], bool]
    ) -> tuple[list[tuple[int, str, LoadedTenant]], dict[str, LoadedTenant]]:
        """Return the wanted tenants that are complete or loading, each after its size and id, and the partial ones."""
        indexes = self._checks.indexes
        held = []
        partial = {}
        for number, (name, loaded) in enumerate(indexes.loaded, 1):
            if is_wanted(name):
                if _is_partial(indexes, name, loaded):
                    partial[name] = loaded
                else:
                    held.append((loaded.size_bytes, name, loaded))
            if number % _TENANTS_PER_SLICE == 0:
                # Not give_way(): an overloaded node must still report promptly.
                await asyncio.sleep(0)
        return held, partial

    def _latest_calls(self, now_s: float, *, with_causes: bool) -> list[pb.LatestCall]:
        latest = self._calls.outcomes.latest if self._calls else {}
        return [
            pb.LatestCall(kind=kind, outcome=outcome, age_s=now_s - at_s, cause=cause if with_causes else "")
            for (kind, outcome), (at_s, cause) in latest.items()
            if now_s - at_s <= memory_s()
        ]
