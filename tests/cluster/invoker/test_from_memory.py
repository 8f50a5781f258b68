"""A node that holds a tenant answers from memory, with tokens and times, and through an outage; in virtual time."""

import asyncio
from functools import partial

import pytest

from ringward.api.rpc.reads import state_request
from ringward.cluster.tenants import Residency
from ringward.cluster.tenants.index import read_ahead
from ringward.model.conditions import ID
from ringward.model.current_call import EXACT
from ringward.model.errors import Unavailable
from ringward.model.lookup import FilterRequest
from ringward.model.tuples import SubjectRef
from tests.cluster.invoker.failing_database import BOUND, SCHEMA, FollowingNode, failing_database, period
from tests.cluster.invoker.leased_cluster import now
from tests.support.current_call import in_call
from tests.support.leaping_loop import leaping

ANN, BAN = "doc:1#viewer@user:ann", "doc:1#banned@user:ann"


def story(test):
    """Run a test in virtual time, with a database."""

    def run(tmp_path):
        async def with_database():
            async with failing_database(tmp_path) as database:
                await test(database)

        leaping(with_database())

    return run


async def until(second):
    await asyncio.sleep(second - now())


async def lose(database, how="refusing"):
    await asyncio.sleep(3)
    database.outage = how
    await asyncio.sleep(3)


async def at_once(call):
    began_at = now()
    answer = await call
    assert now() == began_at
    return answer


@story
async def test_a_stored_token_sees_the_last_head_in_an_outage(database):
    token = await database.grant(ANN, "doc:2#viewer@user:ann", "doc:2#banned@user:ann", "doc:3#viewer@user:ann")
    await database.grant("doc:4#viewer@user:ann", deleted=[ANN, "doc:2#banned@user:ann"])
    async with FollowingNode(database).running() as node:
        await lose(database)
        is_allowed, state = await node.check(1, "ann", snap_token=token)
        assert (is_allowed, state.age_s > 3) == (False, True)
        assert (await node.docs("ann", snap_token=token))[0] == ["2", "3", "4"]
        assert (await node.docs("ann", snap_token=token, beyond="2"))[0] == ["3", "4"]
        assert (await node.users("1", snap_token=token))[0] == []
        with pytest.raises(Unavailable):
            await node.can(1, "ann", snap_token=await database.grant(BAN))


@story
async def test_at_snapshot_a_stored_token_serves_checks_pages_and_filters_in_an_outage(database):
    token = await database.grant(ANN, "doc:2#viewer@user:ann", "doc:2#banned@user:ann", "doc:3#viewer@user:ann")
    await database.grant("doc:4#viewer@user:ann", deleted=[ANN, "doc:2#banned@user:ann"])
    async with FollowingNode(database, advances_tokens=False).running() as node:
        await lose(database)
        is_allowed, state = await node.check(1, "ann", snap_token=token)
        assert (is_allowed, state.age_s > 3) == (True, True)
        assert (await node.docs("ann", snap_token=token))[0] == ["1", "3"]
        assert (await node.docs("ann", snap_token=token, beyond="1"))[0] == ["3"]
        assert (await node.users("1", snap_token=token))[0] == ["ann"]
        asked = FilterRequest(
            "t1", "doc", "viewer", SubjectRef("user", "ann"), depth=20, snap_token=token, columns=("viewer@user",)
        )
        found = await node.invoker.resolver.answer(
            state_request(asked, BOUND), partial(node.invoker.lookups.filter, asked)
        )
        assert {each.column: each.values for each in found.condition.operands} == {"viewer@user": {"ann"}, ID: {*"234"}}
        with pytest.raises(Unavailable):
            await node.can(1, "ann", snap_token=await database.grant(BAN))


@story
async def test_only_a_call_that_reads_an_uncertain_end_waits(database):
    await database.grant("doc:1#viewer@group:g#member", *(f"group:g#member@user:{each}" for each in range(50)))
    await database.grant("group:g#member@user:ann", times=period(end=30))
    async with FollowingNode(database).running() as node:
        await lose(database, "silent")
        await until(26)
        assert await at_once(node.can(1, "ann"))
        await until(29)
        assert await at_once(node.can(1, 7))
        assert (await at_once(node.docs("7")))[0] == ["1"]
        with in_call(left_s=1), pytest.raises(Unavailable, match="starts or ends about now"):
            await node.can(1, "ann")
        assert now() < 29.1
        assert not await node.can(1, "ann")
        assert 30 < now() < 33


@story
async def test_a_start_is_found_behind_a_wide_relation(database):
    await database.grant(*(f"doc:1#viewer@group:{each}#member" for each in range(90)))
    await database.grant("group:77#member@user:ann", times=period(10, 20))
    async with FollowingNode(database).running() as node:
        await lose(database)
        for second, expected in ((7, False), (15, True), (25, False)):
            await until(second)
            assert [await at_once(node.can(1, "ann")) for _ in range(2)] == [expected] * 2


@story
async def test_an_unrelated_end_costs_neither_a_round_trip_nor_a_cached_answer(database):
    await database.grant(ANN)
    await database.grant("doc:1#viewer@user:ben", times=period(end=5))
    async with FollowingNode(database).running() as node:
        await until(4.5)
        await node.can(1, "ann")
        for step in range(-5, 30):
            await until(5 + step / 200)
            assert await at_once(node.can(1, "ann"))
        assert node.stack.evaluator.rounds.count == 1


