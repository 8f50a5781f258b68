"""A node that accepts staleness keeps its tenants ready for an outage without any call."""

import asyncio
from contextlib import AsyncExitStack, contextmanager, nullcontext
from unittest.mock import AsyncMock, patch

import pytest

from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants import follower
from ringward.cluster.tenants.heads import outage
from ringward.cluster.tenants.index import gaps
from ringward.model.current_call import StalenessBound
from ringward.model.errors import Unavailable
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, write
from tests.support.postgres import migrate, postgres_server

BOUND = StalenessBound(outage_s=NEVER_S)
DENYING = SCHEMA.replace("view = viewer", "view = viewer not viewer")
BOB = "group:g#member@user:bob"
NAMES = ("a", "b", "c", "d", "e")


@pytest.fixture(autouse=True)
def _patience(monkeypatch):
    monkeypatch.setattr(outage, "PATIENCE_S", NEVER_S)


async def holding(storage, **settings):
    node = Pipeline(storage, staleness=BOUND, **settings)
    for name in NAMES:
        await storage.schemas.write(name, SCHEMA)
        await write(storage, GRANT, MEMBERSHIP, tenant=name)
        await node.load(name)
    await follow(node)
    node.store.calls.clear()
    return node


@pytest.fixture
async def node(storage):
    return await holding(storage)


async def follow(node, rounds=2):
    async with kept_running(node.indexes.run):
        for _ in range(rounds):
            node.skipped_s += 2
            await node.stack.follower.read_round()
            await node.stack.follower.compile_schemas()
            await node.indexes.settled()


@contextmanager
def writer_lost(node):
    fail = AsyncMock(side_effect=Unavailable("no writer"))
    reads = dict.fromkeys(("read_head", "read", "read_versions"), fail)
    with patch.multiple(node.store, **reads), patch.multiple(node.store.schemas, read=fail, digests=fail):
        yield


async def viewed_in_outage(node, user="ann"):
    with writer_lost(node), in_call(bound=BOUND):
        return [name for name in NAMES if await node.can(user, tenant=name) == [True]]


async def test_an_idle_node_follows_all_tenants_with_one_read_in_each_round(storage, node):
    used_at = [each.used_at for each in node.heads.tenants]
    node.skipped_s += 2 * BOUND.outage_s
    for name in "abc":
        await write(storage, deleted=[MEMBERSHIP], tenant=name)
    await follow(node)
    assert node.store.calls == ["read_head"] * 2
    assert [each.used_at for each in node.heads.tenants] == used_at
    assert await viewed_in_outage(node) == ["d", "e"]


async def test_a_schema_that_many_tenants_get_is_read_once(storage, node):
    for name in "abc":
        await storage.schemas.write(name, DENYING)
    await follow(node)
    assert node.store.calls.count("read_schema") == 1
    assert await viewed_in_outage(node) == ["d", "e"]


async def test_an_outage_before_a_schema_is_fetched_leaves_the_state_before_it(storage, node):
    await storage.schemas.write("a", DENYING)
    await write(storage, BOB, tenant="a")
    await node.heads.read(["a"])
    with writer_lost(node), pytest.raises(Unavailable):
        await node.stack.follower.compile_schemas()
    assert node.stack.follower.missing_schemas == 1
    # The new row with the old schema would allow bob, which no state ever did.
    assert (await viewed_in_outage(node), await viewed_in_outage(node, "bob")) == ([*NAMES], [])
    await node.heads.read([])
    await follow(node)
    assert (node.stack.follower.missing_schemas, await viewed_in_outage(node)) == (0, [*NAMES[1:]])


@pytest.mark.parametrize("schema_writes", [1, 2])
async def test_the_rows_before_an_unread_change_are_not_used_with_a_later_schema(storage, node, schema_writes):
    await storage.schemas.write("a", DENYING)
    await follow(node)
    await write(storage, *(f"doc:{n}#viewer@user:eve" for n in range(101)), deleted=[MEMBERSHIP], tenant="a")
    await node.resolve("a")
    for _ in range(schema_writes):
        await storage.schemas.write("a", SCHEMA)
        await node.resolve("a")
    # Ann was removed before viewers got their permission back. A node remembers only one former version.
    with pytest.raises(Unavailable) if schema_writes > 1 else nullcontext():
        assert await viewed_in_outage(node) == [*NAMES[1:]]


