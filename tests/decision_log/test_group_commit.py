"""Callers share commits, and return only after theirs has succeeded."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from ringward.cluster.task_group import kept_running
from ringward.decision_log.group_commit import GroupCommit
from ringward.model.errors import Unavailable
from ringward.telemetry.export_queue import ExportFailed, ExportQueueCounts, ExportQueueSettings
from tests.support.leaping_loop import leaping


@pytest.mark.parametrize(("room", "groups"), [(10, ["a", "bcd"]), (3, ["a", "bc", "d"])])
def test_records_that_arrive_during_a_commit_share_the_next(room: int, groups: list[str]) -> None:
    written: list[str] = []

    async def write(records: Sequence[str]) -> None:
        await asyncio.sleep(1)
        written.append("".join(records))

    async def story() -> None:
        commits = GroupCommit("here", write, ExportQueueSettings(max_waiting=room))

        async def call(record: str, after_s: float) -> None:
            await asyncio.sleep(after_s)
            await commits.commit([record])
            assert record in "".join(written)

        async with kept_running(commits.run):
            calls = [asyncio.create_task(call(record, place / 10)) for place, record in enumerate("abcd")]
            await asyncio.sleep(0.5)
            calls.pop(1).cancel()  # does not disturb its group
            await asyncio.gather(*calls)

    leaping(story())
    assert written == groups


@pytest.mark.parametrize("fault", ["fails", "hangs"])
def test_a_failed_commit_fails_its_callers_only(fault: str) -> None:
    async def write(records: Sequence[str]) -> None:
        if "fails" in records:
            raise ExportFailed("full", can_retry=True)
        if "hangs" in records:
            await asyncio.Event().wait()

    async def story() -> None:
        commits = GroupCommit("here", write, ExportQueueSettings())
        async with kept_running(commits.run):
            with pytest.raises(Unavailable):
                await commits.commit([fault, "a"])
            await commits.commit(["b"])
        assert commits.counts == ExportQueueCounts(sent=1, lost=2)

    leaping(story())
