"""Declares that a view's rows have the permissions of their parent, as comments have those of their document."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, PermissionDenied, ValidationError
from django.db.models import ForeignKey, QuerySet

from ..errors import CallFailed, is_outside_schema
from .backend import _is_superuser
from .declared import declarations, link_columns
from .entity_types import key_owner
from .foreign_keys import KeyRules, id_in, requirements
from .unguarded import warn

log = logging.getLogger("ringward_client")

parent_keys: set[Any] = set()
"""The foreign keys of all ``Parent`` values, by which other views recognize these rows."""


class Parent:
    """Names the parent of a view's rows, as the value of its attribute ``ringward_parent``.

    Args:
        key: The foreign key to the parent, such as ``Comment.document``.
        url_kwarg: The argument of a nested URL that has the parent's primary key; or the arguments that identify it, by
            field, as in ``{"slug": "project", "org": "org"}``.
    """

    def __init__(self, key: Any, *, url_kwarg: str | Mapping[str, str] = "") -> None:
        self.key = getattr(key, "field", key)
        self.lookups = {"pk": url_kwarg} if url_kwarg and isinstance(url_kwarg, str) else dict(url_kwarg or {})
        if not isinstance(self.key, ForeignKey) or not self.key.target_field.primary_key:
            raise ImproperlyConfigured(
                f"Parent needs a foreign key to a primary key, such as Comment.document, not {self.key!r}"
            )
        parent_keys.add(self.key)

    def problem(self, view: Any) -> str:
        """Return why the URL cannot identify a parent; empty if it can."""
        if missing := sorted({*self.lookups.values()} - {*view.kwargs}):
            return f"names the argument {missing[0]!r}, but the URL's arguments are {sorted(view.kwargs)}"
        # A lookup by one field needs that field to be unique. With several fields, this list is empty.
        fields = [each for each in self.key.related_model._meta.fields if [each.name] == [*self.lookups]]
        if fields and not fields[0].unique:
            return f"selects by {fields[0]}, which is not unique; add the fields that make it so to url_kwarg"
        return ""

    def id_in_url(self, view: Any) -> Any:
        """Return the primary key of the parent that the URL names; None if there is no such row."""
        if problem := self.problem(view):
            raise ImproperlyConfigured(f"{type(view).__name__}.ringward_parent {problem}")
        model = self.key.related_model
        values = {field: view.kwargs[name] for field, name in self.lookups.items()}
        with suppress(model.DoesNotExist, TypeError, ValueError, ValidationError):
            if not any("\0" in str(each) for each in values.values()):  # PostgreSQL's driver would raise
                return model._default_manager.get(**values).pk
        return None


class ParentRules(KeyRules):
    """``KeyRules`` that also protect rows that follow a parent.

    Args:
        key: The foreign key to the parent of the view's rows, or None.
        permission: What the user needs on that parent to create or move a row.
        place: Names the view in reports.

    Attributes:
        url_id: The id of the only parent that the URL admits.
    """

    def __init__(self, user: Any, key: Any, permission: str, *, place: str) -> None:
        super().__init__(user)
        self.url_id: Any = None
        self._key = key
        self._permission = permission
        self._place = place

    @cached_property
    def permissions(self) -> dict[Any, list[str]]:
        """See KeyRules."""
        found = requirements()
        if self._key:
            found[self._key] = [*dict.fromkeys([*found.get(self._key, ()), self._permission])]
        return found

    def is_protected(self, key: Any) -> bool:
        """Return whether a key is protected, which here includes the keys of parents and of link tables.

        A user who could move a comment or a membership to a row of their own would gain it, or revoke it.
        """
        is_link = isinstance(key, ForeignKey) and key in link_columns(key.model)
        return super().is_protected(key) or key in parent_keys or is_link

    def report_open_keys(self, model: Any, is_set: Callable[[Any], bool]) -> None:
        """See KeyRules."""
        for key in self._open_keys:
            if issubclass(model, key.model) and is_set(key):
                warn(
                    f"{self._place}.{key.name}",
                    f"lets users put rows of {key.model._meta.label} into any {key.related_model._meta.label}; name the"
                    f" permission that this needs in the declaration, as in Related({key.name!r}, requires='edit')",
                )

    @cached_property
    def _open_keys(self) -> list[Any]:
        """The declared models' own foreign keys that require nothing, except those to users, such as an owner."""
        own = (source.value for each in declarations().values() for source in each.sources if source.key is each.key)
        return [
            key
            for key in own
            if isinstance(key, ForeignKey)
            and key not in self.permissions
            and not key.remote_field.parent_link
            and key_owner(key.related_model)._meta.label_lower != settings.AUTH_USER_MODEL.lower()
        ]

    def settable(self, key: Any) -> Any:
        """See KeyRules."""
        try:
            return super().settable(key)
        except CallFailed as error:
            if not is_outside_schema(error):
                raise
            log.warning("no row can be given to %s: %s", key, error)
            return QuerySet(key.related_model).none()

    def ensure_settable(self, key: Any, *, value: Any, exempt: list[Any]) -> None:
        """Raise PermissionDenied as ``KeyRules`` does, and also for a parent that is missing or not that of the URL.

        A row without a parent would pass no check.
        """
        if key == self._key and id_in(key, value) not in map(key.to_python, exempt):
            if self.url_id is not None and id_in(key, value) != self.url_id:
                raise PermissionDenied(f"{key.name} must be the one that the URL names.")
            if value is None and not _is_superuser(self.user):
                raise PermissionDenied(f"{key.name} must be set.")
        super().ensure_settable(key, value=value, exempt=exempt)
