"""Fills a PostgreSQL server with one large tenant by SQL, and keeps it for later runs.

The table ``drive`` holds one copy of the drive's tuples, numbered by ``place``. The tenant's rows are
generated from it, by combining each id with the number of a copy (see ``workloads/large.py``).
"""
# ruff: noqa: S608 - statements contain only constants and numbers

from __future__ import annotations

import csv
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import run_program
from ringward.bench.workloads.large import UUID_SQL, LargeData
from ringward.model.tuples import RelationTuple
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import PostgresServer, programs_folder
from ringward.tools.local.processes import resident_bytes
from ringward.tools.local.programs import NotStarted, give_to_plain_user

TENANT = "t1"
USER_RELATIONS = {"document": "viewer", "folder": "viewer", "group": "member"}
"""For each entity type that has rows, a relation that a user can have."""

_ROWS_PER_TRANSACTION = 100
_MAX_SCRIPT_S = 6 * 3_600.0
_COLUMNS = "entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_VALUES = f"""entity_type, {UUID_SQL.format("entity_id")}, relation,
    subject_type, {UUID_SQL.format("subject_id")}, subject_relation"""
# Settings for the fill. With wal_level minimal, neither index builds nor inserts after a TRUNCATE write WAL.
_FILL_SETTINGS = {"wal_level": "minimal", "max_wal_senders": "0", "maintenance_work_mem": "256MB", "jit": "off"}

# Creates a transaction for each batch of rows, drops the indexes, inserts all copies, and builds the indexes again. The
# table ``filled`` records the last transaction, for ``_RESTORE``.
_FILL = """
SET session_replication_role = replica; -- no triggers, so no history
SET max_parallel_maintenance_workers = 0;
CREATE TABLE drive AS SELECT id AS place, {columns} FROM ringward.tuples;
COPY drive FROM '../drive.csv' (FORMAT csv, NULL 'null');
INSERT INTO ringward.schemas (tenant, version, text, created_at)
VALUES ('{tenant}', 'd0000000000000000000', $${schema}$$, now());
DO $$ BEGIN FOR number IN 0..({rows} * {copies} - 1) / {batch} LOOP
    INSERT INTO ringward.transactions (tenant) VALUES ('{tenant}');
    COMMIT;
END LOOP; END $$;
SELECT min(id::text::bigint) AS first FROM ringward.transactions \\gset

ALTER TABLE ringward.tuples DROP CONSTRAINT tuples_pkey;
CREATE TEMPORARY TABLE dropped AS SELECT * FROM pg_indexes WHERE tablename = 'tuples';
SELECT 'DROP INDEX ringward.' || indexname FROM dropped \\gexec
BEGIN;
TRUNCATE ringward.tuples;
INSERT INTO ringward.tuples (id, tenant, {columns}, created) OVERRIDING SYSTEM VALUE
SELECT number + 1, '{tenant}', {values}, (:first + number / {batch})::text::xid8
FROM generate_series(0, {copies} - 1) AS copy,
    LATERAL (SELECT *, copy * {rows} + place AS number FROM drive OFFSET 0) AS _;
