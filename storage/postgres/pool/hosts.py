"""Chooses the server for a new connection, among the hosts of a URI and the addresses of each host.

As in libpq, each has its own timeout, and the first suitable one in order is taken. The driver has one timeout for all
of them, so it never gets past a host that is silent. Unlike in libpq, the next attempt starts while a slow one is still
running, so that several silent hosts take little longer than one. Its result counts only if the earlier ones fail.

The order is that of the URI and of DNS, except that the last writer comes first, and those that have just timed out
come last. The order decides nothing else: each new connection is tested for being the writer.

A pooler accepts a login even if its server is silent, so a session's first statements have the same timeout. But the
pooler may only be busy, or paused for maintenance. So if no other server is found, the search is repeated for as long
as a statement may take.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from functools import lru_cache, partial
from time import monotonic
from typing import Any, NamedTuple

import asyncpg

from ringward.model.errors import Misconfigured
from ringward.model.waiting import until_done
from ringward.storage.postgres.errors import (
    DRIVER_ERRORS,
    SessionSilent,
    is_pooler_full,
    is_server_down,
    is_server_full,
    is_temporary_refusal,
)
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.uri_options import LayeredOptions
from ringward.storage.postgres.settings import PostgresSettings

_HEAD_START_S = 0.5  # of an attempt before the next one
_SILENT_LAST_S = 60.0  # how long a server that timed out is tried last

_TARGETS: Mapping[str, Callable[[PooledConnection], bool]] = {
    "any": lambda _: True,
    "prefer-standby": lambda _: True,
    "primary": lambda connection: not connection.is_standby,
    "standby": lambda connection: connection.is_standby,
    "read-write": lambda connection: not connection.is_read_only,
    "read-only": lambda connection: connection.is_read_only,
}
"""What each value of ``target_session_attrs`` accepts. The driver would trust the parameters that a pooler reports."""


class DatabaseHost(NamedTuple):
    """One of the hosts of a URI.

    Attributes:
        number: Its position in the URI, from 0.
        name: Empty if no host is given, which leaves the choice to the driver.
        address: The IP address to use if the name has several; else empty.
    """

    number: int
    name: str
    port: int
    address: str = ""

    def driver_arguments(self) -> dict[str, Any]:
        """Return the arguments with which ``asyncpg.connect`` tries only this host, and accepts any server there."""
        loop = _PinnedLoop(self.address) if self.address else None
        return {"host": self.name, "port": self.port, "loop": loop, "target_session_attrs": "any"}


_OpenAt = Callable[[DatabaseHost], Coroutine[Any, Any, PooledConnection]]


class HostSearch:
    """Opens one connection to the most suitable server of a URI.

    Args:
        open_at: Connects to one address, with a timeout.
        seeks_writer: Whether to take a read-only server only if no other answers, whatever the URI asks for.
        settings: Has the time limits.

    Raises:
        Misconfigured, ValueError: As ``LayeredOptions.of``, and for an unknown ``target_session_attrs``.
    """

    def __init__(self, uri: str, open_at: _OpenAt, *, seeks_writer: bool, settings: PostgresSettings) -> None:
        options = LayeredOptions.of(uri)
        self._hosts = [DatabaseHost(number, name, int(port)) for number, (name, port) in enumerate(options.servers())]
        self._target = options.first("target_session_attrs") or "any"
        if self._target not in _TARGETS:
            raise Misconfigured(
                "the address of the database cannot be read:"
                f" target_session_attrs is expected to be one of {', '.join(_TARGETS)}, got {self._target!r}"
            )
        self._open_session = open_at
        self._seeks_writer = seeks_writer
        self._settings = settings
        self._has_silent_session = False

    async def connect(self) -> PooledConnection:
        """Return the connection, or raise the error of the last server that was tried."""
        give_up_at = monotonic() + self._settings.statement_timeout_s
        while True:
            self._has_silent_session = False
            try:
                return await self._first_suitable(self._hosts, self._open_at_any_address)
            except DRIVER_ERRORS as error:
                if not (self._has_silent_session and _allows_next(error) and monotonic() < give_up_at):
                    raise

    async def _open_at(self, host: DatabaseHost) -> PooledConnection:
        try:
            connection = await self._open_session(host)
        except SessionSilent:
            self._has_silent_session = True
            raise
        if not _TARGETS[self._target](connection):
            connection.terminate()
            raise asyncpg.TargetServerAttributeNotMatched(
                f"None of the hosts match the target attribute requirement {self._target!r}"
            )
        return connection

    async def _open_at_any_address(self, host: DatabaseHost) -> PooledConnection:
        if not host.name or host.name.startswith("/"):
            return await self._open_at(host)
        try:
            async with asyncio.timeout(self._settings.connect_timeout_s):
                found = await asyncio.get_running_loop().getaddrinfo(host.name, host.port, type=socket.SOCK_STREAM)
        except socket.gaierror:
            # The driver fails on the name too, but first reports an invalid option, which waiting would never fix.
            return await self._open_at(host)
        addresses = dict.fromkeys(str(each[4][0]) for each in found)
        if len(addresses) == 1:
            return await self._open_at(host)
        return await self._first_suitable([host._replace(address=each) for each in addresses], self._open_at)

    async def _first_suitable(self, hosts: Sequence[DatabaseHost], open_at: _OpenAt) -> PooledConnection:
        """Return the connection to the first preferred server, or else to the first that accepts one."""
        if len(hosts) == 1:
            return await open_at(hosts[0])
        order = _order_of(frozenset(hosts), seeks_writer=self._seeks_writer)
        hosts = order.sorted(hosts)
        attempts = _OverlappingAttempts([partial(open_at, host) for host in hosts])
        chosen = None
        try:
            chosen = await self._choose(hosts, attempts.result, order)
        finally:
            attempts.abandon(keep=chosen)
        return chosen

    async def _choose(
        self, hosts: Sequence[DatabaseHost], result_of: Callable[[int], Awaitable[PooledConnection]], order: _HostOrder
    ) -> PooledConnection:
        fallback: int | None = None  # the attempt whose outcome counts if no server is preferred
        for number, host in enumerate(hosts):
            try:
                connection = await result_of(number)
            except DRIVER_ERRORS as error:
                order.note_failure(host, error)
                # A proxy may refuse because it has lost its server, and clients pile up in a pooler whose server is
                # silent. But it may also be the busy pooler of the writer, so its error is a better outcome than a
                # read-only server.
                if _is_down_or_full(error) or (is_pooler_full(error) and not order.is_live_writer(host)):
                    fallback = number
                    continue
                has_alternative = fallback is not None or host is not hosts[-1]
                if _allows_next(error) and has_alternative:
                    continue
                raise
            if self._is_preferred(connection):
                order.note_success(host)
                return connection
            if fallback is None:
                fallback = number
        assert fallback is not None
        return await result_of(fallback)

    def _is_preferred(self, connection: PooledConnection) -> bool:
        if self._seeks_writer:
            return not connection.is_read_only
        return connection.is_standby or self._target != "prefer-standby"


def _allows_next(error: BaseException) -> bool:
    """Return whether the search goes on after an error; a refused login, for example, ends it."""
    return isinstance(error, asyncpg.TargetServerAttributeNotMatched) or is_server_down(error)


def _is_down_or_full(error: BaseException) -> bool:
    """Return whether a refusal is temporary, but does not tell which of the two is its cause."""
    return is_temporary_refusal(error) and not is_server_down(error) and not is_server_full(error)


class _HostOrder:
    """Orders some hosts by the outcomes of earlier attempts."""

    def __init__(self, *, seeks_writer: bool) -> None:
        self._seeks_writer = seeks_writer
        self._writer: DatabaseHost | None = None
        self._silent_until: dict[DatabaseHost, float] = {}

    def sorted(self, hosts: Sequence[DatabaseHost]) -> list[DatabaseHost]:
        now_s = monotonic()
        return sorted(hosts, key=lambda host: (now_s < self._silent_until.get(host, 0.0), host != self._writer))

    def is_live_writer(self, host: DatabaseHost) -> bool:
        """Return whether a host was the last writer, and has not timed out since."""
        return host == self._writer and host not in self._silent_until

    def note_success(self, host: DatabaseHost) -> None:
        self._silent_until.pop(host, None)
        # Replicas keep their order, by which the operator prefers a near one, or DNS spreads the load.
        if self._seeks_writer:
            self._writer = host

    def note_failure(self, host: DatabaseHost, error: BaseException) -> None:
        if isinstance(error, TimeoutError):
            self._silent_until[host] = monotonic() + _SILENT_LAST_S
        # A former writer that refuses logins would otherwise end every search.
        if host == self._writer and not _allows_next(error) and not is_temporary_refusal(error):
            self._writer = None


@lru_cache(64)
def _order_of(_hosts: frozenset[DatabaseHost], *, seeks_writer: bool) -> _HostOrder:
    """Return the order of some hosts, which all pools and single sessions of the process share."""
    return _HostOrder(seeks_writer=seeks_writer)


class _OverlappingAttempts:
    """Starts attempts to connect when their result is needed, or while an earlier one is slow."""

    def __init__(self, attempts: Sequence[Callable[[], Coroutine[Any, Any, PooledConnection]]]) -> None:
        self._waiting = list(attempts)
        self._started: list[asyncio.Task[PooledConnection]] = []

    async def result(self, number: int) -> PooledConnection:
        """Wait for an attempt, after all earlier ones."""
        if number == len(self._started):
            self._start_next()
        while self._waiting:
            await until_done(self._started[number], timeout_s=_HEAD_START_S)
            if self._started[number].done():
                break
            self._start_next()
        return await self._started[number]

    def abandon(self, *, keep: PooledConnection | None) -> None:
        """Cancel the attempts that still run, and close all connections but one."""

        def close(attempt: asyncio.Task[PooledConnection]) -> None:
            has_connected = not attempt.cancelled() and attempt.exception() is None
            if has_connected and attempt.result() is not keep:
                attempt.result().terminate()

        for attempt in self._started:
            attempt.cancel()
            attempt.add_done_callback(close)
        self._started.clear()  # their errors refer to this object

    def _start_next(self) -> None:
        self._started.append(asyncio.create_task(self._waiting.pop(0)()))


class _PinnedLoop:
    """The running event loop, except that it connects to one IP address whatever the host's name.

    The driver lacks libpq's ``hostaddr``, and needs the name for TLS. Its requests to cancel a statement use this too.
    """

    def __init__(self, address: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._address = address

    def create_connection(self, factory: Any, host: str, port: int, **options: Any) -> Any:
        if options.get("ssl"):
            options["server_hostname"] = host
        return self._loop.create_connection(factory, self._address, port, **options)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    # The driver passes its loop to ``asyncio.current_task``, which looks it up in a dictionary.
    def __eq__(self, other: object) -> bool:
        return other is self or other is self._loop

    def __hash__(self) -> int:
        return hash(self._loop)
