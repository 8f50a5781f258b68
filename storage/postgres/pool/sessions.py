"""Opens every session with PostgreSQL, with the settings that the code relies on.

Settings are sent as start-up options, which override the defaults of server, database and role. A pooler in transaction
mode refuses or ignores those, and may run each transaction in another session of the server. So behind a pooler,
transactions set what they need with SET LOCAL. A single statement gets such a transaction if the session is found to
lack a required setting, which costs two more round trips. Nothing stays behind for the pooler's other clients, not even
a prepared statement.

A pooler that accepts the options is recognised by the process id that it reports, which is not the server's.
docs/guides/postgres.md lists the settings that are left to the operator.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from typing import NamedTuple

import asyncpg
import structlog

from ringward.model.errors import Misconfigured
from ringward.storage.postgres.errors import SessionRefused, SessionSilent, cause_of, is_temporary_refusal
from ringward.storage.postgres.pool.connection import IS_WRITABLE, PooledConnection, keepalive_settings
from ringward.storage.postgres.pool.hosts import DatabaseHost, HostSearch
from ringward.storage.postgres.pool.login import log_in
from ringward.storage.postgres.settings import PostgresSettings, place_of

log = structlog.get_logger(__name__)

SESSION_SETTINGS = {
    "application_name": "ringward",
    "enable_bitmapscan": "off",  # chosen only before the tables are analysed, and then each page reads all of a tenant
    "jit": "off",  # compiling costs more than the longest of our statements takes
    "max_parallel_workers_per_gather": "0",  # starting workers costs more too
    "plan_cache_mode": "force_generic_plan",  # our plans do not depend on the values; planning each time costs 1 ms
    "row_security": "off",  # a policy fails the statement, instead of hiding rows; see row_security.py
}

_FOR_STATEMENTS = {
    "array_nulls": "on",
    "default_transaction_isolation": "read committed",  # a standby refuses serializable
    "extra_float_digits": "1",  # less would round the server's time and start time
}
_FOR_TRANSACTIONS = {
    "client_min_messages": "warning",  # only a warning says that no standby has confirmed a commit
    "lock_timeout": "0",  # writes queue for their locks, and end stalled holders meanwhile
    "row_security": "off",
}
_LATER_S = 1.0  # how long after our own time limit the server ends a statement
_IDLE_MS = 10_000  # the server would keep the transaction of a node that has disappeared, and its locks, for hours
_HAS_NO_LIMITS = "current_setting('statement_timeout') = '0' AND current_setting('lock_timeout') = '0'"
_STATEMENTS_KEPT = 256  # prepared per connection: the fixed ones and the forms of filters in use
_FOREIGN_CONNECT_TIMEOUT_S = 10.0
_FOREIGN_PROBE_AFTER_S = 20


class SessionKind(NamedTuple):
    """The settings of sessions with one purpose.

    Attributes:
        required: Settings that must hold for every statement, with values as SHOW returns them.
        preferred: Settings that are sent only as start-up options.
    """

    required: Mapping[str, str]
    preferred: Mapping[str, str] = SESSION_SETTINGS

    def local_settings(self, **more: object) -> list[str]:
        """Return the statements with which a transaction sets what it relies on, and further settings."""
        settings = {**_FOR_TRANSACTIONS, **self.required, **more}
        settings.pop("default_transaction_isolation", None)  # BEGIN names the level
        return [f"SET LOCAL {name} = '{value}'" for name, value in settings.items()]

    def begin(self, mode: str = "READ COMMITTED", **more: object) -> str:
        """Return SQL that begins a transaction with ``local_settings``."""
        return "; ".join([f"BEGIN ISOLATION LEVEL {mode}", *self.local_settings(**more)])


POOLED = SessionKind(_FOR_STATEMENTS)
"""For the pools. Only these sessions keep statements prepared, and give each ``statement_timeout_s``."""

MAINTENANCE = SessionKind(
    {**_FOR_STATEMENTS, "statement_timeout": "0", "lock_timeout": "0", "idle_in_transaction_session_timeout": "1min"}
)
"""For migrations, repairs, and other work that may take long."""

MONITORING = SessionKind({**_FOR_STATEMENTS, "role": "none"})
"""For seeing and ending other sessions, which belong to the role that logged in, whatever role they then take."""


def time_limits(settings: PostgresSettings) -> Mapping[str, str]:
    """Return the server's time limits for the transactions of a pool."""
    statement_ms = round(1000 * (settings.statement_timeout_s + _LATER_S))
    return {"statement_timeout": str(statement_ms), "idle_in_transaction_session_timeout": str(_IDLE_MS)}


