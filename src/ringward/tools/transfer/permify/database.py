"""Reads a database of Permify: its state at one moment, and the changes since an earlier one.

Every row records the transaction that created it and the one that expired it. A *moment* is a PostgreSQL snapshot: the
set of transactions that had ended by then. So the writes of a transaction that is still open count as changes since
that moment, even if transactions with higher ids have committed. The snapshot is cut off after Permify's newest
transaction, since the server may reuse higher ids after a crash.
"""
# ruff: noqa: S608 - statements are put together of constants

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import asyncpg

from ringward.config.postgres_warnings import foreign_uri
from ringward.model.errors import ErrorCode, Unavailable
from ringward.storage.postgres.errors import DRIVER_ERRORS, LoginFailed, cause_of, is_row_security, translated
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.sessions import connect_to_foreign
from ringward.storage.postgres.settings import place_of
from ringward.storage.postgres.snapshots import parse_snapshot, text_of, trimmed
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.slow_queries import warn_if_slow

_ROWS_AT_ONCE = 5000
_BEGIN_TIMEOUT_S = 30.0

_LIVE = "expired_tx_id IN ('9223372036854775807', '0')"  # 0 in databases from before September 2025


@dataclass(frozen=True, slots=True)
class PermifyTable:
    """A table with the data of tenants.

    Attributes:
        key: The columns that identify an item.
        value: The other columns of an item.
    """

    name: str
    key: Sequence[str]
    value: Sequence[str] = ()


RELATIONSHIPS = PermifyTable(
    "relation_tuples",
    ("entity_type", "entity_id", "relation", "subject_type", "subject_id", "subject_relation"),
)
ATTRIBUTES = PermifyTable("attributes", ("entity_type", "entity_id", "attribute"), ("value",))


class PermifyUnavailable(Exception):
    """The database cannot be reached, or has broken the connection; a further attempt may succeed."""


class PermifyDatabase:
    """Reads one database over one connection.

    Attributes:
        place: The database's address, without user and password.

    Raises:
        UnusableFile: The address cannot be parsed. The message quotes none of it.
    """

    def __init__(self, address: str) -> None:
        try:
            self._uri = foreign_uri(address)
        except ValueError as error:
            raise UnusableFile(f"the address of the database cannot be read: {error}") from error
        self.place = place_of(self._uri)
        self._runner = asyncio.Runner()
        self._connection: PooledConnection | None = None
        self._has_logged_in = False

    def connect(self) -> None:
        """Connect unless already connected, raising as ``snapshot`` does."""
        if self._connection is None:
            self._connection = self.run(connect_to_foreign(self._uri, "import", UnusableFile))
            self._has_logged_in = True

    @contextmanager
    def snapshot(self) -> Iterator[PermifySnapshot]:
        """Yield the current state, which stays fixed while the context lasts.

        Each read from it may raise the same errors.

        Raises:
            PermifyUnavailable: The database is unreachable; a retry may succeed.
            UnusableFile: A retry would fail too.
        """
        self.connect()
        assert self._connection
        transaction = self._connection.transaction(isolation="repeatable_read", readonly=True)
        try:
            # A connection mostly goes silent between two rounds, and unlike a query, BEGIN is never slow.
            self.run(asyncio.wait_for(transaction.start(), _BEGIN_TIMEOUT_S))
            yield PermifySnapshot(self, self._connection)
            self.run(transaction.rollback())
        except BaseException:
            # A statement may still be running, so drop the connection instead of rolling back.
            self._connection.terminate()
            self._connection = None
            raise

    def close(self) -> None:
        """Close the connection."""
        if self._connection:
            self._connection.terminate()
        self._runner.close()

    def run[T](self, work: Awaitable[T]) -> T:
        """Run a coroutine of the driver and return its result, raising as ``snapshot`` does."""
        try:
            return self._runner.run(warn_if_slow(work, self.place))
        except (asyncpg.UndefinedTableError, asyncpg.UndefinedColumnError) as error:
            raise UnusableFile(f"{self.place} is no database of Permify 1.0 or newer: {cause_of(error)}") from error
        except asyncpg.InsufficientPrivilegeError as error:
            advice = "give the user BYPASSRLS" if is_row_security(error) else "grant SELECT on all tables of Permify"
            raise UnusableFile(f"{self.place}: {cause_of(error)}; {advice}") from error
        except LoginFailed as error:
            # A password that has worked is probably being rotated. One that never has is probably wrong.
            kind = PermifyUnavailable if error.can_rotate and self._has_logged_in else UnusableFile
            raise kind(f"the store {self.place} {error.predicate}") from error
        except DRIVER_ERRORS as error:
            ours = translated(error, place=self.place, code=ErrorCode.DATASTORE)
            if isinstance(ours, Unavailable):
                raise PermifyUnavailable(str(ours)) from error
            raise UnusableFile(str(ours)) from error


