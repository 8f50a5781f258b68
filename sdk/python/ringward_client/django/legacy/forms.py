"""Restricts the choices of HTML forms under the frozen permission class."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial, reduce
from importlib import import_module
from operator import or_
from typing import Any

from django.db.models import Q, QuerySet

from ...errors import CallFailed, is_outside_schema
from ..backend import permitted
from ..foreign_keys import KeyRules
from ..parents import parent_keys
from ..serializers import SerializerRules
from ..unguarded import warn
from ..views import wrap


def restrict_forms(view: Any, rules: KeyRules, *, to_change: str, is_public: bool) -> None:
    """Restrict the serializers and the filter form of one view. to_change: see ``SerializerRules``."""

    def finalize_response(finalize: Any, /, *args: Any, **kwargs: Any) -> Any:
        """From here on, the filter backends only serve to render the browsable API's form."""
        response = finalize(*args, **kwargs)
        if hasattr(getattr(response, "accepted_renderer", None), "get_filter_form") and not is_public:
            with suppress(AttributeError):  # the view has no backends, or computes them
                view.filter_backends = [*map(_restricted_backend, view.filter_backends)]
        return response

    SerializerRules(rules, offered=partial(_offered, rules.user), to_change=to_change).install(view)
    wrap(view, "finalize_response", finalize_response)


def _offered(user: Any, rows: Any, selected: Sequence[Any] = ()) -> Any:
    if not isinstance(rows, QuerySet):
        return rows
    return rows.filter(Q(pk__in=_visible(user, rows.model).values("pk")) | Q(pk__in=selected))


def _restricted_backend(backend: Any) -> Any:
    """Return a backend of django-filter whose form offers only viewable rows; any other backend as it is."""

    def get_filterset(self: Any, request: Any, *args: Any, **kwargs: Any) -> Any:
        filterset = backend.get_filterset(self, request, *args, **kwargs)
        if filterset is None:
            return None
        _warn_of_all_values(filterset)
        for field in filterset.form.fields.values():
            if isinstance(rows := getattr(field, "queryset", None), QuerySet):
                field.queryset = _offered(request.user, rows)
        return filterset

    if not hasattr(backend, "get_filterset"):
        return backend
    return type(backend.__name__, (backend,), {"get_filterset": get_filterset})


def _warn_of_all_values(filterset: Any) -> None:
    filters = import_module("django_filters")  # an optional dependency
    for name, source in filterset.filters.items():
        if isinstance(source, filters.AllValuesFilter | filters.AllValuesMultipleFilter):
            warn(
                f"{type(filterset).__name__}.{name}",
                "offers the values of all rows in its HTML form; RingwardGuard offers only those of viewable rows",
            )


def _visible(user: Any, model: Any, followed: tuple[Any, ...] = ()) -> Any:
    """Return the viewable rows; for a type without ``view``, those of viewable parents, or else all."""
    try:
        return permitted(user, "view", QuerySet(model))
    except CallFailed as error:
        if not is_outside_schema(error):
            raise
    keys = (key for key in parent_keys if issubclass(model, key.model) and key not in followed)
    parents = (Q((f"{key.name}__in", _visible(user, key.related_model, (*followed, key)).values("pk"))) for key in keys)
    return QuerySet(model).filter(reduce(or_, parents, Q()))
