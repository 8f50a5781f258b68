"""Reads and writes schema versions, tenants and bundles.

A schema version has an id that sorts by time, for clients, and a sequence number that decides which is the latest. The
id can't decide: within one second it sorts by machine, not by time.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from operator import itemgetter
from sqlite3 import Connection

from ringward.model.errors import Conflict, ErrorCode, NotFound
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.renames.log import RenameLog, RenameStep
from ringward.model.renames.names import NO_NAMES, SchemaNames
from ringward.storage.base import (
    NO_COMPILED_TEXTS,
    Bundle,
    NewVersion,
    RowGuard,
    SchemaRecord,
    StoredVersion,
    Tenant,
    version_digest,
)
from ringward.storage.bundles import decode_bundle, encode_bundle
from ringward.storage.history.entries import SCHEMA_ENTRIES, stored_versions, time_of
from ringward.storage.history.retention import IS_MARK
from ringward.storage.history.scans import Sql
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.changes import read_groups
from ringward.storage.sqlite.commits import LATEST_SCHEMA, SqliteCommitter
from ringward.storage.sqlite.layout import LIVE, for_sqlite, microseconds
from ringward.storage.sqlite.pages import rows_in_slices
from ringward.storage.sqlite.reader import CommitRange, Reader, Row
from ringward.storage.sqlite.renames import ERA, current_log, mark_live_renames, read_log
from ringward.storage.tokens import bad_token, lower_bound_of, page_of
from ringward.storage.xid import new_xids, time_of_xid

_CREATION_TIMES = "SELECT version, created_at_s FROM schemas WHERE tenant = ? ORDER BY sequence"
_ONE = f"SELECT version, text, created_at_s, {ERA} FROM schemas AS own WHERE tenant = ? AND version = ?"  # noqa: S608
_NEWEST_SEQUENCE = "SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = 'schemas'"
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
        self._latest_versions: dict[str, tuple[str, RenameLog]] = {}  # by tenant; valid until anything is written
        self._state_of_versions = commit_range.state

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
        version = self._versions.next()
        second = time_of_xid(version)
        # A version's id has only whole seconds. Add the clock's fraction, but stay within the id's second.
        fraction_us = microseconds(self._committer.clock()) - microseconds(second.timestamp())
        record = SchemaRecord(version, text, second.replace(microsecond=min(max(fraction_us, 0), 999_999)))
        await self._append(tenant, [NewVersion(record, names, replacing, guard)], author)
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
        await self._append(tenant, [NewVersion(record, names.get(record.text, NO_NAMES)) for record in records], author)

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
        return [version_digest(record.text, record.era) if record else None for record in records]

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

    def latest(self, tenant: str) -> tuple[str, RenameLog]:
        """Return the id of the latest version, which is empty if there is none, and the renames up to it.

        The result is cached under the state from before the lookup. A version that is stored meanwhile changes the
        state, which invalidates the cache.
        """
        state = self._commit_range.state
        if state != self._state_of_versions or len(self._latest_versions) > _MAX_VERSIONS_KEPT:
            self._state_of_versions = state
            self._latest_versions = {}
        latest = self._latest_versions.get(tenant)
        if latest is None:
            version = _version_in(self._reader.rows(LATEST_SCHEMA, (tenant,)))
            latest = self._latest_versions[tenant] = version, read_log(self._reader, tenant)
        return latest

    async def _append(self, tenant: str, versions: Sequence[NewVersion], author: Author) -> None:
        """Store versions in order; only a step of a rename or a guarded version is a commit, which moves the head."""

        def publish(result: tuple[int, Sequence[NewVersion]]) -> None:
            self._commit_range.publish_schema(result[0])

        while versions:
            _, rest = await self._committer.run(partial(_insert_up_to_step, tenant, versions), author, publish=publish)
            if rest:
                plan_step = partial(_guarded_step_of, tenant, rest[0])
                await self._committer.commit_step(tenant, plan_step, partial(_insert, tenant, rest[0]), author)
            versions = rest[1:]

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
            mark_live_renames(connection)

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


def _insert_up_to_step(
    tenant: str, versions: Sequence[NewVersion], connection: Connection
) -> tuple[int, Sequence[NewVersion]]:
    """Store the versions before the first step or guard; return the newest sequence number, and the others."""
    for place, new in enumerate(versions):
        if _step_of(tenant, new, connection) or new.guard:
            return _newest_sequence(connection), versions[place:]
        _insert(tenant, new, connection, None)
    return _newest_sequence(connection), ()


def _guarded_step_of(tenant: str, new: NewVersion, connection: Connection) -> RenameStep | None:
    step = _step_of(tenant, new, connection)
    if new.guard:
        new.guard.judge([read_groups(connection, tenant, where) for where in new.guard.filters])
    return step


def _step_of(tenant: str, new: NewVersion, connection: Connection) -> RenameStep | None:
    """Return the step of a version that the tenant lacks; raise Conflict if the version can't be stored."""
    new.ensure_follows(_version_in(connection.execute(LATEST_SCHEMA, (tenant,)).fetchall()))
    if rows := connection.execute(_ONE, (tenant, new.record.version)).fetchall():
        new.record.ensure_text(_record(rows[0]).text)
        return None
    return current_log(connection, tenant).step_to(new.record.version, new.names)


def _insert(tenant: str, new: NewVersion, connection: Connection, step: RenameStep | None) -> int:
    """Store a version as the latest, unless the tenant has it; return the newest sequence number."""
    record = new.record
    if not connection.execute(_SEQUENCE, (tenant, record.version)).fetchall():
        connection.execute(
            "INSERT INTO schemas (tenant, version, text, created_at_s, rename_step) VALUES (?, ?, ?, ?, ?)",
            # SQLite keeps the fraction of the time.
            (tenant, record.version, record.text, record.created_at.timestamp(), step.encode() if step else None),
        )
    return _newest_sequence(connection)


def _newest_sequence(connection: Connection) -> int:
    ((sequence,),) = connection.execute(_NEWEST_SEQUENCE).fetchall()
    return int(sequence)


def _version_in(rows: list[Row]) -> str:
    return str(rows[0][0]) if rows else ""


def _record(row: Row) -> SchemaRecord:
    version, text, created_at_s, *era = row
    return SchemaRecord(version, text, datetime.fromtimestamp(int(created_at_s), UTC), *era)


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
