"""Followers get a commit only after the read lease, and one wait serves all commits before it."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from ringward.cluster.watch.tails import Tails
from ringward.cluster.watch.visible import VisibleCommits
from ringward.storage.sqlite import SqliteStorage
from tests.support.commit_waits import HeldWait
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.writes import write_to


@pytest.fixture
async def storage():
    opened = await SqliteStorage.open(None)
    yield opened
    await opened.close()


@pytest.fixture
def held():
    return HeldWait()


@pytest.fixture
async def tails(storage, held):
    async def snapshot_of(commit):
        return commit.snapshot

    tails = Tails(storage, snapshot_of, commit_wait=held, kept_commits=100, refresh_s=NEVER_S)
    async with tails.running():
        yield tails


async def write(storage, times=1):
    return [await write_to(storage, "t1", []) for _ in range(times)]


async def take(cursor, count):
    return [await cursor.next(PATIENCE_S) for _ in range(count)]


@pytest.mark.parametrize("has_token", [False, True])
async def test_a_stream_opens_after_a_wait_and_gets_what_was_written_meanwhile(storage, tails, held, has_token):
    (start,) = await write(storage)
    async with AsyncExitStack() as stack:
        opening = await held.holding(stack.enter_async_context(tails.following("t1", start if has_token else None)))
        written = await write(storage)
        held.release()
        assert await take(await opening, 1) == written


async def test_neither_a_commit_nor_a_heartbeat_shows_a_write_during_the_wait(storage, tails, held):
    async with tails.following("t1", None) as cursor:
        start = cursor.at
        held.is_holding = True
        written = await write(storage)
        await wait_until(lambda: held.waits == 2 or tails.commits)
        assert (await cursor.next(0), cursor.at) == (None, start)
        held.release()
        assert await take(cursor, 1) == written


async def test_a_tail_waits_once_for_a_backlog_and_all_its_followers(storage, tails, held):
    async with tails.following("t1", None) as one, tails.following("t1", None) as other:
        held.waits = 0
        held.is_holding = True
        written = await write(storage)
        first = await held.holding(take(one, 1))
        written += await write(storage, 35)
        held.release()
        assert await first + await take(one, 35) == await take(other, 36) == written
        assert held.waits == 2


async def test_the_lag_of_a_tail_does_not_grow_while_it_keeps_up(storage, tails, held, monkeypatch):
    monkeypatch.setattr("ringward.cluster.watch.tail._MARK_AFTER_S", 0)
    async with tails.following("t1", None) as cursor:
        ((tail, _),) = tails._tails.values()
        await wait_until(lambda: tail.catch_ups)
        held.is_holding = True
        await write(storage)
        released_at_s = []
        for _ in range(4):
            taking = await held.holding(take(cursor, 1))
            behind_since_s = tail.behind_since_s
            await write(storage)
            released_at_s.append(asyncio.get_running_loop().time())
            held.release()
            held.is_holding = True
            await taking
        assert behind_since_s >= released_at_s[0]


async def test_a_cursor_behind_the_tail_waits_once_and_without_a_readers_place(storage, tails, held):
    tails._readers = asyncio.Semaphore(1)
    start, *written = await write(storage, 35)
    async with tails.following("t1", start) as cursor:
        held.waits = 0
        taking = await held.holding(take(cursor, len(written)))
        assert (cursor.at, tails._readers.locked()) == (start, False)
        held.release()
        assert await taking == written
        assert held.waits == 1


async def test_a_commit_of_a_new_epoch_waits_although_its_id_was_seen(storage, held):
    start, _ = await write(storage, 2)
    (commit,) = await storage.feed.commits_since("t1", start, 1)
    visible = VisibleCommits(storage, held, "t1")
    await visible.advance(commit.snapshot.epoch)
    assert visible.includes(commit)
    assert not visible.includes(commit._replace(snapshot=commit.snapshot._replace(epoch=commit.snapshot.epoch + 1)))
