"""Measures ``ringward sync``: ``python -m ringward.bench.sync_cost postgres://… HOST:PORT``.

It creates the schema ``sync_cost`` in a database without sync, starts workers, and writes to new tenants whose ids
begin with ``sync-cost``. It removes what it has created in that database.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import argparse
import asyncio
import random
import signal
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from statistics import median
from time import perf_counter
from typing import Any
from uuid import uuid4

import asyncpg

from ringward.sdk import AsyncClient

_SCHEMA = """
entity user {}
entity document {
  relation owner @user
  relation viewer @user
  relation banned @user
  attribute public boolean
  permission view = (owner or viewer or public) not banned
}
"""
_TABLES = """
CREATE SCHEMA sync_cost; SET search_path = sync_cost;
CREATE TABLE documents (id int PRIMARY KEY, org int NOT NULL, owner text NOT NULL, public boolean NOT NULL);
CREATE TABLE shares (document int REFERENCES documents, person text, role text NOT NULL, ends timestamptz,
  PRIMARY KEY (document, person));
CREATE INDEX ON documents (org);
INSERT INTO documents SELECT n, n % {tenants}, 'u' || n % 1000, false FROM generate_series(1, {rows}) AS n;
INSERT INTO shares SELECT n, 'v' || n % 1000, 'VIEWER' FROM generate_series(1, {rows}) AS n;
ANALYZE documents, shares;
"""
_FILE = """
entities: {document: sync_cost.documents.id}
tables:
  - table: sync_cost.documents
    rows: ["document:{id}#owner@user:{owner}", "document:{id}$public|{public}"]
    TENANT
  - table: sync_cost.shares
    ends: ends
    roles: {VIEWER: viewer, BANNED: banned}
    rows: ["document:{document}#{role}@user:{person}"]
"""
_BACKLOGS = {
    "a share for each document": "INSERT INTO shares SELECT id, 'w' || id % 997, 'VIEWER' FROM documents",
    "their revocation": "DELETE FROM shares WHERE person LIKE 'w%'",
    "a new owner for each document": "UPDATE documents SET owner = 'x' || id % 991",
    "all shares for one document": "INSERT INTO shares SELECT 1, 'y' || id, 'VIEWER' FROM documents",
}
# With --mixed, documents inherit the bans of folders, so that each link can both deny and allow.
_MIXED_SCHEMA = """
entity user {}
entity folder {
  relation parent @folder
  relation viewer @user
  relation banned @user
  permission view = (viewer or parent.view) not denied
  permission denied = banned or parent.denied
}
entity document {
  relation parent @folder
  relation owner @user
  relation viewer @user
  relation banned @user
  attribute public boolean
  permission view = (owner or viewer or public or parent.view) not (banned or parent.denied)
}
"""
_MIXED_TABLES = """
CREATE TABLE folders (id int PRIMARY KEY, parent int);
INSERT INTO folders SELECT n, NULLIF(n / 10, 0) FROM generate_series(1, 100) AS n;
ALTER TABLE documents ADD folder int DEFAULT 1;
"""
_MIXED_FILE = """
  - {table: sync_cost.documents, rows: "document:{id}#parent@folder:{folder}"}
  - {table: sync_cost.folders, rows: "folder:{id}#parent@folder:{parent}"}
