"""A node holds the newest old versions that it has room for, and reads the store for older snapshots."""

import asyncio

import pytest

from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.index import tenant_index
from ringward.cluster.tenants.index.old_versions import cut_at, first_loaded_expiry
from ringward.model.snapshot import Snapshot
from ringward.storage.reads import EntitiesHolding
from tests.support.packing import force_packing
from tests.support.pipeline import Pipeline, write

ROOM = 40


@pytest.fixture(autouse=True)
def little_room(monkeypatch):
    monkeypatch.setattr(tenant_index, "MIN_EXPIRED_ROWS", ROOM)


@pytest.fixture
def pipeline(storage):
    return Pipeline(storage, advances_tokens=False)


@pytest.fixture(params=["records", "packed"])
def any_form(request, monkeypatch):
    if request.param == "packed":
        force_packing(monkeypatch)


async def grant_and_revoke(storage, numbers, *, each_time=None):
    """Return for each number the token at which only that document had a viewer."""
    tokens = {}
    for number in numbers:
        row = f"doc:d{number}#viewer@user:u{number}"
        tokens[number] = await write(storage, row)
        await write(storage, deleted=[row])
        if each_time:
            await each_time()
    return tokens


async def is_in_memory(pipeline, number, token):
    """Verify the answers at a token, and return whether they needed no rows of the store."""
    pipeline.store.calls.clear()
    user = f"u{number}"
    assert await pipeline.can(user, member=f"doc:d{number}#view", snap_token=token) == [True]
    at = await pipeline.resolve(snap_token=token)
    listing = EntitiesHolding("doc", "viewer", "user", "", [user])
    (found,) = await pipeline.tenants.reader(at).list_ids("t1", at.snapshot, [listing], beyond="", about=9)
    assert found.ids == [f"d{number}"]
    return not {"read", "read_versions", "list_ids"} & {*pipeline.store.calls}


def expired_rows(loaded):
    packed = sum(part.index.expired_rows for part in loaded.packed.values())
    return packed + sum(size.expired_rows for size in loaded.records.types.values())


@pytest.mark.usefixtures("any_form")
async def test_all_old_versions_are_loaded_if_they_fit(storage, pipeline):
    tokens = await grant_and_revoke(storage, range(ROOM))
    assert expired_rows(await pipeline.load()) == ROOM
    assert await is_in_memory(pipeline, 0, tokens[0])


@pytest.mark.usefixtures("any_form")
async def test_of_too_many_old_versions_only_the_newest_are_loaded(storage, pipeline):
    tokens = await grant_and_revoke(storage, range(3 * ROOM))
    assert expired_rows(await pipeline.load()) == ROOM // 2
    first = 3 * ROOM - ROOM // 2
    assert [await is_in_memory(pipeline, each, tokens[each]) for each in (0, first - 1, first)] == [False, False, True]


async def test_the_versions_of_a_hot_row_take_no_room_from_the_others(storage, pipeline):
    tokens = await grant_and_revoke(storage, range(5))
    for level in range(3 * ROOM):
        await write(storage, f"doc:hot$level|integer:{level}")
    await pipeline.load()
    assert await is_in_memory(pipeline, 0, tokens[0])


@pytest.mark.usefixtures("any_form")
async def test_no_old_version_is_loaded_if_tokens_mean_at_least_as_new(storage):
    await grant_and_revoke(storage, range(5))
    token = await write(storage, "doc:past#viewer@user:eve")
    await write(storage, deleted=["doc:past#viewer@user:eve"])
    pipeline = Pipeline(storage, advances_tokens=True)
    assert expired_rows(await pipeline.load()) == 0
    assert await pipeline.can("eve", member="doc:past#view", snap_token=token) == [False]
    # A question about the past still gets its own state.
    at = await pipeline.resolve(snap_token=token)
    listing = EntitiesHolding("doc", "viewer", "user", "", ["eve"])
    (found,) = await pipeline.tenants.reader(at).list_ids("t1", at.snapshot, [listing], beyond="", about=9)
    assert found.ids == ["past"]


async def test_a_node_that_runs_for_long_forgets_the_oldest_versions_without_a_reload(storage, pipeline):
    loaded = await pipeline.load()

    async def follow():
        await pipeline.resolve()
        await pipeline.indexes.settled()

    async with kept_running(pipeline.indexes.run):
        tokens = await grant_and_revoke(storage, range(5 * ROOM), each_time=follow)
    assert pipeline.indexes.budget.tenants["t1"] is loaded
    assert ROOM // 2 <= expired_rows(loaded) <= ROOM
    assert [await is_in_memory(pipeline, each, tokens[each]) for each in (0, 5 * ROOM - 10)] == [False, True]


async def test_recent_tokens_are_in_memory_again_after_one_huge_deletion(storage, pipeline):
    rows = [f"doc:old{number}#viewer@user:eve" for number in range(2 * ROOM)]
    before = await write(storage, *rows)
    loaded = await pipeline.load()
    loaded.records._expected_rows = 0  # as if the rows had come after the load
    async with kept_running(pipeline.indexes.run):
        await write(storage, deleted=rows)
        await pipeline.resolve()
        await pipeline.indexes.settled()
        assert expired_rows(loaded) == 0
        tokens = await grant_and_revoke(storage, range(5), each_time=pipeline.resolve)
    assert await is_in_memory(pipeline, 0, tokens[0])
    assert await pipeline.can("eve", member="doc:old0#view", snap_token=before) == [True]


async def test_a_sample_finds_about_the_wanted_number_of_newest_rows(monkeypatch):
    monkeypatch.undo()

    async def scan(expiries):
        for start in range(0, len(expiries), 777):
            await asyncio.sleep(0)
            yield expiries[start : start + 777]

    scattered = [number * 7919 % 200_000 for number in range(200_000)]
    first = await first_loaded_expiry([scan(scattered[:1000]), scan(scattered[1000:])], live_rows=100_000)
    assert 8_000 < 200_000 - first < 12_000


@pytest.mark.parametrize("xid", range(12))
def test_a_cut_snapshot_sees_only_lower_ids(xid):
    snapshot = Snapshot(4, 9, frozenset({4, 7}))
    cut = cut_at(snapshot, xid)
    assert [cut.sees(each) for each in range(12)] == [snapshot.sees(each) and each < xid for each in range(12)]
    assert snapshot.covers(cut)
