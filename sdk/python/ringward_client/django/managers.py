"""Turns the filter of a Django manager into a condition, if it is the same at all times and for all requests.

A queryset doesn't tell where its values came from: without a tenant, ``filter(tenant=current())`` looks just like
``filter(deleted_at=None)``. So the manager's code is inspected too, and may only use names that are known to be
constant. A manager that filters nothing outside of requests is ignored, whatever its code.
"""

from __future__ import annotations

import dis
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from contextvars import Context
from enum import Enum, EnumType
from functools import partial
from inspect import getattr_static, isclass, iscode, isfunction
from typing import Any, NoReturn

from django.db import DEFAULT_DB_ALIAS, connections, models
from django.db.models.expressions import Col
from django.db.models.functions.datetime import TimezoneMixin
from django.db.models.sql import Query
from django.db.models.sql.where import WhereNode

from ..declarations import InvalidDeclaration, Restriction

_ENTRY_POINTS = ("__init__", "get_queryset", "_chain", "_clone")
_ORM_NAMES = {
    *_ENTRY_POINTS,
    *("model", "_db", "_hints", "_queryset_class", "pop", "value"),
    *("all", "filter", "exclude", "alias", "annotate", "distinct", "order_by"),
    *("select_related", "prefetch_related", "defer", "only"),
    *models.__all__,
}
_ORM_CLASSES = (models.Model, models.Manager, models.QuerySet, models.Q, models.F, models.Expression, Enum)
# All that refer to a global, an attribute or a module in Python 3.14 and 3.15.
_NAME_OPERATIONS = {
    *(f"{verb}_{place}" for verb in ("LOAD", "STORE", "DELETE") for place in ("ATTR", "GLOBAL", "NAME")),
    *("LOAD_SUPER_ATTR", "LOAD_FROM_DICT_OR_GLOBALS", "IMPORT_NAME", "IMPORT_FROM"),
}


def restriction_of(
    manager: Any, *, key: Any = None, replaced: Collection[Any] = (), has_arguments: bool = False
) -> Restriction:
    """Return the restriction of a table to the rows that a manager shows.

    Args:
        key: The table's foreign key to the manager's model; None for the table of that model itself.
        replaced: Fields on which the manager's conditions don't apply.
        has_arguments: As in ``outside_requests``.

    Raises:
        InvalidDeclaration: The manager's filter cannot be applied.
    """
    if type(manager) is models.Manager:
        return Restriction()
    try:
        instance, rows = outside_requests(manager, has_arguments=has_arguments)
        query = rows.query
        if query.is_sliced or query.combinator or query.distinct_fields or query.is_empty():
            raise InvalidDeclaration("hides rows by other means than a filter")
        ignored = {(field, None) for field in replaced}
        # Drop the conditions that read only replaced fields. That is sound only for the operands of an AND.
        if query.where.connector == models.Q.AND:
            query.where.children = [
                each for each in query.where.children if not _is_nonempty_subset({*_reads(each, query, key)}, ignored)
            ]
        if not query.where:
            return Restriction()
        if type(query) is not Query or not _is_constant(instance, rows):
            raise InvalidDeclaration("has a filter that may depend on the time or the request")
        shown = models.QuerySet(manager.model, query).filter(pk=models.OuterRef(key.attname if key else "pk"))
        return Restriction([models.Exists(shown)], [*_reads(query.where, query, key)])
    except InvalidDeclaration as error:
        raise inapplicable(manager, str(error)) from error


def inapplicable(manager: Any, reason: str) -> InvalidDeclaration:
    """Return the error for a manager whose filter cannot be applied."""
    return InvalidDeclaration(
        f"the manager {type(manager).__name__} of {manager.model._meta.label} {reason};"
        " ignore it with Related(…, all_rows=True), and add where=… if only some rows count"
    )


def outside_requests(manager: Any, *, has_arguments: bool) -> tuple[Any, Any]:
    """Return a new manager of the same class, and its queryset outside of any request.

    Args:
        has_arguments: Whether it gets the arguments that the model gives it. The manager of a collection gets none.

    Raises:
        InvalidDeclaration: The manager raises, or queries the database.
    """
    args, kwargs = manager._constructor_args if has_arguments else ((), {})
    kind: Any = type(manager)
    # A new thread and context have none of the state of a request, such as its current tenant.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(Context().run, _evaluated, partial(kind, *args, **kwargs), manager.model).result()


def queryset_of(manager: Any) -> Any:
    """Return a manager's queryset with its whole filter, which a subclass of ``Query`` may add only when it is run."""
    rows = manager.get_queryset()._chain()
    rows.query.get_compiler(DEFAULT_DB_ALIAS)
    return rows


def _evaluated(new_manager: Callable[[], Any], model: Any) -> tuple[Any, Any]:
    with ExitStack() as stack:
        for connection in connections.all():
            connection.ensure_connection = _refuse_query
            stack.callback(delattr, connection, "ensure_connection")
        try:
            instance = new_manager()
            instance.model = model
            return instance, queryset_of(instance)
        except Exception as error:
            raise InvalidDeclaration(f"raises {error!r} outside of a request") from error


