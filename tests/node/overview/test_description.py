"""A real node names its busiest tenants, and judges its writes; a scoped key learns nothing of other tenants."""

import asyncio
import json
from contextlib import AsyncExitStack, suppress
from itertools import count

import aiohttp
import grpc
import pytest

from ringward.api.limits.overload import OverloadControl
from ringward.api.rpc.data import DataService
from ringward.api.settings import WatchSettings
from ringward.auth.settings import KeyFileSettings, PresharedSettings
from ringward.model.errors import Unavailable
from ringward.node import activity
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GrpcTransport
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.call_metrics import RpcCalls
from tests.support.client import Client
from tests.support.eventually import eventually
from tests.support.needs import if_native
from tests.support.postgres import migrate, postgres_server
from tests.support.reporting import SCHEMA, described, opened

TRANSPORTS = [if_native(GrpcTransport.AUTO), pytest.param(GrpcTransport.GRPCIO, marks=pytest.mark.slow)]
QUESTION = "doc:a#viewer@user:ann"
ENTITY, SUBJECT = {"type": "doc", "id": "a"}, {"type": "user", "id": "ann"}
CHECK = {"metadata": {"depth": 9}, "entity": ENTITY, "permission": "viewer", "subject": SUBJECT}
EVALUATION = {"resource": ENTITY, "action": {"name": "viewer"}, "subject": SUBJECT}
LOOKUP = {"metadata": {"depth": 9}, "entity_type": "doc", "permission": "viewer", "subject": SUBJECT}


async def busiest(client, **request):
    response = await described(client, **request)
    assert response.busiest_tenants == response.nodes[0].load.busiest_tenants
    return {each.tenant_id: (each.calls, each.errors) for each in response.busiest_tenants.tenants}


async def post(node, path, body):
    async with aiohttp.request("POST", node.rest_url + path, json=body) as response:
        await response.read()
        return response.status


async def fails(call):
    with pytest.raises(grpc.aio.AioRpcError):
        await call


@pytest.mark.usefixtures("endless_step")
@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_each_call_counts_once_for_its_tenant_on_every_path(transport, monkeypatch):
    replayed = []
    answered_together = RpcCalls.answered_together

    def note_replay(self, calls, *more):
        replayed.append(calls)
        answered_together(self, calls, *more)

    monkeypatch.setattr(RpcCalls, "answered_together", note_replay)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, grpc_transport=transport)
        for tenant in ("t1", "t2"):
            await client.write_schema(SCHEMA, tenant)
        rounds = 0
        while rounds < 3 or (transport is GrpcTransport.AUTO and not replayed):
            await asyncio.gather(*(client.can(QUESTION, tenant=tenant) for tenant in ("t1", "t2", "t2")))
            rounds += 1
            assert rounds < 1000
        items = [{"entity": ENTITY, "permission": "viewer", "subject": SUBJECT}] * 3
        bulk = pb.PermissionBulkCheckRequest(tenant_id="t2", metadata={"depth": 9}, items=items)
        await client.call("Permission.BulkCheck", bulk)
        await client.write(QUESTION, tenant="t2")
        await fails(client.call("Permission.Check", pb.PermissionCheckRequest(tenant_id="t2")))
        await fails(client.call("Permission.Check", pb.PermissionCheckRequest(tenant_id="no id\n")))
        calls = [
            ("/v1/tenants/t2/permissions/check", CHECK, 200),
            ("/v1/tenants/t2/permissions/lookup-entity-stream", LOOKUP, 200),
            ("/t2/access/v1/evaluation", EVALUATION, 200),
            ("/t2/access/v1/evaluations", {**EVALUATION, "evaluations": [{}, {}]}, 200),
            ("/v1/tenants/t2/permissions/check", {}, 400),
            ("/v1/tenants/t2/data/write", {"tuples": 1}, 400),
        ]
        assert [await post(node, path, body) for path, body, _ in calls] == [status for _, _, status in calls]
        assert await busiest(client) == {"t1": (1 + rounds, 0), "t2": (4 + 2 * rounds + len(calls), 3)}
        assert (await busiest(client, tenant_search="T1")).keys() == {"t1"}


@pytest.mark.usefixtures("endless_step")
@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_calls_that_are_refused_for_overload_count_for_their_tenant(transport, monkeypatch):
    begin = OverloadControl.__init__

    def begin_busy(self):
        begin(self)
        self.is_contended = True

    monkeypatch.setattr(OverloadControl, "__init__", begin_busy)
    monkeypatch.setattr(OverloadControl, "refuses", lambda *_: True)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, grpc_transport=transport)
        await fails(client.can(QUESTION))
        await fails(client.call("Permission.LookupEntity", pb.PermissionLookupEntityRequest(tenant_id="t1", **LOOKUP)))
        assert await post(node, "/v1/tenants/t1/permissions/check", CHECK) == 429
        assert await post(node, "/access/v1/evaluation", EVALUATION) == 429
        assert await busiest(client) == {"t1": (4, 4)}
        verdict = (await described(client)).verdict
    assert (verdict.state, verdict.findings[0].kind) == ("failing", "checks_refused")
    assert "overloaded" in verdict.findings[0].cause


