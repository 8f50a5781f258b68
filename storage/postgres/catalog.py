"""Reads and writes schema versions, tenants and bundles.

A schema version has an id that sorts by time, for clients, and a sequence number that decides which is the latest. The
id can't decide: within one second it sorts by machine, not by time. A lock makes writers of one tenant's versions take
turns, so the sequence is the order in which they committed.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from operator import itemgetter

import asyncpg

from ringward.model.errors import Conflict, ErrorCode, NotFound
from ringward.model.history import Author
from ringward.storage.base import Bundle, SchemaRecord, Tenant
from ringward.storage.encoding import decode_bundle, encode_bundle
from ringward.storage.postgres.locks import locks_on_schemas, locks_on_tenant
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.writer import PostgresWriter
from ringward.storage.reads import Page, PageRequest
from ringward.storage.tokens import bad_token, lower_bound_of, page_of

_LATEST = "SELECT version FROM ringward.schemas WHERE tenant = $1 ORDER BY sequence DESC LIMIT 1"
_INSERT_SCHEMA = "INSERT INTO ringward.schemas (tenant, version, text, created_at) VALUES ($1, $2, $3, $4)"
# The second is that of the version's id. The fraction comes from the clock that dates transactions.
_INSERT_SCHEMA_NOW = """
INSERT INTO ringward.schemas (tenant, version, text, created_at)
VALUES ($1, $2, $3, least(greatest(clock_timestamp(), $4), $4 + interval '0.999999 s'))
"""
_LATEST_AT = (
    "SELECT version FROM ringward.schemas WHERE tenant = $1 AND created_at <= $2 ORDER BY sequence DESC LIMIT 1"
)
_SCHEMA = (
    "SELECT version, text, date_trunc('second', created_at) FROM ringward.schemas WHERE tenant = $1 AND version = $2"
)
_SEQUENCE = "SELECT sequence FROM ringward.schemas WHERE tenant = $1 AND version = $2"
_NEWEST_FIRST = """
SELECT sequence, version, text, date_trunc('second', created_at) FROM ringward.schemas
WHERE tenant = $1 AND sequence < $2 ORDER BY sequence DESC LIMIT $3
"""


async def insert_schema(
    writer: PostgresWriter, tenant: str, record: SchemaRecord, *, replacing: str | None, author: Author
) -> None:
    """Store a version, which becomes the latest. Raises Conflict if ``replacing`` is given and is not the latest."""

    async def work(connection: asyncpg.Connection) -> None:
        latest = await connection.fetchval(_LATEST, tenant) or ""
        if replacing is not None and replacing != latest:
            raise Conflict(f"schema version {replacing!r} is not the latest any more, {latest!r} is")
        await connection.execute(_INSERT_SCHEMA_NOW, tenant, record.version, record.text, record.created_at)

    await writer.run(work, locks_on_schemas(tenant), author=author)


async def append_schemas(
    writer: PostgresWriter, tenant: str, records: Sequence[SchemaRecord], *, author: Author
) -> None:
    """Store the versions that the tenant lacks. Raises Conflict (UNIQUE_CONSTRAINT) if an id has another text."""

    async def work(connection: asyncpg.Connection) -> None:
        for record in records:
            if row := await connection.fetchrow(_SCHEMA, tenant, record.version):
                record.ensure_text(row["text"])
            else:
                await connection.execute(_INSERT_SCHEMA, tenant, record.version, record.text, record.created_at)

    await writer.run(work, locks_on_schemas(tenant), author=author)


async def schema_of(pool: Pool, tenant: str, version: str) -> SchemaRecord | None:
    """Return one version, or None."""
    rows = await pool.fetch(_SCHEMA, tenant, version)
    return SchemaRecord(*rows[0]) if rows else None


async def version_at(pool: Pool, tenant: str, time: datetime) -> str:
    """Return the version that was the latest at a time; empty if there was none."""
    rows = await pool.fetch(_LATEST_AT, tenant, time)
    return str(rows[0]["version"]) if rows else ""


async def schemas_page(pool: Pool, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
    """Return versions, newest first. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for an unknown token."""
    behind = await _sequence_of(pool, tenant, page.token) + 1 if page.token else LIVE
    rows = await pool.fetch(_NEWEST_FIRST, tenant, behind, page.size + 1)
    return page_of(rows, page.size, make=lambda row: SchemaRecord(*row[1:]), start=itemgetter("version"))


async def _sequence_of(pool: Pool, tenant: str, token: str) -> int:
    version = lower_bound_of(token)
    rows = await pool.fetch(_SEQUENCE, tenant, version) if "\0" not in version else ()
    if not rows:
        raise bad_token(token)
    return int(rows[0]["sequence"])


_INSERT_TENANT = """
INSERT INTO ringward.tenants (id, name) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING id, name, created_at
"""
_TENANTS_FROM = "SELECT id, name, created_at FROM ringward.tenants WHERE id >= $1 ORDER BY id LIMIT $2"
_TENANT = "SELECT id, name, created_at FROM ringward.tenants WHERE id = $1"
_UPSERT_TENANT = """
INSERT INTO ringward.tenants (id, name, created_at) VALUES ($1, $2, $3)
ON CONFLICT (id) DO UPDATE SET name = excluded.name, created_at = excluded.created_at
"""
_TENANT_IDS_FROM = """
(SELECT id FROM ringward.tenants WHERE id >= $1 ORDER BY id LIMIT $2)
UNION (SELECT DISTINCT tenant FROM ringward.schemas WHERE tenant >= $1 ORDER BY tenant LIMIT $2)
UNION (SELECT DISTINCT tenant FROM ringward.bundles WHERE tenant >= $1 ORDER BY tenant LIMIT $2)
ORDER BY id LIMIT $2
"""
_TENANT_TABLES = ("tuples", "attributes", "schedule", "schemas", "bundles")


async def insert_tenant(writer: PostgresWriter, tenant_id: str, name: str, *, author: Author) -> Tenant:
    """Register a tenant. Raises Conflict (UNIQUE_CONSTRAINT) if the id is taken."""

    async def work(connection: asyncpg.Connection) -> Tenant:
        row = await connection.fetchrow(_INSERT_TENANT, tenant_id, name)
        if row is None:
            raise Conflict(f"tenant {tenant_id!r} exists already", ErrorCode.UNIQUE_CONSTRAINT)
        return Tenant(*row)

    return await writer.run(work, author=author)


async def upsert_tenant(writer: PostgresWriter, tenant: Tenant, *, author: Author) -> None:
    """Register a tenant, or replace its name and time."""

    async def work(connection: asyncpg.Connection) -> None:
        await connection.execute(_UPSERT_TENANT, tenant.id, tenant.name, tenant.created_at)

    await writer.run(work, author=author)


async def find_tenant(pool: Pool, tenant_id: str) -> Tenant | None:
    """Return a registered tenant, or None."""
    rows = await pool.fetch(_TENANT, tenant_id)
    return Tenant(*rows[0]) if rows else None


async def tenant_ids_page(pool: Pool, page: PageRequest) -> Page[str]:
    """Return the ids of tenants that are registered or have a schema or a bundle, in order."""
    rows = await pool.fetch(_TENANT_IDS_FROM, _first_of(page), page.size + 1)
    return page_of(rows, page.size, make=itemgetter("id"), start=itemgetter("id"))


async def remove_tenant(writer: PostgresWriter, tenant_id: str, *, author: Author) -> None:
    """Remove a tenant with all its rows, history included, in a transaction that moves the head.

    Raises NotFound (NOT_FOUND) if it is not registered and has no rows.
    """

    async def work(connection: asyncpg.Connection) -> None:
        statuses = {await connection.execute("DELETE FROM ringward.tenants WHERE id = $1", tenant_id)}
        for table in _TENANT_TABLES:
            statuses.add(await connection.execute(f"DELETE FROM ringward.{table} WHERE tenant = $1", tenant_id))  # noqa: S608 - names are constants
        if statuses == {"DELETE 0"}:
            raise NotFound(f"there is no tenant {tenant_id!r}", ErrorCode.NOT_FOUND)
        await connection.execute("INSERT INTO ringward.deletions_of_tenants (tenant) VALUES ($1)", tenant_id)

    await writer.commit(tenant_id, locks_on_tenant(tenant_id), work, author=author)


async def tenants_page(pool: Pool, page: PageRequest) -> Page[Tenant]:
    """Return tenants in order of id. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token."""
    rows = await pool.fetch(_TENANTS_FROM, _first_of(page), page.size + 1)
    return page_of(rows, page.size, make=lambda row: Tenant(*row), start=itemgetter("id"))


def _first_of(page: PageRequest) -> str:
    """The name or id that a page begins with."""
    first = lower_bound_of(page.token) if page.token else ""
    if "\0" in first:
        raise bad_token(page.token)
    return first


# In order of name, so that two writers of the same bundles can't deadlock.
_UPSERT_BUNDLES = """
INSERT INTO ringward.bundles (tenant, name, payload)
SELECT $1, name, payload FROM unnest($2::text[], $3::text[]) AS written (name, payload) ORDER BY name COLLATE "C"
ON CONFLICT (tenant, name) DO UPDATE SET payload = excluded.payload
"""
_DELETE_BUNDLE = "DELETE FROM ringward.bundles WHERE tenant = $1 AND name = $2 RETURNING name"
_BUNDLE = "SELECT payload FROM ringward.bundles WHERE tenant = $1 AND name = $2"


async def upsert_bundles(writer: PostgresWriter, tenant: str, bundles: Sequence[Bundle], *, author: Author) -> None:
    """Store bundles, replacing those of the same name. The last of several with one name counts."""
    texts = {bundle.name: encode_bundle(bundle) for bundle in bundles}

    async def work(connection: asyncpg.Connection) -> None:
        await connection.execute(_UPSERT_BUNDLES, tenant, list(texts), list(texts.values()))

    await writer.run(work, author=author)


async def remove_bundle(writer: PostgresWriter, tenant: str, name: str, *, author: Author) -> bool:
    """Remove a bundle; return whether there was one."""

    async def work(connection: asyncpg.Connection) -> bool:
        return await connection.fetchval(_DELETE_BUNDLE, tenant, name) is not None

    return await writer.run(work, author=author)


async def bundle_of(pool: Pool, tenant: str, name: str) -> Bundle | None:
    """Return a bundle, or None."""
    rows = await pool.fetch(_BUNDLE, tenant, name)
    return decode_bundle(name, rows[0]["payload"]) if rows else None


_BUNDLES_FROM = """
SELECT name, payload FROM ringward.bundles WHERE tenant = $1 AND name >= $2 ORDER BY name LIMIT $3
"""


async def bundles_page(pool: Pool, tenant: str, page: PageRequest) -> Page[Bundle]:
    """Return bundles in order of name. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token."""
    rows = await pool.fetch(_BUNDLES_FROM, tenant, _first_of(page), page.size + 1)
    return page_of(rows, page.size, make=lambda row: decode_bundle(*row), start=itemgetter("name"))
