"""A server that stops, starts, refuses, forgets: every request ends clearly, and service resumes by itself."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import asyncpg
import pytest

from ringward.model.errors import AuthzError, ErrorCode, StorageFailed, Unavailable
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.eventually import eventually, wait_until
from tests.support.passwords import ask_for_passwords, set_password
from tests.support.patience import NEVER_S
from tests.support.postgres import PostgresServer
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

ANN = "doc:1#viewer@user:ann"
_KILL = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'ringward'"


@asynccontextmanager
async def opened(settings: PostgresSettings) -> AsyncIterator[PostgresStorage]:
    store = await PostgresStorage.open(settings)
    try:
        yield store
    finally:
        await store.close()


async def all_fail(store: PostgresStorage, error: type[AuthzError], text: str) -> None:
    """Every sort of call fails so, soon, and without a word of the driver's."""
    for call in (store.head("t1"), write_to(store, "t1", []), store.ping(), store.schemas.read("t1", "x")):
        async with asyncio.timeout(10):
            with pytest.raises(error, match=text) as caught:
                await call
        assert caught.value.code in {ErrorCode.EXECUTION, ErrorCode.DATASTORE, None}


# --- stopped and started ---


@pytest.mark.slow
async def test_stopped_and_started_again_the_store_goes_on(own_server: PostgresServer) -> None:
    async with opened(PostgresSettings(own_server.uri())) as store:
        written = await write_to(store, "t1", [Changeset(tuples(ANN))])
        own_server.stop()
        await all_fail(store, Unavailable, "cannot be reached|broke the connection|starting or stopping")
        own_server.start()
        await store.ping()
        assert await tuples_at(store, written) == [ANN]
        assert await tuples_at(store, await head_of(store)) == [ANN]
        await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:ann"))])


@pytest.mark.slow
async def test_a_restart_while_idle_fails_no_read(own_server: PostgresServer) -> None:
    async with opened(PostgresSettings(own_server.uri(), min_connections=4)) as store:
        written = await write_to(store, "t1", [Changeset(tuples(ANN))])
        own_server.stop()  # blocks the loop: the store hears of neither
        own_server.start()
        assert await tuples_at(store, written) == [ANN]


@pytest.mark.slow
async def test_crashes_under_load_lose_nothing_acknowledged(own_server: PostgresServer) -> None:
    own_server.configure(synchronous_commit="on", fsync="on")
    own_server.stop()
    own_server.start()
    async with opened(PostgresSettings(own_server.uri(), max_connections=6)) as store:
        acknowledged: list[str] = []
        is_over = asyncio.Event()

        async def write(name: str) -> None:
            n = 0
            while not is_over.is_set():
                n += 1
                with suppress(Unavailable):
                    await write_to(store, "t1", [Changeset(tuples(f"doc:{n}#viewer@user:{name}"))])
                    acknowledged.append(f"doc:{n}#viewer@user:{name}")
                await asyncio.sleep(0.005)

        async def until_more_are_written() -> None:
            wanted = len(acknowledged) + 20
            await wait_until(lambda: len(acknowledged) >= wanted)

        async with asyncio.TaskGroup() as group:
            for name in "abc":
                group.create_task(write(name))
            for _ in range(3):
                await until_more_are_written()
                await asyncio.to_thread(own_server.stop, "immediate")
                await asyncio.to_thread(own_server.start)
            await until_more_are_written()
            is_over.set()
        assert len(acknowledged) > 20
        assert set(acknowledged) <= set(await tuples_at(store, await head_of(store)))


# --- refused ---


@pytest.mark.slow
async def test_calls_and_pings_share_one_connection_while_the_server_is_full(own_server: PostgresServer) -> None:
    async with opened(PostgresSettings(own_server.uri(), min_connections=1, acquire_timeout_s=NEVER_S)) as store:
        others: list[asyncpg.Connection] = []
        with suppress(asyncpg.TooManyConnectionsError):
            while len(others) < 20:
                others.append(await asyncpg.connect(own_server.uri()))
        async with asyncio.TaskGroup() as group:
            for n in range(3):
                for call in (store.head(f"t{n}"), write_to(store, "t1", []), store.ping()):
                    group.create_task(call)
        for connection in others:
            await connection.close()
        async with asyncio.TaskGroup() as group:
            for _ in range(5):
                group.create_task(write_to(store, "t1", []))


