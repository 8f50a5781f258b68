"""Calls create no reference cycles, which only a garbage collection pause would free."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter

import aiohttp
import grpc
import pytest
from google.protobuf.json_format import MessageToDict

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import DatabaseSettings, GrpcTransport, NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT, Client, check_request

pytestmark = pytest.mark.both_transports

SCHEMA = """
entity user {}
entity group { relation member @user @group#member }
entity folder {
  relation parent @folder
  relation owner @user @group#member
  relation blocked @user
  attribute is_public boolean
  permission view = (owner or is_public or parent.view) not blocked
}
"""
DATA = [
    "folder:3#parent@folder:2",
    "folder:2#parent@folder:1",
    "folder:2#owner@group:a#member",
    "group:a#member@group:b#member",
    "group:b#member@group:a#member",
    "group:b#member@user:ann",
    "folder:1#blocked@user:ben",
]


async def ask_everything(client: Client, user: str) -> None:
    """Each kind of question, new and repeated."""
    check = check_request(f"folder:3#view@user:{user}")
    for _ in range(2):
        await client.call("Permission.Check", check)
    bulk = pb.PermissionBulkCheckRequest(tenant_id=TENANT, metadata={"depth": 20})
    for number in range(1, 13):
        bulk.items.add(entity={"type": "folder", "id": f"{number}"}, permission="view", subject=check.subject)
    await client.call("Permission.BulkCheck", bulk)
    await client.call(
        "Permission.LookupEntity",
        pb.PermissionLookupEntityRequest(
            tenant_id=TENANT, metadata={"depth": 20}, entity_type="folder", permission="view", subject=check.subject
        ),
    )
    await client.call(
        "Permission.LookupSubject",
        pb.PermissionLookupSubjectRequest(
            tenant_id=TENANT,
            metadata={"depth": 20},
            entity=check.entity,
            permission="view",
            subject_reference={"type": "user"},
        ),
    )
    await client.call(
        "Permission.SubjectPermission",
        pb.PermissionSubjectPermissionRequest(
            tenant_id=TENANT, metadata={"depth": 20}, entity=check.entity, subject=check.subject
        ),
    )


async def ask_over_rest(session: aiohttp.ClientSession, url: str, user: str) -> None:
    """A check, new and repeated, and a lookup."""
    check = MessageToDict(check_request(f"folder:2#view@user:{user}"))
    del check["tenant_id"]
    lookup = {"metadata": {"depth": 20}, "entity_type": "folder", "permission": "view", "subject": check["subject"]}
    for name, body in (("check", check), ("check", check), ("lookup-entity", lookup)):
        async with session.post(f"{url}/v1/tenants/{TENANT}/permissions/{name}", json=body) as response:
            assert response.status == 200, await response.text()
            await response.read()


@pytest.mark.slow
async def test_calls_create_no_reference_cycles(any_store: DatabaseSettings, transport: GrpcTransport) -> None:
    settings = NodeSettings(
        "127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1, database=any_store, http=RestSettings(port=0)
    )
    async with (
        open_node(settings) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        aiohttp.ClientSession() as session,
    ):
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write(*DATA)
        await ask_everything(client, "eve")  # what is made once for all calls
        await ask_over_rest(session, node.rest_url, "eve")
        await asyncio.sleep(0.1)
        gc.collect()
        gc.disable()
        try:
            await ask_everything(client, "ann")
            await ask_everything(client, "ben")
            await ask_over_rest(session, node.rest_url, "ann")
            await client.write("folder:4#parent@folder:3")
            await asyncio.sleep(0.1)
            gc.set_debug(gc.DEBUG_SAVEALL)
            gc.collect()
            kinds = Counter(
                type(each).__qualname__ for each in gc.garbage if type(each).__module__.startswith("ringward")
            )
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
            gc.enable()
    assert not kinds
