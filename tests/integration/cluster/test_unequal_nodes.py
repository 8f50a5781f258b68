"""Nodes differ in settings, database and reach; each answer is one that the called node could have given alone.

A write hands the one document of a tenant to the next generation: in generation 3, only user 3 views it. So an answer
tells which generation it saw. The ring has more than three nodes, so that lookups are forwarded too.
"""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass
from itertools import count
from math import inf
from time import monotonic

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2, inspect_pb2, lookup_pb2
from tests.integration.cluster.database_links import Link
from tests.support.client import tuple_message
from tests.support.cluster_load import client_of
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.loopback import serving
from tests.support.postgres import postgres_server, replica_of
from tests.support.seeds import seeded

SCHEMA = "entity user {} entity doc { relation viewer @user  permission view = viewer }"
TENANTS = [f"tenant{number}" for number in range(24)]  # few requests each, so that none is placed on all nodes
OUTAGE = "--service-max-outage-staleness=5m"
SETTINGS = {
    "a": ("--service-snap-tokens=at-least-as-new",),
    "b": (OUTAGE, "--service-snap-tokens=at-snapshot"),
    "c": (OUTAGE, "--service-snap-tokens=at-least-as-new"),
    "d": ("--service-max-staleness=1s", "--service-snap-tokens=at-snapshot", "--service-permission-index-max-size=0"),
    "s": (),  # of a staging system
}
METHODS = ("Check", "BulkCheck", "SubjectPermission", "LookupEntity", "LookupSubject", "Expand", "Subjects", "Filter")


@dataclass
class Generation:
    user: str
    writer: str
    token: str = ""
    acknowledged_at: float = inf


class History:
    """generations: by node and tenant; nodes on one database share them. cut_off: nodes that have no database."""

    def __init__(self, fleet, clients, seed):
        self.fleet, self.clients, self.chance = fleet, clients, seeded(seed)
        self.generations = dict.fromkeys("abcd", {tenant: [] for tenant in TENANTS})  # noqa: RUF024
        self.generations["s"] = {tenant: [] for tenant in TENANTS}
        self.cut_off, self.wrong, self.answered = "", [], Counter()
        self._users = count()

    async def write(self, name, tenant):
        generations, new = self.generations[name][tenant], Generation(str(next(self._users)), name)
        change = changes_pb2.ApplyRequest(
            tenant_id=tenant,
            relationships=[{"tuple": tuple_message(f"doc:1#viewer@user:{new.user}")}],
            deletes=[{"tuple": tuple_message(f"doc:1#viewer@user:{old.user}")} for old in generations[-1:]],
        )
        generations.append(new)
        new.token = (await self.clients[name].call("Changes.Apply", change)).snap_token
        new.acknowledged_at = monotonic()

    async def run(self, calls):
        """Each node gets so many calls, beside writes through those that reach their database."""

        async def ask(name):
            for _ in range(calls):
                await self.ask(name, self.chance.choice(TENANTS))

        async with asyncio.TaskGroup() as group:
            asking = [group.create_task(ask(name)) for name in SETTINGS]
            while not all(task.done() for task in asking):
                await self.write(self.chance.choice(sorted({*SETTINGS} - {*self.cut_off})), self.chance.choice(TENANTS))
        assert not self.wrong

    async def ask(self, name, tenant):
        generations, method = self.generations[name][tenant], self.chance.choice((*METHODS, "Check", "Check"))
        pinned, user = self.chance.choice(generations), self.chance.choice(generations[-3:]).user
        token = pinned.token if self.chance.random() < 0.3 else ""
        user, began_at = pinned.user if token else user, monotonic()
        try:
            is_allowed, age_s = await views(self.clients[name], method, tenant, user, token)
        except grpc.aio.AioRpcError as error:
            if name not in self.cut_off or error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            return
        if token and name in "bd" and method != "Filter":
            possible = [pinned]
        else:
            required = [
                place
                for place, one in enumerate(generations)
                if one.acknowledged_at < began_at - (0 if one.writer == name else age_s or 0)
                or one.token == token != ""
            ]
            possible = generations[max(required, default=0) :]
        # On a busy machine a node may lose the writer by itself; then it says so.
        may_be_stale = age_s is None or (age_s <= 1 if name == "d" else name in "bc" and self._was_lost(name))
        if not may_be_stale or is_allowed not in {one.user == user for one in possible}:
            self.wrong.append((name, method, tenant, user, token, is_allowed, age_s))
        self.answered[name] += 1

    def _was_lost(self, name):
        return name in self.cut_off or "the writer cannot be reached" in self.fleet[name].log.read_text("utf-8")