def _is_nonempty_subset(items: set[Any], others: set[Any]) -> bool:
    return bool(items) and items <= others


def _refuse_query() -> NoReturn:
    raise RuntimeError("a declaration must not query the database")


def _reads(node: Any, query: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the fields in a part of a filter, as in ``Source.reads``."""
    if isinstance(node, Col):
        keys = [key] if key else []
        table = query.alias_map[node.alias]
        # Collect the foreign keys on the way to the column's table. A link to a parent model is the same row.
        while table.parent_alias:
            if not (table.join_field.concrete and table.join_field.remote_field.parent_link):
                keys.append(table.join_field)
            table = query.alias_map[table.parent_alias]
        if len(keys) > 1 or not all(each.concrete and each.target_field.primary_key for each in keys):
            raise InvalidDeclaration(f"filters by {node.target}, which is not within one foreign key of the rows")
        yield node.target, keys[0] if keys else None
        # The row can also change by pointing to another row, so the foreign key itself is read too.
        yield from ((each, None) for each in keys if each is not key)
    elif isinstance(node, WhereNode | models.Lookup | models.Transform) and not isinstance(node, TimezoneMixin):
        values = getattr(node, "rhs", None)
        listed = [each for each in values if hasattr(each, "as_sql")] if isinstance(values, list | tuple) else []
        for each in (*node.get_source_expressions(), *listed):
            yield from _reads(each, query, key)
    elif not isinstance(node, models.Value):
        raise InvalidDeclaration(f"filters by {type(node).__name__}, which is neither a column nor a constant")


def _is_constant(manager: Any, rows: Any) -> bool:
    """Return whether the application's methods behind a queryset use only literals, class constants and the ORM."""
    args, kwargs = manager._constructor_args
    if not all(isinstance(each, str | int | Enum | None) for each in (*args, *kwargs.values())):
        return False
    bases = [each for each in (*type(manager).__mro__[:-1], *type(rows).__mro__[:-1]) if not _is_of_orm(each)]
    names = [*_ENTRY_POINTS]
    owners = [manager.model, *bases]
    for name in names:  # grows by the attributes that the methods use
        # A capitalized name is taken for a class constant or an enum, if some class has it.
        values = [*_class_attributes(owners, name)] if name[0].isupper() else []
        if values:
            if not all(isinstance(each, str | int | tuple | list | frozenset | Enum | EnumType) for each in values):
                return False
            owners += filter(isclass, values)
            continue
        found = [vars(each)[name] for each in bases if name in vars(each)]
        methods = [each for each in found if not isclass(each)]
        # Any other name must be a method that can be inspected too, a name of the ORM, or the manager's own attribute.
        if not (methods or name in _ORM_NAMES or name in vars(manager)) or not all(map(_is_self_contained, methods)):
            return False
        for method in methods:
            names.extend(each for each in _operands(method, "ATTR", "METHOD") if each not in names)
            owners += filter(isclass, _globals(method))
    return True


def _is_of_orm(kind: type) -> bool:
    return kind.__module__.startswith("django.db.")


def _class_attributes(owners: list[Any], name: str) -> Iterator[object]:
    for owner in owners:
        with suppress(AttributeError, KeyError):
            yield owner[name] if isinstance(owner, EnumType) else getattr_static(owner, name)


def _is_self_contained(method: Any) -> bool:
    """Return whether a method has no closure, import, inner function or computed default, and only ORM globals."""
    if not isfunction(method):
        return False
    defaults = (*(method.__defaults__ or ()), *(method.__kwdefaults__ or {}).values())
    return (
        {*method.__code__.co_freevars} <= {"__class__"}
        and not _operands(method, "IMPORT_NAME")
        and not any(map(iscode, method.__code__.co_consts))
        and all(isinstance(each, bool | None) for each in defaults)
        and all(each is models or (isclass(each) and issubclass(each, _ORM_CLASSES)) for each in _globals(method))
    )


def _globals(method: Any) -> list[object]:
    return [method.__globals__.get(name) for name in _operands(method, "LOAD_GLOBAL") if name != "super"]


def _operands(method: Any, *suffixes: str) -> list[str]:
    """Return the names used by those of a method's instructions whose own names end in one of the suffixes.

    Raises:
        InvalidDeclaration: A newer Python refers to a name with an instruction that would be overlooked.
    """
    instructions = [*dis.get_instructions(method.__code__)]
    if unknown := {each.opname for each in instructions if each.opcode in dis.hasname} - _NAME_OPERATIONS:
        raise InvalidDeclaration(f"cannot be inspected by this client: Python's instruction {min(unknown)} is unknown")
    return [each.argval for each in instructions if each.opname.endswith(suffixes)]
