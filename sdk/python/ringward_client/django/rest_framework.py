"""A permission class and a filter backend for Django's REST framework.

A request needs the permission ``view``, ``change`` or ``delete``, by its method. A view's ``ringward_permissions`` maps
these, or the names of its actions, to other permissions of the schema.

The framework checks an object only if the handler asks. So the permission class wraps methods of the view, which is
one instance for each request. The wrappers ask the view, so that composed permission classes keep their meaning.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial, wraps
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, ValidationError
from django.db import router, transaction
from django.http import Http404
from rest_framework.exceptions import APIException, NotFound, PermissionDenied
from rest_framework.filters import BaseFilterBackend
from rest_framework.permissions import SAFE_METHODS, BasePermission

from ..errors import Unavailable
from .backend import OUTAGE, _is_superuser, allows, permitted
from .foreign_keys import pin_key, saving_as
from .handlers import CHECKS, GETS, QUERYSET, Route, calls_of, is_stock, renamed
from .serializers import restrict_serializer

log = logging.getLogger("ringward_client")

_OBJECT_ACTIONS = ("retrieve", "update", "partial_update", "destroy")


class AuthorizationUnavailable(APIException):  # type: ignore[misc]  # the framework has no types
    """The response to an outage."""

    status_code = 503
    default_detail = OUTAGE
    default_code = "authorization_unavailable"


class RingwardPermission(BasePermission):  # type: ignore[misc]
    """Checks the object of a request: 404 if the user may not view it, 403 if only the method is not permitted."""

    def has_permission(self, request: Any, view: Any) -> bool:
        """Admit users who have a subject, unless the handler cannot be guarded.

        Raises ImproperlyConfigured for a list that is not filtered.
        """
        route = Route(request, view)
        if route.is_list and not route.has_filter:
            raise ImproperlyConfigured(
                f"{type(view).__name__} would list all rows; add RingwardFilter to filter_backends"
            )
        if not request.user:
            return False
        if "_ringward_guard" not in vars(view):
            view._ringward_guard = _Guard(route)
        if not route.is_decidable() and not _is_superuser(request.user):
            log.warning(
                "%s.%s is denied: it has no object to check; call self.check_object_permissions() or"
                " self.filter_queryset() in it, or replace a mapped 'create' with Related(…, requires=…)",
                type(view).__name__,
                route.handler,
            )
            return False
        is_creation = request.method not in SAFE_METHODS and not route.names_object
        return bool(
            request.user.is_authenticated or (getattr(settings, "RINGWARD_ANONYMOUS", None) and not is_creation)
        )

    def has_object_permission(self, request: Any, view: Any, obj: Any) -> bool:
        """See the class."""
        needed, to_view = Route(request, view).permission, renamed(view, "view")
        guard = getattr(view, "_ringward_guard", None)
        allowed, question = guard.allowed if guard else [], (needed, type(obj), getattr(obj, "pk", None))
        with _responding_to_outages():
            if question in allowed or allows(request.user, needed, obj):
                allowed.append(question)
                pin_key(obj)
                return True
            if needed == to_view or not allows(request.user, to_view, obj):
                raise _HiddenRow(f"No {type(obj).__name__} matches the given query.")  # as for a row that is absent
        return False


class RingwardFilter(BaseFilterBackend):  # type: ignore[misc]
    """Restricts a queryset to the rows on which the user has the permission of the request."""

    is_ringward_filter = True

    def filter_queryset(self, request: Any, queryset: Any, view: Any) -> Any:
        """Leave the object of a request to ``RingwardPermission``, if that is sure to check it: a check costs less."""
        guard = getattr(view, "_ringward_guard", None)
        if guard and guard.replaces_filter:
            return queryset
        if guard:
            guard.has_checked = True
        if not request.user:
            return queryset.none()
        with _responding_to_outages():
            return permitted(request.user, Route(request, view).permission, queryset)


class _HiddenRow(NotFound, Http404):  # type: ignore[misc]
    """Applications catch Http404, and the browsable API catches only the framework's errors."""


