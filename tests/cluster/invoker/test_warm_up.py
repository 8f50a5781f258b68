"""A node that joins evaluates the hottest questions of another one."""

from ringward.cluster.invoker.warm_up import WarmUp
from tests.cluster.invoker.pipeline import MEMBERSHIP, Pipeline, request, write


def warm_up(pipeline):
    return WarmUp(pipeline.cache, pipeline.invoker)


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
