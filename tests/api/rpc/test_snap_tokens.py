"""Snap tokens that applications keep for years: a check is answered at their state or a newer one, and says which."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import count

import grpc
import pytest

from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token, is_of_store
from ringward.node.node import open_node
from ringward.node.settings import GarbageCollection, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.api import SCHEMA
from tests.support.client import TENANT, Client, check_request, explanation
from tests.support.eventually import eventually
from tests.support.permify import permify_token

ANN = "doc:a#view@user:ann"
MARK = 123


def text(token: str) -> str:
    return base64.b64decode(token).decode()


def coded(parts: str) -> str:
    return base64.b64encode(parts.encode()).decode()


def test_store_recognizes_its_own_and_first_release_tokens() -> None:
    snapshot = Snapshot(5, 9, frozenset({5, 7}))
    marked = encode_snap_token(snapshot, MARK)
    assert decode_snap_token(marked) == snapshot
    assert is_of_store(marked, MARK)
    assert not is_of_store(marked, MARK + 1)
    assert text(encode_snap_token(snapshot)) == "8:5:9:5,7"
    assert is_of_store(coded("8:5:9:5,7"), MARK)


def test_permify_tokens_are_recognized_as_foreign() -> None:
    for alone, beside_others in (("700:700:700:", "700:698:704:698,702"), ("12:12:12:", "12:12:14:")):
        assert not is_of_store(coded(alone), MARK)
        assert not is_of_store(coded(beside_others), MARK)
    assert not is_of_store(base64.b64encode((700).to_bytes(8, "little")).decode(), MARK)


@pytest.fixture
async def collecting(node_settings: NodeSettings) -> AsyncIterator[Client]:
    """A client that asks for the snapshots of its tokens, of a node that forgets the past at once."""
    often = GarbageCollection(window_s=0.0, interval_s=0.01, timeout_s=10.0)
    settings = replace(node_settings, database=replace(node_settings.database, garbage_collection=often))
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel).at_snapshot()
        await client.write_schema(SCHEMA)
        yield client


async def replaced(client: Client, token: str, question: str = ANN) -> tuple[bool, bool]:
    """Whether ann may view, and whether that was answered at a newer state than the token's."""
    answer, headers = await client.with_headers("Permission.Check", check_request(question, snap_token=token))
    return answer.can == base.CHECK_RESULT_ALLOWED, headers.get("ringward-snap-token") == "replaced"


async def test_retained_token_gives_its_exact_snapshot(client: Client) -> None:
    client = client.at_snapshot()
    granted = await client.write("doc:a#owner@user:ann")
    await client.write("doc:a#blocked@user:ann")
    first_release = encode_snap_token(decode_snap_token(granted))
    assert await replaced(client, granted) == (True, False)
    assert await replaced(client, first_release) == (True, False)
    assert await replaced(client, "") == (False, False)


async def test_a_token_of_another_store_gives_the_newest_state(client: Client) -> None:
    granted = decode_snap_token(await client.write("doc:a#owner@user:ann"))
    await client.write("doc:a#blocked@user:ann")
    for token in (encode_snap_token(granted, MARK), coded(f"{granted.xmax}:{granted.xmax}:{granted.xmax}:")):
        assert await replaced(client, token) == (False, True)


async def test_a_token_of_permify_gives_the_newest_state(client: Client) -> None:
    granted = decode_snap_token(await client.write("doc:a#owner@user:ann")).xmax - 1
    await client.write("doc:a#blocked@user:ann")
    for token in (permify_token(granted), permify_token(granted + 10**6), coded("2901:2890:2902:2890,2901")):
        assert await replaced(client, token) == (False, True)
        metadata = pb.RelationshipReadRequestMetadata(snap_token=token)
        read = pb.RelationshipReadRequest(tenant_id=TENANT, metadata=metadata, filter=base.TupleFilter())
        found = await client.call("Data.ReadRelationships", read)
        assert [row.relation for row in found.tuples] == ["owner", "blocked"]


