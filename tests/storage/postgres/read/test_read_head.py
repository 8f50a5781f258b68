"""Head reads on PostgreSQL: late commits, changed tenants, statements, plans and other servers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from itertools import product
from typing import Any

import asyncpg
import pytest

from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset
from ringward.storage.postgres.read import head_query
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.truncation import FILES
from ringward.storage.versions import MAX_CHANGED_ROWS
from tests.storage.postgres.transactions import SlowWriter
from tests.support.documented_sql import statements_with
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import Databases, PostgresServer, migrate, postgres_server, replica_of
from tests.support.store_examples import attributes, head_of, tuples
from tests.support.store_reads import DOC, changed_tuples, scanned, viewers
from tests.support.writes import write_to


class Watch:
    """Records the statements that read heads."""

    def __init__(self, store: PostgresStorage) -> None:
        self.ran: list[tuple[str, Sequence[object]]] = []
        pool = store._pools.writer
        self._fetch = pool.fetch
        pool.fetch = self._watched  # type: ignore[method-assign]  # a mock would not know the connection

    @property
    def sorts(self) -> list[str]:
        return ["tables" if arguments else "position" for _, arguments in self.ran]

    async def _watched(self, statement: str, *arguments: object) -> list[asyncpg.Record]:
        if head_query.WRITABLE_TIMELINE in statement:
            self.ran.append((statement, arguments))
        return await self._fetch(statement, *arguments)


@asynccontextmanager
async def opened(uri: str) -> AsyncIterator[PostgresStorage]:
    store = await PostgresStorage.open(PostgresSettings(uri))
    try:
        yield store
    finally:
        await store.close()


@pytest.fixture
async def connection(database: str) -> AsyncIterator[asyncpg.Connection]:
    """Planned on as the store's connections are."""
    opened_here = await asyncpg.connect(database, server_settings={"jit": "off"})
    yield opened_here
    await opened_here.close()


async def one(store: PostgresStorage, text: str, tenant: str = "t1") -> Snapshot:
    return await write_to(store, tenant, [Changeset(tuples(text))])


# --- which transactions ---


async def test_late_commit_is_reported_once(store: PostgresStorage, database: str) -> None:
    start = await head_of(store)
    old, undone = [await SlowWriter.begin(database, "t1", name) for name in ("old", "undone")]
    await one(store, "doc:young#viewer@user:1")
    first = await store.read_head(None, {"t1": start})
    assert changed_tuples(first) == ["doc:young#viewer@user:1"]
    assert changed_tuples(await store.read_head(None, {"t1": first.head.snapshot})) == []
    await old.end("COMMIT")
    await undone.end("ROLLBACK")
    second = await store.read_head(None, {"t1": first.head.snapshot})
    assert changed_tuples(second) == ["doc:old#viewer@user:1"]
    assert changed_tuples(await store.read_head(None, {"t1": second.head.snapshot})) == []
    assert changed_tuples(await store.read_head(None, {"t1": start})) == [
        "doc:old#viewer@user:1",
        "doc:young#viewer@user:1",
    ]


@pytest.mark.slow
async def test_many_late_commits_are_each_reported_once(store: PostgresStorage, database: str) -> None:
    """With heads in between, some of whose ids in progress belong to others or to nobody."""
    start = since = await head_of(store)
    slow = [await SlowWriter.begin(database, tenant, str(n)) for n in range(6) for tenant in ("t1", "other")]
    told: list[str] = []
    for place, writer in enumerate(reversed(slow)):
        await writer.end("COMMIT" if place % 3 else "ROLLBACK")
        update = await store.read_head(None, {"t1": since})
        told += changed_tuples(update)
        since = update.head.snapshot
    assert sorted(told) == sorted(changed_tuples(await store.read_head(None, {"t1": start})))
    assert len(told) == 4


# --- which tenants ---

