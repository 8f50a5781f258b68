"""Counts what each statement of a store reads, and records which lines of the store have run statements."""

from __future__ import annotations

import ast
import sys
from collections import Counter
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from ringward import storage
from ringward.storage.postgres.pool.connection import PooledConnection

STORAGE = Path(storage.__file__).parent

# A table counts the rows of its sequential scans, and an index the entries that it has returned.
_ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class WHERE relnamespace = 'ringward'::regnamespace
"""
_RUNS_SQL = {"fetch", "fetchval", "fetchrow", "execute", "fetch_at_time", "_fetch"}


class PostgresMeter:
    """Counts rows. The server shows them only within a transaction, so each statement gets one."""

    weight = 1

    def __init__(self):
        self.lines = set()

    @contextmanager
    def counting(self, _store):
        rows = Counter()
        execute = PooledConnection.execute
        measuring = set()

        async def measured(connection, query, run):
            self._note_callers()
            if connection in measuring or query.startswith(("BEGIN", "ROLLBACK")):
                return await run()
            measuring.add(connection)
            try:
                is_alone = not connection.is_in_transaction()
                if is_alone:
                    await execute(connection, "BEGIN")
                before = await connection.fetchval(_ROWS_READ)
                is_commit = query == "COMMIT"
                # The trigger of the history would otherwise run within COMMIT, after which nothing can be counted.
                result = await (execute(connection, "SET CONSTRAINTS ALL IMMEDIATE") if is_commit else run())
                rows[query] += await connection.fetchval(_ROWS_READ) - before
                if is_alone:
                    await execute(connection, "COMMIT")
                return await run() if is_commit else result
            finally:
                measuring.remove(connection)

        def wrapped(method):
            return lambda self, query, *more, **options: measured(
                self, query, lambda: method(self, query, *more, **options)
            )

        # The driver runs each statement that has rows or parameters through ``_execute``.
        with patch.multiple(PooledConnection, execute=wrapped(execute), _execute=wrapped(PooledConnection._execute)):
            yield rows

    def _note_callers(self):
        frame = sys._getframe()
        while frame := frame.f_back:
            self.lines.add((frame.f_code.co_filename, frame.f_lineno))

    def functions_with_unused_statements(self, files):
        """Yield ``file: function`` for each awaited statement that has not run."""
        for file in files:
            for function in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
                if isinstance(function, ast.AsyncFunctionDef):
                    for call in filter(_runs_sql, ast.walk(function)):
                        if self.lines.isdisjoint((str(file), line) for line in range(call.lineno, call.end_lineno + 1)):
                            yield f"{file.relative_to(STORAGE)}: {function.name}"


def _runs_sql(node):
    if not (isinstance(node, ast.Await) and isinstance(node.value, ast.Call)):
        return False
    called = node.value.func
    return getattr(called, "attr", getattr(called, "id", "")) in _RUNS_SQL


class SqliteMeter:
    """SQLite counts no rows, but the steps of its virtual machine. It takes ten of them for a row.

    Attributes:
        weight: How many rows it counts for one that is changed, or tested in several ways.
    """

    weight = 3

    @contextmanager
    def counting(self, store):
        rows = Counter()
        current = {}
        connections = {store._connections.reading, store._connections.writing}
        for connection in connections:

            def begin(statement, connection=connection):
                current[connection] = statement[:200]

            def count(connection=connection):
                rows[current.get(connection, "")] += 1

            connection.set_trace_callback(begin)
            connection.set_progress_handler(count, 10)
        try:
            yield rows
        finally:
            for connection in connections:
                connection.set_trace_callback(None)
                connection.set_progress_handler(None, 0)