SELECT setval('ringward.tuples_id_seq', {rows} * {copies});
COMMIT;
VACUUM ANALYZE;
ALTER TABLE ringward.tuples ADD PRIMARY KEY (tenant, id);
SELECT indexdef FROM dropped \\gexec
CREATE TABLE filled AS SELECT id AS newest FROM ringward.transactions ORDER BY id DESC LIMIT 1;
CHECKPOINT;
"""

# Wraps one statement in a transaction of the large tenant, with triggers off.
_CHANGE = f"""
SET session_replication_role = replica;
BEGIN;
INSERT INTO ringward.transactions (tenant) VALUES ('{TENANT}');
{{}};
COMMIT;
"""

# Wraps an INSERT, and records its entity types, as a node does for a large write.
_WITH_TYPES = """
WITH added AS ({} RETURNING entity_type)
UPDATE ringward.transactions SET changed_types = (
    SELECT jsonb_object_agg(entity_type, count) FROM (SELECT entity_type, count(*) FROM added GROUP BY 1) AS counted
) WHERE id = (SELECT pg_current_xact_id())
"""

_ADD_TENANT = f"""
SET session_replication_role = replica;
BEGIN;
INSERT INTO ringward.transactions (tenant) VALUES ('{{tenant}}');
INSERT INTO ringward.schemas (tenant, version, text, created_at)
SELECT '{{tenant}}', version, text, created_at FROM ringward.schemas WHERE tenant = '{TENANT}';
INSERT INTO ringward.tuples (tenant, {_COLUMNS})
SELECT '{{tenant}}', {_COLUMNS} FROM ringward.tuples WHERE tenant = '{TENANT}' AND id <= {{rows}} ORDER BY id;
COMMIT;
VACUUM ANALYZE ringward.tuples;
CHECKPOINT;
"""

_REMOVE_ADDED_ROWS = f"""
SET session_replication_role = replica;
DELETE FROM ringward.tuples WHERE tenant = '{TENANT}' AND created > (TABLE filled);
VACUUM (INDEX_CLEANUP ON) ringward.tuples;
CHECKPOINT;
"""

# Undoes all changes since the fill: removes later rows and transactions, and revives deleted rows.
_RESTORE = f"""
SET enable_seqscan = off;
DELETE FROM ringward.tuples WHERE created > (TABLE filled);
UPDATE ringward.tuples SET expired = DEFAULT WHERE expired < '{2**63 - 1}';
DELETE FROM ringward.transactions WHERE id > (TABLE filled);
TRUNCATE ringward.history;
VACUUM (INDEX_CLEANUP ON) ringward.tuples, ringward.transactions;
CHECKPOINT;
"""


@dataclass(frozen=True, slots=True)
class LargeDatabase:
    """A running server that holds the large tenant.

    Its methods change the data by SQL, which to a node looks like the writes of another node. They raise NotStarted if
    the script fails.
    """

    server: PostgresServer
    data: LargeData

    async def delete(self, rows: int, *, offset: int) -> None:
        """Delete evenly spaced rows in one transaction.

        Args:
            offset: The position of the first row; less than the distance between two deleted rows.
        """
        ids = f"SELECT 1 + {offset} + {self.data.size // rows} * generate_series(0, {rows - 1})"
        where = f"tenant = '{TENANT}' AND id = ANY (ARRAY({ids}))"
        await _run(
            self.server, _CHANGE.format(f"UPDATE ringward.tuples SET expired = pg_current_xact_id() WHERE {where}")
        )

    async def insert(self, rows: int, *, offset: int) -> None:
        """Add new rows in one transaction.

        They come from copies -1, -2 … of the drive, which neither the fill nor an import uses.

        Args:
            offset: How many rows were added before.
        """
        copy, first = divmod(offset, self.data.drive.size)
        statement = f"""INSERT INTO ringward.tuples (tenant, {_COLUMNS}) SELECT '{TENANT}', {_VALUES}
            FROM drive, CAST({-1 - copy} AS int) AS copy WHERE place >= {first} AND place < {first + rows}"""
        await _run(self.server, _CHANGE.format(_WITH_TYPES.format(statement)))

    async def add_viewer(self, user: str, *, rows: int) -> None:
        """Let a new user view documents of all copies, in one transaction."""
        statement = f"""INSERT INTO ringward.tuples (tenant, {_COLUMNS})
            SELECT '{TENANT}', entity_type, {UUID_SQL.format("entity_id")}, 'viewer', 'user', '{user}', ''
            FROM drive, generate_series(0, {self.data.copies} - 1) AS copy
            WHERE entity_type = 'document' AND relation = 'owner' ORDER BY place LIMIT {rows}"""
        await _run(self.server, _CHANGE.format(statement))

    async def add_to_all_types(self, user: str, *, rows: int) -> None:
        """Give a new user the relation of ``USER_RELATIONS`` to the same share of each type, in one transaction."""
        relations = ", ".join(map(str, USER_RELATIONS.items()))
        statement = f"""INSERT INTO ringward.tuples (tenant, {_COLUMNS})
            SELECT '{TENANT}', entity_type, {UUID_SQL.format("entity_id")}, relation, 'user', '{user}', ''
            FROM (SELECT entity_type, entity_id, min(place) AS place FROM drive GROUP BY 1, 2) AS entities
                JOIN (VALUES {relations}) AS relations (entity_type, relation) USING (entity_type),
                generate_series(0, {self.data.copies} - 1) AS copy
            ORDER BY percent_rank() OVER (PARTITION BY entity_type ORDER BY place, copy) LIMIT {rows}"""
        await _run(self.server, _CHANGE.format(statement))

    async def add_rows(self, rows: Iterable[RelationTuple]) -> None:
        """Add some new rows in one transaction."""
        _write_csv(self.server.folder / "added.csv", rows)
        statement = f"""CREATE TEMPORARY TABLE added AS SELECT {_COLUMNS} FROM ringward.tuples LIMIT 0;
            COPY added FROM '../added.csv' (FORMAT csv, NULL 'null');
            INSERT INTO ringward.tuples (tenant, {_COLUMNS}) SELECT '{TENANT}', * FROM added"""
        await _run(self.server, _CHANGE.format(statement))

    async def add_tenant(self, tenant: str, *, rows: int) -> None:
        """Create a tenant with the schema and the first rows of the large one."""
        await _run(self.server, _ADD_TENANT.format(tenant=tenant, rows=rows))

    async def remove_added_rows(self) -> None:
        """Remove the rows that the large tenant has got since the fill. Nodes don't notice that, so restart them."""
        await _run(self.server, _REMOVE_ADDED_ROWS)


