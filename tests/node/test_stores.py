"""The embedded store's file is owner-only, unless it already exists at a configured path."""
# ruff: noqa: ASYNC240 - the loop of a test serves nobody else

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from ringward.model.tuples import RelationTuple
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.node.stores import opened_storage
from ringward.storage.base import Changeset
from tests.support.writes import write_to


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def sqlite_at(path: Path, *, is_default_path: bool = False) -> DatabaseSettings:
    return DatabaseSettings(DatabaseEngine.SQLITE, path, is_default_path=is_default_path)


async def modes_in_use(settings: DatabaseSettings) -> dict[str, int]:
    """Of the database and the files beside it, while it is written."""
    async with opened_storage(settings) as storage:
        changes = Changeset(tuples_written=(RelationTuple("doc", "1", "viewer", "user", "ann"),))
        await write_to(storage, "t1", (changes,))
        return {file.name: mode_of(file) for file in settings.path.parent.iterdir() if file.suffix != ".lock"}


async def test_new_file_and_folder_are_owner_only(tmp_path: Path) -> None:
    path = tmp_path / "new" / "store.db"
    assert await modes_in_use(sqlite_at(path)) == {"store.db": 0o600, "store.db-wal": 0o600, "store.db-shm": 0o600}
    assert mode_of(path.parent) == 0o700


async def test_existing_folder_keeps_its_mode(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    await modes_in_use(sqlite_at(tmp_path / "store.db", is_default_path=True))
    assert mode_of(tmp_path) == 0o755


@pytest.mark.parametrize(("is_default_path", "mode"), [(True, 0o600), (False, 0o644)])
async def test_existing_file_is_made_owner_only_at_the_default_path(
    is_default_path: bool, mode: int, tmp_path: Path
) -> None:
    settings = sqlite_at(tmp_path / "store.db", is_default_path=is_default_path)
    await modes_in_use(settings)
    for name in ("store.db", "store.db-wal", "store.db-shm"):  # as after a crash
        (tmp_path / name).touch()
        (tmp_path / name).chmod(0o644)
    assert set((await modes_in_use(settings)).values()) == {mode}


async def test_file_is_used_even_if_chmod_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = sqlite_at(tmp_path / "store.db", is_default_path=True)
    await modes_in_use(settings)
    settings.path.chmod(0o644)

    def refuse(path: Path, mode: int) -> None:
        raise PermissionError(1, f"{path} to {mode:o}")

    monkeypatch.setattr(Path, "chmod", refuse)
    with capture_logs() as logs:
        await modes_in_use(settings)
    assert [(entry["event"], entry["reason"]) for entry in logs if entry["log_level"] == "warning"] == [
        ("other users can read the data", "operation not permitted")
    ]
