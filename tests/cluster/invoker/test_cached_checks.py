"""Cache, single flight and evaluation: what each request costs, and that its answer stays exact."""

import asyncio

import pytest

from ringward.api.rpc.permission import PermissionService
from ringward.cluster.invoker.state.state import StateRequest
from ringward.convert import RESULTS
from ringward.model.check import Context, PermissionsRequest, Verdict
from ringward.model.current_call import EXACT
from ringward.model.errors import DepthExhausted, InvalidRequest
from ringward.model.lookup import EntitiesRequest, PageOf, SubjectsRequest
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from tests.support.current_call import in_call
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, request, write

ANN, DOC = SubjectRef("user", "ann"), EntityRef("doc", "1")
BOB_IS_MEMBER = Context((RelationTuple.parse("group:g#member@user:bob"),))


@pytest.fixture(params=["loaded", "cached entities", "no index"])
async def pipeline(request, storage):
    pipeline = Pipeline(storage, index_bytes=0 if request.param == "no index" else 2**20)
    if request.param == "loaded":
        assert await pipeline.load()
    return pipeline


async def test_a_question_is_evaluated_once(pipeline):
    assert [await pipeline.can("ann") for _ in range(3)] == [[True]] * 3
    assert pipeline.evaluations == 1


async def test_only_a_relevant_write_invalidates(storage, pipeline):
    await pipeline.can("ann")
    await write(storage, "group:g#member@user:bob")
    assert (await pipeline.can("ann"), pipeline.evaluations) == ([True], 1)
    await write(storage, deleted=[MEMBERSHIP])
    assert await pipeline.can("ann", "bob") == [False, True]


async def test_an_answer_at_an_old_snapshot_is_cached_beside_that_of_the_head(storage, pipeline):
    before = await write(storage)
    await pipeline.can("ann")
    await write(storage, deleted=[MEMBERSHIP])
    for _ in range(2):
        assert await pipeline.can("ann") == [False]
        assert await pipeline.can("ann", snap_token=before) == [False]
        with in_call(asks_for_snapshot=True):
            assert await pipeline.can("ann", snap_token=before) == [True]
    assert pipeline.evaluations == 3


async def test_a_current_token_and_version_share_the_entry_of_the_head(storage, pipeline):
    version = (await pipeline.invoker.check(request("ann"))).state.schema_version
    assert await pipeline.can("ann", snap_token=await write(storage), schema_version=version) == [True]
    assert pipeline.evaluations == 1


async def test_a_token_beyond_the_head_is_replaced_or_refused(storage, pipeline):
    token = encode_snap_token(Snapshot.at_commit(100), storage.mark)
    await pipeline.can("ann")
    assert (await pipeline.invoker.resolver.resolve(StateRequest("t1", token))).state.is_token_replaced
    with pytest.raises(InvalidRequest, match="another database"):
        await pipeline.resolve("t1", token)


async def test_bulk_questions_are_evaluated_together_and_cached_one_by_one(pipeline):
    await pipeline.can("ann")
    assert await pipeline.can("bob", "ann", "cem", "bob") == [False, True, False, False]
    assert await pipeline.can("cem") == [False]
    assert await pipeline.can("cem", "bob") == [False, False]
    assert pipeline.evaluations == 2


async def test_contextual_tuples_are_part_of_the_key(pipeline):
    assert await pipeline.can("bob") == [False]
    assert await pipeline.can("bob", context=BOB_IS_MEMBER) == [True]
    assert await pipeline.can("bob") == [False]


async def test_only_context_data_that_a_permission_reads_is_part_of_the_key(pipeline):
    for number, clearance in enumerate((1.0, -1.0, 1.0, -1.0)):
        context = Context(data={"clearance": clearance, "request": str(number)})
        assert await pipeline.can("ann", context=context) == [True]
        assert await pipeline.can("ann", member="doc:1#open", context=context) == [clearance > 0]
    await pipeline.can("ann")
    assert pipeline.evaluations == 3


async def test_a_cached_answer_needs_its_depth_and_a_failure_is_not_cached(pipeline):
    assert await pipeline.can("ann") == [True]
    for _ in range(2):
        with pytest.raises(DepthExhausted):
            await pipeline.can("ann", depth=0)
    assert (await pipeline.can("ann"), pipeline.evaluations) == ([True], 3)


