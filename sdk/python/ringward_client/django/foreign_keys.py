"""Enforces ``Related.requires`` while a guarded view runs, and keeps ``save()`` on the row that was checked.

Forms and serializers offer only permitted rows. A view can set a key in many other ways, so ``save()`` checks it too.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property
from typing import Any

from django.core.exceptions import PermissionDenied, ValidationError
from django.db.models import QuerySet
from django.db.models.signals import pre_save

from .backend import allows, permitted
from .declared import declarations
from .entity_types import key_owner

enforced_rules: ContextVar[KeyRules | None] = ContextVar("ringward_key_rules", default=None)


class KeyRules:
    """Decides which foreign keys the user of one request may set.

    Attributes:
        created: The rows that the request has created. They are exempt, since Ringward learns of them only with the
            commit.
    """

    def __init__(self, user: Any) -> None:
        self.user = user
        self.created: list[Any] = []

    @cached_property
    def permissions(self) -> dict[Any, list[str]]:
        """The permissions that are required, by foreign key."""
        return requirements()

    @contextmanager
    def enforced(self) -> Iterator[None]:
        """Make ``save()`` raise PermissionDenied for a key that the user may not set."""
        token = enforced_rules.set(self)
        try:
            yield
        finally:
            enforced_rules.reset(token)

    def key(self, model: Any, name: str) -> Any:
        """Return the model's key for a name such as ``folder`` or ``folder_id``; None if it requires nothing."""
        keys = (key for key in self.permissions if issubclass(model, key.model))
        return next((key for key in keys if name in (key.name, key.attname)), None)

    def is_protected(self, key: Any) -> bool:
        """Return whether a key must not be set from its reverse side, where no guard checks the rows that move."""
        return key in self.permissions

    def settable(self, key: Any) -> Any:
        """Return the rows to which the user may set a key."""
        rows = QuerySet(key.related_model)
        for permission in self.permissions[key]:
            rows = permitted(self.user, permission, rows)
        return rows

    def ensure_settable(self, key: Any, *, value: Any, exempt: list[Any]) -> None:
        """Raise PermissionDenied unless the value is None, one of the exempt ids, or the id of a permitted row."""
        pk = id_in(key, value)
        if value is None or (pk is not None and pk in map(key.to_python, exempt)):
            return
        target = key.related_model()
        target.pk = pk  # only a superuser has permissions on a row without an id
        for permission in self.permissions[key]:
            if not allows(self.user, permission, target):
                raise PermissionDenied(f"Setting {key.name} requires the permission {permission} on it.")

    def created_ids(self, key: Any) -> list[Any]:
        """Return the ids of the created rows that a key can refer to."""
        return [row.pk for row in self.created if isinstance(row, key_owner(key.related_model))]

    def is_target(self, model: Any) -> bool:
        """Return whether a key with a required permission refers to the model."""
        return any(key_owner(key.related_model) is key_owner(model) for key in self.permissions)

    def check_same_row(self, row: Any, using: str) -> None:
        """Raise PermissionDenied if saving would overwrite a row that ``pin_key`` or ``pin_as_new`` rules out."""
        if row._state.adding and hasattr(row._state, "ringward_is_new") and _is_stored(row, using):
            raise PermissionDenied(f"Another row has this {key_owner(row)._meta.pk.name}.")
        pinned = getattr(row._state, "ringward_keys", {})
        for name in (name for name in pinned if getattr(row, name) != pinned[name]):
            key = row._meta.get_field(name)
            if QuerySet(key.model, using=using).filter(pk=getattr(row, name)).exclude(pk=pinned[name]).exists():
                raise PermissionDenied(f"Another row has this {key.name}.")
            row._state.ringward_keys = {}  # it becomes a new row

    def check_key(self, row: Any, key: Any, using: str) -> None:
        """Raise PermissionDenied if saving the row changes a key to a row that is not permitted."""
        exempt = [*self.created_ids(key), *stored_value(row, key, using)]
        self.ensure_settable(key, value=getattr(row, key.attname), exempt=exempt)


def pin_key(row: Any) -> None:
    """Remember the key under which a row was checked: ``save()`` under another would overwrite that row."""
    if hasattr(row, "_state") and not row._state.adding and not hasattr(row._state, "ringward_keys"):
        keys = (model._meta.pk for model in (row, *row._meta.all_parents))
        row._state.ringward_keys = {key.attname: getattr(row, key.attname) for key in keys}


def pin_as_new(row: Any) -> None:
    """Remember that a form adds a row: ``save()`` under the key of a stored row would overwrite that row.

    The form's own validation misses the rows that the default manager hides, and keys that are computed later.
    """
    row._state.ringward_is_new = True


def requirements() -> dict[Any, list[str]]:
    """Return the permissions that ``Related.requires`` names, by foreign key."""
    found: dict[Any, list[str]] = {}
    for declaration in declarations().values():
        for source in declaration.sources:
            if source.requires:
                found.setdefault(source.value, []).append(source.requires)
    return found


def id_in(key: Any, value: Any) -> Any:
    """Return a value as the key stores it; None for an expression or an invalid value."""
    try:
        return None if hasattr(value, "resolve_expression") else key.to_python(value)
    except ValidationError:
        return None


def stored_value(row: Any, column: Any, using: str) -> list[Any]:
    """Return the column's value in the database; empty for a new row."""
    pk = getattr(row, column.model._meta.pk.attname)
    pk = row.pk if pk is None else pk  # a child copies its key to its parent only when it is saved
    if pk is None or hasattr(pk, "resolve_expression"):
        return []
    return [*QuerySet(column.model, using=using).filter(pk=pk).values_list(column.attname, flat=True)]


def _is_stored(row: Any, using: str) -> bool:
    """Return whether a row's key is taken in its own table, or in that of a model that it inherits from."""
    meta = row._meta.concrete_model._meta
    # A row that has been given its parent row, as in an inline, is meant to extend that row.
    is_extension = any(link and link.is_cached(row) for link in meta.parents.values())
    models = [meta.model] if is_extension else [meta.model, *meta.all_parents]
    return any(stored_value(row, each._meta.pk, using) for each in models)


def _check_save(*, instance: Any, using: str, update_fields: Any, **_: object) -> None:
    rules = enforced_rules.get()
    if rules is None:
        return
    rules.check_same_row(instance, using)
    if rules.is_target(instance) and not stored_value(instance, key_owner(instance)._meta.pk, using):
        rules.created.append(instance)
    for key in rules.permissions:
        if isinstance(instance, key.model) and (update_fields is None or {key.name, key.attname} & update_fields):
            rules.check_key(instance, key, using)


pre_save.connect(_check_save)
