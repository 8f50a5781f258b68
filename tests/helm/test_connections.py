"""Helm's notes say how many database connections a release can open."""

from __future__ import annotations

import asyncio
import re
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import asyncpg
import pytest

from ringward.config.loading import load_configuration, node_settings
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from tests.helm.nodes import ChartNode, variables_of, written
from tests.support.chart import ROOT, Object, notes_of, rendered
from tests.support.eventually import eventually
from tests.support.postgres import postgres_server

pytestmark = pytest.mark.extended

OURS = "RINGWARD_DATABASE_MAX_CONNECTIONS"
PERMIFYS = "PERMIFY_DATABASE_MAX_CONNECTIONS"
READER = "RINGWARD_DATABASE_READER_URI"
SECRET = {"name": "a", "key": "b"}
NO_READER = {"database__reader__uriSecret__name": ""}


def counts_in(notes: str) -> list[int]:
    return [int(count) for count in re.findall(r"^ +(\d+)  ", notes, re.MULTILINE)]


def extra_env(variables: dict[str, str]) -> Object:
    return {"extraEnv": [{"name": name, "value": value} for name, value in variables.items()]}


@pytest.mark.parametrize(
    ("file", "values", "counts"),
    [
        ("gossip", {}, [26, 78, 156]),
        ("gossip", {"replicas": 5, "autoscaling__maxReplicas": 50}, [26, 130, 260]),
        ("three-az", {}, [26, 312, 625]),
        ("sidecar", {}, [10]),
        ("one-node", {}, []),
        ("aurora", {"migrations__by": "job"}, [26, 78, 157, 24, 72, 144]),
        ("aurora", NO_READER, [26, 78, 156]),
        ("aurora", NO_READER | {"secretEnv": {READER: SECRET}}, [26, 78, 156, 24, 72, 144]),
        ("aurora", NO_READER | extra_env({READER: "postgres://b/c"}), [26, 78, 156, 24, 72, 144]),
        ("aurora", NO_READER | {"envFrom": [{"secretRef": {"name": "a"}}]}, [26, 78, 156, 24, 72, 144]),
        ("gossip", {"envFrom": [{"secretRef": {"name": "a"}}]}, [26, 78, 156]),
    ],
)
def test_notes_count_a_node_the_most_nodes_and_a_rollout(
    file: str, values: Object, counts: list[int], tmp_path: Path
) -> None:
    assert counts_in(notes_of(file, tmp_path, **values)) == counts


@pytest.mark.parametrize(
    "values",
    [
        {"size": "large"},
        {"config__database__max_connections": 7},
        {"config__database__max_open_connections": 7, "size": "small"},
        {"config__database": {"max_connections": 0, "max_open_connections": 7}},
        {"config__database": {"max_connections": 0, "max_open_connections": 0}, "size": "small"},
        {"config__database__max_connections": 7} | extra_env({PERMIFYS: "8"}),
        extra_env({OURS: " +01_0 ", PERMIFYS: "8"}),
        extra_env({OURS: ""}),
        extra_env({OURS: "0", "PERMIFY_DATABASE_MAX_OPEN_CONNECTIONS": "9"}),
    ],
    ids=str,
)
def test_notes_name_the_pool_size_that_the_node_reads(values: Object, tmp_path: Path) -> None:
    release = rendered("gossip", **values)
    file = written(release, tmp_path) / "config.yaml"
    settings = node_settings(load_configuration(flags={}, file=file, environment=variables_of(release.node)))
    assert settings.database.postgres
    notes = notes_of("gossip", tmp_path, **values)
    assert f"a pool of {settings.database.postgres.max_connections}," in notes
    assert "cannot tell the pool's size" not in notes


@pytest.mark.parametrize(
    ("values", "source"),
    [
        ({"envFrom": [{"secretRef": {"name": "a"}}]}, "envFrom"),
        ({"extraEnv": [{"name": OURS, "valueFrom": {"secretKeyRef": SECRET}}]}, OURS),
        (extra_env({OURS: "$(POOL)"}), OURS),
        (extra_env({OURS: "1$(POOL)"}), OURS),
        ({"config__database__max_connections": 0}, "pool_max_conns"),
    ],
)
def test_notes_say_what_may_change_the_pool_size(values: Object, source: str, tmp_path: Path) -> None:
    assert f"cannot tell the pool's size, since {source}" in notes_of("gossip", tmp_path, **values)


def test_notes_count_the_extra_connections_of_the_guide(tmp_path: Path) -> None:
    page = (ROOT / "docs/guides/postgres.md").read_text(encoding="utf-8")
    section = page.partition("### Extra connections")[2].partition("\n#")[0]
    extra = sum(map(int, re.findall(r"(\d+) \|$", section, re.MULTILINE)))
    assert f"and {extra} outside it" in notes_of("gossip", tmp_path)


async def test_a_blocked_node_with_a_watcher_stays_within_the_count(tmp_path: Path) -> None:
    pool = 4
    config = {"database": {"max_connections": pool}, "service": {"watch": {"enabled": True}}}
    values: Object = NO_READER | {"config": config}
    limit = counts_in(notes_of("aurora", tmp_path, **values))[0]
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        node = ChartNode(rendered("aurora", "failover", **values), tmp_path / "node", server.uri())
        stack.callback(node.stop)
        node.start()
        await node.wait_for("readinessProbe")
        await node.write_data()
        admin = await asyncpg.connect(server.uri())
        stack.push_async_callback(admin.close)

        async def has_sessions(count: int, condition: str = "true") -> bool:
            await admin.execute("SELECT pg_stat_clear_snapshot()")
            found = await admin.fetch(f"SELECT {condition} FROM pg_stat_activity WHERE application_name ~ '^ringward'")
            assert len(found) <= limit
            return sum(bool(matches) for (matches,) in found) >= count

        await stack.enter_async_context(aiohttp.request("POST", node.url("/v1/tenants/t1/watch"), json={}))
        await eventually(lambda: has_sessions(1, "query ~* 'listen'"))
        async with asyncio.TaskGroup() as calls, admin.transaction():
            await admin.execute(lock_statement(locks_on_tenant("t1")))
            calls.create_task(node.grant("ben"))
            await eventually(lambda: has_sessions(1, "wait_event = 'advisory'"))
            await admin.execute("LOCK ringward.tenants")
            for _ in range(3 * limit):
                calls.create_task(node.post("list", {"page_size": 1}))
            # Besides the pool: the listener, and the searches for stalled writes and for silent connections.
            await eventually(lambda: has_sessions(pool + 3))
