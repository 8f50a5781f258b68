"""Selects the rows and values that HTML forms offer under ``RingwardGuard``."""

from __future__ import annotations

from collections.abc import Sequence
from functools import reduce
from importlib import import_module
from operator import or_
from typing import Any

from django.db.models import Q, QuerySet

from ..errors import CallFailed, is_outside_schema
from .backend import permitted
from .declared import has_own_permissions
from .entity_types import key_owner
from .parents import parent_keys, under_shown_parent
from .results import NotRows, restricted_result
from .unguarded import log_once
from .views import model_of_view


class FormChoices:
    """Decides what the forms of one view may show to one user.

    Args:
        to_view: The permission to which the view maps ``view``.
    """

    def __init__(self, view: Any, user: Any, *, to_view: str) -> None:
        self._view = view
        self._user = user
        self._to_view = to_view

    def offered(self, rows: Any, selected: Sequence[Any] = ()) -> Any:
        """Return the rows of a field that the user may view or has selected; none if they are not rows of a model."""
        try:
            return restricted_result(
                rows, lambda model: Q(pk__in=self._visible(model).values("pk")) | Q(pk__in=selected)
            )
        except NotRows as error:
            log_once(f"{type(self._view).__name__} offers no choices in a field whose get_queryset() returns {error}")
            return []

    def restricted_backend(self, backend: Any) -> Any:
        """Return a backend of django-filter whose form is restricted; any other backend as it is."""

        def get_filterset(*args: Any, **kwargs: Any) -> Any:
            filterset = backend.get_filterset(*args, **kwargs)
            if filterset is not None:
                self._restrict_filterset(filterset)
            return filterset

        if not hasattr(backend, "get_filterset"):
            return backend
        return type(backend.__name__, (backend,), {"get_filterset": get_filterset})

    def _restrict_filterset(self, filterset: Any) -> None:
        filters = import_module("django_filters")  # an optional dependency
        for name, field in filterset.form.fields.items():
            source = filterset.filters.get(name)
            if isinstance(getattr(field, "queryset", None), QuerySet):
                field.queryset = self.offered(field.queryset)
            elif isinstance(source, filters.AllValuesFilter | filters.AllValuesMultipleFilter):
                values = self._visible_values(filterset.queryset, source.field_name)
                field.choices = [each for each in source.extra.get("choices", ()) if str(each[0]) in values]

    def _visible_values(self, rows: Any, path: str) -> set[str]:
        """Return the values at a path from the listed rows, as the texts that a form compares."""
        field = import_module("django_filters.utils").get_model_field(rows.model, path)
        if field is None:  # a transform or an annotation, which may read any table
            return set()
        values = _values(rows, path)
        if "__" in path:
            values &= _values(self._visible(field.model), field.name)
        return values

    def _visible(self, model: Any, followed: tuple[Any, ...] = ()) -> Any:
        """Return the rows of a model that the user may view.

        A model without the permission follows its parents, if any view names some.

        Args:
            followed: The parent keys on the way here, so that a cycle ends.
        """
        # The mapping is meant for the view's own model. For another it is unknown, so both names must allow.
        is_own = self._is_own(model)
        names = [self._to_view] if is_own else sorted({"view", self._to_view})
        candidates = [self._permitted(name, model) for name in names]
        found = [rows for rows in candidates if rows is not None]
        if found:
            return found[0] if len(found) == 1 else found[0] & found[1]
        if keys := [key for key in parent_keys if issubclass(model, key.model) and key not in followed]:
            parents = {key: self._visible(key.related_model, (*followed, key)).values("pk") for key in keys}
            conditions = (Q((f"{key.name}__in", ids)) & under_shown_parent(key) for key, ids in parents.items())
            return QuerySet(model).filter(reduce(or_, conditions))
        if not has_own_permissions(model):
            return QuerySet(model)
        log_once(
            f"{type(self._view).__name__} offers no {model._meta.label} in its forms, because the schema has no"
            f" permission {' or '.join(map(repr, names))} on its type. Add it, or map view in ringward_permissions"
        )
        return QuerySet(model).none()

    def _is_own(self, model: Any) -> bool:
        """Return whether the view's ``ringward_permissions`` names permissions of this model."""
        parent = getattr(self._view, "ringward_parent", None)
        own = parent.key.related_model if parent else model_of_view(self._view)
        return own is not None and key_owner(own) is key_owner(model)

    def _permitted(self, permission: str, model: Any) -> Any:
        """Return the permitted rows; None if the schema lacks the type or the permission."""
        try:
            return permitted(self._user, permission, QuerySet(model))
        except CallFailed as error:
            if not is_outside_schema(error):
                raise
        return None


def _values(rows: Any, path: str) -> set[str]:
    return {*map(str, rows.order_by().values_list(path, flat=True).distinct())}