async def views(client, method, tenant, user, token):
    """Whether a method says that a user views the document, and the age of its answer."""
    doc, subject = {"entity": {"type": "doc", "id": "1"}}, {"subject": {"type": "user", "id": user}}
    at = {"tenant_id": tenant, "metadata": {"snap_token": token, "depth": 20}}
    view, allowed = {"permission": "view"}, base.CHECK_RESULT_ALLOWED
    subjects = pb.PermissionLookupSubjectRequest(**at, **doc, **view, subject_reference={"type": "user"})
    request, allows = {
        "Check": (pb.PermissionCheckRequest(**at, **doc, **view, **subject), lambda it: it.can == allowed),
        "BulkCheck": (
            pb.PermissionBulkCheckRequest(**at, items=[doc | view | subject] * 2),
            lambda it: it.results[1].can == allowed,
        ),
        "SubjectPermission": (
            pb.PermissionSubjectPermissionRequest(**at, **doc, **subject),
            lambda it: it.results["view"] == allowed,
        ),
        "LookupEntity": (
            pb.PermissionLookupEntityRequest(**at, **view, **subject, entity_type="doc"),
            lambda it: it.entity_ids == ["1"],
        ),
        "LookupSubject": (subjects, lambda it: user in it.subject_ids),
        "Subjects": (subjects, lambda it: user in it.subject_ids),
        "Expand": (
            pb.PermissionExpandRequest(tenant_id=tenant, metadata={"snap_token": token}, **doc, permission="viewer"),
            lambda it: user in [one.id for one in it.tree.leaf.subjects.subjects],
        ),
        "Filter": (
            lookup_pb2.FilterRequest(**at, **view, **subject, entity_type="doc"),
            lambda it: it.condition.values == ["1"],
        ),
    }[method]
    answer = await client.answer(f"{'Lookup' if method in ('Subjects', 'Filter') else 'Permission'}.{method}", request)
    return allows(answer.message), answer.age_s


async def reconnected(client):
    """Wait until a node reads the head again, by a call that is never forwarded."""

    async def reads():
        request = inspect_pb2.ListIdsRequest(tenant_id=TENANTS[0], type="doc")
        try:
            await client.answer("Inspect.ListIds", request, max_staleness="0")
        except grpc.aio.AioRpcError:
            return False
        return True

    await eventually(reads)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("calls", "outages"),
    [
        pytest.param(100, ["c"], marks=pytest.mark.slow),
        pytest.param(600, ["c", "a", "bd", "abcd"], marks=pytest.mark.extended),
    ],
    ids=["short", "long"],
)
async def test_each_answer_is_one_that_the_called_node_could_give_alone(tmp_path, calls, outages):
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(postgres_server(wal_level="replica", max_wal_senders="4", hot_standby="on"))
        primary.execute("CREATE DATABASE staging")
        links, nodes = {name: Link(primary.port) for name in SETTINGS}, []
        for name, link in links.items():
            port = await stack.enter_async_context(serving(link.connect))
            uri = primary.uri("staging" if name == "s" else "postgres")
            uri = uri.replace(f":{primary.port}", f":{port}")
            nodes.append(ClusterNode(name, tmp_path, f"--database-uri={uri}", *SETTINGS[name]))
        fleet = stack.enter_context(fleet_of(nodes))
        await fleet.begins_anew("abcd")
        fleet["s"].start()
        await fleet["s"].serves()
        clients = {node.name: await stack.enter_async_context(client_of(node.client_address)) for node in nodes}
        history = History(fleet, clients, seed=calls)
        for name in "as":
            for tenant in TENANTS:
                await clients[name].write_schema(SCHEMA, tenant)
                await history.write(name, tenant)
        await history.run(calls)
        assert all([(await fleet[name].report()).counts.answered_for_peers for name in "abcd"])

        for history.cut_off in outages:
            history.answered.clear()
            for name in history.cut_off:
                links[name].lead_to(None)
            await history.run(calls)
            assert all(history.answered[name] for name in "bc"), "they accept stale answers"
            for name in history.cut_off:
                links[name].lead_to(primary.port)
                await reconnected(clients[name])
        history.cut_off = ""

        standby = stack.enter_context(replica_of(primary))
        standby.execute("SELECT pg_promote()")
        links["a"].lead_to(standby.port)
        await reconnected(clients["a"])
        history.generations["a"] = {tenant: [*each] for tenant, each in history.generations["b"].items()}
        await history.run(calls)

        for other, reason in (("s", "another database"), ("b", "another copy of the database")):
            event = await fleet["a"].tells("a node is kept out", peer=fleet[other].address)
            assert event["reason"].startswith(f"it uses {reason}")
        shown = await clients["a"].call("Inspect.DescribeCluster", inspect_pb2.DescribeClusterRequest())
        assert {node.address for node in shown.nodes if node.state == "refused"} >= {
            fleet[name].address for name in "sb"
        }
        assert not fleet.troubles()
