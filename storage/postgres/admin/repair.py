"""Repairs a database whose server counts transactions from a lower id than the data was written with.

This happens after a dump was restored, and after a switch to a server that was filled by logical replication. Rows
carry the ids of the transactions that created them. Rows whose ids the server has not given yet are invisible.

A gap of up to ``MAX_USED_UP`` ids is closed by using them up, in transactions that do nothing; the data is not
changed. A wider gap is closed by lowering the stored ids (``lowering.py``). For that the server must have assigned as
many ids as the kept row versions span. A new server has not, so up to ``MAX_USED_UP`` are used up first. Older
versions are lost: what was replaced or deleted more transactions ago, and the snap tokens from that time.

Logical replication also leaves the sequences behind (``sequences.py``), whatever the counter is.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

import asyncpg

from ringward.model.errors import DeadlineExceeded, ErrorCode, StorageFailed, Unavailable
from ringward.storage.postgres.admin.lowering import (
    ADD_FIRST_MOMENT,
    LACKS_FIRST_MOMENT,
    LOWEST,
    ensure_owner,
    lock_tables,
    lower_ids,
)
from ringward.storage.postgres.admin.readiness import (
    COUNTER,
    COUNTER_STEP,
    NEWER_TABLES,
    current_step,
    lacking_history_triggers,
    migration_advice,
    open_connection,
    step_files,
)
from ringward.storage.postgres.errors import DRIVER_ERRORS, translated
from ringward.storage.postgres.history_triggers import ADD_HISTORY_TRIGGER
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.sessions import MAINTENANCE
from ringward.storage.postgres.sequences import lagging_sequences, set_sequences
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.truncation import ADD_TRIGGERS, LACKING_TRIGGERS

MARGIN = 1000
"""How far beyond the newest id the counter is brought; tokens that clients hold may lie a little ahead of it."""

MAX_USED_UP = 10_000_000
"""How many ids are used up at most, at some 10 µs each. More keeps older snapshots on a new server, but is slower."""

LIMIT_S = 1800.0
"""How long ids may be used up; another repair goes on from where this one ended."""

_IDS_PER_EPOCH = 2**32
_UNUSED_S = 10.0  # for which no node may have written
_PAUSE_S = 0.2

# A dump of an earlier release can be repaired before it is migrated. These are the migrations that each part needs.
_MIN_STEP_TO_LOWER = 5
_MIN_STEP_FOR_TRIGGERS = 9
_MIN_STEP_FOR_MOMENT = 10

_COUNTER = f"""
SELECT next_id, newest_id, pg_snapshot_xmin(pg_current_snapshot())::text::numeric AS running_from,
    (SELECT pg_snapshot_xmin(snapshot)::text::numeric FROM {HORIZON}) AS kept_from
FROM ({COUNTER}) AS counter
"""  # noqa: S608 - names are constants
# The seconds since a node last wrote on this server. A node's row in ``transactions`` was inserted by the transaction
# that it names, and a restored or replicated row was not. The restoring transaction may by chance have an id that
# occurs in the dump. It is recognised by also having inserted the row with the highest id, which names another.
_LAST_WRITE = """
SELECT extract(epoch FROM clock_timestamp() - max(created_at))::float8 FROM (
    SELECT id, xmin AS inserted_by, created_at FROM ringward.transactions
    WHERE id < pg_snapshot_xmax(pg_current_snapshot()) ORDER BY id DESC LIMIT 10000
) AS newest WHERE inserted_by = id::xid AND NOT EXISTS (
    SELECT FROM (SELECT id, xmin AS inserted_by FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS highest
    WHERE highest.inserted_by = newest.inserted_by AND highest.id <> newest.id
)
"""
# Whether the newest row was inserted by the transaction that it names, and so was neither restored nor replicated.
_NEWEST_IS_LOCAL = "SELECT xmin = id::xid FROM ringward.transactions ORDER BY id DESC LIMIT 1"
_REWRITE_HORIZON = "SET LOCAL lock_timeout = '1s'; CLUSTER ringward.horizon USING horizon_pkey"

_FILLING = """
SELECT subname FROM pg_subscription JOIN pg_database ON subdbid = pg_database.oid
WHERE subenabled AND datname = current_database()
    AND EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'ringward.transactions'::regclass)
