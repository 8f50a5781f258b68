"""Restricts SQLAlchemy selects to the rows on which a subject has a permission."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Unpack

from sqlalchemy import BigInteger, ColumnElement, SQLColumnExpression, bindparam

from .clients import AsyncClient, Client
from .keys import LIMIT, keys_of
from .operations import Options
from .values import Subject


def permitted(
    client: Client,
    subject: Subject,
    permission: str,
    entity_type: str,
    column: SQLColumnExpression[Any],
    *,
    limit: int = LIMIT,
    **options: Unpack[Options],
) -> ColumnElement[bool]:
    """Return a condition for ``where``: the column holds the id of a permitted entity. Raises TooMany."""
    return _holds(column, client.lookup_entities(subject, permission, entity_type, limit=limit, **options))


async def permitted_async(
    client: AsyncClient,
    subject: Subject,
    permission: str,
    entity_type: str,
    column: SQLColumnExpression[Any],
    *,
    limit: int = LIMIT,
    **options: Unpack[Options],
) -> ColumnElement[bool]:
    """``permitted`` for an AsyncClient."""
    ids = client.lookup_entities(subject, permission, entity_type, limit=limit, **options)
    return _holds(column, [each async for each in ids])


def _holds(column: Any, ids: Iterable[str]) -> ColumnElement[bool]:
    kind = column.type.python_type
    wide = BigInteger() if kind is int else column.type  # an id beyond an INTEGER column must not fail the query
    condition: ColumnElement[bool] = column.in_(bindparam(None, keys_of(ids, kind), type_=wide, expanding=True))
    return condition