@story
async def test_a_node_that_is_cut_off_misses_a_cancelled_start_and_an_extended_ban(database):
    await database.grant(ANN)
    await database.grant(BAN, times=period(end=10))
    await database.grant("doc:2#viewer@user:ann", times=period(start=10))
    async with FollowingNode(database).running() as node:
        await lose(database)
        await database.grant(BAN, times=period(end=1000), deleted=["doc:2#viewer@user:ann"])
        await until(15)
        assert (await node.docs("ann"))[0] == ["1", "2"]
        database.outage = None
        await until(16)
        assert (await node.docs("ann"))[0] == []


@story
async def test_an_ended_grant_does_not_return_on_a_primary_whose_clock_is_behind(database):
    await database.grant(ANN, times=period(end=10))
    database.replicate()
    async with FollowingNode(database).running() as node:
        await lose(database)
        await until(12)
        assert not await node.can(1, "ann")
        database.behind_s = 4
        await database.promote()
        for _ in range(12):
            assert not await node.can(1, "ann", bound=EXACT)
            await asyncio.sleep(0.25)
        await until(70)
        assert node.heads.known("t1").reading.lead_s == 0


@story
async def test_a_node_that_starts_after_a_failover_goes_on_from_the_time_of_the_last_write(database):
    await database.grant(ANN, times=period(end=10))
    await until(12)
    await database.grant("doc:2#viewer@user:ann")
    database.replicate()
    database.behind_s = 100
    await database.promote()
    await database.grant("doc:3#viewer@user:ann")
    async with FollowingNode(database).running() as node:
        assert not await node.can(1, "ann", bound=EXACT)


@story
async def test_the_window_opens_in_time_and_frees_its_memory(database):
    await database.grant(ANN, times=period(end=120))
    async with FollowingNode(database).running() as node:
        await until(40)
        assert database.scans == 0
        size_bytes = node.stack.indexes.size_bytes
        await until(52)
        assert node.stack.indexes.size_bytes > size_bytes
        await until(130)
        assert node.heads.known("t1").schedule is None
        assert database.scans <= 3


@story
async def test_an_outage_fails_calls_from_the_first_end_that_did_not_fit(database):
    await database.grant(ANN, times=period(end=10))
    await database.grant("doc:2#viewer@user:ann", "doc:3#viewer@user:ann", times=period(end=20))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(read_ahead, "MAX_ROWS", 2)
        patch.setattr(read_ahead, "_ROWS_PER_SLICE", 1)
        async with FollowingNode(database).running() as node:
            await lose(database)
            await until(15)
            assert (await node.docs("ann"))[0] == ["2", "3"]
            await until(25)
            with pytest.raises(Unavailable):
                await node.docs("ann")


@story
async def test_checks_fail_quickly_once_the_writer_has_been_silent_beyond_the_bound(database):
    await database.grant(ANN)
    async with FollowingNode(database).running() as node:
        await lose(database, "silent")
        for bound in (EXACT, BOUND, EXACT):
            with pytest.raises(Unavailable, match="has not replied for over 60 s"):
                await node.can(1, "ann", bound=bound)
            assert 62 < now() < 65
        database.outage = None
        await asyncio.sleep(1)
        assert await node.can(1, "ann", bound=EXACT)


async def add_tenants(database, *names, rows=1):
    for name in names:
        await database.schemas.write(name, SCHEMA)
        await database.grant(*(f"doc:{each}#viewer@user:ann" for each in range(rows)), tenant=name)


def held_by(node):
    indexes = node.stack.indexes
    return {name for name, _ in indexes.loaded if indexes.residency(name) >= Residency.ALL_TYPES}


@story
async def test_preloading_takes_ids_and_prefixes(database):
    await add_tenants(database, "a-1", "a-2", "b", "c")
    async with FollowingNode(database, preload=("a-*", "b", "missing")).running() as node:
        assert held_by(node) == {"a-1", "a-2", "b"}
        database.outage = "refusing"
        assert await node.can(0, "ann", tenant="a-2")


@story
async def test_preloading_goes_on_after_an_outage(database):
    await add_tenants(database, *"abcdef")
    loop = asyncio.get_running_loop()
    loop.call_later(0.13, setattr, database, "outage", "refusing")
    loop.call_later(5, setattr, database, "outage", None)
    async with FollowingNode(database).running() as node:
        assert held_by(node) == {*"abcdef", "t1"}
        assert 5 < now() < 10


@story
async def test_preloaded_tenants_take_only_free_room_and_yield_it_at_once(database):
    await add_tenants(database, *"abcd", rows=100)
    async with FollowingNode(database, preload=tuple("abcd"), index_bytes=100_000).running() as node:
        assert held_by(node) == {"a", "b"}
        assert sorted(node.stack.preloader.unfit) == ["c", "d"]
        await node.can(0, "ann", tenant="d")
        await node.stack.indexes.settled()
        assert "d" in held_by(node)
        assert node.stack.preloader.unfit == ["c"]
