"""Tokens pass both ways between the latest release and the current code, and a rolling upgrade fails no call."""

import asyncio
from contextlib import AsyncExitStack

import asyncpg
import pytest

from tests.integration.restores.deployment import deployed
from tests.support.cluster_load import BALANCED, load_on
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, addresses, fleet_of
from tests.support.postgres import postgres_server
from tests.support.programs import RINGWARD, finished
from tests.support.releases import NEWEST, program_of

pytestmark = pytest.mark.extended
_WAITING = "SELECT count(*) FROM pg_locks WHERE locktype = 'relation' AND NOT granted"
_TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'"


@pytest.mark.parametrize("layout", ["postgres", "sqlite"])
async def test_each_release_reads_the_tokens_of_the_other(tmp_path, layout):
    old = program_of(NEWEST)
    async with deployed(layout, tmp_path, program=old) as site:
        for site.program in (RINGWARD, old, RINGWARD):
            for user in ("ann", "eve", "ann"):
                await site.toggle(user)
            await site.take_tokens()
            await site.stop(site.nodes, is_crash=False)
            if site.program == old and layout == "postgres":
                assert finished("migrate", "down", *site.database.options, home=tmp_path).returncode == 0
            await site.start()
            await site.check_tokens()
        backup = await site.back_up(site.database.kinds[-1])
        await site.toggle("ann")
        await site.restore(backup, stopping=site.nodes)
        await site.toggle("eve")
        await site.check_tokens()


@pytest.mark.parametrize("is_dumping", [False, True])
async def test_a_rolling_upgrade_with_its_migration_fails_no_call(tmp_path, is_dumping):
    async def migration_waits_or_is_done():
        return fleet["a"].events("node started") or await dump.fetchval(_WAITING)

    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        options = (f"--database-uri={server.uri()}", "--server-drain-delay=2s")
        old = [ClusterNode(name, tmp_path, *options, program=program_of(NEWEST)) for name in "opq"]
        fleet = stack.enter_context(fleet_of([*old, *(ClusterNode(name, tmp_path, *options) for name in "abc")]))
        await fleet.begins_anew("opq")  # they create the tables
        if is_dumping:
            dump = await asyncpg.connect(server.uri())
            stack.push_async_callback(dump.close)
            await dump.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            for (table,) in await dump.fetch(_TABLES):
                await dump.execute(f"SELECT count(*) FROM ringward.{table}")
        async with load_on({"all": "ipv4:" + ",".join(addresses(fleet, "opqabc").values())}, *BALANCED) as load:
            for leaving, joining in zip("opq", "abc", strict=True):
                await load.goes_on("all")
                fleet[joining].start()
                if is_dumping and joining == "a":
                    await eventually(migration_waits_or_is_done)
                    await load.goes_on("all", more=200)
                    await dump.execute("COMMIT")
                await fleet[joining].serves()
                await load.goes_on("all", more=200)
                assert await asyncio.to_thread(fleet[leaving].end) == 0
            await load.goes_on("all", more=200)
        load.ensure_exact()
        assert not fleet.troubles()
