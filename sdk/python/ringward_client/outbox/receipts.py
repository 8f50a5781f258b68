"""Finds out, without a query, whether a statement's triggers left marks, so that they are delivered after the commit.

A *receipt* identifies those marks. On PostgreSQL the first trigger of a statement sends it as a notice. On SQLite the
connection's count of changed rows shows that a trigger has written, and the time before the statement identifies the
marks, since SQLite runs in this process. Marks that go unnoticed are left to the worker.
"""

from __future__ import annotations

import re
from collections import deque
from contextlib import closing
from importlib import import_module
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

NOTICE = "ringward: marked "
SQLITE_NOW = "(julianday('now') - 2440587.5) * 86400"

_receipt_in = re.compile(rf"{NOTICE}(\d+) ([\d.]+)").search
_fires_nothing = re.compile(
    r"\s*(?:SELECT|BEGIN|SAVEPOINT|RELEASE|(?:INSERT INTO|UPDATE|DELETE FROM) ringward_(?:outbox|leases))\b",
    re.IGNORECASE,
).match
_notices: WeakKeyDictionary[Any, deque[Any]] = WeakKeyDictionary()


class Receipt(NamedTuple):
    """Identifies the marks of a statement.

    Attributes:
        changed_at: On PostgreSQL, the time that the marks have. On SQLite, the earliest time they can have.
        first_id: On PostgreSQL, their lowest id.
    """

    changed_at: float
    first_id: int = 0


class Observer:
    """Observes one statement, and must be created just before it runs.

    Args:
        connection: The driver's connection.
    """

    def __init__(self, connection: Any, statement: object, *, is_sqlite: bool) -> None:
        self._connection = connection
        self._notices: Any = () if is_sqlite else _notices_of(connection)
        may_write = is_sqlite and not _fires_nothing(str(statement))
        self._before = (connection.total_changes, _sqlite_now()) if may_write else None

    def receipts(self, cursor: Any) -> list[Receipt]:
        """Return receipts for the marks that the statement has inserted.

        On SQLite, other triggers and cascades cause a receipt too.
        """
        if self._before:
            changes, began = self._before
            # ``total_changes`` includes the rows that triggers change, and ``rowcount`` does not.
            return [Receipt(began)] if self._connection.total_changes - changes > max(cursor.rowcount, 0) else []
        found = []
        for notice in [*self._notices]:
            if match := _receipt_in(str(notice)):
                self._notices.remove(notice)
                found.append(Receipt(float(match[2]), int(match[1])))
        return found


def _notices_of(connection: Any) -> Any:
    """Return the collection that receives a connection's notices.

    psycopg2 and pg8000 keep the latest notices themselves; psycopg and asyncpg need a callback.
    """
    if hasattr(connection, "notices"):
        return connection.notices
    if (notices := _notices.get(connection)) is None:
        notices = _notices[connection] = kept = deque[str]()

        def keep(text: str) -> None:
            if text.startswith(NOTICE):
                kept.append(text)

        if hasattr(connection, "add_notice_handler"):
            connection.add_notice_handler(lambda notice: keep(notice.message_primary or ""))
        elif hasattr(connection, "add_log_listener"):
            connection.add_log_listener(lambda _, notice: keep(notice.message or ""))
    return notices


def _sqlite_now() -> float:
    """Return the time on SQLite's clock, since a test may have frozen Python's."""
    with closing(import_module("sqlite3").connect(":memory:")) as clock:  # some builds of Python lack it
        return float(clock.execute(f"SELECT {SQLITE_NOW}").fetchone()[0])