async def test_a_token_that_is_too_old_gives_the_newest_state(collecting: Client) -> None:
    granted = await collecting.write("doc:a#owner@user:ann")
    await collecting.write("doc:a#blocked@user:ann")

    users = count()

    async def is_forgotten() -> bool:  # what is cached goes on to be known
        return await replaced(collecting, granted, f"doc:a#view@user:{next(users)}") == (False, True)

    await eventually(is_forgotten)
    assert await replaced(collecting, granted) == (False, True)
    asked = pb.PermissionLookupEntityRequest(
        tenant_id=TENANT,
        metadata=pb.PermissionLookupEntityRequestMetadata(depth=20, snap_token=granted),
        entity_type="doc",
        permission="view",
        subject=base.Subject(type="user", id="ann"),
    )
    assert not (await collecting.call("Permission.LookupEntity", asked)).entity_ids


async def test_continuous_token_of_another_store_is_only_a_position_and_rejected_at_snapshot(client: Client) -> None:
    await client.write("doc:a#owner@user:ann", "doc:b#owner@user:ann")
    request = pb.PermissionLookupEntityRequest(
        tenant_id=TENANT,
        metadata=pb.PermissionLookupEntityRequestMetadata(depth=20),
        entity_type="doc",
        permission="view",
        subject=base.Subject(type="user", id="ann"),
        continuous_token=coded(f"{encode_snap_token(Snapshot.at_commit(1), MARK)} v1 a"),
    )
    page, headers = await client.with_headers("Permission.LookupEntity", request)
    assert (page.entity_ids, headers["ringward-snap-token"]) == (["b"], "replaced")
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.at_snapshot().call("Permission.LookupEntity", request)
    assert "another database" in explanation(refusal.value)


@pytest.fixture
async def advancing(node_settings, any_store):
    settings = replace(node_settings, database=any_store)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        yield client


async def test_a_token_that_means_at_least_as_new_sees_later_revocations(advancing):
    granted = await advancing.write("doc:a#owner@user:ann")
    for _ in range(4):  # also from the cache, and replayed
        assert await replaced(advancing, granted) == (True, False)
    await advancing.write("doc:a#blocked@user:ann")
    assert await replaced(advancing, granted) == (False, False)
    answer = await advancing.answer("Permission.Check", check_request(ANN, snap_token=granted), max_staleness="60")
    assert (answer.message.can, answer.age_s) == (base.CHECK_RESULT_DENIED, None)
    fields = {"entity": {"type": "doc", "id": "a"}, "subject": {"type": "user", "id": "ann"}}
    asked = pb.PermissionSubjectPermissionRequest(
        tenant_id=TENANT, metadata={"snap_token": granted, "depth": 20}, **fields
    )
    asked.context.data.update({"limit": 1})
    assert (await advancing.call("Permission.SubjectPermission", asked)).results["view"] == base.CHECK_RESULT_DENIED
    read = pb.RelationshipReadRequest(tenant_id=TENANT, metadata={"snap_token": granted}, filter={})
    assert [row.relation for row in (await advancing.call("Data.ReadRelationships", read)).tuples] == ["owner"]


async def test_at_least_as_new_reads_each_page_at_the_head(advancing):
    granted = await advancing.write(*(f"doc:{name}#owner@user:ann" for name in "abc"))
    await advancing.write("doc:a#blocked@user:ann")
    request = pb.PermissionLookupEntityRequest(
        tenant_id=TENANT,
        metadata={"depth": 20, "snap_token": granted},
        entity_type="doc",
        permission="view",
        subject={"type": "user", "id": "ann"},
        page_size=1,
    )
    first = await advancing.call("Permission.LookupEntity", request)
    await advancing.write("doc:c#blocked@user:ann")
    request.continuous_token = first.continuous_token
    assert [*first.entity_ids, *(await advancing.call("Permission.LookupEntity", request)).entity_ids] == ["b"]
