"""A wide check costs what its smaller side costs, from the index, from cached entities and from the store."""

import pytest

from ringward.cluster.invoker.results import completed
from ringward.cluster.tenants.index import former_holders, tenant_index
from ringward.model.check import Context, Verdict
from ringward.model.errors import DepthExhausted
from ringward.model.tuples import RelationTuple
from tests.support.current_call import in_call
from tests.support.extended import if_slow
from tests.support.pipeline import Pipeline, request, write
from tests.support.width import COMPANY_SCHEMA, company

ANN = "group:g123#member@user:ann"
TEAMS = [f"g{number:03}" for number in range(1_000)]
SHARED = "doc:2#viewer@group:g#member"
VIEW = "doc:2#view"


@pytest.fixture(params=["index", *if_slow("hot"), "store"])
def over(request, storage):
    async def pipeline_over(*rows):
        await storage.schemas.write("t1", COMPANY_SCHEMA)
        await write(storage, *rows, deleted=["group:g#member@user:ann"])
        pipeline = Pipeline(storage, index_bytes=0 if request.param == "store" else 2**30)
        if request.param == "index":
            await pipeline.load()
        return pipeline

    return pipeline_over


async def cheaply(pipeline, *users, member=VIEW, **options):
    results = await pipeline.invoker.check(request(*users, member=member, **options))
    assert max(answer.check_count for answer in results.answers) < 250
    assert results.tally is None or results.tally.entities_read < 60 * len(users)
    return [answer.verdict() is Verdict.ALLOWED for answer in results.answers]


@pytest.mark.parametrize(
    ("permission", "rows", "verdicts"),
    [
        ("view", [SHARED, *company(3)], [True, False]),
        ("view", [f"doc:2#viewer@group:{team}#member" for team in TEAMS], [True, False]),
        ("view", [SHARED, *company(3), "group:g999#member@user:*"], [True, True]),
        ("view", [SHARED, "group:g#member@user:*", *(f"doc:2#banned@group:{t}#member" for t in TEAMS)], [False, True]),
        ("both", [SHARED, *company(3), *(f"doc:2#unit@group:{team}" for team in TEAMS)], [True, False]),
        ("work", ["doc:2#unit@group:g", *company(3, "sub@group:{}")], [True, False]),
        ("work", ["doc:2#unit@group:g", *company(3, "sub@group:{}"), "group:g1#suspended@user:ann"], [False, False]),
    ],
    ids=["nested", "usersets", "wildcard", "excluded", "arrow", "recursive arrow", "exclusion on the way"],
)
async def test_a_wide_check_visits_few_entities(over, permission, rows, verdicts):
    assert await cheaply(await over(ANN, *rows), "ann", "eve", member=f"doc:2#{permission}") == verdicts


async def test_a_tree_of_narrow_relations_is_wide(over):
    tree = [f"group:g{number // 2 or ''}#member@group:g{number}#member" for number in range(1, 1_024)]
    pipeline = await over(SHARED, "group:g1023#member@user:ann", *tree)
    assert await cheaply(pipeline, "ann", "eve") == [True, False]


async def test_a_member_that_an_attribute_allows_is_not_pruned(over):
    pipeline = await over("group:g999$open|boolean:true", *(f"doc:2#unit@group:{team}" for team in TEAMS))
    assert await pipeline.can("eve", member="doc:2#visit") == [True]


async def test_contextual_tuples_lead_into_the_company(over):
    pipeline = await over(SHARED, *company(3), "group:guests#member@user:eve")
    for row in ("group:g777#member@user:eve", "group:g77#member@group:guests#member"):
        context = Context((RelationTuple.parse(row),))
        assert await cheaply(pipeline, "eve", "kim", context=context) == [True, False]


async def test_a_narrow_check_does_not_list_the_groups_of_its_subject(over):
    pipeline = await over("doc:2#viewer@group:g999#member", *(f"group:{team}#member@user:ann" for team in TEAMS))
    assert await cheaply(pipeline, "ann") == [True]
    assert "list_ids" not in pipeline.store.calls


async def test_both_sides_may_be_wide(over, storage):
    pipeline = await over(SHARED, *company(3), *(f"group:x{number}#member@user:ann" for number in range(3_000)))
    assert await pipeline.can("ann", member=VIEW) == [False]
    await write(storage, "group:g999#member@group:x2999#member")
    assert await pipeline.can("ann", member=VIEW) == [True]


@pytest.mark.parametrize("subject", ["user:eve", "user:*", "group:guests#member"])
async def test_a_new_member_of_a_skipped_group_invalidates_a_denial(over, storage, subject):
    pipeline = await over(SHARED, *company(3), "group:guests#member@user:eve")
    assert await cheaply(pipeline, "eve") == [False]
    await write(storage, "group:g777#member@user:kim", "doc:3#viewer@group:guests#member")
    assert (await cheaply(pipeline, "eve"), pipeline.evaluations) == ([False], 1)
    await write(storage, f"group:g777#member@{subject}")
    assert await cheaply(pipeline, "eve") == [True]


@pytest.mark.parametrize("dropped", ["nothing", "rows of the subject", "subjects"])
async def test_an_old_token_sees_former_groups(over, storage, monkeypatch, dropped):
    monkeypatch.setattr(former_holders, "MAX_EXPIRED", 1 if dropped == "rows of the subject" else 32)
    monkeypatch.setattr(tenant_index, "MIN_EXPIRED_ROWS", 1 if dropped == "subjects" else 100)
    monkeypatch.setattr(tenant_index, "_LIVE_ROWS_PER_FORMER", 10**6)
    pipeline = await over(SHARED, *company(3), "group:club#member@user:ann")
    token = await write(storage, ANN)
    for row in (ANN, "group:club#member@user:ann", "group:g1#member@group:g12#member"):
        await write(storage, "group:g777#member@user:eve", deleted=[row])
    assert await cheaply(pipeline, "ann", "eve") == [False, True]
    with in_call(asks_for_snapshot=True):
        assert await cheaply(pipeline, "ann", "eve", snap_token=token) == [True, False]
    assert ("list_ids" not in pipeline.store.calls) == (dropped == "nothing" and bool(pipeline.indexes.loaded))


async def test_an_allowing_path_must_lie_within_the_depth(over):
    pipeline = await over(SHARED, *company(3), ANN)
    with pytest.raises(DepthExhausted):
        await pipeline.can("ann", member=VIEW, depth=4)
    assert await pipeline.can("ann", member=VIEW, depth=5) == [True]


async def test_a_long_chain_keeps_its_depth_error(over):
    pipeline = await over(SHARED, *(f"group:g{'0' * n}#member@group:g{'0' * n}0#member" for n in range(60)))
    with pytest.raises(DepthExhausted):
        await pipeline.can("eve", member=VIEW, depth=50)


async def test_a_check_that_waits_does_not_use_the_groups_of_a_later_head(over, storage):
    pipeline, asked = await over(SHARED, *company(3), ANN), request("ann", member=VIEW)
    earlier = await pipeline.at(asked)
    await write(storage, deleted=[ANN])
    assert await pipeline.can("ann", member=VIEW) == [False]
    (answer,) = (await completed(pipeline.invoker._answer(asked, earlier))).answers
    assert answer.outcome is Verdict.ALLOWED


async def test_a_colleague_reads_only_her_own_memberships(over):
    pipeline = await over(SHARED, *company(3), ANN, "group:g123#member@user:eve")
    assert await cheaply(pipeline, "ann") == [True]
    pipeline.store.calls.clear()
    assert await cheaply(pipeline, "eve") == [True]
    assert pipeline.store.calls.count("list_ids") <= 1