"""
_MOVES = {
    "a move of each document": "UPDATE documents SET folder = id % 99 + 2",
    "the same, and of a folder": "UPDATE documents SET folder = 1; UPDATE folders SET parent = 2 WHERE id = 1",
}
_LEASES = "SELECT FROM ringward_sync.ringward_leases WHERE entity ~ '^document:(.*/)?1$'"
_PATIENCE_S = 600


class _SyncBench:
    def __init__(self, connection: Any, options: argparse.Namespace, file: Path) -> None:
        self._connection = connection
        self._options = options
        self._file = file
        self._prefix = f"sync-cost-{uuid4().hex[:8]}-"

    async def run(self) -> None:
        """Measure, and print each figure."""
        rows = self._options.rows
        tenant = f'tenant: "{self._prefix}{{org}}"' if self._options.tenants > 1 else ""
        self._file.write_text(_FILE.replace("TENANT", tenant) + _MIXED_FILE * self._options.mixed)
        for number in range(self._options.tenants):
            async with self._client(number) as client:
                await client.write_schema(_MIXED_SCHEMA if self._options.mixed else _SCHEMA)
        await self.finish("install", "--tables", str(self._file))
        began = perf_counter()
        await self.finish("run", "--once", *self._node)
        if self._options.mixed:
            await self._measure_moves()
            return
        print(f"initial load: {3 * rows / (perf_counter() - began):.0f} rows a second")
        async with self._worker() as worker:
            await self._until_compared()
            times_ms = sorted([1000 * await self._visible_s(number) for number in range(300)])
            print(f"commit to visible: median {median(times_ms):.1f} ms, p99 {times_ms[296]:.1f} ms")
            for name, statement in _BACKLOGS.items():
                receipt = await self._commit(statement)
                print(f"{name}: {rows / await self._wait_s(receipt):.0f} changes a second")
            async with self._worker() as other:
                await self._until_compared()
                other.send_signal(signal.SIGSTOP)  # so that the first worker takes the leases
                await asyncio.sleep(1)
                await self._commit("UPDATE documents SET public = true WHERE id <= 400")
                while not await self._connection.fetch(_LEASES):  # noqa: ASYNC110 - another process takes them
                    await asyncio.sleep(0.001)
                worker.kill()
                other.send_signal(signal.SIGCONT)
                receipt = await self._commit("DELETE FROM shares WHERE document = 1 AND person = 'v1'")
                print(f"a revocation after kill -9 of one of two workers: {await self._wait_s(receipt):.1f} s")

    async def _measure_moves(self) -> None:
        """Time backlogs of mixed rows, and the bans that are committed one after another meanwhile."""
        numbers = count()
        async with self._worker():
            await self._until_compared()
            for name, statement in _MOVES.items():
                receipt = await self._commit(statement)
                began = perf_counter()
                waits_s = [await self._visible_s(next(numbers))]
                while await self._connection.fetchval("SELECT ringward_sync.wait($1, 0.2)", receipt) == "pending":
                    waits_s.append(await self._visible_s(next(numbers)))
                print(f"{name}: {self._options.rows / (perf_counter() - began):.0f} changes a second")
                print(f"  a ban meanwhile: median {median(waits_s):.2f} s, slowest {max(waits_s):.1f} s")

    async def finish(self, *words: str) -> None:
        """Run a command of ``ringward sync`` to its end."""
        if await (await self._start(*words)).wait():
            raise RuntimeError(f"ringward sync {words[0]} failed")

    @property
    def _node(self) -> tuple[str, ...]:
        return "--address", self._options.address, "--tenant", f"{self._prefix}0"

    def _client(self, number: int) -> AsyncClient:
        return AsyncClient(self._options.address, tenant=f"{self._prefix}{number % self._options.tenants}")

    async def _start(self, command: str, *words: str) -> asyncio.subprocess.Process:
        line = ("-m", "ringward", "sync", command, self._options.database, *words)
        return await asyncio.create_subprocess_exec(sys.executable, *line, stdout=asyncio.subprocess.DEVNULL)

    @asynccontextmanager
    async def _worker(self) -> AsyncIterator[asyncio.subprocess.Process]:
        worker = await self._start("run", *self._node)
        try:
            yield worker
        finally:
            if worker.returncode is None:
                worker.terminate()
                worker.send_signal(signal.SIGCONT)  # a stopped one would never end
            await worker.wait()

    async def _until_compared(self) -> None:
        statement = "SELECT compared_at FROM ringward_sync.ringward_installation"
        before = await self._connection.fetchval(statement)
        while await self._connection.fetchval(statement) == before:  # noqa: ASYNC110 - another process sets it
            await asyncio.sleep(0.1)

    async def _visible_s(self, number: int) -> float:
        """Ban a viewer at a random time, and return how long it takes until that is visible."""
        await asyncio.sleep(random.uniform(0.01, 0.05))
        document = number + 2
        wait_s = await self._wait_s(
            await self._commit(f"UPDATE shares SET role = 'BANNED' WHERE document = {document}")
        )
        async with self._client(document) as client:
            if await client.check(f"user:v{document % 1000}", "view", f"document:{document}"):
                raise RuntimeError("a check was allowed after its ban was reported as visible")
        return wait_s

    async def _commit(self, statement: str) -> str:
        async with self._connection.transaction():
            await self._connection.execute(statement)
            return str(await self._connection.fetchval("SELECT ringward_sync.receipt()"))

    async def _wait_s(self, receipt: str) -> float:
        began = perf_counter()
        state = await self._connection.fetchval("SELECT ringward_sync.wait($1, $2)", receipt, _PATIENCE_S)
        if state != "visible":
            raise RuntimeError(f"a change is {state}")
        return perf_counter() - began


async def measure(options: argparse.Namespace, folder: Path) -> None:
    """Print the figures."""
    connection = await asyncpg.connect(options.database)
    try:
        if await connection.fetchval("SELECT to_regnamespace('ringward_sync')"):
            raise SystemExit("sync is installed in this database; use another one")
        await connection.execute(
            _TABLES.format(rows=options.rows, tenants=options.tenants) + _MIXED_TABLES * options.mixed
        )
        bench = _SyncBench(connection, options, folder / "sync.yaml")
        try:
            await bench.run()
        finally:
            await bench.finish("uninstall", "--drop-undelivered")
            await connection.execute("DROP SCHEMA sync_cost CASCADE")
    finally:
        await connection.close()


def main() -> None:
    """Run the measurement."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database")
    parser.add_argument("address")
    parser.add_argument("--rows", type=int, default=30_000, help="documents, at least 1 000; each has one share")
    shape = parser.add_mutually_exclusive_group()
    shape.add_argument("--tenants", type=int, default=1)
    shape.add_argument("--mixed", action="store_true", help="measure only moves between folders that can have bans")
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(measure(parser.parse_args(), Path(folder)))


if __name__ == "__main__":
    main()
