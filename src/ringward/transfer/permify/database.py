"""Reads a database of Permify: its state at one moment, and what was changed since another.

Every row tells the transaction that created it and the one that expired it. A moment is PostgreSQL's own snapshot: the
transactions that had ended by then. So what a transaction writes that is still open, and commits later than others with
higher ids, belongs to the changes since that moment. The snapshot is cut off behind Permify's newest transaction, since
a crash of the server can give higher ids out again.
"""
# ruff: noqa: S608 - statements are put together of constants

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, TypeVar

import asyncpg

from ringward.config.postgres_warnings import foreign_uri
from ringward.model.errors import ErrorCode, Unavailable
from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of, translated
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.sessions import connect_to_foreign
from ringward.storage.postgres.settings import place_of
from ringward.storage.postgres.snapshots import parse_snapshot, text_of, trimmed
from ringward.text.documents import UnusableFile

_ROWS_AT_ONCE = 5000

_LIVE = "expired_tx_id IN ('9223372036854775807', '0')"  # 0 in databases from before September 2025
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class PermifyTable:
    """A table with data of tenants. key: the columns that tell its items apart; value: those that do not."""

    name: str
    key: Sequence[str]
    value: Sequence[str] = ()


RELATIONSHIPS = PermifyTable(
    "relation_tuples",
    ("entity_type", "entity_id", "relation", "subject_type", "subject_id", "subject_relation"),
)
ATTRIBUTES = PermifyTable("attributes", ("entity_type", "entity_id", "attribute"), ("value",))


class PermifyAway(Exception):
    """The database cannot be reached, or has broken the connection; a further attempt may succeed."""


class PermifyDatabase:
    """Reads one database over one connection. place: where it is, without user and password.

    Raises UnusableFile for an address that cannot be read, quoting nothing of it.
    """

    def __init__(self, address: str) -> None:
        try:
            self._uri = foreign_uri(address)
        except ValueError as error:
            raise UnusableFile(f"the address of the database cannot be read: {error}") from error
        self.place = place_of(self._uri)
        self._runner = asyncio.Runner()
        self._connection: PooledConnection | None = None

    def connect(self) -> None:
        """Connect, unless that is done. Raises as ``snapshot``."""
        if self._connection is None:
            self._connection = self.run(connect_to_foreign(self._uri, "import", UnusableFile))

    @contextmanager
    def snapshot(self) -> Iterator[PermifySnapshot]:
        """The state of now, for as long as the context lasts.

        Raises PermifyAway, and UnusableFile for what another attempt does not change; also between two reads.
        """
        self.connect()
        assert self._connection
        transaction = self._connection.transaction(isolation="repeatable_read", readonly=True)
        try:
            self.run(_awaited(transaction.start()))
            yield PermifySnapshot(self, self._connection)
            self.run(_awaited(transaction.rollback()))
        except BaseException:  # a statement may still run
            self._connection.terminate()
            self._connection = None
            raise

    def close(self) -> None:
        """End the connection."""
        if self._connection:
            self._connection.terminate()
        self._runner.close()

    def run(self, work: Coroutine[Any, Any, _T]) -> _T:
        """Wait for the answer of the database. Raises as ``snapshot``."""
        try:
            return self._runner.run(work)
        except (asyncpg.UndefinedTableError, asyncpg.UndefinedColumnError) as error:
            raise UnusableFile(f"{self.place} is no database of Permify 1.0 or newer: {cause_of(error)}") from error
        except asyncpg.InsufficientPrivilegeError as error:
            raise UnusableFile(f"{self.place}: {cause_of(error)}; grant SELECT on all tables of Permify") from error
        except DRIVER_ERRORS as error:
            ours = translated(error, place=self.place, code=ErrorCode.DATASTORE)
            if isinstance(ours, Unavailable):
                raise PermifyAway(str(ours)) from error
            raise UnusableFile(str(ours)) from error


