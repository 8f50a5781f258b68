"""Undo, the history and the past, when a standby is promoted that lacks the newest writes."""

import asyncio
from contextlib import ExitStack
from datetime import UTC, datetime

import asyncpg
import grpc
import pytest

from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1 import insight_pb2, past_pb2
from ringward.sdk.steps import Call
from ringward.storage.postgres.settings import PostgresSettings
from ringward.tools.client.connection import CallFailed, NodeAccess, connected
from ringward.tools.client.past import PastClient
from tests.corrections.undo_calls import ALL_DOCS, BAN, as_call, call, outcomes, undo
from tests.support.client import check_request
from tests.support.eventually import eventually
from tests.support.insight_calls import history
from tests.support.insight_nodes import SCHEMA, refusal, running
from tests.support.postgres import HOLD_COMMITS, migrate, postgres_server, replica_of
from tests.support.server_name import ServerName

pytestmark = pytest.mark.extended

GRANT = "doc:1#viewer@user:ann"
VIEW = "doc:1#view@user:ann"


class Site:
    """A node whose database has ``GRANT``."""

    def __init__(self, node, primary, name, servers):
        self.client = node.client
        self.address = node.node.grpc_address
        self.primary = primary
        self._name = name
        self._servers = servers
        self._standby = None

    def begin_to_lose_writes(self):
        self._standby = self._servers.enter_context(replica_of(self.primary))
        self._standby.stop()

    def fail_over(self):
        self.primary.stop("immediate")
        self._servers.callback(self.primary.start)  # its context ends by stopping it
        self._standby.start()
        self._standby.execute("SELECT pg_promote()")
        self._name.server_port = self._standby.port

    async def recovered(self):
        async def writes():
            try:
                return await self.client.write("group:other#member@user:zoe")
            except grpc.aio.AioRpcError:
                return False

        await eventually(writes)


@pytest.fixture
async def site():
    with postgres_server(synchronous_commit="on") as primary, ExitStack() as servers:
        await asyncio.to_thread(migrate, primary.uri())
        name = ServerName(primary.port)
        async with name.listening():
            uri = primary.uri().replace(f":{primary.port}", f":{name.port}")
            async with running(DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri))) as node:
                await node.client.write_schema(SCHEMA)
                await node.client.write(GRANT)
                yield Site(node, primary, name, servers)


def apply(client, plan):
    return call(client, "Apply", plan_id=plan.summary.plan_id, plan_token=plan.summary.plan_token)


async def revoke_again(client):
    await client.write(GRANT)
    await client.call("Changes.Delete", ALL_DOCS)


async def test_a_plan_whose_changes_are_partly_lost_is_outdated(site):
    await as_call(site.client).call("Changes.Delete", ALL_DOCS)
    site.begin_to_lose_writes()
    await as_call(site.client).write(BAN)
    plan = await call(site.client, "Plan")
    site.fail_over()
    await site.recovered()
    assert "plan again" in (await refusal(apply(site.client, plan)))[1]
    assert outcomes(await undo(site.client)) == {GRANT: "RESTORE"}


async def test_a_row_that_the_plan_leaves_is_not_restored_once_its_revocation_is_lost(site):
    await as_call(site.client).call("Changes.Delete", ALL_DOCS)
    site.begin_to_lose_writes()
    await revoke_again(site.client)
    plan = await call(site.client, "Plan")
    assert outcomes(plan) == {GRANT: "CHANGED"}
    site.fail_over()
    await site.recovered()
    assert "failover" in (await refusal(apply(site.client, plan)))[1]
    assert not await site.client.can(VIEW)


async def test_an_undo_that_is_lost_can_be_applied_again(site):
    await as_call(site.client).call("Changes.Delete", ALL_DOCS)
    plan = await call(site.client, "Plan")
    site.begin_to_lose_writes()
    await apply(site.client, plan)
    site.fail_over()
    await site.recovered()
    assert not await site.client.can(VIEW)
    assert outcomes(await apply(site.client, plan)) == {GRANT: "RESTORE"}
    assert await site.client.can(VIEW)


@pytest.mark.parametrize("loses_revocation", [False, True])
async def test_an_undo_in_its_commit_is_retried_only_if_nothing_was_lost(site, loses_revocation):
    await as_call(site.client).call("Changes.Delete", ALL_DOCS)
    site.begin_to_lose_writes()
    if loses_revocation:
        await revoke_again(site.client)
    holder = await asyncpg.connect(site.primary.uri())
    await holder.execute(HOLD_COMMITS)
    applying = asyncio.create_task(undo(site.client))
    await eventually(lambda: holder.fetchval("SELECT count(*) FROM pg_locks WHERE classid = 1 AND NOT granted"))
    site.fail_over()
    holder.terminate()
    if loses_revocation:
        assert "failover" in (await refusal(applying))[1]
    else:
        assert outcomes(await applying) == {GRANT: "RESTORE"}
    await site.recovered()
    assert await site.client.can(VIEW) != loses_revocation


async def test_pages_of_the_history_go_on_with_all_entries_that_survived(site):
    survivors = await history(site.client)
    site.begin_to_lose_writes()
    await site.client.write(BAN, "doc:2#viewer@user:ann")
    first = await site.client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id="t1", page_size=1))
    site.fail_over()
    await site.recovered()
    assert await history(site.client, continuous_token=first.continuous_token) == survivors
    assert first.entries[0].id not in {entry.id for entry in await history(site.client)}


async def test_the_past_lacks_lost_writes_and_refuses_their_tokens(site):
    def ask(**moment):
        return site.client.call("Past.Ask", past_pb2.PastRequest(tenant_id="t1", check=check_request(VIEW), **moment))

    kept = await ask(time=datetime.now(UTC))
    site.begin_to_lose_writes()
    await site.client.write(BAN)
    lost = await ask(time=datetime.now(UTC))
    assert lost.check.can == base_pb2.CHECK_RESULT_DENIED
    site.fail_over()
    await site.recovered()
    await site.client.call("Changes.Delete", ALL_DOCS)
    assert "lost in a restore or a failover" in (await refusal(ask(snap_token=lost.moment.snap_token)))[1]
    for moment in ({"snap_token": kept.moment.snap_token}, {"time": kept.moment.time}, {"time": lost.moment.time}):
        assert (await ask(**moment)).check.can == base_pb2.CHECK_RESULT_ALLOWED
    assert (await ask(time=datetime.now(UTC))).check.can == base_pb2.CHECK_RESULT_DENIED


async def test_one_command_never_mixes_answers_from_before_and_after_a_loss(site):
    check = Call("/base.v1.Permission/Check", check_request(VIEW), service_pb2.PermissionCheckResponse)
    with connected(NodeAccess(address=site.address, tenant="t1", token="auditor")) as node:
        kept = PastClient(node, datetime.now(UTC))
        site.begin_to_lose_writes()
        await site.client.write(BAN)
        lost = PastClient(node, datetime.now(UTC))
        for past in (kept, lost):
            await asyncio.to_thread(past.perform, check)
        site.fail_over()
        await site.recovered()
        assert (await asyncio.to_thread(kept.perform, check)).can == base_pb2.CHECK_RESULT_ALLOWED
        with pytest.raises(CallFailed, match="run the command again"):
            await asyncio.to_thread(lost.perform, check)