async def test_a_write_costs_other_tenants_no_statement_entry_or_revision(storage, pipeline):
    await storage.schemas.write("t2", SCHEMA)
    await pipeline.can("ann", tenant="t2")
    await pipeline.can("ann")
    revision = pipeline.invoker.revision("t1", 0)
    await write(storage, GRANT, MEMBERSHIP, tenant="t2")
    pipeline.store.calls.clear()
    assert await pipeline.can("ann") == [True]
    assert (pipeline.store.calls, pipeline.evaluations) == (["read_head"], 2)
    assert pipeline.invoker.revision("t1", 0) is revision is not None
    assert await pipeline.can("ann", tenant="t2") == [True]


async def test_a_loaded_tenant_reads_only_heads(storage):
    before = await write(storage, "doc:1$level|integer:2", "doc:1#viewer@user:eve")
    token = await write(storage, deleted=["doc:1#viewer@user:eve"])
    pipeline = Pipeline(storage, answer_cache_bytes=0, advances_tokens=False)
    cleared = Context(data={"clearance": 2.0})
    invoker = pipeline.invoker
    await pipeline.load()
    pipeline.store.calls.clear()
    version = pipeline.heads.known("t1").schema_version
    assert await pipeline.can("eve", snap_token=before) == [True]
    assert await pipeline.can("eve", snap_token=token, schema_version=version) == [False]
    assert await pipeline.can("bob", context=BOB_IS_MEMBER) == [True]
    assert await pipeline.can("ann", member="doc:1#open", context=cleared) == [True]
    assert await pipeline.can("ann", *map(str, range(49))) == [True] + [False] * 49
    service = PermissionService(invoker)
    response = await service.subject_permission(
        PermissionsRequest("t1", DOC, ANN, depth=20, with_relations=True, context=cleared)
    )
    assert set(response.results.values()) == {RESULTS[Verdict.ALLOWED]}
    entities = await service.lookup_entity(PageOf(EntitiesRequest("t1", "doc", "view", ANN, depth=20), 10))
    assert entities.entity_ids == ["1"]
    subjects = await service.lookup_subject(PageOf(SubjectsRequest("t1", DOC, "view", "user", ""), 10))
    assert subjects.subject_ids == ["ann"]
    assert pipeline.store.calls == ["read_head"] * 8


async def test_concurrent_equal_questions_share_an_evaluation(storage):
    pipeline = Pipeline(storage, index_bytes=0)
    await pipeline.load()
    async with pipeline.store.locks["read"]:
        checks = asyncio.gather(*(pipeline.invoker.submit(request("ann"), 0) for _ in range(10)))
        await pipeline.store.called("read")
    assert [results.answers[0].outcome for results in await checks] == [Verdict.ALLOWED] * 10
    assert pipeline.evaluations == 1


async def test_a_check_after_a_write_does_not_join_an_earlier_evaluation(storage):
    pipeline = Pipeline(storage, index_bytes=0)
    async with pipeline.store.locks["read"]:
        earlier = asyncio.create_task(pipeline.can("ann"))
        await pipeline.store.called("read")
        await write(storage, deleted=[MEMBERSHIP])
        await pipeline.invoker.resolver.refresh(["t1"], EXACT)
        later = asyncio.ensure_future(pipeline.invoker.submit(request("ann"), 0))
        await asyncio.sleep(0)
    assert (await earlier, (await later).answers[0].outcome) == ([True], Verdict.DENIED)
    assert await pipeline.can("ann") == [False]


async def test_reads_of_evaluations_are_counted(storage):
    pipeline = Pipeline(storage, index_bytes=0)
    costs = pipeline.stack.evaluator
    await pipeline.can("ann")
    assert costs.rounds.sum >= costs.reads.sum == costs.entities_read.sum == 2  # the document, then the group
    await pipeline.can("bob", "cem")
    assert (costs.reads.sum, costs.entities_read.sum) == (4, 6)


async def test_a_cancelled_evaluation_is_counted(storage):
    pipeline = Pipeline(storage, index_bytes=0)
    async with pipeline.store.locks["read"]:
        check = asyncio.create_task(pipeline.can("ann"))
        await pipeline.store.called("read")
        check.cancel()
        await asyncio.wait([check])
    assert (pipeline.evaluations, pipeline.stack.evaluator.reads.sum) == (1, 1)
