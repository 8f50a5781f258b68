"""A node reports the faults of its background work, until they end."""

import asyncio
from contextlib import AsyncExitStack
from unittest.mock import AsyncMock

import pytest

from ringward.api.settings import DecisionLogSettings, LimitSettings
from ringward.cluster.redis_server import RedisServer
from ringward.cluster.tenants.follower import Follower
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.watch.tails import Tails
from ringward.decision_log.file import DecisionFile
from ringward.model.errors import Unavailable
from ringward.node import activity, housekeeping
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, GarbageCollection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.sqlite.history import SqliteHistory
from ringward.storage.sqlite.store import SqliteStorage
from ringward.telemetry.destinations import Destination, ExporterValues, Signal
from ringward.telemetry.export_queue import ExportFailed
from ringward.telemetry.settings import MeterSettings, TelemetrySettings
from tests.support.collector import Collector, values_of
from tests.support.eventually import eventually, wait_until
from tests.support.findings import exported, shows
from tests.support.patience import NEVER_S
from tests.support.processes import free_port
from tests.support.redis import redis_server
from tests.support.reporting import SCHEMA, opened

QUESTION = "doc:1#viewer@user:ann"


async def fail(*_):
    raise Unavailable("locked")


FAULTS = {
    "garbage_collection_failing": (SqliteStorage, "collect_garbage", fail),
    "retention_failing": (SqliteHistory, "remove", fail),
    "watch_lagging": (Tails, "lag_s", 11.0),
    "not_ready_for_outage": (Follower, "missing_schemas", 1),
}


@pytest.mark.parametrize("kind", FAULTS)
async def test_a_fault_of_background_work_shows_while_it_lasts(monkeypatch, kind):
    monkeypatch.setattr(activity, "STEP_S", 0.005)
    monkeypatch.setattr(housekeeping, "_HISTORY_INTERVAL_S", 0.01)
    collection = GarbageCollection(window_s=NEVER_S, interval_s=0.01, timeout_s=NEVER_S)
    database = DatabaseSettings(garbage_collection=collection, history_retention_s=NEVER_S)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, metrics=True, database=database)
        with monkeypatch.context() as fault:
            fault.setattr(*FAULTS[kind])
            await shows(node, client, kind, "degraded")
        await shows(node, client, kind, None)


@pytest.mark.slow
async def test_lost_decisions_show_until_the_losses_stop(monkeypatch, tmp_path):
    async def refuse(*_):
        raise ExportFailed("the disk is full", can_retry=False)

    async def is_noticed():
        await client.can(QUESTION)
        return "decisions_lost" in await exported(node)

    monkeypatch.setattr(activity, "STEP_S", 0.02)
    monkeypatch.setattr(DecisionFile, "write", refuse)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, metrics=True, decisions=DecisionLogSettings(path=tmp_path / "log"))
        await client.write_schema(SCHEMA)
        await eventually(is_noticed)
        await shows(node, client, "decisions_lost", None)


@pytest.mark.extended
async def test_a_lost_redis_shows_for_membership_and_the_rate_limit(database):
    async def is_noticed():
        await client.can(QUESTION)
        return "rate_limit_not_shared" in await exported(node)

    async def is_announced():
        return bool(await asyncio.to_thread(redis.command, "KEYS", "*member:*"))

    async with AsyncExitStack() as stack:
        redis = stack.enter_context(redis_server())
        node, client = await opened(
            stack,
            metrics=True,
            database=DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database)),
            cluster=ClusterSettings(redis.url(), port=free_port(), grace_s=0.1),
            limits=LimitSettings(calls_per_s=1000, shared_in=RedisServer.of(redis.url())),
        )
        await client.write_schema(SCHEMA)
        await asyncio.to_thread(redis.stop)
        await eventually(is_noticed)
        await shows(node, client, "membership_backend_lost", "degraded")
        await asyncio.to_thread(redis.start)
        await shows(node, client, "membership_backend_lost", None)
        await shows(node, client, "rate_limit_not_shared", None)
        await eventually(is_announced)


@pytest.mark.usefixtures("endless_step")
async def test_a_scrape_of_a_healthy_node_has_only_a_note_and_reads_no_head(monkeypatch):
    async with AsyncExitStack() as stack:
        node, _ = await opened(stack, metrics=True)
        monkeypatch.setattr(HeadTracker, "read", AsyncMock())
        assert await exported(node) == {"node_started": "note"}
        HeadTracker.read.assert_not_called()


@pytest.mark.slow
async def test_a_collector_gets_a_finding_and_its_end(monkeypatch):
    def latest():
        points = [point for each in collector.metrics[-1:] for point in each["ringward_finding"].gauge.data_points]
        return [
            each.as_double or each.as_int for each in points if values_of(each.attributes)["kind"] == "watch_lagging"
        ]

    async with Collector().running() as collector, AsyncExitStack() as stack:
        values = ExporterValues("otlp", f"127.0.0.1:{collector.http_port}", True, "", (), "http")
        meter = MeterSettings(Destination.of(Signal.METRICS, values), interval_s=0.05)
        await opened(stack, console=False, telemetry=TelemetrySettings(metrics=meter))
        with monkeypatch.context() as fault:
            fault.setattr(*FAULTS["watch_lagging"])
            await wait_until(lambda: latest() == [1])
        await wait_until(lambda: latest() == [0])
