"""``ringward lease``, on real nodes and directly on PostgreSQL."""

import asyncio
import json

import pytest

from ringward.model.errors import StorageFailed
from ringward.node.maintenance import migrations_of, opened_lease
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.commands import _no_contexts, address, run
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import started

__all__ = ["_no_contexts", "address", "run"]

UNUSED = "--database-uri=postgres://127.0.0.1:1/unused"


def settings_of(database):
    return DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))


async def interrupt_lowering(database):
    async with opened_lease(settings_of(database)) as store:
        await store.begin_change(20)
        await store.begin_change(10)


@pytest.mark.parametrize("value", ["50", "0.5ms", "1500us", "1001ms", "1m", "-5ms", "off", ""])
def test_an_invalid_duration_is_refused_by_name(run, address, value):
    result = run("lease", "set", "--address", address, "--", value)
    assert result.exit_code == 2
    assert f"got {value!r}" in result.stderr


def test_sqlite_has_no_lease(run, address):
    refused = run("lease", "set", "0.007s", "--address", address)
    assert refused.exit_code == 2
    assert "no round trip to save" in refused.stderr
    for words in (["show"], ["set", "0"]):
        assert run("--address", address, "lease", *words).stdout == "The read lease is off.\n"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["set", "0", UNUSED, "--context=prod"], "--context cannot be used with"),
        (["show", "--database-engine=sqlite"], "database.engine is sqlite"),
        (["set", "0", "--database-uri="], "database.uri"),
    ],
)
def test_misused_database_options_are_refused(run, words, message):
    result = run("lease", *words)
    assert result.exit_code == 2
    assert message in result.stderr


@pytest.mark.slow
def test_a_lease_is_set_without_a_node_unless_the_tables_are_too_old(run, database):
    assert "The read lease is 50 ms." in run("lease", "set", "50ms", "--database-uri", database).stdout
    assert "The read lease is 50 ms." in run("lease", "show", "--database-uri", database).stdout
    assert run("lease", "set", "0", "--database-uri", database).exit_code == 0
    asyncio.run(migrations_of(settings_of(database)).down(9))
    refused = run("lease", "set", "50ms", "--database-uri", database)
    assert refused.exit_code == 2
    assert "ringward migrate up" in refused.stderr


@pytest.mark.slow
def test_an_unfinished_change_is_shown_and_removed_without_a_node(run, database, tmp_path):
    asyncio.run(interrupt_lowering(database))
    assert "To finish it, run: ringward lease set 10ms" in run("lease", "show", "--database-uri", database).stdout
    with started("lease", "set", "0", "--database-uri", database, "--output=json", home=tmp_path) as process:
        output, _ = process.communicate(timeout=PATIENCE_S)
    assert json.loads(output) == {"lease_ms": 0, "wait_ms": 0, "unfinished": False}
    assert run("lease", "show", "--database-uri", database).stdout == "The read lease is off.\n"


@pytest.mark.slow
@pytest.mark.parametrize("target", [11, 9, 4])
def test_a_refused_migration_reverts_nothing_so_that_its_remedy_works(run, database, target):
    asyncio.run(interrupt_lowering(database))
    migrations = migrations_of(settings_of(database))
    with pytest.raises(StorageFailed, match="ringward lease set 0"):
        asyncio.run(migrations.down(target))
    assert run("lease", "set", "0", "--database-uri", database).stdout == "The read lease is off.\n"
    assert asyncio.run(migrations.down(target))[-1].number == target + 1


@pytest.mark.slow
def test_the_lease_is_removed_after_the_later_migrations_were_reverted(run, database):
    asyncio.run(interrupt_lowering(database))
    migrations = migrations_of(settings_of(database))
    asyncio.run(migrations.down(12))
    with pytest.raises(StorageFailed, match="ringward lease set 0"):
        asyncio.run(migrations.down())
    assert "The read lease is 10 ms." in run("lease", "show", "--database-uri", database).stdout
    assert run("lease", "set", "0", "--database-uri", database).stdout == "The read lease is off.\n"
    assert [step.number for step in asyncio.run(migrations.down())] == [12]


@pytest.mark.slow
def test_the_lease_of_a_read_only_server_is_not_shown(run, database):
    result = run("lease", "show", "--database-uri", f"{database}?default_transaction_read_only=on")
    assert result.exit_code == 2
    assert "read-only" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("words", [["show"], ["set", "0"]])
def test_the_lease_is_off_in_tables_of_an_earlier_release_but_unknown_without_tables(run, database, words):
    migrations = migrations_of(settings_of(database))
    asyncio.run(migrations.down(9))
    result = run("lease", *words, "--database-uri", database)
    assert (result.exit_code, result.stdout) == (0, "The read lease is off.\n")
    asyncio.run(migrations.reset())
    assert run("lease", *words, "--database-uri", database).exit_code == 2


@pytest.mark.slow
def test_a_lease_that_outlived_the_record_of_its_migration_is_not_called_off(run, database, databases):
    asyncio.run(interrupt_lowering(database))
    name = database.rpartition("/")[2].partition("?")[0]
    asyncio.run(migrations_of(settings_of(database)).down())
    databases.server.execute("UPDATE ringward.alembic_version SET version_num = '0003'", name)
    databases.server.execute("DELETE FROM ringward.migrations WHERE number > 9", name)
    result = run("lease", "set", "0", "--database-uri", database)
    assert result.exit_code == 2
    assert "ringward migrate up" in result.stderr


@pytest.mark.slow
async def test_set_states_the_price(run, database, tmp_path):
    node = ClusterNode("a", tmp_path, f"--database-uri={database}")
    with fleet_of([node]) as fleet:
        await fleet.begins_anew("a")
        result = run("lease", "set", "50ms", "--address", node.client_address)
        assert result.exit_code == 0
        assert "about 55 ms longer" in result.stdout
        assert "within about 3 s" in result.stdout
        assert not result.stderr
        shown = run("lease", "show", "--address", node.client_address, "--output=json")
        assert json.loads(shown.stdout) == {"lease_ms": 50, "wait_ms": 50, "unfinished": False}
