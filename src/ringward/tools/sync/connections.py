"""Runs statements in the application's database, on one blocking connection for each thread."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import asyncpg
from asyncpg.prepared_stmt import PreparedStatement
from cachetools import LRUCache

from ringward.config.postgres_uri import is_postgres_address
from ringward.config.postgres_warnings import foreign_uri
from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of, is_row_security
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.sessions import connect_to_foreign
from ringward.storage.postgres.settings import place_of

SCHEMA = "ringward_sync"

_ROWS_AT_ONCE = 10_000
_STATEMENTS_KEPT = 100
# Each setting lasts for one transaction, so that a pooler may be in between. The outbox grows and shrinks a
# thousandfold within seconds, so no plan is kept. The last three decide what a value's text is.
_SETTINGS = f"""
SET LOCAL row_security = off; SET LOCAL jit = off; SET LOCAL plan_cache_mode = force_custom_plan;
SET LOCAL cursor_tuple_fraction = 1; SET LOCAL lock_timeout = '2s'; SET LOCAL statement_timeout = 0;
SET LOCAL standard_conforming_strings = on; SET LOCAL extra_float_digits = 1; SET LOCAL TimeZone = 'UTC';
SELECT set_config('search_path', concat_ws(', ', '{SCHEMA}', nullif(current_setting('search_path'), '')), true)
"""


class SyncFailed(Exception):
    """The database cannot be reached or used. The message contains no password."""


class StatementFailed(SyncFailed):
    """The database has refused a statement, so that other statements may succeed.

    Attributes:
        sqlstate: PostgreSQL's code for the error.
        cause: Its message.
    """

    def __init__(self, place: str, error: asyncpg.PostgresError) -> None:
        self.sqlstate = str(getattr(error, "sqlstate", ""))
        self.cause = cause_of(error)
        if is_row_security(error):
            self.cause += "; hidden rows would count as deleted, so connect as a role with BYPASSRLS"
        super().__init__(f"{place}: {self.cause}")


class BlockingConnection:
    """The connection of one thread. It is opened when it is needed, also after a failure.

    Its methods raise SyncFailed.
    """

    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._loop = asyncio.new_event_loop()
        self._driver: PooledConnection | None = None
        self._prepared: LRUCache[str, PreparedStatement] = LRUCache(_STATEMENTS_KEPT)

    @contextmanager
    def transaction(self, *, is_snapshot: bool = False, then: str = "") -> Iterator[None]:
        """Run the block in a transaction.

        Args:
            then: A first statement, which costs no round trip of its own.
        """
        if self._driver is None or self._driver.is_closed():
            self._driver = self._run(connect_to_foreign(self._uri, "sync", SyncFailed))
            self._driver.is_time_limited = False
            self._prepared.clear()
        driver = self._driver
        if is_snapshot:
            begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
        else:  # the rows that a frozen worker has locked must not stop the others for long
            begin = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '3s'"
        try:
            self._run(driver.execute(f"{begin}; {_SETTINGS}; {then}"))
            yield
            self._run(driver.execute("COMMIT"))
        except StatementFailed:
            self._prepared.clear()  # a migration may have changed the type of a result
            self._run(driver.execute("ROLLBACK"))
            raise
        except BaseException:
            driver.terminate()  # a statement may still be running
            raise

    def run_script(self, statements: str) -> None:
        """Run several statements without parameters."""
        assert self._driver
        self._run(self._driver.execute(statements))

    def fetch(self, statement: str, *values: object) -> Sequence[Any]:
        """Return the rows of a statement whose parameters are ``$1`` and so on."""
        assert self._driver
        # Behind a pooler, the next transaction may get a session that lacks the prepared statement.
        if not (values and self._driver.is_direct):
            return self._run(self._driver.fetch(statement, *values))
        if statement not in self._prepared:
            self._prepared[statement] = self._run(self._driver.prepare(statement))
        return self._run(self._prepared[statement].fetch(*values))

    def stream(self, statement: str, *values: object) -> Iterator[Any]:
        """Yield any number of rows."""
        assert self._driver
        cursor = self._run(self._driver.cursor(statement, *values))
        while rows := self._run(cursor.fetch(_ROWS_AT_ONCE)):
            yield from rows

    def close(self) -> None:
        """Close the connection for good."""
        if self._driver:
            self._driver.terminate()
        self._loop.run_until_complete(asyncio.sleep(0))  # the socket is closed in the loop's next iteration
        self._loop.close()

    def _run[T](self, work: Awaitable[T]) -> T:
        try:
            return self._loop.run_until_complete(work)
        except DRIVER_ERRORS as error:
            is_open = self._driver is not None and not self._driver.is_closed()
            if is_open and isinstance(error, asyncpg.PostgresError):
                raise StatementFailed(place_of(self._uri), error) from error
            raise SyncFailed(f"{place_of(self._uri)}: {cause_of(error)}") from error


class Connections:
    """The connections to one database.

    Raises:
        SyncFailed: The address is invalid.
    """

    def __init__(self, address: str) -> None:
        if not is_postgres_address(address):
            raise SyncFailed("expected the application's database as postgres://user@host:port/database")
        try:
            self._uri = foreign_uri(address)
        except ValueError as error:
            raise SyncFailed(f"the address of the database cannot be read: {error}") from error
        self._of_thread = threading.local()

    @property
    def current(self) -> BlockingConnection:
        """The connection of the calling thread."""
        if not hasattr(self._of_thread, "connection"):
            self._of_thread.connection = BlockingConnection(self._uri)
        connection: BlockingConnection = self._of_thread.connection
        return connection

    def close(self) -> None:
        """Close the connection of the calling thread."""
        self.current.close()
        del self._of_thread.connection
