"""Finds the columns by which default managers hide rows, such as the flag of a soft deletion.

Unlike managers.py, it accepts any filter: the columns are known even if the values depend on the clock or the request.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Any

from django.apps import apps
from django.db.models import Manager
from django.db.models.expressions import Col, RawSQL
from django.db.models.sql import Query
from django.db.models.sql.where import ExtraWhere

from ..declarations import InvalidDeclaration
from .managers import outside_requests, queryset_of


def hiding_columns(model: Any) -> set[Any]:
    """Return the columns, except primary keys, that a write through a model could hide a row with.

    Any model's manager may test them, as that of the documents may test their folder. A proxy's manager counts only for
    writes through that proxy.
    """
    managers = [each._default_manager for each in apps.get_models() if each is model or not each._meta.proxy]
    columns = {column for each in managers if type(each) is not Manager for column in _outside_requests(each)}
    if type(model._default_manager) is not Manager:
        with suppress(Exception):  # it may work only in a request, and the system checks have none
            columns.update(_filtered(queryset_of(model._default_manager).query))
    return {each for each in columns if not each.primary_key}


@cache
def _outside_requests(manager: Any) -> set[Any]:
    try:
        return {*_filtered(outside_requests(manager, has_arguments=True)[1].query)}
    except InvalidDeclaration:
        return set()


def _filtered(query: Any, outer: tuple[Any, ...] = ()) -> Iterator[Any]:
    """Yield the columns that a query's filter reads.

    Args:
        outer: The queries of which it is a subquery, innermost first.
    """
    for each in (query.where, *query.combined_queries):
        yield from _columns(each, (query, *outer))


def _columns(node: Any, queries: tuple[Any, ...]) -> Iterator[Any]:
    if isinstance(node, Query):
        yield from _filtered(node, queries)
        for each in node.select:
            yield from _columns(each, (node, *queries))
    elif isinstance(node, Col):
        yield node.target
        yield from _join_keys(node.alias, queries)
        if node.target.generated:
            query = Query(node.target.model)
            yield from _columns(node.target.expression.resolve_expression(query), (query,))
    elif isinstance(node, ExtraWhere | RawSQL):
        words = re.findall(r"\w+", (node.sql if isinstance(node, RawSQL) else " ".join(node.sqls)).lower())
        yield from (each for each in queries[0].model._meta.concrete_fields if each.column.lower() in words)
    elif isinstance(node, list | tuple):
        for each in node:
            yield from _columns(each, queries)
    elif hasattr(node, "get_source_expressions"):
        # A lookup's list of values may hold expressions that are not among its sources.
        yield from _columns([*node.get_source_expressions(), getattr(node, "rhs", None)], queries)


def _join_keys(alias: str, queries: tuple[Any, ...]) -> Iterator[Any]:
    """Yield the foreign keys on the way to a table of some query."""
    tables: dict[str, Any] = next((each.alias_map for each in queries if alias in each.alias_map), {})
    table = tables.get(alias)
    while table and table.parent_alias:
        yield getattr(table.join_field, "field", table.join_field)
        table = tables[table.parent_alias]