class PermifySnapshot:
    """The database's state at one moment.

    Every method may raise as ``PermifyDatabase.snapshot`` does.

    Attributes:
        moment: The snapshot, as text of the type pg_snapshot.
    """

    def __init__(self, database: PermifyDatabase, connection: PooledConnection) -> None:
        self._database = database
        self._connection = connection
        self._cursors = 0
        self._fetch("SET LOCAL cursor_tuple_fraction = 1")  # all rows are read, so the first need not come soon
        self._fetch("SET LOCAL row_security = off")  # a policy raises, instead of hiding a ban
        ((text, newest),) = self._fetch(
            # A replica does not list open transactions, so treat everything from the oldest open one on as unseen.
            "SELECT CASE WHEN pg_is_in_recovery() THEN format('%1$s:%1$s:', pg_snapshot_xmin(pg_current_snapshot()))"
            " ELSE pg_current_snapshot()::text END, (SELECT id::text FROM transactions ORDER BY transactions.id DESC"
            " LIMIT 1)"
        )
        view = parse_snapshot(text)
        self.moment = text_of(trimmed(view, min(int(newest or 0), view.xmax - 1)))

    def identity(self) -> str:
        """Return an id that distinguishes this database from others, even from a later one with its name.

        Replicas have the same id.
        """
        ((cluster, database),) = self._fetch(
            "SELECT system_identifier, (SELECT oid FROM pg_database WHERE datname = current_database())"
            " FROM pg_control_system()"
        )
        return f"{cluster}/{database}"

    def server_start(self) -> str:
        """Return when the server was started, which changes with a failover or a restore."""
        ((started,),) = self._fetch("SELECT extract(epoch FROM pg_postmaster_start_time())::text")
        return str(started)

    def tenants(self) -> Mapping[str, str]:
        """Return the name of each registered tenant, by its id."""
        return {id_: name or id_ for id_, name in self._fetch("SELECT id, name FROM tenants ORDER BY id")}

    def definitions(self) -> Mapping[str, str]:
        """Return, for each tenant with schemas or bundles, a fingerprint that changes when they do."""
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
        """Return the ids of a tenant's schema versions, oldest first."""
        found = self._fetch("SELECT DISTINCT version FROM schema_definitions WHERE tenant_id = $1", tenant)
        return sorted(version for (version,) in found)

    def schema_text(self, tenant: str, version: str) -> str:
        """Return the text of a schema version, which Permify stores statement by statement."""
        statements = self._fetch(
            "SELECT serialized_definition FROM schema_definitions WHERE tenant_id = $1 AND version = $2 ORDER BY name",
            tenant,
            version,
        )
        return "\n\n".join(text if isinstance(text, str) else bytes(text).decode() for (text,) in statements)

    def bundles(self, tenant: str) -> Mapping[str, str]:
        """Return the JSON of each bundle, by its name."""
        return dict(self._fetch("SELECT name, payload::text FROM bundles WHERE tenant_id = $1 ORDER BY name", tenant))

    def has_data(self, tenant: str) -> bool:
        """Return whether a tenant has any relationships or attributes."""
        ((found,),) = self._fetch(
            f"SELECT EXISTS (SELECT FROM relation_tuples WHERE tenant_id = $1 AND {_LIVE})"
            f" OR EXISTS (SELECT FROM attributes WHERE tenant_id = $1 AND {_LIVE})",
            tenant,
        )
        return bool(found)

    def relationship_shapes(self, tenant: str) -> Sequence[Any]:
        """Return each (entity type, relation, subject type, subject relation) of a tenant, followed by its count."""
        return self._fetch(
            "SELECT entity_type, relation, subject_type, subject_relation, count(*) FROM relation_tuples"
            f" WHERE tenant_id = $1 AND {_LIVE} GROUP BY 1, 2, 3, 4",
            tenant,
        )

    def attribute_shapes(self, tenant: str) -> Sequence[Any]:
        """Return (entity type, name, example value, count) for each attribute of a tenant and kind of value."""
        return self._fetch(
            "SELECT entity_type, attribute, min(value::text), count(*) FROM attributes"
            f" WHERE tenant_id = $1 AND {_LIVE} GROUP BY 1, 2, value ->> '@type'",
            tenant,
        )

    def count(self, tenants: Sequence[str]) -> int:
        """Return the total number of relationships and attributes of some tenants."""
        ((found,),) = self._fetch(
            f"SELECT (SELECT count(*) FROM relation_tuples WHERE tenant_id = ANY($1::text[]) AND {_LIVE})"
            f" + (SELECT count(*) FROM attributes WHERE tenant_id = ANY($1::text[]) AND {_LIVE})",
            tenants,
        )
        return int(found)

    def live(self, table: PermifyTable, tenant: str, after: int = 0) -> Iterator[Sequence[Any]]:
        """Yield a tenant's live rows with ids above ``after``, each as its id, key columns and value columns."""
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} WHERE tenant_id = $1 AND id > $2 AND {_LIVE} ORDER BY id",
            tenant,
            after,
        )

    def written(self, table: PermifyTable, tenant: str, since: str) -> Iterator[Sequence[Any]]:
        """Yield the live rows that were written after an earlier moment, in the form of ``live``."""
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} WHERE tenant_id = $1 AND {_is_later('created_tx_id')}"
            f" AND {_LIVE} ORDER BY id",
            tenant,
            since,
        )

    def deleted(self, table: PermifyTable, tenant: str, since: str) -> Iterator[Sequence[Any]]:
        """Yield the rows that expired after an earlier moment, unless a live row has the same key."""
        same = " AND ".join(f"live.{column} = gone.{column}" for column in ("tenant_id", *table.key))
        return self._stream(
            f"SELECT {_columns(table)} FROM {table.name} gone WHERE tenant_id = $1 AND NOT {_LIVE}"
            f" AND {_is_later('expired_tx_id')}"
            f" AND NOT EXISTS (SELECT FROM {table.name} live WHERE {same} AND live.{_LIVE})",
            tenant,
            since,
        )

    def changed_tenants(self, since: str) -> frozenset[str]:
        """Return the tenants whose relationships or attributes changed after an earlier moment."""
        found = self._fetch(f"SELECT DISTINCT tenant_id FROM transactions WHERE {_is_later('id', '$1')}", since)
        return frozenset(tenant for (tenant,) in found)

    def garbage_collected_tenants(self, since: str) -> frozenset[str]:
        """Return the tenants whose changes since an earlier moment Permify may have garbage-collected."""
        found = self._fetch(
            "SELECT tenant_id FROM transactions GROUP BY tenant_id"
            " HAVING min(id::text::numeric) >= pg_snapshot_xmax($1::text::pg_snapshot)::text::numeric",
            since,
        )
        return frozenset(tenant for (tenant,) in found)

    def _fetch(self, query: str, *arguments: Any) -> Sequence[Any]:
        return self._database.run(self._connection.fetch(query, *arguments))

    def _stream(self, query: str, *arguments: Any) -> Iterator[Sequence[Any]]:
        """Yield the rows of a query, fetching a few thousand at a time.

        It declares an SQL cursor, since the driver's would leave a prepared statement behind in a pooler's connection.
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
    """Return the SQL condition that a transaction had not ended at an earlier moment."""
    moment = f"{since}::text::pg_snapshot"
    # The first test is implied by the second, but lets PostgreSQL use an index.
    return f"{column} >= pg_snapshot_xmin({moment}) AND NOT pg_visible_in_snapshot({column}, {moment})"