@asynccontextmanager
async def large_database(
    parent: Path, data: LargeData, *, baseline: Path | None = None
) -> AsyncIterator[LargeDatabase]:
    """Run the server in the subfolder of ``parent`` for this size and build.

    A new database is filled. In one that was kept, the changes of earlier runs are undone. Raises NotStarted,
    PostgresMissing and OSError.

    Args:
        baseline: The program of another build. It gets its own tables, since it may not start on those of this build.
    """
    build = RingwardSystem(baseline=baseline)
    name = f"{data.size}-baseline" if baseline else str(data.size)
    server = PostgresServer(parent.absolute() / name, free_port())  # noqa: ASYNC240 - no I/O
    # A killed server leaves its pid file behind, so check that the process still exists.
    if server.is_running and resident_bytes([server.pid]):
        raise NotStarted(f"the database in {server.folder} is in use by process {server.pid}; stop it first")
    if not server.folder.exists():
        await _fill(server, data, build=build)
    if not (server.folder / "filled").exists():
        raise NotStarted(f"{server.folder} holds no completely filled database; delete it, or use another folder")
    with server.running(shared_buffers="1GB", max_wal_size="2GB"):
        await build.migrate(server.uri(), server.folder)
        await _run(server, _RESTORE)
        yield LargeDatabase(server, data)
        await _run(server, "CHECKPOINT")  # saves the next start a long recovery


async def _fill(server: PostgresServer, data: LargeData, *, build: RingwardSystem) -> None:
    server.folder.mkdir(parents=True)
    give_to_plain_user(server.folder)
    try:
        server.initialize()
    except RuntimeError as error:
        raise NotStarted(f"no database could be created in {server.folder}: {error}") from error
    rows = [(place, *row) for place, row in enumerate(data.drive.tuples())]
    _write_csv(server.folder / "drive.csv", rows)
    sizes = {"rows": len(rows), "copies": data.copies, "batch": _ROWS_PER_TRANSACTION}
    with server.running(**_FILL_SETTINGS):
        await build.migrate(server.uri(), server.folder)
        await _run(
            server, _FILL.format(tenant=TENANT, schema=data.drive.schema, columns=_COLUMNS, values=_VALUES, **sizes)
        )
    (server.folder / "filled").touch()


def _write_csv(path: Path, rows: Iterable[Iterable[object]]) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows(rows)


async def _run(server: PostgresServer, script: str) -> None:
    file = server.folder / "script.sql"
    file.write_text(script, encoding="utf-8")
    command = (programs_folder() / "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", server.uri(), "-f", file)
    await run_program(command, log=file.with_suffix(".log"), within_s=_MAX_SCRIPT_S)
