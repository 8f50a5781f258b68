"""Every served method requires its role and its tenant, on every transport."""

from __future__ import annotations

import asyncio
import time
from contextlib import asynccontextmanager, suppress

import aiohttp
import grpc
import pytest
from google.protobuf.json_format import MessageToJson
from grpc import StatusCode

from ringward.api.rest.authzen.discovery import discovery_routes
from ringward.api.rest.authzen.routes import PATHS as AUTHZEN_PATHS
from ringward.api.rest.calls import Binding
from ringward.api.rest.console.routes import console_routes
from ringward.api.rest.description import description_routes
from ringward.api.rest.health import health_routes
from ringward.api.rest.json_form import to_json
from ringward.api.services import Rpc
from ringward.api.settings import RestSettings, WatchSettings
from ringward.auth import roles
from ringward.auth.roles import REQUIREMENTS
from ringward.auth.settings import KeyFileSettings, PresharedSettings
from ringward.model.caller import Role
from ringward.node.node import open_node
from ringward.node.settings import GrpcTransport, NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2
from ringward.proto.served import SERVICE_FILES
from tests.api.rpc.valid_requests import valid_request
from tests.support.api import ON_BOTH, SCHEMA
from tests.support.client import Client, check_request
from tests.support.eventually import eventually

RPCS = [
    Rpc.of(each) for file in SERVICE_FILES for service in file.services_by_name.values() for each in service.methods
]
LEASE_RPCS = [rpc for rpc in RPCS if rpc.name.startswith("/ringward.v1.Lease/")]
DRAIN = next(rpc for rpc in RPCS if rpc.name == "/ringward.v1.Cluster/Drain")
OTHER_RPCS = [rpc for rpc in RPCS if rpc not in (*LEASE_RPCS, DRAIN)]
CHECK = next(rpc for rpc in RPCS if rpc.name == "/base.v1.Permission/Check")
UNSCOPED = "a-preshared-key-of-the-node"
LESSER_ROLES = [role for role in Role if role is not Role.ADMIN]


def entry(name, roles, tenants="[t1]"):
    return f"- {{name: {name}, key: {secret(name)}, roles: [{', '.join(roles)}], tenants: {tenants}}}\n"


def secret(name):
    return f"the-secret-key-of-{name}"


KEYS = "".join(
    [
        *(entry(f"only-{role}", [role]) for role in Role),
        *(entry(f"all-but-{role}", [other for other in LESSER_ROLES if other is not role]) for role in Role),
        entry("stranger", ["admin"], "[t, t11, t2*]"),
    ]
)


async def drain(stream):
    with suppress(grpc.aio.AioRpcError):
        while await stream.read() is not grpc.aio.EOF:
            pass


class Served:
    """A node with the keys above, called over gRPC and REST."""

    def __init__(self, node, channel, http):
        self.node, self.channel, self.http = node, channel, http

    def client(self, key=UNSCOPED):
        return Client(self.channel, authorization=f"Bearer {key}")

    async def grpc(self, rpc, key, request, *headers):
        """The status and message; of a stream as soon as it is open."""
        open_call = self.channel.unary_stream if rpc.descriptor.server_streaming else self.channel.unary_unary
        call = open_call(rpc.name)(request.SerializeToString(), metadata=(("authorization", f"Bearer {key}"), *headers))
        if rpc.name.endswith("/Watch"):
            await self.client().write("doc:1#owner@user:ann")
            return await self._first_of_watch(call)
        if rpc.descriptor.server_streaming:
            await drain(call)
        return await call.code(), await call.details()

    async def _first_of_watch(self, call):
        try:
            await call.read()
        except grpc.aio.AioRpcError as error:
            return error.code(), error.details()
        call.cancel()
        return StatusCode.OK, ""

    async def rest(self, rpc, key, request, *headers):
        binding = Binding.of(rpc.descriptor)
        path = binding.path.format_map({field.name: value for field, value in request.ListFields()})
        async with self.http.request(
            binding.method,
            self.node.rest_url + path,
            data=MessageToJson(request, preserving_proto_field_name=True),
            headers={"authorization": f"Bearer {key}", **dict(headers)},
        ) as response:
            known = {200: StatusCode.OK, 401: StatusCode.UNAUTHENTICATED, 403: StatusCode.PERMISSION_DENIED}
            return known.get(response.status), "" if response.ok else await response.text()


