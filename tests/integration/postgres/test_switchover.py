"""A planned switchover under steady checks: the old primary stays up, read-only, and keeps its connections."""

from __future__ import annotations

import asyncio
from itertools import product

import grpc
import pytest

from ringward.model.current_call import StalenessBound
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.serving import SteadyChecks, revoke, serving, until_not_serving, until_serving
from tests.support.client import check_request
from tests.support.postgres import postgres_server, replica_of, switch_over
from tests.support.server_name import ServerName


async def test_revoked_access_is_never_allowed_after_a_switchover() -> None:
    with postgres_server(synchronous_commit="on") as primary, replica_of(primary) as standby:
        name = ServerName(primary.port)
        async with (
            name.listening(),
            serving(PostgresSettings(f"postgresql://postgres@127.0.0.1:{name.port}/postgres")) as client,
            asyncio.TaskGroup() as group,
        ):
            await client.write("doc:1#viewer@user:ann")
            checks = SteadyChecks(client)
            callers = [group.create_task(checks.run()) for _ in range(4)]
            assert await checks.next_outcomes() == {"ALLOWED"}

            await asyncio.to_thread(switch_over, primary, standby)
            async with serving(PostgresSettings(standby.uri())) as other:
                await revoke(other, "doc:1", "ann")
            assert await checks.next_outcomes() == {"UNAVAILABLE"}
            await until_not_serving(client)

            name.server_port = standby.port
            assert await checks.next_outcomes(until="DENIED") <= {"UNAVAILABLE", "DENIED"}
            await until_serving(client)
            assert await checks.next_outcomes() == {"DENIED"}
            for caller in callers:
                caller.cancel()


@pytest.mark.slow
async def test_a_read_only_server_calls_no_token_lost() -> None:
    """It may be the former primary, and the token of the new one."""
    with postgres_server(synchronous_commit="on") as primary, replica_of(primary) as standby:
        async with serving(PostgresSettings(primary.uri()), staleness=StalenessBound(0, 600)) as client:
            await client.write("doc:1#viewer@user:ann")
            version = (await client.call("Schema.List", pb.SchemaListRequest(tenant_id="t1", page_size=1))).head
            await asyncio.to_thread(switch_over, primary, standby)
            async with serving(PostgresSettings(standby.uri())) as other:
                token = await other.write("doc:1#viewer@user:ben")
            assert await client.can("doc:1#view@user:ann")

            check = check_request("doc:1#view@user:ben", snap_token=token)
            pinned = check_request("doc:1#view@user:ben", snap_token=token, schema_version=version)
            read = pb.RelationshipReadRequest(tenant_id="t1", metadata={"snap_token": token}, filter={})
            calls = [("Permission.Check", check), ("Permission.Check", pinned), ("Data.ReadRelationships", read)]
            for method, request in calls:
                for asker, max_staleness in product((client, client.at_snapshot()), (None, "0")):
                    with pytest.raises(grpc.aio.AioRpcError) as failure:
                        await asker.answer(method, request, max_staleness=max_staleness)
                    assert failure.value.code() is grpc.StatusCode.UNAVAILABLE, (method, max_staleness)
