"""The outbox in a database of SQLAlchemy: its tables and its transactions."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from itertools import count
from typing import Any

import sqlalchemy as sa

from ..declarations import Declaration, InvalidDeclaration, Source
from .columns import holds
from .declared import declarations_of, source_conditions

_PLACES = {"qmark": "?", "format": "%s", "pyformat": "%s", "numeric_dollar": "${}", "numeric": ":{}"}


def add_tables(metadata: sa.MetaData) -> None:
    """Add the tables of ``outbox/tables.py``, so that ``create_all`` and Alembic create them. Idempotent."""
    if "ringward_outbox" in metadata.tables:
        return
    sa.Table(
        "ringward_outbox",
        metadata,
        sa.Column("id", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True),
        sa.Column("entity", sa.Text, nullable=False),
        sa.Column("changed_at", sa.Double),
        sa.Column("is_deleted", sa.Boolean, nullable=False),
        sa.Column("due_at", sa.Double, nullable=False),
        sa.Column("error", sa.Text, nullable=False),
        sa.Index("ringward_outbox_entity", "entity"),
        schema=sa.BLANK_SCHEMA,
        sqlite_autoincrement=True,
    )
    sa.Table(
        "ringward_leases",
        metadata,
        sa.Column("entity", sa.Text, primary_key=True),
        sa.Column("holder", sa.Text, nullable=False),
        sa.Column("ends_at", sa.Double, nullable=False),
        schema=sa.BLANK_SCHEMA,
    )


class SqlalchemyDatabase:
    """Implements ``Database``. registry: of the mapped classes."""

    def __init__(self, engine: sa.Engine, registry: Any, sleep: Callable[[float], object]) -> None:
        if engine.dialect.name not in ("sqlite", "postgresql"):
            raise InvalidDeclaration(f"the outbox needs PostgreSQL or SQLite, not {engine.dialect.name}")
        self._engine = engine
        self._registry = registry
        self._sleep = sleep

    @cached_property
    def declarations(self) -> Mapping[str, Declaration]:
        """See Database. Resolved at first use, when all classes are mapped."""
        self._registry.configure()
        return declarations_of(self._registry.mappers)

    @contextmanager
    def transaction(self, *, is_snapshot: bool = False) -> Iterator[SqlalchemyTransaction]:
        """See Database."""
        with self._engine.begin() as connection:
            transaction = SqlalchemyTransaction(connection)
            if not transaction.is_sqlite:
                transaction.execute(
                    f"SET TRANSACTION ISOLATION LEVEL {'REPEATABLE READ' if is_snapshot else 'READ COMMITTED'}"
                )
            elif is_snapshot:  # the driver begins a transaction only for a write; this ends with its commit
                transaction.execute("SAVEPOINT snapshot")
            yield transaction

    def sleep(self, seconds: float) -> None:
        """See Database."""
        self._sleep(seconds)


class SqlalchemyTransaction:
    """Implements ``Transaction``."""

    def __init__(self, connection: sa.Connection) -> None:
        self.is_sqlite = connection.dialect.name == "sqlite"
        self._connection = connection

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See Transaction."""
        place, numbers = _PLACES[self._connection.dialect.paramstyle], count(1)
        statement = re.sub(r"\?", lambda _: place.format(next(numbers)), statement)
        result = self._connection.exec_driver_sql(statement, tuple(values))
        return result.all() if result.returns_rows else []

    def select(self, source: Source, ids: Collection[str] | None) -> Iterable[Sequence[Any]]:
        """See Transaction."""
        query = sa.select(source.key.label(None), source.value.label(None)).where(*source_conditions(source))
        query = query.execution_options(yield_per=10_000) if ids is None else query.where(holds(source.key, ids))
        return self._connection.execute(query)
