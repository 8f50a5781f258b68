"""Atomic changes on a ring of three nodes, under checks and plain writes."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

import grpc
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.change_request import PatternChange, apply_request
from ringward.tools.client.data_text import DataPattern, parse_item
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.fleet import ClusterNode, fleet_of

PAGES = """
entity shelf { relation reader @user }
entity page { relation shelf @shelf  permission view = shelf.reader }
"""
ROUNDS = 25


@pytest.fixture
async def clients(databases, tmp_path):
    """Clients of the nodes a, b and c."""
    database = databases.new()
    uri = f"--database-uri={databases.server.uri(database)}"
    nodes = [ClusterNode(name, tmp_path, uri) for name in "abc"]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("abc")
        async with AsyncExitStack() as stack:
            yield [await stack.enter_async_context(client_of(fleet[name].client_address)) for name in "abc"]
        assert not fleet.troubles()
    databases.remove(database)


async def applied(client, *, require=(), forbid=(), delete=(), write=()):
    """Return the snap token, or None if a precondition failed."""
    patterns = ([DataPattern.parse(text) for text in texts] for texts in (require, forbid, delete))
    request = apply_request("t1", PatternChange(*patterns, [parse_item(text) for text in write]))
    try:
        return (await client.call("Changes.Apply", request)).snap_token
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.FAILED_PRECONDITION:
            raise
        return None


async def shelves_of(client, page, snap_token=""):
    where = DataPattern.parse(page).tuple_filter
    request = pb.RelationshipReadRequest(tenant_id="t1", metadata={"snap_token": snap_token}, filter=where)
    return [row.subject.id for row in (await client.call("Data.ReadRelationships", request)).tuples]


async def race_moves(clients):
    """Ann reads every shelf, so she is denied only if a check sees the page on none."""
    a, b, c = clients
    await c.write("page:1#shelf@shelf:0a", *(f"shelf:{n}{x}#reader@user:ann" for n in range(ROUNDS + 1) for x in "ab"))

    async def move():
        shelf = "0a"
        for number in range(1, ROUNDS + 1):
            change = {"require": [f"page:1#shelf@shelf:{shelf}"], "delete": ["page:1#shelf"]}
            targets = {f"{number}a": a, f"{number}b": b}
            calls = (applied(node, **change, write=[f"page:1#shelf@shelf:{name}"]) for name, node in targets.items())
            (shelf,) = (name for name, token in zip(targets, await asyncio.gather(*calls), strict=True) if token)
            assert await shelves_of(c, "page:1") == [shelf]

    async def check(client):
        while not moving.done():
            assert await client.can("page:1#view@user:ann")

    moving = asyncio.create_task(move())
    await asyncio.gather(moving, *map(check, clients))


async def race_plain_writes(clients):
    """The change either fails, or commits before another node's write or delete."""
    a, _, c = clients
    for number in range(ROUNDS):
        page = f"page:w{number}"
        plain, own = f"{page}#shelf@shelf:plain", f"{page}#shelf@shelf:own"
        written, token = await asyncio.gather(c.write(plain), applied(a, forbid=[page], write=[own]))
        assert await shelves_of(a, page, written) == (["own", "plain"] if token else ["plain"])

        page = f"page:d{number}"
        plain, own = f"{page}#shelf@shelf:plain", f"{page}#shelf@shelf:own"
        await c.write(plain)
        deletion = pb.RelationshipDeleteRequest(tenant_id="t1", filter=DataPattern.parse(page).tuple_filter)
        await asyncio.gather(c.call("Data.DeleteRelationships", deletion), applied(a, require=[plain], write=[own]))
        assert await shelves_of(a, page) == []


@pytest.mark.extended
async def test_changes_are_atomic_across_nodes(clients):
    await clients[0].write_schema(SCHEMA + PAGES)
    await race_moves(clients)
    await race_plain_writes(clients)
