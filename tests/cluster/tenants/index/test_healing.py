"""Whatever has happened to it, a node comes to hold what a freshly started node holds."""

import pytest

from ringward.cluster.tenants.index import estimates, gaps, loaded_tenant, part, tenant_index
from ringward.cluster.tenants.index.loader import NO_ROOM_S
from ringward.model.errors import Unavailable
from tests.support.packing import force_gaps, force_packing
from tests.support.pipeline import Pipeline, write
from tests.support.seeds import seeded

TYPES = ("doc", "folder", "group", "team")
SCHEMA = "entity user {}" + "".join(f" entity {name} {{ relation viewer @user }}" for name in TYPES)
SLACK = 0.75  # a type must also fit into this share of the budget, since a tenant is not loaded anew for little
STEP_S = 1_800.0


def rows_of(entity_type, numbers, padding=""):
    return [f"{entity_type}:{number:05}{padding}#viewer@user:{number}" for number in numbers]


def held(pipeline, tenant="t1"):
    loaded = dict(pipeline.indexes.loaded).get(tenant)
    return {each.name for each in (loaded.report() if loaded else ()) if each.state == "held" and each.rows}


@pytest.fixture
async def storage(storage):
    await storage.tenants.delete("t1")
    for tenant in ("t1", "t2"):
        await storage.schemas.write(tenant, SCHEMA)
    return storage


@pytest.fixture(params=["records", "packed"])
def form(request, monkeypatch):
    if request.param == "packed":
        force_packing(monkeypatch, rows=100)


@pytest.mark.usefixtures("form")
async def test_a_type_that_was_crowded_out_by_deleted_rows_returns_once_they_are_collected(storage):
    await write(storage, *rows_of("folder", range(30)), *rows_of("doc", range(5_000)))
    await write(storage, deleted=rows_of("doc", range(4_800)))
    pipeline = Pipeline(storage, index_bytes=200_000, advances_tokens=False)  # loads old versions
    await pipeline.load()
    assert held(pipeline) == {"folder"}
    assert pipeline.indexes.needed_bytes < 2**23
    await storage.collect_garbage(0)
    pipeline.skipped_s += 10 * NO_ROOM_S
    assert await pipeline.load()


async def test_a_load_that_fails_among_deleted_rows_leaves_no_estimate(storage, monkeypatch):
    pipeline = Pipeline(storage, advances_tokens=False)  # loads old versions
    force_packing(monkeypatch, rows=100)
    monkeypatch.setattr("ringward.cluster.tenants.index.building._MIN_BATCH_BYTES", 1)
    await write(storage, *rows_of("doc", range(3_200)))
    await write(storage, deleted=rows_of("doc", range(3_000)))
    with monkeypatch.context() as patch:
        patch.setattr(pipeline.store, "scan_versions", breaking(pipeline.store.scan_versions, after=3))
        assert await pipeline.load() is None
    assert pipeline.indexes.needed_bytes < 100_000
    pipeline.skipped_s += NO_ROOM_S
    assert await pipeline.load()


@pytest.mark.usefixtures("form")
async def test_the_pause_after_no_room_ends_with_the_tenant_that_it_was_for(storage, monkeypatch):
    force_gaps(monkeypatch, rows=20)
    monkeypatch.setattr(gaps, "SMALL_GAP_ROWS", 20)
    monkeypatch.setattr(gaps, "_MAX_COUNTED_ROWS", 50)
    await write(storage, *rows_of("folder", range(30)), *rows_of("doc", range(3_000)))
    pipeline = Pipeline(storage, index_bytes=60_000)
    pipeline.heads.now = lambda: 0.0
    await pipeline.load()
    await write(storage, deleted=rows_of("doc", range(100)))
    await pipeline.load()
    await pipeline.load()
    assert held(pipeline) == {"folder"}


@pytest.mark.slow
@pytest.mark.usefixtures("form")
@pytest.mark.parametrize(("slow_attempts", "is_back"), [(1, True), (2, False)])
async def test_only_attempts_that_are_slow_again_lengthen_the_pause(storage, monkeypatch, slow_attempts, is_back):
    async def count_slowly(*arguments):
        pipeline.skipped_s += 10
        return await storage.count_versions(*arguments)

    await write(storage, *rows_of("folder", range(30)), *rows_of("doc", range(5_000)))
    await write(storage, deleted=rows_of("doc", range(4_800)))
    pipeline = Pipeline(storage, index_bytes=200_000, advances_tokens=False)  # loads old versions
    with monkeypatch.context() as patch:
        patch.setattr(pipeline.store, "count_versions", count_slowly)
        for _ in range(slow_attempts):
            pipeline.skipped_s += 2 * NO_ROOM_S
            await pipeline.load()
    assert held(pipeline) == {"folder"}
    await storage.collect_garbage(0)
    pipeline.skipped_s += 2 * NO_ROOM_S
    await pipeline.load()
    assert ("doc" in held(pipeline)) == is_back


