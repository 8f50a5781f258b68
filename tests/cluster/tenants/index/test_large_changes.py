"""Tenants are packed and merged in the background, and follow large changes and restarts without being loaded again."""

import asyncio
from contextlib import AsyncExitStack, nullcontext
from threading import current_thread

import pytest
from structlog.testing import capture_logs

from ringward.cluster.invoker import evaluator
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.index import building, gaps, journal, part_builder
from ringward.cluster.tenants.index.indexes import IDLE_S
from ringward.cluster.tenants.index.pacing import LoadPacing
from ringward.cluster.tenants.index.packed import packer
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.model.errors import Unavailable
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.current_call import in_call
from tests.support.packing import force_packing
from tests.support.patience import PATIENCE_S
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, write
from tests.support.postgres import migrate, postgres_server


def viewers(count, prefix="d"):
    return [f"doc:{prefix}{number}#viewer@user:{number}" for number in range(count)]


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    force_packing(monkeypatch, rows=50, merged_bytes=50_000, on_thread=True)
    monkeypatch.setattr("ringward.storage.sqlite.versions.MAX_CHANGED_ROWS", 150)
    monkeypatch.setattr(journal, "_MIN_STAMPS", 2**20)  # no keys collide


async def test_a_tenant_that_grows_is_packed_and_then_merged_without_the_store(storage, pipeline):
    await pipeline.load()
    token = await write(storage, *viewers(60))
    assert isinstance((await pipeline.load()).part_of("doc").index, PackedIndex)
    pipeline.store.calls.clear()
    await write(storage, *viewers(140, "new"), deleted=[MEMBERSHIP])
    assert (await pipeline.load()).part_of("doc").index.changes.size_bytes == 0
    with in_call(asks_for_snapshot=True):
        assert await pipeline.can("ann") + await pipeline.can("ann", snap_token=token) == [False, True]
    assert await pipeline.can(139, 1, member="doc:new139#view") == [True, False]
    assert (pipeline.indexes.loader.loads, pipeline.indexes.loader.merges, pipeline.indexes.budget.relationships) == (
        1,
        2,
        201,
    )
    assert set(pipeline.store.calls) == {"read_head"}


@pytest.mark.parametrize("rows", [10, 300], ids=["records", "packed"])
async def test_a_large_change_is_read_and_not_served_before_that(storage, pipeline, rows):
    await write(storage, *viewers(rows))
    await pipeline.load()
    await write(storage, *viewers(200, "new"), deleted=[MEMBERSHIP])
    await write(storage, deleted=viewers(200, "new"))
    assert await pipeline.can("ann") == [False]
    await write(storage, "group:g#member@user:bob")
    pipeline.store.calls.clear()
    assert await pipeline.load()
    assert await pipeline.can("ann", "bob", "eve") == [False, True, False]
    assert set(pipeline.store.calls) == {"read_head", "read_changes"}
    assert (pipeline.indexes.loader.loads, pipeline.indexes.budget.relationships) == (1, rows + 2)


@pytest.mark.parametrize("wait_s", [0, PATIENCE_S])
async def test_a_check_waits_for_a_gap_only_for_a_moment(storage, pipeline, monkeypatch, wait_s):
    monkeypatch.setattr(evaluator, "GAP_WAIT_S", wait_s)
    await pipeline.load()
    await write(storage, *viewers(200), deleted=[MEMBERSHIP])
    pipeline.store.calls.clear()
    async with kept_running(pipeline.indexes.run):
        async with pipeline.store.locks["read_changes"]:
            checking = asyncio.create_task(pipeline.can("ann", member="doc:other#view"))
            await pipeline.store.called("read_changes")
            if not wait_s:
                await checking
        assert await checking == [False]
    assert ("read_versions" in pipeline.store.calls) == (not wait_s)


async def test_a_gap_that_is_being_read_delays_no_other_tenant(storage, pipeline):
    await storage.schemas.write("t2", SCHEMA)
    for tenant in ("t1", "t2"):
        await pipeline.load(tenant)
        await write(storage, *viewers(200), tenant=tenant)
    read, is_released = pipeline.store.read_changes, asyncio.Event()

    async def slow_for_one(tenant, *arguments, **limits):
        if tenant == "t1":
            await is_released.wait()
        return await read(tenant, *arguments, **limits)

    pipeline.store.read_changes = slow_for_one
    async with kept_running(pipeline.indexes.run):
        slow, other = await pipeline.heads.read(["t1", "t2"])
        await pipeline.indexes.gaps_of(other)[0].is_read.wait()
        assert [pipeline.is_complete(each.name) for each in (slow, other)] == [False, True]


