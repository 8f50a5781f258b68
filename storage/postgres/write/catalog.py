"""Reads and writes schema versions, tenants and bundles.

A schema version has an id that sorts by time, for clients, and a sequence number that decides which is the latest. The
id can't decide: within one second it sorts by machine, not by time. A lock makes writers of one tenant's versions take
turns, so the sequence is the order in which they committed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter

import asyncpg

from ringward.model.current_call import is_writer_lost
from ringward.model.errors import Conflict, ErrorCode, NotFound, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.renames.names import NO_NAMES, SchemaNames
from ringward.storage.base import NO_COMPILED_TEXTS, Bundle, NewVersion, RowGuard, SchemaRecord, StoredVersion, Tenant
from ringward.storage.bundles import decode_bundle, encode_bundle
from ringward.storage.history.entries import SCHEMA_ENTRIES, stored_versions
from ringward.storage.history.retention import IS_MARK
from ringward.storage.postgres.pool.pools import Pools
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.rename_log import ERA
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.write.changes import PLAN_FOR_FILTERS
from ringward.storage.postgres.write.locks import locks_on_tenant
from ringward.storage.postgres.write.new_versions import append_versions
from ringward.storage.postgres.write.schedule import FORGET_TIMED_WRITES
from ringward.storage.postgres.write.writer import PostgresWriter
from ringward.storage.reads import Page, PageRequest
from ringward.storage.tokens import bad_token, lower_bound_of, page_of
from ringward.storage.xid import new_xids, time_of_xid

_CREATION_TIMES = "SELECT version, created_at FROM ringward.schemas WHERE tenant = $1 ORDER BY sequence"
_SCHEMA = f"""
SELECT version, text, date_trunc('second', created_at), {ERA.format("$1", "own.sequence")}
FROM ringward.schemas AS own WHERE tenant = $1 AND version = $2
"""  # noqa: S608 - a constant
# Only the primary key has this order. With "=", a plan that is made while the table is small would scan it.
_DIGESTS = f"""
SELECT (
    SELECT concat(
        encode(sha256(convert_to(text, 'UTF8')), 'hex'), nullif({ERA.format("found.tenant", "found.sequence")}, 0)
    ) FROM (
        SELECT tenant, version, text, sequence FROM ringward.schemas
        WHERE (tenant, version) >= (given.tenant, given.version) ORDER BY tenant, version LIMIT 1
    ) AS found WHERE (tenant, version) = (given.tenant, given.version)
) FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS given (tenant, version, place) ORDER BY place
"""  # noqa: S608 - a constant
_WITH_SCHEMA = "SELECT DISTINCT tenant FROM ringward.schemas WHERE tenant > $1 ORDER BY tenant LIMIT $2"
# $2 is the version to begin at; null for the latest.
_NEWEST_FIRST = f"""
SELECT sequence, version, text, date_trunc('second', created_at) FROM ringward.schemas
WHERE tenant = $1 AND sequence <= CASE WHEN $2::text IS NULL THEN {LIVE} ELSE (
    SELECT sequence FROM ringward.schemas WHERE tenant = $1 AND version = $2
) END ORDER BY sequence DESC LIMIT $3
"""  # noqa: S608 - a constant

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

# In order of name, so that two writers of the same bundles can't deadlock.
_UPSERT_BUNDLES = """
INSERT INTO ringward.bundles (tenant, name, payload)
SELECT $1, name, payload FROM unnest($2::text[], $3::text[]) AS written (name, payload) ORDER BY name COLLATE "C"
ON CONFLICT (tenant, name) DO UPDATE SET payload = excluded.payload
"""
_DELETE_BUNDLE = "DELETE FROM ringward.bundles WHERE tenant = $1 AND name = $2 RETURNING name"
_BUNDLE = "SELECT payload FROM ringward.bundles WHERE tenant = $1 AND name = $2"
_BUNDLES_FROM = "SELECT name, payload FROM ringward.bundles WHERE tenant = $1 AND name >= $2 ORDER BY name LIMIT $3"


class _CatalogPart:
    """The base of the catalog's stores, which read from the writer, since a replica may lack acknowledged changes."""

    def __init__(self, pools: Pools, heads: HeadReader, writer: PostgresWriter) -> None:
        self._pools = pools
        self._heads = heads
        self._writer = writer


