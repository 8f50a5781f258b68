"""Runs random writes, restarts, backups and restores, and keeps using every token that they ever gave."""

import pytest

from tests.integration.restores.deployment import TENANTS, deployed
from tests.integration.restores.tokens import USERS


async def write(site):
    for _ in range(site.chance.randint(1, 3)):
        await site.toggle(site.chance.choice(USERS), tenant := site.chance.choice(TENANTS))
    if site.chance.random() < 0.5:
        await site.take_tokens(tenant)


async def back_up(site):
    await site.back_up(site.chance.choice(site.database.kinds))


async def back_up_between_commits(site):
    await site.back_up_between_commits(site.chance.choice(site.database.kinds), site.chance.choice(TENANTS))


async def write_among_unrelated_transactions(site):
    """One is open during the last write and the backup, and others end before and after that write."""
    begin, ends = "BEGIN; SELECT pg_current_xact_id();", site.chance.choices(("COMMIT", "ROLLBACK"), k=3)
    async with site.database.connection() as long, site.database.connection() as short:
        await long.execute(begin)
        await short.execute(begin + ends[0])
        await site.toggle("eve")
        await short.execute(begin + ends[1])
        await site.take_tokens()
        await back_up(site)
        await long.execute(ends[2])
    await site.take_tokens()


async def restart_nodes(site):
    await site.restart(some_nodes(site) or site.nodes, is_crash=site.chance.random() < 0.5)


async def restart_server(site):
    await site.restart_server(site.chance.choice(("fast", "immediate")))
    await site.check_tokens(thoroughly=False)


async def restore(site):
    await site.restore(site.chance.choice(site.backups[site.chance.choice((0, -2)) :]), stopping=some_nodes(site))
    if site.chance.random() < 0.5:
        await write(site)
    if site.chance.random() < 0.8:
        await site.check_tokens(thoroughly=False)


def some_nodes(site):
    return site.chance.sample(site.nodes, site.chance.randint(0, len(site.nodes)))


LONG = [pytest.param(layout, 4, 1, marks=pytest.mark.extended) for layout in ("sqlite", "postgres", "ring")]


@pytest.mark.parametrize(("layout", "laps", "seed"), [("sqlite", 1, 0), ("postgres", 1, 0), *LONG])
async def test_a_token_is_valid_exactly_if_its_writes_survived(tmp_path, layout, laps, seed):
    steps = [write, write, back_up, restart_nodes, restore]
    if layout != "sqlite":
        steps += [back_up_between_commits, write_among_unrelated_transactions, restart_server]
    async with deployed(layout, tmp_path, seed=f"{layout} {seed}") as site:
        await write(site)
        await site.check_tokens(thoroughly=False)
        await back_up(site)
        for lap in range(laps):
            if lap == 2:
                await site.collect_garbage()
            for step in (*site.chance.sample(steps, len(steps)), write, restore):
                await step(site)
        await site.check_tokens(thoroughly=laps > 1)
        if layout == "sqlite":
            await site.restart(site.nodes)
            await site.check_tokens(thoroughly=laps > 1)
        assert site.forwarded or layout != "ring"
