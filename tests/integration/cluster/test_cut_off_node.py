"""A member that alone loses the database denies what its peers have revoked, and a real outage still fails no call."""

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import aiohttp
import grpc
import pytest

from ringward.bench.node_metrics import read_metric
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2, inspect_pb2, lookup_pb2
from tests.integration.cluster.database_links import Link
from tests.support.client import Client, check_request
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.grant_lists import grants_request
from tests.support.loopback import serving
from tests.support.patience import PATIENCE_S
from tests.support.postgres import postgres_server
from tests.support.processes import free_port

pytestmark = [pytest.mark.extended, pytest.mark.alone]  # a peer that stands still for a second is skipped

USERS = [f"u{number}" for number in range(30)]  # so that each node owns some
BOUND = "--service-max-outage-staleness=10m"
ALLOWED = base.CHECK_RESULT_ALLOWED
AT = {"tenant_id": "t1", "metadata": {"depth": 20}}
DOC = {"type": "doc", "id": "plan"}


class LinkedNode(ClusterNode):
    def __init__(self, name, folder, *options, **more):
        self.metrics_port, self.http_port = free_port(), free_port()
        ports = (f"--metrics-port={self.metrics_port}", f"--http-port={self.http_port}")
        super().__init__(name, folder, *options, "--metrics-enabled", "--http-enabled", *ports, **more)

    async def metric(self, name, **labels):
        return await read_metric(f"127.0.0.1:{self.metrics_port}", name, **labels)


@dataclass
class Member:
    node: LinkedNode
    link: Link
    client: Client

    async def post(self, path, body):
        url = f"http://127.0.0.1:{self.node.http_port}{path}"
        async with aiohttp.ClientSession(raise_for_status=True) as http, http.post(url, json=body) as response:
            return await response.json()

    async def streams(self, lookup):
        url = f"http://127.0.0.1:{self.node.http_port}/v1/tenants/t1/permissions/lookup-entity-stream"
        async with aiohttp.ClientSession(raise_for_status=True) as http, http.post(url, json=lookup) as response:
            lines = [json.loads(line) for line in (await response.text()).splitlines()]
        return len([each["result"]["entity_id"] for each in lines])

    async def checks(self):
        return sum([await self.client.can(f"doc:plan#view@user:{user}") for user in USERS])

    async def is_exact(self):
        return (await self.client.answer("Permission.Check", check_request("doc:plan#view@user:u0"))).age_s is None

    async def allows(self):
        """Return how many of the users each kind of call allows."""
        subjects = [{"type": "user", "id": user} for user in USERS]
        items = [{"entity": DOC, "permission": "view", "subject": each} for each in subjects]
        of_users = [AT | {"entity_type": "doc", "permission": "view", "subject": each} for each in subjects]
        of_doc = pb.PermissionLookupSubjectRequest(
            **AT, entity=DOC, permission="view", subject_reference={"type": "user"}
        )
        expansion = pb.PermissionExpandRequest(tenant_id="t1", metadata={}, entity=DOC, permission="viewer")
        evaluations = [{"resource": DOC, "action": {"name": "view"}, "subject": each} for each in subjects]
        call = self.client.call

        async def count(method, request_type, requests, allows):
            return sum([bool(allows(await call(method, request_type(**each)))) for each in requests])

        bulk = await call("Permission.BulkCheck", pb.PermissionBulkCheckRequest(**AT, items=items))
        decided = await call("Checks.Decide", pb.PermissionBulkCheckRequest(**AT, items=items))
        search = evaluations[0] | {"subject": {"type": "user"}}
        rest = [await self.post("/v1/tenants/t1/permissions/check", AT | item) for item in items]
        authzen = await self.post("/access/v1/evaluations", {"evaluations": evaluations})
        return {
            "Check": await self.checks(),
            "BulkCheck": sum(each.can == ALLOWED for each in bulk.results),
            "Decide": sum(each.can == ALLOWED for each in decided.results),
            "AuthZEN search": len((await self.post("/access/v1/search/subject", search))["results"]),
            "LookupEntityStream": sum([await self.streams(each) for each in of_users]),
            "REST": sum(each["can"] == "CHECK_RESULT_ALLOWED" for each in rest),
            "AuthZEN": sum(each["decision"] for each in authzen["evaluations"]),
            "SubjectPermission": await count(
                "Permission.SubjectPermission",
                pb.PermissionSubjectPermissionRequest,
                [AT | {"entity": DOC, "subject": each} for each in subjects],
                lambda it: it.results["view"] == ALLOWED,
            ),
            "LookupEntity": await count(
                "Permission.LookupEntity", pb.PermissionLookupEntityRequest, of_users, lambda it: it.entity_ids
            ),
            "Filter": await count("Lookup.Filter", lookup_pb2.FilterRequest, of_users, lambda it: it.condition.values),
            "LookupSubject": len((await call("Permission.LookupSubject", of_doc)).subject_ids),
            "Subjects": len((await call("Lookup.Subjects", of_doc)).subject_ids),
            "Grants": len((await call("Grants.List", grants_request("{type}:{id}#view".format(**DOC)))).grants),
            "Expand": len((await call("Permission.Expand", expansion)).tree.leaf.subjects.subjects),
        }

    async def assert_allows(self, expected):
        found = await self.allows()
        assert found == dict.fromkeys(found, expected)

    async def grant(self):
        await self.client.write(*(f"doc:plan#viewer@user:{user}" for user in USERS))

    async def revoke(self):
        request = pb.DataDeleteRequest(tenant_id="t1", tuple_filter={"entity": {"type": "doc"}}, attribute_filter={})
        await self.client.call("Data.Delete", request)


