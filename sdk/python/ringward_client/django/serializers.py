"""Restricts the rows that the fields of a REST framework serializer offer and accept."""

from __future__ import annotations

from copy import copy
from functools import cache
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db.models import Model, Q, QuerySet
from rest_framework.fields import SkipField
from rest_framework.serializers import ListSerializer, ManyRelatedField, RelatedField, Serializer

from ..errors import CallFailed, is_outside_schema
from .backend import _is_superuser, permitted
from .foreign_keys import ensure_settable, required_key, requirements, settable


def restrict_serializer(serializer: Any, user: Any) -> None:
    """Restrict each field when it is built: a recursive serializer has no last one."""
    if isinstance(serializer, ListSerializer):
        serializer = serializer.child
    if not isinstance(serializer, Serializer) or _is_superuser(user):
        return

    def restricted(fields: Any) -> Any:
        for name, field in fields.items():
            if not field.read_only:
                restrict_serializer(field, user)
                _restrict_field(field, serializer=serializer, source=field.source or name, user=user)
        return fields

    if "fields" in vars(serializer):
        restricted(serializer.fields)
    else:
        get_fields = serializer.get_fields
        serializer.get_fields = lambda: restricted(get_fields())


def _restrict_field(field: Any, *, serializer: Any, source: str, user: Any) -> None:
    model = getattr(getattr(serializer, "Meta", None), "model", Model)
    key, rows = required_key(model, source), _updated_rows(serializer)
    if key and rows is not None and not isinstance(field, Serializer):
        _restrict_key(field, key=key, present=[getattr(row, key.attname, None) for row in rows], user=user)
    elif isinstance(field, RelatedField | ManyRelatedField):
        _restrict_choices(field, rows=rows or [], user=user)
    if isinstance(field, ManyRelatedField) and getattr(getattr(model, source, None), "field", None) in requirements():
        _refuse_additions(field, rows or [])


def _updated_rows(serializer: Any) -> list[Any] | None:
    """Return None for the nested rows of an update, which only the application's code can identify."""
    outer = serializer.parent if isinstance(serializer.parent, ListSerializer) else serializer
    if outer.instance is None:
        return [] if outer.root.instance is None else None
    return [*outer.instance] if isinstance(outer.instance, list | tuple | QuerySet) else [outer.instance]


def _restrict_key(field: Any, *, key: Any, present: list[Any], user: Any) -> None:
    if isinstance(field, RelatedField):  # a foreign row gets the same error as an absent one
        get_queryset = field.get_queryset
        allowed = cache(lambda: Q(pk__in=settable(user, key).values("pk")) | Q(pk__in=present))
        field.get_queryset = lambda: get_queryset().filter(allowed())
    else:

        def validate(value: Any) -> None:
            ensure_settable(user, key, value=getattr(value, "pk", value), exempt=present)

        field.validators = [validate, *field.validators]


def _refuse_additions(field: Any, rows: list[Any]) -> None:
    """Django sets keys from their other side without ``save()``, and no guard has checked the rows that would move."""

    def validate(value: Any) -> None:
        if not {each.pk for each in value} <= {*_present_ids(field, rows)}:
            raise PermissionDenied(f"Rows cannot be added to {field.field_name}; set the key on each row instead.")

    field.validators = [validate, *field.validators]


def _restrict_choices(field: Any, *, rows: list[Any], user: Any) -> None:
    """Keep the names of foreign rows out of HTML forms. What the field accepts stays the same."""
    relation = getattr(field, "child_relation", field)

    def get_choices(cutoff: int | None = None) -> Any:
        shown, queryset = copy(relation), relation.get_queryset()
        if isinstance(queryset, QuerySet):
            visible = Q(pk__in=_visible(user, queryset.model).values("pk"))
            shown.get_queryset = lambda: queryset.filter(visible | Q(pk__in=_present_ids(field, rows)))
        return type(relation).get_choices(shown, cutoff)

    relation.get_choices = get_choices


def _visible(user: Any, model: Any) -> Any:
    try:
        return permitted(user, "view", QuerySet(model))
    except CallFailed as error:
        if is_outside_schema(error):
            return QuerySet(model)
        raise


def _present_ids(field: Any, rows: list[Any]) -> list[Any]:
    try:
        values = [field.get_attribute(row) for row in rows]
    except (SkipField, AttributeError, KeyError):  # a field that is only written
        return []
    if isinstance(field, ManyRelatedField):
        values = [each for value in values for each in value or ()]
    return [each.pk for each in values if hasattr(each, "pk")]
