"""A permission class and a filter backend for Django's REST framework.

A request needs the permission ``view``, ``change`` or ``delete``, by its method. A view's ``ringward_permissions`` maps
these, or the names of its actions, to other permissions of the schema.
"""

from __future__ import annotations

from inspect import isfunction
from typing import Any, TypeVar

from django.conf import settings
from django.http import Http404
from rest_framework.exceptions import NotFound
from rest_framework.filters import BaseFilterBackend
from rest_framework.permissions import BasePermission

from ..listeners import muted
from .backend import permitted
from .foreign_keys import pin_key
from .guard import AuthorizationUnavailable, Guard, responding_to_outages, unfiltered_list
from .request_checks import RequestChecks
from .routes import Route, is_stock

__all__ = ["AuthorizationUnavailable", "RingwardFilter", "RingwardPermission", "checks_itself", "public"]

V = TypeVar("V")


class RingwardPermission(BasePermission):  # type: ignore[misc]  # the framework has no types
    """Checks the object of a request: 404 if the user may not view it, 403 if only the method is not permitted."""

    is_ringward_permission = True

    def has_permission(self, request: Any, view: Any) -> bool:
        """Admit users who have a subject, and guard the handler. Raises ImproperlyConfigured for an unfiltered list."""
        route = Route(request, view)
        if route.is_list and not (route.has_filter or route.exemption or view.kwargs):
            raise unfiltered_list(view)
        if not request.user:
            return False
        if "_ringward_guard" not in vars(view):
            view._ringward_guard = Guard(route)
        has_subject = getattr(settings, "RINGWARD_ANONYMOUS", None) and (route.is_safe or route.names_object)
        return bool(request.user.is_authenticated or has_subject)

    def has_object_permission(self, request: Any, view: Any, obj: Any) -> bool:
        """See the class."""
        route, guard = Route(request, view), getattr(view, "_ringward_guard", None)
        checks = guard.checks if guard and guard.route.user is request.user else RequestChecks(route)
        row = obj.__class__, getattr(obj, "pk", None)
        with responding_to_outages(), muted():
            if route.exemption == "public" or checks.verdict(route.permission, *row, retries_denial=True):
                pin_key(obj)
                return True
            if not checks.verdict(route.to_view, *row):
                raise _HiddenRow(f"No {type(obj).__name__} matches the given query.")  # as for a row that is absent
        return False


class RingwardFilter(BaseFilterBackend):  # type: ignore[misc]
    """Restricts a queryset to the rows on which the user has the permission of the request."""

    is_ringward_filter = True

    def filter_queryset(self, request: Any, queryset: Any, view: Any) -> Any:
        """Leave the object of a request to ``RingwardPermission``, if that is sure to check it."""
        route, guard = Route(request, view), getattr(view, "_ringward_guard", None)
        if route.exemption == "public" or (guard and guard.loader.skips_filter()):
            return queryset
        if not request.user:
            return queryset.none()
        with responding_to_outages():
            return permitted(request.user, route.permission, queryset)


def checks_itself(view: V) -> V:
    """Mark a handler, view class or function view as making its own checks, which the guard then doesn't verify.

    The framework's ``get_object()`` and ``filter_queryset()`` still check when they are called.
    """
    _exempt(view, "checks_itself")
    return view


def public(view: V) -> V:
    """Mark a handler, view class or function view as open to all signed-in users, with all rows."""
    _exempt(view, "public")
    return view


def _exempt(view: Any, exemption: str) -> None:
    if hasattr(view, "initkwargs"):  # the result of as_view() or api_view(), whose class may serve other URLs too
        getattr(view, "view_initkwargs", view.initkwargs)["ringward_exemption"] = exemption
    elif isfunction(view) and is_stock(view):
        raise TypeError(f"{view.__qualname__} is shared by all views; override it, and mark that method @{exemption}")
    else:
        view.ringward_exemption = exemption


class _HiddenRow(NotFound, Http404):  # type: ignore[misc]
    """Applications catch Http404, and the browsable API catches only the framework's errors."""
