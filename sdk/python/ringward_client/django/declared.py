"""Resolves the ``__ringward__`` of Django models to declarations.

Here a table is a model, and a column is one of its concrete fields.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.exceptions import FieldDoesNotExist
from django.core.signals import setting_changed
from django.db import models, router
from django.utils.functional import LazyObject, Promise

from ..declarations import (
    Declaration,
    Entity,
    InvalidDeclaration,
    Related,
    Restriction,
    Source,
    ensure_same_value,
    wanted_values,
)
from ..keys import EXACT_COLLATIONS, id_text
from ..outbox.watches import digest
from .entity_types import is_user_key, key_owner, type_of
from .expressions import target_of
from .managers import inapplicable, restriction_of

log = logging.getLogger("ringward_client")

_KINDS = (
    (models.BooleanField, bool),
    (models.IntegerField, int),
    (models.FloatField | models.DecimalField, float),
    (models.CharField | models.TextField | models.UUIDField | models.DateField, str),
)


@cache
def declarations() -> Mapping[str, Declaration]:
    """Return the declarations of all declared models, the models of their subjects, and the user model, by type.

    Raises InvalidDeclaration.
    """
    found: dict[str, Declaration] = {}
    for model in sorted(apps.get_models(), key=lambda each: len(each.__mro__)):  # parents before their children
        entity = getattr(model, "__ringward__", None)
        # A proxy or a child that only inherits the declaration of a known type is not declared again.
        if entity is None or (type_of(model) in found and "__ringward__" not in vars(model)):
            continue
        if type_of(model) in found or not isinstance(entity, Entity):
            raise InvalidDeclaration(
                f"{model._meta.label}.__ringward__ must be an Entity, and the only one of its type"
            )
        try:
            found[type_of(model)] = _declaration(model, [*_sources(model._meta.concrete_model, type_of(model), entity)])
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
    # These get declarations without sources, so that deleting a subject's row removes its relationships.
    for model in filter(None, referred):
        found.setdefault(type_of(model), _declaration(model, []))
    return found


def has_own_permissions(model: Any, *, parent: Any = None) -> bool:
    """Return whether a model is declared.

    Args:
        parent: If the model is a link table that holds relationships of this model, the result is False.
    """
    if getattr(model, "__ringward__", None) is None:
        return False
    owners = (each for each in declarations().values() if parent and issubclass(parent, each.table))
    return not any(
        source.table is model and not (source.key.primary_key or source.value.primary_key)
        for each in owners
        for source in each.sources
    )


def link_columns(model: Any) -> set[Any]:
    """Return the columns by which an undeclared model, such as a link table, decides relationships of others."""
    columns = set()
    for declaration in () if has_own_permissions(model) else declarations().values():
        for source in (each for each in declaration.sources if issubclass(model, each.table)):
            columns |= {source.key, source.value, *(column for column, _ in (*source.where, *source.reads))}
    return columns


def all_rows(model: Any, using: str) -> Any:
    """Return a queryset of all rows of a model, in no order."""
    return models.QuerySet(model, using=using).order_by()


def source_rows(source: Source, using: str) -> Any:
    """Return a queryset of the rows of a source that count, in no order."""
    rows = all_rows(source.table, using)
    where = (
        models.Q(*((column.attname, each) for each in values), _connector=models.Q.OR)
        for column, values in source.where
    )
    return rows.filter(*where, *source.conditions, *source.entity_conditions)


def caseless_key(field: Any) -> Any:
    """Return the primary key that a field is or refers to, if that may ignore case; else None."""
    key = target_of(field)
    return key if key.primary_key and getattr(key, "db_collation", None) not in EXACT_COLLATIONS else None


def _declaration(model: Any, sources: list[Source]) -> Declaration:
    table = model._meta.concrete_model
    if not table._meta.pk.concrete:
        raise InvalidDeclaration(f"the primary key of {model._meta.label} must be one column")
    return Declaration(type_of(model), table, table._meta.pk, sources)


def _sources(model: Any, entity_type: str, entity: Entity) -> Iterator[Source]:
    for name, related in entity.relations:
        table, key, value = _path(model, related.path)
        target = _model_of(value, table)
        if not (related.type or target):
            raise InvalidDeclaration(f"{related.path} is no foreign key; give its type, as in Related(…, type='user')")
        where = [_where(table, column, wanted) for column, wanted in related.where.items()]
        source = Source(name, table, key, value, related.type or type_of(target), related.relation, where)
        source = source._replace(is_foreign_key=bool(target) and source.subject_type == type_of(target))
        field = model._meta.get_field(related.path.partition(".")[0])
        if related.requires and not isinstance(field, models.ForeignKey):
            raise InvalidDeclaration(f"requires: {related.path} is no foreign key of {model._meta.label}")
        if related.requires and source.subject_type != type_of(target):
            raise InvalidDeclaration(f"requires: {related.path} leads to the type {type_of(target)!r}; remove type=")
        rows, source = _with_managers(entity_type, related, field=field, source=source)
        # A ``where`` that compares two columns depends on the other column too.
        compared = (each.name for each in related.where.values() if isinstance(each, models.F))
        rows &= Restriction(reads=[(_column(table, each), None) for each in compared])
        # Under a caseless collation the id is spelled as in the subject's row, so that row's key is watched too.
        spelled = caseless_key(value) if value.is_relation else None
        if spelled:
            rows &= Restriction([models.Q((f"{value.attname}__isnull", False))], [(spelled, value)])
        yield source._replace(requires=related.requires).restricted(rows, _own_rows(model, field, key))
    for name, column in entity.attributes.items():
        value = _column(model, column)
        kind = next((kind for fields, kind in _KINDS if isinstance(value, fields)), None)
        yield Source(name, model, model._meta.pk, value, kind=kind)


def _path(model: Any, path: str) -> tuple[Any, Any, Any]:
    """Return the table of a path, its column for the entity, and that for the subject."""
    first, _, rest = path.partition(".")
    field = model._meta.get_field(first)
    if field.many_to_many and not rest:
        # Only the forward field knows the link table's columns. From the reverse side, they swap roles.
        forward = field if field.concrete or not field.auto_created else field.remote_field
        table = forward.remote_field.through
        key, value = (
            table._meta.get_field(each) for each in (forward.m2m_field_name(), forward.m2m_reverse_field_name())
        )
        if forward is not field:
            key, value = value, key
    elif _is_reverse_key(field) or _is_generic(field):
        table = field.related_model._meta.concrete_model
        key = _column(table, field.object_id_field_name if _is_generic(field) else field.field.name)
        value = _column(table, rest) if rest else table._meta.pk
    else:
        return model, model._meta.pk, _column(model, path)
    # Called only to raise if the key refers to something other than a primary key.
    _model_of(key, table)
    if key.is_relation and key_owner(key.related_model) is not key_owner(model):
        raise InvalidDeclaration(f"{key} must refer to the primary key of {model._meta.label}")
    return table, key, value


def _is_reverse_key(field: Any) -> bool:
    return isinstance(field, models.ManyToOneRel)


def _is_generic(field: Any) -> bool:
    """Return whether a field is a ``GenericRelation``, which can be imported only if its application is installed."""
    return hasattr(field, "object_id_field_name")


def _with_managers(kind: str, related: Related, *, field: Any, source: Source) -> tuple[Restriction, Source]:
    """Return the restriction that managers put on a source, and the source with its ``option`` and ``undecided``."""
    where = sorted((column.name, sorted(map(id_text, values))) for column, values in source.where)
    # Installed triggers contain a digest of this text, so it must stay the same in every release.
    option = f"{kind}.{source.name}:{digest(related.path, source.subject_type, source.subject_relation, where)}"
    with_option = source._replace(option=f"{option} {related.all_rows}")
    label = f"{kind}.{source.name} (from {related.path!r})"
    if related.all_rows:
        return Restriction(), with_option
    try:
        rows = _shown_rows(field, source)
    except InvalidDeclaration as error:  # any row may be hidden
        return Restriction([models.Q(pk__in=())]), with_option._replace(undecided=f"{label}: {error}")
    try:
        rows &= _shown_subjects(related, field, source)
    except InvalidDeclaration as error:
        # Every subject counts meanwhile, as with the remedy: a new parent may bring bans, which must not wait.
        return rows, with_option._replace(undecided=f"{label}: {error}", keeps_hidden=related.all_rows is None)
    if related.all_rows is not None:
        return rows, with_option
    if not rows.conditions:
        return rows, source
    return rows, with_option._replace(
        undecided=f"{label} has a manager that hides rows. If hiding a row removes its relationship, as for a grant,"
        f" declare Related({related.path!r}, all_rows=False); if it stays, as for a ban or for a parent that"
        " has bans, all_rows=True"
    )


def _shown_rows(field: Any, source: Source) -> Restriction:
    """Return the restriction of the managers of a collection's rows, and of its ``through`` model."""
    replaced = [column for column, _ in source.where]
    if field.many_to_many:
        links = restriction_of(source.table._default_manager, replaced=replaced)
        return restriction_of(field.related_model._default_manager, key=source.value) & links
    if field.concrete:
        return Restriction()
    rows = restriction_of(field.related_model._default_manager, replaced=replaced)
    return rows & restriction_of(field.related_model._base_manager, replaced=replaced) if field.one_to_one else rows


