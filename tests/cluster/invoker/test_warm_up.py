"""A node that joins loads the busy tenants of another one."""

from ringward.cluster.task_group import kept_running
from tests.support.patience import PATIENCE_S
from tests.support.pipeline import COSTLY, SCHEMA, Pipeline, write


async def test_busy_tenants_are_in_memory_when_the_loading_returns(storage, pipeline):
    await pipeline.load()
    assert pipeline.indexes.active == ["t1"]
    newcomer = Pipeline(storage, is_placed_here=lambda name: name == "deleted")
    preloader = newcomer.stack.preloader
    newcomer.indexes.pin("t1")
    preloader.take_over(["deleted"], first=["t1"])
    assert preloader.to_hand_over() == ["t1", "deleted"]
    async with kept_running(newcomer.indexes.run, preloader.run):
        await preloader.load(PATIENCE_S)
        assert newcomer.indexes.tenants == {"loading": 0, "complete": 1, "partial": 0}
    pipeline.skipped_s = 3600
    assert pipeline.indexes.active == []


async def test_a_tenant_placed_elsewhere_uses_free_memory_without_evicting(storage):
    pipeline = Pipeline(storage, is_placed_here=lambda _: False, cluster=COSTLY)
    held = await pipeline.load()
    await storage.schemas.write("t2", SCHEMA)
    await write(storage, *(f"doc:{n}#viewer@user:{n}" for n in range(200)), tenant="t2")
    pipeline.indexes.budget.max_bytes = (200 * 150 + held.size_bytes // 2) / 0.9  # room for either
    assert await pipeline.load("t2") is None
    assert (pipeline.indexes.active, pipeline.indexes.budget.evictions) == (["t1"], 0)
