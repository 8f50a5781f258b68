"""Tokens of a lost history never allow, and all others keep their meaning, after each kind of restore."""

import pytest

from tests.integration.restores.deployment import deployed
from tests.support.extended import if_extended
from tests.support.postgres import rejoin, replica_of
from tests.support.restored_databases import DUMP_ELSEWHERE, FILE, POINT_IN_TIME, STANDBY, PostgresDatabase

pytestmark = pytest.mark.slow
KINDS = (FILE, *PostgresDatabase.kinds)


def each_kind(kinds, *, slow):
    """Run a test with each kind of restore: one in the slow tier, the others in the extended one."""
    return pytest.mark.parametrize("kind", [slow, *if_extended(*(kind for kind in kinds if kind != slow))])


def deployed_for(kind, folder, **options):
    return deployed("sqlite" if kind == FILE else "postgres", folder, **options)


async def revoke_ann_after_a_backup(site, kind):
    await site.toggle("ann")
    await site.take_tokens()
    backup = await site.back_up(kind)
    await site.toggle("ann")
    await site.take_tokens()
    await site.check_tokens()  # fills the caches
    return backup


async def grant_eve_and_revoke_both(site):
    for user in ("eve", *["bob"] * 6, "ann", "eve"):
        await site.toggle(user)


@each_kind(KINDS, slow=POINT_IN_TIME)
async def test_the_token_of_a_lost_revocation_allows_neither_ann_nor_eve(tmp_path, kind):
    async with deployed_for(kind, tmp_path) as site:
        await site.restore(await revoke_ann_after_a_backup(site, kind), stopping=site.nodes)
        await site.check_tokens()
        await grant_eve_and_revoke_both(site)
        await site.check_tokens()
        await site.restart(site.nodes)
        await site.check_tokens()


@pytest.mark.extended
@each_kind(PostgresDatabase.kinds, slow=STANDBY)
async def test_running_nodes_detect_a_lost_revocation_below_a_surviving_write(tmp_path, kind):
    async with deployed_for(kind, tmp_path) as site:
        backup = await site.back_up_between_commits(kind)
        await site.check_tokens()
        await site.restore(backup, stopping=[])
        await site.check_tokens()
        await grant_eve_and_revoke_both(site)
        await site.check_tokens()


@each_kind(KINDS, slow=FILE)
async def test_restoring_an_abandoned_branch_makes_its_tokens_valid_again(tmp_path, kind):
    async with deployed_for(kind, tmp_path) as site:
        for backup in (await revoke_ann_after_a_backup(site, kind), await site.back_up(kind)):
            await site.restore(backup, stopping=[])
            await site.toggle("eve")
            await site.check_tokens()


@pytest.mark.extended
async def test_a_read_replica_does_not_answer_from_the_lost_history(tmp_path):
    async with deployed("postgres", tmp_path) as site:
        primary = site.database.server
        with replica_of(primary) as replica:
            site.options = (f"--database-writer-uri={primary.uri()}", f"--database-reader-uri={replica.uri()}")
            await site.restart(site.nodes)
            await site.restore(await revoke_ann_after_a_backup(site, STANDBY), stopping=site.nodes[1:])
            await site.check_tokens()
            await grant_eve_and_revoke_both(site)
            await site.check_tokens()
            rejoin(replica, primary)
            await site.check_tokens()


@pytest.mark.extended
async def test_a_repair_that_lowers_ids_keeps_the_histories_apart(tmp_path):
    async with deployed("postgres", tmp_path) as site:
        server = site.database.server
        server.stop()
        server.run("pg_resetwal", "--epoch=1", server.folder / "data")  # too many ids to use up
        server.start()
        await site.collect_garbage()
        for stopping in (site.nodes[1:], site.nodes):
            await site.restore(await revoke_ann_after_a_backup(site, DUMP_ELSEWHERE), stopping=stopping)
            await site.check_tokens()
            await grant_eve_and_revoke_both(site)
            await site.check_tokens()
