"""Chooses and opens the store of a node.

The PostgreSQL driver is imported only by a node that uses it.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from ringward.model.errors import StorageFailed
from ringward.node.maintenance import migrations_of, postgres_of
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.storage.base import Storage
from ringward.storage.postgres.settings import place_of
from ringward.storage.sqlite.store import SqliteStorage

if TYPE_CHECKING:
    from ringward.storage.postgres.read.replica import ReplicaReader
    from ringward.storage.postgres.store import PostgresStorage

log = structlog.get_logger(__name__)

_Check = Callable[[], Awaitable[None]]


def storage_place(settings: DatabaseSettings) -> str:
    """Describe where the data is, for messages."""
    match settings.engine:
        case DatabaseEngine.MEMORY:
            return "memory, lost at exit"
        case DatabaseEngine.POSTGRES:
            return f"PostgreSQL at {place_of(postgres_of(settings).writer_uri)}"
        case DatabaseEngine.SQLITE:
            return str(settings.path.absolute())


@asynccontextmanager
async def opened_storage(settings: DatabaseSettings, check_node: _Check | None = None) -> AsyncIterator[Storage]:
    """Open the store for the duration of the context.

    Args:
        check_node: Called before existing tables in PostgreSQL are migrated; raises to prevent that.

    Raises:
        StorageFailed, Unavailable, Misconfigured: It cannot be opened.
    """
    storage = await _open(settings, check_node)
    try:
        yield storage
    finally:
        await storage.close()


def replica_of(storage: Storage, settings: DatabaseSettings) -> ReplicaReader | None:
    """Return the replica that an open store reads from, or None if there is none."""
    postgres = as_postgres(storage, settings)
    return postgres.replica if postgres else None


def unacknowledged_commits(storage: Storage, settings: DatabaseSettings) -> int:
    """Return how many commits the database has not acknowledged for over a second."""
    postgres = as_postgres(storage, settings)
    return postgres.unacknowledged_commits if postgres else 0


def as_postgres(storage: Storage, settings: DatabaseSettings) -> PostgresStorage | None:
    """Return the store if it is PostgreSQL, or else None without importing the driver."""
    if settings.engine is not DatabaseEngine.POSTGRES:
        return None
    from ringward.storage.postgres.store import PostgresStorage  # noqa: PLC0415 - loaded by now

    return storage if isinstance(storage, PostgresStorage) else None


async def _open(settings: DatabaseSettings, check_node: _Check | None) -> Storage:
    if settings.engine is DatabaseEngine.POSTGRES:
        return await _open_postgres(settings, check_node)
    return await SqliteStorage.open(_database_file(settings))


async def _open_postgres(settings: DatabaseSettings, check_node: _Check | None) -> Storage:
    from ringward.storage.postgres.admin import readiness  # noqa: PLC0415
    from ringward.storage.postgres.store import PostgresStorage  # noqa: PLC0415

    postgres = postgres_of(settings)
    await readiness.wait_for_server(postgres, settings.patience_s)
    # Test first, since the migration libraries take half a second to import.
    if settings.auto_migrate and not await readiness.is_migrated(postgres):
        if await readiness.has_tables(postgres):
            await readiness.ensure_ready_to_migrate(postgres)
            if check_node:
                await check_node()
            log.info("migrating the database; this waits for dumps and long transactions")
        await migrations_of(settings).up()
    return await PostgresStorage.open(postgres)


def _database_file(settings: DatabaseSettings) -> Path | None:
    """Return the path of the SQLite file after creating its private folder, or None for a store in memory."""
    if settings.engine is DatabaseEngine.MEMORY:
        return None
    try:
        settings.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        reason = os.strerror(error.errno or 0).lower()
        raise StorageFailed(f"cannot make the folder of the store {settings.path}: {reason}") from error
    if settings.is_default_path:
        _make_private(settings.path)
    return settings.path


def _make_private(path: Path) -> None:
    """Make an existing database private to its owner, since all users can read the files of early releases."""
    for file in (path, *(path.with_name(path.name + end) for end in ("-wal", "-shm"))):
        try:
            if file.stat().st_mode & 0o077:
                file.chmod(0o600)
        except FileNotFoundError:
            continue
        except OSError as error:
            log.warning("other users can read the data", file=str(file), reason=os.strerror(error.errno or 0).lower())
