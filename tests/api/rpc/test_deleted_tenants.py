"""Calls with tokens or schema versions of a deleted tenant, on the deleting node and on another."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import NamedTuple

import grpc
import pytest

from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT, Client, check_request

SCHEMA = """
entity user {}
entity doc {
  relation viewer @user
  relation blocked @user
  permission view = viewer not blocked
}
"""
_QUESTION = "doc:1#view@user:1"


class Nodes(NamedTuple):
    """Clients of two nodes over one database, or of one node twice."""

    first: Client
    second: Client


@pytest.fixture
def index_bytes() -> int:
    return NodeSettings().index_bytes


@pytest.fixture
async def nodes(any_store: DatabaseSettings, index_bytes: int) -> AsyncIterator[Nodes]:
    async with AsyncExitStack() as stack:
        settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, database=any_store, index_bytes=index_bytes)
        clients = []
        for _ in range(2 if any_store.engine is DatabaseEngine.POSTGRES else 1):
            node = await stack.enter_async_context(open_node(settings))
            clients.append(Client(await stack.enter_async_context(grpc.aio.insecure_channel(node.grpc_address))))
        yield Nodes(clients[0], clients[-1])


async def delete_tenant(client: Client) -> None:
    await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))


async def refusal_of(client: Client, **options: str) -> str:
    """The message a check is refused with."""
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.can(_QUESTION, **options)
    return str(refusal.value.details())


async def test_a_snap_token_from_before_the_deletion_is_refused_on_every_node(nodes: Nodes) -> None:
    """Evaluated over nothing, the check would be denied no more."""
    version = await nodes.first.write_schema(SCHEMA)
    token = await nodes.first.write("doc:1#viewer@user:1", "doc:1#blocked@user:1")
    for client in nodes:
        assert not await client.can(_QUESTION, snap_token=token, schema_version=version)
    await delete_tenant(nodes.first)
    for client in (*nodes, *(each.at_snapshot() for each in nodes)):
        refusal = await refusal_of(client, snap_token=token, schema_version=version)
        assert refusal == "ERROR_CODE_SCHEMA_NOT_FOUND" or "too old" in refusal


@pytest.mark.extended
async def test_a_deleted_schema_version_is_not_found_although_a_node_has_it_compiled(nodes: Nodes) -> None:
    version = await nodes.first.write_schema(SCHEMA)
    await nodes.first.write("doc:1#viewer@user:1")
    for client in nodes:
        assert await client.can(_QUESTION, schema_version=version)
    await delete_tenant(nodes.first)
    new_version = await nodes.first.write_schema(SCHEMA)
    token = await nodes.first.write("doc:1#viewer@user:1")
    assert await refusal_of(nodes.first, snap_token=token, schema_version=version) == "ERROR_CODE_SCHEMA_NOT_FOUND"
    for client in nodes:
        assert await refusal_of(client, schema_version=version) == "ERROR_CODE_SCHEMA_NOT_FOUND"
        assert await client.can(_QUESTION, schema_version=new_version)


async def test_a_write_that_names_a_deleted_schema_version_is_refused_on_every_node(nodes: Nodes) -> None:
    """Else there would be relationships that no schema of the tenant admits."""
    version = await nodes.first.write_schema(SCHEMA)
    later = await nodes.first.write_schema(SCHEMA)
    for client in nodes:
        for known in (version, later):
            await client.write("doc:1#viewer@user:1", schema_version=known)
    await delete_tenant(nodes.first)
    for _ in range(2):
        for client in reversed(nodes):
            for deleted in (version, later):
                with pytest.raises(grpc.aio.AioRpcError, match="ERROR_CODE_SCHEMA_NOT_FOUND"):
                    await client.write("doc:1#blocked@user:1", schema_version=deleted)
        new_version = await nodes.first.write_schema("entity user {} entity doc { relation viewer @user }")
    for client in nodes:
        await client.write("doc:1#viewer@user:1", schema_version=new_version)


async def test_writes_follow_the_latest_schema_through_changes_and_deletion(nodes: Nodes) -> None:
    await nodes.first.write_schema(SCHEMA)
    await nodes.second.write("doc:1#blocked@user:1")
    await nodes.first.write_schema("entity user {} entity doc { relation viewer @user }")
    with pytest.raises(grpc.aio.AioRpcError, match="ERROR_CODE_RELATION_DEFINITION_NOT_FOUND"):
        await nodes.second.write("doc:1#blocked@user:2")
    await nodes.first.write_schema(SCHEMA)
    await nodes.second.write("doc:1#blocked@user:3")  # only the new version admits it
    await nodes.first.write_schema(SCHEMA)
    await nodes.second.write("doc:1#viewer@user:2")  # both versions admit it
    assert await nodes.first.can("doc:1#view@user:2")
    await delete_tenant(nodes.first)
    with pytest.raises(grpc.aio.AioRpcError, match="ERROR_CODE_SCHEMA_NOT_FOUND"):
        await nodes.second.write("doc:1#viewer@user:1")
    await nodes.first.write_schema(SCHEMA)
    await nodes.second.write("doc:1#viewer@user:3")
    assert [await nodes.first.can(f"doc:1#view@user:{user}") for user in "13"] == [False, True]


async def test_an_older_answer_lacks_only_the_writes_of_other_nodes(nodes: Nodes) -> None:
    await nodes.first.write_schema(SCHEMA)
    assert not await nodes.second.can(_QUESTION)
    await nodes.first.write("doc:1#viewer@user:1")
    request = check_request(_QUESTION)
    answers = [await nodes.second.answer("Permission.Check", request, max_staleness=text) for text in ("60", "0", "60")]
    allowed = [answer.message.can == base.CHECK_RESULT_ALLOWED for answer in answers]
    assert allowed == [nodes.first is nodes.second, True, True]


@pytest.mark.parametrize("index_bytes", [0])
async def test_a_call_that_accepts_an_older_answer_gets_a_new_one_after_the_deletion(nodes: Nodes) -> None:
    """Without an index, the state that its node knows cannot be read any more, and the call named none."""
    await nodes.first.write_schema(SCHEMA)
    await nodes.first.write("doc:1#viewer@user:1")
    assert await nodes.second.can(_QUESTION)
    await delete_tenant(nodes.first)
    await nodes.first.write_schema(SCHEMA)
    await nodes.first.write("doc:2#viewer@user:1")
    request = check_request("doc:2#view@user:1")
    answer = await nodes.second.answer("Permission.Check", request, max_staleness="60")
    assert answer.message.can == base.CHECK_RESULT_ALLOWED