"""


class Counter(NamedTuple):
    """The server's counter of transaction ids, compared with the stored ids.

    Attributes:
        next_id: The id that the server gives to the next transaction.
        newest_id: The newest stored id.
        running_from: All transactions below this id have ended.
        kept_from: The horizon sees all transactions below this id.
        max_used_up: How many ids a repair may use up.
    """

    next_id: int
    newest_id: int
    running_from: int
    kept_from: int
    max_used_up: int = MAX_USED_UP

    @property
    def is_behind(self) -> bool:
        """Whether the server has yet to assign an id that is stored."""
        return self.newest_id >= self.next_id

    @property
    def missing(self) -> int:
        """How many ids the counter lacks to be ``MARGIN`` beyond the newest stored one."""
        return max(0, self.newest_id + MARGIN + 1 - self.next_id)

    @property
    def is_lowering(self) -> bool:
        """True if the gap is too wide to use up ids, so that the stored ones are lowered."""
        return self.missing > self.max_used_up

    @property
    def goal(self) -> int:
        """The id the server has to reach by using up ids."""
        if not self.is_lowering:
            return self.newest_id + MARGIN + 1
        # The counter must leave room below it for the ids from the horizon to the newest. One MARGIN is added above
        # those, and one for the running transactions that ``is_overlapped`` tolerates. The rest keeps the lowered
        # horizon above LOWEST.
        return min(self.newest_id - self.kept_from, self.max_used_up) + 2 * MARGIN + LOWEST + 2

    @property
    def to_use_up(self) -> int:
        """How many ids are still to be used up."""
        return max(0, self.goal - self.next_id)

    @property
    def is_overlapped(self) -> bool:
        """True while a transaction runs whose id may be among those stored: it would hide the rows of that id."""
        return self.running_from < self.goal - MARGIN

    @property
    def epoch_beyond(self) -> int:
        """The value for ``pg_resetwal --epoch`` that moves the counter beyond all stored ids in one step."""
        return self.newest_id // _IDS_PER_EPOCH + 1


class Repair:
    """Repairs one database, over one connection at a time.

    Args:
        batch_size: How many ids one statement uses up. Larger saves round trips; smaller reports progress more often.
        retries: How often a lost connection is opened again.
        max_used_up: See ``MAX_USED_UP``.
    """

    def __init__(
        self,
        settings: PostgresSettings,
        *,
        batch_size: int = 100_000,
        retries: int = 3,
        max_used_up: int = MAX_USED_UP,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._settings = settings
        self._batch_size = batch_size
        self._retries = retries
        self._max_used_up = max_used_up
        self._clock = clock

    async def examine(self) -> Counter:
        """Return the state of the counter.

        Raises StorageFailed or Unavailable.
        """
        async with self._connection() as connection:
            await _ensure_step(connection, COUNTER_STEP)
            return await self._counter(connection)

    async def missing_migration(self) -> str | None:
        """Return what to do if the tables need a migration; None if they don't.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            step = await current_step(connection.fetch)
        return migration_advice(step) if step < max(step_files()) else None

    async def run(self, report: Callable[[Counter], None]) -> Counter:
        """Close the gap, and return the state of the counter at the end.

        A counter that is not behind is left alone. Raises DeadlineExceeded after ``LIMIT_S``, StorageFailed if nodes
        still write, and Unavailable once the connection was lost too often. In each case another run continues from
        there.

        Args:
            report: Called with the state after each step.
        """
        ends_at = self._clock() + LIMIT_S
        counter = await self.examine()
        if not counter.is_behind:
            return counter
        retries_left = self._retries
        while True:
            try:
                async with self._connection() as connection:
                    return await self._close_gap(connection, report, ends_at)
            except Unavailable:
                if not retries_left:
                    raise
                retries_left -= 1

    async def fix_sequences(self, *, is_dry: bool = False) -> Sequence[str]:
        """Set the sequences that are behind, unless ``is_dry``; return their tables.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            lagging = await lagging_sequences(connection.fetch)
            if lagging and not is_dry:
                _ensure_primary(connection)
                await set_sequences(connection.fetch, lagging)
        return [sequence.table for sequence in lagging]

    async def lacking_triggers(self) -> Mapping[str, Sequence[str]]:
        """Return the tables that lack a trigger, by what that trigger is for.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            if await current_step(connection.fetch) < _MIN_STEP_FOR_TRIGGERS:  # the migration will add it
                return {}
            lacking = {
                "TRUNCATE": [name for (name,) in await connection.fetch(LACKING_TRIGGERS)],
                "the history": await lacking_history_triggers(connection.fetch),
            }
        return {purpose: tables for purpose, tables in lacking.items() if tables}

    async def add_triggers(self) -> Sequence[str]:
        """Add the missing triggers to the user's own tables; return the tables that still lack one.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            _ensure_primary(connection)
            await _change_triggers(connection, ADD_TRIGGERS)
            for table in await lacking_history_triggers(connection.fetch):
                with suppress(asyncpg.InsufficientPrivilegeError):  # the result names those tables
                    await _change_triggers(connection, ADD_HISTORY_TRIGGER[table])
        lacking = await self.lacking_triggers()
        return [*dict.fromkeys(table for tables in lacking.values() for table in tables)]

    async def restore_past(self) -> bool:
        """Let nodes answer for past times after this or an earlier repair has lowered ids; return whether it did.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            # The migration or the subscription will bring the moment.
            if await current_step(connection.fetch) < _MIN_STEP_FOR_MOMENT or await connection.fetchval(_FILLING):
                return False
            # Ask first, so that a user who may only read can examine a sound database.
            if not await connection.fetchval(f"SELECT {LACKS_FIRST_MOMENT} FROM {HORIZON}"):  # noqa: S608 - constants
                return False
            _ensure_primary(connection)
            await connection.execute(ADD_FIRST_MOMENT)
        return True

    async def begin_timeline(self) -> bool:
        """Begin a new timeline for restored rows; return False if that fails.

        Rows that were restored into the old tables have no timeline of their own. This needs the owner of the tables,
        and fails while a dump runs. Raises as ``examine``.
        """
        async with self._connection() as connection:
            # The newest transaction ran on this server, so nothing has been restored since.
            if await connection.fetchval(_NEWEST_IS_LOCAL):
                return True
            before = await connection.fetchval(f"SELECT {TIMELINE}")
            with suppress(
                asyncpg.LockNotAvailableError, asyncpg.InsufficientPrivilegeError, asyncpg.ReadOnlySQLTransactionError
            ):
                _ensure_primary(connection)
                async with connection.transaction():  # head reads queue behind the lock, so the wait is short
                    await connection.execute(_REWRITE_HORIZON)
            return bool(await connection.fetchval(f"SELECT {TIMELINE}") != before)

    async def filling_subscription(self) -> str | None:
        """Return the name of a subscription that still replicates rows into the tables; None if there is none.

        Raises as ``examine``.
        """
        async with self._connection() as connection:
            name: str | None = await connection.fetchval(_FILLING)
        return name

    async def _close_gap(
        self, connection: PooledConnection, report: Callable[[Counter], None], ends_at: float
    ) -> Counter:
        _ensure_primary(connection)
        await _ensure_no_writes(connection)
        counter = await self._counter(connection)
        if counter.is_lowering:
            await _ensure_may_lower(connection)  # fail now, not after minutes
        while counter.to_use_up or counter.is_overlapped:
            if self._clock() >= ends_at:
                raise DeadlineExceeded(_what_is_left(counter))
            if counter.to_use_up:
                await _use_up(connection, min(self._batch_size, counter.to_use_up))
            else:
                await asyncio.sleep(_PAUSE_S)
            counter = await self._counter(connection)
            report(counter)
        if counter.is_lowering:
            counter = await self._lower(connection)
            report(counter)
        return counter

    async def _lower(self, connection: PooledConnection) -> Counter:
        async with connection.transaction(isolation="read_committed"):
            await connection.execute(";".join(MAINTENANCE.local_settings()))
            await lock_tables(connection)
            # Check again, now that the locks keep everything else out.
            await _ensure_no_writes(connection)
            await _ensure_may_lower(connection)
            counter = await self._counter(connection)
            if not counter.is_lowering:  # another repair was faster
                return counter
            await lower_ids(connection, counter.newest_id + MARGIN + 1 - counter.running_from)
        await _run_outside_transaction(
            connection, "VACUUM (ANALYZE) ringward.tuples, ringward.attributes, ringward.transactions"
        )
        return await self._counter(connection)

    async def _counter(self, connection: PooledConnection) -> Counter:
        (row,) = await connection.fetch(_COUNTER)
        next_id, newest_id, running_from, kept_from = map(int, row)
        return Counter(next_id, newest_id, running_from, kept_from, self._max_used_up)

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[PooledConnection]:
        connection = await open_connection(self._settings)
        try:
            yield connection
        except DRIVER_ERRORS as error:
            raise translated(error, place="PostgreSQL", code=ErrorCode.DATASTORE) from error
        finally:
            connection.terminate()


