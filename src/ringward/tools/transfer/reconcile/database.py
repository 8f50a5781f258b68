"""Runs queries on an application's PostgreSQL or SQLite database, in read-only transactions.

A query is always a subquery of our statement. So it can only be a SELECT, and a condition on its columns can use the
indexes of its tables.
"""
# ruff: noqa: S608 - the query is the operator's own; names are quoted, and values are parameters

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
from collections.abc import Awaitable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from pathlib import Path
from typing import Protocol

from ringward.config.postgres_uri import is_postgres_address
from ringward.config.postgres_warnings import foreign_uri
from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of, is_row_security
from ringward.storage.postgres.pool.sessions import connect_to_foreign
from ringward.storage.postgres.settings import place_of
from ringward.tools.transfer.files.columns import Cells
from ringward.tools.transfer.reconcile.queries import without_terminator
from ringward.tools.transfer.slow_queries import warn_if_slow

Conditions = Mapping[str, Collection[str]]
"""The allowed values, as texts, of each column to filter on."""

_BUSY_TIMEOUT_S = 30.0
_ROWS_AT_ONCE = 10_000
_ROW_SECURITY_HINT = (
    "; hidden rows would count as deleted, so connect as a role that sees all, as after ALTER ROLE name BYPASSRLS"
)

_MAY_HOLD_PASSWORD = re.compile(r"://|@|=|^(postgres(ql)?|jdbc):", re.IGNORECASE).search
_INTEGER = re.compile(r"-?[0-9]{1,19}").fullmatch
_REAL = re.compile(r"-?[0-9]+(\.[0-9]+)?(e[+-][0-9]{1,3})?").fullmatch
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").fullmatch


class ReadFailed(Exception):
    """The database cannot be opened, or a query failed.

    The message contains no password.
    """


class SqlDatabase(Protocol):
    """A connection to a database, whose methods all raise ReadFailed on an error."""

    def snapshot(self) -> AbstractContextManager[None]:
        """Return a context in which all queries see one state; ``columns`` and ``rows`` must be called inside it."""
        ...

    def columns(self, sql: str) -> Sequence[str]:
        """Return the names of a query's columns, without reading its rows."""
        ...

    def rows(self, sql: str, where: Conditions) -> Iterator[Cells]:
        """Yield the rows that meet all conditions, and perhaps others, as texts; NULL is empty."""
        ...

    def close(self) -> None:
        """Close the connection."""
        ...


class Shards:
    """A ``SqlDatabase`` with the rows of one or more, each from a snapshot of its own."""

    def __init__(self, places: Sequence[str]) -> None:
        with ExitStack() as stack:
            self._databases = [stack.enter_context(closing(open_database(each))) for each in places]
            self._opened = stack.pop_all()

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """See SqlDatabase."""
        with ExitStack() as stack:
            for each in self._databases:
                stack.enter_context(each.snapshot())
            yield

    def columns(self, sql: str) -> Sequence[str]:
        """See SqlDatabase."""
        first, *others = (each.columns(sql) for each in self._databases)
        other = next((each for each in others if each != first), None)
        if other:
            raise ReadFailed(f"the shards return different columns, {first} and {other}; name them in the query")
        return first

    def rows(self, sql: str, where: Conditions) -> Iterator[Cells]:
        """See SqlDatabase."""
        for each in self._databases:
            yield from each.rows(sql, where)

    def close(self) -> None:
        """See SqlDatabase."""
        self._opened.close()


def open_database(place: str) -> SqlDatabase:
    """Connect to a PostgreSQL address or open a SQLite file, or raise ReadFailed."""
    if is_postgres_address(place):
        return _Postgres(place)
    # The error for a missing SQLite file quotes the path, which must not reveal a password in a mistyped address.
    if _MAY_HOLD_PASSWORD(place) and not Path(place).is_file():
        raise ReadFailed("expected postgres://user:password@host:port/database, or the path of a SQLite file")
    return _Sqlite(place)


