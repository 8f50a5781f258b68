"""Enforces ``Related.requires`` while a guarded view runs.

Forms and serializers offer only permitted rows. A view can set a key in many other ways, so ``save()`` checks it too.
Applications may rely on bulk writes being unchecked, so those go through ``report``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from typing import Any, NamedTuple

from django.core.exceptions import PermissionDenied, ValidationError
from django.db.models import ExpressionWrapper, Model, QuerySet, Value
from django.db.models.signals import pre_save

from .backend import _is_superuser, allows, permitted
from .declared import declarations
from .entity_types import key_owner
from .unguarded import report
from .wrappers import _database_of


class _Writer(NamedTuple):
    user: Any
    place: str
    only_reports: bool
    created: list[Any]  # Ringward learns of these rows only with the commit


_writer: ContextVar[_Writer | None] = ContextVar("ringward_writer", default=None)


@contextmanager
def saving_as(user: Any, place: str, *, only_reports: bool = False) -> Iterator[None]:
    """Make ``save()`` raise PermissionDenied for a foreign key that the user may not set.

    place: names the view in reports. only_reports: treat ``save()`` like a bulk write.
    """
    token = _writer.set(_Writer(user, place, only_reports, []))
    try:
        yield
    finally:
        _writer.reset(token)


def pin_key(row: Any) -> None:
    """Remember the key under which a row was checked: ``save()`` under another would overwrite that row."""
    if hasattr(row, "_state") and not row._state.adding and not hasattr(row._state, "ringward_keys"):
        keys = (model._meta.pk for model in (row, *row._meta.all_parents))
        row._state.ringward_keys = {key.attname: getattr(row, key.attname) for key in keys}


def requirements() -> dict[Any, list[str]]:
    """Return the permissions that are required, by foreign key."""
    found: dict[Any, list[str]] = {}
    for declaration in declarations().values():
        for source in declaration.sources:
            if source.requires:
                found.setdefault(source.value, []).append(source.requires)
    return found


def required_key(model: Any, name: str) -> Any:
    """Return the model's key for a name such as ``folder`` or ``folder_id``; None unless it requires a permission."""
    return next(
        (key for key in requirements() if issubclass(model, key.model) and name in (key.name, key.attname)), None
    )


def settable(user: Any, key: Any) -> Any:
    """Return the rows to which the user may set a key of ``requirements``."""
    rows = QuerySet(key.related_model)
    for permission in requirements()[key]:
        rows = permitted(user, permission, rows)
    return rows


def ensure_settable(user: Any, key: Any, *, value: Any, exempt: list[Any]) -> None:
    """Raise PermissionDenied unless the value is None, one of the exempt ids, or the id of a permitted row."""
    try:
        pk = None if hasattr(value, "resolve_expression") else key.to_python(value)
    except ValidationError:
        pk = None  # only a superuser has permissions on a row without an id
    if value is None or (pk is not None and pk in map(key.to_python, exempt)):
        return
    target = key.related_model()
    target.pk = pk
    for permission in requirements()[key]:
        if not allows(user, permission, target):
            raise PermissionDenied(f"Setting {key.name} requires the permission {permission} on it.")


def _check_keys(*, instance: Any, using: str, update_fields: Any, **_: object) -> None:
    writer = _writer.get()
    if writer is None:
        return
    if not writer.only_reports:
        _ensure_same_row(instance, using)
    keys, owner = requirements(), key_owner(instance)
    if any(key_owner(key.related_model) is owner for key in keys) and not _stored(instance, owner._meta.pk, using):
        writer.created.append(instance)
    for key in keys:
        if isinstance(instance, key.model) and (update_fields is None or {key.name, key.attname} & update_fields):
            if writer.only_reports:
                _report(writer, key, partial(_assigned, [instance], key, using=using, may_exist=True))
            else:
                exempt = [*_created_ids(writer, key), *_stored(instance, key, using)]
                ensure_settable(writer.user, key, value=getattr(instance, key.attname), exempt=exempt)


def _created_ids(writer: _Writer, key: Any) -> list[Any]:
    return [row.pk for row in writer.created if isinstance(row, key_owner(key.related_model))]


