"""Implements the outbox's database interface with SQLAlchemy."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from itertools import count
from typing import Any

import sqlalchemy as sa

from ..declarations import Declaration, InvalidDeclaration, Source
from ..keys import id_text
from ..outbox.tables import DIALECTS, naming_hidden_rows, quoted
from ..outbox.watches import Column, Watch, watches_of
from .columns import caseless_key, holds, is_stored_as_id, values_of
from .declared import declarations_of, source_conditions

_PLACES = {"qmark": "?", "format": "%s", "pyformat": "%s", "numeric_dollar": "${}", "numeric": ":{}"}
_OWN_TABLE = re.compile(r"\b(FROM|INTO|UPDATE) (ringward_outbox|ringward_leases)\b")


def schemas_of(bind: sa.Engine | sa.Connection) -> Mapping[str | None, str | None]:
    """Return the ``schema_translate_map``."""
    return bind.get_execution_options().get("schema_translate_map") or {}


class SqlalchemyDatabase:
    """Implements ``Database`` and ``Catalog``.

    Args:
        base: The declarative base, or its registry.
    """

    install_step = (
        "run python -m ringward_client MODULE:OUTBOX install, or create_all after you create the outbox, or Alembic"
        " with ringward_client.sqlalchemy.run_migrations"
    )
    bypass_step = "give the outbox a delivery_engine"

    def __init__(
        self,
        engine: sa.Engine,
        base: Any,
        *,
        schemas: Mapping[str | None, str | None],
        delivery_engine: sa.Engine | None = None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        if engine.dialect.name not in DIALECTS:
            raise InvalidDeclaration(f"the outbox needs PostgreSQL or SQLite, not {engine.dialect.name}")
        self.engine = engine
        self.delivery_engine = delivery_engine or engine
        self.schemas = schemas
        self._registry = getattr(base, "_sa_registry", None) or getattr(base, "registry", base)
        self._metadata = base.metadata
        self._sleep = sleep

    @cached_property
    def declarations(self) -> Mapping[str, Declaration]:
        """The declarations by entity type, resolved on first use, when all classes are mapped."""
        self._registry.configure()
        return declarations_of(self._registry.mappers)

    @cached_property
    def watches(self) -> Sequence[Watch]:
        """See Database."""
        return watches_of(self.declarations.values(), self)

    @property
    def table_names(self) -> Collection[str]:
        """See Database."""
        return {table.name for table in self._metadata.tables.values()}

    def stores(self, declaration: Declaration) -> bool:
        """Return whether this database has the type's table, which with ``Session(binds=…)`` may be in another."""
        schema, table, *_ = self.column(declaration.key)
        return sa.inspect(self.delivery_engine).has_table(table, schema or None)

    def column(self, column: Any) -> Column:
        """See Catalog."""
        schema = self.schemas.get(column.table.schema, column.table.schema) or ""
        is_caseless = caseless_key(column) is not None
        is_id = is_stored_as_id(column.type, self.engine.dialect) and not (is_caseless and column.foreign_keys)
        return Column(str(schema), str(column.table.name), str(column.name), is_id, column, is_caseless)

    def primary_key(self, column: Any) -> Any:
        """Return the primary key of the column's table; None unless it is one column."""
        return next(iter(column.table.primary_key)) if len(column.table.primary_key) == 1 else None

    @contextmanager
    def transaction(
        self, *, is_snapshot: bool = False, as_application: bool = False
    ) -> Iterator[SqlalchemyTransaction]:
        """Begin a transaction, as ``Database`` describes."""
        engine = self.engine if as_application else self.delivery_engine
        with naming_hidden_rows(self), engine.connect() as connection:
            connection.execution_options(schema_translate_map=self.schemas or None)
            transaction = SqlalchemyTransaction(connection)
            # Set the isolation level before the application's ``begin`` hooks run a query.
            if not transaction.is_sqlite:
                connection.execution_options(isolation_level="REPEATABLE READ" if is_snapshot else "READ COMMITTED")
            with connection.begin():
                # SQLite's driver begins a transaction only for a write, or never. A savepoint begins one now.
                if transaction.is_sqlite:
                    transaction.execute("SAVEPOINT ringward")
                yield transaction
                if transaction.is_sqlite:
                    transaction.execute("RELEASE ringward")

    def sleep(self, seconds: float) -> None:
        """See Database."""
        self._sleep(seconds)


class SqlalchemyTransaction:
    """Implements ``Transaction``."""

    tenant = ""

    def __init__(self, connection: sa.Connection) -> None:
        self.is_sqlite = connection.dialect.name == "sqlite"
        self.schema = schemas_of(connection).get(None) or ""
        self._connection = connection
        self._sees_all = self.is_sqlite

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See Transaction."""
        place = _PLACES[self._connection.dialect.paramstyle]
        numbers = count(1)
        if values:
            statement = re.sub(r"\?", lambda _: place.format(next(numbers)), statement)
        if self.schema:
            statement = _OWN_TABLE.sub(lambda found: f"{found[1]} {quoted(self.schema, found[2])}", statement)
        result = self._connection.exec_driver_sql(statement, tuple(values), {"no_parameters": not values})
        return result.all() if result.returns_rows else []

    def select(
        self, source: Source, ids: Collection[str] | None, subjects: Collection[str] | None = None
    ) -> Iterable[Sequence[Any]]:
        """See Transaction."""
        if not self._sees_all:
            self.execute("SET LOCAL row_security = off")
            self._sees_all = True
        columns = (_canonical_key(each, each).label(None) for each in (source.key, source.value))
        query = sa.select(*columns).select_from(source.table).where(*source_conditions(source))
        if ids is None:
            return self._connection.execute(query.execution_options(yield_per=10_000))
        if subjects and len(values_of(source.value, subjects)) == len(subjects):
            query = query.where(_holds(source.value, subjects))
        return self._connection.execute(query.where(_holds(source.key, ids))).all()

    def loaded(self, column: Any, stored: Sequence[object]) -> Sequence[object]:
        """Return what the ORM reads for some stored values, as ``Transaction`` describes."""
        # Don't cast to an enum: a label that was renamed meanwhile would abort the transaction.
        typed = sa.type_coerce if self.is_sqlite or isinstance(column.type, sa.Enum) else sa.cast
        values = (_canonical_key(typed(sa.func.coalesce(each, sa.null()), column.type), column) for each in stored)
        found = tuple(self._connection.execute(sa.select(*(each.label(None) for each in values))).one())
        # The rows of a key that cannot be converted back would look absent.
        if len(values_of(column, map(id_text, found))) < len(found):
            raise ValueError(f"the text of a value of {column} cannot be converted back")
        return found


def _canonical_key(value: Any, column: Any) -> Any:
    """Return the expression for a column's value, spelled as the primary key of the row that it refers to."""
    key = caseless_key(column)
    if key is None or key is value:
        return value
    other = key.table.alias().c[key.key]
    return sa.func.coalesce(sa.select(other).where(other == value).scalar_subquery(), value)


def _holds(column: Any, ids: Collection[str]) -> Any:
    """Return the condition that a column refers to one of the ids, ignoring case if the key does."""
    if (key := caseless_key(column)) is None:
        return holds(column, ids)
    # A column of another type than the key may not ignore case, so compare the key of the row that it refers to.
    compared = column if repr(column.type) == repr(key.type) else _canonical_key(column, column)
    return compared.in_(values_of(column, ids))
