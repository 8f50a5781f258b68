"""Every kind of check sees a start or an end at once on each of three nodes, one of which has a stopped replica."""

import asyncio
from contextlib import AsyncExitStack, closing
from itertools import product
from typing import NamedTuple

import aiohttp
import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.integration.timed.grants import SCHEMA, apply, timed
from tests.support.client import Client, check_request
from tests.support.cluster_load import client_of
from tests.support.database_clock import postgres_clock
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.postgres import Databases, replica_of
from tests.support.processes import free_port

USERS = [f"u{number}" for number in range(24)]  # enough that other nodes own some
KINDS = ("ends", "starts", "banned")


class Caller(NamedTuple):
    client: Client
    session: aiohttp.ClientSession
    token: str


async def by_check(caller, doc, user):
    return await caller.client.can(f"doc:{doc}#view@user:{user}")


async def by_token(caller, doc, user):
    return await caller.client.can(f"doc:{doc}#view@user:{user}", snap_token=caller.token)


async def by_snapshot(caller, doc, user):
    return await caller.client.at_snapshot().can(f"doc:{doc}#view@user:{user}", snap_token=caller.token)


async def by_stale_check(caller, doc, user):
    request = check_request(f"doc:{doc}#view@user:{user}")
    answer = await caller.client.answer("Permission.Check", request, max_staleness="60")
    return answer.message.can == base.CHECK_RESULT_ALLOWED


async def by_bulk_check(caller, doc, user):
    item = {"entity": {"type": "doc", "id": doc}, "permission": "view", "subject": {"type": "user", "id": user}}
    request = pb.PermissionBulkCheckRequest(tenant_id="t1", metadata={"depth": 20}, items=[item, item])
    results = (await caller.client.call("Permission.BulkCheck", request)).results
    return results[1].can == base.CHECK_RESULT_ALLOWED


async def by_lookup(caller, doc, user):
    request = pb.PermissionLookupEntityRequest(
        tenant_id="t1",
        metadata={"depth": 20},
        entity_type="doc",
        permission="view",
        subject={"type": "user", "id": user},
    )
    return doc in (await caller.client.call("Permission.LookupEntity", request)).entity_ids


async def by_authzen(caller, doc, user):
    body = {"subject": {"type": "user", "id": user}, "action": {"name": "view"}, "resource": {"type": "doc", "id": doc}}
    async with caller.session.post("/access/v1/evaluation", json=body) as response:
        return (await response.json())["decision"]


CASES = list(product((by_check, by_token, by_snapshot, by_stale_check, by_bulk_check, by_lookup, by_authzen), "abc"))


@pytest.fixture
async def cluster(tmp_path):
    """The fleet, the HTTP ports of its nodes, the clock, and the replica of node c."""
    with closing(Databases()) as databases, postgres_clock(databases) as clock, replica_of(databases.server) as replica:
        reader = replica.uri(clock.uri.rpartition("/")[2].partition("?")[0])
        ports = {name: free_port() for name in "abc"}
        stores = dict.fromkeys("ab", (f"--database-uri={clock.uri}",))
        stores["c"] = (f"--database-writer-uri={clock.uri}", f"--database-reader-uri={reader}")
        nodes = [
            ClusterNode(name, tmp_path, *stores[name], "--http-enabled=true", f"--http-port={port}")
            for name, port in ports.items()
        ]
        with fleet_of(nodes) as fleet:
            await fleet.begins_anew()
            yield fleet, ports, clock, replica
            assert not fleet.troubles()


def grants(case):
    """Three documents, each of which changes for one user at the case's own second."""
    user, second = USERS[case], 10 * (case + 1)
    yield timed(f"doc:ends{case}#viewer@user:{user}", end=second)
    yield timed(f"doc:starts{case}#viewer@user:{user}", start=second)
    yield timed(f"doc:banned{case}#viewer@user:{user}")
    yield timed(f"doc:banned{case}#banned@user:{user}", end=second)


@pytest.mark.slow
async def test_the_first_call_after_a_transition_sees_it(cluster):
    fleet, ports, clock, replica = cluster
    async with AsyncExitStack() as stack:
        clients = {name: await stack.enter_async_context(client_of(fleet[name].client_address)) for name in ports}
        await clients["a"].write_schema(SCHEMA)
        token = await apply(clients["a"], *(grant for case in range(len(CASES)) for grant in grants(case)))
        callers = {}
        for name, port in ports.items():
            session = await stack.enter_async_context(aiohttp.ClientSession(f"http://127.0.0.1:{port}"))
            callers[name] = Caller(clients[name], session, token)
        replica.execute("SELECT pg_wal_replay_pause()")

        async def answers(ask, name, case):
            return await asyncio.gather(*(ask(callers[name], f"{kind}{case}", USERS[case]) for kind in KINDS))

        for case, (ask, first) in enumerate(CASES):
            clock.set(10 * (case + 1) - 0.0001)  # the clock jumps, which a stale head can't foresee from further off
            for name in ports:
                assert await answers(by_check, name, case) == [True, False, False]
            for _ in range(2 + case % 2 * 5):  # cached by the owner, or by this node too
                # With a stale head, a node counts on from the time of its read, but this clock stands still.
                assert await answers(by_check if ask is by_stale_check else ask, first, case) == [True, False, False]
            clock.set(10 * (case + 1))
            for name in (first, *ports):
                assert await answers(ask, name, case) == [False, True, True], (ask.__name__, first, name)
    assert sum([(await node.report()).counts.answered_for_peers for node in fleet.nodes]) > 0
