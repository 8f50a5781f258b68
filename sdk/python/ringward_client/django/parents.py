"""Declares that a view's rows have the permissions of their parent, as comments have those of their document."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, NoReturn

from django.core.exceptions import ImproperlyConfigured, PermissionDenied, ValidationError
from django.db.models import ForeignKey, Manager, Q, QuerySet

from ..errors import CallFailed, is_outside_schema
from .backend import _is_superuser
from .declared import has_own_permissions, link_columns
from .endpoints import Endpoint, Target
from .entity_types import is_user_key, key_owner
from .field_rules import key_remedy, link_keys_of, needs_create_mapping
from .foreign_keys import KeyRules, id_in, requirements, stored_value
from .unguarded import refuse
from .views import model_of_view, written_model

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


def is_hidden(key: Any, pk: Any) -> bool:
    """Return whether the default manager of a key's parents hides the parent with a primary key."""
    manager = key.related_model._default_manager
    return pk is not None and type(manager) is not Manager and not manager.filter(pk=pk).exists()


def under_shown_parent(key: Any) -> Any:
    """Return the condition that a row's parent is not hidden by its default manager."""
    manager = key.related_model._default_manager
    if type(manager) is Manager:
        return Q()
    return Q((f"{key.name}__in", manager.values("pk"))) | Q((key.name, None))


def action_refusal(endpoint: Endpoint) -> str:
    """Return why an unmarked ``create`` or ``destroy`` does not run, and what to add; empty if it runs."""
    if endpoint.target is Target.NEW_ROW:
        return _create_refusal(endpoint)
    parent = getattr(endpoint.view, "ringward_parent", None)
    if not (parent and endpoint.action == "destroy" and endpoint.target is Target.ROW):
        return ""
    model = model_of_view(endpoint.view) or written_model(endpoint.view) or parent.key.model
    is_named = endpoint.mapped or endpoint.named("delete", "")
    return _link_refusal(endpoint, model, "delete") if link_keys_of(model) and not is_named else ""


def creation_keys(endpoint: Endpoint) -> list[Any]:
    """Return the keys with ``requires`` on which a ``create`` relies, and of which a new row must have at least one.

    There are none for a marked handler, or if the view's parent decides.
    """
    if endpoint.target is not Target.NEW_ROW:
        return []
    model = written_model(endpoint.view)
    if model is None or _is_under_parent(endpoint.view, model):
        return []
    return [key for key in requirements() if issubclass(model, key.model)]


def parentless_problem(keys: Collection[Any]) -> str:
    """Return what a ``create`` does with a row that has none of its ``creation_keys``, and what to change."""
    names = " or ".join(key.name for key in keys)
    return (
        f"responds with 403 for a row without {names}, because no permission is named for such a row. Require {names}"
        " in the serializer. If every signed-in user may create such rows, give the view @public on its method create()"
    )


def _is_under_parent(view: Any, model: Any) -> bool:
    parent = getattr(view, "ringward_parent", None)
    return bool(parent and (parent.lookups or model is None or issubclass(model, parent.key.model)))


def _link_refusal(endpoint: Endpoint, model: Any, name: str) -> str:
    return (
        f"{type(endpoint.view).__name__}.{endpoint.action} responds with 403, because a {model.__name__} decides who"
        f" has access, so no default permission applies. Name the permission on the parent with"
        f" ringward_permissions = {{{name!r}: …}}"
    )


def _create_refusal(endpoint: Endpoint) -> str:
    view = endpoint.view
    model = written_model(view)
    if _is_under_parent(view, model):
        model = model or view.ringward_parent.key.model
        return _link_refusal(endpoint, model, "create") if needs_create_mapping(model) and not endpoint.mapped else ""
    if creation_keys(endpoint):
        return ""
    keys = [each for each in (model._meta.fields if model else ()) if isinstance(each, ForeignKey)]
    remedies = [
        f"To require a permission on its {key.name}, {key_remedy(key)}. "
        for key in keys
        if has_own_permissions(key.related_model) and not (is_user_key(key) or key.remote_field.parent_link)
    ]
    return (
        f"{type(view).__name__}.create responds with 403, because no permission is named for a new row."
        f" {''.join(remedies)}If every signed-in user may create rows, give the view @public on its method create()"
    )


