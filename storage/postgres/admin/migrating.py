"""Applies and reverts the migrations of a database's tables, with Alembic.

Steps run in a transaction that holds an advisory lock from beginning to end. So if several nodes start at once, one
migrates, and the others wait and find it done. A step that fails leaves everything as it was before its transaction.
And behind pgbouncer in transaction mode the lock stays with the connection that does the work.

New tables get all steps in one transaction. Otherwise the steps from 11 on have one each. Each waits for all readers of
a table, and some of those would be waiting for the locks of the other steps. Step 15 even takes several, and builds
indexes outside any. Meanwhile an idle transaction on a second connection holds another lock, the *turn*.

Alembic stores the current version; ``ringward.migrations`` also stores when each step was applied.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from datetime import datetime
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

import asyncpg
from alembic import command
from alembic.config import Config
from alembic.runtime.migration import MigrationContext, MigrationInfo
from sqlalchemy import Connection, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine
from sqlalchemy.pool import NullPool

from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, StorageFailed, Unavailable
from ringward.storage.postgres.admin import readiness
from ringward.storage.postgres.admin.indexes import ConcurrentIndex
from ringward.storage.postgres.admin.readiness import NEWER_TABLES, ensure_server_supported
from ringward.storage.postgres.errors import DRIVER_ERRORS, is_row_security, translated
from ringward.storage.postgres.pool.connection import READ_ONLY_IN_RECOVERY
from ringward.storage.postgres.pool.sessions import MAINTENANCE
from ringward.storage.postgres.rename_log import RENAMING_TENANTS

Connect = Callable[[], Awaitable[asyncpg.Connection]]
"""Opens a connection to the writer; raises our errors."""


LATEST = 0

_SCHEDULE_STEP = 5
_SEPARATE_STEPS = (11, 12, 13, 14, 15, 16)

_writes = import_module("ringward.storage.postgres.migrations.versions.0015_writes")

_LOCK = 0x72696E6777617264  # "ringward" in bytes; the key space of advisory locks is shared by the whole database
_TURN = _LOCK + 1
_TURN_PAUSE_S = 0.25

_BLOCKED = "another node is migrating the database, or something else holds its tables, for too long"

# If an earlier release reverts step 2, the columns of step 12 take the place of those that are read by position.
_DROP_MISPLACED_COLUMNS = """
DO $$ BEGIN
    IF 'lease_ms' = (
        SELECT attname FROM pg_attribute
        WHERE attrelid = to_regclass('ringward.horizon') AND attnum > 2 AND NOT attisdropped ORDER BY attnum LIMIT 1
    ) THEN
        ALTER TABLE ringward.horizon DROP lease_ms, DROP wait_ms, DROP lease_changes;
    END IF;
