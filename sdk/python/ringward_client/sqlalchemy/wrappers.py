"""Marks the entities that an INSERT, UPDATE or DELETE of an engine changes, for the types that have no triggers yet.

The declared columns of the rows are read before the statement, with a lock, and after it; what differs is marked.
"""
# ruff: noqa: SLF001 - a statement has no public way to its conditions and options

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from sqlalchemy import Delete, Insert, Update, or_, select, tuple_
from sqlalchemy.exc import InvalidRequestError

from ..keys import id_text
from ..outbox.tables import WRITE_LOCK, batches, quoted
from ..outbox.wrappers import TableWatch, WrappedTypes, is_unstable, last_generated_key, mark_changes, table_watches
from .database import SqlalchemyDatabase, SqlalchemyTransaction

_MAX_PARAMETERS = 30_000  # asyncpg takes 32 767


class _Before(NamedTuple):
    """The state before a statement.

    Attributes:
        rows: For each watch its rows: the key and the columns, followed by the primary key.
        highest: For an INSERT, a number below the keys that it generates.
    """

    watches: Sequence[TableWatch]
    rows: Sequence[Sequence[Any]]
    highest: int | None = None


class Wrappers:
    """Marks the changes of an engine's statements.

    Attributes:
        marked: The entities that each connection's transaction has marked.
    """

    def __init__(self, database: SqlalchemyDatabase) -> None:
        self.types = WrappedTypes()
        self.marked: WeakKeyDictionary[Any, dict[str, bool]] = WeakKeyDictionary()
        self._database = database
        self._before: WeakKeyDictionary[Any, tuple[Any, _Before]] = WeakKeyDictionary()

    @cached_property
    def watches(self) -> Mapping[Any, Sequence[TableWatch]]:
        """The watches of each table."""
        found = defaultdict(list)
        for watch in table_watches(self._database.declarations.values()):
            found[watch.table].append(watch)
        return found

    def before_execute(self, connection: Any, statement: Any, many: Any, single: Any) -> tuple[Any, ...]:
        """Read the rows that a statement will change; return the statement, restricted to them.

        Args:
            many: The sets of parameters if the statement runs several times.
            single: The parameters if it runs once.
        """
        # Discard what a failed statement has left.
        self._before.pop(connection, None)
        parameters = many or [single]
        watches = [each for each in self.watches.get(statement.table, ()) if _concerns(each, statement, parameters[0])]
        transaction = SqlalchemyTransaction(connection)
        watches = [each for each in watches if each.type in self.types.get(self._database, transaction)]
        if not watches:
            return statement, many, single
        if transaction.is_sqlite:
            transaction.execute(WRITE_LOCK)
        if isinstance(statement, Insert):
            before = _Before(watches, [[] for _ in watches], _last_key(connection, watches[0].table, parameters[0]))
        else:
            statement, is_stable = _with_stable_conditions(connection, statement, parameters)
            before = _Before(watches, [_locked_rows(connection, watch, statement, parameters) for watch in watches])
            # Another transaction could make more rows match after the read. SQLite has only one writer.
            if is_stable and not (transaction.is_sqlite or many or single):
                statement = _restricted(statement, before)
        self._before[connection] = statement, before
        return statement, many, single

    def after_execute(
        self, connection: Any, statement: Any, _many: Any, _single: Any, _options: Any, result: Any
    ) -> None:
        """Mark what the statement has changed."""
        if connection not in self._before or self._before[connection][0] is not statement:
            return
        before = self._before.pop(connection)[1]
        changes: dict[str, bool] = defaultdict(bool)
        for watch, rows in zip(before.watches, before.rows, strict=True):
            for entity, is_deleted in _changes(connection, watch, rows, result, before.highest).items():
                changes[entity] |= is_deleted
        if changes:
            mark_changes(SqlalchemyTransaction(connection), changes)
            self.marked.setdefault(connection, {}).update(changes)


def _concerns(watch: TableWatch, statement: Any, parameters: Mapping[str, object]) -> bool:
    """Return whether a statement may change the columns of a watch."""
    if isinstance(statement, Delete):
        return True
    if isinstance(statement, Insert) or not watch.columns:
        return bool(watch.columns)
    # A flush names the columns that it sets in its parameters. Any other UPDATE may set any column.
    if not parameters or getattr(statement, "_values", True) or getattr(statement, "_ordered_values", None):
        return True
    return any(
        each.key in parameters or each.onupdate is not None or each.server_onupdate is not None
        for each in (watch.key, *watch.columns)
    )


