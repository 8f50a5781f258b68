"""PostgreSQL for tests: servers as of ``bench/postgres_server.py``, replicas, and databases with our tables."""

from __future__ import annotations

import asyncio
import atexit
import os
import shutil
import signal
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import cache, cached_property
from pathlib import Path
from unittest.mock import patch

import asyncpg

from ringward.storage.postgres.errors import DRIVER_ERRORS
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import (
    PROGRAMS,
    SUPERUSER,
    PostgresMissing,
    PostgresServer,
    migrate,
    server_folder,
)
from ringward.tools.local.programs import give_to_plain_user, plain_user
from tests.support.eventually import eventually
from tests.support.extended import require_marker
from tests.support.patience import PATIENCE_S

__all__ = (
    "HOLD_COMMITS",
    "PROGRAMS",
    "SUPERUSER",
    "Databases",
    "PostgresMissing",
    "PostgresServer",
    "change_places",
    "crash_backend",
    "give_to_plain_user",
    "migrate",
    "plain_user",
    "postgres_server",
    "postgres_version",
    "rejoin",
    "replica_of",
    "switch_over",
)

_UNFLUSHED_IDS = 100
_NEW_WAL_WRITER = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walwriter' AND pid <> $1)"

_SMALL = {"shared_buffers": "24MB", "max_connections": "200"}  # starts and checkpoints visit all shared memory
_VERSIONS = {13: "postgresql-13.23", 18: "postgresql-18.6"}  # as in .ci/install-extended
_TEMPLATE = "template_of_tests"
_MEMORY, _MIN_FREE_BYTES = "/dev/shm", 6 << 30

# Fails if a timed write has renamed the horizon's columns.
_EMPTY_TABLES = """DO $$ DECLARE name text; BEGIN
    SET LOCAL session_replication_role = replica;  -- no triggers
    FOR name IN SELECT tablename FROM pg_tables
        WHERE schemaname = 'ringward' AND tablename NOT IN ('migrations', 'alembic_version')
    LOOP
        EXECUTE format('DELETE FROM ringward.%I', name);
    END LOOP;
    INSERT INTO ringward.horizon (snapshot) VALUES ('1:1:');
    INSERT INTO ringward.tenants (id, name) VALUES ('t1', 'example tenant');
END $$"""

HOLD_COMMITS = """
CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    PERFORM pg_advisory_xact_lock(1, 1); RETURN NEW;
END $$;
CREATE CONSTRAINT TRIGGER lingering AFTER INSERT ON ringward.transactions
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION linger();
SELECT pg_advisory_lock(1, 1);
"""
"""Has each write wait within its commit, until the connection that runs this gives the advisory lock (1, 1) back."""

# The server passes a reload on to all sessions before it accepts this one. Transactions from before may still write.
_UNTIL_DRAINED = """DO $$ DECLARE written pg_lsn; BEGIN
    ASSERT current_setting('transaction_read_only')::boolean;
    WHILE EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND xact_start < now()) LOOP
        PERFORM pg_sleep(0.02), pg_stat_clear_snapshot();
    END LOOP;
    written := pg_current_wal_flush_lsn();
    WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE flush_lsn >= written) LOOP
        PERFORM pg_sleep(0.02), pg_stat_clear_snapshot();
    END LOOP;
END $$"""


@contextmanager
def postgres_server(
    *,
    host: str = "127.0.0.1",
    through: tuple[str, ...] = (),
    environment: tuple[str, ...] = (),
    log_at: Path | None = None,
    **settings: str,
) -> Iterator[PostgresServer]:
    """As the function of that name in ``bench``, from a copy of a new data directory, since initdb is slow.

    The copies have one system identifier; a test that tells servers apart by it takes the original function.
    """
    with _server_folder() as folder:
        server = PostgresServer(folder, free_port(), host, through, environment)
        if log_at:
            server.initialize(log_at)
        else:
            subprocess.run(["cp", "-a", _new_data_directory(), folder], check=True)
        with server.running(**_SMALL | settings):
            yield server


@contextmanager
def postgres_version(major: int, **settings: str) -> Iterator[PostgresServer]:
    """A server of PostgreSQL 13 or 18. Start no other server while it runs, except its replicas."""
    require_marker(f"PostgreSQL {major}")
    installed = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "ringward", _VERSIONS[major])
    assert installed.exists(), f"PostgreSQL {major} is needed: make test-all installs it"
    with (
        server_folder() as folder,
        patch("ringward.tools.local.postgres_server.programs_folder", lambda: folder / "pg/bin"),
    ):
        clone = ["micromamba", "create", "--yes", "--offline", "--prefix", folder / "pg", "--clone", installed]
        subprocess.run(clone, check=True)  # the server's user cannot read root's cache
        server = PostgresServer(folder, free_port())
        server.initialize()
        with server.running(**settings):
            yield server


def _server_folder() -> AbstractContextManager[Path]:
    """In memory if there is plenty: each database is hundreds of files, which are made faster there."""
    has_room = os.access(_MEMORY, os.W_OK) and shutil.disk_usage(_MEMORY).free > _MIN_FREE_BYTES
    return server_folder(_MEMORY) if has_room else server_folder()


