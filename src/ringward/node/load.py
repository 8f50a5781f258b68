"""Reports the load of a node: its health, the durations of its calls, its cache hits, and its tenants in memory."""

from __future__ import annotations

import heapq
import time
from collections.abc import Sequence

from ringward.api.health import Health
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.model.caller import TenantScope
from ringward.node.check_stack import CheckStack
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.histogram import SECONDS

_MAX_TENANTS = 100
_MAX_TYPES = 50
_CHECKS_AND_LOOKUPS = ("base.v1.Permission/", "ringward.v1.Checks/", "ringward.v1.Lookup/", "access/v1/")


def partial_tenants(indexes: Indexes) -> dict[str, LoadedTenant]:
    """Return the tenants that lack an entity type and are not being loaded, by id."""
    return {name: loaded for name, loaded in indexes.loaded if loaded.missing and not indexes.is_loading(name)}


def _partial_to_proto(name: str, loaded: LoadedTenant) -> pb.PartialTenant:
    types = loaded.report()
    message = pb.PartialTenant(tenant_id=name, type_count=len(types), missing_bytes=loaded.missing_bytes)
    for each in heapq.nsmallest(_MAX_TYPES, types, key=lambda each: (each.state == "held", -each.size_bytes)):
        message.types.add(name=each.name, state=each.state, rows=each.rows, size_bytes=each.size_bytes)
    return message


class LoadReporter:
    """calls: None if they are not measured."""

    def __init__(self, checks: CheckStack, health: Health, calls: CallMetrics | None) -> None:
        self._checks = checks
        self._health = health
        self._calls = calls
        self._started_s = time.monotonic()

    def report(self, tenants: Sequence[str]) -> pb.NodeLoad:
        """The load now. tenants: ids and prefixes of those that may be named."""
        scope, cache, indexes = TenantScope(tenants), self._checks.cache.counts, self._checks.indexes
        partial = {name: loaded for name, loaded in partial_tenants(indexes).items() if name in scope}
        held = [(name, loaded) for name, loaded in indexes.loaded if name in scope and name not in partial]
        listed = heapq.nlargest(_MAX_TENANTS, partial.items(), key=lambda each: each[1].missing_bytes)
        load = pb.NodeLoad(
            health=self._health.describe(self._health.last_seen),
            uptime_s=time.monotonic() - self._started_s,
            cache_lookups=cache.asked,
            cache_hits=cache.given,
            tenant_count=len(held),
            partial_tenants=[_partial_to_proto(name, loaded) for name, loaded in listed],
            partial_tenant_count=len(partial),
            index_needed_bytes=indexes.needed_bytes,
            index_limit_bytes=indexes.max_bytes,
        )
        for name, loaded in heapq.nlargest(_MAX_TENANTS, held, key=lambda each: each[1].size_bytes):
            is_loading = indexes.is_loading(name)
            load.tenants.add(
                tenant_id=name, relationships=loaded.relationships, size_bytes=loaded.size_bytes, loading=is_loading
            )
        if self._calls is not None:
            seen = self._calls.seen.items()
            counts = [calls.durations_s.up_to for (_, rpc), calls in seen if rpc.startswith(_CHECKS_AND_LOOKUPS)]
            load.bounds_s.extend(SECONDS)
            load.calls.extend(sum(each[bucket] for each in counts) for bucket in range(len(SECONDS) + 1))
        return load