END $$
"""


class MigrationStep(NamedTuple):
    """One migration step.

    Attributes:
        applied_at: None if the step is not applied.
    """

    number: int
    file: str
    applied_at: datetime | None


class Migrations:
    """The migrations of one database.

    Alembic keeps its state in module globals, so a process can migrate only one database at a time.

    Args:
        patience_s: How long to wait for another node that is migrating, and for others' locks on the tables. A longer
            time survives slow steps on large tables; a shorter one reports sooner that the migration is blocked.
    """

    def __init__(self, connect: Connect, *, patience_s: float = 60.0, folder: Path = readiness.STEPS_FOLDER) -> None:
        self._connect = connect
        self._patience_s = patience_s
        self._folder = folder
        self._files = readiness.step_files(folder)

    async def up(self, target: int = LATEST) -> Sequence[MigrationStep]:
        """Apply the steps up to a number, 0 meaning all; return those applied now, in order.

        Raises InvalidRequest for an unknown number, StorageFailed if the database is newer than this version or a step
        fails, Unavailable if the database cannot be reached or another node takes too long.
        """
        goal = target or max(self._files)
        self._ensure_known(goal)
        applied: list[MigrationStep] = []
        with _report_committed(applied, "applied"):
            while (before := await self._read(self._current)) < goal:
                if before + 1 == readiness.WRITES_STEP:
                    applied += await self._add_write_function()
                    continue
                # New tables have no users yet, and are created in one transaction.
                ends = [step - 1 for step in _SEPARATE_STEPS if 0 < before < step - 1]
                applied += await self._run(partial(self._upgrade, before=before, goal=min([goal, *ends])))
        return applied

    async def down(self, target: int = 0) -> Sequence[MigrationStep]:
        """Revert the steps above a number, 0 meaning the newest one; return those reverted, newest first.

        What the steps had created is deleted with its data. Raises as ``up`` does.
        """
        downgrade = partial(self._downgrade, target=target)
        removed: list[MigrationStep] = []
        with _report_committed(removed, "reverted"):
            async with self._turn():
                current = await self._read(self._current)
                if (target or current - 1) < readiness.WRITES_STEP <= current:
                    await self._run_each([_writes.CLOSE_FENCE])
                while steps := await self._run(downgrade):
                    removed += steps
                    if steps[-1].number == readiness.WRITES_STEP:
                        await self._run_each(_writes.CLEAN_UP)
                    if not target or steps[-1].number not in _SEPARATE_STEPS:
                        break
        return removed

    async def reset(self) -> Sequence[MigrationStep]:
        """Revert all steps, which deletes all data; return those reverted, newest first.

        Raises as ``up`` does.
        """
        return await self._run(self._downgrade_all)

    async def status(self) -> Sequence[MigrationStep]:
        """Return every step that this version knows, in order.

        It changes nothing, and does not wait for a running migration. Raises as ``up`` does.
        """
        return await self._read(self._steps)

    async def wait(self, max_s: float, *, pause_s: float = 1.0) -> None:
        """Wait until all steps are applied, by any node; this changes nothing itself.

        After ``max_s``, raises Unavailable if the database cannot be reached, and StorageFailed if steps are missing.
        Raises StorageFailed at once if the database is newer than this version.
        """
        end_s = asyncio.get_running_loop().time() + max_s
        while True:
            last_error: AuthzError
            try:
                missing = [step for step in await self.status() if step.applied_at is None]
                if not missing:
                    return
                last_error = StorageFailed(
                    f"migrations are not applied yet, {missing[0].file} the first of {len(missing)}"
                )
            except Unavailable as error:
                last_error = error
            if asyncio.get_running_loop().time() + pause_s > end_s:
                raise last_error
            await asyncio.sleep(pause_s)

    async def _add_write_function(self) -> Sequence[MigrationStep]:
        """Apply step 15 in the parts that its module describes, unless another node is faster."""
        step = readiness.WRITES_STEP
        async with self._turn():
            if await self._read(self._current) != step - 1:
                return ()
            await self._run_each(_writes.COLUMNS)
            for index in _writes.INDEXES:
                await self._build(index)
            await self._run_each([_writes.CLOSE_FENCE, *_writes.FENCES])
            return await self._run(partial(self._upgrade, before=step - 1, goal=step))

    async def _build(self, index: ConcurrentIndex) -> None:
        async with self._transaction() as reading:
            partitions = (await reading.execute(text(index.unindexed_partitions))).all()
        connection = await self._connect()
        try:
            for statement in index.concurrent_builds(partitions):
                await connection.execute(statement)
        except DRIVER_ERRORS as error:
            raise _translated(error) from error
        finally:
            connection.terminate()

    async def _run_each(self, statements: Sequence[str]) -> None:
        """Run each statement in a transaction of its own."""
        for statement in statements:
            async with self._locked_transaction() as connection:
                await connection.execute(text(statement))

    async def _run(self, work: Callable[[Connection], Sequence[MigrationStep]]) -> Sequence[MigrationStep]:
        async with self._locked_transaction() as connection:
            return await connection.run_sync(work)

    async def _read[T](self, work: Callable[[Connection], T]) -> T:
        async with self._transaction() as connection:
            return await connection.run_sync(work)

    @asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        """Hold the turn while the context lasts.

        A concurrent build of an index waits for every statement that began before it, also one that waits for a lock.
        So the lock is only tried.
        """
        end_s = asyncio.get_running_loop().time() + self._patience_s
        while True:
            async with self._transaction() as connection:
                if await connection.scalar(text(f"SELECT pg_try_advisory_xact_lock({_TURN})")):
                    # This also releases the snapshot of the previous statement, for which the build would wait.
                    await connection.execute(text("SET LOCAL idle_in_transaction_session_timeout = 0"))
                    yield
                    return
            if asyncio.get_running_loop().time() >= end_s:
                raise Unavailable(_BLOCKED)
            await asyncio.sleep(_TURN_PAUSE_S)

    @asynccontextmanager
    async def _locked_transaction(self) -> AsyncIterator[AsyncConnection]:
        async with self._transaction() as connection:
            await connection.execute(text(f"SELECT pg_advisory_xact_lock({_LOCK})"))
            yield connection

    @asynccontextmanager
    async def _transaction(self) -> AsyncIterator[AsyncConnection]:
        """Yield a connection in a transaction.

        It is READ COMMITTED, so that reads after waiting for the lock see what the previous holder committed.
        """
        engine = create_async_engine(
            "postgresql+asyncpg://",
            poolclass=NullPool,
            isolation_level="READ COMMITTED",
            connect_args={
                "async_creator_fn": self._connect,
                "prepared_statement_cache_size": 0,
                # pgbouncer shares connections with others' prepared statements: ours must not have their names
                "prepared_statement_name_func": lambda: f"ringward_{uuid.uuid4().hex}",
            },
        )
        try:
            async with engine.begin() as connection:
                for setting in MAINTENANCE.local_settings(lock_timeout=int(self._patience_s * 1000)):
                    await connection.execute(text(setting))
                await connection.execute(text(READ_ONLY_IN_RECOVERY))
                ensure_server_supported(int((await connection.execute(text("SHOW server_version_num"))).scalar_one()))
                yield connection
        except DBAPIError as error:
            # SQLAlchemy's error wraps that of its adapter, which wraps the driver's.
            raise _translated((error.orig and error.orig.__cause__) or error) from error
        finally:
            await engine.dispose()

    # --- on SQLAlchemy's synchronous connection, which Alembic needs ---

    def _upgrade(self, connection: Connection, before: int, goal: int) -> Sequence[MigrationStep]:
        if self._current(connection) != before:  # another node was faster
            return ()
        _ensure_ledger(connection)
        connection.execute(text(_DROP_MISPLACED_COLUMNS))
        _set_version(connection, before)
        command.upgrade(self._config(connection), readiness.revision_of(goal))
        return [step for step in self._steps(connection) if before < step.number <= goal]

    def _downgrade(self, connection: Connection, target: int) -> Sequence[MigrationStep]:
        before = self._current(connection)
        if target == 0:
            return self._downgrade_to(connection, before, max(before - 1, 0))
        self._ensure_known(target)
        if target > before:
            raise InvalidRequest(f"the database is at {before}, so it cannot go down to {target}")
        goal = max((step - 1 for step in _SEPARATE_STEPS if target < step <= before), default=target)
        removed = self._downgrade_to(connection, before, goal)
        # Refuse now what a later transaction would refuse, so that nothing is changed.
        _ensure_revertible(connection, before=goal, goal=target)
        return removed

    def _downgrade_all(self, connection: Connection) -> Sequence[MigrationStep]:
        return self._downgrade_to(connection, self._current(connection), 0)

    def _downgrade_to(self, connection: Connection, before: int, goal: int) -> Sequence[MigrationStep]:
        removed = [step for step in reversed(self._steps(connection)) if goal < step.number <= before]
        _ensure_revertible(connection, before=before, goal=goal)
        if removed:
            _set_version(connection, before)
            command.downgrade(self._config(connection), readiness.revision_of(goal) if goal else "base")
        return removed

    def _steps(self, connection: Connection) -> Sequence[MigrationStep]:
        current = self._current(connection)
        times: dict[int, datetime] = {}
        if current:
            rows = connection.execute(text("TABLE ringward.migrations"))
            # An earlier release that reverts steps leaves the rows of the later ones, which it doesn't know.
            times = {row.number: row.applied_at for row in rows if row.number <= current}
        return [MigrationStep(number, file, times.get(number)) for number, file in self._files.items()]

    def _current(self, connection: Connection) -> int:
        """Return the number of the newest applied step, 0 for none.

        Raises StorageFailed if this version does not know that step.
        """
        context = MigrationContext.configure(connection, opts={"version_table_schema": "ringward"})
        current = int(context.get_current_revision() or 0)
        if current and current not in self._files:
            raise StorageFailed(NEWER_TABLES.format(found=current, known=max(self._files)))
        if not current:
            return 0
        return readiness.newest_step(current, connection.execute(text(readiness.APPLIED_STEPS)))

    def _ensure_known(self, number: int) -> None:
        if number not in self._files:
            raise InvalidRequest(f"there is no migration {number}; they go from 1 to {max(self._files)}")

    def _config(self, connection: Connection) -> Config:
        config = Config(attributes={"connection": connection, "note": _record_step})
        config.set_main_option("script_location", _escaped(readiness.STEPS_FOLDER.parent))
        config.set_main_option("version_locations", _escaped(self._folder))
        config.set_main_option("path_separator", "newline")
        return config


@contextmanager
def _report_committed(committed: Sequence[MigrationStep], verb: str) -> Iterator[None]:
    """If the block fails, add to its error the steps that are in ``committed`` by then: they are not rolled back."""
    try:
        yield
    except AuthzError as error:
        if committed:
            numbers = ", ".join(str(step.number) for step in committed)
            error.args = (f"{error}; migrations {verb} before this error: {numbers}",)
        raise


def _set_version(connection: Connection, step: int) -> None:
    """Raise Alembic's version to the newest applied step, which an earlier release may have left out."""
    if step in readiness.COMPATIBLE_STEPS:
        update = text("UPDATE ringward.alembic_version SET version_num = :version")
        connection.execute(update, {"version": readiness.revision_of(step)})