@asynccontextmanager
async def serving(folder, transport=GrpcTransport.AUTO, keys=KEYS):
    path = folder / "keys.yaml"
    path.write_text(keys)
    settings = NodeSettings(
        host="127.0.0.1",
        grpc_port=0,
        grpc_transport=transport,
        grace_s=0.1,
        http=RestSettings(port=0),
        watch=WatchSettings(enabled=True, heartbeat_interval_s=0.05),
        auth=PresharedSettings((UNSCOPED,), KeyFileSettings(path, check_interval_s=0.02)),
    )
    async with (
        open_node(settings) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        aiohttp.ClientSession() as http,
    ):
        served = Served(node, channel, http)
        await served.client().write_schema(SCHEMA)
        yield served


EVERY_WAY = pytest.mark.parametrize(
    ("way", "grpc_transport"),
    [
        *(pytest.param("grpc", *each.values, id=each.id, marks=each.marks) for each in ON_BOTH),
        pytest.param("rest", GrpcTransport.AUTO),
    ],
)


def test_the_table_lists_exactly_what_is_served():
    routes = {
        route.path
        for route in (*health_routes(None), *description_routes(), *console_routes(is_enabled=True, grpc=lambda: None))
    }
    routes |= {*AUTHZEN_PATHS, *(route.path for route in discovery_routes("", is_encrypted=False))}
    builtin = {name for name in REQUIREMENTS if name.startswith("/grpc.")}
    assert set(REQUIREMENTS) == {rpc.name for rpc in RPCS} | routes | builtin
    assert all(REQUIREMENTS[rpc.name].role for rpc in OTHER_RPCS)


def test_every_rpc_but_the_lists_of_tenants_has_its_tenant_checked():
    without = {rpc.name for rpc in OTHER_RPCS if not REQUIREMENTS[rpc.name].tenant_field}
    assert without == {
        "/base.v1.Tenancy/List",
        "/ringward.v1.Backup/ListTenants",
        "/ringward.v1.Inspect/DescribeCluster",
        "/ringward.v1.Playground/Validate",
    }


def test_read_only_roles_cannot_write():
    looking = (Role.CHECK, Role.READ, Role.INSIGHT)
    odd = [rpc.name for rpc in OTHER_RPCS if rpc.writes == (REQUIREMENTS[rpc.name].role in looking)]
    # They change nothing, but a caller that may only delete needs their warnings too.
    assert odd == ["/ringward.v1.Restrictions/PlanDelete", "/ringward.v1.Restrictions/PlanApply"]


@EVERY_WAY
async def test_every_rpc_needs_its_role_and_its_tenant(tmp_path, monkeypatch, way, grpc_transport):
    monkeypatch.setattr("ringward.corrections.erasure.SETTLE_S", 0)
    refusals = (StatusCode.PERMISSION_DENIED, StatusCode.UNAUTHENTICATED)
    async with serving(tmp_path, grpc_transport) as served:
        call = getattr(served, way)
        for rpc in OTHER_RPCS:
            await served.client().write_schema(SCHEMA)
            role, request = REQUIREMENTS[rpc.name].role, valid_request(rpc)
            assert (await call(rpc, "no-key", request))[0] is StatusCode.UNAUTHENTICATED, rpc.name
            other_role = REQUIREMENTS[rpc.name].other_role
            code, text = await call(rpc, secret("only-check" if other_role else f"all-but-{role}"), request)
            assert code is StatusCode.PERMISSION_DENIED, rpc.name
            assert f"needs the role '{role}'" in text
            if REQUIREMENTS[rpc.name].tenant_field:
                code, text = await call(rpc, secret("stranger"), request)
                assert code is StatusCode.PERMISSION_DENIED, (rpc.name, text)
                assert "tenant 't1'" in text
            second_role = REQUIREMENTS[rpc.name].second_role
            assert (await call(rpc, secret("only-admin"), request))[0] not in refusals, rpc.name
            is_refused = (await call(rpc, secret(f"only-{role}"), request))[0] in refusals
            assert is_refused == (second_role is not None), rpc.name
            is_refused = (await call(rpc, UNSCOPED, request))[0] in refusals
            assert is_refused == (Role.INSIGHT in (role, second_role)), rpc.name


