"""Observes an engine and its sessions, to deliver the marks of a transaction after its commit."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import cached_property
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, Delete, Insert, Update, event
from sqlalchemy.orm import Session

from ..declarations import InvalidDeclaration
from ..outbox.receipts import Observer, Receipt
from .database import SqlalchemyDatabase, schemas_of
from .migrations import after_create_all, before_drop_all

Deliver = Callable[[Collection[Receipt]], object]

_trackers: list[EngineTracker] = []
# The receipts of each connection. All trackers share them, since only the first that looks finds a notice.
_receipts: WeakKeyDictionary[Any, set[Receipt]] = WeakKeyDictionary()


class EngineTracker:
    """Listens to the events of an engine and its sessions until it is closed.

    Args:
        deliver: Called after a commit, with its receipts.
    """

    def __init__(self, base: Any, database: SqlalchemyDatabase, deliver: Deliver) -> None:
        engine = database.engine
        self._base = base
        self._database = database
        self._deliver = deliver
        self._observers: WeakKeyDictionary[Any, Observer] = WeakKeyDictionary()
        self._listeners: list[tuple[Any, str, Callable[..., Any]]] = [
            (engine, "before_execute", self._before_execute),
            (engine, "before_cursor_execute", self._before_cursor_execute),
            (engine, "after_cursor_execute", self._after_cursor_execute),
            (base.metadata, "after_create", self._after_create_all),
            (base.metadata, "before_drop", lambda _, connection, tables, **__: before_drop_all(connection, tables)),
            (Session, "after_begin", self._after_begin),
            (Session, "after_transaction_end", self._after_transaction_end),
            (Session, "after_commit", self._after_commit),
        ]
        for each in self._listeners:
            event.listen(*each)
        _trackers.append(self)

    def close(self) -> None:
        """Stop listening; a second call does nothing."""
        if self in _trackers:
            _trackers.remove(self)
            for each in self._listeners:
                event.remove(*each)

    def serves(self, connection: Connection, schemas: Mapping[str | None, str | None]) -> bool:
        """Return whether a connection with a ``schema_translate_map`` reaches this tracker's outbox and tables."""
        if connection.engine.pool is not self._database.engine.pool:
            return False
        ours = self._database.schemas
        return schemas == ours or all(
            schemas.get(each, each) == ours.get(each, each)
            for each in (None, *(table.schema for table in self._tables))
        )

    @cached_property
    def _tables(self) -> Collection[Any]:
        """The tables of the declared types, and those that hold their relationships."""
        declarations = self._database.declarations.values()
        return {table for each in declarations for table in (each.table, *(source.table for source in each.sources))}

    def _before_execute(self, connection: Any, statement: Any, _many: Any, _single: Any, options: Any) -> None:
        """Refuse a write to a schema that has no outbox."""
        if isinstance(statement, Insert | Update | Delete) and statement.table in self._tables:
            schemas = options.get("schema_translate_map") or {}
            if not any(each.serves(connection, schemas) for each in (self, *_trackers)):
                raise InvalidDeclaration(
                    f"no outbox would deliver this change of {statement.table}; create one for"
                    f" engine.execution_options(schema_translate_map={dict(schemas)}), with a tenant of its own"
                )

    def _before_cursor_execute(self, connection: Any, _cursor: Any, statement: str, *_: Any) -> None:
        driver = connection.connection.driver_connection
        is_sqlite = connection.dialect.name == "sqlite"
        self._observers[connection] = Observer(driver, statement, is_sqlite=is_sqlite)

    def _after_cursor_execute(self, connection: Any, cursor: Any, *_: Any) -> None:
        observer = self._observers.pop(connection, None)
        if observer is None:
            return
        if found := observer.receipts(cursor):
            _receipts.setdefault(connection, set()).update(found)

    def _after_create_all(self, _metadata: Any, connection: Any, tables: Any, **_: Any) -> None:
        after_create_all(connection, self._base, created=tables)

    def _after_begin(self, session: Session, _transaction: Any, connection: Any) -> None:
        # A session that is bound to a connection may be inside an outer transaction, which its commit does not end.
        if not isinstance(session.bind, Connection):
            session.info.setdefault((self, "connections"), []).append(connection)

    def _after_commit(self, session: Session) -> None:
        if not session.in_nested_transaction():
            ours = [each for each in session.info.get((self, "connections"), ()) if self.serves(each, schemas_of(each))]
            session.info[self, "committed"] = [receipt for each in ours for receipt in _receipts.get(each, ())]

    def _after_transaction_end(self, session: Session, transaction: Any) -> None:
        """Deliver what the session has committed, once its outermost transaction has ended.

        The session has returned its connection by now, so a full pool can't block the delivery.
        """
        if transaction.parent is None:
            session.info.pop((self, "connections"), None)
            if receipts := session.info.pop((self, "committed"), ()):
                self._deliver(receipts)
