"""Restricts SQLAlchemy selects to the rows on which a subject has a permission."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Unpack

from sqlalchemy import ColumnElement, Grouping, SQLColumnExpression, and_, false, or_, true
from sqlalchemy.sql.util import ClauseAdapter

from ..clients import AsyncClient, Client, permitted_rows, permitted_rows_async
from ..conditions import ID, columns_of, translated
from ..declarations import Declaration
from ..operations import Options
from ..values import Condition, Subject
from .columns import holds
from .declared import declarations_of, declaring_mapper
from .joins import discriminator_condition


def permitted(
    client: Client,
    subject: Subject,
    permission: str,
    entity_type: str,
    column: SQLColumnExpression[Any],
    *,
    limit: int | None = None,
    **options: Unpack[Options],
) -> ColumnElement[bool]:
    """Return a condition for ``where`` that the column holds the id of a permitted entity.

    If the column is the key of a declared class, or of its alias, the condition tests the declared columns too.

    Raises:
        TooMany: The condition has more values than the limit.
    """
    columns = _declared_columns(column, entity_type)
    found = permitted_rows(client, subject, permission, entity_type, columns=columns, limit=limit, **options)
    return _expression(found, column, columns=columns, entity_type=entity_type)


async def permitted_async(
    client: AsyncClient,
    subject: Subject,
    permission: str,
    entity_type: str,
    column: SQLColumnExpression[Any],
    *,
    limit: int | None = None,
    **options: Unpack[Options],
) -> ColumnElement[bool]:
    """Return the condition of ``permitted``, with an AsyncClient."""
    columns = _declared_columns(column, entity_type)
    found = await permitted_rows_async(
        client, subject, permission, entity_type, columns=columns, limit=limit, **options
    )
    return _expression(found, column, columns=columns, entity_type=entity_type)


class _SqlAlchemyExpressions:
    """Implements ``Expressions``."""

    def any_of(self, operands: Sequence[ColumnElement[bool]]) -> ColumnElement[bool]:
        return or_(false(), *operands)

    def all_of(self, operands: Sequence[ColumnElement[bool]]) -> ColumnElement[bool]:
        return and_(true(), *operands)

    def negated(self, operand: ColumnElement[bool]) -> ColumnElement[bool]:
        return Grouping(operand).is_not(true())

    def one_of(self, column: Any, ids: Sequence[str]) -> ColumnElement[bool]:
        return holds(column, ids)

    def is_true(self, column: Any) -> ColumnElement[bool]:
        return and_(column == true())


def _expression(
    found: Condition, key: Any, *, columns: Mapping[str, Any] | None, entity_type: str
) -> ColumnElement[bool]:
    """Return the SQLAlchemy expression for a filter's condition."""
    expression = translated(found, {**(columns or {}), ID: key}, _SqlAlchemyExpressions())
    if not columns:
        return expression
    # Rows of a sibling class have the columns of a single-table subclass too, but not its relations.
    condition = discriminator_condition(declaring_mapper(key.parent.mapper, entity_type))
    if condition is None:
        return expression
    return and_(expression, ClauseAdapter(key.parent.selectable).traverse(condition))


def _declared_columns(key: Any, entity_type: str) -> dict[str, Any] | None:
    """Return the attributes of the key's class or alias by their names in a filter; None without a declaration."""
    parent = getattr(key, "parent", None)
    mapper = getattr(parent, "mapper", None)
    if mapper is None or not hasattr(mapper.class_, "__ringward__"):
        return None
    mapper.registry.configure()
    declaration = _declarations(mapper.registry.mappers).get(entity_type)
    names = {column: each.key for each in mapper.column_attrs for column in each.columns}
    if declaration is None or names.get(declaration.key) != key.key or not declaring_mapper(mapper, entity_type):
        return None
    columns = columns_of(declaration).items()
    return {name: getattr(key.parent.entity, names[column]) for name, column in columns if column in names}


@lru_cache(16)
def _declarations(mappers: frozenset[Any]) -> Mapping[str, Declaration]:
    return declarations_of(mappers)