@pytest.mark.parametrize("index_bytes", [0, 2**30])
async def test_cached_answers_outlast_a_gap_that_does_not_touch_them(storage, index_bytes):
    pipeline = Pipeline(storage, index_bytes=index_bytes)
    await pipeline.load()
    assert await pipeline.can("ann") == [True]
    for deleted, evaluations in (([], 1), ([MEMBERSHIP], 2)):
        await write(storage, *viewers(200, f"new{evaluations}"), deleted=deleted)
        await pipeline.load()
        assert (await pipeline.can("ann"), pipeline.evaluations) == ([not deleted], evaluations)


@pytest.mark.parametrize(("failures", "loads"), [(gaps._ATTEMPTS - 1, 1), (gaps._ATTEMPTS, 2)])
async def test_a_gap_that_cannot_be_read_is_tried_again_after_the_outage(
    storage, pipeline, monkeypatch, failures, loads
):
    def failing(name, times):
        async def call(*arguments, **options):
            if next(attempts, None) is not None:
                raise Unavailable("the connection broke")
            return await method(*arguments, **options)

        method, attempts = getattr(pipeline.store, name), iter(range(times))
        setattr(pipeline.store, name, call)

    monkeypatch.setattr(gaps, "_RETRY_S", 0)
    await pipeline.load()
    await write(storage, *viewers(200), deleted=[MEMBERSHIP])
    await pipeline.resolve()
    failing("read_changes", failures)
    failing("read_head", 3)
    async with kept_running(pipeline.indexes.run):
        await pipeline.indexes.settled()
    pipeline.skipped_s += IDLE_S
    assert await pipeline.load()
    assert (await pipeline.can("ann"), pipeline.indexes.loader.loads) == ([False], loads)


async def test_a_large_write_is_in_memory_before_it_is_acknowledged_to_callers_of_stale_answers(storage, pipeline):
    await pipeline.load()
    (tenant := pipeline.heads.known("t1")).serves_stale = True
    async with kept_running(pipeline.indexes.run):
        async with pipeline.invoker.writes.writing("t1"):
            await write(storage, *viewers(200))
        assert pipeline.is_complete(tenant.name)


async def test_only_what_pending_changes_touch_is_read_from_the_store(storage, pipeline):
    await write(storage, *viewers(300))
    await pipeline.load()
    await write(storage, deleted=viewers(120))
    for number, calls in ((120, set()), (119, {"read_versions"})):
        pipeline.store.calls.clear()
        assert await pipeline.can(number, member=f"doc:d{number}#view") == [number == 120]
        assert set(pipeline.store.calls) == {"read_head", *calls}


async def test_a_load_survives_a_large_change(storage, pipeline):
    await write(storage, *viewers(300))
    async with kept_running(pipeline.indexes.run):
        async with pipeline.store.locks["scan_versions"]:
            await pipeline.can("ann")
            await pipeline.store.called("scan_versions")
            await write(storage, deleted=[MEMBERSHIP, *viewers(200)])
            assert await pipeline.can("ann") == [False]
        await pipeline.indexes.settled()
    assert "member@user" not in (await pipeline.load()).records.record("group:g")
    assert (pipeline.indexes.loader.loads, pipeline.indexes.budget.relationships) == (1, 101)


@pytest.mark.parametrize("is_noticed_first", [False, True])
async def test_a_change_that_was_collected_drops_the_index(storage, pipeline, is_noticed_first):
    await write(storage, *viewers(300))
    await pipeline.load()
    await write(storage, deleted=[MEMBERSHIP, *viewers(200)])
    if is_noticed_first:
        await pipeline.resolve()
    await storage.collect_garbage(0)
    await pipeline.load()
    pipeline.skipped_s += IDLE_S
    assert await pipeline.load()
    assert (await pipeline.can("ann"), pipeline.indexes.loader.loads) == ([False], 2)


async def test_a_merge_after_a_lost_garbage_collection_claims_no_collected_rows(storage, pipeline):
    await write(storage, *viewers(300))
    part = (await pipeline.load()).part_of("doc")
    part.horizon = lost_horizon = (await pipeline.resolve()).snapshot
    await write(storage, *viewers(140, "new"))
    await pipeline.load()
    assert (pipeline.indexes.loader.merges, part.horizon) == (1, lost_horizon)


async def test_a_failed_merge_leaves_the_index_in_use(storage, pipeline, monkeypatch):
    await write(storage, *viewers(300))
    await pipeline.load()
    await write(storage, *viewers(140, "new"), deleted=[MEMBERSHIP])
    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(packer.Packer, "finish", lambda _: bytearray(2**60))
        assert not (await pipeline.load()).part_of("doc").journal.pending
    assert [entry["reason"] for entry in logs] == ["packing failed: MemoryError()"]
    pipeline.skipped_s += IDLE_S
    await write(storage, "group:g#member@user:bob")
    await pipeline.load()
    assert (await pipeline.can("ann", "bob"), pipeline.indexes.loader.merges) == ([False, True], 1)


