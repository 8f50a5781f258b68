"""A node exports the sizes of its tables while it has a recent sample, and only then."""

import asyncio

import aiohttp
import asyncpg
import pytest
from prometheus_client.parser import text_string_to_metric_families
from structlog.testing import capture_logs

from ringward.api.settings import OperationsSettings, RestSettings
from ringward.model.errors import Unavailable
from ringward.node import housekeeping
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GarbageCollection, NodeSettings
from ringward.storage.base import TableSizes
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.sqlite import SqliteStorage
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S, PATIENCE_S

BYTES = "ringward_store_table_bytes"
COLLECTABLE = "ringward_store_collectable_rows"
SOME = TableSizes(size_bytes={"all": 7})


def settings_with(**more):
    return NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, operations=OperationsSettings(port=0), **more)


async def values_of(node, name):
    """A metric's values by table; the key is None without that label."""
    async with aiohttp.ClientSession() as session, session.get(f"{node.operations_url}/metrics") as response:
        families = text_string_to_metric_families(await response.text())
    return {each.labels.get("table"): each.value for family in families for each in family.samples if each.name == name}


async def until_exported(node, name, table, *, is_there=True):
    async def holds():
        return (table in await values_of(node, name)) == is_there

    await eventually(holds)


@pytest.fixture
def script(monkeypatch):
    """A queue with the result of each sample on SQLite. A sample hangs while the queue is empty."""
    results = asyncio.Queue()

    async def measure_tables(_store, _window_s):
        result = await results.get()
        results.task_done()
        if isinstance(result, Exception):
            raise result
        return result

    monkeypatch.setattr(SqliteStorage, "measure_tables", measure_tables)
    monkeypatch.setattr(housekeeping, "SAMPLE_INTERVAL_S", 0.0)
    monkeypatch.setattr(housekeeping, "MAX_SAMPLE_AGE_S", NEVER_S)
    return results


async def sampled(script, *results):
    for result in results:
        script.put_nowait(result)
    await asyncio.wait_for(script.join(), PATIENCE_S)


async def test_sqlite_exports_its_whole_size(tmp_path):
    database = DatabaseSettings(engine=DatabaseEngine.SQLITE, path=tmp_path / "ringward.db")
    async with open_node(settings_with(database=database)) as node:
        await until_exported(node, BYTES, "all")
        found = await values_of(node, BYTES)
        assert await values_of(node, COLLECTABLE) == {}
    assert found == {"all": database.path.stat().st_size}


@pytest.mark.slow
@pytest.mark.parametrize("collection", [None, GarbageCollection(window_s=3600.0, interval_s=NEVER_S, timeout_s=1.0)])
async def test_collectable_rows_follow_the_window_of_the_node(database, collection, monkeypatch):
    monkeypatch.setattr(housekeeping, "SAMPLE_INTERVAL_S", 0.05)
    raw = await asyncpg.connect(database)
    for _ in range(3):
        await raw.execute("INSERT INTO ringward.transactions (tenant) VALUES ('t1')")
    await raw.close()
    store = DatabaseSettings(
        DatabaseEngine.POSTGRES, postgres=PostgresSettings(database), garbage_collection=collection
    )
    async with open_node(settings_with(database=store)) as node:
        await until_exported(node, COLLECTABLE, "transactions")
        assert (await values_of(node, COLLECTABLE))["transactions"] == (0 if collection else 2)
        assert (await values_of(node, "ringward_store_table_rows"))["transactions"] == 3
        assert await values_of(node, "ringward_garbage_collection_enabled") == {None: 1 if collection else 0}


async def test_a_failed_sample_is_absent_and_logged_once(script):
    async with open_node(settings_with()) as node:
        assert await values_of(node, BYTES) == {}
        await sampled(script, SOME)
        assert await values_of(node, BYTES) == {"all": 7}
        with capture_logs() as logs:
            await sampled(script, Unavailable("gone"), Unavailable("gone"))
        assert await values_of(node, BYTES) == {}
        await sampled(script, SOME)
        assert await values_of(node, BYTES) == {"all": 7}
    assert [line["errors"] for line in logs if line["event"] == "tables could not be measured"] == [["gone"]]


async def test_an_old_sample_is_absent_while_the_next_hangs(script, monkeypatch):
    async with open_node(settings_with()) as node:
        await sampled(script, SOME)
        assert await values_of(node, BYTES) == {"all": 7}
        monkeypatch.setattr(housekeeping, "MAX_SAMPLE_AGE_S", 0.0)
        assert await values_of(node, BYTES) == {}


async def test_a_node_without_metrics_takes_no_sample(script):
    script.put_nowait(SOME)
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0, console=True))
    async with open_node(settings) as node:
        await node.health.standing()
    assert script.qsize() == 1