@pytest.mark.slow
async def test_a_wrong_password_raises_storage_failed(own_server: PostgresServer) -> None:
    own_server.execute("CREATE ROLE guarded LOGIN")
    set_password(own_server, "guarded", "right")
    ask_for_passwords(own_server)
    own_server.execute(
        "GRANT USAGE ON SCHEMA ringward TO guarded; GRANT SELECT ON ALL TABLES IN SCHEMA ringward TO guarded"
    )
    uri = own_server.uri().replace("postgres@", "guarded:{}@", 1)
    with pytest.raises(StorageFailed, match="refuses the user or the password") as caught:
        await PostgresStorage.open(PostgresSettings(uri.format("wrong-secret")))
    assert "wrong-secret" not in str(caught.value)
    async with opened(PostgresSettings(uri.format("right"))) as store:
        await store.head("t1")
        with pytest.raises(StorageFailed, match="refuses its user"):
            await write_to(store, "t1", [])


@pytest.mark.slow
async def test_missing_tables_error_suggests_migrate_up(own_server: PostgresServer) -> None:
    own_server.execute("CREATE DATABASE bare")
    with pytest.raises(StorageFailed, match="ringward migrate up"):
        await PostgresStorage.open(PostgresSettings(own_server.uri("bare")))


@pytest.mark.slow
async def test_dropped_tables_fail_every_operation(own_server: PostgresServer) -> None:
    async with opened(PostgresSettings(own_server.uri())) as store:
        await store.head("t1")
        own_server.execute("DROP SCHEMA ringward CASCADE")
        await all_fail(store, StorageFailed, "ringward migrate up")


@pytest.mark.slow
async def test_a_read_only_database_serves_snapshots_but_fails_heads_writes_and_pings(
    own_server: PostgresServer,
) -> None:
    async with opened(PostgresSettings(own_server.uri(), lifetime_s=0, lifetime_jitter_s=0)) as store:
        written = await write_to(store, "t1", [Changeset(tuples(ANN))])
        own_server.execute("ALTER DATABASE postgres SET default_transaction_read_only = on")
        with pytest.raises(Unavailable, match="read-only"):
            await store.head("t1")
        with pytest.raises(Unavailable, match="read-only"):
            await write_to(store, "t1", [])
        with pytest.raises(Unavailable, match="read-only"):
            await store.ping()
        assert await tuples_at(store, written) == [ANN]
        own_server.execute("ALTER DATABASE postgres RESET ALL", database="template1")
        await store.ping()
        await write_to(store, "t1", [])


# --- killed ---


@pytest.mark.slow
async def test_killed_connections_are_replaced(own_server: PostgresServer) -> None:
    async with opened(PostgresSettings(own_server.uri())) as store:
        for _ in range(5):
            written = await write_to(store, "t1", [Changeset(tuples(ANN))])
            own_server.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'ringward'"
            )
            assert await tuples_at(store, written) == [ANN]
            await store.head("t1")


@pytest.mark.slow
async def test_a_statement_the_operator_cancels_fails_alone(own_server: PostgresServer) -> None:
    settings = PostgresSettings(own_server.uri())
    pool = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
    sleeping = asyncio.create_task(pool.fetch("SELECT pg_sleep(30)"))

    async def is_cancelled() -> bool:
        return bool(
            await pool.fetch("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        )

    await eventually(is_cancelled)
    with pytest.raises(Unavailable, match="ended the statement"):
        await sleeping
    assert await pool.fetch("SELECT 1")
    await pool.close()


@pytest.mark.extended
@pytest.mark.alone
async def test_a_server_that_hangs_is_given_up_after_the_time_of_a_statement(own_server: PostgresServer) -> None:
    settings = PostgresSettings(own_server.uri(), connect_timeout_s=0.5, acquire_timeout_s=0.5)
    async with opened(replace(settings, statement_timeout_s=0.3)) as store:
        with own_server.frozen():
            for _ in range(3):
                async with asyncio.timeout(5):
                    with pytest.raises(Unavailable):
                        await store.head("t1")
        async with asyncio.timeout(10):
            await store.head("t1")
            await write_to(store, "t1", [])
