"""Runs nodes on one database, and records each step and each token in the model. Steps are printed for failures."""

# ruff: noqa: T201

import asyncio
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from itertools import count
from typing import NamedTuple

import grpc

from ringward.proto.ringward.v1 import changes_pb2, lookup_pb2
from tests.integration.restores.tokens import (
    PAGES,
    STAFF,
    USERS,
    State,
    Token,
    TokenCheck,
    Write,
    catch_up,
    once_available,
    read,
    viewers,
    watching,
    writes_to,
)
from tests.support.client import Client, explanation, tuple_message
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode
from tests.support.postgres import postgres_server
from tests.support.programs import RINGWARD
from tests.support.restored_databases import PostgresDatabase, SqliteDatabase
from tests.support.seeds import seeded

SCHEMA = "entity user {} entity doc { relation viewer @user  permission view = viewer }"
TENANTS = ("t1", "t2", "t3")
_SNAP_TOKENS = ("at-snapshot", "at-least-as-new")
_WATCH = ("--service-watch-enabled", "--service-watch-heartbeat-interval=1s")
_COLLECT = [f"--database-garbage-collection-{option}" for option in ("enabled", "interval=1s", "window=1s")]


class Backup(NamedTuple):
    kind: str
    files: object
    state: State


class DeployedNode(ClusterNode):
    """A node with a client, in a ring or alone."""

    client = snap_tokens = None

    def launch(self, program, options, ring):
        self._program, self._options = program, (*options, *_WATCH, f"--service-snap-tokens={self.snap_tokens}")
        peers = ",".join(f"127.0.0.1:{node.peer_port}" for node in ring)
        self.point_to(f"static://{peers}", f"127.0.0.1:{self.peer_port}")
        self._command = [word for word in self._command if ring or not word.startswith("--distributed")]
        self.start()


