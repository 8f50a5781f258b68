"""A database as Permify keeps it, written to as Permify does."""

from __future__ import annotations

import asyncio
import base64
import json
import random
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import asyncpg
from google.protobuf import json_format

from ringward.convert import value_to_any
from ringward.model.attributes import Attribute
from ringward.tools.client.data_text import Stored, parse_stored

LIVE = 9223372036854775807
LIVE_BEFORE_2025 = 0

_KEY_OF_TUPLE = "tenant_id, entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_KEY_OF_ATTRIBUTE = "tenant_id, entity_type, entity_id, attribute"

TABLES = f"""
CREATE TABLE relation_tuples (
    id serial PRIMARY KEY,
    entity_type varchar NOT NULL, entity_id varchar NOT NULL, relation varchar NOT NULL,
    subject_type varchar NOT NULL, subject_id varchar NOT NULL, subject_relation varchar NOT NULL,
    created_tx_id xid8 NOT NULL DEFAULT pg_current_xact_id(),
    expired_tx_id xid8 NOT NULL DEFAULT '{{live}}',
    tenant_id varchar NOT NULL DEFAULT 't1',
    UNIQUE ({_KEY_OF_TUPLE}, created_tx_id, expired_tx_id),
    CONSTRAINT uq_relation_tuple_not_expired UNIQUE ({_KEY_OF_TUPLE}, expired_tx_id)
);
CREATE INDEX ON relation_tuples (tenant_id, subject_type, subject_id, subject_relation, entity_type, relation);
CREATE INDEX ON relation_tuples (tenant_id, entity_type, entity_id, relation);
CREATE INDEX ON relation_tuples (tenant_id, created_tx_id, expired_tx_id);
CREATE TABLE attributes (
    id serial PRIMARY KEY,
    entity_type varchar NOT NULL, entity_id varchar NOT NULL, attribute varchar NOT NULL, value jsonb NOT NULL,
    created_tx_id xid8 NOT NULL DEFAULT pg_current_xact_id(),
    expired_tx_id xid8 NOT NULL DEFAULT '{{live}}',
    tenant_id varchar NOT NULL DEFAULT 't1',
    UNIQUE ({_KEY_OF_ATTRIBUTE}, created_tx_id, expired_tx_id),
    UNIQUE ({_KEY_OF_ATTRIBUTE}, expired_tx_id)
);
CREATE INDEX ON attributes (tenant_id, created_tx_id, expired_tx_id);
CREATE TABLE transactions (
    id xid8 PRIMARY KEY DEFAULT pg_current_xact_id(),
    snapshot pg_snapshot NOT NULL DEFAULT pg_current_snapshot(),
    timestamp timestamp NOT NULL DEFAULT (now() AT TIME ZONE 'UTC'),
    tenant_id varchar NOT NULL DEFAULT 't1'
);
CREATE INDEX ON transactions (tenant_id, id);
CREATE TABLE schema_definitions (
    name varchar NOT NULL, serialized_definition bytea NOT NULL, version char(20) NOT NULL,
    tenant_id varchar NOT NULL DEFAULT 't1',
    PRIMARY KEY (tenant_id, name, version)
);
CREATE INDEX ON schema_definitions (tenant_id, version);
CREATE TABLE tenants (
    id varchar PRIMARY KEY, name varchar NOT NULL, created_at timestamp NOT NULL DEFAULT (now() AT TIME ZONE 'UTC')
);
CREATE TABLE bundles (
    name varchar NOT NULL, payload jsonb NOT NULL, tenant_id varchar NOT NULL,
    created_at timestamp NOT NULL DEFAULT (now() AT TIME ZONE 'UTC'),
    PRIMARY KEY (name, tenant_id)
);
"""
DEFINITIONS = {
    "user": "entity user {\n}",
    "team": "entity team {\n\trelation member @user \n}",
    "document": (
        "entity document {\n\trelation owner @user @team @team#member \n\tattribute public boolean\n"
        "\tattribute size integer\n\tpermission view = (owner or public)\n}"
    ),
}


def permify_token(xid: int) -> str:
    """The snap token of a write, as observed with Permify 1.7.3: its own transaction is listed as in progress."""
    return base64.b64encode(f"{xid}:{xid}:{xid + 1}:{xid}".encode()).decode()