def _shown_subjects(related: Related, field: Any, source: Source) -> Restriction:
    """Return the restriction of the manager of the model that a path's last foreign key refers to, such as a folder."""
    key = source.value
    if field.many_to_many or not key.is_relation or key.remote_field.parent_link:
        return Restriction()
    # A user whom the manager hides cannot sign in, so a key to a user needs no choice.
    if is_user_key(key) and not source.subject_relation and not (field.concrete and related.all_rows is False):
        return Restriction()
    manager = key.related_model._default_manager
    rows = restriction_of(manager, key=key, has_arguments=True)
    if rows.conditions and router.db_for_write(key.related_model) != router.db_for_write(source.table):
        raise inapplicable(manager, "hides rows in another database")
    return rows


def _own_rows(model: Any, field: Any, key: Any) -> Restriction:
    """Return the restriction that excludes other models' rows from a generic or inherited collection."""
    if _is_generic(field):
        for each in apps.get_models():
            typed = each._meta.concrete_model if field.for_concrete_model else each
            if issubclass(each, model) and typed is not model and getattr(each, "__ringward__", None):
                raise InvalidDeclaration(f"{field.name} is ambiguous: {each._meta.label} has another content type")
        name = field.content_type_field_name
        meta = model._meta
        condition = models.Q((f"{name}__app_label", meta.app_label), (f"{name}__model", meta.model_name))
        return Restriction([condition], [(_column(field.related_model, name), None)])
    if key is model._meta.pk or key.related_model._meta.concrete_model is model:
        return Restriction()
    # The key refers to a parent in multi-table inheritance, whose rows need not be rows of this child.
    children = models.QuerySet(model).filter(pk=models.OuterRef(key.attname))
    return Restriction([models.Exists(children)], [(model._meta.pk, key)])


