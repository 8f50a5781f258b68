"""Reduces SQLAlchemy's relationships to foreign keys, and its subclasses to conditions on rows."""

from __future__ import annotations

import operator
from collections.abc import Iterator
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import RelationshipDirection
from sqlalchemy.sql.util import ClauseAdapter
from sqlalchemy.sql.visitors import iterate

from ..declarations import InvalidDeclaration, Restriction


def primary_key_of(table: Any) -> Any:
    """Return a table's primary key, or raise InvalidDeclaration unless it is one column."""
    if len(table.primary_key) != 1:
        raise InvalidDeclaration(f"the primary key of {table} must be one column")
    return next(iter(table.primary_key))


def lineage(mapper: Any) -> Iterator[Any]:
    """Yield a mapper and the parents whose rows it shares."""
    yield mapper
    if mapper.inherits and not mapper.concrete:
        yield from lineage(mapper.inherits)


def foreign_column(link: Any, *, is_secondary: bool = False) -> Any:
    """Return the foreign key of a relationship's join.

    Args:
        is_secondary: Use the join from the link table to the target of a many-to-many relationship.

    Raises:
        InvalidDeclaration: Anything but that key selects the relationship's rows.
    """
    target = link.entity.selectable
    # The outer joins of with_polymorphic hide no row, so look through them.
    while isinstance(target, sa.Join) and target.isouter:
        target = target.left
    if _unaliased(target) is not link.mapper.persist_selectable or not all(
        isinstance(_unaliased(each), sa.Table | None) for each in (link.mapper.local_table, link.secondary)
    ):
        raise InvalidDeclaration(f"{link} must lead to a table, not to a query; use Related(…, where=…)")
    join = link.secondaryjoin if is_secondary else link.primaryjoin
    pairs = link.secondary_synchronize_pairs if is_secondary else link.synchronize_pairs or link.local_remote_pairs
    # Bring each pair into the order (primary key, foreign key). In a many-to-one, the local side is the foreign one.
    if link.direction is RelationshipDirection.MANYTOONE:
        pairs = [pair[::-1] for pair in link.local_remote_pairs]
    if len(pairs) == 1 and getattr(join, "operator", None) is operator.eq:
        key, foreign = map(table_column, pairs[0])
        sides = {table_column(join.left), table_column(join.right)}
        if None not in sides and sides == {key, foreign} and key is primary_key_of(key.table):
            return foreign
    raise InvalidDeclaration(
        f"{link} must join a primary key and a foreign key by equality alone; use Related(…, where=…)"
    )


def restriction_to(mapper: Any, table: Any, key: Any = None) -> Restriction:
    """Return the restriction of a table to the rows that belong to a mapper's class, and not to a parent or sibling.

    Args:
        key: A foreign key of the table. With it, the row that it refers to must belong to the class.
    """
    restriction = Restriction()
    known = [table] if key is None else [each.column.table for each in key.foreign_keys]
    joined = [each for each in lineage(mapper) if each.inherit_condition is not None and not each.single]
    for each in joined:
        if _columns_in(each.inherit_condition) != {*each.local_table.primary_key, *_inherited_keys(each)}:
            raise InvalidDeclaration(f"{each.class_.__name__} must have the primary key of its parent")
    if joined and mapper.local_table not in known:
        restriction = _restriction(primary_key_of(mapper.local_table).is_not(None), table, key)
    if (condition := discriminator_condition(mapper)) is not None:
        restriction &= _restriction(condition, table, key)
    return restriction


def discriminator_condition(mapper: Any) -> Any:
    """Return the condition that selects a single-table subclass; None for other classes."""
    if not (mapper.single and mapper.inherits) or mapper.polymorphic_on is None:
        return None
    identities = [each.polymorphic_identity for each in mapper.self_and_descendants if not each.polymorphic_abstract]
    return mapper.polymorphic_on.in_(identities)


def _restriction(condition: Any, table: Any, key: Any) -> Restriction:
    """Return the restriction of a table by a condition, as an EXISTS if that is about another row.

    Args:
        key: The column that refers to that row; None if it has the same primary key.
    """
    columns = sorted(_columns_in(condition), key=str)
    tables = {getattr(each, "table", None) for each in columns}
    if len(tables) != 1 or None in tables:
        raise InvalidDeclaration(f"the discriminator in {condition} must use the columns of one table")
    if key is None and table in tables:
        return Restriction([condition], [(each, None) for each in columns])
    key = primary_key_of(table) if key is None else key
    other = columns[0].table.alias()
    other_key = primary_key_of(other)
    sides = [other_key, key]
    if isinstance(key.type, sa.String) != isinstance(other_key.type, sa.String) and not key.foreign_keys:
        sides = [sa.cast(each, sa.Text) for each in sides]
    found = sa.exists().where(sides[0] == sides[1], ClauseAdapter(other).traverse(condition)).correlate(table)
    return Restriction([found], [(each, key) for each in columns])


def _inherited_keys(mapper: Any) -> set[Any]:
    keys = {column for each in lineage(mapper.inherits) for column in each.local_table.primary_key}
    return keys & _columns_in(mapper.inherit_condition)


def _columns_in(expression: Any) -> set[Any]:
    return {table_column(each) for each in iterate(expression) if isinstance(each, sa.ColumnClause)}


def table_column(expression: Any) -> Any:
    """Return the column behind annotations, an alias, and a cast that keeps ids as they are; else None."""
    if isinstance(expression, sa.Cast) and isinstance(expression.clause.type, sa.Integer | sa.UUID):
        is_exact = isinstance(expression.type, sa.Integer | sa.String) and not getattr(expression.type, "length", None)
        return table_column(expression.clause) if is_exact else None
    table = _unaliased(getattr(expression, "table", None))
    return table.columns[expression.key] if isinstance(table, sa.Table) else None


def _unaliased(table: Any) -> Any:
    return table.element if isinstance(table, sa.Alias) else table
