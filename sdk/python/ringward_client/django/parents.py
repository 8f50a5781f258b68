"""Declares that a view's rows have the permissions of their parent, as comments have those of their document."""

from __future__ import annotations

from functools import cached_property
from typing import Any

from django.core.exceptions import ImproperlyConfigured, PermissionDenied, ValidationError
from django.db.models import ForeignKey

from .backend import _is_superuser
from .foreign_keys import KeyRules, id_in, requirements


class Parent:
    """The value of a view's attribute ``ringward_parent``.

    key: the foreign key to the parent, such as ``Comment.document``. url_kwarg: the argument of a nested URL that
    names the parent. lookup_field: the parent's unique field that this argument is compared with.
    """

    def __init__(self, key: Any, *, url_kwarg: str = "", lookup_field: str = "pk") -> None:
        self.key, self.url_kwarg, self.lookup_field = getattr(key, "field", key), url_kwarg, lookup_field
        if not isinstance(self.key, ForeignKey) or not self.key.target_field.primary_key:
            raise ImproperlyConfigured(
                f"Parent needs a foreign key to a primary key, such as Comment.document, not {self.key!r}"
            )

    def id_in_url(self, view: Any) -> Any:
        """Return the primary key of the parent that the URL names; None if there is no such row."""
        if self.url_kwarg not in view.kwargs:
            raise ImproperlyConfigured(
                f"{type(view).__name__}.ringward_parent has url_kwarg={self.url_kwarg!r},"
                f" but the URL's arguments are {sorted(view.kwargs)}"
            )
        model = self.key.related_model
        try:
            return model._default_manager.get(**{self.lookup_field: view.kwargs[self.url_kwarg]}).pk
        except (model.DoesNotExist, TypeError, ValueError, ValidationError):
            return None


class ParentRules(KeyRules):
    """Also requires a permission on the parent of a new or moved row. url_id: the only parent that the URL admits."""

    def __init__(self, user: Any, key: Any, permission: str) -> None:
        super().__init__(user)
        self.url_id: Any = None
        self._key, self._permission = key, permission

    @cached_property
    def permissions(self) -> dict[Any, list[str]]:
        """See KeyRules."""
        found = requirements()
        return found | {self._key: [*dict.fromkeys([*found.get(self._key, ()), self._permission])]}

    def ensure_settable(self, key: Any, *, value: Any, exempt: list[Any]) -> None:
        """See KeyRules. A row without a parent would pass no check, so that is refused too."""
        if key == self._key and id_in(key, value) not in map(key.to_python, exempt):
            if self.url_id is not None and id_in(key, value) != self.url_id:
                raise PermissionDenied(f"{key.name} must be the one that the URL names.")
            if value is None and not _is_superuser(self.user):
                raise PermissionDenied(f"{key.name} must be set.")
        super().ensure_settable(key, value=value, exempt=exempt)
