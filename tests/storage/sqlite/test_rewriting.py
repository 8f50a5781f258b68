"""Rewriting the file needs room beside it, and nowhere else."""

import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest

from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteSettings, SqliteStorage
from tests.support.writes import write_to

ROWS = [RelationTuple("doc", f"{number:0200d}", "viewer", "user", "ann") for number in range(300)]


@pytest.fixture
def path(tmp_path):
    (folder := tmp_path / "Zoe's data").mkdir()
    return folder / "store.db"


@pytest.fixture
async def store(path):
    """A store whose copy does not fit into its cache."""
    opened = await SqliteStorage.open(path, SqliteSettings(cache_bytes=16 * 1024))
    await write_to(opened, "t1", [Changeset(ROWS)])
    yield opened
    await opened.close()


async def erase(store):
    erasure = Erasure("t1", SubjectMentions(EntityRef("user", "zoe"), owns_caller=False))
    await store.erase(erasure, await write_to(store, "t1", []))
    return erasure.report.remaining


def unlinked_files():
    found = set()
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            found.add(descriptor.readlink())
    return {each for each in found if each.name.endswith("(deleted)")}


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
async def test_an_erasure_builds_its_copy_in_the_folder_of_the_database(store, path):
    files = sorted(path.parent.iterdir())
    before = unlinked_files()
    seen = set()
    store._writer._connection.set_progress_handler(lambda: seen.update(unlinked_files()), 500)
    assert await erase(store) == []
    assert {each.parent for each in seen - before} == {path.parent}
    assert sorted(path.parent.iterdir()) == files
    with closing(sqlite3.connect(":memory:")) as other:
        assert other.execute("PRAGMA temp_store_directory").fetchall() == []


async def test_an_erasure_without_room_says_how_much_it_needs_and_leaves_no_log(store, path):
    class FullDisk:
        def __getattr__(self, name):
            return getattr(connection, name)

        def execute(self, statement, *arguments):
            if statement == "VACUUM":
                error = sqlite3.OperationalError("database or disk is full")
                error.sqlite_errorcode = sqlite3.SQLITE_FULL
                raise error
            return connection.execute(statement, *arguments)

    connection = store._writer._connection
    store._writer._connection = FullDisk()
    (remaining,) = await erase(store)
    assert f"{path} cannot be rewritten without up to 2 MiB of free space in its folder; erase again" in remaining
    assert path.with_name("store.db-wal").stat().st_size == 0