async def test_own_writes_show_in_an_outage_that_follows_at_once(storage, node):
    async with node.invoker.writes.writing("a"):
        await storage.schemas.write("a", DENYING)
    async with node.invoker.writes.writing("b"):
        await write(storage, deleted=[MEMBERSHIP], tenant="b")
    assert await viewed_in_outage(node) == ["c", "d", "e"]


async def test_many_tenants_are_read_in_slices_also_after_an_outage(storage, node, monkeypatch):
    monkeypatch.setattr(follower, "TENANTS_PER_SLICE", 2)
    for name in NAMES:
        await write(storage, deleted=[MEMBERSHIP], tenant=name)
    await follow(node, 1)
    with writer_lost(node):
        await follow(node, 1)
    assert node.heads.outage.is_lost
    assert node.stack.follower.lag_s >= 4
    await node.heads.read([])
    with patch.object(storage, "read_head", wraps=storage.read_head) as read:
        await follow(node, 1)
    assert [len(call.args[1]) for call in read.call_args_list] == [2, 2, 1]
    assert await viewed_in_outage(node) == []


async def test_a_garbage_collection_leaves_unchanged_tenants_current(storage, node):
    revision = node.heads.known("a").revision
    await storage.collect_garbage(0)
    await node.heads.read([])
    assert not any(map(node.heads.is_behind, NAMES))
    assert node.heads.known("a").revision is not revision


async def test_old_versions_of_one_tenant_evict_no_other_tenants_schema(storage):
    node = await holding(storage, schema_cache_entries=len(NAMES))
    for _ in range(3):
        await storage.schemas.write("e", DENYING)
        await follow(node)
    assert await viewed_in_outage(node) == [*NAMES[:-1]]


@pytest.mark.parametrize("cause", ["collected changes", "a huge change", "a failed load"])
async def test_a_tenant_that_was_dropped_is_loaded_again(storage, node, monkeypatch, cause):
    monkeypatch.setattr(gaps, "SMALL_GAP_ROWS", 0)
    monkeypatch.setattr(gaps, "MIN_GAP_ROWS", 0)
    await write(storage, BOB, *(f"doc:{number}#viewer@user:eve" for number in range(101)), tenant="a")
    if cause != "a huge change":
        await node.heads.read([])
        await storage.collect_garbage(0)
    if cause == "a failed load":
        with patch.object(node.store, "count_versions", AsyncMock(side_effect=Unavailable("no writer"))):
            await follow(node)
        node.skipped_s += NEVER_S
    await follow(node, 3)
    assert (await viewed_in_outage(node, "bob"), node.indexes.loader.loads) == (["a"], len(NAMES) + 1)


async def test_a_deleted_tenant_allows_nothing_in_an_outage(storage, node):
    await storage.tenants.delete("a")
    await follow(node)
    assert not node.tenants.residency("a")
    with pytest.raises(Unavailable):
        await viewed_in_outage(node)


async def test_a_node_without_staleness_reads_only_the_head(storage, pipeline):
    await pipeline.load()
    await write(storage, deleted=[MEMBERSHIP])
    await follow(pipeline)
    assert (pipeline.heads.is_behind("t1"), pipeline.stack.follower.lag_s) == (True, 0)


async def test_the_running_follower_compiles_new_schemas(storage, node, monkeypatch):
    monkeypatch.setattr(follower, "ROUND_S", 0.001)
    version = await storage.schemas.write("a", DENYING)
    async with kept_running(node.stack.follower.run):
        await wait_until(lambda: node.stack.tenants.catalog.has("a", version, node.heads.known("a").log))
    assert await viewed_in_outage(node) == [*NAMES[1:]]


@pytest.mark.slow
async def test_after_a_failover_only_the_tenant_that_lost_a_write_is_loaded_again():
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        await asyncio.to_thread(migrate, server.uri())
        store = await PostgresStorage.open(PostgresSettings(server.uri()))
        stack.push_async_callback(store.close)
        node = await holding(store)
        await write(store, BOB, tenant="a")
        await follow(node)
        server.execute(
            "WITH lost AS (DELETE FROM ringward.tuples WHERE subject_id = 'bob' RETURNING created)"
            " DELETE FROM ringward.transactions WHERE id IN (TABLE lost)"
        )
        server.stop()
        server.start()
        await write(store, BOB, tenant="b")
        node.store.calls.clear()
        await follow(node)
        assert (node.indexes.loader.loads, node.store.calls.count("digests")) == (len(NAMES) + 1, 1)
        assert "read_schema" not in node.store.calls
        assert (await viewed_in_outage(node), await viewed_in_outage(node, "bob")) == ([*NAMES], ["b"])
