"""Reads and writes schema versions, tenants and bundles.

A schema version has an id that sorts by time, for clients, and a sequence number that decides which is the latest. The
id can't decide: within one second it sorts by machine, not by time.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from operator import itemgetter
from sqlite3 import Connection

from ringward.model.errors import Conflict, ErrorCode, NotFound
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.storage.base import Bundle, SchemaRecord, StoredVersion, Tenant
from ringward.storage.bundles import decode_bundle, encode_bundle
from ringward.storage.history.entries import SCHEMA_ENTRIES, stored_versions, time_of
from ringward.storage.history.retention import IS_MARK
from ringward.storage.history.scans import Sql
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.commits import LATEST_SCHEMA, SqliteCommitter
from ringward.storage.sqlite.layout import LIVE, for_sqlite, microseconds
from ringward.storage.sqlite.pages import rows_in_slices
from ringward.storage.sqlite.reader import CommitRange, Reader, Row
from ringward.storage.tokens import bad_token, lower_bound_of, page_of
from ringward.storage.xid import new_xids, time_of_xid

_CREATION_TIMES = "SELECT version, created_at_s FROM schemas WHERE tenant = ? ORDER BY sequence"
_ONE = "SELECT version, text, created_at_s FROM schemas WHERE tenant = ? AND version = ?"
_SEQUENCE = "SELECT sequence FROM schemas WHERE tenant = ? AND version = ?"
_WITH_SCHEMA = "SELECT DISTINCT tenant FROM schemas WHERE tenant > ? ORDER BY tenant LIMIT ?"
_NEWEST_FIRST = """
SELECT sequence, version, text, created_at_s FROM schemas
WHERE tenant = ? AND sequence < ? ORDER BY sequence DESC LIMIT ?
"""
_TENANTS = "SELECT id, name, created_at_us FROM tenants WHERE id {} ? ORDER BY id LIMIT ?"
_TENANT_IDS = """
SELECT id FROM tenants WHERE id {0} ?1
UNION SELECT tenant FROM schemas WHERE tenant {0} ?1
UNION SELECT tenant FROM bundles WHERE tenant {0} ?1
ORDER BY 1 LIMIT ?2
"""
_BUNDLES = "SELECT name, payload FROM bundles WHERE tenant = ? AND name {} ? ORDER BY name LIMIT ?"

_TENANT_TABLES = ("tuples", "attributes", "schedule", "schemas", "bundles")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MAX_VERSIONS_KEPT = 10_000  # one for each tenant


class SqliteSchemas:
    """Implements ``SchemaStore``."""

    def __init__(self, reader: Reader, commit_range: CommitRange, committer: SqliteCommitter) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._committer = committer
        self._versions = new_xids(committer.clock)
        ((sequence,),) = reader.rows("SELECT max(sequence) FROM schemas")
        commit_range.publish_schema(sequence or 0)
        self._latest_versions: dict[str, str] = {}  # by tenant; valid until anything is written
        self._state_of_versions = commit_range.state

    async def write(
        self, tenant: str, text: str, *, replacing: str | None = None, author: Author = UNKNOWN_AUTHOR
    ) -> str:
        """See SchemaStore."""
        version = self._versions.next()
        second = time_of_xid(version)
        # A version's id has only whole seconds. Add the clock's fraction, but stay within the id's second.
        fraction_us = microseconds(self._committer.clock()) - microseconds(second.timestamp())
        record = SchemaRecord(version, text, second.replace(microsecond=min(max(fraction_us, 0), 999_999)))

        def work(connection: Connection) -> int:
            latest = _version_in(connection.execute(LATEST_SCHEMA, (tenant,)).fetchall())
            if replacing is not None and replacing != latest:
                raise Conflict(f"schema version {replacing!r} is not the latest any more, {latest!r} is")
            return _insert_schema(connection, tenant, record)

        await self._committer.run(work, author, publish=self._commit_range.publish_schema)
        return version

    async def restore(self, tenant: str, records: Sequence[SchemaRecord], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See SchemaStore."""

        def work(connection: Connection) -> int:
            for record in records:
                if rows := connection.execute(_ONE, (tenant, record.version)).fetchall():
                    record.ensure_text(_record(rows[0]).text)
                else:
                    _insert_schema(connection, tenant, record)
            ((sequence,),) = connection.execute("SELECT max(seq) FROM sqlite_sequence WHERE name = 'schemas'")
            return sequence or 0

        await self._committer.run(work, author, publish=self._commit_range.publish_schema)

    async def read(self, tenant: str, version: str) -> SchemaRecord | None:
        """See SchemaStore."""
        rows = self._reader.rows(_ONE, (tenant, version))
        return _record(rows[0]) if rows else None

    async def tenant_ids(self, after: str, limit: int) -> Sequence[str]:
        """See SchemaStore."""
        return [tenant for (tenant,) in self._reader.rows(_WITH_SCHEMA, (after, limit))]

    async def digests(self, versions: Sequence[tuple[str, str]]) -> Sequence[str | None]:
        """See SchemaStore."""
        records = [await self.read(tenant, version) for tenant, version in versions]
        return [sha256(record.text.encode()).hexdigest() if record else None for record in records]

    async def read_page(self, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
        """See SchemaStore."""
        below = self._sequence_of(tenant, page.token) + 1 if page.token else LIVE

        def read_slice(last: Row | None, limit: int) -> list[Row]:
            return self._reader.rows(_NEWEST_FIRST, (tenant, last[0] if last else below, limit))

        rows = await rows_in_slices(read_slice, limit=page.size + 1)
        return page_of(rows, page.size, make=lambda row: _record(row[1:]), start=itemgetter(1))

    async def stored_times(self, tenant: str) -> Sequence[StoredVersion]:
        """See SchemaStore."""
        created = self._reader.rows(_CREATION_TIMES, (tenant,))
        recorded = self._reader.rows(*for_sqlite(Sql(SCHEMA_ENTRIES, (tenant,))))
        return stored_versions(
            {version: datetime.fromtimestamp(time_s, UTC) for version, time_s in created},
            {version: time_of(time_us) for version, time_us in recorded},
        )

    def latest_version(self, tenant: str) -> str:
        """Return the id of the latest version; empty if there is none.

        The result is cached under the state from before the lookup. A version that is stored meanwhile changes the
        state, which invalidates the cache.
        """
        state = self._commit_range.state
        if state != self._state_of_versions or len(self._latest_versions) > _MAX_VERSIONS_KEPT:
            self._state_of_versions = state
            self._latest_versions = {}
        version = self._latest_versions.get(tenant)
        if version is None:
            version = self._latest_versions[tenant] = _version_in(self._reader.rows(LATEST_SCHEMA, (tenant,)))
        return version

    def _sequence_of(self, tenant: str, token: str) -> int:
        rows = self._reader.rows(_SEQUENCE, (tenant, lower_bound_of(token)))
        if not rows:
            raise bad_token(token)
        return int(rows[0][0])


class SqliteTenants:
    """Implements ``TenantStore``."""

    def __init__(self, reader: Reader, commit_range: CommitRange, committer: SqliteCommitter) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._committer = committer

    async def create(self, tenant_id: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> Tenant:
        """See TenantStore."""
        row = (tenant_id, name, microseconds(self._committer.clock()))

        def work(connection: Connection) -> Tenant:
            if not connection.execute("INSERT INTO tenants VALUES (?, ?, ?) ON CONFLICT DO NOTHING", row).rowcount:
                raise Conflict(f"tenant {tenant_id!r} exists already", ErrorCode.UNIQUE_CONSTRAINT)
            return _tenant_of(row)

        return await self._committer.run(work, author)

    async def restore(self, tenant: Tenant, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""
        row = (tenant.id, tenant.name, (tenant.created_at - _EPOCH) // timedelta(microseconds=1))

        def work(connection: Connection) -> None:
            connection.execute("INSERT OR REPLACE INTO tenants VALUES (?, ?, ?)", row)

        await self._committer.run(work, author)

    async def read(self, tenant_id: str) -> Tenant | None:
        """See TenantStore."""
        rows = self._reader.rows(_TENANTS.format("="), (tenant_id, 1))
        return _tenant_of(rows[0]) if rows else None

    async def read_page(self, page: PageRequest) -> Page[Tenant]:
        """See TenantStore."""
        rows = await _rows_in_order(self._reader, _TENANTS, (), page)
        return page_of(rows, page.size, make=_tenant_of, start=itemgetter(0))

    async def read_ids(self, page: PageRequest) -> Page[str]:
        """See TenantStore."""
        rows = await _rows_in_order(self._reader, _TENANT_IDS, (), page)
        return page_of(rows, page.size, make=itemgetter(0), start=itemgetter(0))

    async def delete(self, tenant_id: str, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See TenantStore."""

        def work(connection: Connection, number: int) -> None:
            # Before any row goes, so that a read that misses rows also checks for the deletion.
            self._commit_range.announce_deletion(number)
            removed = connection.execute("DELETE FROM tenants WHERE id = ?", (tenant_id,)).rowcount
            for table in _TENANT_TABLES:
                removed += connection.execute(f"DELETE FROM {table} WHERE tenant = ?", (tenant_id,)).rowcount  # noqa: S608 - names are constants
            if not removed:
                raise NotFound(f"there is no tenant {tenant_id!r}", ErrorCode.NOT_FOUND)
            connection.execute("DELETE FROM timed_writes WHERE tenant = ?", (tenant_id,))
            connection.execute(f"DELETE FROM history WHERE tenant = ? AND {IS_MARK}", (tenant_id,))  # noqa: S608 - a constant
            connection.execute("INSERT INTO deletions_of_tenants VALUES (?, ?)", (number, tenant_id))

        await self._committer.commit(tenant_id, work, author)


class SqliteBundles:
    """Implements ``BundleStore``."""

    def __init__(self, reader: Reader, committer: SqliteCommitter) -> None:
        self._reader = reader
        self._committer = committer

    async def write(self, tenant: str, bundles: Sequence[Bundle], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """See BundleStore."""

        def work(connection: Connection) -> None:
            connection.executemany(
                "INSERT INTO bundles VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET payload = ?3",
                [(tenant, bundle.name, encode_bundle(bundle)) for bundle in bundles],
            )

        await self._committer.run(work, author)

    async def read(self, tenant: str, name: str) -> Bundle | None:
        """See BundleStore."""
        rows = self._reader.rows("SELECT payload FROM bundles WHERE tenant = ? AND name = ?", (tenant, name))
        return decode_bundle(name, rows[0][0]) if rows else None

    async def read_page(self, tenant: str, page: PageRequest) -> Page[Bundle]:
        """See BundleStore."""
        rows = await _rows_in_order(self._reader, _BUNDLES, (tenant,), page)
        return page_of(rows, page.size, make=lambda row: decode_bundle(*row), start=itemgetter(0))

    async def delete(self, tenant: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> bool:
        """See BundleStore."""

        def work(connection: Connection) -> bool:
            return connection.execute("DELETE FROM bundles WHERE tenant = ? AND name = ?", (tenant, name)).rowcount > 0

        return await self._committer.run(work, author)


def _insert_schema(connection: Connection, tenant: str, record: SchemaRecord) -> int:
    """Store a version, which becomes the latest; return its sequence number."""
    cursor = connection.execute(
        "INSERT INTO schemas (tenant, version, text, created_at_s) VALUES (?, ?, ?, ?)",
        (tenant, record.version, record.text, record.created_at.timestamp()),  # SQLite keeps the fraction
    )
    assert cursor.lastrowid is not None, "a row was inserted"
    return cursor.lastrowid


def _version_in(rows: list[Row]) -> str:
    return str(rows[0][0]) if rows else ""


def _record(row: Row) -> SchemaRecord:
    version, text, created_at_s = row
    return SchemaRecord(version, text, datetime.fromtimestamp(int(created_at_s), UTC))


async def _rows_in_order(reader: Reader, statement: str, arguments: Sequence[str], page: PageRequest) -> list[Row]:
    """Return the rows of a page and one more, in the order of their first column.

    Args:
        statement: SQL with a placeholder for the operator that compares that column.
    """
    first = lower_bound_of(page.token) if page.token else ""

    def read_slice(last: Row | None, limit: int) -> list[Row]:
        if last:
            return reader.rows(statement.format(">"), (*arguments, last[0], limit))
        return reader.rows(statement.format(">="), (*arguments, first, limit))

    return await rows_in_slices(read_slice, limit=page.size + 1)


def _tenant_of(row: Row) -> Tenant:
    tenant_id, name, created_at_us = row
    return Tenant(tenant_id, name, _EPOCH + timedelta(microseconds=created_at_us))
