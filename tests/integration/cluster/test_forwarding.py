"""Rings of processes forward checks and reads."""

import asyncio
import json

import aiohttp
import asyncpg
import grpc
import pytest

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.routing.placement import _owner_of, _placement_owners, routing_key
from ringward.cluster.member import Member
from ringward.model.tuples import SubjectRef
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from ringward_client.errors import failure_of
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.eventually import eventually, wait_until
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.grant_lists import grants_request
from tests.support.processes import free_port


def fleet_named(names, folder, database_uri, *options):
    return fleet_of([ClusterNode(name, folder, f"--database-uri={database_uri}", *options) for name in names])


async def asked_by(node):
    return sum(peer.asked for peer in (await node.report()).peers)


async def has_loaded(node):
    (described,) = (each for each in (await node.describe_cluster()).nodes if each.address == node.address)
    return any(not each.loading for each in described.load.tenants)


async def test_reads_reach_a_node_that_holds_the_tenant(database_uri, tmp_path):
    with fleet_named("abcd", tmp_path, database_uri) as fleet:
        await fleet.begins_anew("abcd")
        ring = Ring.of(Member(node.address) for node in fleet.nodes)
        holders = _placement_owners(ring, "t1", 1)
        owner = _owner_of(routing_key("t1", SubjectRef("user", "ann")), ring, holders)  # another would forward checks
        outsider = next(node for node in fleet.nodes if node.address not in holders)
        holder = next(node for node in fleet.nodes if node.address == owner)
        doc, ann = {"entity": {"type": "doc", "id": "1"}}, {"subject": {"type": "user", "id": "ann"}}
        common, deep = {"tenant_id": "t1", "permission": "view"}, {"metadata": {"depth": 20}}
        subjects = pb.PermissionLookupSubjectRequest(**common, **doc, **deep, subject_reference={"type": "user"})
        reads = {
            "Permission.Expand": pb.PermissionExpandRequest(**common, **doc, metadata={}),
            "Permission.LookupEntity": pb.PermissionLookupEntityRequest(**common, **ann, **deep, entity_type="doc"),
            "Permission.LookupSubject": subjects,
            "Lookup.Subjects": subjects,
            "Grants.List": grants_request("doc:1#view"),
            "Lookup.Filter": FilterRequest(**common, **ann, **deep, entity_type="doc", columns=["viewer@user"]),
            "Permission.SubjectPermission": pb.PermissionSubjectPermissionRequest(tenant_id="t1", **doc, **ann, **deep),
        }
        items = [{**doc, **ann, "permission": each} for each in ("view", "viewer")]
        reads["Checks.Decide"] = pb.PermissionBulkCheckRequest(tenant_id="t1", **deep, items=items)
        async with client_of(outsider.client_address) as client, client_of(holder.client_address) as direct:
            await client.write_schema(SCHEMA)
            await client.write("doc:1#viewer@user:ann", "doc:2#viewer@user:ann")
            # While a holder loads the tenant, it hands its calls over to another.
            await direct.call("Permission.Expand", reads["Permission.Expand"])
            await eventually(lambda: has_loaded(holder))
            handed_over = await asked_by(holder)
            for method, request in reads.items():
                response = await client.call(method, request)
                assert response.ByteSize()
                assert response == await direct.call(method, request)
        assert (await asked_by(outsider), await asked_by(holder)) == (len(reads), handed_over)
        del reads["Permission.SubjectPermission"]
        bulk = reads.pop("Checks.Decide")
        bulk.items[0].permission = "fly"
        reads["Permission.Check"] = pb.PermissionCheckRequest(**common, **doc, **ann, **deep)
        async with client_of(outsider.client_address) as client:
            for method, request in reads.items():
                request.permission = "fly"
                with pytest.raises(grpc.RpcError) as raised:
                    await client.call(method, request)
                assert failure_of(raised.value, address="", timeout_s=1).detail_code == "OUTSIDE_SCHEMA"
            results = (await client.call("Checks.Decide", bulk)).results
            assert [(bool(each.can), "fly" in each.error.explanation) for each in results] == [
                (False, True),
                (True, False),
            ]


@pytest.mark.slow
async def test_forwarded_checks_of_each_protocol_have_reasons_and_are_logged_once(database_uri, tmp_path):
    port, users = free_port(), [f"r{number}" for number in range(30)]
    logged = ("--decisions-enabled", "--decisions-sample-allowed=1")
    rest = {"a": ("--http-enabled=true", f"--http-port={port}"), "b": ()}
    nodes = [
        ClusterNode(
            name, tmp_path, f"--database-uri={database_uri}", *logged, f"--decisions-path={tmp_path / name}", *own
        )
        for name, own in rest.items()
    ]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("ab")
        async with client_of(fleet["a"].client_address) as client, aiohttp.ClientSession() as session:
            await client.write_schema(SCHEMA)
            await client.write(*(f"doc:r#viewer@user:{user}" for user in users))
            for user in users:
                assert await client.can(f"doc:r#view@user:{user}")
                doc, subject = {"type": "doc", "id": "r"}, {"type": "user", "id": user}
                for path, body in (
                    (
                        "v1/tenants/t1/permissions/check",
                        {"metadata": {"depth": 20}, "entity": doc, "permission": "view"},
                    ),
                    ("access/v1/evaluation", {"resource": doc, "action": {"name": "view"}}),
                ):
                    url, headers = f"http://127.0.0.1:{port}/{path}", {"ringward-reason": "true"}
                    async with session.post(url, json={**body, "subject": subject}, headers=headers) as response:
                        assert json.loads(response.headers["ringward-reason"]) == [f"doc:r#viewer@user:{user}"]
        assert (await fleet["b"].report()).counts.answered_for_peers > 0
        log = tmp_path / "a"
        await wait_until(lambda: log.read_text().count("\n") == 3 * len(users))
        records = [json.loads(line) for line in log.read_text().splitlines()]
        assert all(record["evidence"] == [f"doc:r#viewer@{record['subject']}"] for record in records)
        assert len({(record["snap_token"], record["schema_version"]) for record in records}) == 1
        assert not (tmp_path / "b").read_text()


@pytest.mark.slow
async def test_a_write_that_waits_for_a_lock_is_logged(database_uri, tmp_path):
    with fleet_named("a", tmp_path, database_uri, "--log-slow-calls=500ms") as fleet:
        await fleet.begins_anew("a")
        other = await asyncpg.connect(database_uri)
        async with client_of(fleet["a"].client_address) as client:
            await client.write_schema(SCHEMA, "slow")
            await other.execute(f"BEGIN; {lock_statement(locks_on_tenant('slow'))}")
            write = asyncio.create_task(client.write("doc:1#viewer@user:ann", tenant="slow"))
            while not await other.fetchval("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"):  # noqa: ASYNC110 - the server knows
                await asyncio.sleep(0.02)
            await asyncio.sleep(0.6)
            await other.close()
            await write
        line = await fleet["a"].tells("a call was slow", method="base.v1.Data/Write", tenant="slow", code="OK")
        assert 0 < line["lock_ms"] <= line["took_ms"]