class PermifySnapshot:
    """The state at one moment. moment: which one, as text of the type pg_snapshot. Every method may raise as above."""

    def __init__(self, database: PermifyDatabase, connection: PooledConnection) -> None:
        self._database = database
        self._connection = connection
        self._cursors = 0
        self._fetch("SET LOCAL cursor_tuple_fraction = 1")  # all rows are read, so the first need not come soon
        ((text, newest),) = self._fetch(
            # a replica does not list the transactions that are open, so none behind the first of them counts as seen
            "SELECT CASE WHEN pg_is_in_recovery() THEN format('%1$s:%1$s:', pg_snapshot_xmin(pg_current_snapshot()))"
            " ELSE pg_current_snapshot()::text END, (SELECT id::text FROM transactions ORDER BY transactions.id DESC"
            " LIMIT 1)"
        )
        view = parse_snapshot(text)
        self.moment = text_of(trimmed(view, min(int(newest or 0), view.xmax - 1)))

    def identity(self) -> str:
        """What tells this database from others, and from one that takes its name later: replicas have the same."""
        ((cluster, database),) = self._fetch(
            "SELECT system_identifier, (SELECT oid FROM pg_database WHERE datname = current_database())"
            " FROM pg_control_system()"
        )
        return f"{cluster}/{database}"

    def tenants(self) -> Mapping[str, str]:
        """The name of each tenant that was created, by its id."""
        return {id_: name or id_ for id_, name in self._fetch("SELECT id, name FROM tenants ORDER BY id")}

    def definitions(self) -> Mapping[str, str]:
        """For each tenant with schemas or bundles, a text that changes with them."""
        schemas = self._fetch("SELECT tenant_id, max(version) FROM schema_definitions GROUP BY tenant_id")
        bundles = self._fetch(
            "SELECT tenant_id, md5(string_agg(name || payload::text, ',' ORDER BY name)) FROM bundles"
            " GROUP BY tenant_id"
        )
        found: dict[str, str] = {}
        for tenant, text in (*schemas, *bundles):
            found[tenant] = f"{found.get(tenant, '')} {text}"
        return found

    def schema_versions(self, tenant: str) -> Sequence[str]:
        """The versions of a tenant's schema, oldest first."""
        found = self._fetch("SELECT DISTINCT version FROM schema_definitions WHERE tenant_id = $1", tenant)
        return sorted(version for (version,) in found)

    def schema_text(self, tenant: str, version: str) -> str:
        """A version of the schema, which Permify keeps statement by statement."""
        statements = self._fetch(
            "SELECT serialized_definition FROM schema_definitions WHERE tenant_id = $1 AND version = $2 ORDER BY name",
            tenant,
            version,
        )
        return "\n\n".join(text if isinstance(text, str) else bytes(text).decode() for (text,) in statements)

    def bundles(self, tenant: str) -> Mapping[str, str]:
        """The JSON of each bundle, by its name."""
        return dict(self._fetch("SELECT name, payload::text FROM bundles WHERE tenant_id = $1 ORDER BY name", tenant))

    def has_data(self, tenant: str) -> bool:
        """Whether there are relationships or attributes of a tenant."""
        ((found,),) = self._fetch(
            f"SELECT EXISTS (SELECT FROM relation_tuples WHERE tenant_id = $1 AND {_LIVE})"
            f" OR EXISTS (SELECT FROM attributes WHERE tenant_id = $1 AND {_LIVE})",
            tenant,
        )
        return bool(found)

    def relationship_shapes(self, tenant: str) -> Sequence[Any]:
        """Entity type, relation, subject type, subject relation and count of a tenant's relationships."""
        return self._fetch(
            "SELECT entity_type, relation, subject_type, subject_relation, count(*) FROM relation_tuples"
            f" WHERE tenant_id = $1 AND {_LIVE} GROUP BY 1, 2, 3, 4",
            tenant,
        )

    def attribute_shapes(self, tenant: str) -> Sequence[Any]:
        """Entity type, name, one value and count of a tenant's attributes, for each kind of value."""
        return self._fetch(
            "SELECT entity_type, attribute, min(value::text), count(*) FROM attributes"
            f" WHERE tenant_id = $1 AND {_LIVE} GROUP BY 1, 2, value ->> '@type'",
            tenant,
        )

    def count(self, tenants: Sequence[str]) -> int:
        """How many relationships and attributes some tenants have."""
        ((found,),) = self._fetch(
            f"SELECT (SELECT count(*) FROM relation_tuples WHERE tenant_id = ANY($1::text[]) AND {_LIVE})"
            f" + (SELECT count(*) FROM attributes WHERE tenant_id = ANY($1::text[]) AND {_LIVE})",
            tenants,
        )
        return int(found)

    def live(self, table: PermifyTable, tenant: str, after: int = 0) -> Iterator[Sequence[Any]]:
        """The live rows of a tenant behind an id, each with its id first, then key and value."""
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} WHERE tenant_id = $1 AND id > $2 AND {_LIVE} ORDER BY id",
            tenant,
            after,
        )

    def written(self, table: PermifyTable, tenant: str, since: str) -> Iterator[Sequence[Any]]:
        """The live rows that were not there at an earlier moment, as ``live`` gives them."""
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} WHERE tenant_id = $1 AND {_is_later('created_tx_id')}"
            f" AND {_LIVE} ORDER BY id",
            tenant,
            since,
        )

    def deleted(self, table: PermifyTable, tenant: str, since: str) -> Iterator[Sequence[Any]]:
        """The rows that expired after an earlier moment, if nothing with the same key lives."""
        same = " AND ".join(f"live.{column} = gone.{column}" for column in ("tenant_id", *table.key))
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} gone WHERE tenant_id = $1 AND NOT {_LIVE}"
            f" AND {_is_later('expired_tx_id')}"
            f" AND NOT EXISTS (SELECT FROM {table.name} live WHERE {same} AND live.{_LIVE})",
            tenant,
            since,
        )

    def changed_tenants(self, since: str) -> frozenset[str]:
        """The tenants whose relationships or attributes were changed after an earlier moment."""
        found = self._fetch(f"SELECT DISTINCT tenant_id FROM transactions WHERE {_is_later('id', '$1')}", since)
        return frozenset(tenant for (tenant,) in found)

    def collected_tenants(self, since: str) -> frozenset[str]:
        """The tenants of which Permify may have collected traces of changes after an earlier moment."""
        found = self._fetch(
            "SELECT tenant_id FROM transactions GROUP BY tenant_id"
            " HAVING min(id::text::numeric) >= pg_snapshot_xmax($1::text::pg_snapshot)::text::numeric",
            since,
        )
        return frozenset(tenant for (tenant,) in found)

    def _fetch(self, query: str, *arguments: Any) -> Sequence[Any]:
        return self._database.run(self._connection.fetch(query, *arguments))

    def _stream(self, query: str, *arguments: Any) -> Iterator[Sequence[Any]]:
        """The rows of a query, some thousands at a time.

        The cursor is one of SQL: the driver's would leave a prepared statement behind in a pooler's connection.
        """
        self._cursors += 1
        name = f"rows_{self._cursors}"
        self._fetch(f"DECLARE {name} NO SCROLL CURSOR FOR {query}", *arguments)
        is_more = True
        while is_more:
            rows = self._fetch(f"FETCH {_ROWS_AT_ONCE} FROM {name}")
            yield from rows
            is_more = len(rows) == _ROWS_AT_ONCE


def _columns(table: PermifyTable) -> str:
    return ", ".join(["id", *table.key, *(f"{column}::text" for column in table.value)])


def _is_later(column: str, since: str = "$2") -> str:
    """The condition for a transaction that had not ended at an earlier moment. Its first part is there for indexes."""
    moment = f"{since}::text::pg_snapshot"
    return f"{column} >= pg_snapshot_xmin({moment}) AND NOT pg_visible_in_snapshot({column}, {moment})"


async def _awaited(work: Any) -> Any:
    return await work
