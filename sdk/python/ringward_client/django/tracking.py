"""Observes Django's connections: delivers marks after their commit, and installs the triggers with ``migrate``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

from django.db import connections
from django.db.backends.signals import connection_created
from django.db.models.signals import post_migrate, pre_migrate
from django.db.transaction import atomic

from ..outbox.committed import deliver_committed
from ..outbox.receipts import Observer, Receipt
from ..outbox.tables import DIALECTS
from ..outbox.triggers.installation import MigrationRun, audit
from .database import DjangoDatabase, DjangoTransaction, has_table
from .outbox import delivery_of
from .testing import is_test_database, may_deliver

_TABLES = ("ringward_outbox", "ringward_leases")
_is_insert = re.compile(r"\s*(?:INSERT|REPLACE)\b", re.IGNORECASE).match


def observe(application: Any) -> None:
    """Give each connection a tracker, and listen for migrations.

    ``migrate`` sends its signals once for each application, so only those for this application are used.
    """
    connection_created.connect(_connected)
    for connection in connections.all(initialized_only=True):
        _connected(connection=connection)
    pre_migrate.connect(_before_migrations, sender=application)
    post_migrate.connect(_after_migrations, sender=application)


class Tracker:
    """An execute wrapper that delivers the marks of a connection's statements after their commit.

    Attributes:
        migration: The running migration. While there is one, marks are left to the worker.
    """

    def __init__(self, connection: Any) -> None:
        self.migration: MigrationRun | None = None
        self._connection = connection
        self._receipts: set[Receipt] = set()

    def __call__(self, execute: Callable[..., Any], statement: Any, values: Any, many: bool, context: Any) -> Any:
        """Run a statement."""
        connection = self._connection
        cursor = context["cursor"]
        text = str(statement)
        if self.migration:
            self.migration.before(text)
            result = execute(statement, values, many, context)
            self.migration.after(text)
            return result
        is_sqlite = connection.vendor == "sqlite"
        observer = Observer(connection.connection, text, is_sqlite=is_sqlite)
        result = execute(statement, values, many, context)
        receipts = observer.receipts(cursor)
        if receipts and is_sqlite and not connection.in_atomic_block and (cursor.description or _is_insert(text)):
            # RETURNING commits when its rows have been read, and a delivery would change last_insert_rowid().
            self._receipts.update(receipts)
            cursor.close = lambda: self._close(cursor)
        elif receipts:
            self._deliver_on_commit(receipts)
        return result

    def _deliver_on_commit(self, receipts: Iterable[Receipt] = ()) -> None:
        """Deliver some marks after the current transaction commits.

        Each call adds a callback, since a rollback to a savepoint drops some. The first callback that runs delivers
        everything. Receipts of a transaction that was rolled back are kept until then, which is harmless: their marks
        are gone.
        """
        self._receipts.update(receipts)
        if self._connection.in_atomic_block or self._connection.get_autocommit():
            self._connection.on_commit(self._deliver, robust=True)
        else:  # on_commit refuses manual transactions, but their callbacks run when autocommit is back
            self._connection.run_on_commit.append((set(), self._deliver, True))

    def _close(self, cursor: Any) -> None:
        """Close a cursor with its class's own method, and then deliver the marks of its statement."""
        del cursor.close
        cursor.close()
        self._deliver_on_commit()

    def _deliver(self) -> None:
        if not self._connection.in_atomic_block and _is_in_transaction(self._connection.connection):
            return
        receipts = self._receipts
        self._receipts = set()
        if receipts and may_deliver(self._connection.alias):
            deliver_committed(delivery_of(self._connection.alias), receipts)


def _tracker_of(connection: Any) -> Tracker:
    """Return the tracker of a connection, adding one if needed.

    It is inserted as the first execute wrapper, since Django removes the last one when a wrapper's block ends.
    """
    wrappers = connection.execute_wrappers
    found = next((each for each in wrappers if isinstance(each, Tracker)), None)
    if not found:
        found = Tracker(connection)
        wrappers.insert(0, found)
        _keep_outbox_in_flush(connection)
    return found


def _keep_outbox_in_flush(connection: Any) -> None:
    """Make ``flush`` leave the outbox alone, so that its deletions are delivered like any others.

    Otherwise the grants of the flushed rows would stay, and apply to the new rows that reuse their ids.
    """
    operations = connection.ops

    def sql_flush(style: Any, tables: Iterable[str], **options: Any) -> Any:
        return type(operations).sql_flush(
            operations, style, [each for each in tables if each not in _TABLES], **options
        )

    def execute_sql_flush(statements: Any) -> None:
        type(operations).execute_sql_flush(operations, statements)
        # What a test could not deliver must not reach the tenant of the next one.
        if is_test_database(connection.alias) and has_table(_TABLES[0], connection.alias):
            for table in _TABLES:
                DjangoTransaction(connection.alias).execute(f"DELETE FROM {table}")  # noqa: S608 - constants

    vars(operations).update(sql_flush=sql_flush, execute_sql_flush=execute_sql_flush)


def _is_in_transaction(driver: Any) -> bool:
    """Return whether the driver is in a transaction, which a delivery would commit.

    Django doesn't know of a BEGIN in raw SQL.
    """
    return bool(driver.in_transaction if hasattr(driver, "in_transaction") else driver.info.transaction_status)


def _connected(*, connection: Any, **_: object) -> None:
    if connection.vendor in DIALECTS:
        _tracker_of(connection)


def _before_migrations(*, using: str, **_: object) -> None:
    if connections[using].vendor in DIALECTS:
        with atomic(using):
            _tracker_of(connections[using]).migration = MigrationRun(DjangoDatabase(using), DjangoTransaction(using))


def _after_migrations(*, using: str, **_: object) -> None:
    if connections[using].vendor not in DIALECTS:
        return
    tracker = _tracker_of(connections[using])
    # ``flush`` sends this signal too, without a migration.
    if not tracker.migration:
        return
    migration = tracker.migration
    tracker.migration = None
    with atomic(using):
        migration.finish()
    audit(DjangoDatabase(using), DjangoTransaction(using)).log()