@EVERY_WAY
async def test_the_lease_needs_admin_on_all_tenants_but_any_key_may_wait(tmp_path, way, grpc_transport):
    keys = KEYS + entry("root", ["admin"], "['*']") + entry("lesser", LESSER_ROLES, "['*']")
    async with serving(tmp_path, grpc_transport, keys) as served:
        call = getattr(served, way)
        for rpc in LEASE_RPCS:
            request = rpc.request_type(lease_ms=0) if rpc.name.endswith("/Set") else rpc.request_type()
            of_others = StatusCode.OK if rpc.name.endswith("/Wait") else StatusCode.PERMISSION_DENIED
            assert (await call(rpc, "no-key", request))[0] is StatusCode.UNAUTHENTICATED
            assert (await call(rpc, secret("root"), request))[0] is StatusCode.OK
            for name in ("only-admin", "stranger", "lesser", "only-check"):
                assert (await call(rpc, secret(name), request))[0] is of_others, (rpc.name, name)


@EVERY_WAY
async def test_a_drain_needs_admin_and_insight_on_all_tenants(tmp_path, way, grpc_transport):
    keys = KEYS + entry("root", ["admin"], "['*']") + entry("lesser", LESSER_ROLES, "['*']")
    async with serving(tmp_path, grpc_transport, keys) as served:
        call, request = getattr(served, way), DRAIN.request_type(address="a:1")
        assert (await call(DRAIN, "no-key", request))[0] is StatusCode.UNAUTHENTICATED
        for key in (secret("only-admin"), secret("lesser"), UNSCOPED):
            assert (await call(DRAIN, key, request))[0] is StatusCode.PERMISSION_DENIED
        assert "is in no cluster" in (await call(DRAIN, secret("root"), request))[1]


@EVERY_WAY
async def test_cached_answers_need_role_and_tenant_too(tmp_path, way, grpc_transport):
    request = check_request("doc:1#view@user:ann")
    expected = {
        "only-check": StatusCode.OK,
        "all-but-check": StatusCode.PERMISSION_DENIED,
        "stranger": StatusCode.PERMISSION_DENIED,
        "unknown": StatusCode.UNAUTHENTICATED,
    }
    async with serving(tmp_path, grpc_transport) as served:
        await served.client().write("doc:1#owner@user:ann")
        call = getattr(served, way)
        for _ in range(3):
            assert (await call(CHECK, secret("only-check"), request))[0] is StatusCode.OK
        names = [*expected] * 10
        outcomes = await asyncio.gather(*(call(CHECK, secret(name), request) for name in names))
        assert [code for code, _ in outcomes] == [expected[name] for name in names]
        code, text = await call(CHECK, secret("only-check"), request, ("ringward-reason", "true"))
        assert (code, "needs the role 'insight'" in text) == (StatusCode.PERMISSION_DENIED, True)


async def test_every_authzen_endpoint_needs_its_role_and_its_tenant(tmp_path, monkeypatch):
    async def status_of(path, name, action="view"):
        body = {
            "subject": {"type": "user", "id": "a"},
            "action": {"name": action},
            "resource": {"type": "doc", "id": "1"},
        }
        headers = {"authorization": f"Bearer {secret(name)}"}
        async with served.http.post(served.node.rest_url + path, json=body, headers=headers) as response:
            assert ("www-authenticate" in response.headers) == (response.status == 401)
            return response.status

    expected = {"only-check": 200, "only-admin": 200, "all-but-check": 403, "stranger": 403, "unknown": 401}
    async with serving(tmp_path) as served:
        for path in AUTHZEN_PATHS:
            for base, action in (("", "view"), ("/t1", "view"), ("", "no name")):
                assert {name: await status_of(base + path, name, action) for name in expected} == expected, path
            assert await status_of("/t2" + path, "only-check") == 403
        monkeypatch.setattr(roles, "REQUIREMENTS", {})
        assert {await status_of(path, "only-admin") for path in AUTHZEN_PATHS} == {403}


async def test_the_tenant_in_the_body_does_not_open_the_one_in_the_path(tmp_path):
    async with serving(tmp_path) as served:
        for path in ("permissions/check", "permissions/subject-permission"):
            body = to_json(check_request("doc:1#view@user:ann", tenant="t2"))
            headers = {"authorization": f"Bearer {secret('stranger')}"}
            async with served.http.post(
                f"{served.node.rest_url}/v1/tenants/t1/{path}", data=body, headers=headers
            ) as r:
                assert (r.status, "the body names the tenant 't2'" in await r.text()) == (400, True)