@pytest.mark.usefixtures("endless_step")
async def test_a_watch_counts_as_a_call_without_time():
    async with AsyncExitStack() as stack:
        _, client = await opened(stack, watch=WatchSettings(enabled=True))
        request = pb.WatchRequest(tenant_id="t1").SerializeToString()
        watch = client._channel.unary_stream("/base.v1.Watch/Watch")(request)
        await watch.initial_metadata()
        watch.cancel()

        async def is_counted():
            return await busiest(client) == {"t1": (1, 0)}

        await eventually(is_counted)
        assert (await described(client)).busiest_tenants.tenants[0].time_s == 0


@pytest.mark.usefixtures("endless_step")
async def test_a_scoped_key_sees_only_its_tenants_and_no_cause(tmp_path, monkeypatch):
    async def fail(*_, **__):
        raise Unavailable("the tenant 'secret' is locked")

    keys = [
        {"name": name, "key": name * 8, "roles": ["admin"], "tenants": [tenants]}
        for name, tenants in (("admin", "*"), ("scoped", "own-*"))
    ]
    await asyncio.to_thread((tmp_path / "keys.yaml").write_text, json.dumps(keys))
    async with AsyncExitStack() as stack:
        _, stranger = await opened(stack, auth=PresharedSettings((), KeyFileSettings(tmp_path / "keys.yaml")))
        admin, scoped = (Client(stranger._channel, authorization=f"Bearer {each['key']}") for each in keys)
        await admin.write_schema(SCHEMA, "secret")
        await fails(stranger.can(QUESTION, tenant="unauthenticated"))
        await fails(scoped.can(QUESTION, tenant="forbidden"))
        await fails(scoped.write(QUESTION, tenant="forbidden"))
        assert (await described(admin)).verdict.state == "healthy"
        await fails(scoped.can(QUESTION, tenant="own-1"))
        monkeypatch.setattr(DataService, "_apply", fail)
        await fails(admin.write(QUESTION, tenant="secret"))
        assert await busiest(admin) == {"secret": (2, 1), "own-1": (1, 1)}
        assert await busiest(scoped) == {"own-1": (1, 1)}
        whole, part = await described(admin), await described(scoped)
    assert whole.verdict.findings[0].cause == "the tenant 'secret' is locked"
    assert part.verdict.state == "failing"
    assert "secret" not in str(part)


@pytest.mark.slow
async def test_tenants_and_failures_are_forgotten_in_time(monkeypatch):
    async def fail(*_, **__):
        raise Unavailable("locked")

    monkeypatch.setattr(activity, "STEP_S", 0.001)
    monkeypatch.setattr(DataService, "_apply", fail)
    async with AsyncExitStack() as stack:
        _, client = await opened(stack)
        await client.write_schema(SCHEMA)
        await fails(client.write(QUESTION))

        async def has_forgotten():
            response = await described(client)
            return not response.busiest_tenants.tenants and not response.nodes[0].load.latest_calls

        await eventually(has_forgotten)


@pytest.mark.slow
async def test_a_missing_standby_is_failing_until_a_write_succeeds(monkeypatch):
    monkeypatch.setattr(activity, "STEP_S", 0.05)
    monkeypatch.setattr(activity, "MEMORY_STEPS", 10**6)
    ids = count()
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server(synchronous_commit="on"))
        migrate(server.uri())
        store = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(server.uri()))
        _, client = await opened(stack, database=store)
        await client.write_schema(SCHEMA)

        async def require_standby(name):
            await asyncio.to_thread(server.execute, f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
            await asyncio.to_thread(server.execute, "SELECT pg_reload_conf()")

        async def about_writes():
            return [each for each in (await described(client)).verdict.findings if each.kind.startswith("writes_f")]

        async def is_noticed():
            with suppress(grpc.aio.AioRpcError):
                await client.within(0.5).write(f"doc:{next(ids)}#viewer@user:ann")
            return bool(await about_writes())

        async def is_only_remembered():
            await client.can(QUESTION)
            [node] = (await described(client)).nodes
            return not any(each.outcomes["write"].failed for each in node.load.intervals)

        async def has_cleared():
            await client.write("doc:b#viewer@user:ann")
            return not await about_writes()

        await client.can(QUESTION)
        await require_standby("absent")
        await eventually(is_noticed)
        await eventually(is_only_remembered)
        [finding] = await about_writes()
        assert (finding.severity, finding.kind) == ("failing", "writes_failing")
        assert "synchronous standby" in finding.advice
        await require_standby("")
        await eventually(has_cleared)
