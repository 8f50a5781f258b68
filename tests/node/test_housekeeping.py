"""Background garbage collection runs on schedule until the node stops."""

from __future__ import annotations

import asyncio
import itertools

import pytest
from structlog.testing import capture_logs

from ringward.model.errors import StorageFailed
from ringward.model.pacer import Pacer
from ringward.node import housekeeping
from ringward.node.housekeeping import CollectionCounts, garbage_collected
from ringward.node.node import open_node
from ringward.node.settings import GarbageCollection
from ringward.storage.base import Changeset, CollectionReport
from ringward.storage.reads import TupleFilter
from ringward.storage.sqlite import SqliteSettings, SqliteStorage
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.store_examples import tuples
from tests.support.writes import delete_from, write_to

OFTEN = GarbageCollection(window_s=7.0, interval_s=0.0, timeout_s=0.01)


class ScriptedStorage(SqliteStorage):
    """Each pass does the next thing of the script; behind its end all passes succeed."""

    script: list[str]
    passes: asyncio.Queue[float]

    async def collect_garbage(self, window_s: float, report: CollectionReport) -> CollectionReport:
        await self.passes.put(window_s)
        match self.script.pop(0) if self.script else "succeed":
            case "fail":
                raise StorageFailed("disk full")
            case "hang":
                await asyncio.Event().wait()
        report.tuples_removed, report.attributes_removed = 3, 2
        return report


async def storage_with(*script: str) -> ScriptedStorage:
    storage = await ScriptedStorage.open(None)
    storage.script = list(script)
    storage.passes = asyncio.Queue()
    return storage


@pytest.mark.parametrize("script", [(), ("fail",), ("hang",), ("fail", "hang", "fail")])
async def test_passes_continue_after_any_outcome(script: tuple[str, ...]) -> None:
    storage = await storage_with(*script)
    async with asyncio.timeout(PATIENCE_S), garbage_collected(storage, OFTEN, CollectionCounts(), Pacer()):
        windows = [await storage.passes.get() for _ in range(len(script) + 2)]
    assert set(windows) == {OFTEN.window_s}
    await storage.close()


async def test_without_settings_nothing_is_started() -> None:
    storage = await storage_with()
    before = asyncio.all_tasks()
    async with garbage_collected(storage, None, CollectionCounts(), Pacer()):
        assert asyncio.all_tasks() == before
    assert storage.passes.empty()
    await storage.close()


@pytest.mark.parametrize("script", [(), ("hang",)])
async def test_the_work_ends_with_the_context(script: tuple[str, ...]) -> None:
    storage = await storage_with(*script)
    before = asyncio.all_tasks()
    patient = GarbageCollection(window_s=7.0, interval_s=0.0, timeout_s=3600.0)
    async with asyncio.timeout(PATIENCE_S):
        async with garbage_collected(storage, patient, CollectionCounts(), Pacer()):
            await storage.passes.get()
        assert asyncio.all_tasks() == before
    await storage.close()


async def test_the_first_pass_comes_after_one_interval() -> None:
    storage = await storage_with()
    rarely = GarbageCollection(window_s=7.0, interval_s=3600.0, timeout_s=1.0)
    async with garbage_collected(storage, rarely, CollectionCounts(), Pacer()):
        for _ in range(10):
            await asyncio.sleep(0)
        assert storage.passes.empty()
    await storage.close()


async def test_pass_outcomes_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.node.housekeeping.time.time", lambda: 1000.0)
    storage = await storage_with("succeed", "fail", "hang", "succeed", "hang")
    counts = CollectionCounts(succeeded_at_s=1.0)
    async with asyncio.timeout(PATIENCE_S), garbage_collected(storage, OFTEN, counts, Pacer()):
        for _ in range(5):
            await storage.passes.get()
    await storage.close()
    assert (counts.completed, counts.failed) == (2, 2)
    assert (counts.tuples, counts.attributes) == (6, 4)
    assert counts.taken_s >= OFTEN.timeout_s  # one was waited for so long
    assert counts.succeeded_at_s == 1000.0


async def test_a_pass_that_times_out_counts_the_rows_that_it_has_removed(monkeypatch) -> None:
    storage = await SqliteStorage.open(None, SqliteSettings(collected_rows=2))
    await write_to(storage, "t1", [Changeset(tuples(*(f"doc:{number}#viewer@user:1" for number in range(5))))])
    await delete_from(storage, "t1", TupleFilter())
    remove = storage._remove_expired
    steps = itertools.count()

    async def one_step_in_each_pass(horizon):
        if next(steps) % 2:
            raise TimeoutError
        return await remove(horizon)

    monkeypatch.setattr(storage, "_remove_expired", one_step_in_each_pass)
    counts = CollectionCounts()
    with capture_logs() as logs:
        async with garbage_collected(storage, GarbageCollection(0.0, 0.0, PATIENCE_S), counts, Pacer()):
            await eventually(lambda: asyncio.sleep(0, counts.completed))
    assert counts.tuples == 5
    assert [each["tuples"] for each in logs if each["event"] == "garbage collection failed"][:3] == [2, 2, 1]
    await storage.close()


async def test_a_node_gives_free_space_back_by_itself(path, on_file, monkeypatch) -> None:
    monkeypatch.setattr(housekeeping, "_SPACE_INTERVAL_S", 0.01)
    path.parent.mkdir(parents=True)
    storage = await SqliteStorage.open(path)
    await write_to(
        storage, "t2", [Changeset(tuples(*(f"doc:{number:0120d}#viewer@user:1" for number in range(2_000))))]
    )
    await storage.tenants.delete("t2")
    await storage.close()
    before = path.stat().st_size
    async with open_node(on_file):
        await eventually(lambda: asyncio.to_thread(lambda: path.stat().st_size < before / 4))
