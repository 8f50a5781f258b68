"""Which calls the read lease spares a round trip, and what it costs the database; in virtual time."""

import asyncio
from contextlib import asynccontextmanager, suppress
from functools import wraps
from unittest.mock import patch

import pytest

from ringward.cluster.task_group import kept_running
from ringward.model.errors import InvalidRequest, NotFound
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.storage.lease import CLOCK_MARGIN, ReadLease, change_lease, outlast
from tests.cluster.invoker.leased_cluster import LeasedDatabase, LeasedNode, now
from tests.support.leaping_loop import leaping
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, write
from tests.support.seeds import seeded

DOC = {"type": "doc", "id": "1"}
ANN = {"type": "user", "id": "ann"}


def in_virtual_time(test):
    @wraps(test)
    def run(**arguments):
        leaping(test(**arguments))

    return run


@asynccontextmanager
async def leased(lease_ms=400, distance_s=0.07, tenants=("t1",)):
    database = await LeasedDatabase.open()
    node = LeasedNode(database, distance_s=distance_s)
    await change_lease(database.lease, lease_ms)
    try:
        async with kept_running(node.run):
            for name in tenants:
                await database.schemas.write(name, SCHEMA)
                await write(database.storage, GRANT, MEMBERSHIP, tenant=name)
            for pause_s in (3, 1):
                await asyncio.gather(*(can(node, name) for name in tenants))
                await asyncio.sleep(pause_s)
            yield database, node
    finally:
        await database.close()


async def can(node, tenant="t1", **metadata):
    fields = {"entity": DOC, "permission": "view", "subject": ANN, "metadata": {"depth": 20, **metadata}}
    return (await node.call("/base.v1.Permission/Check", tenant_id=tenant, **fields)).can == CHECK_RESULT_ALLOWED


async def waits(call):
    began_at = now()
    with suppress(NotFound):
        await call
    return now() > began_at


def counting_reads(database):
    return patch.object(database, "read_head", side_effect=database.read_head)


@pytest.mark.slow
@pytest.mark.parametrize(("lease_ms", "distance_s"), [(50, 0.01), (400, 0.07)])
@in_virtual_time
async def test_no_check_waits_beside_writes_and_the_statements_depend_only_on_the_lease(lease_ms, distance_s):
    chance = seeded(0)
    names = [f"t{number}" for number in range(10)]
    async with leased(lease_ms, distance_s, names) as (database, node):
        waited = node.heads.lease.waited
        with counting_reads(database) as read_head:
            for number in range(200):
                if number % 10 == 0:
                    name = chance.choice(names)
                    await write(database.storage, f"group:g#member@user:{number}", tenant=name)
                assert not await waits(can(node, name))
                await asyncio.sleep(0.01)
        assert read_head.call_count == pytest.approx(2 * 3000 / lease_ms, abs=1)
        assert (node.heads.lease.waited, node.heads.lease.needed_ms) == (waited, 0)


@in_virtual_time
async def test_renewals_end_without_checks_and_begin_again():
    async with leased() as (database, node):
        await asyncio.sleep(7)
        with counting_reads(database) as read_head:
            await asyncio.sleep(60)
        assert not read_head.called
        waited = node.heads.lease.waited
        assert await waits(can(node))
        await asyncio.sleep(1)
        assert not await waits(can(node))
        assert node.heads.lease.waited == waited + 1


@in_virtual_time
async def test_only_questions_about_permissions_use_the_lease():
    view = {"permission": "view", "metadata": {"depth": 20}}
    calls = {
        "/base.v1.Permission/LookupEntity": {"entity_type": "doc", "subject": ANN, **view},
        "/base.v1.Permission/LookupSubject": {"entity": DOC, "subject_reference": {"type": "user"}, **view},
        "/ringward.v1.Lookup/Filter": {"entity_type": "doc", "subject": ANN, **view},
        "/ringward.v1.Insight/Explain": {"entity": DOC, "subject": ANN, **view},
        "/base.v1.Data/ReadRelationships": {"metadata": {}, "filter": {}},
    }
    async with leased() as (_, node):
        waiting = [rpc for rpc, fields in calls.items() if await waits(node.call(rpc, tenant_id="t1", **fields))]
        assert waiting == [*calls][-2:]


@in_virtual_time
async def test_a_new_token_tenant_or_schema_version_is_not_refused():
    async with leased() as (database, node):
        assert not await can(node, snap_token=await write(database.storage, deleted=[GRANT]))
        await write(database.storage, GRANT)
        assert await can(node, schema_version=await database.schemas.write("t1", SCHEMA))
        assert await waits(can(node, "new"))
        await database.schemas.write("new", SCHEMA)
        assert not await can(node, "new")


@in_virtual_time
async def test_a_leased_tenant_does_not_wait_for_the_read_of_another():
    async with leased() as (_, node):
        other = asyncio.create_task(waits(can(node, "new")))
        await asyncio.sleep(0.001)
        assert not await waits(can(node))
        assert await other


@in_virtual_time
async def test_a_grant_ends_on_time():
    async with leased() as (_, node):
        ends_at = int(now()) + 3
        membership = {"entity": {"type": "group", "id": "g"}, "relation": "member", "subject": ANN}
        relationships = [{"tuple": membership, "ends_at": {"seconds": ends_at}}]
        await node.call("/ringward.v1.Changes/Apply", tenant_id="t1", relationships=relationships)
        assert await can(node)
        await asyncio.sleep(ends_at - now())
        assert node.invoker.revision("t1", node.clock()) is None
        assert not await can(node)


@in_virtual_time
async def test_a_lease_that_is_too_short_is_not_renewed_and_names_one_that_would_do():
    async with leased(50) as (database, node):
        with counting_reads(database) as read_head:
            assert await waits(can(node))
            await asyncio.sleep(1)
        assert read_head.call_count == 1
        await change_lease(database.lease, node.heads.lease.needed_ms)
        for _ in range(4):
            await can(node)
            await asyncio.sleep(1)
        assert not await waits(can(node))


@in_virtual_time
async def test_checks_keep_their_lease_while_it_is_raised_or_lowered():
    async with leased() as (database, node):
        for lease_ms in (1000, 400):
            await change_lease(database.lease, lease_ms, clock=now)
            for _ in range(6):
                assert not await waits(can(node))
                await asyncio.sleep(0.5)


@in_virtual_time
async def test_a_change_that_was_killed_is_finished_by_repeating_it():
    async with leased() as (database, _):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(change_lease(database.lease, 0, clock=now), 0.1)
        with pytest.raises(InvalidRequest, match="1001 ms"):
            await change_lease(database.lease, 1001)
        assert database.leases[-1] == ReadLease(0, 400, 2)
        assert await change_lease(database.lease, 0, clock=now) == database.leases[-1] == ReadLease(0, 0, 3)


@in_virtual_time
async def test_a_wait_goes_on_if_its_timer_fires_early():
    await outlast(1, since=0, clock=lambda: now() / 2)
    assert now() / 2 >= CLOCK_MARGIN
