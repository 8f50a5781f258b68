"""Random histories across failovers have no wrong answer and no lost or repeated write.

Two nodes serve gRPC from a primary and its standby, which fail over, switch over, crash and lose their connections.
Each node has its own name for the database; these move at different times. Each grant is changed by one task, while
others check it without a pause. The normal test run plays a few histories; ``HISTORIES=1000`` before the command plays
so many, and needs ``--timeout=0``.
"""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial

import asyncpg
import grpc
import pytest

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.serving import revoke, serving, until_serving
from tests.support.client import Client
from tests.support.eventually import eventually
from tests.support.postgres import (
    PostgresServer,
    change_places,
    migrate,
    postgres_server,
    rejoin,
    replica_of,
    switch_over,
)
from tests.support.server_name import ServerName

HISTORIES = int(os.environ.get("HISTORIES", "2"))

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity doc { relation parent @folder  relation viewer @user  permission view = viewer or parent.viewer }
"""
_TASKS = 6
_DOCS = 2
_OUTAGE = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}
_CALM_S = 0.4  # between two events


@dataclass
class Grant:
    """A user's relation to a folder.

    grants: how often it was granted. attempts: how many changes were started. is_doubtful: the last change is in
    progress, or its outcome is unknown.
    """

    user: str
    is_held: bool = False
    grants: int = 0
    attempts: int = 0
    is_doubtful: bool = False


_UNTIL_FOLLOWED = """DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming') LOOP
        PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
    END LOOP;
END $$"""


class Servers:
    """A primary and its standby, which change places."""

    def __init__(self, primary: PostgresServer, standby: PostgresServer) -> None:
        self.primary, self.standby = primary, standby

    def fail_over(self) -> None:
        """Promote the standby, and have the old primary follow it.

        Ending a server sends its standby all that it lacks, but only if that is connected.
        """
        self.primary.execute(_UNTIL_FOLLOWED)
        change_places(self.primary, self.standby)
        self.primary, self.standby = self.standby, self.primary

    def switch_over(self) -> None:
        """Promote the standby; the old primary stays up, read-only."""
        switch_over(self.primary, self.standby)
        self.primary, self.standby = self.standby, self.primary

    def crash(self) -> None:
        """End the primary without a word, and start it again."""
        self.primary.stop("immediate")
        self.primary.start()

    def cut(self) -> None:
        """Close all connections to the primary."""
        self.primary.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
            " WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        )


@pytest.fixture
def servers() -> Iterator[Servers]:
    with postgres_server(synchronous_commit="on", wal_retrieve_retry_interval="100ms") as primary:
        migrate(primary.uri())
        with replica_of(primary) as standby:
            yield Servers(primary, standby)


class History:
    """Tasks that write and check, and the answers they expect."""

    def __init__(self, seed: int, clients: list[Client]) -> None:
        self.chance = random.Random(seed)
        self.clients = clients
        self.grants: list[Grant] = []
        self.is_over = False
        self._seed = seed

    async def work(self) -> None:
        """Grant and revoke, and check after each change."""
        while not self.is_over:
            grant = Grant(f"{self._seed}-{len(self.grants)}")
            self.grants.append(grant)
            while not (self.is_over or grant.is_doubtful) and grant.grants < 3:
                await self._change(grant)
                for client in self.clients * 2:
                    await self.verify(grant, client)

    async def keep_checking(self, client: Client) -> None:
        """Check recent grants, also while all writes wait."""
        while not self.is_over:
            await self.verify(self.chance.choice(self.grants[-2 * _TASKS :]), client)

    async def verify(self, grant: Grant, client: Client) -> bool:
        """Compare a node's answer with the grant, unless a change overlaps the check. Return whether it answered."""
        before = replace(grant)
        try:
            is_allowed = await client.can(f"doc:{self.chance.randrange(_DOCS)}#view@user:{grant.user}")
        except grpc.aio.AioRpcError as error:
            if error.code() not in _OUTAGE:
                raise
            return False
        assert grant != before or grant.is_doubtful or is_allowed == grant.is_held, (self._seed, grant)
        return True

    async def _change(self, grant: Grant) -> None:
        client, user = self.chance.choice(self.clients), grant.user
        grant.attempts += 1
        grant.is_doubtful = True
        try:
            await (revoke(client, "folder:f", user) if grant.is_held else client.write(f"folder:f#viewer@user:{user}"))
        except grpc.aio.AioRpcError as error:
            if error.code() not in _OUTAGE:
                raise
            grant.is_doubtful = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        else:
            grant.grants += not grant.is_held
            grant.is_held, grant.is_doubtful = not grant.is_held, False


@pytest.mark.extended
async def test_no_answer_is_wrong_and_no_write_is_lost_or_repeated(servers: Servers) -> None:
    names = [ServerName(servers.primary.port) for _ in range(2)]
    async with AsyncExitStack() as stack:
        clients = []
        for name, reader_uri in zip(names, (None, servers.standby.uri()), strict=True):
            await stack.enter_async_context(name.listening())
            settings = PostgresSettings(f"postgresql://postgres@127.0.0.1:{name.port}/postgres", reader_uri=reader_uri)
            clients.append(await stack.enter_async_context(serving(settings)))
        await clients[0].write_schema(SCHEMA)
        await clients[0].write(*(f"doc:{number}#parent@folder:f" for number in range(_DOCS)))
        first = random.randrange(2**32)
        for seed in range(first, first + HISTORIES):
            history = History(seed, clients)
            await _play(history, servers, names, random.Random(seed))
            await _verify_end(history, servers)


async def _play(history: History, servers: Servers, names: list[ServerName], chance: random.Random) -> None:
    async with asyncio.TaskGroup() as group:
        for _ in range(_TASKS):
            group.create_task(history.work())
        for client in history.clients * 2:
            group.create_task(history.keep_checking(client))
        for event in chance.sample([servers.fail_over, servers.switch_over, servers.crash, servers.cut], 4):
            await asyncio.sleep(chance.random() * _CALM_S)
            await asyncio.to_thread(event)
            for name, client in chance.sample(list(zip(names, history.clients, strict=True)), 2):
                await asyncio.sleep(chance.random() * _CALM_S)
                name.server_port = servers.primary.port
                if event == servers.switch_over:  # one node writes while the other still reaches the old primary
                    await until_serving(client)
                    await asyncio.sleep(_CALM_S)
            if event == servers.switch_over:
                await asyncio.to_thread(rejoin, servers.standby, servers.primary)
        await asyncio.sleep(_CALM_S)
        history.is_over = True


async def _verify_end(history: History, servers: Servers) -> None:
    assert any(grant.grants for grant in history.grants)
    for grant in history.grants:
        for client in history.clients:
            await eventually(partial(history.verify, grant, client))
    raw = await asyncpg.connect(servers.primary.uri())
    counted = await raw.fetch("SELECT subject_id, count(*) AS rows FROM ringward.tuples GROUP BY subject_id")
    await raw.close()
    rows = {row["subject_id"]: row["rows"] for row in counted}
    for grant in history.grants:
        assert rows.get(grant.user, 0) - grant.grants in ((0, 1) if grant.is_doubtful else (0,)), grant
