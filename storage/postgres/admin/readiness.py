"""Connects to the database before a node serves, and checks that it can be used.

The checks cover the version of the server, row-level security, the version of the tables, the server's counter of
transaction ids, and the sequences.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import structlog

from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError, ErrorCode, Misconfigured, StorageFailed, Unavailable
from ringward.storage.postgres.errors import DRIVER_ERRORS, LoginFailed, cause_of, translated
from ringward.storage.postgres.history_triggers import LACKING_HISTORY_TRIGGERS
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.pools import Pools
from ringward.storage.postgres.pool.sessions import MAINTENANCE, Opener
from ringward.storage.postgres.row_security import row_security_problem
from ringward.storage.postgres.sequences import Fetch, ensure_sequences
from ringward.storage.postgres.settings import PostgresSettings, place_of

OLDEST_SERVER = 13

COUNTER_STEP = 2
"""The migration that ``COUNTER`` needs."""

LEASE_STEP = 12
"""The migration that adds the read lease."""

RENAME_STEP = 14
"""The migration that adds the steps of renames."""

WRITES_STEP = 15
"""The migration that adds the function for writes, and the entries in live rows."""

COMPATIBLE_STEPS = frozenset({4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14})
"""The migrations that releases up to 0.9.0 applied without raising Alembic's version.

Only ``ringward.migrations`` lists them in the databases and dumps of those releases.
"""

APPLIED_STEPS = "SELECT number, applied_at FROM ringward.migrations"

NEWER_TABLES = (
    "the database is at migration {found}, and this version of ringward knows none beyond {known}; run the version that"
    " brought it there, or go back with that version's `ringward migrate down --target {known}`"
)

COUNTER = f"""
    SELECT pg_snapshot_xmax(pg_current_snapshot())::text::numeric AS next_id,
           GREATEST((SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1)::text::numeric,
                    (SELECT id FROM ringward.deletions_of_tenants ORDER BY id DESC LIMIT 1)::text::numeric,
                    (SELECT pg_snapshot_xmax(snapshot)::text::numeric - 1 FROM {HORIZON})) AS newest_id
"""  # noqa: S608 - a constant
"""The id the server gives next, and the newest one stored.

Rows whose transaction is no longer listed were collected, so they lie behind the horizon.
"""

_UNSAFE_SETTINGS = """
    SELECT current_setting('synchronous_commit') = 'off' AS synchronous_commit,
           current_setting('server_encoding') AS encoding,
           current_setting('session_replication_role') = 'replica' AS session_replication_role,
           (SELECT source IN ('user', 'database user') FROM pg_settings WHERE name = 'search_path') AS search_path
