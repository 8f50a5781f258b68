"""Backs up and restores a database as an operator does. Its address stays the same."""

import asyncio
import shutil
import sqlite3
import subprocess
from contextlib import asynccontextmanager, closing
from itertools import count

import asyncpg

from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.programs import finished

FILE = "copied file"
DUMP_IN_PLACE, DUMP_ELSEWHERE = "dump into the same server", "dump into a new server"
DISK, POINT_IN_TIME, STANDBY = "disk snapshot", "point in time", "lagging standby"

_HOLD_REVOCATIONS = """
CREATE OR REPLACE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS $$ BEGIN
    PERFORM pg_advisory_xact_lock_shared(1, hashtext(NEW.subject_id)); RETURN NEW;
END $$;
DO $$ BEGIN
    CREATE CONSTRAINT TRIGGER lingering AFTER UPDATE ON ringward.tuples
        DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION linger();
EXCEPTION WHEN duplicate_object THEN END $$
"""


class SqliteDatabase:
    kinds = (FILE,)

    def __init__(self, folder):
        self._file, self._numbers = folder / "ringward.db", count()
        self.options = ("--database-engine=sqlite", f"--database-uri={self._file}")

    def back_up(self, _kind):
        copy = self._file.with_name(f"copy{next(self._numbers)}")
        with closing(sqlite3.connect(self._file)) as source, closing(sqlite3.connect(copy)) as target:
            source.backup(target)
        return copy

    def restore(self, _kind, copy):
        for suffix in (".db-wal", ".db-shm"):
            self._file.with_suffix(suffix).unlink(missing_ok=True)
        shutil.copyfile(copy, self._file)


class PostgresDatabase:
    """server: a new one, started with ``SETTINGS``."""

    SETTINGS = (("synchronous_commit", "on"), ("wal_keep_size", "1GB"), ("max_connections", "150"))
    kinds = (DUMP_IN_PLACE, DUMP_ELSEWHERE, DISK, POINT_IN_TIME, STANDBY)

    def __init__(self, server, home):
        self.server, self._home, self._data = server, home, server.folder / "data"
        self.options = ("--database-engine=postgres", f"--database-uri={server.uri()}")
        self._paths = (server.folder / f"backup{number}" for number in count())
        self._base = None  # for point-in-time recovery of the running server

    def back_up(self, kind):
        path = next(self._paths)
        if kind in (DUMP_IN_PLACE, DUMP_ELSEWHERE):
            self.server.run("pg_dump", "--format=custom", "--no-sync", "--file", path, self.server.uri())
        elif kind == POINT_IN_TIME:
            self._base = self._base or self.back_up(DISK)
            self.server.execute(f"SELECT pg_create_restore_point('{path.name}'); CHECKPOINT")
            return self._base, path.name
        else:
            self.server.run("pg_basebackup", "-D", path, "-d", self.server.uri(), "-c", "fast", "--no-sync")
        return path

    def restore(self, kind, backup):
        if kind != DUMP_IN_PLACE:
            self._replace_server(kind, backup)
        if kind == STANDBY:
            self.server.execute(f"SELECT pg_promote(true, {PATIENCE_S})")
        elif kind == POINT_IN_TIME:
            self.server.execute("DO $$ BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.02); END LOOP; END $$")
            self.server.configure(restore_command="", recovery_target_name="")
        elif kind != DISK:
            self._load(backup)
            repair = finished("repair", "datastore", *self.options, home=self._home)
            assert repair.returncode == 0, repair.stderr

    def restart(self, mode):
        self.server.stop(mode)
        self.server.start()

    @asynccontextmanager
    async def connection(self):
        connection = await asyncpg.connect(self.server.uri(), timeout=PATIENCE_S)
        try:
            yield connection
        finally:
            await connection.close()

    @asynccontextmanager
    async def holding(self, user, revocation):
        """Run the revocation of a user up to its commit, and let it finish when the context ends."""
        waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = 1 AND NOT granted"
        async with asyncio.TaskGroup() as group, self.connection() as connection:
            await connection.execute(_HOLD_REVOCATIONS)
            await connection.execute("SELECT pg_advisory_lock(1, hashtext($1))", user)
            group.create_task(revocation)
            await eventually(lambda: connection.fetchval(waiting))
            yield

    def _replace_server(self, kind, backup):
        self.server.stop("immediate")
        settings = (self._data / "postgresql.conf").read_bytes()
        if self._base:
            (self._data / "pg_wal").rename(f"{self._base}.wal")
            self._base = None
        shutil.rmtree(self._data)
        if kind == DUMP_ELSEWHERE:
            self.server.initialize()
            (self._data / "postgresql.conf").write_bytes(settings)
        else:
            subprocess.run(["cp", "-a", backup[0] if kind == POINT_IN_TIME else backup, self._data], check=True)
        if kind == STANDBY:  # it has received nothing since the backup
            (self._data / "standby.signal").touch()
        elif kind == POINT_IN_TIME:
            (self._data / "recovery.signal").touch()
            self.server.configure(
                restore_command=f"cp {backup[0]}.wal/%f %p",
                recovery_target_name=backup[1],
                recovery_target_timeline="current",
                recovery_target_action="promote",
            )
        self.server.start()

    def _load(self, dump):
        try:
            self.server.run("pg_restore", "--clean", "--if-exists", "-1", "-d", self.server.uri(), dump)
        except RuntimeError as error:
            if "deadlock detected" not in str(error):  # with a read of a running node
                raise
            self._load(dump)
