"""Node health: startup stages, store pings and status reporting."""

from __future__ import annotations

import asyncio

import pytest
from structlog.testing import capture_logs

from ringward.api.health import Health, NodeStatus
from ringward.model.errors import StorageFailed, Unavailable
from tests.support.patience import NEVER_S, PATIENCE_S


class Store:
    """Answers pings as it is told; ``asked`` counts them."""

    def __init__(self) -> None:
        self.trouble: Exception | None = None
        self.asked = 0
        self.answers = asyncio.Event()
        self.answers.set()

    async def ping(self) -> None:
        self.asked += 1
        await self.answers.wait()
        if self.trouble is not None:
            raise self.trouble


async def test_status_follows_the_startup_stages_to_serving() -> None:
    store, health = Store(), Health()
    seen = [await health.standing()]
    for stage in (NodeStatus.JOINING, NodeStatus.WARMING_UP):
        health.reach(stage)
        seen.append(await health.standing())
    assert store.asked == 0
    health.serve(store.ping)
    assert [*seen, await health.standing()] == [
        NodeStatus.OPENING,
        NodeStatus.JOINING,
        NodeStatus.WARMING_UP,
        NodeStatus.SERVING,
    ]


@pytest.mark.parametrize(
    ("trouble", "standing"),
    [
        (Unavailable("10.0.0.1:5432 refuses connections"), NodeStatus.UNREACHABLE),
        (StorageFailed("disk full"), NodeStatus.FAILING),
    ],
)
async def test_status_follows_store_health(trouble: Exception, standing: NodeStatus) -> None:
    store = Store()
    health = Health(store.ping)
    assert await health.is_serving()
    store.trouble = trouble
    assert await health.standing() is standing
    assert not await health.is_serving()
    store.trouble = None
    assert await health.is_serving()


async def test_node_that_allows_stale_answers_is_ready_without_its_store() -> None:
    store, health = Store(), Health()
    age_s: list[float | None] = [12.5]
    health.serve(store.ping, lambda: age_s[0])
    assert (await health.standing(), health.staleness_s) == (NodeStatus.SERVING, None)
    store.trouble = Unavailable("10.0.0.1:5432 refuses connections")
    assert (await health.standing(), health.staleness_s) == (NodeStatus.DEGRADED, 12.5)
    assert await health.is_serving()
    age_s[0] = None  # they have become too old
    assert await health.standing() is NodeStatus.UNREACHABLE
    age_s[0], store.trouble = 1.0, StorageFailed("disk full")
    assert await health.standing() is NodeStatus.FAILING


async def test_hanging_store_reports_degraded_after_the_short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.api.health.DEGRADED_PING_TIMEOUT_S", 0.01)
    store, health = Store(), Health(patience_s=NEVER_S)
    store.answers.clear()
    health.serve(store.ping, lambda: 1.0)
    async with asyncio.timeout(PATIENCE_S):
        assert await health.standing() is NodeStatus.DEGRADED


@pytest.mark.parametrize("standing", NodeStatus)
def test_status_text_has_only_letters_and_spaces(standing: NodeStatus) -> None:
    assert standing.value.replace(" ", "").isalpha()


async def test_failure_and_recovery_are_each_logged_once() -> None:
    store = Store()
    health = Health(store.ping)
    store.trouble = Unavailable("10.0.0.1:5432 refuses connections")
    with capture_logs() as logs:
        for _ in range(3):
            await health.standing()
        store.trouble = None
        for _ in range(3):
            await health.standing()
    assert [(entry["log_level"], entry.get("reason", "")) for entry in logs] == [
        ("warning", "10.0.0.1:5432 refuses connections"),
        ("info", ""),
    ]


async def test_unresponsive_store_is_unhealthy() -> None:
    store = Store()
    store.answers.clear()
    health = Health(store.ping, patience_s=0.01)
    assert await health.standing() is NodeStatus.UNREACHABLE
    assert health.ping_s >= 0.01


async def test_concurrent_probes_share_one_store_ping() -> None:
    store = Store()
    store.answers.clear()
    health = Health(store.ping)
    async with asyncio.TaskGroup() as group:
        asking = [group.create_task(health.is_serving()) for _ in range(10)]
        await asyncio.sleep(0)
        store.answers.set()
    assert all(task.result() for task in asking)
    assert store.asked == 1


async def test_cancelled_probe_does_not_cancel_the_shared_ping() -> None:
    store = Store()
    store.answers.clear()
    health = Health(store.ping)
    async with asyncio.TaskGroup() as group:
        first, second = (group.create_task(health.is_serving()) for _ in range(2))
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.sleep(0)
        store.answers.set()
    assert second.result()


async def test_leaving_node_is_not_ready_regardless_of_its_store() -> None:
    store = Store()
    health = Health(store.ping)
    health.leave()
    health.serve(store.ping)
    assert await health.standing() is NodeStatus.LEAVING
    assert store.asked == 0


async def test_leave_during_a_store_ping_reports_leaving() -> None:
    store = Store()
    store.answers.clear()
    health = Health(store.ping)
    async with asyncio.TaskGroup() as group:
        asking = group.create_task(health.standing())
        await asyncio.sleep(0)
        health.leave()
        store.answers.set()
    assert asking.result() is NodeStatus.LEAVING


async def test_last_status_is_available_without_a_ping() -> None:
    store = Store()
    health = Health(store.ping)
    store.trouble = StorageFailed("disk full")
    seen = [health.last_seen]
    await health.standing()
    seen.append(health.last_seen)
    health.leave()
    assert [*seen, health.last_seen] == [NodeStatus.SERVING, NodeStatus.FAILING, NodeStatus.LEAVING]
    assert store.asked == 1