class Deployment:
    """program, options: of the nodes that start from now on. forwarded: questions that a peer has answered."""

    def __init__(self, database, nodes, seed):
        self.database, self.nodes, self.chance = database, nodes, seeded(seed)
        self.program, self.options = RINGWARD, database.options
        self.state, self.tokens, self.backups, self.forwarded = State(), [], [], 0
        self.is_sqlite = isinstance(database, SqliteDatabase)
        self._ring = nodes if len(nodes) > 2 else ()
        self._numbers = count()

    async def start(self, *options):
        """Start the nodes that don't run. The only node of SQLite changes its setting each time."""
        starting = [node for node in self.nodes if not node.is_running]
        for node in starting:
            setting = node.snap_tokens == _SNAP_TOKENS[0] if self.is_sqlite else self.nodes.index(node) % 2
            node.snap_tokens = _SNAP_TOKENS[setting]
            node.launch(self.program, (*self.options, *options), self._ring)
        for node in starting:
            await node.serves()
            node.client = Client(
                grpc.aio.insecure_channel(node.client_address, [("grpc.use_local_subchannel_pool", 1)])
            )

    async def stop(self, nodes, *, is_crash=True):
        for node in nodes:
            print("kill" if is_crash else "stop", node.name)
            if node.client:
                await node.client._channel.close()
            if not is_crash:
                assert await asyncio.to_thread(node.end) == 0
            node.stop()

    async def restart(self, nodes, *options, is_crash=False):
        await self.stop(nodes, is_crash=is_crash)
        await self.start(*options)

    async def restart_server(self, mode):
        print("restart the server:", mode)
        await asyncio.to_thread(self.database.restart, mode)

    async def client(self):
        """Return the client of any node, once that reaches the database."""
        client = self.chance.choice(self.nodes).client
        await once_available(partial(read, client, "t1"))
        return client

    async def toggle(self, user, tenant="t1"):
        """Revoke a viewer, or grant another user."""
        write = Write(next(self._numbers), tenant, user, user not in viewers(tenant, self.state.writes))
        saw, rows = self.state.writes | {write}, [{"tuple": tuple_message(f"doc:1#viewer@user:{user}")}]
        request = changes_pb2.ApplyRequest(tenant_id=tenant, **{"relationships" if write.is_grant else "deletes": rows})
        response = await (await self.client()).call("Changes.Apply", request)
        print(write, response.snap_token)
        self.state = self.state._replace(writes=self.state.writes | {write})
        self.tokens.append(Token("write", response.snap_token, tenant, saw, saw))
        return self.tokens[-1]

    async def take_tokens(self, tenant="t1"):
        """Keep the tokens of first pages, of a filter, and of Watch from the last but one write."""
        client, writes = await self.client(), self.state.writes
        self.tokens.append(head := await self._filter_token(client, tenant))
        for source, sent_with in (("read", head.text), ("lookup", "")):
            first, text = await PAGES[source](client, tenant, sent_with, page_size=1)
            self.tokens.append(Token(source, text, tenant, head.saw, writes, tuple(first), sent_with))
        written = [token for token in self.tokens if (token.source, token.tenant) == ("write", tenant)]
        since = [*(token for token in written if self.state.horizon <= token.saw <= writes), head][-3:][0]
        with watching(client, since) as stream:
            self.tokens += await catch_up(stream, since, self.state)
        print("take tokens of", tenant)

    async def back_up(self, kind):
        print(f"backup {len(self.backups)}: {kind}")
        self.backups.append(Backup(kind, await asyncio.to_thread(self.database.back_up, kind), self.state))
        return self.backups[-1]

    async def back_up_between_commits(self, kind, tenant="t1"):
        """Ann's revocation begins, a later write to the tenant commits, the backup runs, the revocation commits."""
        if "ann" not in viewers("t1", self.state.writes):
            await self.toggle("ann")
        async with self.database.holding("ann", self.toggle("ann")):
            await self.toggle("bob", tenant)
            await self.take_tokens()
            backup = await self.back_up(kind)
        await self.take_tokens()
        return backup

    async def restore(self, backup, *, stopping):
        """Restore while some nodes are stopped. On the others, each stream that has seen a lost write must end."""
        await self.stop(self.nodes if self.is_sqlite else stopping)
        print(f"restore backup {self.backups.index(backup)}: {backup.kind}")
        tenants = [tenant for tenant in TENANTS if writes_to(tenant, self.state.writes - backup.state.writes)]
        with ExitStack() as stack:
            streams = []
            for node, tenant in zip([node for node in self.nodes if node.is_running], tenants, strict=False):
                head = await once_available(partial(self._filter_token, node.client, tenant))
                streams.append(stack.enter_context(watching(node.client, head)))
                await catch_up(streams[-1], head, self.state)
            await asyncio.to_thread(self.database.restore, backup.kind, backup.files)
            self.state = backup.state
            await self.start()
            for stream in streams:
                with suppress(grpc.aio.AioRpcError):
                    while True:
                        assert not (await stream.read()).changes.data_changes
                assert await stream.code() is not grpc.StatusCode.DEADLINE_EXCEEDED, "Watch went on silently"

    async def collect_garbage(self):
        async def is_collected():
            try:
                await read(self.nodes[0].client, "t1", token.text)
            except grpc.aio.AioRpcError as error:
                return "too old" in explanation(error)
            return False

        token = await self.toggle("cy")
        await self.toggle("cy")
        print("collect garbage")
        await self.restart(self.nodes[:1], *_COLLECT)
        await eventually(is_collected)
        self.state = State(self.state.writes, self.state.writes)
        await self.restart(self.nodes[:1])

    async def check_tokens(self, *, thoroughly=True):
        """Use all tokens, either on every node and up to a heartbeat, or each on one node."""
        print("check", len(self.tokens), "tokens")
        checks = [
            TokenCheck(node, token, self.state, self.chance.choice(USERS), until_heartbeat=thoroughly)
            for token in dict.fromkeys(self.tokens)
            for node in (self.nodes if thoroughly else [self.chance.choice(self.nodes)])
        ]
        self.chance.shuffle(checks)
        turns = asyncio.Semaphore(4)
        async with asyncio.TaskGroup() as group:
            for check in checks:
                group.create_task(check.run(turns))
        self.forwarded += sum([(await node.report()).counts.answered_for_peers for node in self._ring])

    async def _filter_token(self, client, tenant):
        question = {"entity_type": "doc", "permission": "view", "subject": {"type": "user", "id": "ann"}}
        request = lookup_pb2.FilterRequest(tenant_id=tenant, metadata={"depth": 20}, **question)
        text, writes = (await client.call("Lookup.Filter", request)).snap_token, self.state.writes
        return Token("filter", text, tenant, frozenset(writes_to(tenant, writes)), writes)


@asynccontextmanager
async def deployed(layout, folder, *, seed=0, program=RINGWARD):
    """layout: ``sqlite``, ``postgres`` with two separate nodes, or a ``ring`` of four, which also forwards lookups."""
    async with AsyncExitStack() as stack:
        if layout == "sqlite":
            database = SqliteDatabase(folder)
        else:
            database = PostgresDatabase(stack.enter_context(postgres_server(**dict(PostgresDatabase.SETTINGS))), folder)
        nodes = [DeployedNode(name, folder) for name in {"sqlite": "a", "postgres": "ab", "ring": "abcd"}[layout]]
        deployment = Deployment(database, nodes, seed)
        deployment.program = program
        stack.push_async_callback(deployment.stop, nodes)
        await deployment.start()
        for node in nodes:
            await node.serves(members=len(nodes) if layout == "ring" else None)
        for tenant in TENANTS:
            await nodes[0].client.write_schema(SCHEMA, tenant)
            await nodes[0].client.write(*(f"doc:1#viewer@user:{user}" for user in STAFF), tenant=tenant)
        yield deployment
