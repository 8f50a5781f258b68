"""Builds the services that write and explain, over a store in memory whose clock the caller sets."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from ringward.api.limits.background import BackgroundCalls
from ringward.api.rpc.data import ChangesService, DataService
from ringward.api.rpc.schema import SchemaService
from ringward.api.services import Services
from ringward.explain.explainer import Explainer
from ringward.explain.impact.comparer import SchemaComparer
from ringward.explain.replay.replayer import Replayer
from ringward.insight.service import InsightService
from ringward.node.check_stack import CheckStack
from ringward.node.decision_log import NO_DECISION_LOG
from ringward.node.settings import NodeSettings
from ringward.storage.sqlite.store import SqliteStorage


@asynccontextmanager
async def open_simulation(clock: Callable[[], float]) -> AsyncIterator[Services]:
    """Yield the services Schema, Data, Changes and Insight over a new store in memory.

    Reading relationships applies the starts and ends that are due.

    Args:
        clock: Returns the simulated time, in Unix seconds.
    """
    settings = NodeSettings()
    storage = await SqliteStorage.open(None, clock=clock)
    try:
        invoker = CheckStack.over(storage, settings).invoker()
        data = DataService(storage, invoker, settings.database.max_data_per_write)
        insight = InsightService(
            Explainer(storage, invoker, lambda: datetime.fromtimestamp(clock(), UTC)),
            Replayer(invoker, mark=storage.mark),
            SchemaComparer(storage, invoker),
            NO_DECISION_LOG.streams,
            storage,
        )
        schema = SchemaService(storage, invoker)
        handlers = {"Schema": schema, "Data": data, "Changes": ChangesService(data), "Insight": insight}
        yield Services.of(handlers, invoker.tenants.commit_wait, BackgroundCalls(invoker.tenants.pacer))
    finally:
        await storage.close()
