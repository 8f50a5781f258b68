"""Following some tenants costs a few blocks for each, however many other tenants and writes there are."""

from contextlib import AsyncExitStack, ExitStack

import asyncpg
import pytest

from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.postgres import migrate, postgres_server
from tests.support.store_examples import tuples
from tests.support.store_reads import changed_tuples, scanned
from tests.support.writes import write_to

pytestmark = pytest.mark.extended

MAX_BLOCKS = 150  # of one statement about all of FOLLOWED; a scan for each of them takes over 400
FOLLOWED = ("1", "2", "3", "4", "5")

_FILL = """DO $$ BEGIN FOR n IN 1..10000 LOOP
    INSERT INTO ringward.transactions (tenant) VALUES ({tenant});
    INSERT INTO ringward.schemas (tenant, version, text, created_at)
    VALUES ({tenant}, gen_random_uuid(), repeat('x', 300), now());
    INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
    VALUES ({tenant}, 'doc', gen_random_uuid(), 'viewer', 'user', '1', '');
    COMMIT;
END LOOP; END $$"""
_COSTLY = f"""
SELECT (shared_blks_hit + shared_blks_read) / calls AS blocks, query FROM pg_stat_statements
WHERE query LIKE '%ringward.%' AND shared_blks_hit + shared_blks_read > {MAX_BLOCKS} * calls
"""


@pytest.fixture
def server():
    with postgres_server(shared_preload_libraries="pg_stat_statements", autovacuum="off") as running:
        migrate(running.uri())
        yield running


async def follow(store, since, row):
    """Write to one tenant, and read as a node does that last knew the followed tenants at a snapshot."""
    previous = (await store.read_head(None, {"busy": None})).head
    await write_to(store, "1", [Changeset(tuples(row))])
    version = await store.schemas.write("2", "")
    assert (await store.read_head(previous, {"busy": None})).changed == {"1", "2"}
    update = await store.read_head(previous, dict.fromkeys(FOLLOWED, since))
    assert [changed_tuples(update, tenant) for tenant in FOLLOWED] == [[row], [], [], [], []]
    assert any(await store.schemas.digests([(tenant, version) for tenant in FOLLOWED]))
    assert await store.count_versions("1", 100)
    assert (await scanned(store, update.head.snapshot, "1")).tuples
    await store.schedule.due_tenants()
    assert not await store.feed.commits_since("2", since, 10)
    with ExitStack() as stack:
        waiters = [stack.enter_context(store._notifier._registered(tenant, since)) for tenant in FOLLOWED]
        await store._notifier._poll_once()
        assert [waiter.tenant for waiter in waiters if waiter.woken.is_set()] == ["1"]


@pytest.mark.parametrize("statistics", ["none", "of one tenant", "current"])
async def test_following_reads_few_blocks(server, statistics):
    async with AsyncExitStack() as stack:
        admin = await asyncpg.connect(server.uri())
        stack.push_async_callback(admin.close)
        store = await PostgresStorage.open(PostgresSettings(server.uri(), max_connections=1))
        stack.push_async_callback(store.close)
        await admin.execute("CREATE EXTENSION pg_stat_statements; SET session_replication_role = replica")
        if statistics == "of one tenant":
            await admin.execute(_FILL.format(tenant="'busy'"))
            await admin.execute("ANALYZE")
        await follow(store, await write_to(store, "busy", []), "doc:planned#viewer@user:1")
        await admin.execute(_FILL.format(tenant="n"))
        since = await write_to(store, "busy", [])
        for _ in range(2):
            await admin.execute(_FILL.format(tenant="'busy'"))
        if statistics == "current":
            await admin.execute("ANALYZE")
        await admin.execute("SELECT pg_stat_statements_reset()")
        await follow(store, since, "doc:measured#viewer@user:1")
        assert [(blocks, " ".join(query.split())[:150]) for blocks, query in await admin.fetch(_COSTLY)] == []


async def test_a_poll_reaches_all_of_many_waiters(store):
    since = await write_to(store, "other", [])
    for tenant in ("0", "1200"):
        await write_to(store, tenant, [])
    await store._notifier.close()  # no notification wakes them
    with ExitStack() as stack:
        waiters = [stack.enter_context(store._notifier._registered(str(number), since)) for number in range(1201)]
        await store._notifier._poll_once()
        assert [waiter.tenant for waiter in waiters if waiter.woken.is_set()] == ["0", "1200"]
