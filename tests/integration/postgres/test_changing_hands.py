"""Random histories while a database changes hands: no wrong answer, no acknowledged write lost, none applied twice.

Two nodes serve from a primary and its standby, which change places, crash and lose their connections, while the name of
the database and the address of the reader lag behind. Each grant belongs to one task, which knows what its answers must
be. The normal test run plays a few histories; ``HISTORIES=1000`` before the command plays so many, and needs
``--timeout=0 -o faulthandler_timeout=0``.
"""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass

import asyncpg
import pytest

from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError, OutcomeUnknown
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.storage.base import Changeset
from ringward.storage.postgres import state_source
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.confirmed import confirmed_answer
from tests.support.eventually import eventually
from tests.support.postgres import PostgresServer, change_places, migrate, postgres_server, replica_of
from tests.support.server_name import ServerName

HISTORIES = int(os.environ.get("HISTORIES", "4"))

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity doc { relation parent @folder  relation viewer @user  permission view = viewer or parent.viewer }
"""
_TASKS = 6
_CALM_S = 0.4  # between two events


@dataclass
class Grant:
    """A user's relation to a folder. grants: how often it was granted; doubtful: of unknown outcome, the last one."""

    row: RelationTuple
    is_held: bool = False
    grants: int = 0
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

    def switch(self) -> None:
        """Promote the standby, and have the old primary follow it.

        Ending a server sends its standby all that it lacks, but only if that is connected.
        """
        self.primary.execute(_UNTIL_FOLLOWED)
        change_places(self.primary, self.standby)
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


@pytest.fixture(autouse=True)
def states_are_soon_found_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that many answers rest on them."""
    monkeypatch.setattr(state_source, "_OFTEN_S", 1.0)
    monkeypatch.setattr(state_source, "_PAUSE_S", 0.01)
    monkeypatch.setattr(state_source, "_PAUSE_OF_FAILURE_S", 0.1)


class History:
    """Tasks that write and ask, and what they know."""

    def __init__(self, seed: int, nodes: list[CheckStack], stores: list[PostgresStorage]) -> None:
        self._chance = random.Random(seed)
        self._seed = seed
        self._nodes = nodes
        self._stores = stores
        self.grants: list[Grant] = []
        self.is_over = False
        self.answers = 0

    async def work(self, task: int) -> None:
        """Grant and revoke, and hold each answer to it."""
        number = 0
        while not self.is_over:
            grant = Grant(RelationTuple("folder", "f", "viewer", "user", f"{self._seed}-{task}-{number}"))
            self.grants.append(grant)
            number += 1
            for _ in range(6):
                if self.is_over or grant.is_doubtful:
                    break
                await self._change(grant)
                for _ in range(4):
                    await self.verify(grant)

    async def _change(self, grant: Grant) -> None:
        changes = Changeset(tuples_deleted=[grant.row]) if grant.is_held else Changeset([grant.row])
        try:
            await self._chance.choice(self._stores).write("t1", [changes])
        except OutcomeUnknown:
            grant.is_doubtful = True
        except AuthzError:  # it is known not to have been applied
            await asyncio.sleep(0.02)
        else:
            grant.grants += not grant.is_held
            grant.is_held = not grant.is_held

    async def verify(self, grant: Grant) -> None:
        """Ask any node; one that cannot answer says so."""
        question = Question(
            EntityRef("doc", str(self._chance.randrange(5))), "view", SubjectRef("user", grant.row.subject_id)
        )
        node, request = self._chance.choice(self._nodes), CheckRequest("t1", (question,), 20)
        try:
            results = await confirmed_answer(node.heads, node.local, request) or await node.local.answer(request)
            is_allowed = results.answers[0].verdict() is Verdict.ALLOWED
        except AuthzError:
            return
        self.answers += 1
        assert grant.is_doubtful or is_allowed == grant.is_held, (self._seed, grant)


async def test_no_answer_is_wrong_and_no_write_is_lost_or_repeated(servers: Servers) -> None:
    name = ServerName(servers.primary.port)
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(name.listening())
        uri = f"postgresql://postgres@127.0.0.1:{name.port}/postgres"
        reader = PostgresSettings(uri, reader_uri=servers.standby.uri())
        stores = [await PostgresStorage.open(settings) for settings in (PostgresSettings(uri), reader)]
        for store in stores:
            stack.push_async_callback(store.close)
        await stores[0].write_schema("t1", SCHEMA)
        docs = [RelationTuple("doc", str(number), "parent", "folder", "f") for number in range(5)]
        await stores[0].write("t1", [Changeset(docs)])
        nodes = [CheckStack.over(store, NodeSettings()) for store in stores]
        first = random.randrange(2**32)
        for seed in range(first, first + HISTORIES):
            await _play(History(seed, nodes, stores), servers, name, random.Random(seed))


async def _play(history: History, servers: Servers, name: ServerName, chance: random.Random) -> None:
    async with asyncio.TaskGroup() as group:
        for task in range(_TASKS):
            group.create_task(history.work(task))
        for event in chance.sample([servers.switch, servers.crash, servers.cut], 2):
            await asyncio.sleep(chance.random() * _CALM_S)
            await asyncio.to_thread(event)
            await asyncio.sleep(chance.random() * _CALM_S)
            name.server_port = servers.primary.port  # which clients have gone on asking for meanwhile
        await asyncio.sleep(_CALM_S)
        history.is_over = True

    async def are_all_answered() -> bool:
        before = history.answers
        for grant in history.grants:
            await history.verify(grant)
        return history.answers - before == len(history.grants)

    await eventually(are_all_answered)
    raw = await asyncpg.connect(servers.primary.uri())
    counted = await raw.fetch("SELECT subject_id, count(*) AS rows FROM ringward.tuples GROUP BY subject_id")
    await raw.close()
    rows = {row["subject_id"]: row["rows"] for row in counted}
    for grant in history.grants:
        assert rows.get(grant.row.subject_id, 0) - grant.grants in ((0, 1) if grant.is_doubtful else (0,)), grant
