"""A full disk loses no acknowledged write, and service resumes once space is freed."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator
from contextlib import suppress

import grpc
import pytest

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.load import Account, ensure_kept, failure_of, load_on, some_done
from tests.integration.postgres.serving import is_serving, serving, until_not_serving, until_serving
from tests.support.client import Client
from tests.support.disk import SmallDisk, small_disk
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server

pytestmark = pytest.mark.extended  # needs root

INTERNAL, UNAVAILABLE = grpc.StatusCode.INTERNAL, grpc.StatusCode.UNAVAILABLE
_LOST = {UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}  # the latter if the server fell during the commit
_MIB = 1 << 20
_DATABASE = "small"
_WRITE_10_MB_TO_LOG = "SELECT pg_logical_emit_message(false, '', repeat('x', 100000)) FROM generate_series(1, 100)"


@pytest.fixture
def disk() -> Iterator[SmallDisk]:
    with small_disk(64 * _MIB) as mounted:
        yield mounted


@pytest.fixture
def tables_on_disk(disk: SmallDisk) -> Iterator[PostgresServer]:
    """A server whose log is elsewhere."""
    with postgres_server(fsync="on", synchronous_commit="on") as server:
        server.execute(f"CREATE TABLESPACE small LOCATION '{disk.folder}'")
        server.execute(f"CREATE DATABASE {_DATABASE} TABLESPACE small")
        yield server


@pytest.fixture
def log_on_disk(disk: SmallDisk) -> Iterator[PostgresServer]:
    """A server whose tables are elsewhere."""
    with postgres_server(fsync="on", synchronous_commit="on", log_at=disk.folder) as server:
        yield server


async def test_a_full_data_disk_fails_writes_as_internal_while_checks_continue(
    disk: SmallDisk, tables_on_disk: PostgresServer
) -> None:
    async with serving(PostgresSettings(tables_on_disk.uri(_DATABASE))) as client:
        async with load_on(client) as account:
            await some_done(account)
            disk.fill()
            assert await written_until_refused(client, account) is INTERNAL
            await until_not_serving(client)
            await ensure_kept(client, account)
            assert not await is_serving(client)
            disk.free()
            await until_serving(client)
            await some_done(account)
        account.ensure_clear(INTERNAL)
        await ensure_kept(client, account)


async def test_a_crash_on_a_full_wal_disk_loses_no_acknowledged_write(
    disk: SmallDisk, log_on_disk: PostgresServer
) -> None:
    async with serving(PostgresSettings(log_on_disk.uri())) as client:
        async with load_on(client) as account:
            await some_done(account)
            disk.fill()
            async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
                group.create_task(use_up_log(log_on_disk))
                while log_on_disk.is_running:  # it rises again as long as it finds room
                    assert await written_until_refused(client, account) in _LOST
            assert not await is_serving(client)
            assert await failure_of(client.can("doc:1#view@user:1")) is UNAVAILABLE
            disk.free()
            await asyncio.to_thread(log_on_disk.start)
            await until_serving(client)
            await some_done(account)
        account.ensure_clear()
        await ensure_kept(client, account)


async def use_up_log(server: PostgresServer) -> None:
    """Fill the log files that exist already, until the server has ended.

    Each restart leaves some megabytes in them, which writes through a node take a slow machine a minute to fill.
    """
    while server.is_running:
        with suppress(RuntimeError):  # it has crashed and is restarting
            await asyncio.to_thread(server.execute, _WRITE_10_MB_TO_LOG)
        await asyncio.sleep(0.1)


async def written_until_refused(client: Client, account: Account) -> grpc.StatusCode:
    """Write as much at a time as is allowed until it fails; how it fails."""
    for batch in itertools.count():
        # These writes have no deadline of their own. If the server falls during a commit, the node tries for the time
        # of a statement to learn the outcome.
        refusals = Account(deadline_s=PATIENCE_S)
        entities = [f"doc:b{batch}-{n}" for n in range(900)]
        if not await refusals.outcome(client.write(*(f"{entity}#viewer@user:1" for entity in entities))):
            refusals.ensure_clear(INTERNAL)
            (status,) = refusals.failures
            return status
        account.kept += entities[::100]
    raise AssertionError("the disk is never full")
