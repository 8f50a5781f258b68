"""Tests the startup connection: retries, permanent errors and address redaction."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ringward.model.errors import Misconfigured, StorageFailed, Unavailable
from ringward.storage.postgres.admin.readiness import is_migrated, open_connection, wait_for_server
from ringward.storage.postgres.settings import PostgresSettings, place_of
from tests.support.passwords import ask_for_passwords, set_password
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import Databases, PostgresServer

NOBODY = PostgresSettings("postgresql://me:hush@127.0.0.1:1/d")


class Pauses:
    """Pauses that take no time."""

    def __init__(self) -> None:
        self.taken_s: list[float] = []

    async def __call__(self, pause_s: float) -> None:
        self.taken_s.append(pause_s)


@pytest.mark.parametrize(
    ("uri", "place"),
    [
        ("postgres://me:hush@host:5432/db?sslmode=require", "host:5432/db"),
        ("postgres://me:hu@sh@host/db", "host/db"),
        ("postgresql://h1:1,h2:2/db", "h1:1,h2:2/db"),
        ("postgres:///db?host=/run&password=hush", "/db"),
        ("postgres://host", "host"),
    ],
)
def test_of_an_address_only_host_and_database_are_shown(uri: str, place: str) -> None:
    assert place_of(uri) == place


async def test_an_unreachable_server_is_retried_with_backoff_until_a_deadline() -> None:
    pauses = Pauses()
    with pytest.raises(Unavailable) as failure:
        await wait_for_server(NOBODY, 60, pauses)

    assert pauses.taken_s[:4] == [0.1, 0.2, 0.4, 0.8]
    assert 60 <= sum(pauses.taken_s) < 66
    assert max(pauses.taken_s) == 5
    assert "hush" not in str(failure.value)


@pytest.mark.slow
async def test_a_server_that_comes_ends_the_wait(own_server: PostgresServer) -> None:
    own_server.stop()

    async def come(_: float) -> None:
        own_server.start()

    await wait_for_server(PostgresSettings(own_server.uri()), 60, come)


@pytest.mark.slow
async def test_permanent_errors_are_raised_without_retry(own_server: PostgresServer) -> None:
    pauses = Pauses()
    with pytest.raises(StorageFailed):
        await wait_for_server(PostgresSettings(own_server.uri("not_there")), 60, pauses)
    for uri in ("postgresql://me:hush@127.0.0.1:x/d", "postgresql://me:hush@127.0.0.1:1/d?sslmode=x"):
        with pytest.raises(Misconfigured) as failure:
            await wait_for_server(PostgresSettings(uri), 60, pauses)
        assert "hush" not in str(failure.value)
    assert pauses.taken_s == []


async def failure_at(uri: str) -> str:
    """Why a node does not start with an address; it must not wait for what waiting cannot mend."""
    pauses = Pauses()
    with pytest.raises((StorageFailed, Misconfigured)) as failure:
        await wait_for_server(PostgresSettings(uri), 60, pauses)
    assert pauses.taken_s == []
    return str(failure.value)


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("sslmode=require", "does not encrypt connections, although sslmode or sslrootcert=system demands it"),
        ("colour=blue", 'refuses an option in its URI (unrecognized configuration parameter "colour")'),
        ("work_mem=much", 'failed: invalid value for parameter "work_mem": "much"'),
        ("sslmode=verify-full&sslrootcert=/not/there.pem", "cannot read /not/there.pem, sslrootcert in the address"),
        ("sslmode=maybe", "`sslmode` parameter must be one of"),
    ],
)
async def test_an_invalid_option_is_named(databases: Databases, options: str, cause: str) -> None:
    assert cause in await failure_at(f"{databases.server.uri()}?{options}")


@pytest.mark.slow
async def test_a_missing_database_and_a_wrong_password_are_named(own_server: PostgresServer) -> None:
    missing = await failure_at(own_server.uri("not_there"))
    assert missing.endswith('does not have the database named in its URI (database "not_there" does not exist)')

    own_server.execute("CREATE ROLE guarded LOGIN")
    set_password(own_server, "guarded", "right")
    ask_for_passwords(own_server)
    refused = await failure_at(own_server.uri().replace("postgres@", "guarded:wrong@"))
    assert refused.endswith('the user or the password in its URI (password authentication failed for user "guarded")')


@pytest.mark.extended
async def test_a_pooler_refusal_is_reported(databases: Databases) -> None:
    with pooled(databases.server) as pooler:
        refused = await failure_at(f"{pooler.uri()}?search_path=public")
        assert "refuses an option in its URI (unsupported startup parameter: search_path)" in refused
        assert "does not have the database" in await failure_at(pooler.uri("not_there"))


async def test_the_wait_timeout_includes_the_connection_error() -> None:
    with pytest.raises(Unavailable, match=r"127\.0\.0\.1:1/d cannot be reached \(.*(refused|Connect call failed)"):
        await wait_for_server(NOBODY, 0, Pauses())


@pytest.mark.slow
async def test_open_connection_returns_a_usable_connection(own_server: PostgresServer) -> None:
    connection = await open_connection(PostgresSettings(own_server.uri()))
    assert await connection.fetchval("SELECT 1") == 1
    await connection.close()


@pytest.mark.slow
async def test_is_migrated_distinguishes_current_outdated_and_forbidden_tables(own_server: PostgresServer) -> None:
    own_server.execute("CREATE DATABASE empty")
    assert await is_migrated(PostgresSettings(own_server.uri()))
    assert not await is_migrated(PostgresSettings(own_server.uri("empty")))
    own_server.execute("UPDATE ringward.alembic_version SET version_num = '0000'")
    assert not await is_migrated(PostgresSettings(own_server.uri()))

    own_server.execute("CREATE ROLE stranger LOGIN")
    stranger = own_server.uri().replace("postgres@", "stranger@")
    with pytest.raises(StorageFailed):
        await is_migrated(PostgresSettings(stranger))


@pytest.mark.slow
def test_migration_code_is_not_imported_when_up_to_date(own_server: PostgresServer) -> None:
    start = (
        "import asyncio, sys\n"
        "from ringward.node.settings import DatabaseEngine, DatabaseSettings\n"
        "from ringward.node.stores import opened_storage\n"
        "from ringward.storage.postgres.settings import PostgresSettings\n"
        "async def main(uri):\n"
        "    settings = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri))\n"
        "    async with opened_storage(settings) as storage:\n"
        "        await storage.ping()\n"
        "asyncio.run(main(sys.argv[1]))\n"
        "print({'alembic', 'sqlalchemy'} & sys.modules.keys() or 'neither')\n"
    )
    command = [sys.executable, "-c", start, own_server.uri()]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=PATIENCE_S)
    assert done.stdout.splitlines()[-1] == "neither"  # after the warnings about the test server's settings
