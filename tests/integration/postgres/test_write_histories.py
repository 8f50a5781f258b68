"""Callers race through two nodes and one of the latest release, while nodes are killed and commits are cut off.

Each call writes a marker. Most also advance one of a few counters by compare-and-swap.
"""

import asyncio
import time
from collections import Counter
from contextlib import AsyncExitStack
from functools import partial
from itertools import count

import asyncpg
import grpc
import pytest

from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.client import Client, tuple_message
from tests.support.eventually import eventually, wait_until
from tests.support.extended import if_extended
from tests.support.pgbouncer import pooled
from tests.support.postgres import postgres_server, postgres_version
from tests.support.programs import RINGWARD, read_until, started
from tests.support.releases import NEWEST, program_of
from tests.support.seeds import seeded
from tests.support.store_examples import head_of
from tests.support.store_model import State

SCHEMA = "entity user {}\nentity call { relation by @user }\nentity counter { relation at @user }"
COUNTERS = 8
# Commits wait for a standby that does not exist. Ending such a session commits, and loses the answer.
_END_SESSIONS = """
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
"""
_COMMITTING = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
_HISTORY = "SELECT * FROM ringward.entries WHERE kind = 1 AND reason <> '' ORDER BY changed_at, id"


class Race:
    """calls: the changes of each, as the history has them. outcomes: True if acknowledged, False if refused."""

    def __init__(self, stack, home, uri):
        self._stack, self._home, self._uri = stack, home, uri
        self._chance, self._numbers = seeded(1), count()
        self.nodes, self.calls, self.outcomes, self.values = {}, {}, {}, [0] * COUNTERS
        self.is_over = False

    async def start(self, name):
        options = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--log-level=error")
        database = ("--database-engine=postgres", f"--database-uri={self._uri}")
        code = program_of(NEWEST) if name == "old" else RINGWARD
        process = self._stack.enter_context(started("serve", *options, *database, home=self._home, code=code))
        address = (await asyncio.to_thread(read_until, process, "gRPC")).split()[1]
        self.nodes[name] = process, await self._stack.enter_async_context(grpc.aio.insecure_channel(address))

    async def goes_on(self, admin):
        live = "SELECT entity_id::int, max(subject_id::int) FROM ringward.tuples WHERE relation = 'at' GROUP BY 1"
        for counter, value in await admin.fetch(live):  # a swap with an unknown outcome may have been applied
            self.values[counter] = max(self.values[counter], value)
        wanted = sum(self.outcomes.values()) + 100
        await wait_until(lambda: sum(self.outcomes.values()) >= wanted)

    async def caller(self, node):
        while not self.is_over:
            await self._call(node, str(next(self._numbers)))

    async def _call(self, node, name):
        request, counter = ApplyRequest(tenant_id="t1"), self._chance.randrange(COUNTERS)
        changes, value = [(False, f"call:{name}#by@user:{node}")], self.values[counter]
        if swaps := self._chance.random() < 0.6:
            changes += [(True, f"counter:{counter}#at@user:{value}"), (False, f"counter:{counter}#at@user:{value + 1}")]
            request.preconditions.add(must_exist={"tuple": tuple_message(changes[1][1])})
            request.deletes.add(tuple_filter={"entity": {"type": "counter", "ids": [str(counter)]}})
        for text in (text for is_deletion, text in changes if not is_deletion):
            request.relationships.add(tuple=tuple_message(text))
        if self._chance.random() < 0.2:
            request.not_after.FromNanoseconds(time.time_ns() + self._chance.randrange(100_000_000))
        self.calls[name], client = changes, Client(self.nodes[node][1])
        client._metadata = (("ringward-change-reason", name),)
        try:
            await client.call("Changes.Apply", request)
        except grpc.aio.AioRpcError as error:
            says = str(error.details()) + str(error.trailing_metadata())
            if error.code() is grpc.StatusCode.FAILED_PRECONDITION or "not_after" in says:
                self.outcomes[name] = False
            else:
                await asyncio.sleep(0.05)
        else:
            self.outcomes[name] = True
            self.values[counter] = max(self.values[counter], value + swaps)


async def set_standby(admin, name):
    await admin.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
    await admin.execute("SELECT pg_reload_conf()")


@pytest.mark.slow
@pytest.mark.parametrize("setup", ["short", *if_extended("long", "pooler", 13, 18)])
async def test_no_acknowledged_write_is_missing_and_no_refused_one_is_visible(tmp_path, setup):
    rounds = 4 if setup == "long" else 1
    async with AsyncExitStack() as stack:
        start = partial(postgres_version, setup) if isinstance(setup, int) else postgres_server
        server = stack.enter_context(start(synchronous_commit="on"))
        uri = server.uri()
        race = Race(
            stack, tmp_path, stack.enter_context(pooled(server, connections=20)).uri() if setup == "pooler" else uri
        )
        for node in ("old", "a", "b"):
            await race.start(node)
        admin, store = await asyncpg.connect(uri), await PostgresStorage.open(PostgresSettings(uri))
        stack.push_async_callback(admin.close)
        stack.push_async_callback(store.close)
        since, client = await head_of(store), Client(race.nodes["a"][1])
        await client.write_schema(SCHEMA)
        await client.write(*(f"counter:{n}#at@user:0" for n in range(COUNTERS)))
        async with asyncio.TaskGroup() as group:
            for node in ("old", "old", *"ab" * 12):
                group.create_task(race.caller(node))
            for turn in range(rounds):
                await race.goes_on(admin)
                await set_standby(admin, "missing")
                await eventually(lambda: admin.fetchval(_COMMITTING))
                await admin.execute(_END_SESSIONS)
                await set_standby(admin, "")
                await race.goes_on(admin)
                race.nodes["ab"[turn % 2]][0].kill()
                await race.start("ab"[turn % 2])
            await race.goes_on(admin)
            race.is_over = True

        recorded, watched, sizes = {}, State(), []
        for row in await admin.fetch(_HISTORY):
            text = str(RelationTuple(*(row[column] for column in RelationTuple._fields)))
            recorded.setdefault(row["reason"], []).append((row["is_deletion"], text))
        while commits := await store.feed.commits_since("t1", since, 1000):
            since = commits[-1].snapshot
            for commit in commits:
                sizes.append(sum(item.entity_type == "call" for _, item in commit.changes))
                for change in commit.changes:
                    watched.replay(change)

    assert {name: name in recorded for name in race.outcomes} == race.outcomes
    assert all(sorted(changes) == sorted(race.calls[name]) for name, changes in recorded.items())
    assert {row.entity_id for row in watched.tuples if row.entity_type == "call"} == recorded.keys()
    swaps = Counter(RelationTuple.parse(text).entity_id for each in recorded.values() for gone, text in each if gone)
    counters = sorted((row.entity_id, int(row.subject_id)) for row in watched.tuples if row.entity_type == "counter")
    assert counters == [(str(n), swaps[str(n)]) for n in range(COUNTERS)]
    assert max(sizes) > 1
    assert not all(race.outcomes.values())