"""
_RISKS = {
    "synchronous_commit": "a crash of the database can lose acknowledged revocations; turn the setting on",
    "session_replication_role": "changes are missing from the history; set it to origin",
    "search_path": (  # of the role; the configuration refuses one in the address
        "the role's search_path separates nothing: all nodes on this database share the tables in the schema ringward,"
        " so each deployment needs a database of its own"
    ),
}


async def ensure_ready(fetch: Fetch, *, min_step: int | None = None) -> None:
    """Raise StorageFailed, saying what to do, for a database that would give wrong answers or none.

    Args:
        min_step: The migration that the caller needs, if not the newest.
    """
    await _ensure_server(fetch)
    _ensure_tables(await current_step(fetch), min_step)
    (unsafe,) = await fetch(_UNSAFE_SETTINGS)
    for setting, risk in _RISKS.items():
        if unsafe[setting]:
            log.warning("a setting of the database is unsafe", setting=setting, reason=risk)
    if unsafe["encoding"] not in ("UTF8", "SQL_ASCII"):  # both keep the bytes of UTF-8, and so their order
        log.warning("ids beyond ASCII need a database with the encoding UTF8", encoding=unsafe["encoding"])
    if tables := await lacking_history_triggers(fetch):
        log.warning(
            "a trigger for the history is missing or was disabled, so the history can get gaps that an undo does not"
            " notice; run `ringward repair datastore` as the owner of the tables",
            tables=tables,
        )
    await _ensure_counter(fetch)
    await ensure_sequences(fetch)


async def ensure_ready_to_migrate(settings: PostgresSettings) -> None:
    """Raise as the store would when it opens, but accept tables of an earlier version. They must exist."""
    pools = await Pools.open(settings)
    try:
        fetch = pools.writer.fetch
        await _ensure_server(fetch)
        step = await current_step(fetch)
        _ensure_tables(step, min_step=1)
        if step >= COUNTER_STEP:
            await _ensure_counter(fetch)
        await ensure_sequences(fetch)
        await ensure_replica_shows_all_rows(pools)
    finally:
        await pools.close()


async def ensure_replica_shows_all_rows(pools: Pools) -> None:
    """Raise StorageFailed if row-level security applies on the replica, whose URI may name another role."""
    # A replica that cannot be asked does not stop a start. If its reads fail later, the writer answers.
    if pools.reader is pools.writer or not pools.reader.counts.opened:
        return
    try:
        problem = await row_security_problem(pools.reader.fetch)
    except Unavailable, StorageFailed:
        return
    if problem:
        raise StorageFailed(f"on the replica, {problem}")


def ensure_server_supported(version: int) -> None:
    """Raise StorageFailed if the server is too old.

    Args:
        version: As PostgreSQL numbers it, such as 150018 for 15.18.
    """
    if version < OLDEST_SERVER * 10_000:
        raise StorageFailed(
            f"PostgreSQL {version // 10_000} is too old: ringward needs {OLDEST_SERVER} or newer, whose snapshots of"
            " 64-bit transaction ids it keeps"
        )


def ensure_counter(*, next_id: int, newest_id: int) -> None:
    """Raise StorageFailed if the server has not yet assigned the newest transaction id that is stored.

    Stored rows would be invisible then, and appear one by one as the server reaches their ids.
    """
    if newest_id >= next_id:
        raise StorageFailed(
            f"the server counts transactions from a lower id than the data was written with: the next one is {next_id},"
            f" and transaction {newest_id} is stored; the database was restored from a dump, or filled by logical"
            " replication; stop all writes and run `ringward repair datastore`",
            ErrorCode.DATASTORE,
        )


async def has_current_tables(fetch: Fetch) -> bool:
    """Return whether the tables are of this version, so that there is nothing to migrate."""
    return await current_step(fetch) == max(step_files())


async def lacking_history_triggers(fetch: Fetch) -> Sequence[str]:
    """Return the tables that lack their trigger of ``history_triggers.py``; none before the migration that adds it."""
    if await current_step(fetch) < WRITES_STEP:
        return []
    return [table for (table,) in await fetch(LACKING_HISTORY_TRIGGERS)]


async def current_step(fetch: Fetch) -> int:
    """Return the number of the newest migration applied, 0 for none."""
    ((found,),) = await fetch("SELECT to_regclass('ringward.alembic_version') IS NOT NULL")
    versions = await fetch("SELECT version_num FROM ringward.alembic_version") if found else ()
    return newest_step(int(versions[0][0]), map(tuple, await fetch(APPLIED_STEPS))) if versions else 0


def newest_step(required: int, applied: Iterable[Sequence[Any]]) -> int:
    """Return the newest applied step, given Alembic's version and the rows of ``APPLIED_STEPS``.

    A compatible step does not count if it was applied earlier than the step before it. An earlier release has then
    reverted and reapplied that previous step, without knowing of this one.
    """
    times = {row[0]: row[1] for row in applied}
    newest = required
    while (
        newest + 1 in COMPATIBLE_STEPS and {newest, newest + 1} <= times.keys() and times[newest] <= times[newest + 1]
    ):
        newest += 1
    return newest


def migration_advice(current: int) -> str:
    """Return the message for tables that are at an earlier migration than this version's."""
    return f"the database is at migration {current} of {max(step_files())}; run `ringward migrate up`"


async def _ensure_server(fetch: Fetch) -> None:
    ((version,),) = await fetch("SELECT current_setting('server_version_num')")
    ensure_server_supported(int(version))
    await _ensure_no_row_security(fetch)


async def _ensure_no_row_security(fetch: Fetch) -> None:
    if problem := await row_security_problem(fetch):
        raise StorageFailed(problem)


def _ensure_tables(current: int, min_step: int | None) -> None:
    known = max(step_files())
    if current < (min_step or known):
        raise StorageFailed(f"{migration_advice(current)}, or start with database.auto_migrate")
    if current > known:
        raise StorageFailed(NEWER_TABLES.format(found=current, known=known))


async def _ensure_counter(fetch: Fetch) -> None:
    ((next_id, newest_id),) = await fetch(COUNTER)
    ensure_counter(next_id=int(next_id), newest_id=int(newest_id))


STEPS_FOLDER = Path(__file__).parents[1] / "migrations" / "versions"


