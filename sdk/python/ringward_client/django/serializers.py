"""Restricts the rows that the REST framework's fields offer and accept, and reports fields that it cannot check."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from functools import cache, partial
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db.models import Model, Q, QuerySet
from rest_framework.fields import SkipField, empty
from rest_framework.serializers import ListSerializer, ManyRelatedField, RelatedField, Serializer

from ..errors import CallFailed, is_outside_schema
from ..listeners import muted
from .backend import _is_superuser, allows, permitted, verdict
from .declared import declarations, has_own_permissions, link_columns
from .entity_types import key_owner
from .foreign_keys import ensure_settable, required_key, requirements, settable
from .routes import Route
from .unguarded import report


def restrict_serializer(serializer: Any, user: Any) -> None:
    """Restrict the writable fields, including nested ones."""

    def restrict(owner: Any, name: str, field: Any) -> None:
        if not field.read_only:
            _visit_fields(field, restrict)
            _restrict_field(field, serializer=owner, source=field.source or name, user=user)

    if not _is_superuser(user):
        _visit_fields(serializer, restrict)


def protect_parent_rows(serializer: Any, route: Route) -> None:
    """Require ``change`` on a row whose key is given for a new child model, since Django then overwrites that row."""

    def protect(owner: Any, name: str, field: Any) -> None:
        model, name = _model_of(owner), field.source or name
        if field.read_only or not (has_own_permissions(model) and model._meta.concrete_model._meta.parents):
            return
        key = model._meta.pk if name == "pk" else getattr(getattr(model, name, None), "field", None)
        if key and (key.primary_key or getattr(key.remote_field, "parent_link", False)):
            field.validators = [*field.validators, partial(validate, key_owner(key.related_model or key.model))]

    def validate(parent: Any, value: Any) -> None:
        with muted():
            row = QuerySet(parent).filter(pk=getattr(value, "pk", value)).first()
            if row is not None and not allows(route.user, route.to_change, row):
                raise PermissionDenied("Another row has this key.")

    if getattr(serializer, "instance", None) is None:
        _visit_fields(serializer, protect)


def report_fields(serializer: Any, route: Route) -> None:
    """Report nested declared models, and input that changes a relation without ``requires`` or names a hidden row."""
    _visit_fields(serializer, partial(_report_field, route=route))


def restricted_backend(backend: Any) -> Any:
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


def _visit_fields(serializer: Any, visit: Callable[[Any, str, Any], None]) -> None:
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


def _model_of(serializer: Any) -> Any:
    return getattr(getattr(serializer, "Meta", None), "model", Model)


def _report_field(serializer: Any, name: str, field: Any, *, route: Route) -> None:
    place, model = f"{type(serializer).__name__}.{name}", _model_of(serializer)
    nested, validate = _model_of(getattr(field, "child", field)), field.run_validation

    def run_validation(data: Any = empty) -> Any:
        value = validate(data)
        is_changed = partial(_is_changed, field, value, serializer=serializer)
        if data is not empty and _sets_relation(model, field.source):
            remedy = "make it read-only, or declare its foreign key with requires="
            report(place, f"lets the user write relationships with any row; {remedy}", applies=is_changed)
        elif data is not empty and has_own_permissions(type(value)) and not has_own_permissions(model):
            report(
                place,
                "accepts a row that the user may not view; restrict its queryset with permitted()",
                applies=lambda: is_changed() and verdict(route.user, route.to_view, type(value), value.pk) is False,
            )
        return value

    only_creates = field.write_only and serializer.root.instance is None
    if field.source != "*" and not only_creates and has_own_permissions(nested, parent=model):
        report(place, f"nests rows of {nested._meta.label} without checking them; select them with permitted()")
    elif not field.read_only and nested is Model:
        field.run_validation = run_validation
    report_fields(field, route)


def _is_changed(field: Any, value: Any, *, serializer: Any) -> bool:
    """Whether a validated value may differ from the stored one, or is not empty in a new row."""
    rows = _updated_rows(serializer)
    if rows is None or len(rows) > 1:
        return True
    if not rows:
        return value not in (None, [])
    stored = getattr(rows[0], field.source, empty)
    if isinstance(field, ManyRelatedField) and hasattr(stored, "all"):
        return {each.pk for each in stored.all()} != {getattr(each, "pk", None) for each in value or ()}
    return bool(stored != value)


def _sets_relation(model: Any, name: str) -> bool:
    """Whether an attribute decides a declared relation that has no ``requires``."""
    descriptor = getattr(model, name, None)
    column, through = getattr(descriptor, "field", None), getattr(descriptor, "through", None)
    if column in link_columns(model):
        return True
    return column not in requirements() and any(
        through is source.table or column is (source.value if source.key is declaration.key else source.key)
        for declaration in declarations().values()
        for source in declaration.sources
        if source.subject_type
    )


def _restrict_field(field: Any, *, serializer: Any, source: str, user: Any) -> None:
    model = _model_of(serializer)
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
