"""The file shrinks after a large deletion, while reads go on."""

import asyncio
import sqlite3
import threading
from contextlib import closing

import pytest

from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import PageRequest, TupleFilter
from ringward.storage.sqlite import SqliteStorage, free_space
from tests.support.patience import PATIENCE_S
from tests.support.writes import write_to

ROWS = [RelationTuple("doc", f"{number:0200d}", "viewer", "user", "ann") for number in range(1_500)]


def size_of(path):
    return sum(each.stat().st_size for each in (path, path.with_name(f"{path.name}-wal")) if each.exists())


def pragma(path, statement):
    with closing(sqlite3.connect(path)) as connection:
        return connection.executescript(statement) if ";" in statement else connection.execute(statement).fetchone()[0]


async def opened(path, *, is_of_earlier_release):
    """A store in which a large tenant was deleted, and a small one was written after it."""
    await (await SqliteStorage.open(path)).close()
    if is_of_earlier_release:
        pragma(path, "PRAGMA auto_vacuum = NONE; VACUUM")
    store = await SqliteStorage.open(path)
    assert pragma(path, "PRAGMA auto_vacuum") == (0 if is_of_earlier_release else 2)
    await write_to(store, "large", [Changeset(ROWS)])
    await write_to(store, "t1", [Changeset(ROWS[:10])])
    assert await store.release_space() == 0
    await store.tenants.delete("large")
    return store


async def stored(store):
    return (await store.read_tuples("t1", (await store.head("t1")).snapshot, TupleFilter(), PageRequest(99))).items


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
async def test_the_file_and_its_log_shrink(path, is_of_earlier_release):
    store = await opened(path, is_of_earlier_release=is_of_earlier_release)
    before = size_of(path)
    assert await store.release_space() > 2**20
    assert size_of(path) < before / 5
    assert await stored(store) == ROWS[:10]
    assert await store.release_space() == 0
    await store.close()
    assert (pragma(path, "PRAGMA auto_vacuum"), pragma(path, "PRAGMA integrity_check")) == (2, "ok")


async def test_writes_and_reads_run_between_the_steps(path, monkeypatch):
    monkeypatch.setattr(free_space, "_PAGES_PER_STEP", 10)
    store = await opened(path, is_of_earlier_release=False)
    releasing = asyncio.create_task(store.release_space())
    for number in range(10, 15):
        await write_to(store, "t1", [Changeset([ROWS[number]])])
        assert await stored(store) == ROWS[: number + 1]
    assert not releasing.done()
    assert await releasing
    await store.close()


async def test_reads_and_pings_do_not_wait_for_the_rewrite_of_an_old_file(path):
    store = await opened(path, is_of_earlier_release=True)
    may_go_on = threading.Event()
    is_held = asyncio.Event()
    loop = asyncio.get_running_loop()

    def hold():
        if store._writer.is_in_long_work and not may_go_on.is_set():
            loop.call_soon_threadsafe(is_held.set)
            may_go_on.wait(PATIENCE_S)

    store._connections.writing.set_progress_handler(hold, 50)
    releasing = asyncio.create_task(store.release_space())
    await is_held.wait()
    await store.ping()
    assert await stored(store) == ROWS[:10]
    assert not releasing.done()
    may_go_on.set()
    assert await releasing
    await store.close()
