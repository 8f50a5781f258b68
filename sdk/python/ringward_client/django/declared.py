"""Resolves the ``__ringward__`` of Django models. A table is a model, and a column one of its concrete fields."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.exceptions import FieldDoesNotExist
from django.core.signals import setting_changed
from django.db import models

from ..declarations import Declaration, Entity, InvalidDeclaration, Source
from .entity_types import type_of

_KINDS = (
    (models.BooleanField, bool),
    (models.IntegerField, int),
    (models.FloatField | models.DecimalField, float),
    (models.CharField | models.TextField | models.UUIDField | models.DateField, str),
)


@cache
def declarations() -> Mapping[str, Declaration]:
    """Return those of all declared models, the models of their subjects, and the user model, by type.

    Raises InvalidDeclaration.
    """
    found: dict[str, Declaration] = {}
    for model in sorted(apps.get_models(), key=lambda each: len(each.__mro__)):  # parents before their children
        entity = getattr(model, "__ringward__", None)
        if entity is None or (type_of(model) in found and "__ringward__" not in vars(model)):
            continue
        if type_of(model) in found or not isinstance(entity, Entity):
            raise InvalidDeclaration(
                f"{model._meta.label}.__ringward__ must be an Entity, and the only one of its type"
            )
        try:
            found[type_of(model)] = _declaration(model, [*_sources(model._meta.concrete_model, entity)])
        except (FieldDoesNotExist, InvalidDeclaration) as error:
            raise InvalidDeclaration(f"{model._meta.label}.__ringward__: {error}") from error
    referred = [
        _model_of(source.value, source.table)
        for each in found.values()
        for source in each.sources
        if source.subject_type
    ]
    if found and apps.is_installed("django.contrib.auth"):
        referred.append(apps.get_model(settings.AUTH_USER_MODEL))
    for model in filter(None, referred):
        found.setdefault(type_of(model), _declaration(model, []))
    return found


def source_rows(source: Source, using: str) -> Any:
    """Return a queryset of the rows of a source that count, in no order."""
    rows = models.QuerySet(source.table, using=using).order_by()
    return rows.filter(**{column.attname: value for column, value in source.where})


def _declaration(model: Any, sources: list[Source]) -> Declaration:
    table = model._meta.concrete_model
    if not table._meta.pk.concrete:
        raise InvalidDeclaration(f"the primary key of {model._meta.label} must be one column")
    return Declaration(type_of(model), table, table._meta.pk, sources)


def _sources(model: Any, entity: Entity) -> Iterator[Source]:
    for name, related in entity.relations:
        table, key, value = _path(model, related.path)
        target = _model_of(value, table)
        if not (related.type or target):
            raise InvalidDeclaration(f"{related.path} is no foreign key; give its type, as in Related(…, type='user')")
        where = [(_column(table, column), wanted) for column, wanted in related.where.items()]
        yield Source(name, table, key, value, related.type or type_of(target), related.relation, where)
    for name, column in entity.attributes.items():
        value = _column(model, column)
        kind = next((kind for fields, kind in _KINDS if isinstance(value, fields)), None)
        yield Source(name, model, model._meta.pk, value, kind=kind)


def _path(model: Any, path: str) -> tuple[Any, Any, Any]:
    """Return the table of a path, its column for the entity, and that for the subject."""
    first, _, rest = path.partition(".")
    field = model._meta.get_field(first)
    if field.many_to_many and not rest:
        forward = field if field.concrete or not field.auto_created else field.remote_field
        table = forward.remote_field.through
        key, value = (
            table._meta.get_field(each) for each in (forward.m2m_field_name(), forward.m2m_reverse_field_name())
        )
        key, value = (key, value) if forward is field else (value, key)
    elif field.auto_created and not field.concrete and not field.many_to_many:
        table, key = field.related_model._meta.concrete_model, field.field
        value = _column(table, rest) if rest else table._meta.pk
    else:
        return model, model._meta.pk, _column(model, path)
    _model_of(key, table)
    return table, key, value


def _column(model: Any, name: str) -> Any:
    field = model._meta.get_field(name)
    if not field.concrete or field.many_to_many:
        raise InvalidDeclaration(f"{model._meta.label}.{name} is no column")
    return field


def _model_of(column: Any, table: Any) -> Any:
    """Return the model whose primary keys a column holds, if any. Raises InvalidDeclaration for other keys."""
    if not column.is_relation or column.remote_field.parent_link:
        return table if column.primary_key else None
    if not column.target_field.primary_key:
        raise InvalidDeclaration(f"{column} must refer to the primary key of {column.related_model._meta.label}")
    return column.related_model


setting_changed.connect(lambda **_: declarations.cache_clear(), weak=False)