class ParentRules(KeyRules):
    """``KeyRules`` that also protect rows that follow a parent.

    Attributes:
        url_id: The id of the only parent that the URL admits.
    """

    def __init__(self, user: Any, endpoint: Endpoint) -> None:
        super().__init__(user)
        self.url_id: Any = None
        self._endpoint = endpoint
        parent = getattr(endpoint.view, "ringward_parent", None)
        self._key = parent.key if parent and endpoint.mark != "public" else None
        # What the user needs on that parent to create or move a row.
        self._permission = endpoint.to_create or endpoint.named("change")

    @cached_property
    def creation_keys(self) -> list[Any]:
        """The keys of which a row that this request creates must have one; none for a superuser."""
        return [] if _is_superuser(self.user) else creation_keys(self._endpoint)

    @cached_property
    def permissions(self) -> dict[Any, list[str]]:
        """See KeyRules."""
        found = requirements()
        if self._key:
            found[self._key] = [*dict.fromkeys([*found.get(self._key, ()), self._permission])]
        return found

    def check_key(self, row: Any, key: Any, using: str) -> None:
        """Raise PermissionDenied as ``KeyRules`` does, and also if ``create`` saves a new row that is in no parent."""
        if key in self.creation_keys and not self._has_parent(row) and not stored_value(row, row._meta.pk, using):
            self._refuse_parentless()
        super().check_key(row, key, using)

    def check_created(self, rows: Collection[Any]) -> None:
        """Raise PermissionDenied unless the user may have created some rows, which ``save()`` may not have seen."""
        for key in self.creation_keys:
            keyed = [row for row in rows if isinstance(row, key.model)]
            if not all(map(self._has_parent, keyed)):
                self._refuse_parentless()
            for value in {getattr(row, key.attname) for row in keyed}:
                self.ensure_settable(key, value=value, exempt=self.created_ids(key))

    def _has_parent(self, row: Any) -> bool:
        """Return whether one of the keys on which ``create`` relies refers to a row other than the row itself."""
        for key in (each for each in self.creation_keys if isinstance(row, each.model)):
            value = getattr(row, key.attname)
            is_itself = isinstance(row, key_owner(key.related_model)) and id_in(key, value) == id_in(key, row.pk)
            if value is not None and not is_itself:
                return True
        return False

    def _refuse_parentless(self) -> NoReturn:
        keys = self.creation_keys
        names = " or ".join(key.name for key in keys)
        refuse(
            f"{type(self._endpoint.view).__name__}.create {parentless_problem(keys)}", detail=f"{names} must be set."
        )

    def is_protected(self, key: Any) -> bool:
        """Return whether a key is protected, which here includes the keys of parents and of link tables.

        A user who could move a comment or a membership to a row of their own would gain it, or revoke it.
        """
        is_link = isinstance(key, ForeignKey) and key in link_columns(key.model)
        return super().is_protected(key) or key in parent_keys or is_link

    def settable(self, key: Any) -> Any:
        """See KeyRules."""
        try:
            rows = super().settable(key)
        except CallFailed as error:
            if not is_outside_schema(error):
                raise
            log.warning("no row can be given to %s: %s", key, error)
            return QuerySet(key.related_model).none()
        return rows.filter(pk__in=key.related_model._default_manager.values("pk")) if key == self._key else rows

    def ensure_settable(self, key: Any, *, value: Any, exempt: list[Any]) -> None:
        """Raise PermissionDenied as ``KeyRules`` does, and also for a parent that is missing, hidden or not the URL's.

        A row without a parent would pass no check.
        """
        if key == self._key and id_in(key, value) not in map(key.to_python, exempt):
            if self.url_id is not None and id_in(key, value) != self.url_id:
                raise PermissionDenied(f"{key.name} must be the one that the URL names.")
            if value is None and not _is_superuser(self.user):
                raise PermissionDenied(f"{key.name} must be set.")
            if is_hidden(key, id_in(key, value)):  # the same response as for a parent that the user has no access to
                raise PermissionDenied(f"Setting {key.name} requires the permission {self.permissions[key][0]} on it.")
        super().ensure_settable(key, value=value, exempt=exempt)
