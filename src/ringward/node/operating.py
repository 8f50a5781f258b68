"""Measures a node, and serves metrics, health and profiles to operators.

They are served from before the store opens until everything else has stopped. Prometheus' client is loaded only if
metrics are on.
"""

from __future__ import annotations

# ruff: noqa: PLC0415 - see above
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import structlog

from ringward.api.health import Health
from ringward.api.operations.host import OperationsHost
from ringward.node.exporting import metrics_sent
from ringward.node.metrics.parts import MeasuredParts
from ringward.node.settings import NodeSettings

if TYPE_CHECKING:
    from ringward.node.metrics.measurements import Measurements

log = structlog.get_logger(__name__)

_GRACE_S = 1.0


@asynccontextmanager
async def operations_served(
    settings: NodeSettings, health: Health, measured: Measurements | None
) -> AsyncIterator[str]:
    """Serve metrics and health while the context lasts, and yield their URL; empty if they are off.

    Raises:
        Unavailable: The port cannot be listened on. The message names the setting.
    """
    if settings.operations is None or measured is None:
        yield ""
        return
    host = OperationsHost(health, measured.metrics.text, settings.operations)
    await host.start()
    log.info("metrics and health are served", at=host.url)
    try:
        yield host.url
    finally:
        await host.stop(_GRACE_S)


@asynccontextmanager
async def profiles_served(settings: NodeSettings) -> AsyncIterator[str]:
    """Serve profiles while the context lasts, and yield their URL; empty if they are off."""
    if settings.profiler is None:
        yield ""
        return
    from ringward.api.operations.profiler_host import ProfilerHost

    host = ProfilerHost(settings.profiler, host=settings.host)
    await host.start()
    log.info("profiles are served", at=f"{host.url}/debug/pprof/")
    try:
        yield host.url
    finally:
        await host.stop(_GRACE_S)


def measurements_of(settings: NodeSettings, health: Health) -> Measurements | None:
    """Return new measurements, or None if metrics, their export and the console are all off.

    They have the metrics of the health from the start, so that alerts see a node that waits for a migration.
    """
    has_console = settings.http is not None and settings.http.console
    if settings.operations is None and settings.telemetry.metrics is None and not has_console:
        return None
    from ringward.node.metrics.catalogue import declare_health
    from ringward.node.metrics.measurements import Measurements

    measured = Measurements(is_traced=settings.telemetry.traces is not None)
    declare_health(measured.metrics, health)
    return measured


@asynccontextmanager
async def measuring(measured: Measurements | None, parts: MeasuredParts, settings: NodeSettings) -> AsyncIterator[None]:
    """Declare, measure and export the metrics of the parts while the context lasts, unless ``measured`` is None."""
    if measured is None:
        yield
        return
    from ringward.node.metrics.catalogue import declare_all, lag_of

    declare_all(measured, parts, settings)
    async with (
        measured.running(parts.health, lag_of(parts.storage, settings)),
        metrics_sent(settings.telemetry, measured.metrics.families, parts.export_queues),
    ):
        yield
