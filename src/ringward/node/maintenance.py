"""Provides the migrations, the repair and the read lease of a PostgreSQL database, for the command line.

Alembic and SQLAlchemy take longer to import than the rest of the program, so they are imported only when needed. Every
function raises Misconfigured if the engine is not PostgreSQL.
"""
# ruff: noqa: PLC0415

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, unquote

from ringward.model.errors import Misconfigured
from ringward.node.settings import DatabaseSettings
from ringward.storage.lease import LeaseStore
from ringward.storage.postgres.settings import PostgresSettings, place_of

if TYPE_CHECKING:
    from ringward.storage.postgres.admin.migrating import Migrations, MigrationStep
    from ringward.storage.postgres.admin.repair import Counter, Repair

__all__ = [
    "Counter",
    "MigrationStep",
    "Migrations",
    "Repair",
    "migrations_of",
    "name_of",
    "opened_lease",
    "postgres_of",
    "repair_of",
]


def migrations_of(settings: DatabaseSettings) -> Migrations:
    """Return the migrations of a PostgreSQL database."""
    from ringward.storage.postgres.admin.migrating import Migrations
    from ringward.storage.postgres.admin.readiness import open_connection

    return Migrations(partial(open_connection, postgres_of(settings)))


def repair_of(settings: DatabaseSettings, *, batch_size: int, retries: int) -> Repair:
    """Return the repair of a PostgreSQL database."""
    from ringward.storage.postgres.admin.repair import Repair

    return Repair(postgres_of(settings), batch_size=batch_size, retries=retries)


@asynccontextmanager
async def opened_lease(settings: DatabaseSettings) -> AsyncIterator[LeaseStore | None]:
    """Yield the read lease of a PostgreSQL database, without migrating it; None if its tables are too old for one."""
    from ringward.storage.postgres.admin.readiness import predates_lease
    from ringward.storage.postgres.write.lease import lease_without_store

    if await predates_lease(postgres_of(settings)):
        yield None
        return
    async with lease_without_store(postgres_of(settings)) as lease:
        yield lease


def name_of(settings: DatabaseSettings) -> str:
    """Describe a PostgreSQL database for messages, without user and password.

    Like the driver, this takes what the URI lacks from the ``PG*`` environment variables.
    """
    uri = postgres_of(settings).writer_uri
    options = dict(parse_qsl(uri.partition("?")[2]))
    hosts, _, path = place_of(uri).partition("/")
    host, port = (options.get(key) or os.environ.get(f"PG{key.upper()}") for key in ("host", "port"))
    hosts = hosts or f"{host or 'localhost'}{f':{port}' if port else ''}"
    name = unquote(path) or options.get("dbname") or os.environ.get("PGDATABASE")
    return f"the database {name!r} at {hosts}" if name else f"the default database at {hosts}"


def postgres_of(settings: DatabaseSettings) -> PostgresSettings:
    """Return the settings of the PostgreSQL store."""
    if settings.postgres is None:
        raise Misconfigured(
            f"database.engine is {settings.engine.value}; only postgres has tables to migrate or repair"
        )
    return settings.postgres