def _ensure_revertible(connection: Connection, *, before: int, goal: int) -> None:
    """Raise StorageFailed if one of the steps above ``goal``, up to ``before``, is still in use."""
    # Reverting all steps deletes the relationships too, so none can lose its times.
    if 0 < goal < _SCHEDULE_STEP <= before:
        _ensure_no_times(connection)
    if 0 < goal < readiness.LEASE_STEP <= before:
        _ensure_no_lease(connection)
    if 0 < goal < readiness.RENAME_STEP <= before:
        _ensure_no_live_rename(connection)


def _ensure_no_live_rename(connection: Connection) -> None:
    """Raise StorageFailed while a rename is live, since writes would change only one of its names."""
    connection.execute(text("LOCK TABLE ringward.schemas IN SHARE MODE"))
    if tenants := connection.execute(text(RENAMING_TENANTS)).scalars().all():
        raise StorageFailed(
            f"a rename is not finished in the tenants {', '.join(map(repr, tenants))}; write a schema without the"
            " `renamed from` clause to each"
        )


def _ensure_no_times(connection: Connection) -> None:
    """Raise StorageFailed while relationships have times, which they would lose with the schedule."""
    connection.execute(text("LOCK TABLE ringward.schedule IN EXCLUSIVE MODE"))
    statement = "SELECT tenant, count(*) FROM ringward.schedule WHERE due_at IS NOT NULL GROUP BY 1 ORDER BY 1 LIMIT 5"
    if found := [f"{count} in tenant {tenant!r}" for tenant, count in connection.execute(text(statement))]:
        raise StorageFailed(
            f"relationships with times would become permanent or never start: {', '.join(found)}; list them with"
            " `ringward data read`, and delete them or write them again without times"
        )


