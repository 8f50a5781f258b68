"""A planned switchover under steady checks: the old primary stays up, read-only, and keeps its connections."""

from __future__ import annotations

import asyncio

import grpc

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.serving import revoke, serving, until_not_serving, until_serving
from tests.support.client import Client
from tests.support.eventually import eventually
from tests.support.postgres import postgres_server, replica_of, switch_over
from tests.support.server_name import ServerName


class SteadyChecks:
    """Repeats one check without a pause."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._outcomes: list[str] = []

    async def run(self) -> None:
        while True:
            outcomes = self._outcomes
            try:
                outcomes.append("ALLOWED" if await self._client.can("doc:1#view@user:ann") else "DENIED")
            except grpc.aio.AioRpcError as error:
                outcomes.append(error.code().name)

    async def next_outcomes(self, *, until: str | None = None) -> set[str]:
        """Return the outcomes of at least 200 checks that start after this call, up to a given one."""
        self._outcomes = []

        async def are_enough() -> bool:
            return len(self._outcomes) >= 200 and until in (None, self._outcomes[-1])

        await eventually(are_enough)
        return set(self._outcomes)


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