class _Guard:
    """Wraps the methods of a view for one request."""

    def __init__(self, route: Route) -> None:
        self.route, self.view, self.user = route, route.view, route.request.user
        self.allowed: list[tuple[str, type, object]] = []  # permission, model and id of each check that passed
        self.replaces_filter = self.has_checked = self._is_getting = False
        self._filters_queryset = route.may_skip_filter()
        self._was_absent = False
        self._wrap("check_object_permissions", self._check)
        self._wrap("get_object", self._get_object)
        self._wrap("get_serializer", self._get_serializer)
        if not route.has_handler():
            return
        is_async = inspect.iscoroutinefunction(getattr(self.view, route.method))
        self._wrap(route.method, self._handle_async if is_async else self._handle)
        if self._filters_queryset:
            self._wrap("get_queryset", self._get_queryset)

    def _wrap(self, name: str, wrapper: Callable[..., Any]) -> None:
        if method := getattr(self.view, name, None):
            setattr(self.view, name, wraps(method)(partial(wrapper, method)))

    def _handle(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with _responding_to_outages(), saving_as(self.user):
            self._check_object()
            return self._if_checked(handler(*args, **kwargs))

    async def _handle_async(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with _responding_to_outages(), saving_as(self.user):
            await sync_to_async(self._check_object)()
            return self._if_checked(await handler(*args, **kwargs))

    def _check(self, check: Any, /, *args: Any, **kwargs: Any) -> None:
        check(*args, **kwargs)
        self.has_checked = True

    def _if_checked(self, response: Any) -> Any:
        """A handler that was admitted for its own check may have taken a branch without it."""
        route, is_success = self.route, getattr(response, "status_code", 200) < 400
        is_unchecked = not self.has_checked and (self._was_absent or route.relies_on_handler())
        if is_success and is_unchecked and not _is_superuser(self.user):
            log.warning("%s.%s is denied: it returned without a check", type(self.view).__name__, route.handler)
            raise PermissionDenied
        return response

    def _check_object(self) -> None:
        """The object is not kept: the handler may want to read it under a lock."""
        if self._filters_queryset and self.route.calls & QUERYSET and getattr(self.view, "queryset", None) is not None:
            self.view.queryset = self._get_queryset(self.view.queryset.all)
        if not self.route.checks_first():
            return
        try:
            self.view.get_object()
        except Http404 as error:
            if isinstance(error, _HiddenRow) or not self._is_left_to_handler():
                raise
            self._was_absent, self.has_checked = True, False
        except transaction.TransactionManagementError:  # select_for_update() counts on the handler's transaction
            model = getattr(getattr(self.view, "queryset", None), "model", None)
            with transaction.atomic(model and router.db_for_write(model)):
                self.view.get_object()

    def _is_left_to_handler(self) -> bool:
        """A handler may create a row that its queryset lacks, or widen that, before its own ``get_object()``."""
        view = self.view
        if GETS not in self.route.calls or not is_stock(view.get_object):
            return False
        with suppress(TypeError, ValueError, ValidationError):
            value = view.kwargs[view.lookup_url_kwarg or view.lookup_field]
            return not view.get_queryset().filter(**{view.lookup_field: value}).exists()
        return False

    def _get_object(self, get_object: Any, /, *args: Any, **kwargs: Any) -> Any:
        if self._is_getting:  # the check itself asks for the object
            return get_object(*args, **kwargs)
        self._is_getting, self._was_absent = True, False
        try:
            return self._checked_object(get_object, *args, **kwargs)
        finally:
            self.replaces_filter = self._is_getting = False

    def _checked_object(self, get_object: Any, /, *args: Any, **kwargs: Any) -> Any:
        view, start = self.view, len(self.allowed)
        self.replaces_filter = (
            self.route.names_object
            and self.route.action in _OBJECT_ACTIONS
            and CHECKS in calls_of(view.__class__, "get_object")
            and hasattr(view, "action_map")
            and any(isinstance(each, RingwardPermission) for each in view.get_permissions())
        )
        found = get_object(*args, **kwargs)
        pin_key(found)
        if found is None or is_stock(get_object):
            return found
        if not self.route.is_mapped and _is_part_of(self.user, found):
            self.has_checked = True
            return found
        # An undeclared row, such as a comment, may be decided by a check of its parent.
        if hasattr(found, "__ringward__") or len(self.allowed) == start:
            view.check_object_permissions(view.request, found)
        return found

    def _get_queryset(self, get_queryset: Any, /, *args: Any, **kwargs: Any) -> Any:
        return RingwardFilter().filter_queryset(self.view.request, get_queryset(*args, **kwargs), self.view)

    def _get_serializer(self, get_serializer: Any, /, *args: Any, **kwargs: Any) -> Any:
        serializer = get_serializer(*args, **kwargs)
        if self.view.request.method not in SAFE_METHODS:  # the browsable API builds a form under the form's method
            restrict_serializer(serializer, self.user)
        return serializer


def _is_part_of(user: Any, row: Any) -> bool:
    """Whether a row is ``request.user`` itself or, like ``request.user.profile``, was reached through it."""
    reached = getattr(getattr(user, "_state", None), "fields_cache", {}).values()
    return row is user or (not hasattr(row, "__ringward__") and any(row is each for each in reached))


@contextmanager
def _responding_to_outages() -> Iterator[None]:
    try:
        yield
    except Unavailable as error:
        log.warning("authorization is unavailable: %s", error)
        raise AuthorizationUnavailable from error