def _ensure_no_lease(connection: Connection) -> None:
    """Raise StorageFailed while writes have to wait, since nodes may still answer from leased heads."""
    if connection.execute(text("SELECT wait_ms FROM ringward.horizon FOR SHARE")).scalar():
        raise StorageFailed("the database has a read lease; run `ringward lease set 0` first")


def _ensure_ledger(connection: Connection) -> None:
    """Create the schema unless it exists, since the role may not be allowed to create it, and the table of steps."""
    if connection.execute(text("SELECT to_regnamespace('ringward') IS NULL")).scalar_one():
        connection.execute(text("CREATE SCHEMA ringward"))
    connection.execute(
        text(
            "CREATE TABLE IF NOT EXISTS ringward.migrations"
            " (number integer PRIMARY KEY, applied_at timestamptz NOT NULL DEFAULT clock_timestamp())"
        )
    )


def _record_step(*, ctx: MigrationContext, step: MigrationInfo, **_: Any) -> None:
    """Record in ``ringward.migrations`` that a step was applied or reverted; Alembic calls this."""
    statement = (
        "INSERT INTO ringward.migrations (number) VALUES (:number)"
        " ON CONFLICT (number) DO UPDATE SET applied_at = excluded.applied_at"
        if step.is_upgrade
        else "DELETE FROM ringward.migrations WHERE number = :number"
    )
    if ctx.connection is None:
        raise TypeError("steps are applied over a connection")
    ctx.connection.execute(text(statement), {"number": int(step.up_revision_ids[0])})


def _escaped(path: Path) -> str:
    """Return a path with its percent signs escaped for Alembic's configuration."""
    return str(path).replace("%", "%%")


def _translated(cause: BaseException) -> AuthzError:
    """Translate an error of the driver into ours."""
    if isinstance(cause, asyncpg.LockNotAvailableError):
        return Unavailable(_BLOCKED)
    if isinstance(cause, asyncpg.InsufficientPrivilegeError) and not is_row_security(cause):
        return StorageFailed(
            "the user of the database may not do what a migration needs; it must own the schema ringward"
        )
    return translated(cause, place="PostgreSQL", code=ErrorCode.DATASTORE)
