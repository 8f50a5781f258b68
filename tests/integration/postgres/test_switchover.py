"""A planned switchover under steady checks: the old primary stays up, read-only, and keeps its connections."""

from __future__ import annotations

import asyncio

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.serving import SteadyChecks, revoke, serving, until_not_serving, until_serving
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
