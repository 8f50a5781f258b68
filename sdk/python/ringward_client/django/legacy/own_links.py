"""Finds changes that users make to their own row of a link table, such as the role in their membership.

Accepting an invitation looks just like promoting oneself, so these changes are only logged, with one exception: a
field that no code of the application validates may not add a relation, or move the row to an entity that is hidden.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from django.db.models import BooleanField, Model, Q, QuerySet
from django.db.models.sql import Query

from ..backend import verdict
from ..declared import declarations, link_columns
from ..entity_types import type_of
from ..views import module_of
from .request_checks import RequestChecks

_VIEW_HOOKS = ("perform_update", "perform_aupdate", "get_serializer", "initial", "check_object_permissions")
_SERIALIZER_HOOKS = ("__init__", "get_fields", "to_internal_value", "validate", "update", "aupdate", "save")


def changed_columns(query: Any, using: str | None, checks: RequestChecks) -> Iterator[str]:
    """Yield the columns with relationships that an UPDATE changes in the user's own rows, without any check."""
    columns, sources = link_columns(query.model), _sources_of(query.model, checks)
    if not (columns and sources) or _has_other_check(query.model, checks):
        return
    own = Q(*((each.value.attname, checks.route.user.pk) for each in sources), _connector=Q.OR)
    rows = QuerySet(query.model, query.chain(Query), using).filter(own)
    for column, _, value in (
        each for each in query.values if each[0] in columns and each[0].name not in checks.intended_fields
    ):
        if (rows if hasattr(value, "resolve_expression") else rows.exclude(**{column.name: value})).exists():
            yield column.name


def escalates(serializer: Any, field: Any, value: Any, checks: RequestChecks) -> bool:
    """Whether an unvalidated input gives users a further relation by their own row, or one to a hidden entity."""
    row, route = serializer.instance, checks.route
    if not isinstance(row, Model):
        return False
    column = next((each for each in link_columns(type(row)) if each.name == field.source), None)
    if not column or _has_other_check(type(row), checks) or _is_validated(serializer, field, column, route):
        return False
    sources = [each for each in _sources_of(type(row), checks) if getattr(row, each.value.attname) == route.user.pk]

    def relations(changes: dict[Any, Any]) -> set[str]:
        return {
            source.name
            for source in sources
            if all(changes.get(each, getattr(row, each.attname)) in wanted for each, wanted in source.where)
        }

    if any(column == each.key for each in sources) and hasattr(value, "pk"):
        is_moved = value.pk != getattr(row, column.attname)
        return is_moved and verdict(route.user, route.to_view, type(value), value.pk) is False
    return not isinstance(column, BooleanField) and set() < relations({}) < relations({column: value})


def _sources_of(model: Any, checks: RequestChecks) -> list[Any]:
    """Return the relations whose subjects are users in the model's rows."""
    sources = (source for each in declarations().values() for source in each.sources)
    user_type = checks.subject.partition(":")[0] if checks.route.user.is_authenticated else None
    return [
        each
        for each in sources
        if issubclass(model, each.table) and each.subject_type == user_type and each.value.is_relation
    ]


def _has_other_check(model: Any, checks: RequestChecks) -> bool:
    return any(each.partition(":")[0] != type_of(model) for each in checks.allowed)


def _is_validated(serializer: Any, field: Any, column: Any, route: Any) -> bool:
    """Whether the application has any code or option that could refuse the input."""
    name, view = field.field_name, route.view
    hooks = [
        *(getattr(type(view), each, None) for each in _VIEW_HOOKS),
        *(getattr(type(serializer), each, None) for each in (*_SERIALIZER_HOOKS, f"validate_{name}")),
        *(each for each in view.get_permissions() if not hasattr(each, "is_ringward_permission")),
        *(*serializer.validators, *column.validators, column.model.save),
    ]
    return bool(
        not route.is_stock
        or name in (*serializer._declared_fields, *serializer.get_extra_kwargs())
        or (column.is_relation and column.remote_field.limit_choices_to)
        or any(module_of(each).partition(".")[0] not in ("", "django", "rest_framework", "adrf") for each in hooks)
    )
