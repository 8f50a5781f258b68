"""Reports the load of a node: its health, the durations of its calls, its cache hits, and its tenants in memory."""

from __future__ import annotations

import heapq
import time
from collections.abc import Sequence

from ringward.api.health import Health
from ringward.model.caller import TenantScope
from ringward.node.check_stack import CheckStack
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.histogram import SECONDS

_MAX_TENANTS = 100
_CHECKS_AND_LOOKUPS = ("base.v1.Permission/", "ringward.v1.Checks/", "ringward.v1.Lookup/", "access/v1/")


class LoadReporter:
    """calls: None if they are not measured."""

    def __init__(self, checks: CheckStack, health: Health, calls: CallMetrics | None) -> None:
        self._checks = checks
        self._health = health
        self._calls = calls
        self._started_s = time.monotonic()

    def report(self, tenants: Sequence[str]) -> pb.NodeLoad:
        """The load now. tenants: ids and prefixes of those that may be named."""
        scope, cache = TenantScope(tenants), self._checks.cache.counts
        held = [(name, loaded) for name, loaded in self._checks.indexes.loaded if name in scope]
        load = pb.NodeLoad(
            health=self._health.describe(self._health.last_seen),
            uptime_s=time.monotonic() - self._started_s,
            cache_lookups=cache.asked,
            cache_hits=cache.given,
            tenant_count=len(held),
        )
        for name, loaded in heapq.nlargest(_MAX_TENANTS, held, key=lambda each: each[1].size_bytes):
            index, is_loading = loaded.index, loaded.horizon is None
            load.tenants.add(
                tenant_id=name, relationships=index.relationships, size_bytes=loaded.size_bytes, loading=is_loading
            )
        if self._calls is not None:
            seen = self._calls.seen.items()
            counts = [calls.durations_s.up_to for (_, rpc), calls in seen if rpc.startswith(_CHECKS_AND_LOOKUPS)]
            load.bounds_s.extend(SECONDS)
            load.calls.extend(sum(each[bucket] for each in counts) for bucket in range(len(SECONDS) + 1))
        return load
