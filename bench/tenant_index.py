"""Warms up, limits and measures the tenant index of Ringward's nodes."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from itertools import cycle, islice, takewhile

from ringward.bench.load.load import Schedule, generate_load
from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import BenchEndpoint, Check, RequestFailed
from ringward.bench.systems.system import RunningSystem, send_all
from ringward.bench.workloads.applications import Application
from ringward.bench.workloads.requests import first_checks
from ringward.bench.workloads.workload import Workload
from ringward.cluster.invoker.routing.placement import PLACEMENT_KEYS
from ringward.tools.local.processes import resident_bytes

_LOAD_TIMEOUT_S = 900.0
_POLL_S = 0.2
# Probes are the checks that are sent while a tenant loads.
_PROBES = Schedule(_LOAD_TIMEOUT_S, rate_per_s=200.0, arrivals="constant")
_DIFFERENT_PROBES = 6_000


class IndexNotLoaded(Exception):
    """The nodes did not load a tenant into their index."""


async def warm_up_tenants(running: RunningSystem, endpoint: BenchEndpoint, workload: Workload) -> None:
    """Send checks to all tenants of a workload's dataset, and wait until they are loaded."""
    if isinstance(workload.dataset, Application):
        # In a cluster, send enough checks to reach nearly all owners of each tenant.
        checks = list(first_checks(workload.dataset, each_tenant=len(endpoint.addresses) ** 2))
        if workload.dataset.tenants == 1 and len(endpoint.addresses) > PLACEMENT_KEYS:
            # A ring spreads a tenant to more nodes only after thousands of checks.
            checks *= len(endpoint.addresses)
    else:
        checks = [each for each in workload.source.sample() if isinstance(each, Check) and "index" in running.features]
    async with endpoint.connect(1) as connection:
        await send_all(connection, map(endpoint.request, checks))
    await wait_until_loaded(running)


async def wait_until_loaded(running: RunningSystem) -> None:
    """Wait until no node is loading a tenant.

    Raises:
        IndexNotLoaded: Loading took too long.
        MetricsUnavailable: A node did not return its metrics.
    """
    deadline_s = time.monotonic() + _LOAD_TIMEOUT_S
    while "index" in running.features and await running.metric_total("ringward_index_tenants", state="loading"):
        if time.monotonic() > deadline_s:
            raise IndexNotLoaded(f"tenants are still loading after {_LOAD_TIMEOUT_S:g} s")
        await asyncio.sleep(_POLL_S)


@asynccontextmanager
async def limited_index(running: RunningSystem, endpoint: BenchEndpoint, workload: Workload) -> AsyncIterator[None]:
    """Restart the nodes with an index that holds only ``workload.index_share`` of the dataset.

    At the end of the context they are restarted without the limit.
    """
    assert running.restart is not None
    assert workload.index_share is not None
    # Measure the size of this dataset alone: the restart drops earlier ones from the index.
    await running.restart(None)
    await warm_up_tenants(running, endpoint, workload)
    await require_complete(running)
    sizes = [await read_metric(address, "ringward_index_bytes") for address in running.metrics]
    budget = round(max(sizes) * workload.index_share)
    await running.restart(budget)
    try:
        await warm_up_tenants(running, endpoint, workload)
        yield
    except Exception:
        # This is not a ``finally``, since a cancelled run needs no more nodes.
        await running.restart(None)
        raise
    await running.restart(None)


async def measure_loading(running: RunningSystem, endpoint: BenchEndpoint, workload: Workload) -> Mapping[str, float]:
    """Restart the nodes, send checks at a low rate until the dataset is loaded, and return the figures by name.

    The first check starts the load. It also compiles the schema, so it does not count for the longest call.
    """
    assert running.restart is not None
    operations = islice(workload.source.operations(0, 1), _DIFFERENT_PROBES)
    (_, first), *calls = ((operation, endpoint.request(operation)) for operation in operations)
    await running.restart(None)
    servers = running.server_pids
    idle_bytes = resident_bytes(servers)
    async with endpoint.connect(1) as connection:
        began_s = time.monotonic()
        await connection.call(first)
        loaded = asyncio.create_task(wait_until_loaded(running))
        try:
            probes = takewhile(lambda _: not loaded.done(), cycle(calls))
            result = await generate_load(endpoint, connection, probes, _PROBES)
            await loaded
        finally:
            loaded.cancel()
    if result.errors:
        raise RequestFailed(", ".join(result.errors), "checks failed while the tenant was loading")
    await require_complete(running)
    relationships = await running.metric_total("ringward_index_relationships")
    return {
        "time to load, s": result.ended_s - began_s,
        "longest call, ms": max(result.latencies_s, default=0.0) * 1e3,
        "index bytes a relationship": await running.metric_total("ringward_index_bytes") / relationships,
        "resident bytes a relationship": (resident_bytes(servers) - idle_bytes) / relationships,
    }


async def require_complete(running: RunningSystem) -> None:
    """Raise IndexNotLoaded unless a node holds a whole tenant."""
    if not await running.metric_total("ringward_index_tenants", state="complete"):
        raise IndexNotLoaded("no tenant was loaded completely; raise --service-permission-index-max-size")