@cache
def _new_data_directory() -> Path:
    kept = ExitStack()
    atexit.register(kept.close)
    folder = kept.enter_context(_server_folder())
    PostgresServer(folder, port=0).initialize()
    return folder / "data"


@contextmanager
def replica_of(primary: PostgresServer) -> Iterator[PostgresServer]:
    """A hot standby that streams from a running server, taken by pg_basebackup."""
    # Each backup makes a checkpoint, which would remove log that a lagging standby needs to catch up.
    primary.execute("ALTER SYSTEM SET wal_keep_size = '256MB'")
    primary.execute("SELECT pg_reload_conf()")
    with _server_folder() as folder:
        server = PostgresServer(folder, free_port(), primary.host, primary.through)
        primary.run(
            "pg_basebackup", "-D", folder / "data", "-d", primary.uri(), "-R", "-X", "stream", "-c", "fast", "--no-sync"
        )
        server.configure(port=str(server.port))
        server.start()
        try:
            yield server
        finally:
            server.stop("immediate")


async def crash_backend(server: PostgresServer, *, meanwhile: Callable[[], Awaitable[object]]) -> None:
    """Use transaction ids that are not flushed, do something, kill a backend, and wait until the server has recovered.

    It then gives those ids again, unless a commit was flushed meanwhile.
    """
    admin = await asyncpg.connect(server.uri(), ssl=False, timeout=PATIENCE_S)
    wal_writer = await admin.fetchval("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")
    os.kill(wal_writer, signal.SIGSTOP)
    try:
        for _ in range(_UNFLUSHED_IDS):
            await admin.execute("SELECT pg_current_xact_id()")
        await meanwhile()
    finally:
        for pid in (admin.get_server_pid(), wal_writer):
            os.kill(pid, signal.SIGKILL)
        admin.terminate()

    async def has_recovered() -> bool:
        with suppress(*DRIVER_ERRORS):
            probe = await asyncpg.connect(server.uri(), ssl=False, timeout=PATIENCE_S)
            try:
                return await probe.fetchval(_NEW_WAL_WRITER, wal_writer)
            finally:
                probe.terminate()
        return False

    await eventually(has_recovered)


def change_places(primary: PostgresServer, standby: PostgresServer) -> None:
    """Promote the standby, and have the old primary follow it."""
    primary.stop()
    standby.execute("SELECT pg_promote()")
    primary.configure(primary_conninfo=f"host=127.0.0.1 port={standby.port} user=postgres")
    (primary.folder / "data" / "standby.signal").touch()
    primary.start()


def switch_over(primary: PostgresServer, standby: PostgresServer) -> None:
    """Make the primary read-only, and promote the standby once it has all writes. All connections stay open."""
    primary.configure(default_transaction_read_only="on")
    primary.execute("SELECT pg_reload_conf()")
    primary.execute(_UNTIL_DRAINED)
    standby.execute("SELECT pg_promote()")


def rejoin(old: PostgresServer, primary: PostgresServer) -> None:
    """Rebuild the old primary of a switchover as a standby of the new one."""
    old.stop("immediate")
    data = old.folder / "data"
    shutil.rmtree(data)
    primary.run("pg_basebackup", "-D", data, "-d", primary.uri(), "-R", "-X", "stream", "-c", "fast", "--no-sync")
    old.configure(port=str(old.port))
    old.start()


class Databases:
    """Databases with our tables, empty, for one test each. The server starts when the first is asked for."""

    def __init__(self) -> None:
        self._open = ExitStack()
        self._made = 0
        self._emptied: list[str] = []

    @cached_property
    def server(self) -> PostgresServer:
        """The server they are on; it is everybody's, so leave it running as it is."""
        server = self._open.enter_context(postgres_server())
        server.execute(f"CREATE DATABASE {_TEMPLATE}")
        migrate(server.uri(_TEMPLATE))
        return server

    def new(self) -> str:
        """The name of a new database."""
        self._made += 1
        name = f"test_{self._made}"
        strategy = "STRATEGY FILE_COPY" if int(self.server.version) >= 15 else ""  # the only one before, and cheaper
        self._execute(f"CREATE DATABASE {name} TEMPLATE {_TEMPLATE} {strategy}")
        return name

    def remove(self, name: str) -> None:
        """Remove a database, whoever is connected."""
        self._execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")

    @contextmanager
    def borrowed(self) -> Iterator[str]:
        """The URI of an empty database that may have been used before, for tests that only go through a store."""
        name = self._emptied.pop() if self._emptied else self.new()
        yield self.server.uri(name)
        try:
            self._execute(_EMPTY_TABLES, name)
        except asyncpg.UndefinedColumnError:
            self.remove(name)
        else:
            self._emptied.append(name)

    def close(self) -> None:
        """Stop the server, if it was started."""
        self._open.close()

    def _execute(self, statement: str, database: str = "postgres") -> None:
        """Cheaper than starting psql. It takes a thread, since this one may run an event loop."""

        async def execute() -> None:
            connection = await asyncpg.connect(uri, ssl=False, timeout=PATIENCE_S)
            try:
                await connection.execute(statement)
            finally:
                await connection.close()

        uri = self.server.uri(database)
        with ThreadPoolExecutor(1) as thread:
            thread.submit(asyncio.run, execute()).result()
