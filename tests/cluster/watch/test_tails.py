"""Each commit is read once and delivered once to every follower; slow followers do not delay others."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing
from random import Random

import pytest

from ringward.cluster.watch import tail as tail_module
from ringward.cluster.watch.tail import ChangeCursor, Tail
from ringward.cluster.watch.tails import Tails
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.errors import InvalidRequest, SnapshotExpired, StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.base import Changeset, Commit
from ringward.storage.sqlite import SqliteStorage
from tests.support.commit_waits import NoWait
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.seeds import seeded
from tests.support.store_examples import tuples
from tests.support.writes import write_to

KEPT = 5


class CountingStorage(SqliteStorage):
    """Notes which commits were read; fails when told to."""

    def __init__(self, *arguments: object, **named: object) -> None:
        super().__init__(*arguments, **named)  # type: ignore[arg-type]  # handed on as they are
        self.commits_read: list[int] = []
        self.sizes_read: list[int] = []
        self.failure: Exception | None = None
        self._commits_since, self.feed.commits_since = self.feed.commits_since, self._commits_counted

    async def _commits_counted(self, tenant: str, since: Snapshot, most: int) -> list[Commit]:
        if self.failure is not None:
            raise self.failure
        commits = await self._commits_since(tenant, since, most)
        self.commits_read += [commit.snapshot.xmax - 1 for commit in commits]
        self.sizes_read.append(len(commits))
        return commits


async def number_of(commit: Commit) -> int:
    """What followers get in these tests: the number of the commit."""
    await asyncio.sleep(0)
    return commit.snapshot.xmax - 1


@pytest.fixture
async def storage() -> AsyncIterator[CountingStorage]:
    opened = await CountingStorage.open(None)
    yield opened
    await opened.close()


@pytest.fixture
async def tails(storage: CountingStorage) -> AsyncIterator[Tails[int]]:
    tails = Tails(storage, number_of, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=60.0)
    async with asyncio.timeout(PATIENCE_S), tails.running():
        yield tails


async def write(storage: SqliteStorage, tenant: str = "t1", times: int = 1) -> int:
    """Commit so often; the number of the last."""
    for _ in range(times):
        snapshot = await write_to(storage, tenant, [])
    return snapshot.xmax - 1


async def take(cursor: ChangeCursor[int], many: int) -> list[int | None]:
    return [await cursor.next(PATIENCE_S) for _ in range(many)]


async def tail_at(tails: Tails[int], number: int) -> Tail[int]:
    """The one tail there is, once it has kept a commit."""
    ((tail, _),) = tails._tails.values()
    while tail.position.xmax - 1 != number:
        await tail.wait_for_entry()
    return tail


async def test_all_followers_get_every_commit_which_is_read_once(storage: CountingStorage, tails: Tails[int]) -> None:
    async with AsyncExitStack() as stack:
        cursors = [await stack.enter_async_context(tails.following("t1", None)) for _ in range(50)]
        for expected in range(1, 4):
            waiting = [asyncio.ensure_future(cursor.next(PATIENCE_S)) for cursor in cursors]
            await asyncio.sleep(0)
            await write(storage)
            assert [await task for task in waiting] == [expected] * 50
        assert (len(tails), tails.followers, tails.commits) == (1, 50, 3)
    assert storage.commits_read == [1, 2, 3]
    assert (len(tails), tails.followers) == (0, 0)


async def test_a_commit_that_arrives_as_the_wait_times_out_is_not_skipped(
    storage: CountingStorage, tails: Tails[int]
) -> None:
    async with tails.following("t1", None) as cursor:
        writing = asyncio.ensure_future(write(storage, times=20))
        found = []
        while cursor.at.xmax - 1 != 20:
            found.append(await cursor.next(0))  # so that a wait times out in every iteration of the loop
        await writing
    assert [number for number in found if number is not None] == list(range(1, 21))


async def test_a_follower_begins_at_the_head_of_its_call(storage: CountingStorage, tails: Tails[int]) -> None:
    await write(storage, times=3)
    async with tails.following("t1", None) as first:
        await write(storage)
        async with tails.following("t1", None) as second:
            await write(storage)
            assert await take(first, 2) == [4, 5]
            assert await take(second, 1) == [5]


async def test_old_token_catches_up_from_the_store_then_follows_the_tail(
    storage: CountingStorage, tails: Tails[int]
) -> None:
    await write(storage, times=10)
    async with tails.following("t1", Snapshot.at_commit(4)) as cursor:
        assert await take(cursor, 6) == [5, 6, 7, 8, 9, 10]
        reading = asyncio.ensure_future(cursor.next(PATIENCE_S))
        await asyncio.sleep(0)
        await write(storage)
        assert await reading == 11
        assert storage.commits_read.count(11) == 1


@pytest.mark.parametrize(("rows", "max_at_once"), [(1, 32), (19, 10), (300, 1)])
async def test_a_follower_catches_up_with_many_small_commits_in_each_read(storage, tails, rows, max_at_once):
    count = 2 * max_at_once + 10
    for number in range(count):
        await write_to(storage, "t1", [Changeset(tuples(*(f"doc:{number}#viewer@user:{n}" for n in range(rows))))])
    async with tails.following("t1", Snapshot.at_commit(0)) as cursor:
        assert await take(cursor, count) == [*range(1, count + 1)]
    assert max(storage.sizes_read) == max_at_once


async def test_follower_behind_the_tail_misses_nothing(storage: CountingStorage, tails: Tails[int]) -> None:
    async with tails.following("t1", None) as slow, tails.following("t1", None) as fast:
        for number in range(1, 4 * KEPT + 1):
            await write(storage)
            assert await take(fast, 1) == [number]
        assert await take(slow, 4 * KEPT) == [*range(1, 4 * KEPT + 1)]
        assert slow.at == fast.at
        again = [asyncio.ensure_future(cursor.next(PATIENCE_S)) for cursor in (slow, fast)]
        last = await write(storage)
        assert [await task for task in again] == [last, last]
        assert storage.commits_read.count(last) == 1


async def test_other_tenants_commits_are_ignored(storage: CountingStorage, tails: Tails[int]) -> None:
    async with tails.following("t1", None) as cursor:
        await write(storage, "other", times=3)
        async with tails.following("t1", None) as ahead:  # of where the tail stands
            assert ahead.at.xmax - 1 == 3
            await write(storage)
            assert await take(cursor, 1) == await take(ahead, 1) == [4]


async def test_a_tail_keeps_no_more_than_its_bound(storage: CountingStorage, tails: Tails[int]) -> None:
    async with tails.following("t1", None):
        tail = await tail_at(tails, await write(storage, times=3 * KEPT))
        assert (tail.end - tail.first, tail.base.xmax - 1) == (KEPT, 2 * KEPT)


async def test_a_tail_keeps_few_commits_if_they_are_large_but_always_the_newest(
    storage: CountingStorage, tails: Tails[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tail_module, "_CHANGE_BYTES", tails.max_bytes // 10)

    async def write_rows(many: int) -> int:
        rows = [RelationTuple("doc", str(many), "viewer", "user", str(i)) for i in range(many)]
        snapshot = await write_to(storage, "t1", [Changeset(rows)])
        return snapshot.xmax - 1

    async with tails.following("t1", None) as cursor:
        for many, kept in ((4, 1), (5, 2), (6, 1), (50, 1), (3, 1), (1, 2)):
            tail = await tail_at(tails, await write_rows(many))
            assert tail.end - tail.first == kept, many
        assert await take(cursor, 6) == [1, 2, 3, 4, 5, 6]


async def test_tail_ends_with_its_last_follower_and_restarts(storage: CountingStorage, tails: Tails[int]) -> None:
    before = asyncio.all_tasks()
    for _ in range(3):
        async with tails.following("t1", None), tails.following("t1", None) as cursor, tails.following("t2", None):
            number = await write(storage)
            assert await take(cursor, 1) == [number]
            assert len(asyncio.all_tasks() - before) == 2
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert asyncio.all_tasks() == before
        assert repr(tails) == "<Tails of 0 tenants>"


async def test_timeout_advances_an_idle_cursor(storage: CountingStorage) -> None:
    tails = Tails(storage, number_of, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=0.0)
    async with asyncio.timeout(PATIENCE_S), tails.running(), tails.following("t1", None) as cursor:
        await write(storage, "other", times=3)
        while cursor.at.xmax - 1 != 3:
            assert await cursor.next(0.0) is None
        await storage.collect_garbage(0)
        number = await write(storage)
        assert await take(cursor, 1) == [number]


async def test_a_cursor_never_moves_back(storage: CountingStorage, tails: Tails[int]) -> None:
    async with tails.following("t1", None):
        await write(storage, "other", times=3)
        async with tails.following("t1", None) as ahead:
            assert await ahead.next(0.0) is None
            assert ahead.at.xmax - 1 == 3


@pytest.mark.parametrize("turns", range(8))
async def test_a_cancelled_wait_loses_nothing(storage: CountingStorage, tails: Tails[int], turns: int) -> None:
    await write(storage, times=3)
    async with tails.following("t1", Snapshot.at_commit(1)) as cursor:
        given: list[int | None] = []
        for _ in range(10):
            task = asyncio.create_task(cursor.next(PATIENCE_S))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            if not task.cancelled():
                given.append(task.result())
        await write(storage)
        assert given + await take(cursor, 3 - len(given)) == [2, 3, 4]


async def test_followers_are_woken_in_batches(storage: CountingStorage, tails: Tails[int]) -> None:
    async with AsyncExitStack() as stack:
        cursors = [await stack.enter_async_context(tails.following("t1", None)) for _ in range(300)]
        waiting = [asyncio.ensure_future(cursor.next(PATIENCE_S)) for cursor in cursors]
        await asyncio.sleep(0)
        writing = asyncio.create_task(write(storage))  # the first are woken before it returns
        steps, done = list[int](), 0
        while done < len(waiting):
            await asyncio.wait([task for task in waiting if not task.done()], return_when=asyncio.FIRST_COMPLETED)
            steps.append(sum(task.done() for task in waiting) - done)
            done += steps[-1]
        await writing
        assert max(steps) <= 50
        assert {task.result() for task in waiting} == {1}


async def test_repeated_timeouts_leak_no_waiters(tails: Tails[int]) -> None:
    async with tails.following("t1", None) as cursor:
        ((tail, _),) = tails._tails.values()
        for _ in range(10):
            assert await cursor.next(0.0) is None
        assert tail._waiting == set()


# --- failure and the end ---


async def test_store_failure_affects_only_that_tenants_followers(storage: CountingStorage, tails: Tails[int]) -> None:
    async with tails.following("t2", None) as elsewhere:
        async with AsyncExitStack() as stack:
            cursors = [await stack.enter_async_context(tails.following("t1", None)) for _ in range(3)]
            waiting = [asyncio.ensure_future(cursor.next(PATIENCE_S)) for cursor in cursors]
            await asyncio.sleep(0)
            storage.failure = StorageFailed("disk full")
            await write(storage)
            for task in waiting:
                with pytest.raises(StorageFailed, match="disk full"):
                    await task
            storage.failure = None
            async with tails.following("t1", None) as cursor:  # a new tail, although the old one is still held
                number = await write(storage)
                assert await take(cursor, 1) == [number]
        number = await write(storage, "t2")
        assert await take(elsewhere, 1) == [number]


async def test_serialization_error_reaches_the_followers(storage: CountingStorage) -> None:
    async def broken(commit: Commit) -> int:
        raise ZeroDivisionError(commit)

    tails = Tails(storage, broken, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=60.0)
    async with asyncio.timeout(PATIENCE_S), tails.running(), tails.following("t1", None) as cursor:
        await write(storage)
        with pytest.raises(ZeroDivisionError):
            await cursor.next(PATIENCE_S)


@pytest.mark.parametrize(
    ("since", "error"), [(Snapshot.at_commit(99), InvalidRequest), (Snapshot.at_commit(1), SnapshotExpired)]
)
async def test_unusable_token_is_refused_with_or_without_a_tail(
    storage: CountingStorage, tails: Tails[int], since: Snapshot, error: type[Exception]
) -> None:
    await write(storage, times=3)
    await storage.collect_garbage(0)
    for _ in range(2):
        with pytest.raises(error):
            async with tails.following("t1", since):
                pass
        await asyncio.sleep(0)
        async with tails.following("t1", None):
            with pytest.raises(error):
                async with tails.following("t1", since):
                    pass


async def test_shutdown_ends_followers_and_refuses_new_ones(storage: CountingStorage) -> None:
    tails = Tails(storage, number_of, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=60.0)
    before = asyncio.all_tasks()
    async with asyncio.timeout(PATIENCE_S), AsyncExitStack() as stack:
        async with tails.running():
            cursors = [await stack.enter_async_context(tails.following(f"t{i % 2}", None)) for i in range(4)]
            waiting = [asyncio.ensure_future(cursor.next(PATIENCE_S)) for cursor in cursors]
            await asyncio.sleep(0)
        for task in waiting:
            with pytest.raises(Unavailable, match="stopping"):
                await task
        with pytest.raises(Unavailable, match="stopping"):
            await cursors[0].next(PATIENCE_S)
        with pytest.raises(Unavailable, match="stopping"):
            await stack.enter_async_context(tails.following("t1", None))
    assert asyncio.all_tasks() == before


async def test_error_of_the_body_propagates_unwrapped(storage: CountingStorage) -> None:
    tails = Tails(storage, number_of, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=60.0)
    with pytest.raises(StorageFailed, match="elsewhere"):
        async with tails.running(), tails.following("t1", None):
            raise StorageFailed("elsewhere")


# --- all at once ---


async def follow_at_random(tails: Tails[int], since: Snapshot, many: int, random: Random) -> Sequence[int]:
    """So many commits after a snapshot, now fast, now slow, now by a new cursor."""
    given: list[int] = []
    while len(given) < many:
        async with tails.following("t1", since) as cursor:
            for _ in range(min(random.randrange(1, 30), many - len(given))):
                for _ in range(random.choice((0, 0, 0, 40))):
                    await asyncio.sleep(0)
                number = await cursor.next(PATIENCE_S)
                assert number is not None
                given.append(number)
                since = Snapshot.at_commit(number)
    return given


@pytest.mark.parametrize("seed", range(5))
async def test_followers_of_any_speed_from_any_token_get_the_same(
    storage: CountingStorage, tails: Tails[int], seed: int
) -> None:
    random = seeded(seed)
    await write(storage, times=20)
    async with asyncio.TaskGroup() as group:
        starts = [random.randrange(21) for _ in range(20)]
        following = [
            group.create_task(follow_at_random(tails, Snapshot.at_commit(start), 80 - start, seeded(f"{seed} {n}")))
            for n, start in enumerate(starts)
        ]
        for _ in range(60):
            await write(storage)
    for start, task in zip(starts, following, strict=True):
        assert task.result() == [*range(start + 1, 81)]


async def test_a_generator_that_is_closed_while_it_follows_leaves_nothing(
    storage: CountingStorage, tails: Tails[int]
) -> None:
    async def numbers() -> AsyncIterator[int | None]:
        async with tails.following("t1", None) as cursor:
            while True:
                yield await cursor.next(PATIENCE_S)

    before = asyncio.all_tasks()
    async with aclosing(numbers()) as given:  # type: ignore[type-var]  # a generator, which can be closed
        reading = asyncio.ensure_future(anext(given))
        await asyncio.sleep(0)
        await write(storage)
        assert await reading == 1
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert asyncio.all_tasks() == before


async def test_slow_read_shows_as_lag(
    storage: CountingStorage, tails: Tails[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    may_read = asyncio.Event()
    read = storage.feed.commits_since

    async def read_slowly(tenant: str, since: Snapshot, most: int) -> list[Commit]:
        await may_read.wait()
        return await read(tenant, since, most)

    async with tails.following("t1", None) as cursor:
        waiting = asyncio.ensure_future(cursor.next(PATIENCE_S))
        await asyncio.sleep(0.01)
        await wait_until(lambda: tails.lag_s == 0)
        monkeypatch.setattr(storage.feed, "commits_since", read_slowly)
        await write(storage)
        await wait_until(lambda: tails.lag_s >= 0.03)
        may_read.set()
        assert await waiting == 1
        await asyncio.sleep(0.01)
        await wait_until(lambda: tails.lag_s == 0)


@pytest.mark.parametrize(("backlog", "keeps_up"), [(1, True), (20, False)])
async def test_steady_writes_are_lag_only_if_the_tail_does_not_keep_up(storage, tails, monkeypatch, backlog, keeps_up):
    now = asyncio.get_running_loop().time
    read = storage.feed.commits_since
    may_read, reads = asyncio.Event(), []

    async def read_one_of_steady_writes(tenant, since, _most):
        await may_read.wait()
        reads.append(now())
        if len(reads) == 10:
            await asyncio.Future()
        await write(storage)
        return await read(tenant, since, 1)

    monkeypatch.setattr(tail_module, "_MARK_AFTER_S", 0)
    async with tails.following("t1", None) as cursor:
        await wait_until(lambda: cursor._tail.catch_ups)
        monkeypatch.setattr(storage.feed, "commits_since", read_one_of_steady_writes)
        for _ in range(backlog):
            await write(storage)
        may_read.set()
        await wait_until(lambda: len(reads) == 10)
        assert (cursor._tail.behind_since_s > reads[2]) == keeps_up


async def test_tails_share_one_budget_of_bytes(storage: CountingStorage) -> None:
    tails = Tails(
        storage,
        number_of,
        commit_wait=NoWait(),
        kept_commits=100,
        refresh_s=60.0,
        size_of=lambda _: Tails.max_bytes // 4,
    )
    async with asyncio.timeout(PATIENCE_S), tails.running(), tails.following("t1", None) as cursor:
        tail = await tail_at(tails, await write(storage, times=6))
        assert tail.end - tail.first == 4
        async with tails.following("t2", None):
            assert tail.end - tail.first == 2
            assert await take(cursor, 6) == [1, 2, 3, 4, 5, 6]


async def test_starting_or_stopping_a_tail_does_not_visit_all_others(tails, monkeypatch):
    visited = []
    limit = Tail.limit
    monkeypatch.setattr(Tail, "limit", lambda tail, max_bytes: visited.append(tail) or limit(tail, max_bytes))
    async with tails.following("first", None) as first:
        async with AsyncExitStack() as stack:
            cursors = [first]
            for number in range(63):
                cursors.append(await stack.enter_async_context(tails.following(f"t{number}", None)))
                assert tails.max_bytes / 4 < sum(each._tail._max_bytes for each in cursors) <= tails.max_bytes
            for _ in range(36):
                async with tails.following("reconnecting", None):
                    pass
        assert first._tail._max_bytes > tails.max_bytes / 4
    assert len(visited) < 500


async def test_a_new_follower_does_not_join_a_tail_of_a_lost_history(storage, tails):
    first = await write_to(storage, "t1", [])
    async with tails.following("t1", None) as old:
        await write_to(storage, "t1", [])
        assert await old.next(PATIENCE_S) == 2
        old._tail.position = old._tail.position._replace(epoch=1)
        async with tails.following("t1", first) as new:
            assert new._tail is not old._tail
        with pytest.raises(SnapshotExpired, match="restore"):
            await old.next(PATIENCE_S)


async def test_few_followers_hold_rows_from_the_store_at_once(storage, monkeypatch):
    monkeypatch.setattr("ringward.cluster.watch.tails._MAX_READERS", 2)
    making, all_were_read = [0], asyncio.Event()

    async def make(commit):
        making.append(making[-1] + 1)
        await all_were_read.wait()
        making.append(making[-1] - 1)
        return await number_of(commit)

    await write(storage)
    tails = Tails(storage, make, commit_wait=NoWait(), kept_commits=KEPT, refresh_s=60.0)
    async with asyncio.timeout(PATIENCE_S), tails.running(), AsyncExitStack() as stack:
        cursors = [await stack.enter_async_context(tails.following("t1", Snapshot.at_commit(0))) for _ in range(6)]
        taking = asyncio.gather(*(take(cursor, 1) for cursor in cursors))
        await wait_until(lambda: making[-1] >= 2)
        await storage.head("t1")  # behind the reads of any others
        all_were_read.set()
        assert await taking == [[1]] * 6
    assert max(making) == 2


async def test_a_large_commit_among_small_ones_is_not_held_ahead(storage, tails):
    await write(storage, times=2)
    await write_to(storage, "t1", [Changeset(tuples(*(f"doc:1#viewer@user:{n}" for n in range(500))))])
    async with tails.following("t1", Snapshot.at_commit(0)) as cursor:
        assert await take(cursor, 2) == [1, 2]
        storage.commits_read.clear()
        assert await take(cursor, 1) == storage.commits_read == [3]


@pytest.mark.parametrize("source", ["tail", "read ahead"])
async def test_a_slow_follower_gets_no_erased_row_from_memory(
    storage: CountingStorage, tails: Tails[int], monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    rows = tuples("doc:1#viewer@user:kim")
    start = (await storage.head("t1")).snapshot
    async with AsyncExitStack() as stack:
        quick = await stack.enter_async_context(tails.following("t1", None)) if source == "tail" else None
        await write(storage, times=2)
        await write_to(storage, "t1", [Changeset(tuples_written=rows)])
        deletion = await write_to(storage, "t1", [Changeset(tuples_deleted=rows)])
        if quick:
            await take(quick, 4)
        slow = await stack.enter_async_context(tails.following("t1", start))
        await take(slow, 2)
        await storage.erase(Erasure("t1", SubjectMentions(EntityRef("user", "kim"))), deletion)
        monkeypatch.setattr(tail_module, "_CONFIRMED_FOR_S", 0)
        with pytest.raises(SnapshotExpired, match="erased"):
            await slow.next(PATIENCE_S)