def _where(table: Any, name: str, wanted: Any) -> tuple[Any, list[object]]:
    column = _column(table, name)
    if type(wanted) is models.F:
        return column, [wanted]
    if type(wanted) is models.Value and wanted.value is not None:
        wanted = wanted.value
    holds_lists = isinstance(column, models.JSONField) or hasattr(column, "base_field")
    is_nullable = column.null or column.generated or isinstance(column, models.JSONField)
    return column, wanted_values(column, [wanted] if holds_lists else wanted, convert=_value, is_nullable=is_nullable)


def _value(field: Any, given: Any) -> object:
    """Return a value for a filter, or raise if the field cannot hold it."""
    if isinstance(given, LazyObject | Promise) or callable(given) or hasattr(given, "resolve_expression"):
        raise ValueError("expected a constant")
    if field.is_relation:
        return _value(field.target_field, given.pk if isinstance(given, field.related_model) else given)
    if field.generated:
        return _value(field.output_field, given)
    value = field.get_prep_value(given)
    # Django's own fields convert almost anything, such as any object to text. Refuse what changes the value.
    if type(field).get_prep_value.__module__.startswith("django.") and type(value) in (str, int):
        ensure_same_value(given, value)
    if isinstance(value, str) and isinstance(field, models.CharField) and len(value) > (field.max_length or len(value)):
        raise ValueError(f"expected at most {field.max_length} characters")
    # Lazy choices are skipped, since they may need the database.
    if isinstance(field.choices, list) and field.choices:
        choices = [field.get_prep_value(each) for each, _ in field.flatchoices]
        # It may be a typo, but old rows may have the value, so only warn.
        if value not in (*choices, "", field.default):
            log.warning("where: %r is none of the choices of %s: %s", given, field, choices)
    return given


def _column(model: Any, name: str) -> Any:
    field = model._meta.get_field(name)
    if not field.concrete or field.many_to_many:
        raise InvalidDeclaration(f"{model._meta.label}.{name} is no column")
    return field


def _model_of(column: Any, table: Any) -> Any:
    """Return the model whose primary keys a column holds, if any.

    Raises:
        InvalidDeclaration: The column refers to another key.
    """
    if not column.is_relation or column.remote_field.parent_link:
        return table if column.primary_key else None
    if not column.target_field.primary_key:
        raise InvalidDeclaration(f"{column} must refer to the primary key of {column.related_model._meta.label}")
    return column.related_model


setting_changed.connect(lambda **_: declarations.cache_clear(), weak=False)
