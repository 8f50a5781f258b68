"""Restricts the rows that the REST framework's fields and forms offer and accept."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import cache, partial, reduce
from operator import or_
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db.models import Model, Q, QuerySet
from rest_framework.fields import SkipField
from rest_framework.permissions import SAFE_METHODS
from rest_framework.serializers import ListSerializer, ManyRelatedField, RelatedField, Serializer

from ..errors import CallFailed, is_outside_schema
from ..listeners import muted
from .backend import _is_superuser, allows, permitted
from .declared import has_own_permissions
from .entity_types import key_owner
from .foreign_keys import KeyRules
from .parents import parent_keys
from .views import wrap


def restrict_forms(view: Any, rules: KeyRules, *, to_change: str, is_public: bool) -> None:
    """Restrict the serializers and the filter form of one view.

    to_change: the permission to overwrite a row by creating a child model with its key; empty for none.
    """

    def get_serializer(get: Any, /, *args: Any, **kwargs: Any) -> Any:
        serializer = get(*args, **kwargs)
        if view.request.method not in SAFE_METHODS:  # the browsable API builds a form under the form's method
            _restrict_serializer(serializer, rules)
        if to_change:
            _protect_parent_rows(serializer, rules.user, to_change)
        return serializer

    def finalize_response(finalize: Any, /, *args: Any, **kwargs: Any) -> Any:
        """From here on, the filter backends only serve to render the browsable API's form."""
        response = finalize(*args, **kwargs)
        if hasattr(getattr(response, "accepted_renderer", None), "get_filter_form") and not is_public:
            with suppress(AttributeError):  # the view has no backends, or computes them
                view.filter_backends = [*map(_restricted_backend, view.filter_backends)]
        return response

    wrap(view, "get_serializer", get_serializer)
    wrap(view, "finalize_response", finalize_response)


def visit_fields(serializer: Any, visit: Callable[[Any, str, Any], None]) -> None:
    """Visit each field when it is built: a recursive serializer has no last one."""
    if isinstance(serializer, ListSerializer):
        serializer = serializer.child
    if not isinstance(serializer, Serializer):
        return

    def visited(fields: Any) -> Any:
        for name, field in fields.items():
            visit(serializer, name, field)
        return fields

    if "fields" in vars(serializer):
        visited(serializer.fields)
    else:
        get_fields = serializer.get_fields
        serializer.get_fields = lambda: visited(get_fields())


def model_of(serializer: Any) -> Any:
    """Return the serializer's model, or ``Model`` if it has none."""
    return getattr(getattr(serializer, "Meta", None), "model", Model)


def updated_rows(serializer: Any) -> list[Any] | None:
    """Return the rows that a serializer updates; None for nested ones, which only the application can identify."""
    outer = serializer.parent if isinstance(serializer.parent, ListSerializer) else serializer
    if outer.instance is None:
        return [] if outer.root.instance is None else None
    return [*outer.instance] if isinstance(outer.instance, list | tuple | QuerySet) else [outer.instance]


def _restrict_serializer(serializer: Any, rules: KeyRules) -> None:
    """Restrict the writable fields, including nested ones."""

    def restrict(owner: Any, name: str, field: Any) -> None:
        if not field.read_only:
            visit_fields(field, restrict)
            _restrict_field(field, serializer=owner, source=field.source or name, rules=rules)

    if not _is_superuser(rules.user):
        visit_fields(serializer, restrict)


def _protect_parent_rows(serializer: Any, user: Any, permission: str) -> None:
    """Require a permission on a row whose key is given for a new child model, since Django then overwrites that row."""

    def protect(owner: Any, name: str, field: Any) -> None:
        model, name = model_of(owner), field.source or name
        if field.read_only or not (has_own_permissions(model) and model._meta.concrete_model._meta.parents):
            return
        key = model._meta.pk if name == "pk" else getattr(getattr(model, name, None), "field", None)
        if key and (key.primary_key or getattr(key.remote_field, "parent_link", False)):
            field.validators = [*field.validators, partial(validate, key_owner(key.related_model or key.model))]

    def validate(parent: Any, value: Any) -> None:
        with muted():
            row = QuerySet(parent).filter(pk=getattr(value, "pk", value)).first()
            if row is not None and not allows(user, permission, row):
                raise PermissionDenied("Another row has this key.")

    if getattr(serializer, "instance", None) is None:
        visit_fields(serializer, protect)


def _restricted_backend(backend: Any) -> Any:
    """Return a backend of django-filter whose form offers only viewable rows; any other backend as it is."""

    def get_filterset(self: Any, request: Any, *args: Any, **kwargs: Any) -> Any:
        filterset = backend.get_filterset(self, request, *args, **kwargs)
        for field in () if filterset is None else filterset.form.fields.values():
            if isinstance(rows := getattr(field, "queryset", None), QuerySet):
                field.queryset = rows.filter(pk__in=_visible(request.user, rows.model).values("pk"))
        return filterset

    if not hasattr(backend, "get_filterset"):
        return backend
    return type(backend.__name__, (backend,), {"get_filterset": get_filterset})


def _restrict_field(field: Any, *, serializer: Any, source: str, rules: KeyRules) -> None:
    model = model_of(serializer)
    key, rows = rules.key(model, source), updated_rows(serializer)
    if key and rows is not None and not isinstance(field, Serializer):
        _restrict_key(field, key=key, present=[getattr(row, key.attname, None) for row in rows], rules=rules)
    elif isinstance(field, RelatedField | ManyRelatedField):
        _restrict_choices(field, rows=rows or [], user=rules.user)
    reverse_key = getattr(getattr(model, source, None), "field", None)
    if isinstance(field, ManyRelatedField) and rules.is_protected(reverse_key):
        _refuse_additions(field, rows or [])


def _restrict_key(field: Any, *, key: Any, present: list[Any], rules: KeyRules) -> None:
    if isinstance(field, RelatedField):  # a foreign row gets the same error as an absent one
        get_queryset = field.get_queryset
        allowed = cache(lambda: Q(pk__in=rules.settable(key).values("pk")) | Q(pk__in=present))
        field.get_queryset = lambda: get_queryset().filter(allowed())
    else:

        def validate(value: Any) -> None:
            rules.ensure_settable(key, value=getattr(value, "pk", value), exempt=present)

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


def _visible(user: Any, model: Any, followed: tuple[Any, ...] = ()) -> Any:
    """Return the viewable rows; for a type without ``view``, those of viewable parents, or else all."""
    try:
        return permitted(user, "view", QuerySet(model))
    except CallFailed as error:
        if not is_outside_schema(error):
            raise
    keys = (key for key in parent_keys if issubclass(model, key.model) and key not in followed)
    parents = (Q((f"{key.name}__in", _visible(user, key.related_model, (*followed, key)).values("pk"))) for key in keys)
    return QuerySet(model).filter(reduce(or_, parents, Q()))


def _present_ids(field: Any, rows: list[Any]) -> list[Any]:
    try:
        values = [field.get_attribute(row) for row in rows]
    except (SkipField, AttributeError, KeyError):  # a field that is only written
        return []
    if isinstance(field, ManyRelatedField):
        values = [each for value in values for each in value or ()]
    return [each.pk for each in values if hasattr(each, "pk")]
