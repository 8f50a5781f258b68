"""Restricts rows in any form that a filter backend or a field can return: a queryset, slice, union or list."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from django.db.models import Manager, Model, QuerySet

ConditionOf = Callable[[Any], Any]
"""Returns the ``Q`` that the rows of a model must meet."""


class NotRows(Exception):
    """A result is neither a queryset nor an iterable of model instances.

    The message says what it is instead.
    """


def restricted_result(rows: Any, condition_of: ConditionOf, *, source: Any = None) -> Any:
    """Return the rows that meet their model's condition, or raise NotRows.

    A queryset stays one, and the condition applies before its slice and its grouping. Anything else becomes a list.

    Args:
        source: A queryset that has the condition. A queryset that only narrows it is returned as it is.
    """
    if isinstance(rows, Manager):
        rows = rows.all()
    if not isinstance(rows, QuerySet):
        return _restricted_instances(_instances(rows), condition_of)
    if narrows(rows, source):
        return rows
    rows = rows.all()  # a copy
    for query in _selects(rows.query):
        query.add_q(condition_of(query.model))  # filter() refuses slices and unions
    return rows


def narrows(rows: Any, source: Any) -> bool:
    """Return whether the conditions of a queryset show that it has only rows of another."""
    return isinstance(source, QuerySet) and all(_narrows(each, source.query) for each in _selects(rows.query))


def _selects(query: Any) -> Iterator[Any]:
    """Yield the plain queries that supply a query's rows.

    An intersection or a difference has only rows of its first operand.
    """
    if not query.combinator:
        yield query
    for each in query.combined_queries if query.combinator == "union" else query.combined_queries[:1]:
        yield from _selects(each)


def _narrows(query: Any, source: Any) -> bool:
    """Return whether a query requires every condition of another.

    ``a | b`` does not, since it joins them with OR.
    """
    is_conjunction = all(each.where.connector == "AND" and not each.where.negated for each in (query, source))
    if query.model is not source.model or not is_conjunction:
        return False
    return all(each in query.where.children for each in source.where.children)


def _instances(rows: Any) -> list[Any]:
    if not isinstance(rows, Iterable):
        raise NotRows(f"a {type(rows).__name__}")
    instances = []
    for row in rows:
        if not isinstance(row, Model):
            raise NotRows(f"a {type(rows).__name__} of {type(row).__name__}")
        instances.append(row)
    return instances


def _restricted_instances(rows: list[Any], condition_of: ConditionOf) -> list[Any]:
    """Return the instances that meet the condition, with one query for each model and database."""
    keys = defaultdict(list)
    for row in rows:
        keys[type(row), row._state.db].append(row.pk)
    kept = {
        (model, database, key)
        for (model, database), given in keys.items()
        for key in QuerySet(model, using=database)
        .filter(condition_of(model), pk__in=given)
        .values_list("pk", flat=True)
    }
    return [row for row in rows if (type(row), row._state.db, row.pk) in kept]