class _Postgres:
    def __init__(self, address: str) -> None:
        try:
            uri = foreign_uri(address)
        except ValueError as error:
            raise ReadFailed(f"the address of the database cannot be read: {error}") from error
        self._place = place_of(uri)
        self._types: dict[str, dict[str, str]] = {}
        self._runner = asyncio.Runner()
        try:
            self._connection = self._run(connect_to_foreign(uri, "reconcile", ReadFailed))
        except BaseException:
            self._runner.close()
            raise

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        transaction = self._connection.transaction(isolation="repeatable_read", readonly=True)
        self._run(transaction.start())
        # All rows are read, so the first need not come soon. Compiling for each batch costs more than it saves.
        self._run(self._connection.execute("SET LOCAL cursor_tuple_fraction = 1; SET LOCAL jit = off"))
        self._run(self._connection.execute("SET LOCAL extra_float_digits = 1"))  # less would round numbers
        self._run(self._connection.execute("SET LOCAL row_security = off"))  # a policy raises instead of hiding rows
        yield
        self._run(transaction.rollback())  # after an error, `close` ends it

    def columns(self, sql: str) -> Sequence[str]:
        statement = self._run(self._connection.prepare(f"SELECT * FROM {_subquery(sql)}"))
        if statement.get_parameters():
            raise ReadFailed("a query cannot have parameters such as $1")
        self._types[sql] = {each.name: each.type.name for each in statement.get_attributes()}
        return [each.name for each in statement.get_attributes()]

    def rows(self, sql: str, where: Conditions) -> Iterator[Cells]:
        types = self._types[sql]
        cells = ", ".join(f"coalesce({_column(name)}::text, '')" for name in types)
        tests = ["true"]
        values = []
        for number, (name, texts) in enumerate(where.items(), 1):
            kind, typed = _postgres_values(types[name], texts)
            cast = "::text" if kind == "text" else ""
            tests.append(f"{_column(name)}{cast} = ANY(${number}::{kind}[])")
            values.append(typed)
        statement = f"SELECT {cells} FROM {_subquery(sql)} WHERE {' AND '.join(tests)}"
        cursor = self._run(self._connection.cursor(statement, *values))
        while rows := self._run(cursor.fetch(_ROWS_AT_ONCE)):
            yield from map(tuple, rows)

    def close(self) -> None:
        self._connection.terminate()
        self._runner.close()

    def _run[T](self, work: Awaitable[T]) -> T:
        # Pass the result through a list. If the task returned it, asyncio.Runner would build a repr of all the rows
        # when it restores the handler of SIGINT.
        results: list[T] = []

        async def wait() -> None:
            results.append(await warn_if_slow(work, self._place))

        try:
            self._runner.run(wait())
        except DRIVER_ERRORS as error:
            hint = _ROW_SECURITY_HINT if is_row_security(error) else ""
            raise ReadFailed(f"{self._place}: {cause_of(error)}{hint}") from error
        return results.pop()


class _Sqlite:
    def __init__(self, place: str) -> None:
        self._place = place
        path = Path(place).absolute()
        if not path.is_file():
            raise ReadFailed(f"{place}: no such file; expected a SQLite file or a postgres:// address")
        with self._translated():
            uri = f"{path.as_uri()}?mode=ro"
            self._connection = sqlite3.connect(uri, uri=True, timeout=_BUSY_TIMEOUT_S, isolation_level=None)

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        with self._translated():
            self._connection.execute("BEGIN")
        yield
        with self._translated():
            self._connection.execute("ROLLBACK")  # after an error, `close` ends it

    def columns(self, sql: str) -> Sequence[str]:
        with self._translated():
            return [each[0] for each in self._connection.execute(f"SELECT * FROM {_subquery(sql)} LIMIT 0").description]

    def rows(self, sql: str, where: Conditions) -> Iterator[Cells]:
        tests = ["1", *(f"{_column(name)} IN (SELECT value FROM json_each(?))" for name in where)]
        statement = f"SELECT * FROM {_subquery(sql)} WHERE {' AND '.join(tests)}"
        with self._translated():
            for row in self._connection.execute(statement, [*map(_sqlite_values, where.values())]):
                yield [cell if type(cell) is str else _sqlite_text(cell) for cell in row]

    def close(self) -> None:
        self._connection.close()

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, UnicodeEncodeError) as error:
            raise ReadFailed(f"{self._place}: {error}") from error


def _subquery(sql: str) -> str:
    return f"({without_terminator(sql)}\n) AS q"  # the line break ends a comment


def _column(name: str) -> str:
    return 'q."{}"'.format(name.replace('"', '""'))


def _postgres_values(column_type: str, texts: Collection[str]) -> tuple[str, Sequence[object]]:
    """Return the type to compare a column as, so that its index is used, and the texts that are values of that type."""
    if column_type in ("int2", "int4", "int8"):
        return "int8", [number for number in map(int, filter(_INTEGER, texts)) if -(2**63) <= number < 2**63]
    if column_type == "uuid":
        return "uuid", [*filter(_UUID, texts)]
    return "text", [*texts]


def _sqlite_values(texts: Collection[str]) -> str:
    """Return a JSON list of the texts and the numbers among them, since any column may hold either."""
    numbers = [int(text) if _INTEGER(text) else float(text) for text in filter(_REAL, texts)]
    return json.dumps([*texts, *(number for number in numbers if abs(number) != float("inf"))], ensure_ascii=False)


def _sqlite_text(cell: object) -> str:
    if isinstance(cell, bytes):
        raise ReadFailed(f"a column holds the BLOB {cell[:20]!r}; convert it in the query, as with lower(hex(id))")
    return "" if cell is None else str(cell)