def _report(writer: _Writer, key: Any, new_values: Callable[[], set[Any]]) -> None:
    def is_forbidden() -> bool:
        created = _created_ids(writer, key)
        try:
            for value in new_values() - {*created}:
                ensure_settable(writer.user, key, value=value, exempt=created)
        except PermissionDenied:
            return True
        return False

    if not _is_superuser(writer.user):
        needed = " and ".join(map(repr, requirements()[key]))
        problem = f"is set to a row on which the user lacks {needed}, which {key} requires; check that first"
        report(f"{writer.place}.{key.name}", problem, applies=is_forbidden)


def _assigned(rows: list[Any], key: Any, *, using: str, may_exist: bool) -> set[Any]:
    """Return the values that saving these instances gives a key, except where it stays the same."""
    values = set()
    for row in rows:
        row._prepare_related_fields_for_save("bulk_create", fields=[key])  # copies the id of a row saved meanwhile
        value = getattr(row, key.attname)
        if value not in values and not (may_exist and value in _stored(row, key, using)):
            values.add(value)
    return values


def _updated(rows: Any, key: Any, value: Any) -> set[Any]:
    """As ``_assigned``, for ``update()``. The database evaluates the value, since it may be an expression."""
    if not hasattr(value, "resolve_expression"):
        value = Value(value.pk if isinstance(value, Model) else value, key.target_field)
    rows = rows.using(_database_of(rows)).order_by().annotate(ringward_new=ExpressionWrapper(value, key.target_field))
    rows.query.select_for_update = False
    return {new for old, new in rows.values_list(key.attname, "ringward_new").distinct() if new != old}


@wraps(_unchecked_update := QuerySet.update)
def _update(rows: Any, /, **values: Any) -> Any:
    """``bulk_update()`` and a related manager's ``add()`` and ``set()`` call this too."""
    if (writer := _writer.get()) and not (rows.query.is_sliced or rows.query.combinator):  # which Django refuses
        for name, value in values.items():
            if value is not None and (key := required_key(rows.model, name)):
                _report(writer, key, partial(_updated, rows, key, value))
    return _unchecked_update(rows, **values)


@wraps(_unchecked_bulk_create := QuerySet.bulk_create)
def _bulk_create(rows: Any, objs: Iterable[Any], *args: Any, **options: Any) -> Any:
    if not ((writer := _writer.get()) and (keys := requirements())):
        return _unchecked_bulk_create(rows, objs, *args, **options)
    objs, may_exist = [*objs], any((*args[1:3], options.get("ignore_conflicts"), options.get("update_conflicts")))
    is_target = any(key_owner(key.related_model) is key_owner(rows.model) for key in keys)
    created = objs if is_target and not may_exist else []
    for key in (each for each in keys if issubclass(rows.model, each.model)):
        values = partial(_assigned, objs, key, using=_database_of(rows), may_exist=may_exist)
        _report(writer._replace(created=[*writer.created, *created]), key, values)
    result = _unchecked_bulk_create(rows, objs, *args, **options)
    writer.created.extend(created)  # only now is it certain that they are new
    return result


def _ensure_same_row(instance: Any, using: str) -> None:
    pinned = getattr(instance._state, "ringward_keys", {})
    for name in (name for name in pinned if getattr(instance, name) != pinned[name]):
        key = instance._meta.get_field(name)
        if QuerySet(key.model, using=using).filter(pk=getattr(instance, name)).exclude(pk=pinned[name]).exists():
            raise PermissionDenied(f"Another row has this {key.name}.")
        instance._state.ringward_keys = {}  # it becomes a new row


def _stored(instance: Any, column: Any, using: str) -> list[Any]:
    """Return the column's value in the database; empty for a new row."""
    pk = getattr(instance, column.model._meta.pk.attname)
    pk = instance.pk if pk is None else pk  # a child copies its key to its parent only when it is saved
    if pk is None or hasattr(pk, "resolve_expression"):
        return []
    return [*QuerySet(column.model, using=using).filter(pk=pk).values_list(column.attname, flat=True)]


pre_save.connect(_check_keys)
QuerySet.update, QuerySet.bulk_create = _update, _bulk_create  # Django has no signals for these