def step_files(folder: Path = STEPS_FOLDER) -> Mapping[int, str]:
    """Return the file names of the migrations by number, in order: ``0001_tables.py`` is number 1."""
    return {int(path.name[:4]): path.name for path in sorted(folder.glob("[0-9][0-9][0-9][0-9]_*.py"))}


def revision_of(number: int) -> str:
    """Return Alembic's name of a migration."""
    return f"{number:04d}"


log = structlog.get_logger(__name__)

_BACKOFF = Backoff(0.1, 5.0)


async def open_connection(settings: PostgresSettings) -> PooledConnection:
    """Open a ``MAINTENANCE`` session on the writer, outside the pools; the caller closes it.

    Raises Unavailable if the server cannot be reached now or the password file has no valid password, StorageFailed if
    the server refuses us otherwise, and Misconfigured if the address has invalid options.
    """
    _ensure_files(settings.writer_uri)
    try:
        return await Opener(settings.writer_uri, settings, MAINTENANCE).open()
    except DRIVER_ERRORS as error:
        raise _with_cause(error, settings) from error


def _ensure_files(uri: str) -> None:
    """Raise Misconfigured for a certificate that cannot be read; the driver reports it like a server that is down."""
    for name, path in parse_qsl(uri.partition("?")[2]):
        if name in {"sslrootcert", "sslcert", "sslkey", "sslcrl"}:
            try:
                Path(path).open("rb").close()
            except OSError as error:
                reason = (error.strerror or "").lower()
                raise Misconfigured(f"cannot read {path}, {name} in the address of the database: {reason}") from error


def _with_cause(error: BaseException, settings: PostgresSettings) -> AuthzError:
    """Return our error with its cause in the message, since only the operator sees errors before a node serves."""
    place = place_of(settings.writer_uri)
    if isinstance(error, LoginFailed):
        # A sidecar may be about to write the password file. Other sources end a start at once, which scripts rely on.
        kind = Unavailable if error.can_rotate and settings.password_file else StorageFailed
        return kind(f"the store {place} {error.predicate}", ErrorCode.DATASTORE)
    fault = translated(error, place=place, code=ErrorCode.DATASTORE)
    if isinstance(fault, Unavailable) and not isinstance(error, TimeoutError):
        return Unavailable(f"{fault} ({cause_of(error)})", fault.code)
    return fault


async def is_migrated(settings: PostgresSettings) -> bool:
    """Return whether the tables are of this version.

    Raises as ``open_connection``, and StorageFailed if row-level security applies to them.
    """
    async with _fetching(settings) as fetch:
        await _ensure_no_row_security(fetch)
        return await has_current_tables(fetch)


async def has_tables(settings: PostgresSettings) -> bool:
    """Return whether any migration is applied.

    Raises as ``open_connection``.
    """
    async with _fetching(settings) as fetch:
        return await current_step(fetch) > 0


async def predates_lease(settings: PostgresSettings) -> bool:
    """Return whether the tables exist, but have no columns for a read lease.

    The number of the migration doesn't tell: an earlier release that reverts its own steps leaves the lease behind.
    Raises as ``open_connection``.
    """
    async with _fetching(settings) as fetch:
        columns = await fetch("SELECT attname FROM pg_attribute WHERE attrelid = to_regclass('ringward.horizon')")
    return bool(columns) and "wait_ms" not in {name for (name,) in columns}


@asynccontextmanager
async def _fetching(settings: PostgresSettings) -> AsyncIterator[Fetch]:
    """Yield ``fetch`` of a new connection to the writer, and translate its errors."""
    connection = await open_connection(settings)
    try:
        yield connection.fetch
    except DRIVER_ERRORS as error:
        raise translated(error, place=place_of(settings.writer_uri), code=ErrorCode.DATASTORE) from error
    finally:
        await connection.close(timeout=settings.connect_timeout_s)


async def wait_for_server(
    settings: PostgresSettings, patience_s: float, pause: Callable[[float], Awaitable[None]] = asyncio.sleep
) -> None:
    """Wait until the writer accepts a connection, retrying with exponential backoff.

    A node that starts together with its database may be ready first. Raises as ``open_connection``, but Unavailable
    only after ``patience_s``.
    """
    waited_s = 0.0
    retries = 0
    while True:
        try:
            connection = await open_connection(settings)
        except Unavailable as error:
            if waited_s >= patience_s:
                raise
            log.warning("waiting for the database", reason=str(error), waited_s=round(waited_s, 1))
            pause_s = _BACKOFF.pause_s(retries)
            await pause(pause_s)
            waited_s += pause_s
            retries += 1
        else:
            await connection.close()
            return