_WRITE_SCHEMA = "INSERT INTO ringward.schemas (tenant, version, text, created_at) VALUES ($1, 'v', '', now())"


def _empty_writes(count: int) -> str:
    return (
        f"DO $$ BEGIN FOR i IN 1..{count} LOOP INSERT INTO ringward.transactions (tenant) VALUES ('t1'); COMMIT;"
        " END LOOP; END $$"
    )


async def test_late_commits_change_only_their_tenants(
    store: PostgresStorage, connection: asyncpg.Connection, database: str
) -> None:
    await store.schemas.write("quiet", "")
    late, undone = [await SlowWriter.begin(database, tenant, "1") for tenant in ("data", "undone")]
    async with connection.transaction():
        await connection.execute(_WRITE_SCHEMA, "schema")
        await store.schemas.write("early", "")
        head = (await store.read_head(None, {})).head
    await late.end("COMMIT")
    head, changed, _, _ = await store.read_head(head, {})
    assert changed == {"data", "schema"}
    await undone.end("ROLLBACK")
    await connection.execute("NOTIFY anything")
    assert (await store.read_head(head, {})).changed == set()


# --- statements ---


@pytest.mark.slow
async def test_tables_are_read_only_after_commits() -> None:
    with postgres_server(autovacuum="off") as server:  # any transaction of the server changes the position
        migrate(server.uri())
        async with opened(server.uri()) as store:
            head = (await store.read_head(None, {"t1": None})).head
            watch = Watch(store)
            for tenants in ({}, {"t1": head.snapshot}, {"new": head.snapshot}, {"new": head.snapshot}):
                assert (await store.read_head(head, tenants)).head is head
            assert watch.sorts == ["position", "position", "tables", "position"]
            watch.ran.clear()
            for _ in range(5):
                server.execute(_empty_writes(1))
                head, changed, _, _ = await store.read_head(head, {})
                assert changed == {"t1"}
            assert watch.sorts == ["position", "tables"] * 3 + ["tables"] * 2
            assert store.counts.head_reads == 10


# --- how much ---


async def test_transactions_have_the_same_limit_as_rows(store: PostgresStorage, connection: asyncpg.Connection) -> None:
    head = (await store.read_head(None, {})).head
    await connection.execute(_empty_writes(MAX_CHANGED_ROWS - 1))
    await one(store, "doc:1#viewer@user:1")
    update = await store.read_head(head, {"t1": head.snapshot})
    assert changed_tuples(update) == ["doc:1#viewer@user:1"]
    await write_to(store, "t1", [])
    assert (await store.read_head(head, {"t1": head.snapshot})).tenants["t1"].has_gap


async def test_changes_of_all_tenants_together_are_limited(store: PostgresStorage) -> None:
    start = await head_of(store)
    for tenant in "abcd":
        await write_to(store, tenant, [Changeset(viewers(MAX_CHANGED_ROWS))])
    await one(store, "doc:1#viewer@user:1")
    together = await store.read_head(None, dict.fromkeys([*"abcd", "t1", "quiet"], start))
    assert [name for name, update in together.tenants.items() if update.has_gap] == ["d", "t1"]
    assert [len(changed_tuples(together, name)) for name in "abc"] == [MAX_CHANGED_ROWS] * 3
    assert changed_tuples(together, "quiet") == []
    assert len(changed_tuples(await store.read_head(None, {"d": start}), "d")) == MAX_CHANGED_ROWS


# --- plans ---


_FILL = """
INSERT INTO ringward.transactions (tenant, id) SELECT 't1', (1000000 + n)::text::xid8 FROM generate_series(1, 50000) n;
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
SELECT 't1', 'doc', 'd' || n, 'viewer', 'user', 'u' || n, '' FROM generate_series(1, 20000) AS n;
INSERT INTO ringward.attributes (tenant, entity_type, entity_id, name, kind, value)
SELECT 't1', 'doc', 'd' || n, 'public', 1, 'true' FROM generate_series(1, 20000) AS n
"""
_UNFILL = "DELETE FROM ringward.transactions WHERE id > '1000000'"


