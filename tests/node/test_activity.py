"""A node reports its last minute: calls, failures, and the work between it and its peers."""

import asyncio
import json
import sys
from contextlib import AsyncExitStack, suppress

import aiohttp
import grpc
import pytest
from click.testing import CliRunner

from ringward.api.settings import LimitSettings
from ringward.cli.main import main
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.peers import forwarding
from ringward.cluster.task_group import kept_running
from ringward.node.activity import ActivityLog, CounterReading
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1.service_pb2 import PermissionBulkCheckRequest
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.client import check_request
from tests.support.eventually import eventually
from tests.support.leaping_loop import leaping
from tests.support.patience import NEVER_S
from tests.support.processes import free_ports
from tests.support.reporting import SCHEMA, described, opened


async def work_of(client):
    return {node.address: node.load.intervals[0] for node in (await described(client)).nodes}


@pytest.mark.parametrize(
    ("age_s", "lengths_s"), [(1, [1]), (6, [6]), (8, [5, 3]), (3601, [5] * 11 + [6]), (3604, [5] * 11 + [4])]
)
def test_intervals_cover_the_last_minute_and_are_not_too_short(age_s, lengths_s):
    async def story():
        clock = asyncio.get_running_loop().time
        began_s = clock()

        def read():
            at_s = round(clock() - began_s)
            return CounterReading(at_s, calls=[22 * at_s], failures={"INTERNAL": 11 * at_s, "UNAVAILABLE": 0})

        log = ActivityLog(read)
        async with kept_running(log.run):
            await asyncio.sleep(age_s)
            return log.intervals(read())

    found = [(each.length_s, list(each.calls), dict(each.errors)) for each in leaping(story())]
    assert found == [(length_s, [22 * length_s], {"INTERNAL": 11 * length_s}) for length_s in lengths_s]


@pytest.mark.usefixtures("endless_step")
async def test_failed_calls_and_failed_items_of_bulk_calls_are_errors():
    async with AsyncExitStack() as stack:
        node, client = await opened(stack)
        await client.write_schema(SCHEMA)
        assert not await client.can("doc:a#viewer@user:ann")
        with pytest.raises(grpc.aio.AioRpcError):
            await client.can("doc:a#nope@user:ann")
        entity, subject, names = {"type": "doc", "id": "a"}, {"type": "user", "id": "ann"}, ("viewer", "nope", "viewer")
        items = [{"entity": entity, "permission": name, "subject": subject} for name in names]
        for method in ("Permission.BulkCheck", "Checks.Decide"):
            await client.call(method, PermissionBulkCheckRequest(tenant_id="t1", metadata={"depth": 9}, items=items))
        batch = {"resource": entity, "subject": subject, "evaluations": [{"action": {"name": name}} for name in names]}
        async with aiohttp.request("POST", f"{node.rest_url}/access/v1/evaluations", json=batch) as response:
            assert response.status == 200
        [report] = (await described(client)).nodes
    [work] = report.load.intervals
    assert (work.calls[-1], work.checks, dict(work.errors), dict(work.refusals)) == (5, 11, {"NOT_FOUND": 4}, {})
    assert work.cpu_s > 0
    assert 0 < work.memory_bytes < report.load.memory_limit_bytes or sys.platform != "linux"


@pytest.mark.usefixtures("endless_step")
async def test_calls_beyond_a_limit_are_refusals():
    async with AsyncExitStack() as stack:
        _, client = await opened(stack, limits=LimitSettings(calls_per_s=5))
        await client.write_schema(SCHEMA)
        outcomes = await asyncio.gather(*(client.can("doc:a#viewer@user:a") for _ in range(50)), return_exceptions=True)
        refused = sum(isinstance(outcome, grpc.aio.AioRpcError) for outcome in outcomes)
        works = []

        async def is_admitted():
            with suppress(grpc.aio.AioRpcError):
                works.extend((await work_of(client)).values())
            return bool(works)

        await eventually(is_admitted)
    assert (works[0].checks, dict(works[0].errors), dict(works[0].refusals)) == (
        50,
        {},
        {"RESOURCE_EXHAUSTED": refused},
    )


@pytest.mark.extended
@pytest.mark.usefixtures("endless_step")
@pytest.mark.parametrize("size", [3, 5])  # in more than three nodes, a tenant has placement keys
async def test_a_check_is_counted_on_the_owner_that_was_named(database, size, monkeypatch):
    monkeypatch.setattr(forwarding, "PATIENCE_S", NEVER_S)
    monkeypatch.setattr(Handover, "watch", lambda *_: None)  # no node stands in for an owner that loads
    ports = free_ports(size)
    addresses = [f"127.0.0.1:{port}" for port in ports]
    store = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))
    async with AsyncExitStack() as stack:
        nodes = []
        for port in ports:
            cluster = ClusterSettings(
                f"static://{','.join(addresses)}", port=port, forwarding=Forwarding.ALL, joining_s=0.01, grace_s=0.1
            )
            nodes.append(await opened(stack, console=not nodes, database=store, cluster=cluster))
        (first, client), me = nodes[0], addresses[0]

        async def sees_all():
            return sum(bool(node.share and node.load.intervals) for node in (await described(client)).nodes) == size

        await eventually(sees_all)
        await client.write_schema(SCHEMA)
        expected = dict.fromkeys(addresses, 0)
        for number in range(12):
            check = check_request(f"doc:a#viewer@user:u{number}")
            asked = pb.FindOwnerRequest(tenant_id="t1", entity=check.entity, permission="viewer", subject=check.subject)
            [owner] = (await client.call("Inspect.FindOwner", asked)).owners
            await client.call("Permission.Check", check)
            expected[owner.address] += owner.address != me
            works = await work_of(client)
            assert {address: work.answered_for_peers for address, work in works.items()} == expected
        assert (works[me].calls[-1], works[me].forwarded) == (12, sum(expected.values()))

        with pytest.raises(grpc.aio.AioRpcError):
            await client.can("doc:a#nope@user:ann")
        command = ["cluster", "status", f"--address={first.grpc_address}"]
        text = (await asyncio.to_thread(CliRunner().invoke, main, command)).stdout
        listed = json.loads((await asyncio.to_thread(CliRunner().invoke, main, [*command, "--output=json"])).stdout)
    assert [line.split()[2:5] for line in text.split("\n\n")[-3].splitlines()[1:]] == [
        ["13", "1", "0"],
        *[["?"] * 3] * (size - 1),
    ]
    assert [node["last_minute"]["errors"] for node in listed] == [{"NOT_FOUND": 1}, *[None] * (size - 1)]
    # The nodes without a console count no calls. The forwarded checks count once, on the node that was called.
    assert "calls_unknown" in [finding["kind"] for finding in listed[0]["verdict"]["findings"]]
    assert text.split("\n\n")[-1].startswith(f"Verdict: {listed[0]['verdict']['state']} (by {me} from the last ")
    assert "serving; the errors are the callers' own" in text
    [tenant] = listed[0]["cluster_busiest_tenants"]["tenants"]
    assert (tenant["tenant_id"], tenant["calls"], tenant["errors"]) == ("t1", 1 + 2 * 12 + 1, 1)
