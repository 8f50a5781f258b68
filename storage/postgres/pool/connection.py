"""Runs statements and commits on one connection.

With synchronous replication the server acknowledges a commit once a standby has it. If that wait is
cancelled, the server answers with a warning only: the rows are visible, and a failover loses them. So COMMIT is never
cancelled. A caller that is cancelled, or has waited for long enough, returns without the answer; the connection stays
in use until the server has answered.

    answer to COMMIT                            the transaction is
    acknowledged, without that warning          committed, and replicated where commits wait for that
    an error                                    rolled back
    that warning, none in time, no connection   committed, rolled back, or lost by the next failover: it can't be known
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Collection, Sequence
from contextlib import suppress
from time import monotonic
from types import SimpleNamespace
from typing import Any

import asyncpg
import structlog

from ringward.model.errors import OutcomeUnknown
from ringward.model.waiting import until_done
from ringward.storage.postgres.errors import is_lost_connection

log = structlog.get_logger(__name__)

CONNECTION_LOST = "the connection to the database was lost during the commit"

IS_WRITABLE = "(NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off')"
"""SQL: whether the server is the writer.

Stock PostgreSQL turns the setting on during recovery, but the replica of a managed service may leave it off.
"""

READ_ONLY_IN_RECOVERY = "SELECT set_config('transaction_read_only', 'on', true) WHERE pg_is_in_recovery()"
"""SQL: makes such a replica refuse the writes of this transaction, as any other standby does."""

_NO_LIMIT_S = 1e8  # in effect no timeout; None would mean the default, at which the driver cancels the statement
_BYTE_COUNTS = slice(120, 136)  # tcpi_bytes_acked and tcpi_bytes_received in Linux's struct tcp_info
_PROBES = 3
_PROBES_APART_S = 5
_MAX_FIXED_OID = 9_999  # types up to this OID are built in, and the same on every server

_fixed_types: dict[frozenset[int], Any] = {}  # the driver's descriptions of such types, for all connections


class PooledConnection(asyncpg.Connection):
    """A connection with the state that its pool keeps about it.

    Attributes:
        opened_at: When it was opened, in the loop's time.
        idle_since: When it last became idle, in the loop's time.
        replace_at: When its lifetime ends, in the loop's time.
        commit: A COMMIT that the server has not answered yet.
        warning: The server's last warning that no standby has confirmed a commit.
        refuses_writes: Whether the server was read-only when it was opened, or was found to be since.
        is_standby: Whether the server was in recovery when it was opened.
        is_direct: Whether no pooler is in between.
        has_all_settings: Whether its transactions need no SET LOCAL (``sessions.py``).
        has_rotating_password: Whether its password was read from a file.
        begin: SQL that begins a transaction with the settings that the session lacks; empty if it has them
            (``sessions.py``).
        pending: The statement that awaits its answer, and since when, by ``time.monotonic``.
        is_watched: Whether the watchdog may close it.
        is_time_limited: Whether the driver ends statements after ``statement_timeout_s``.
    """

    __slots__ = (
        "begin",
        "commit",
        "has_all_settings",
        "has_rotating_password",
        "idle_since",
        "is_direct",
        "is_standby",
        "is_time_limited",
        "is_watched",
        "opened_at",
        "pending",
        "refuses_writes",
        "replace_at",
        "warning",
    )

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.opened_at = self.idle_since = self.replace_at = 0.0
        self.commit: asyncio.Task[tuple[Sequence[asyncpg.Record], str]] | None = None
        self.warning = self.begin = ""
        self.refuses_writes = self.is_standby = False
        self.is_direct = self.has_all_settings = self.has_rotating_password = False
        self.pending: tuple[str, float] | None = None
        self.is_watched = self.is_time_limited = True
        self.add_log_listener(_note_warning)

    @property
    def is_read_only(self) -> bool:
        """Whether the server is known to refuse writes."""
        # From version 14 on the server reports changes. A pooler repeats what some earlier session has reported.
        return self.refuses_writes or (self.is_direct and self.setting("default_transaction_read_only") == "on")

    @property
    def socket(self) -> socket.socket:
        """The network socket."""
        found: socket.socket = self._transport.get_extra_info("socket")  # type: ignore[attr-defined]  # the driver has no other way
        return found

    @property
    def traffic(self) -> bytes:
        """A value that changes when data arrives at either end; empty except for TCP on Linux."""
        with suppress(AttributeError, OSError):
            return self.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTE_COUNTS.stop)[_BYTE_COUNTS]
        return b""

    def setting(self, name: str) -> str | None:
        """Return a setting as last reported by the server; None for one that it does not report."""
        # Called directly: ``getattr`` would first build an AttributeError, for every read.
        try:
            return str(self.get_settings().__getattr__(name))
        except AttributeError:
            return None

    def enable_keepalive(self, silent_s: int) -> None:
        """Enable TCP keepalive after ``silent_s`` without traffic, so that a lost server is noticed while idle too."""
        network = self.socket
        if network.family in {socket.AF_INET, socket.AF_INET6} and hasattr(socket, "TCP_KEEPIDLE"):
            network.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            network.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, silent_s)
            network.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _probe_interval_s(silent_s))
            network.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _PROBES)
            if hasattr(socket, "TCP_USER_TIMEOUT"):
                network.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _unanswered_ms(silent_s))

    async def execute(self, query: str, *args: object, timeout: float | None = None) -> str:  # noqa: ASYNC109
        """Run a statement as the driver does, and set ``pending`` meanwhile."""
        self.pending = query, monotonic()
        try:
            return await super().execute(query, *args, timeout=timeout if self.is_time_limited else _NO_LIMIT_S)
        finally:
            self.pending = None

    async def _do_execute(self, query: str, executor: Any, timeout_s: float | None, **options: Any) -> Any:
        """Run a statement that has rows or parameters; the driver calls this for each of them.

        After an error, the caller must roll back or close the connection.
        """
        # Behind a pooler, a single statement gets the required settings only from a transaction around it.
        is_wrapped = self.begin and not self.is_in_transaction()
        if is_wrapped:
            await self.execute(self.begin)
        # Calls can nest, since the driver looks up types in the middle of a statement.
        outer = self.pending
        self.pending = query, monotonic()
        try:
            timeout_s = timeout_s if self.is_time_limited else _NO_LIMIT_S
            result = await super()._do_execute(query, executor, timeout_s, **options)  # type: ignore[misc]  # private
        finally:
            self.pending = outer
        if is_wrapped:
            await self.execute("COMMIT")
        return result

    async def _introspect_types(self, oids: Collection[int], timeout_s: float | None) -> tuple[Any, Any]:
        """Describe the types that the driver has no codec for, such as ``bigint[]``, from the cache if possible.

        The driver would ask on each new connection, which is the new primary's costliest statement after a failover.
        """
        key = frozenset(oids)
        if key in _fixed_types:
            # The driver only tests the statement's name, since an unnamed one would have replaced the caller's.
            return _fixed_types[key], SimpleNamespace(name="cached")
        types, statement = await super()._introspect_types(oids, timeout_s)  # type: ignore[misc]  # private
        if max(key) <= _MAX_FIXED_OID:
            _fixed_types[key] = types
        return types, statement


def keepalive_settings(silent_s: int) -> dict[str, str]:
    """Return settings that make the server probe us; otherwise it keeps a lost session and its locks for hours."""
    return {
        "tcp_keepalives_idle": str(silent_s),
        "tcp_keepalives_interval": str(_probe_interval_s(silent_s)),
        "tcp_keepalives_count": str(_PROBES),
        "tcp_user_timeout": str(_unanswered_ms(silent_s)),
    }


def _note_warning(connection: object, message: asyncpg.PostgresLogMessage) -> None:
    """Store in its connection the server's warning that no standby has confirmed a commit.

    The driver calls this before it returns the result that the warning came with. The text may be translated, and the
    SQLSTATE is that of any warning, so the source tells. If a proxy has left that out, it could be this warning.
    """
    may_be_of_standby = message.server_source_function in {"SyncRepWaitForLSN", None}
    if isinstance(connection, PooledConnection) and message.severity_en == "WARNING" and may_be_of_standby:
        connection.warning = message.message


def _probe_interval_s(silent_s: int) -> int:
    """Return the interval between keepalive probes."""
    return min(silent_s, _PROBES_APART_S)


def _unanswered_ms(silent_s: int) -> int:
    """Return how long sent data may stay without acknowledgement, which probes do not cover."""
    return 1000 * (silent_s + _PROBES * _probe_interval_s(silent_s))


async def commit(
    connection: PooledConnection, statement: str = "COMMIT", *arguments: object, patience_s: float
) -> Sequence[asyncpg.Record]:
    """Commit the transaction of a connection, or run a statement with arguments that is one; return its rows.

    ``connection.commit`` is set until the server has answered.

    Raises OutcomeUnknown if the transaction may or may not be committed, from the driver's error if the connection was
    lost. Raises the driver's error as it is if the transaction was rolled back.
    """
    # COMMIT runs in a task of its own, and ``until_done`` cancels it neither at the timeout nor with the caller.
    sent = connection.commit = asyncio.get_running_loop().create_task(_answer_to(connection, statement, arguments))
    await until_done(sent, timeout_s=patience_s)
    if not sent.done():
        log.warning("the database does not acknowledge a commit; is a synchronous standby missing?", after_s=patience_s)
        raise outcome_unknown("the database did not acknowledge the commit in time")
    connection.commit = None
    try:
        rows, warning = sent.result()
    except Exception as error:
        # Only an error that the server sent over a working connection proves a rollback.
        if isinstance(error, asyncpg.PostgresError) and not is_lost_connection(error):
            raise
        raise outcome_unknown(CONNECTION_LOST) from error
    finally:
        del sent  # its error refers to this frame, which would make a reference cycle
    if warning:
        log.warning("the database committed with a warning", warning=warning)
        raise outcome_unknown("the database committed the write without its standby")
    return rows


async def _answer_to(
    connection: PooledConnection, statement: str, arguments: Sequence[object]
) -> tuple[Sequence[asyncpg.Record], str]:
    """Send a statement that commits; return its rows, and the warning about a standby, empty if there was none."""
    connection.warning = ""
    rows: Sequence[asyncpg.Record] = ()
    if arguments:
        rows = await connection.fetch(statement, *arguments, timeout=_NO_LIMIT_S)
    else:
        await connection.execute(statement, timeout=_NO_LIMIT_S)
    # Read with no await since the answer: a server that is shutting down sends warnings too.
    return rows, connection.warning


def outcome_unknown(reason: str) -> OutcomeUnknown:
    """Return the error for a write that may or may not have been applied, with advice for the caller."""
    return OutcomeUnknown(f"{reason}: the write may or may not be applied, read what is stored before you repeat it")