async def test_a_small_type_is_merged_less_often_while_the_budget_has_room(storage, monkeypatch):
    force_packing(monkeypatch, rows=100, merged_bytes=5_000)
    monkeypatch.setattr(part, "ROOMY_MERGED_BYTES", 50_000)
    await write(storage, *rows_of("doc", range(300)))
    tight, roomy = Pipeline(storage, index_bytes=200_000), Pipeline(storage)
    for first in range(300, 700, 20):
        await write(storage, *rows_of("doc", range(first, first + 20)))
        assert await tight.load()
        assert await roomy.load()
    assert 0 < 3 * roomy.indexes.loader.merges < tight.indexes.loader.merges


def breaking(scan, *, after):
    async def scan_versions(*arguments, **options):
        pages = 0
        async for page in scan(*arguments, **options):
            if pages == after:
                raise Unavailable("the connection broke")
            pages += 1
            yield page

    return scan_versions


class History:
    """Random writes, deletions, collections, drops and faults, in a tenant that competes with another for room."""

    def __init__(self, storage, chance):
        self.storage, self.chance = storage, chance
        self.budget = chance.choice((20_000, 50_000, 100_000, 200_000))
        self.node = Pipeline(storage, index_bytes=self.budget)
        self.rows = {name: [] for name in TYPES}
        self.written = 0

    async def run(self):
        events = [self.add] * 4 + [self.delete] * 2 + [self.collect, self.drop, self.fail, self.crowd, self.wait]
        for _ in range(14):
            await self.chance.choice(events)()
            if self.chance.random() < 0.7:
                await self.node.load()

    async def add(self):
        entity_type, count = self.chance.choice(TYPES), self.chance.choice((3, 30, 100, 400))
        rows = rows_of(entity_type, range(self.written, self.written + count), "x" * self.chance.choice((0, 0, 120)))
        self.written += count
        self.rows[entity_type] += rows
        await write(self.storage, *rows)

    async def delete(self):
        rows = self.rows[self.chance.choice(TYPES)]
        count = round(len(rows) * self.chance.choice((0.1, 0.9, 1)))
        await write(self.storage, deleted=rows[:count])
        del rows[:count]

    async def collect(self):
        await self.storage.collect_garbage(0)

    async def drop(self):
        for _, loaded in self.node.indexes.loaded:
            loaded.drop_type(self.chance.choice(TYPES))

    async def fail(self):
        async def refuse(*_arguments, **_options):
            self.node.skipped_s += 30  # as a statement that runs into its time limit
            raise Unavailable("the connection broke")

        store = self.node.store
        name = self.chance.choice(("scan_versions", "count_versions", "read_changes", "count_changes"))
        await self.chance.choice((self.add, self.delete))()
        setattr(store, name, breaking(store.scan_versions, after=1) if name == "scan_versions" else refuse)
        self.node.skipped_s += 10 * NO_ROOM_S
        await self.node.load()
        delattr(store, name)

    async def crowd(self):
        await write(self.storage, *rows_of("doc", range(self.budget // 600)), tenant="t2")
        await self.node.load("t2")

    async def wait(self):
        self.node.skipped_s += self.chance.choice((2, 100, 10_000))


@pytest.mark.extended
async def test_a_node_whose_checks_go_on_comes_to_hold_what_a_fresh_one_holds(storage, rounds, monkeypatch):
    monkeypatch.setattr(gaps, "_RETRY_S", 0)
    monkeypatch.setattr(gaps, "_ATTEMPTS", 2)
    monkeypatch.setattr(gaps, "SMALL_GAP_ROWS", 40)
    monkeypatch.setattr(gaps, "MIN_GAP_ROWS", 150)
    monkeypatch.setattr(loaded_tenant, "SHARED_SHARE", 0.2)
    force_gaps(monkeypatch, rows=10)
    for seed in rounds(400):
        chance = seeded(seed)
        force_packing(monkeypatch, rows=chance.choice((100, 400, 10**6)), merged_bytes=2_000)
        monkeypatch.setattr(tenant_index, "MIN_EXPIRED_ROWS", chance.choice((10, 100)))
        for tenant in ("t1", "t2"):
            await storage.tenants.delete(tenant)
            await storage.schemas.write(tenant, SCHEMA)
        history = History(storage, chance)
        await history.run()
        node, expected = history.node, set(TYPES)
        for share in (1, SLACK):
            fresh = Pipeline(storage, index_bytes=int(history.budget * share))
            await fresh.load()
            expected &= held(fresh)
        for _ in range(int(2 * estimates.LIFETIME_S / STEP_S) + 4):
            if held(node) >= expected:
                break
            node.skipped_s += STEP_S
            await node.load()
        assert held(node) >= expected, seed
        await node.load()
        assert node.indexes.size_bytes <= history.budget
        for name in held(node):
            (report,) = (each for each in dict(node.indexes.loaded)["t1"].report() if each.name == name)
            assert report.rows == len(history.rows[name]), seed