class PermifyStore:
    """One connection to such a database. live: what an expired_tx_id is that has not expired."""

    def __init__(self, uri: str, live: int = LIVE) -> None:
        self.live = live
        self._runner = asyncio.Runner()
        self._connection: Any = self._runner.run(_connected(uri))
        self._versions = 0

    def close(self) -> None:
        """End the connection."""
        self._connection.terminate()
        self._runner.close()

    def execute(self, statement: str, *arguments: Any) -> None:
        """Run a statement without results."""
        self._runner.run(self._connection.execute(statement, *arguments))

    def fetch(self, query: str, *arguments: Any) -> list[Any]:
        """The rows of a query."""
        return self._runner.run(self._connection.fetch(query, *arguments))

    def create_tables(self) -> None:
        """Create Permify's tables."""
        self.execute(TABLES.format(live=self.live))

    def create_tenant(self, tenant: str) -> None:
        """As Tenancy.Create."""
        self.execute("INSERT INTO tenants (id, name) VALUES ($1, $2)", tenant, f"{tenant} Inc.")

    def delete_tenant(self, tenant: str) -> None:
        """As Tenancy.Delete, which leaves no trace of the rows."""
        for table in ("bundles", "relation_tuples", "attributes", "schema_definitions", "transactions"):
            self.execute(f"DELETE FROM {table} WHERE tenant_id = $1", tenant)
        self.execute("DELETE FROM tenants WHERE id = $1", tenant)

    def collect_garbage(self) -> None:
        """Remove expired rows, and all transactions but the last."""
        for table in ("relation_tuples", "attributes"):
            self.execute(f"DELETE FROM {table} WHERE expired_tx_id <> $1", self.live)
        self.execute("DELETE FROM transactions WHERE id <> (SELECT id FROM transactions ORDER BY id DESC LIMIT 1)")

    def write_schema(self, tenant: str, **definitions: str) -> str:
        """Store a version of the schema, given each statement by its name, and return the version."""
        self._versions += 1
        version = f"d1{self._versions:018d}"
        for name, text in definitions.items():
            self.execute(
                "INSERT INTO schema_definitions (tenant_id, name, serialized_definition, version)"
                " VALUES ($1, $2, $3, $4)",
                *(tenant, name, text.encode(), version),
            )
        return version

    def write_bundle(self, tenant: str, name: str, payload: Mapping[str, object]) -> None:
        """As Bundle.Write."""
        self.execute(
            "INSERT INTO bundles (tenant_id, name, payload) VALUES ($1, $2, $3)"
            " ON CONFLICT (name, tenant_id) DO UPDATE SET payload = excluded.payload",
            *(tenant, name, json.dumps(payload)),
        )

    @contextmanager
    def transaction(self, tenant: str) -> Iterator[None]:
        """One transaction of Permify, which is committed with the end of the context, or rolled back by an error."""
        self.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
        try:
            self.execute("INSERT INTO transactions (tenant_id) VALUES ($1)", tenant)
            yield
            self.execute("COMMIT")
        except BaseException:
            self.execute("ROLLBACK")
            raise

    def write(self, tenant: str, *texts: str) -> None:
        """As Data.Write, for relationships and attributes as text."""
        with self.transaction(tenant):
            for item in map(parse_stored, texts):
                self.write_one(tenant, item)

    def delete(self, tenant: str, *texts: str) -> None:
        """As Data.Delete; the values of attributes do not matter."""
        with self.transaction(tenant):
            for item in map(parse_stored, texts):
                self.expire(tenant, item)

    def write_one(self, tenant: str, item: Stored) -> None:
        """Write an item within a transaction."""
        if isinstance(item, Attribute):
            self.expire(tenant, item)
            self.execute(
                f"INSERT INTO attributes ({_KEY_OF_ATTRIBUTE}, value) VALUES ($1, $2, $3, $4, $5)",
                *(tenant, *item.key, json_format.MessageToJson(value_to_any(item.value))),
            )
        else:
            self.execute(
                f"INSERT INTO relation_tuples ({_KEY_OF_TUPLE}) VALUES ($1, $2, $3, $4, $5, $6, $7)"
                " ON CONFLICT ON CONSTRAINT uq_relation_tuple_not_expired DO NOTHING",
                *(tenant, *item),
            )

    def expire(self, tenant: str, item: Stored) -> None:
        """Delete an item within a transaction."""
        is_attribute = isinstance(item, Attribute)
        table, key = ("attributes", _KEY_OF_ATTRIBUTE) if is_attribute else ("relation_tuples", _KEY_OF_TUPLE)
        values = item.key if isinstance(item, Attribute) else item
        where = " AND ".join(f"{column} = ${place}" for place, column in enumerate(key.split(", "), 1))
        self.execute(
            f"UPDATE {table} SET expired_tx_id = pg_current_xact_id() WHERE {where} AND expired_tx_id = '{self.live}'",
            *(tenant, *values),
        )

    def fill(self, tenant: str, count: int, *, seed: int = 1) -> None:
        """Add documents in folders, which users and teams see, and a tenth as many relationships that have expired."""
        chance = random.Random(seed)
        columns = [*_KEY_OF_TUPLE.split(", "), "expired_tx_id"]
        with self.transaction(tenant):
            for start in range(0, count, 50_000):
                rows = [
                    (tenant, *_relationship(number, chance), self.live)
                    for number in range(start, min(start + 50_000, count))
                ]
                expired = [(*row[:5], f"was-{row[5]}", row[6], 3) for row in rows if chance.random() < 0.1]
                self._runner.run(
                    self._connection.copy_records_to_table("relation_tuples", records=rows + expired, columns=columns)
                )
        self.execute("ANALYZE")


def _relationship(number: int, chance: random.Random) -> tuple[str, ...]:
    """The relationship of a number; two numbers never give the same."""
    document = f"d{number // 4}"
    match number % 4:
        case 0:
            return ("document", document, "parent", "folder", f"f{chance.randrange(1000)}", "")
        case 1:
            return ("document", document, "owner", "user", f"u{chance.randrange(50_000)}", "")
        case 2:
            return ("document", document, "viewer", "user", f"u{chance.randrange(50_000)}", "")
        case _:
            return ("document", document, "viewer", "team", f"t{chance.randrange(500)}", "member")


async def _connected(uri: str) -> Any:
    return await asyncpg.connect(uri)
