"""Implements the outbox's database interface with Django."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.signals import setting_changed
from django.db import DEFAULT_DB_ALIAS, connections, models, router
from django.db.backends.utils import split_identifier
from django.db.models.functions import Coalesce
from django.db.transaction import atomic

from ..declarations import Declaration, InvalidDeclaration, Source
from ..keys import keys_of
from ..outbox.tables import DIALECTS, naming_hidden_rows
from ..outbox.watches import Column, Watch, digest, watches_of
from .declared import all_rows, caseless_key, declarations, source_rows
from .expressions import key_of, target_of


class DjangoDatabase:
    """Implements ``Database``.

    Its transactions use the connection that ``RINGWARD_DELIVERY_DATABASES`` names.
    """

    sleep = staticmethod(time.sleep)
    bypass_step = "name a connection with the same NAME in RINGWARD_DELIVERY_DATABASES"

    def __init__(self, using: str) -> None:
        self._using = using
        self.install_step = "run manage.py migrate" + ("" if using == DEFAULT_DB_ALIAS else f" --database {using}")
        if connections[using].vendor not in DIALECTS:
            raise InvalidDeclaration(f"the outbox needs PostgreSQL or SQLite, not {connections[using].display_name}")

    @property
    def declarations(self) -> Mapping[str, Declaration]:
        """See Database."""
        return declarations()

    @property
    def watches(self) -> Sequence[Watch]:
        """See Database."""
        return _watches(is_sqlite=connections[self._using].vendor == "sqlite")

    @property
    def table_names(self) -> Collection[str]:
        """See Database."""
        return {split_identifier(each._meta.db_table)[1] for each in apps.get_models(include_auto_created=True)}

    def stores(self, declaration: Declaration) -> bool:
        """Return whether the rows of a type belong in this database."""
        name = declaration.table._meta.db_table
        if not (router.allow_migrate_model(self._using, declaration.table) or has_table(name, self._using)):
            return False
        if not router.routers or router.db_for_write(declaration.table) == self._using:
            return True
        # A router without ``allow_migrate`` leaves empty tables in the other databases, so only rows are evidence.
        with self.transaction(is_snapshot=True) as transaction:
            return has_table(name, self._using) and transaction.has_rows(declaration.table)

    @contextmanager
    def transaction(self, *, is_snapshot: bool = False, as_application: bool = False) -> Iterator[DjangoTransaction]:
        """Begin a transaction, as ``Database`` describes.

        Within another transaction, as in tests, it is a savepoint on the same connection, since no other connection
        sees those rows.
        """
        connection = connections[self._using]
        if not (as_application or connection.in_atomic_block):
            other = connections[getattr(settings, "RINGWARD_DELIVERY_DATABASES", {}).get(self._using, self._using)]
            # In a test the delivery connection may still name the real database, whose marks must not be taken.
            if other.settings_dict["NAME"] == connection.settings_dict["NAME"]:
                connection = other
        # Django drops broken connections only between requests, and a worker has none.
        if connection.errors_occurred and not connection.in_atomic_block:
            connection.close_if_unusable_or_obsolete()
        is_outermost = not connection.in_atomic_block and connection.get_autocommit()
        with naming_hidden_rows(self), atomic(connection.alias):
            transaction = DjangoTransaction(connection.alias)
            if is_outermost and not transaction.is_sqlite:
                level = "REPEATABLE READ" if is_snapshot else "READ COMMITTED"
                # Use the driver's cursor: an execute wrapper might run a query first, and then it is too late.
                with connection.wrap_database_errors, connection.create_cursor() as cursor:
                    cursor.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
            yield transaction
            # SET LOCAL outlasts a savepoint, so give the outer transaction its row-level security back.
            if not (is_outermost or transaction.is_sqlite):
                transaction.execute("SET LOCAL row_security TO DEFAULT")


class DjangoTransaction:
    """Implements ``Transaction`` on the current transaction of the thread's connection."""

    schema = ""
    tenant = ""

    def __init__(self, using: str) -> None:
        self.using = using
        self._connection = connections[using]
        self.is_sqlite: bool = self._connection.vendor == "sqlite"
        self._sees_all = self.is_sqlite

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See Transaction."""
        with self._connection.cursor() as cursor:
            cursor.execute(statement.replace("?", "%s") if values else statement, [*values] or None)
            return cursor.fetchall() if cursor.description else []

    def select(
        self, source: Source, ids: Collection[str] | None, subjects: Collection[str] | None = None
    ) -> Iterable[Sequence[Any]]:
        """See Transaction."""
        self._see_all()
        key = source.key.attname
        value = source.value.attname
        rows = source_rows(source, self._connection.alias).values_list(
            _canonical_key(source.key), _canonical_key(source.value)
        )
        if subjects:
            values = keys_of(subjects, partial(key_of, source.value))
            # Filter only if every id converts to a key. Otherwise read all subjects, which ``Transaction`` allows.
            if len(values) == len(subjects):
                rows = rows.filter(**{f"{value}__in": values})
        if ids is not None:
            rows = rows.filter(**{f"{key}__in": keys_of(ids, partial(key_of, source.key))})
        found: Iterable[Sequence[Any]] = rows.iterator(10_000) if ids is None else list(rows)
        return found

    def loaded(self, column: Any, stored: Sequence[object]) -> Sequence[object]:
        """See Transaction."""
        connection = self._connection
        expression = column.get_col(column.model._meta.db_table)
        if not self.is_sqlite:
            casts = [f"CAST(? AS {target_of(column).cast_db_type(connection)})"] * len(stored)
            stored = self.execute(f"SELECT {', '.join(casts)}", stored)[0]
        for convert in (*connection.ops.get_db_converters(expression), *expression.get_db_converters(connection)):
            stored = [convert(each, expression, connection) for each in stored]
        # Under a caseless collation, return each value as the primary key of its row spells it.
        if key := caseless_key(column):
            self._see_all()
            keys = all_rows(key.model, connection.alias).values_list("pk", flat=True)
            return [keys.filter(pk=each).first() or each for each in stored]
        return stored

    def has_rows(self, model: Any) -> bool:
        """Return whether the table of a model has any rows."""
        self._see_all()
        return bool(all_rows(model, self._connection.alias).exists())

    def _see_all(self) -> None:
        """Turn row-level security off, so that a query raises instead of leaving out rows."""
        if not self._sees_all:
            self.execute("SET LOCAL row_security = off")
            self._sees_all = True


def has_table(name: str, using: str) -> bool:
    """Return whether a database has a table or view."""
    return name in connections[using].introspection.table_names(include_views=True)


class _DjangoCatalog:
    """Implements ``Catalog``.

    An inherited field is stored in the table of the model that defines it.
    """

    def __init__(self, *, is_sqlite: bool) -> None:
        # The fields whose text in SQL is the id. SQLite stores a UUID without its hyphens.
        self._ids: tuple[type, ...] = (models.IntegerField, models.CharField, models.TextField)
        if not is_sqlite:
            self._ids += (models.UUIDField,)

    def column(self, column: Any) -> Column:
        schema, table = split_identifier(column.model._meta.db_table)
        is_id = isinstance(target_of(column), self._ids) and not hasattr(target_of(column), "from_db_value")
        is_caseless = caseless_key(column) is not None
        # A caseless foreign key may be spelled differently from the id of its row.
        is_id = is_id and not (is_caseless and column.is_relation)
        return Column(schema, table, column.column.strip('"'), is_id, column, is_caseless)

    def primary_key(self, column: Any) -> Any:
        return column.model._meta.pk


def _canonical_key(field: Any) -> Any:
    """Return the expression that selects a field, with a foreign key spelled as the primary key of its row."""
    key = caseless_key(field) if field.is_relation else None
    if not key:
        return field.attname
    row = models.QuerySet(key.model).filter(pk=models.OuterRef(field.attname))
    return Coalesce(models.Subquery(row.values("pk")), field.attname, output_field=key)


@cache
def _watches(*, is_sqlite: bool) -> Sequence[Watch]:
    """Return the watches of the declarations, whose versions include each source's ``all_rows``."""
    watches = []
    for watch in watches_of(declarations().values(), _DjangoCatalog(is_sqlite=is_sqlite)):
        options = sorted(each.option for each in watch.sources if each.option)
        watches.append(watch._replace(version=digest(watch.version, options)) if options else watch)
    return watches


setting_changed.connect(lambda **_: _watches.cache_clear(), weak=False)
