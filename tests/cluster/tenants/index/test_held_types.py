"""A node holds the entity types of a tenant that fit, and reads the others from the store."""

import pytest
from structlog.testing import capture_logs

from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.index import estimates, loader
from ringward.cluster.tenants.index.loader import NO_ROOM_S
from ringward.cluster.tenants.index.packed import packer
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.errors import DeadlineExceeded
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import EntitiesHolding
from tests.support.packing import force_packing
from tests.support.pipeline import MEMBERSHIP, Pipeline, write
from tests.support.writes import write_to

MUCH_LATER_S = 100 * NO_ROOM_S


def docs(count, prefix="d"):
    return [f"doc:{prefix}{number}#viewer@group:g#member" for number in range(count)]


def members(count, group="big"):
    return [f"group:{group}#member@user:{number}" for number in range(count)]


def states(pipeline):
    ((_, loaded),) = pipeline.indexes.loaded
    return {each.name: each.state for each in loaded.report()}


@pytest.fixture(params=["records", "packed"])
def form(request, monkeypatch):
    if request.param == "packed":
        force_packing(monkeypatch, rows=50, merged_bytes=5_000)


@pytest.fixture
async def without_docs(storage, form):  # noqa: ARG001 - in both forms
    await write(storage, *docs(2000), *members(20))
    pipeline = Pipeline(storage, index_bytes=60_000)
    with capture_logs() as pipeline.logs:
        assert await pipeline.load() is None
    return pipeline


async def test_only_the_type_that_does_not_fit_is_read_from_the_store(storage, without_docs):
    assert states(without_docs) == {"doc": "missing", "group": "held"}
    assert without_docs.indexes.tenants == {"loading": 0, "complete": 0, "partial": 1}
    await write(storage, "group:g#member@user:bob", "doc:new#viewer@group:g#member", deleted=[MEMBERSHIP])
    without_docs.store.calls.clear()
    assert await without_docs.can("ann", "bob", member="group:g#member") == [False, True]
    assert set(without_docs.store.calls) == {"read_head"}
    assert await without_docs.can("ann", "bob", member="doc:new#view") == [False, True]
    assert without_docs.store.calls.count("read_versions") == 1


async def test_a_missing_type_is_unknown_in_both_directions(without_docs):
    at = await without_docs.resolve()
    reader = without_docs.tenants.reader(at)
    assert [reader.records()(key) for key in ("doc:none", "group:none", "unused:1")] == [None, {}, {}]
    assert reader.holders()("doc", "viewer@group#member", "group:g", 9) is None
    assert list(reader.holders()("group", "member@user", "user:ann", 9)) == ["group:g"]
    listing = EntitiesHolding("doc", "viewer", "group", "member", ["g"])
    ((ids, _),) = await reader.list_ids("t1", at.snapshot, [listing], beyond="d998", about=9)
    assert list(ids) == ["d999"]


async def test_the_warning_names_the_types_and_a_budget_that_is_enough(storage, without_docs):
    (warning,) = without_docs.logs
    assert (warning["held_types"], warning["missing_types"], warning["needed"]) == (["group"], ["doc"], "1MiB")
    assert 60_000 < without_docs.indexes.needed_bytes <= 2**20
    assert await Pipeline(storage, index_bytes=2**20).load()


async def test_a_missing_type_is_loaded_once_it_fits(storage, without_docs):
    await write(storage, deleted=docs(2000)[10:])
    await storage.collect_garbage(0)
    for _ in range(2):
        without_docs.skipped_s += MUCH_LATER_S
        await without_docs.load()
    assert states(without_docs) == {"doc": "held", "group": "held"}
    assert (without_docs.indexes.needed_bytes, await without_docs.can("ann", member="doc:d9#view")) == (0, [True])


@pytest.mark.slow
@pytest.mark.usefixtures("form")
async def test_a_growing_tenant_loses_its_largest_type_once(storage):
    await write(storage, *members(20))
    pipeline = Pipeline(storage, index_bytes=100_000)
    assert await pipeline.load()
    for number in range(40):
        await write(storage, *docs(50, f"d{number}-"))
        await pipeline.load()
    assert (states(pipeline), pipeline.indexes.budget.evictions) == ({"doc": "missing", "group": "held"}, 1)
    pipeline.store.calls.clear()
    pipeline.skipped_s += MUCH_LATER_S
    await pipeline.load()
    assert "count_versions" in pipeline.store.calls
    assert "scan_versions" not in pipeline.store.calls
    assert await pipeline.can("ann", "bob", member="doc:d39-49#view") == [True, False]
    assert pipeline.indexes.size_bytes <= 100_000


async def test_a_type_that_almost_fits_is_scanned_only_once(storage, monkeypatch):
    force_packing(monkeypatch, rows=50)
    await write(storage, *docs(1000, "x" * 100))
    pipeline = Pipeline(storage, index_bytes=80_000)
    for is_scanned in (True, False):
        pipeline.store.calls.clear()
        pipeline.skipped_s += MUCH_LATER_S
        assert await pipeline.load() is None
        assert ("scan_versions" in pipeline.store.calls) is is_scanned


