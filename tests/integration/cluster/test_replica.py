"""Clusters that read from a replica: it may stand still, and it may be all that is left of the database."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_DENIED
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from ringward.proto.ringward.v1.insight_pb2 import HistoryRequest
from ringward.proto.ringward.v1.past_pb2 import PastRequest
from tests.support.client import TENANT, Client, check_request
from tests.support.cluster_load import client_of, load_on
from tests.support.fleet import ClusterNode, addresses, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.postgres import migrate, postgres_server, replica_of

CHECK = "Permission.Check"


@pytest.fixture
async def lagging(tmp_path):
    """Two nodes, of which b reads from a replica; and that replica."""
    with postgres_server() as primary:
        migrate(primary.uri())
        with replica_of(primary) as replica:
            uri = f"--database-uri={primary.uri()}"
            both = (f"--database-writer-uri={primary.uri()}", f"--database-reader-uri={replica.uri()}")
            with fleet_of([ClusterNode("a", tmp_path, uri), ClusterNode("b", tmp_path, *both)]) as fleet:
                await fleet.begins_anew("ab")
                yield addresses(fleet, "ab"), replica
                assert not fleet.troubles()


@pytest.mark.extended
async def test_a_node_whose_replica_lags_answers_as_the_others_do(lagging):
    nodes, replica = lagging
    async with load_on(nodes) as load:
        await load.goes_on("a", "b")
        replica.execute("SELECT pg_wal_replay_pause()")
        await load.goes_on("a", "b", more=200)
        replica.execute("SELECT pg_wal_replay_resume()")
        await load.goes_on("a", "b")
    load.ensure_exact()


@pytest.mark.extended
async def test_an_erasure_under_load_fails_no_call_and_holds_where_the_replica_lags(lagging):
    nodes, replica = lagging
    grant = "doc:hers#viewer@user:zoe"
    erasure = EraseSubjectRequest(tenant_id=TENANT, subject={"type": "user", "id": "zoe"})
    async with load_on(nodes) as load, client_of(nodes["a"]) as a, client_of(nodes["b"]) as b:
        token = await a.write(grant)
        await load.goes_on("a", "b")
        assert await b.can(grant, snap_token=token)
        replica.execute("SELECT pg_wal_replay_pause()")
        assert (await a.within(PATIENCE_S).call("Erasure.Erase", erasure)).remaining == []
        askers = (a, b, a.at_snapshot(), b.at_snapshot())
        assert [await node.can(grant, snap_token=at) for node in askers for at in (token, "")] == [False] * 8
        history = await b.call("Insight.History", HistoryRequest(tenant_id=TENANT, involving="user:zoe"))
        assert history.entries == []
        past = await b.call("Past.Ask", PastRequest(tenant_id=TENANT, snap_token=token, check=check_request(grant)))
        assert (past.check.can, past.moment.erased_subjects_missing) == (CHECK_RESULT_DENIED, True)
        await load.goes_on("a", "b")
        replica.execute("SELECT pg_wal_replay_resume()")
        await load.goes_on("a", "b")
    load.wrong = [answer for answer in load.wrong if " at " not in answer]  # older tokens are answered at the present
    load.ensure_exact()


async def test_a_cluster_goes_on_answering_while_its_writer_hangs(tmp_path: Path) -> None:
    with postgres_server() as primary:
        migrate(primary.uri())
        with replica_of(primary) as replica:
            options = (
                f"--database-writer-uri={primary.uri()}",
                f"--database-reader-uri={replica.uri()}",
                "--service-max-outage-staleness=5m",
            )
            with fleet_of([ClusterNode(name, tmp_path, *options) for name in "ab"]) as fleet:
                await fleet.begins_anew("ab")
                async with AsyncExitStack() as stack:
                    channels = [grpc.aio.insecure_channel(address) for address in addresses(fleet, "ab").values()]
                    clients = [Client(await stack.enter_async_context(channel)) for channel in channels]
                    await clients[0].write_schema("entity user {} entity doc { relation viewer @user }")
                    await clients[0].write(*(f"doc:{n}#viewer@user:{n}" for n in range(40)))
                    questions = [check_request(f"doc:{n}#viewer@user:{n}") for n in range(40)]
                    exact = [await client.answer(CHECK, question) for client in clients for question in questions]
                    with primary.frozen():
                        for client in clients:  # each finds out for itself
                            await client.answer(CHECK, questions[0])
                        older = [await client.answer(CHECK, question) for client in clients for question in questions]
                    assert [answer.message for answer in older] == [answer.message for answer in exact]
                    assert all(answer.age_s is not None for answer in older)
                    await clients[0].write("doc:1#viewer@user:2")
                    seen = await clients[1].answer(CHECK, check_request("doc:1#viewer@user:2"), max_staleness="0")
                    assert (seen.message.can, seen.age_s) == (base.CHECK_RESULT_ALLOWED, None)
