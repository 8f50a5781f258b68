"""Reads and writes schema versions, tenants and bundles.

A schema version has an id that sorts by time, for clients, and a sequence number that decides which is the latest. The
id can't decide: within one second it sorts by machine, not by time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from operator import itemgetter

from ringward.model.errors import Conflict, ErrorCode, NotFound
from ringward.storage.base import Bundle, RequiredSchema, SchemaRecord, Tenant
from ringward.storage.encoding import decode_bundle, encode_bundle
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.layout import LIVE
from ringward.storage.sqlite.pages import rows_in_turns
from ringward.storage.sqlite.reader import Reader, Row
from ringward.storage.tokens import bad_token, lower_bound_of, page_of

_LATEST = "SELECT version FROM schemas WHERE tenant = ? ORDER BY sequence DESC LIMIT 1"
_LATEST_AT = "SELECT version FROM schemas WHERE tenant = ? AND created_at_s <= ? ORDER BY sequence DESC LIMIT 1"
_ONE = "SELECT version, text, created_at_s FROM schemas WHERE tenant = ? AND version = ?"
_SEQUENCE = "SELECT sequence FROM schemas WHERE tenant = ? AND version = ?"
_NEWEST_FIRST = """
SELECT sequence, version, text, created_at_s FROM schemas
WHERE tenant = ? AND sequence < ? ORDER BY sequence DESC LIMIT ?
"""


def insert_schema(connection: sqlite3.Connection, *, tenant: str, record: SchemaRecord, replacing: str | None) -> int:
    """Store a version, which becomes the latest; return its sequence number.

    Raises Conflict if ``replacing`` is given and is not the latest.
    """
    latest = _version_in(connection.execute(_LATEST, (tenant,)).fetchall())
    if replacing is not None and replacing != latest:
        raise Conflict(f"schema version {replacing!r} is not the latest any more, {latest!r} is")
    cursor = connection.execute(
        "INSERT INTO schemas (tenant, version, text, created_at_s) VALUES (?, ?, ?, ?)",
        (tenant, record.version, record.text, record.created_at.timestamp()),  # SQLite keeps the fraction
    )
    assert cursor.lastrowid is not None, "a row was inserted"
    return cursor.lastrowid


def append_schemas(connection: sqlite3.Connection, *, tenant: str, records: Sequence[SchemaRecord]) -> int:
    """Store the versions that the tenant lacks; return the highest sequence number that was ever used.

    Raises Conflict (UNIQUE_CONSTRAINT) if an id exists with another text.
    """
    for record in records:
        if rows := connection.execute(_ONE, (tenant, record.version)).fetchall():
            record.ensure_text(_record(rows[0]).text)
        else:
            insert_schema(connection, tenant=tenant, record=record, replacing=None)
    ((sequence,),) = connection.execute("SELECT max(seq) FROM sqlite_sequence WHERE name = 'schemas'")
    return sequence or 0


def last_schema_sequence(reader: Reader) -> int:
    """Return the sequence number of the newest version of any tenant; 0 if there is none."""
    ((sequence,),) = reader.rows("SELECT max(sequence) FROM schemas")
    return sequence or 0


def ensure_schema(connection: sqlite3.Connection, tenant: str, schema: RequiredSchema) -> None:
    """Raise NotFound (SCHEMA_NOT_FOUND) if the tenant lacks the required schema."""
    if schema.must_be_latest:
        rows = connection.execute(_LATEST, (tenant,))
    else:
        rows = connection.execute(
            "SELECT version FROM schemas WHERE tenant = ? AND version = ?", (tenant, schema.version)
        )
    if rows.fetchall() != [(schema.version,)]:
        raise schema.not_found(tenant)


def latest_version(reader: Reader, tenant: str) -> str:
    """Return the id of the latest version; empty if there is none."""
    return _version_in(reader.rows(_LATEST, (tenant,)))


def version_at(reader: Reader, tenant: str, time: datetime) -> str:
    """Return the version that was the latest at a time; empty if there was none."""
    return _version_in(reader.rows(_LATEST_AT, (tenant, time.timestamp())))


def schema_of(reader: Reader, tenant: str, version: str) -> SchemaRecord | None:
    """Return one version, or None."""
    rows = reader.rows(_ONE, (tenant, version))
    return _record(rows[0]) if rows else None


async def schemas_page(reader: Reader, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
    """Return versions, newest first. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for an unknown token."""
    behind = _sequence_of(reader, tenant, page.token) + 1 if page.token else LIVE

    def turn(last: Row | None, limit: int) -> list[Row]:
        return reader.rows(_NEWEST_FIRST, (tenant, last[0] if last else behind, limit))

    rows = await rows_in_turns(turn, limit=page.size + 1)
    return page_of(rows, page.size, make=lambda row: _record(row[1:]), start=itemgetter(1))


def _sequence_of(reader: Reader, tenant: str, token: str) -> int:
    rows = reader.rows(_SEQUENCE, (tenant, lower_bound_of(token)))
    if not rows:
        raise bad_token(token)
    return int(rows[0][0])


def _version_in(rows: list[Row]) -> str:
    return str(rows[0][0]) if rows else ""


def _record(row: Row) -> SchemaRecord:
    version, text, created_at_s = row
    return SchemaRecord(version, text, datetime.fromtimestamp(int(created_at_s), UTC))


_TENANTS = "SELECT id, name, created_at_us FROM tenants WHERE id {} ? ORDER BY id LIMIT ?"
_TENANT_IDS = """
SELECT id FROM tenants WHERE id {0} ?1
UNION SELECT tenant FROM schemas WHERE tenant {0} ?1
UNION SELECT tenant FROM bundles WHERE tenant {0} ?1
ORDER BY 1 LIMIT ?2
"""

_TENANT_TABLES = ("tuples", "attributes", "schedule", "schemas", "bundles")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def insert_tenant(connection: sqlite3.Connection, *, tenant_id: str, name: str, now_us: int) -> Tenant:
    """Register a tenant. Raises Conflict (UNIQUE_CONSTRAINT) if the id is taken."""
    added = connection.execute(
        "INSERT INTO tenants VALUES (?, ?, ?) ON CONFLICT DO NOTHING", (tenant_id, name, now_us)
    ).rowcount
    if not added:
        raise Conflict(f"tenant {tenant_id!r} exists already", ErrorCode.UNIQUE_CONSTRAINT)
    return _tenant_of((tenant_id, name, now_us))


def upsert_tenant(connection: sqlite3.Connection, *, tenant: Tenant) -> None:
    """Register a tenant, or replace its name and time."""
    created_at_us = (tenant.created_at - _EPOCH) // timedelta(microseconds=1)
    connection.execute("INSERT OR REPLACE INTO tenants VALUES (?, ?, ?)", (tenant.id, tenant.name, created_at_us))


def find_tenant(reader: Reader, tenant_id: str) -> Tenant | None:
    """Return a registered tenant, or None."""
    rows = reader.rows(_TENANTS.format("="), (tenant_id, 1))
    return _tenant_of(rows[0]) if rows else None


async def tenant_ids_page(reader: Reader, page: PageRequest) -> Page[str]:
    """Return the ids of tenants that are registered or have a schema or a bundle, in order."""
    rows = await _rows_in_order(reader, _TENANT_IDS, (), page)
    return page_of(rows, page.size, make=itemgetter(0), start=itemgetter(0))


def remove_tenant(connection: sqlite3.Connection, tenant_id: str, *, number: int) -> None:
    """Remove a tenant with all its rows, history included, as commit ``number``.

    Raises NotFound (NOT_FOUND) if it is not registered and has no rows.
    """
    removed = connection.execute("DELETE FROM tenants WHERE id = ?", (tenant_id,)).rowcount
    for table in _TENANT_TABLES:
        removed += connection.execute(f"DELETE FROM {table} WHERE tenant = ?", (tenant_id,)).rowcount  # noqa: S608 - names are constants
    if not removed:
        raise NotFound(f"there is no tenant {tenant_id!r}", ErrorCode.NOT_FOUND)
    connection.execute("INSERT INTO deletions_of_tenants VALUES (?, ?)", (number, tenant_id))


async def tenants_page(reader: Reader, page: PageRequest) -> Page[Tenant]:
    """Return tenants in order of id. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token."""
    rows = await _rows_in_order(reader, _TENANTS, (), page)
    return page_of(rows, page.size, make=_tenant_of, start=itemgetter(0))


async def _rows_in_order(reader: Reader, statement: str, arguments: Sequence[str], page: PageRequest) -> list[Row]:
    """The rows of a page and the one behind it, by their first column, whose comparison the statement leaves open."""
    first = lower_bound_of(page.token) if page.token else ""

    def turn(last: Row | None, limit: int) -> list[Row]:
        if last:
            return reader.rows(statement.format(">"), (*arguments, last[0], limit))
        return reader.rows(statement.format(">="), (*arguments, first, limit))

    return await rows_in_turns(turn, limit=page.size + 1)


def _tenant_of(row: Row) -> Tenant:
    tenant_id, name, created_at_us = row
    return Tenant(tenant_id, name, _EPOCH + timedelta(microseconds=created_at_us))


def upsert_bundles(connection: sqlite3.Connection, *, tenant: str, bundles: Sequence[Bundle]) -> None:
    """Store bundles, replacing those of the same name."""
    connection.executemany(
        "INSERT INTO bundles VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET payload = ?3",
        [(tenant, bundle.name, encode_bundle(bundle)) for bundle in bundles],
    )


def remove_bundle(connection: sqlite3.Connection, *, tenant: str, name: str) -> bool:
    """Remove a bundle; return whether there was one."""
    return connection.execute("DELETE FROM bundles WHERE tenant = ? AND name = ?", (tenant, name)).rowcount > 0


def bundle_of(reader: Reader, tenant: str, name: str) -> Bundle | None:
    """Return a bundle, or None."""
    rows = reader.rows("SELECT payload FROM bundles WHERE tenant = ? AND name = ?", (tenant, name))
    return decode_bundle(name, rows[0][0]) if rows else None


_BUNDLES = "SELECT name, payload FROM bundles WHERE tenant = ? AND name {} ? ORDER BY name LIMIT ?"


async def bundles_page(reader: Reader, tenant: str, page: PageRequest) -> Page[Bundle]:
    """Return bundles in order of name. Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token."""
    rows = await _rows_in_order(reader, _BUNDLES, (tenant,), page)
    return page_of(rows, page.size, make=lambda row: decode_bundle(*row), start=itemgetter(0))
