"""The decision log in files: written, rotated, searched and followed."""

from __future__ import annotations

import asyncio
import os
from contextlib import aclosing
from pathlib import Path

import pytest

from ringward.decision_log.file import DecisionFile
from ringward.model.decision_log import DecisionQuery
from ringward.model.errors import InvalidRequest, Misconfigured
from ringward.telemetry.export_queue import ExportFailed

ALL = DecisionQuery("t1")


def line(number: int, tenant: str = "t1") -> str:
    return f'{{"id":"{number}","time":"2026-12-01T09:00:00.000000Z","tenant_id":"{tenant}","entity":"a:{number}"}}'


def log_at(path: Path, *, max_bytes: int = 10_000, max_files: int = 3) -> DecisionFile:
    log = DecisionFile(path, max_bytes=max_bytes, max_files=max_files)
    log.prepare()
    return log


def sizes(folder: Path) -> dict[str, int]:
    return {path.name: path.stat().st_size for path in folder.iterdir()}


async def found(log: DecisionFile, query: DecisionQuery = ALL) -> list[str]:
    return [decision.id async for decision in log.search(query) if decision]


async def test_records_are_found_in_order_across_files_and_the_oldest_are_removed(tmp_path: Path) -> None:
    log = log_at(tmp_path / "log", max_bytes=250)
    for number in range(10):
        await log.write([line(number), line(number, "t2")])
    assert sizes(tmp_path).keys() == {"log", "log.1", "log.2"}
    assert max(sizes(tmp_path).values()) <= 250
    assert await found(log) == ["7", "8", "9"]
    assert await found(log, DecisionQuery("t1", limit=2)) == ["8", "9"]
    assert await found(log, DecisionQuery("t1", limit=20)) == ["7", "8", "9"]
    assert await found(log, DecisionQuery("t1", entity="a:8")) == ["8"]


@pytest.mark.slow
async def test_follow_continues_across_rotation(tmp_path: Path) -> None:
    log = log_at(tmp_path / "log", max_bytes=250)
    await log.write([line(0)])
    seen = []
    async with aclosing(log.search(DecisionQuery("t1", follows=True))) as decisions:
        async for decision in decisions:
            if decision is None:
                continue
            seen.append(decision.id)
            if len(seen) == 8:
                break
            await log.write([line(len(seen))])
    assert seen == [str(number) for number in range(8)]


@pytest.mark.slow
async def test_following_an_idle_log_yields_heartbeats(tmp_path: Path) -> None:
    async with aclosing(log_at(tmp_path / "log").search(DecisionQuery("t1", follows=True))) as decisions:
        assert await anext(decisions) is None


async def test_a_truncated_line_does_not_affect_other_records(tmp_path: Path) -> None:
    path = tmp_path / "log"
    path.write_text(f"{line(1)}\n{line(2)[:-1]}", encoding="ascii")
    log = log_at(path)
    await log.write([line(3)])
    assert await found(log) == ["1", "3"]


async def test_a_full_disk_fails_writes_and_a_pipe_is_write_only(tmp_path: Path) -> None:
    full = log_at(Path("/dev/full"))
    with pytest.raises(ExportFailed, match="no space left"):
        await full.write([line(1)])
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    log = log_at(pipe, max_bytes=1)
    records = [line(1), line(2)]
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):  # nobody reads yet
            await log.write(records)
    reading = asyncio.create_task(asyncio.to_thread(pipe.read_bytes))
    await log.write(records)
    assert await reading == f"{line(1)}\n{line(2)}\n".encode()
    with pytest.raises(InvalidRequest, match="cannot be searched"):
        await found(log)


def test_an_unwritable_path_is_reported_at_startup(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for path in (tmp_path, tmp_path / "file" / "log"):
        with pytest.raises(Misconfigured, match=r"decisions\.path"):
            log_at(path)


async def test_a_durable_write_syncs_each_new_file_and_its_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", lambda file: synced.append(os.fstat(file).st_ino))
    log = DecisionFile(tmp_path / "log", max_bytes=200, max_files=2, is_durable=True)
    log.prepare()
    for number in range(3):
        await log.write([line(number)])
    folder, first, second = ((tmp_path / name).stat().st_ino for name in ("", "log.1", "log"))
    assert synced == [folder, first, first, folder, second]


def test_a_durable_log_needs_a_regular_file() -> None:
    with pytest.raises(Misconfigured, match="needs a regular file"):
        DecisionFile(Path("/dev/stdout"), max_bytes=1, max_files=1, is_durable=True).prepare()
