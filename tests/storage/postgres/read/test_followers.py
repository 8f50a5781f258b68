"""Watchers get each commit once, although two reads of the feed can order concurrent commits differently."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import cycle
from unittest.mock import patch

import pytest

from ringward.cluster.watch.tail import Tail
from ringward.cluster.watch.tails import Tails
from ringward.model.errors import SnapshotExpired
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.storage.postgres.transactions import SlowWriter
from tests.support.commit_waits import NoWait
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.postgres import migrate, postgres_server, replica_of
from tests.support.seeds import seeded
from tests.support.server_name import ServerName
from tests.support.store_examples import head_of, tuples
from tests.support.writes import write_to


async def names_and_snapshot(commit):
    """Return what a watcher gets: the ids of the entities that were written, and the position to resume from."""
    return [change.item.entity_id for change in commit.changes], commit.snapshot


def tails_of(store, make=names_and_snapshot):
    return Tails(store, make, commit_wait=NoWait(), kept_commits=20, refresh_s=60.0)


async def write(store, name, tenant="t1"):
    await write_to(store, tenant, [Changeset(tuples(f"doc:{name}#viewer@user:1"))])


async def next_of(cursor):
    return await cursor.next(PATIENCE_S)


async def test_a_token_from_another_order_of_two_commits_repeats_neither(store, database):
    start = await head_of(store)
    tails = tails_of(store)
    async with tails.running(), tails.following("t1", start) as live:
        old = await SlowWriter.begin(database, "t1", "old")
        await write(store, "young")
        assert (await next_of(live))[0] == ["young"]
        await old.end("COMMIT")
        await write(store, "last")
        assert [(await next_of(live))[0] for _ in range(2)] == [["old"], ["last"]]

        # A node that reads only now has both commits in the order of their ids.
        (first,) = await store.feed.commits_since("t1", start, 1)
        async with tails.following("t1", first.snapshot) as resumed:
            (young, token), (last, _) = [await next_of(resumed) for _ in range(2)]
        assert (young, last) == (["young"], ["last"])
        async with tails.following("t1", token) as resumed_again:
            assert (await next_of(resumed_again))[0] == ["last"]


async def test_a_transaction_of_another_tenant_that_ends_between_two_reads_repeats_no_commit(store, database):
    is_held_up, may_go_on = asyncio.Event(), asyncio.Event()

    async def make_slowly(commit):
        is_held_up.set()
        await may_go_on.wait()
        return await names_and_snapshot(commit)

    start = await head_of(store)
    tails = tails_of(store, make_slowly)
    async with asyncio.timeout(PATIENCE_S), tails.running(), tails.following("t1", start):
        await write(store, "first")
        await is_held_up.wait()
        foreign = await SlowWriter.begin(database, "other", "foreign")
        await write(store, "second")
        _, second = await store.feed.commits_since("t1", start, 10)
        await foreign.end("COMMIT")
        may_go_on.set()
        await write(store, "last")
        async with tails.following("t1", second.snapshot) as resumed:
            assert (await next_of(resumed))[0] == ["last"]


@pytest.mark.slow
async def test_watchers_that_move_between_nodes_get_each_concurrent_commit_once(store, database):
    names = [f"{writer}-{number}" for writer in range(6) for number in range(40)]

    async def write_all(node, own_names):
        for name in own_names:
            await asyncio.gather(write(node, name), write(node, name, "other"))

    async def follow(chance):
        found, token = [], start
        for tails in cycle(all_tails):
            async with tails.following("t1", token) as cursor:
                for _ in range(chance.randrange(1, 6)):
                    written, token = await next_of(cursor)
                    if written == ["last"]:
                        return found
                    found += written
        return None

    start = await head_of(store)
    async with asyncio.timeout(PATIENCE_S), AsyncExitStack() as stack:
        other = await PostgresStorage.open(PostgresSettings(database))
        stack.push_async_callback(other.close)
        all_tails = [tails_of(store), tails_of(other)]
        for tails in all_tails:
            await stack.enter_async_context(tails.running())
            await stack.enter_async_context(tails.following("t1", start))
        async with asyncio.TaskGroup() as group:
            following = [group.create_task(follow(seeded(seed))) for seed in range(4)]
            await asyncio.gather(*(write_all((store, other)[n % 2], names[n::6]) for n in range(6)))
            await write(store, "last")
    for task in following:
        assert sorted(task.result()) == sorted(names)


@asynccontextmanager
async def follower_across_a_failover(*, loses_writes, refresh_s):
    """Yield the store and a cursor that began ahead of its tail, at writes of another tenant."""
    with postgres_server(synchronous_commit="on") as primary:
        await asyncio.to_thread(migrate, primary.uri())
        name = ServerName(primary.port)
        async with name.listening(), AsyncExitStack() as stack:
            store = await PostgresStorage.open(PostgresSettings(f"postgres://postgres@127.0.0.1:{name.port}/postgres"))
            stack.push_async_callback(store.close)
            await write(store, "first")
            tails = Tails(store, names_and_snapshot, commit_wait=NoWait(), kept_commits=20, refresh_s=refresh_s)
            may_read = asyncio.Event()
            with patch.object(Tail, "run", held_until(may_read)):
                await stack.enter_async_context(tails.running())
                await stack.enter_async_context(tails.following("t1", None))
                standby = promoted_copy(primary, stack) if loses_writes else None
                for number in range(10):
                    await write(store, f"elsewhere{number}", "other")
            cursor = await stack.enter_async_context(tails.following("t1", None))
            name.server_port = (standby or promoted_copy(primary, stack)).port
            await asyncio.to_thread(primary.stop, "immediate")
            stack.callback(primary.start)
            await head_of(store)
            may_read.set()
            yield store, cursor


def held_until(event, run=Tail.run):
    async def run_later(tail):
        await event.wait()
        await run(tail)

    return run_later


def promoted_copy(primary, stack):
    standby = stack.enter_context(replica_of(primary))
    standby.execute("SELECT pg_promote()")
    return standby


@pytest.mark.slow
async def test_a_follower_at_lost_writes_does_not_skip_the_commits_that_reuse_their_ids():
    async with follower_across_a_failover(loses_writes=True, refresh_s=NEVER_S) as (store, cursor):
        for number in range(40):
            await write(store, f"later{number}", "t1" if number in (0, 39) else "other")
        with pytest.raises(SnapshotExpired, match="lost"):
            await next_of(cursor)


@pytest.mark.slow
async def test_a_follower_at_lost_writes_is_told_although_nothing_is_written():
    async with follower_across_a_failover(loses_writes=True, refresh_s=0.05) as (_, cursor):
        with pytest.raises(SnapshotExpired, match="lost"):
            await eventually(lambda: cursor.next(0.05))


@pytest.mark.slow
async def test_a_follower_goes_on_after_a_failover_that_loses_nothing():
    async with follower_across_a_failover(loses_writes=False, refresh_s=NEVER_S) as (store, cursor):
        for name in ("second", "third"):
            await write(store, name)
            assert (await next_of(cursor))[0] == [name]
