"""Defines the frozen permission class and its filter backend.

A request needs the permission ``view``, ``change`` or ``delete``, by its method. A view's ``ringward_permissions`` maps
these, or the names of its actions, to other permissions of the schema.
"""

from __future__ import annotations

from typing import Any

from django.conf import settings
from rest_framework.filters import BaseFilterBackend
from rest_framework.permissions import BasePermission

from ...listeners import muted
from ..backend import permitted
from ..foreign_keys import pin_key
from ..responses import HiddenRow, responding_to_outages
from .guard import Guard, unfiltered_list
from .request_checks import RequestChecks
from .routes import Route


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
                raise HiddenRow(type(obj))
        return False


class RingwardFilter(BaseFilterBackend):  # type: ignore[misc]
    """Restricts a queryset to the rows on which the user has the permission of the request."""

    is_ringward_filter = True

    def filter_queryset(self, request: Any, queryset: Any, view: Any) -> Any:
        """Leave the object of a request to ``RingwardPermission``, if that is sure to check it."""
        if "_ringward_view" in vars(view):  # RingwardGuard filters, and this backend is left in the defaults
            return queryset
        route, guard = Route(request, view), getattr(view, "_ringward_guard", None)
        if route.exemption == "public" or (guard and guard.loader.skips_filter()):
            return queryset
        if not request.user:
            return queryset.none()
        with responding_to_outages():
            return permitted(request.user, route.permission, queryset)
