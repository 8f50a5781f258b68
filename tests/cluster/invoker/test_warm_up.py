"""A node that joins evaluates the hottest questions of another one."""

from ringward.cluster.invoker.warm_up import WarmUp
from ringward.cluster.task_group import kept_running
from tests.support.pipeline import COSTLY, MEMBERSHIP, SCHEMA, Pipeline, request, write


def warm_up(pipeline):
    return WarmUp(pipeline.cache, pipeline.indexes, pipeline.invoker)


async def test_the_wanted_questions_with_most_hits_are_taken_over(storage, pipeline):
    for user, times in (("eve", 1), ("bob", 2), ("ann", 3), ("cem", 4)):
        for _ in range(times):
            await pipeline.can(user)
    given = await warm_up(pipeline).hottest(lambda one: one.questions[0].subject.id != "cem", 2)
    assert [one.questions[0].subject.id for one in given] == ["ann", "bob"]
    newcomer = Pipeline(storage)
    await warm_up(newcomer).take_over(given)
    assert all((await newcomer.invoker.check(request("ann", "bob"))).cached)
    assert newcomer.evaluations == 2
    await write(storage, deleted=[MEMBERSHIP])
    assert await newcomer.can("ann") == [False]


async def test_a_question_of_a_deleted_version_is_skipped(pipeline):
    taker = warm_up(pipeline)
    await taker.take_over([request("ann", schema_version="gone"), request("bob")])
    assert taker.taken == 1


async def test_busy_tenants_are_in_memory_when_the_loading_returns(storage, pipeline):
    await pipeline.load()
    assert pipeline.indexes.busy == ["t1"]
    newcomer = Pipeline(storage)
    async with kept_running(newcomer.indexes.run):
        await warm_up(newcomer).load(["deleted", "t1"])
        assert newcomer.indexes.tenants == {"loading": 0, "complete": 1, "partial": 0}
    pipeline.skipped_s = 3600
    assert pipeline.indexes.busy == []


async def test_a_tenant_placed_elsewhere_uses_free_memory_without_evicting(storage):
    pipeline = Pipeline(storage, is_placed_here=lambda _: False, cluster=COSTLY)
    held = await pipeline.load()
    await storage.schemas.write("t2", SCHEMA)
    await write(storage, *(f"doc:{n}#viewer@user:{n}" for n in range(200)), tenant="t2")
    pipeline.indexes._budget.max_bytes = (200 * 150 + held.size_bytes // 2) / 0.9  # room for either
    assert await pipeline.load("t2") is None
    assert (pipeline.indexes.busy, pipeline.indexes.evictions) == (["t1"], 0)