@pytest.fixture
def slow_to_count(storage, monkeypatch):
    """Make pipelines whose store can't count over 100 rows of a type in time."""

    async def count(tenant, limit, *types):
        counts = await storage.count_versions(tenant, limit, *types)
        if max(counts.values()) > 100:
            raise DeadlineExceeded("the statement took too long")
        return counts

    def make(index_bytes):
        pipeline = Pipeline(storage, index_bytes=index_bytes)
        pipeline.store.count_versions = count
        return pipeline

    force_packing(monkeypatch, rows=50)
    monkeypatch.setattr(loader, "_MAX_COUNTED_ROWS", 100)
    return make


async def test_a_type_that_cannot_be_counted_and_does_not_fit_is_reported_and_not_scanned_again(storage, slow_to_count):
    await write(storage, *docs(2000))
    pipeline = slow_to_count(60_000)
    with capture_logs() as logs:
        assert await pipeline.load() is None
    assert [log["missing_types"] for log in logs if "does not fit" in log["event"]] == [["doc"]]
    assert pipeline.indexes.needed_bytes > 60_000
    pipeline.store.calls.clear()
    pipeline.skipped_s += MUCH_LATER_S
    await pipeline.load()
    assert "scan_versions" not in pipeline.store.calls


async def test_a_type_that_cannot_be_counted_is_loaded_once_it_fits(storage, slow_to_count):
    await write(storage, *docs(2000))
    pipeline = slow_to_count(60_000)
    assert await pipeline.load() is None
    await write(storage, deleted=docs(2000)[150:])
    await storage.collect_garbage(0)
    for _ in range(2):
        pipeline.skipped_s += estimates.LIFETIME_S + 1
        await pipeline.load()
    assert states(pipeline) == {"doc": "held", "group": "held"}


async def test_small_types_answer_while_a_large_one_is_loading(storage, pipeline, monkeypatch):
    force_packing(monkeypatch, rows=50)
    await write(storage, *docs(300))
    scan = pipeline.store.scan_versions

    async def slow_for_docs(tenant, snapshot, size=2000, types=None, **options):
        if types.first == "doc":
            await pipeline.store._record("docs")
        async for page in scan(tenant, snapshot, size, types, **options):
            yield page

    pipeline.store.scan_versions = slow_for_docs
    async with kept_running(pipeline.indexes.run):
        async with pipeline.store.locks["docs"]:
            await pipeline.can("ann")
            await pipeline.store.called("docs")
            assert states(pipeline) == {"doc": "loading", "group": "held"}
            await write(storage, deleted=docs(1))
            pipeline.store.calls.clear()
            assert await pipeline.can("ann", member="group:g#member") == [True]
            assert set(pipeline.store.calls) == {"read_head"}
        await pipeline.indexes.settled()
    assert [await pipeline.can("ann", member=f"doc:d{number}#view") for number in (0, 1)] == [[False], [True]]
    assert set(pipeline.store.calls) == {"read_head", "scan_versions"}


async def test_a_small_tenant_takes_one_count_and_one_scan(pipeline):
    await pipeline.load()
    assert [call for call in pipeline.store.calls if call.endswith("_versions")] == ["count_versions", "scan_versions"]


async def test_a_merge_rewrites_only_the_type_that_changed(storage, pipeline, monkeypatch):
    force_packing(monkeypatch, rows=50, merged_bytes=5_000)
    await write(storage, *docs(300), *members(100))
    await pipeline.load()
    finish, packed_rows = packer.Packer.finish, []
    monkeypatch.setattr(packer.Packer, "finish", lambda self: packed_rows.append(self.live_rows) or finish(self))
    await write(storage, *members(90, "new"))
    assert await pipeline.load()
    assert (packed_rows, await pipeline.can(89, member="group:new#member")) == ([191], [True])


async def test_a_request_older_than_an_erasure_does_not_read_a_type_loaded_after_it(storage, pipeline, monkeypatch):
    force_packing(monkeypatch)
    at = await pipeline.resolve()
    deletion = await write_to(storage, "t1", [Changeset((), (), [RelationTuple.parse(MEMBERSHIP)])])
    await pipeline.resolve()
    await write(storage, *members(1))
    await storage.erase(Erasure("t1", SubjectMentions(EntityRef("user", "ann"))), deletion)
    assert "group" in (await pipeline.load()).packed
    reader = pipeline.tenants.reader(at)
    assert reader.records()("group:g") is None
    assert reader.holders()("group", "member@user", "user:ann", 9) is None


@pytest.mark.slow
async def test_a_small_type_gets_as_much_room_for_decoded_records_as_a_large_one(storage, pipeline, monkeypatch):
    force_packing(monkeypatch, rows=50)
    await write(storage, *docs(5000), *members(100))
    indexes = [part.index for part in (await pipeline.load()).packed.values()]
    assert len(indexes) == 2
    assert len({index.size_bytes - index.packed_bytes for index in indexes}) == 1