@pytest.fixture
def server():
    with postgres_server(synchronous_commit="on") as made:
        yield made


@asynccontextmanager
async def ring(server, folder, *options, own_options=lambda _name: (BOUND,)):
    """Yield three members that hold a tenant with 30 grants."""
    async with AsyncExitStack() as stack:
        links, nodes = [Link(server.port) for _ in "abc"], []
        for name, link in zip("abc", links, strict=True):
            port = await stack.enter_async_context(serving(link.connect))
            uri = server.uri().replace(f":{server.port}", f":{port}")
            nodes.append(LinkedNode(name, folder, f"--database-uri={uri}", *options, *own_options(name)))
        fleet = stack.enter_context(fleet_of(nodes))
        await fleet.begins_anew()
        clients = [await stack.enter_async_context(client_of(node.client_address)) for node in nodes]
        members = [
            Member(node, link, client.within(PATIENCE_S))
            for node, link, client in zip(nodes, links, clients, strict=True)
        ]
        await clients[0].write_schema(SCHEMA)
        await members[0].grant()

        async def is_loaded(member):
            assert await member.checks() == len(USERS)
            return await member.node.metric("ringward_index_tenants", state="complete") == 1

        for member in members:
            await eventually(partial(is_loaded, member))
        yield members
        assert not fleet.troubles()


def cut(trouble, *members):
    for member in members:
        if trouble == "hangs":
            member.link.is_silent = True
        else:
            member.link.lead_to(None)


@pytest.mark.parametrize(
    ("trouble", "forward", "transport"),
    [("refuses", "auto", "auto"), ("hangs", "all", "grpcio"), ("hangs", "costly", "auto")],
)
async def test_a_cut_off_member_denies_what_its_peers_have_revoked(server, tmp_path, trouble, forward, transport):
    options = (f"--distributed-forward={forward}", f"--grpc-transport={transport}")
    async with ring(server, tmp_path, *options) as (a, b, c):
        for _ in range(5):  # so that the checks are hot, cached and resent
            assert await a.checks() == 30
        cut(trouble, a)
        await b.revoke()
        for member in (a, b, c):
            await member.assert_allows(0)

        cut(trouble, b)
        await c.grant()
        await a.assert_allows(30)
        await c.revoke()
        for member in (a, b):
            await member.assert_allows(0)


@pytest.mark.parametrize("trouble", ["refuses", "hangs"])
async def test_a_real_outage_fails_no_call_even_without_peers(server, tmp_path, trouble):
    async with ring(server, tmp_path) as (a, b, c):
        cut(trouble, a, b, c)
        await asyncio.gather(*(member.assert_allows(30) for member in (a, b, c)))
        with b.node.frozen():
            c.node.stop()
            await a.assert_allows(30)

        b.link.lead_to(server.port)
        await eventually(b.is_exact)
        await b.revoke()
        await eventually(a.is_exact)
        await a.assert_allows(0)


@pytest.mark.parametrize(("trouble", "has_denied"), [("refuses", True), ("refuses", False), ("hangs", False)])
async def test_a_revocation_outlasts_the_last_link_to_the_database(server, tmp_path, trouble, has_denied):
    async with ring(server, tmp_path) as (a, b, c):
        cut(trouble, a)
        await b.revoke()
        if has_denied:
            assert not await a.client.can("doc:plan#view@user:u0")
        cut("refuses", b, c)
        await a.assert_allows(0)


async def test_a_member_that_misses_a_restart_of_the_database_asks_its_peers(server, tmp_path):
    async with ring(server, tmp_path) as (a, b, c):
        cut("refuses", a)
        server.stop("fast")
        await asyncio.to_thread(server.start)
        await b.node.tells("a node is kept out", peer=a.node.address)
        await b.revoke()
        await a.assert_allows(0)
        cut("refuses", b, c)
        await a.assert_allows(0)


async def test_a_cut_off_member_explains_nothing_from_memory(server, tmp_path):
    question = check_request("doc:plan#view@user:u0")
    request = insight_pb2.ExplainRequest(**AT, entity=DOC, permission="view", subject=question.subject)
    async with ring(server, tmp_path) as (a, b, _):
        cut("refuses", a)
        await b.revoke()
        with pytest.raises(grpc.aio.AioRpcError, match="send the call to that node"):
            await a.client.call("Insight.Explain", request)


async def test_the_verdict_reports_unequal_outage_bounds(server, tmp_path):
    async with ring(server, tmp_path, own_options=lambda name: () if name == "c" else (BOUND,)) as (a, _, c):
        shown = await a.client.call("Inspect.DescribeCluster", inspect_pb2.DescribeClusterRequest())
        (found,) = [each for each in shown.verdict.findings if each.kind == "outage_bounds_differ"]
        assert f"0 s on {c.node.address}" in found.text