@EVERY_WAY
async def test_method_missing_from_the_table_is_denied(tmp_path, monkeypatch, way, grpc_transport):
    lacking = {name: each for name, each in REQUIREMENTS.items() if name not in (CHECK.name, "/openapi.json")}
    monkeypatch.setattr(roles, "REQUIREMENTS", lacking)
    async with serving(tmp_path, grpc_transport) as served:
        code, text = await getattr(served, way)(CHECK, secret("only-admin"), valid_request(CHECK))
        assert (code, "not assigned to any role" in text) == (StatusCode.PERMISSION_DENIED, True)
        async with served.http.get(f"{served.node.rest_url}/openapi.json") as response:
            assert response.status == 404


@pytest.mark.parametrize("page_size", [1, 2, 50])
async def test_lists_show_only_permitted_tenants(tmp_path, page_size):
    async with serving(tmp_path) as served:
        for tenant in ("a", "t", "t0", "t10", "t11", "t12", "t13", "t14", "t2", "t2-x", "t3", "z"):
            await served.client().call("Tenancy.Create", pb.TenantCreateRequest(id=tenant, name="n"))
        for method, request, ids_of in (
            ("Tenancy.List", pb.TenantListRequest(), lambda page: [each.id for each in page.tenants]),
            ("Backup.ListTenants", backup_pb2.BackupListTenantsRequest(), lambda page: list(page.tenant_ids)),
        ):
            request.page_size, pages = page_size, []
            while not pages or request.continuous_token:
                page = await served.client(secret("stranger")).call(method, request)
                pages.append(ids_of(page))
                request.continuous_token = page.continuous_token
            permitted = ["t", "t11", "t2", "t2-x"]
            assert pages == [permitted[start : start + page_size] for start in range(0, 4, page_size)]


async def test_keys_are_rotated_without_a_restart_and_revoking_ends_streams(tmp_path):
    async def status_of(name):
        return (await served.grpc(CHECK, secret(name), valid_request(CHECK)))[0]

    def watch(name):
        request = pb.WatchRequest(tenant_id="t1").SerializeToString()
        metadata = (("authorization", f"Bearer {secret(name)}"),)
        return served.channel.unary_stream("/base.v1.Watch/Watch")(request, metadata=metadata)

    async def is_replaced():
        return await status_of("new") is StatusCode.OK

    old, kept, new = (entry(name, ["check", "read"]) for name in ("old", "kept", "new"))
    async with serving(tmp_path, keys=old + kept) as served:
        old_stream, kept_stream = watch("old"), watch("kept")
        await asyncio.gather(old_stream.read(), kept_stream.read())
        assert [await status_of("old") for _ in range(3)] == [StatusCode.OK] * 3
        (tmp_path / "keys.yaml").write_text(new + kept)
        await eventually(is_replaced)
        assert await status_of("old") is StatusCode.UNAUTHENTICATED
        await drain(old_stream)
        assert await old_stream.code() is StatusCode.UNAUTHENTICATED
        await served.client().write("doc:1#owner@user:ann")
        while not pb.WatchResponse.FromString(await kept_stream.read()).changes.data_changes:
            pass
        kept_stream.cancel()


async def test_only_an_admin_sets_the_time_of_a_schema_version(tmp_path):
    async with serving(tmp_path) as served:
        began_s = int(time.time())
        for role in (Role.ADMIN, Role.WRITE_SCHEMA):
            version = {"version": role, "schema": SCHEMA, "created_at": {"seconds": 1000}}
            request = backup_pb2.BackupWriteSchemasRequest(tenant_id="t1", versions=[version])
            response = await served.client(secret(f"only-{role}")).call("Backup.WriteSchemas", request)
            assert response.times_replaced == (role is not Role.ADMIN)
        listed = await served.client().call("Backup.ListSchemas", backup_pb2.BackupListSchemasRequest(tenant_id="t1"))
        times = {each.version: each.created_at.seconds for each in listed.versions}
        assert times["admin"] == 1000
        assert times["write-schema"] >= began_s
