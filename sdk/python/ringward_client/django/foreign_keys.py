"""Enforces ``Related.requires`` while a guarded view runs.

Forms and serializers offer only permitted rows. A view can set a key in many other ways, so ``save()`` checks it too.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple

from django.core.exceptions import PermissionDenied, ValidationError
from django.db.models import QuerySet
from django.db.models.signals import pre_save

from .backend import allows, permitted
from .declared import declarations
from .entity_types import key_owner


class _Writer(NamedTuple):
    user: Any
    created: list[Any]  # Ringward learns of these rows only with the commit


_writer: ContextVar[_Writer | None] = ContextVar("ringward_writer", default=None)


@contextmanager
def saving_as(user: Any) -> Iterator[None]:
    """Make ``save()`` raise PermissionDenied for a foreign key that the user may not set."""
    token = _writer.set(_Writer(user, []))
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
    _ensure_same_row(instance, using)
    keys, owner = requirements(), key_owner(instance)
    if any(key_owner(key.related_model) is owner for key in keys) and not _stored(instance, owner._meta.pk, using):
        writer.created.append(instance)
    for key in keys:
        if isinstance(instance, key.model) and (update_fields is None or {key.name, key.attname} & update_fields):
            created = [row.pk for row in writer.created if isinstance(row, key_owner(key.related_model))]
            exempt = [*created, *_stored(instance, key, using)]
            ensure_settable(writer.user, key, value=getattr(instance, key.attname), exempt=exempt)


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