@pytest.mark.extended
@pytest.mark.parametrize("state", ["empty", "filled", "analysed"])
async def test_transactions_and_rows_are_found_by_index(
    store: PostgresStorage, connection: asyncpg.Connection, state: str
) -> None:
    """One tenant has them all, and few transactions wrote them."""
    head = (await store.read_head(None, {})).head
    if state != "empty":
        await connection.execute(_FILL)
    if state == "analysed":
        await connection.execute("VACUUM ANALYZE")
    await connection.execute(_UNFILL)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))])
    await store.head("t1")
    watch = Watch(store)
    assert len(changed_tuples(await store.read_head(head, {"t1": head.snapshot}))) == 1
    assert watch.sorts == ["tables"]
    for (statement, arguments), mode in product(watch.ran, ("force_generic_plan", "force_custom_plan")):
        await connection.execute(f"SET plan_cache_mode = '{mode}'; PREPARE watched AS {statement}")
        values = ", ".join(_literal(argument) for argument in arguments)
        plan = json.loads(await connection.fetchval(f"EXPLAIN (FORMAT JSON) EXECUTE watched ({values})"))[0]["Plan"]
        await connection.execute("DEALLOCATE watched")
        for node in _nodes(plan):
            if node.get("Relation Name") in ("tuples", "attributes"):
                assert node["Index Name"].endswith(("_by_creation", "_by_expiry"))
            if node.get("Relation Name") == "transactions" and node["Scan Direction"] == "Forward":  # not the newest
                assert "(id >= " in node["Index Cond"] or "ROW(tenant, id) >= " in node["Index Cond"]


@pytest.mark.slow
async def test_head_reads_stay_cheap_during_a_long_transaction(own_server: PostgresServer) -> None:
    """Its id stays in progress in every head, far below the newest. Other ids in progress would cost blocks too."""
    async with opened(own_server.uri()) as store:
        connection = await asyncpg.connect(own_server.uri(), server_settings={"jit": "off"})
        slow = await SlowWriter.begin(own_server.uri(), "other", "slow")
        blocks = await blocks_of_head_read(store, connection)
        await slow.end("COMMIT")
        await connection.close()
    assert blocks < 50


async def blocks_of_head_read(store: PostgresStorage, connection: asyncpg.Connection) -> int:
    await connection.execute(_empty_writes(5000))
    head = (await store.read_head(None, {})).head
    since = head.snapshot
    assert since.xmax - since.xmin > 5000
    await one(store, "doc:1#viewer@user:1", "other")
    watch = Watch(store)
    assert changed_tuples(await store.read_head(head, {"t1": since})) == []
    ((statement, arguments),) = watch.ran
    statement = statement.replace(FILES, "NULL::xid8")  # it reads only the catalogue, whatever the transactions do
    await connection.execute(f"SET plan_cache_mode = 'force_generic_plan'; PREPARE watched AS {statement}")
    values = ", ".join(map(_literal, arguments))
    text = await connection.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE watched ({values})")
    return json.loads(text)[0]["Plan"]["Shared Hit Blocks"]


# --- timeline ---


@pytest.mark.slow
async def test_a_server_started_again_has_another_timeline(own_server: PostgresServer) -> None:
    async with opened(own_server.uri()) as store:
        before = await store.read_head(None, {"t1": await one(store, "doc:1#viewer@user:1")})
        again = await store.read_head(None, {"t1": before.head.snapshot})
        own_server.stop()
        own_server.start()
        after = await store.read_head(before.head, {"t1": before.head.snapshot})
        assert before.head.timeline == again.head.timeline != after.head.timeline