@pytest.mark.slow
async def test_a_merge_parses_long_ids_in_small_batches(storage, pipeline, monkeypatch):
    members, add_pages, sizes = (
        [f"group:{'g' * 1000}#member@user:{n}" for n in range(2000)],
        packer.Packer.add_pages,
        [],
    )
    await write(storage, *members)
    await pipeline.load()

    def add_and_note(self, pages):
        sizes.append(sum(page.size_bytes for page in pages))
        add_pages(self, pages)

    monkeypatch.setattr(packer.Packer, "add_pages", add_and_note)
    await write(storage, deleted=members)
    assert (await pipeline.load()).relationships == 2
    assert max(sizes) < 10**6 < sum(sizes)


async def test_entities_that_were_read_during_a_load_are_freed_after_it(storage, pipeline):
    await write(storage, *viewers(250))
    for number in range(250):
        await pipeline.can("ann", member=f"doc:d{number}#view")
    assert pipeline.indexes.budget.entities.size_bytes > 0
    assert (await pipeline.load()).size_bytes == pipeline.indexes.size_bytes


async def test_packing_needs_room_for_its_peak(storage, monkeypatch):
    monkeypatch.setattr(journal, "_MIN_STAMPS", 1)
    await write(storage, *viewers(300, "x" * 100))
    pipeline = Pipeline(storage, index_bytes=(await Pipeline(storage).load()).size_bytes * 9 // 8)
    with capture_logs() as logs:
        assert await pipeline.load() is None
    assert ([entry["rows"] for entry in logs], pipeline.indexes.budget.relationships) == ([302], 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("meanwhile", "loads", "verdicts"),
    [
        ("SELECT", 1, [False, True]),
        ("VACUUM FULL ringward.horizon", 2, [False, True]),  # as a repair does
        (
            (
                "WITH lost AS (DELETE FROM ringward.tuples WHERE subject_id = 'bob' OR entity_id LIKE 'un%'"
                " RETURNING created)"
                " DELETE FROM ringward.transactions WHERE id IN (TABLE lost)"
            ),
            2,
            [False, False],
        ),
    ],
    ids=["nothing lost", "rewritten", "a write lost"],
)
async def test_an_index_outlasts_a_restart_only_if_nothing_was_lost(meanwhile, loads, verdicts):
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        await asyncio.to_thread(migrate, server.uri())
        store = await PostgresStorage.open(PostgresSettings(server.uri()))
        stack.push_async_callback(store.close)
        await store.schemas.write("t1", SCHEMA)
        await write(store, GRANT, MEMBERSHIP, *viewers(100))
        await write(store, "group:g#member@user:bob")
        pipeline = Pipeline(store)
        assert await pipeline.load()
        await write(store, *viewers(200, "unread"))
        await pipeline.resolve()
        server.execute(meanwhile)
        server.stop()
        server.start()
        await write(store, deleted=[MEMBERSHIP])
        pipeline.skipped_s += IDLE_S
        assert await pipeline.load()
        assert (pipeline.indexes.loader.loads, await pipeline.can("ann", "bob")) == (loads, verdicts)


async def test_scans_and_the_packing_thread_ask_for_room(storage, pipeline, monkeypatch):
    threads = set()
    monkeypatch.setattr("ringward.model.pacer._MIN_THREAD_STEP_S", 0)
    monkeypatch.setattr(
        pipeline.stack.tenants.pacer, "pauses_s", lambda *_, **__: threads.add(current_thread().name) or ()
    )
    await write(storage, *viewers(300))
    await pipeline.load()
    assert threads == {current_thread().name, "index-packer"}
    threads.clear()
    await write(storage, *viewers(140, "new"))
    await pipeline.load()
    assert (pipeline.indexes.loader.merges, threads) == (1, {"index-packer"})


@pytest.mark.parametrize("event", ["changes wait", "the part is freed"])
async def test_a_merge_stops_pausing(storage, pipeline, monkeypatch, event):
    merges = asyncio.Queue()
    monkeypatch.setattr(part_builder, "_MAX_WAITING_PAGES", 1)
    monkeypatch.setattr(building, "merged", lambda *_, **__: asyncio.Future())
    monkeypatch.setattr(LoadPacing, "merge", lambda _, is_overdue: nullcontext(merges.put_nowait(is_overdue)))
    await write(storage, *viewers(300))
    loaded = await pipeline.load()
    async with kept_running(pipeline.indexes.run):
        for prefix in "ab":
            await write(storage, *viewers(70, prefix))
            await pipeline.resolve()
        is_overdue = await merges.get()
        assert not is_overdue()
        if event == "changes wait":
            await write(storage, *viewers(140, "new"))
            await pipeline.resolve()
        else:
            del loaded.part_of("doc").index.rows  # as ``Chores.free`` does
        assert is_overdue()