class Opener:
    """Opens sessions at one address, and remembers whether a pooler is there.

    Args:
        seeks_writer: See ``HostSearch``.

    Attributes:
        opened: How many sessions were opened.
    """

    def __init__(self, uri: str, settings: PostgresSettings, kind: SessionKind, *, seeks_writer: bool = True) -> None:
        self._seeks_writer = seeks_writer
        self._uri = uri
        self._settings = settings
        self._kind = kind
        self._silent_s = max(1, round(settings.health_check_period_s))
        self._sends_options = not settings.is_behind_pooler
        self._detects_pooler = kind is POOLED and settings.is_behind_pooler is None  # to stop preparing statements
        self._direct_hosts: set[int] = set()  # by number; a session has shown no pooler there, and options in effect
        self.opened = 0

    async def open(self) -> PooledConnection:
        """Open a session.

        Raises DRIVER_ERRORS, and Misconfigured for an address that cannot be read.
        """
        try:
            search = HostSearch(self._uri, self._open_at, seeks_writer=self._seeks_writer, settings=self._settings)
            connection = await search.connect()
        except asyncpg.PostgresError as error:
            if is_temporary_refusal(error):
                raise SessionRefused(cause_of(error)) from error
            raise
        except OSError:
            # An untrusted certificate is both an OSError and a ValueError, and must not count as a bad address.
            raise
        except ValueError as error:
            # The address could not be parsed. The message may quote a part of the password.
            reason = f": {error}" if isinstance(error, asyncpg.exceptions.ClientConfigurationError) else ""
            raise Misconfigured(f"the address of the database cannot be read{reason}") from error
        self.opened += 1
        lifetime_s = self._settings.lifetime_s + random.uniform(0, self._settings.lifetime_jitter_s)  # noqa: S311 - no secret
        connection.opened_at = asyncio.get_running_loop().time()
        connection.replace_at = connection.opened_at + lifetime_s
        return connection

    async def _open_at(self, host: DatabaseHost) -> PooledConnection:
        # Read once, since a concurrent attempt may detect a pooler while this one connects.
        sends_options = self._sends_options
        try:
            connection = await self._connect(host, sends_options=sends_options)
        except asyncpg.PostgresError as error:
            if not (sends_options and _refuses_options(error)):
                raise
            # Only a pooler refuses the start-up options.
            return await self._open_behind_pooler(host)
        try:
            # A pooler may also accept the options and ignore them. It then reports a process id of its own.
            if sends_options and host.number not in self._direct_hosts:
                is_own_process = f"pg_backend_pid() = {connection.get_server_pid()}"
                if await self._holds(connection, is_own_process, *self._requirements()):
                    self._direct_hosts.add(host.number)
                elif self._detects_pooler:
                    # This connection caches prepared statements, which a pooler would mix up, so it can't be used.
                    connection.terminate()
                    return await self._open_behind_pooler(host)
            connection.is_direct = sends_options and host.number in self._direct_hosts
            # If the defaults lack a required setting, each single statement gets a transaction that sets it.
            if not connection.is_direct and not await self._holds(connection, *self._requirements()):
                connection.begin = self._kind.begin()
            if connection.is_direct and self._kind is POOLED:
                await self._set_for_transactions(connection)
            # Reported parameters won't do: version 13 has none for this, and a pooler's may predate a switchover.
            connection.refuses_writes = not await self._holds(connection, IS_WRITABLE)
            connection.is_standby = connection.refuses_writes and await self._holds(connection, "pg_is_in_recovery()")
            connection.enable_keepalive(self._silent_s)
        except BaseException:
            connection.terminate()
            raise
        return connection

    async def _connect(self, host: DatabaseHost, *, sends_options: bool) -> PooledConnection:
        kind = self._kind
        settings = self._settings
        options = {**kind.preferred, **kind.required, **(keepalive_settings(self._silent_s) if kind.required else {})}
        if settings.application_name:
            options["application_name"] = settings.application_name
        keeps_statements = kind is POOLED and (sends_options or settings.is_behind_pooler is False)

        async def connect(password: str) -> PooledConnection:
            return await asyncpg.connect(
                self._uri,
                **host.driver_arguments(),
                password=lambda: password,  # a function, so that the connection's parameters never show it
                timeout=settings.connect_timeout_s,
                command_timeout=settings.statement_timeout_s if kind is POOLED else None,
                statement_cache_size=_STATEMENTS_KEPT if keeps_statements else 0,
                max_cached_statement_lifetime=0,
                connection_class=PooledConnection,
                server_settings=options if sends_options else None,
            )

        return await log_in(self._uri, settings, connect, host_number=host.number)

    async def _set_for_transactions(self, connection: PooledConnection) -> None:
        """Give a session the settings of its transactions, so that these need no SET LOCAL.

        That would also override the operator's time limits for single reads, so it is done only if there are none.
        """
        wanted = {**_FOR_TRANSACTIONS, **time_limits(self._settings)}
        calls = ", ".join(f"set_config('{name}', '{value}', false)" for name, value in wanted.items())
        connection.has_all_settings = await self._has_row(connection, f"SELECT {calls} WHERE {_HAS_NO_LIMITS}")

    async def _open_behind_pooler(self, host: DatabaseHost) -> PooledConnection:
        if self._detects_pooler and self._sends_options:
            log.warning(
                "statements are not kept prepared, since a pooler is in front of the database:"
                " see docs/guides/postgres.md",
                place=place_of(self._uri),
            )
        self._sends_options = False
        return await self._open_at(host)

    def _requirements(self) -> list[str]:
        return [f"current_setting('{name}') = '{value}'" for name, value in self._kind.required.items()]

    async def _holds(self, connection: PooledConnection, *conditions: str) -> bool:
        """Return whether all SQL conditions are true, without a prepared statement, which a pooler could mix up."""
        statement = f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT WHERE {' AND '.join(conditions) or 'true'}"
        return await self._has_row(connection, statement)

    async def _has_row(self, connection: PooledConnection, statement: str) -> bool:
        """Run a statement that is part of connecting, and return whether it selects a row."""
        timeout_s = min(self._settings.connect_timeout_s, self._settings.statement_timeout_s)
        try:
            return await connection.execute(statement, timeout=timeout_s) == "SELECT 1"
        except TimeoutError as error:
            raise SessionSilent from error


async def connect_to_foreign(uri: str, command: str, unreadable: type[Exception]) -> PooledConnection:
    """Connect a command to another program's database, whose defaults stay in effect.

    Raises DRIVER_ERRORS if the connection fails.

    Args:
        command: The name of the command, for the session's application name.
        unreadable: The error to raise for an address that cannot be read.
    """
    settings = PostgresSettings(
        uri, connect_timeout_s=_FOREIGN_CONNECT_TIMEOUT_S, health_check_period_s=_FOREIGN_PROBE_AFTER_S
    )
    kind = SessionKind({}, {"application_name": f"ringward {command}"})
    try:
        return await Opener(uri, settings, kind, seeks_writer=False).open()
    except Misconfigured as error:
        raise unreadable(str(error)) from error


def _refuses_options(error: asyncpg.PostgresError) -> bool:
    """Return whether an error means that a pooler refuses the start-up options."""
    # Proxies answer with SQLSTATE 0A000. pgbouncer has one state for nearly everything, so its text decides.
    return isinstance(error, asyncpg.FeatureNotSupportedError) or "unsupported startup parameter" in str(error)