def _last_key(connection: Any, table: Any, parameters: Mapping[str, object]) -> int | None:
    """Return a number below the keys that an INSERT generates; None unless the database generates them."""
    key = table.autoincrement_column
    names = connection.dialect.identifier_preparer
    if key is None or parameters.get(key.key) is not None:
        return None
    return last_generated_key(
        SqlalchemyTransaction(connection),
        quoted(connection.schema_for_object(table), table.name),
        key.name,
        names.quote(key.name),
    )


def _selected(watch: TableWatch) -> Any:
    return select(*(each.label(None) for each in (watch.key, *watch.columns, *watch.table.primary_key)))


def _locked_rows(connection: Any, watch: TableWatch, statement: Any, parameters: Iterable[Any]) -> list[Any]:
    query = _selected(watch).with_for_update(of=watch.table, key_share=isinstance(statement, Update))
    return [row for each in parameters for row in connection.execute(_matching(query, statement), each)]


def _matching(query: Any, statement: Any) -> Any:
    """Give a query the conditions of a statement, including those of ``with_loader_criteria``."""
    entity = statement.entity_description.get("entity") if statement._with_options else None
    if entity:
        query = query.select_from(entity).options(*statement._with_options)
    return query.where(*statement._where_criteria)


def _with_stable_conditions(connection: Any, statement: Any, parameters: Sequence[Any]) -> tuple[Any, bool]:
    """Replace unstable conditions, such as random ones, by the keys that they select once.

    Returns:
        The statement, and whether all its conditions are now stable.
    """
    conditions = statement._where_criteria
    key = [*statement.table.primary_key]
    stable = tuple(each for each in conditions if not is_unstable(str(each.compile(dialect=connection.dialect))))
    if len(stable) == len(conditions) or not key or any(parameters):
        return statement, len(stable) == len(conditions)
    keys = [*map(tuple, connection.execute(_matching(select(*key), statement)))]
    if len(keys) * len(key) * 2 > _MAX_PARAMETERS:
        return statement, False
    statement = statement.where()
    statement._where_criteria = stable
    return statement.where(key[0].in_([each for (each,) in keys]) if len(key) == 1 else tuple_(*key).in_(keys)), True


def _restricted(statement: Any, before: _Before) -> Any:
    """Restrict a statement to the entities whose rows were read, so that it changes none that begins to match later."""
    for watch, rows in zip(before.watches, before.rows, strict=True):
        if len(rows) * len(before.watches) < _MAX_PARAMETERS:
            statement = statement.where(or_(watch.key.in_([*{row[0] for row in rows} - {None}]), watch.key.is_(None)))
    return statement


def _changes(
    connection: Any, watch: TableWatch, rows: Sequence[Any], result: Any, highest: int | None
) -> dict[str, bool]:
    """Return the entities that a statement has changed, as ``TableWatch.changes`` does.

    Rows that can't be found again count as changed.
    """
    width = 1 + len(watch.columns)
    context = result.context
    key = [*watch.table.primary_key]
    before = [row[:width] for row in rows]
    # An INSERT of several rows names its parameters ``column_m0``, ``column_m1`` and so on.
    names = re.compile(rf"{re.escape(watch.key.key)}(_m\d+)?").fullmatch
    written = [(value,) for each in context.compiled_parameters for name, value in each.items() if names(name)]
    # Rows are read again only by a primary key of one column. Without one, mark all that were read or written.
    if len(key) != 1:
        return watch.changes([], [*before, *written])
    keys = [row[width] for row in rows] if not context.isinsert else _inserted_keys(result)
    conditions = [key[0].in_(part) for part in batches(keys)]
    # SQLAlchemy does not know the generated keys, so read all rows above the earlier highest key.
    if highest is not None and not keys:
        conditions.append(key[0] > highest)
    after = [row[:width] for each in conditions for row in connection.execute(_selected(watch).where(each))]
    found = {id_text(row[0]) for row in after}
    return watch.changes([], [row for row in written if id_text(row[0]) not in found]) | watch.changes(before, after)


def _inserted_keys(result: Any) -> list[object]:
    """Return the keys of the inserted rows; empty unless SQLAlchemy knows all of them."""
    try:
        keys = [row[0] for row in result.inserted_primary_key_rows]
    except InvalidRequestError:  # the statement returns rows of its own
        return []
    return [] if None in keys else keys