async def _change_triggers(connection: PooledConnection, statement: str) -> None:
    async with connection.transaction(isolation="read_committed"):
        await connection.execute(";".join([*MAINTENANCE.local_settings(lock_timeout="10s"), statement]))


async def _use_up(connection: PooledConnection, ids: int) -> None:
    """Run ``ids`` transactions by one statement; they write nothing, so none waits for the disk."""
    await _run_outside_transaction(
        connection, f"DO $$ BEGIN FOR _ IN 1..{ids} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
    )


async def _run_outside_transaction(connection: PooledConnection, statement: str) -> None:
    """Run a statement whose work is kept even if it ends early.

    Behind a pooler the role's time limits apply to it, so a timeout is no error there.
    """
    try:
        await connection.execute(statement)
    except asyncpg.QueryCanceledError, asyncpg.LockNotAvailableError:
        if connection.is_direct:
            raise


def _ensure_primary(connection: PooledConnection) -> None:
    """Raise the error with which a standby refuses a write, since not every server in recovery does that itself."""
    if connection.is_standby:
        raise asyncpg.ReadOnlySQLTransactionError("the server is in recovery")


async def _ensure_step(connection: PooledConnection, needed: int) -> None:
    step = await current_step(connection.fetch)
    if step < needed:
        raise StorageFailed(f"{migration_advice(step)}, and then the repair again")
    if step > (known := max(step_files())):
        raise StorageFailed(NEWER_TABLES.format(found=step, known=known))


async def _ensure_no_writes(connection: PooledConnection) -> None:
    ago_s = await connection.fetchval(_LAST_WRITE)
    if ago_s is not None and ago_s < _UNUSED_S:
        raise StorageFailed(
            f"a node wrote to the database {ago_s:.0f} s ago; stop all nodes, and run the repair again after"
            f" {_UNUSED_S:.0f} s"
        )


async def _ensure_may_lower(connection: PooledConnection) -> None:
    """Raise StorageFailed if rows with higher ids may still arrive, or if the tables or the user don't allow it."""
    await _ensure_step(connection, _MIN_STEP_TO_LOWER)
    await ensure_owner(connection)
    subscription = await connection.fetchval(_FILLING)
    if subscription is not None:
        raise StorageFailed(
            f"logical replication still fills the database, by the subscription {subscription}; disable it, and run the"
            " repair again"
        )


def _what_is_left(counter: Counter) -> str:
    if counter.to_use_up:
        return f"{counter.to_use_up} transaction ids are still missing; run the repair again to go on"
    return (
        f"transaction {counter.running_from}, begun before the repair, still runs; end it, and run the repair again to"
        " go on"
    )
