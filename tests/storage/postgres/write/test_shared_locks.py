"""Writes that only add relationships run side by side, and still have exact snap tokens and an exact order."""

import asyncio
from contextlib import AsyncExitStack

import asyncpg
import pytest

from ringward.model.history import Author
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.postgres.write.changes import NetChange
from ringward.storage.postgres.write.locks import lock_statement, locks_on_stripes
from ringward.storage.postgres.write.transaction_record import WriteCall, record_transaction
from ringward.storage.reads import TupleFilter
from ringward.storage.stripes import STRIPES
from tests.storage.postgres.transactions import connection, opened
from tests.support.eventually import eventually
from tests.support.postgres import migrate, postgres_server
from tests.support.seeds import seeded
from tests.support.store_examples import head_of, tuples_at
from tests.support.store_model import State
from tests.support.store_reads import viewers, xid
from tests.support.writes import delete_from, write_to

__all__ = ["connection"]

_ALL_STRIPES = lock_statement(locks_on_stripes("t1", set(range(STRIPES)), is_shared=True))
_WAITING = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


async def add_without_commit(connection, rows):
    await connection.execute(_ALL_STRIPES)
    return await record_transaction(connection, WriteCall("t1", NetChange(tuples=dict.fromkeys(rows, "0"))))


async def test_a_large_addition_holds_up_a_deletion_and_no_other_addition(database, connection):
    async with opened(database) as store:
        async with connection.transaction():
            first = await add_without_commit(connection, viewers(1000))
            await write_to(store, "t1", [Changeset(viewers(1000, "2"))])
            deleting = asyncio.create_task(store.apply("t1", AtomicChange(deletes=viewers(1))))
            await eventually(lambda: connection.fetchval(_WAITING))
        snapshot, deleted = await deleting
    assert (deleted, snapshot.sees(first.id)) == (1, True)


@pytest.mark.parametrize("count", [2, 50])
async def test_the_token_of_an_addition_sees_a_row_that_another_was_adding(database, connection, count):
    async with opened(database) as store:
        async with connection.transaction():
            first = await add_without_commit(connection, viewers(1))
            adding = asyncio.create_task(write_to(store, "t1", [Changeset(viewers(count))]))
            await eventually(lambda: connection.fetchval(_WAITING))
        assert xid(await adding) > first.id
        assert await tuples_at(store, await adding) == [*map(str, viewers(count))]


async def test_only_the_first_of_several_additions_with_a_late_duplicate_inserts_rows_in_vain(database, connection):
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset(viewers(1))])
        for doc in "234":
            written = await write_to(store, "t1", [Changeset([*viewers(99, doc), *viewers(1)])])
        assert len(await tuples_at(store, written)) == 1 + 3 * 99
    assert await connection.fetchval("SELECT max(id) FROM ringward.tuples") == 1 + 100 + 3 * 100 - 1


@pytest.mark.parametrize("are_new", [False, True])
async def test_the_error_of_an_overtaken_addition_names_no_row_for_the_server_to_log(database, connection, are_new):
    call = WriteCall("t1", NetChange(tuples=dict.fromkeys(viewers(1, "secret"), "0")), row_authors=[Author()])
    async with AsyncExitStack() as stack:
        other = await asyncpg.connect(database)
        stack.push_async_callback(other.close)
        async with connection.transaction():
            await add_without_commit(connection, viewers(1, "secret"))
            overtaken = asyncio.create_task(record_transaction(other, call._replace(are_new=are_new)))
            await eventually(lambda: connection.fetchval(_WAITING))
        with pytest.raises(asyncpg.SerializationError) as caught:
            await overtaken
    assert "secret" not in str(caught.value.as_dict())


@pytest.mark.slow
async def test_large_additions_take_at_most_half_of_the_lock_table():
    with postgres_server(max_connections="40") as server:
        await asyncio.to_thread(migrate, server.uri())
        async with AsyncExitStack() as stack:
            for number in range(20):
                session = await asyncpg.connect(server.uri())
                stack.push_async_callback(session.close)
                locks = locks_on_stripes(f"t{number}", set(range(490)), is_shared=True)
                await session.execute(f"BEGIN; {lock_statement(locks)}")
            held = await session.fetchval("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'")
            on_tenants = "SELECT count(*) FROM pg_locks WHERE objsubid = 1 AND mode = 'ExclusiveLock'"
            assert 2 * 490 < held < 40 * 64 / 2
            assert await session.fetchval(on_tenants) == 18


@pytest.mark.slow
@pytest.mark.parametrize("keys", [6, 150])
async def test_racing_nodes_give_each_write_the_state_that_the_feed_has_at_its_place(database, keys):
    chance, results = seeded(keys), []
    rows = [RelationTuple("doc", str(number), "viewer", "user", "1") for number in range(keys)]

    async def race(store):
        for _ in range(25):
            some, kind = chance.sample(rows, chance.randint(1, keys // 2)), chance.choice("aaadf")
            if kind == "a":
                results.append((await write_to(store, "t1", [Changeset(some)]), some, True))
            elif kind == "d":
                results.append((await delete_from(store, "t1", *some), some, False))
            else:
                where = TupleFilter("doc", [row.entity_id for row in some], "viewer", "user", ["1"])
                results.append((await delete_from(store, "t1", where), some, False))

    async with AsyncExitStack() as stack:
        stores = [await stack.enter_async_context(opened(database)) for _ in range(4)]
        since, watched, states = await head_of(stores[0]), State(), {}
        await asyncio.gather(*map(race, stores * 2))
        while commits := await stores[0].feed.commits_since("t1", since, 1000):
            for commit in commits:
                for change in commit.changes:
                    watched.replay(change)
                since = commit.snapshot
                states[xid(since)] = set(watched.tuples)
        assert sorted(map(str, watched.tuples)) == sorted(await tuples_at(stores[0], await head_of(stores[0])))
        for snapshot, some, is_added in results:
            seen = await tuples_at(stores[0], snapshot)
            # The feed leaves out a transaction that has changed nothing.
            at_place = states.get(max((each for each in states if each <= xid(snapshot)), default=0), set())
            assert len(seen) == len(set(seen))
            assert all((str(row) in seen) == (row in at_place) == is_added for row in some)