@pytest.mark.slow
async def test_a_replica_promoted_has_another_timeline(own_server: PostgresServer) -> None:
    async with opened(own_server.uri()) as store:
        before = await store.read_head(None, {"t1": await one(store, "doc:1#viewer@user:1")})
    with replica_of(own_server) as replica:
        async with opened(replica.uri()) as store:
            with pytest.raises(Unavailable, match="standby"):
                await store.read_head(None, {"t1": before.head.snapshot})
            replica.run("pg_ctl", "-D", replica.folder / "data", "-w", "promote")
            after = await store.read_head(before.head, {"t1": before.head.snapshot})
            assert (
                before.head.timeline != after.head.timeline == (await store.read_head(None, {"t1": None})).head.timeline
            )


async def test_a_database_put_back_while_the_server_runs_has_another_timeline(databases: Databases) -> None:
    """Its ids go on, so a head after the next write covers one that had seen what is lost."""
    name, kept = databases.new(), databases.new()
    uri, server = databases.server.uri(name), databases.server
    async with opened(uri) as store:
        before = await store.read_head(None, {"t1": await one(store, "doc:lost#viewer@user:1")})
    databases.remove(name)
    server.execute(f"ALTER DATABASE {kept} RENAME TO {name}")
    async with opened(uri) as store:
        await one(store, "doc:1#viewer@user:1")
        after = await store.read_head(before.head, {"t1": before.head.snapshot})
        assert after.head.snapshot.covers(before.head.snapshot)
        assert before.head.timeline != after.head.timeline
    databases.remove(name)


async def test_head_with_lost_commits_has_no_changes(store: PostgresStorage) -> None:
    seen = await one(store, "doc:1#viewer@user:1")
    ahead = Snapshot.at_commit(seen.xmax + 5)
    for _ in range(2):
        assert (await store.read_head(None, {"t1": ahead})).tenants["t1"].changes is None
        assert (await store.read_head(None, {"other": ahead})).tenants["other"].changes is None


# --- by way of others ---


@pytest.mark.extended
async def test_head_updates_come_through_a_pooler_and_from_tables_in_partitions(
    connection: asyncpg.Connection, database: str, databases: Databases
) -> None:
    await connection.execute(statements_with("PARTITION BY"))
    with pooled(databases.server, connections=3) as by_way:
        settings = PostgresSettings(by_way.uri(database.rpartition("/")[2]), is_behind_pooler=True)
        store = await PostgresStorage.open(settings)
        try:
            await chain(store)
            snapshot = await head_of(store)
            rows = (await scanned(store, snapshot)).tuples
            assert len(rows) == sum((await store.count_versions("t1", 100)).values()) == 20
            assert await store.read_versions("t1", snapshot, [DOC]) == [(rows[2:4], [])]
        finally:
            await store.close()


async def chain(store: PostgresStorage) -> None:
    """Many writers and readers, from head to head; every timeline is the same."""
    start = await store.read_head(None, {"t1": None})

    async def write(name: int) -> None:
        for n in range(10):
            await one(store, f"doc:{n}#viewer@user:{name}", f"t{name % 2}")

    async def follow() -> list[str]:
        update, told = start, list[str]()
        while len(told) < 20:
            update = await store.read_head(update.head, {"t1": update.head.snapshot})
            assert update.head.timeline == start.head.timeline
            told += changed_tuples(update)
        return told

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        following = [group.create_task(follow()) for _ in range(3)]
        for name in range(4):
            group.create_task(write(name))
    expected = sorted(f"doc:{n}#viewer@user:{name}" for n in range(10) for name in (1, 3))
    assert [sorted(task.result()) for task in following] == [expected] * 3


def _nodes(plan: dict[str, Any]) -> list[dict[str, Any]]:
    return [plan, *(node for part in plan.get("Plans", ()) for node in _nodes(part))]


def _literal(texts_: object) -> str:
    if not isinstance(texts_, list):
        return repr(texts_)
    return f"ARRAY[{', '.join('NULL' if text is None else repr(text) for text in texts_)}]"