class PostgresSchemas(_CatalogPart):
    """Implements ``SchemaStore``.

    Args:
        clock: Returns Unix seconds.
    """

    def __init__(self, pools: Pools, heads: HeadReader, writer: PostgresWriter, clock: Callable[[], float]) -> None:
        super().__init__(pools, heads, writer)
        self._versions = new_xids(clock)

    async def write(
        self,
        tenant: str,
        text: str,
        *,
        names: SchemaNames = NO_NAMES,
        replacing: str | None = None,
        guard: RowGuard | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> str:
        """See SchemaStore."""
        await self._heads.ensure_usable()
        version = self._versions.next()
        new = NewVersion(SchemaRecord(version, text, time_of_xid(version)), names, replacing, guard)
        await append_versions(self._writer, tenant, [new], author=author, is_restored=False)
        return version

    async def restore(
        self,
        tenant: str,
        records: Sequence[SchemaRecord],
        *,
        names: Mapping[str, SchemaNames] = NO_COMPILED_TEXTS,
        author: Author = UNKNOWN_AUTHOR,
    ) -> None:
        """See SchemaStore."""
        await self._heads.ensure_usable()
        versions = [NewVersion(record, names.get(record.text, NO_NAMES)) for record in records]
        await append_versions(self._writer, tenant, versions, author=author, is_restored=True)

    async def read(self, tenant: str, version: str) -> SchemaRecord | None:
        """See SchemaStore.

        While the writer is lost, this reads the replica, which may lack the newest versions.
        """
        on_replica = is_writer_lost() and self._pools.reader is not self._pools.writer
        rows = await (self._pools.reader if on_replica else self._pools.writer).fetch(_SCHEMA, tenant, version)
        # The version may exist on the writer, so this must not be reported as not found.
        if on_replica and not rows:
            raise Unavailable(f"schema version {version!r} is not on the replica, and the writer cannot be reached")
        return SchemaRecord(*rows[0]) if rows else None

    async def tenant_ids(self, after: str, limit: int) -> Sequence[str]:
        """See SchemaStore."""
        return [tenant for (tenant,) in await self._pools.writer.fetch(_WITH_SCHEMA, after, limit)]

    async def digests(self, versions: Sequence[tuple[str, str]]) -> Sequence[str | None]:
        """See SchemaStore."""
        tenants = [tenant for tenant, _ in versions]
        ids = [version for _, version in versions]
        return [digest for (digest,) in await self._pools.writer.fetch(_DIGESTS, tenants, ids)]

    async def read_page(self, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
        """See SchemaStore."""
        first = _first_of(page) if page.token else None
        rows = await self._pools.writer.fetch(_NEWEST_FIRST, tenant, first, page.size + 1)
        # A valid token finds at least its own version.
        if page.token and not rows:
            raise bad_token(page.token)
        return page_of(rows, page.size, make=lambda row: SchemaRecord(*row[1:]), start=itemgetter("version"))

    async def stored_times(self, tenant: str) -> Sequence[StoredVersion]:
        """See SchemaStore."""
        created = await self._pools.writer.fetch(_CREATION_TIMES, tenant)
        recorded = await self._pools.writer.fetch(SCHEMA_ENTRIES, tenant)
        return stored_versions(dict(map(tuple, created)), dict(map(tuple, recorded)))


class PostgresTenants(_CatalogPart):
    """Implements ``TenantStore``."""

    async def create(self, tenant_id: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> Tenant:
        """See TenantStore."""

        async def work(connection: asyncpg.Connection) -> Tenant:
            row = await connection.fetchrow(_INSERT_TENANT, tenant_id, name)
            if row is None:
                raise Conflict(f"tenant {tenant_id!r} exists already", ErrorCode.UNIQUE_CONSTRAINT)
            return Tenant(*row)

        await self._heads.ensure_usable()
        return await self._writer.run(work, author=author)

    async def restore(self, tenant: Tenant, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""

        async def work(connection: asyncpg.Connection) -> None:
            await connection.execute(_UPSERT_TENANT, tenant.id, tenant.name, tenant.created_at)

        await self._heads.ensure_usable()
        await self._writer.run(work, author=author)

    async def read(self, tenant_id: str) -> Tenant | None:
        """See TenantStore."""
        rows = await self._pools.writer.fetch(_TENANT, tenant_id)
        return Tenant(*rows[0]) if rows else None

    async def read_page(self, page: PageRequest) -> Page[Tenant]:
        """See TenantStore."""
        rows = await self._pools.writer.fetch(_TENANTS_FROM, _first_of(page), page.size + 1)
        return page_of(rows, page.size, make=lambda row: Tenant(*row), start=itemgetter("id"))

    async def read_ids(self, page: PageRequest) -> Page[str]:
        """See TenantStore."""
        rows = await self._pools.writer.fetch(_TENANT_IDS_FROM, _first_of(page), page.size + 1)
        return page_of(rows, page.size, make=itemgetter("id"), start=itemgetter("id"))

    async def delete(self, tenant_id: str, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""

        async def work(connection: asyncpg.Connection) -> None:
            await connection.execute(PLAN_FOR_FILTERS)
            statuses = {await connection.execute("DELETE FROM ringward.tenants WHERE id = $1", tenant_id)}
            for table in _TENANT_TABLES:
                statuses.add(await connection.execute(f"DELETE FROM ringward.{table} WHERE tenant = $1", tenant_id))  # noqa: S608 - names are constants
            if statuses == {"DELETE 0"}:
                raise NotFound(f"there is no tenant {tenant_id!r}", ErrorCode.NOT_FOUND)
            await connection.execute(FORGET_TIMED_WRITES, tenant_id)
            await connection.execute(f"DELETE FROM ringward.history WHERE tenant = $1 AND {IS_MARK}", tenant_id)  # noqa: S608 - a constant
            # The rows are gone at once, so this record makes every read reject the tenant's earlier snapshots.
            await connection.execute("INSERT INTO ringward.deletions_of_tenants (tenant) VALUES ($1)", tenant_id)

        await self._heads.ensure_usable()
        await self._writer.commit(tenant_id, locks_on_tenant(tenant_id), work, author=author)


class PostgresBundles(_CatalogPart):
    """Implements ``BundleStore``."""

    async def write(self, tenant: str, bundles: Sequence[Bundle], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See BundleStore; of several bundles with one name, the last is stored."""
        texts = {bundle.name: encode_bundle(bundle) for bundle in bundles}

        async def work(connection: asyncpg.Connection) -> None:
            await connection.execute(_UPSERT_BUNDLES, tenant, list(texts), list(texts.values()))

        await self._heads.ensure_usable()
        await self._writer.run(work, author=author)

    async def read(self, tenant: str, name: str) -> Bundle | None:
        """See BundleStore."""
        rows = await self._pools.writer.fetch(_BUNDLE, tenant, name)
        return decode_bundle(name, rows[0]["payload"]) if rows else None

    async def read_page(self, tenant: str, page: PageRequest) -> Page[Bundle]:
        """See BundleStore."""
        rows = await self._pools.writer.fetch(_BUNDLES_FROM, tenant, _first_of(page), page.size + 1)
        return page_of(rows, page.size, make=lambda row: decode_bundle(*row), start=itemgetter("name"))

    async def delete(self, tenant: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> bool:
        """See BundleStore."""

        async def work(connection: asyncpg.Connection) -> bool:
            return await connection.fetchval(_DELETE_BUNDLE, tenant, name) is not None

        await self._heads.ensure_usable()
        return await self._writer.run(work, author=author)


def _first_of(page: PageRequest) -> str:
    """Return the name or id that a page begins with."""
    first = lower_bound_of(page.token) if page.token else ""
    if "\0" in first:
        raise bad_token(page.token)
    return first
