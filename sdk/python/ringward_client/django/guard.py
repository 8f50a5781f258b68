"""Defines ``RingwardGuard``, the permission class that decides a REST framework request before its handler runs.

The framework checks a row only if the handler asks, and gives a permission class no say in a list. So the guard wraps
methods of the view, which is one instance for each request. It decides in the wrapper of the handler, because by then
the throttles, the other permission classes and the view's own ``initial()`` have run.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from inspect import iscoroutinefunction
from typing import Any, NoReturn

from asgiref.sync import async_to_sync, sync_to_async
from django.db import NotSupportedError, router, transaction
from django.db.models import Manager, Q, QuerySet
from django.utils.functional import SimpleLazyObject
from rest_framework.exceptions import PermissionDenied
from rest_framework.permissions import BasePermission

from ..errors import CallFailed, is_outside_schema
from .backend import _is_superuser, _subject_of, permit_of, verdict
from .endpoints import Endpoint, Target
from .entity_types import type_of
from .foreign_keys import pin_key
from .parents import Parent, ParentRules
from .responses import AuthorizationUnavailable, HiddenRow, responding_to_outages
from .serializers import restrict_forms
from .views import is_stock, object_getter, wrap

log = logging.getLogger("ringward_client")

_loading: ContextVar[GuardedView | None] = ContextVar("ringward_loading", default=None)  # set during get_object()


class RingwardGuard(BasePermission):  # type: ignore[misc]  # the framework has no types
    """Checks the row of a request, or filters its list, before the handler runs.

    1. A standard action on a row needs ``view``, ``change`` or ``delete`` on it. The view's ``ringward_permissions``
       maps these names, or the names of actions, to other permissions. A row that the user may not view gets 404.
    2. A list has only the rows that the user may view.
    3. ``create`` needs a signed-in user. ``Related.requires`` holds whenever a row is saved.
    4. Any other handler gets 403, unless it is marked ``@checks_itself`` or ``@public``.
    5. What a handler's own code does, and which fields are writable, is up to the application.
    """

    is_ringward_permission = is_ringward_guard = True

    def has_permission(self, request: Any, view: Any) -> bool:
        """Raise to refuse: in ``RingwardGuard | Other``, returning False would run the handler unguarded."""
        if not request.user or not _subject_of(request.user):
            view.permission_denied(request)
        if getattr(getattr(view, "response", None), "status_code", 0) == AuthorizationUnavailable.status_code:
            raise AuthorizationUnavailable  # the browsable API then leaves out its forms, which would fail too
        endpoint = _guarded(request, view).endpoint(request.method)
        if not request.user.is_authenticated and endpoint.target not in (Target.ROW, Target.LIST, Target.METADATA):
            view.permission_denied(request)
        if endpoint.target is Target.UNKNOWN:
            _refuse(endpoint.refusal())
        return True

    def has_object_permission(self, request: Any, view: Any, obj: Any) -> bool:
        """Return whether the user has the request's permission. Raises Http404 if the user may not view the row."""
        with responding_to_outages():
            return _guarded(request, view).permits(request, obj)


class GuardedView:
    """Wraps the methods of a view for one request."""

    def __init__(self, request: Any, view: Any) -> None:
        self.user = request.user
        self.endpoint: Callable[[str], Endpoint] = cache(lambda method: Endpoint(view, method))
        self._view, self._own = view, self.endpoint(request.method)
        self._parent: Parent | None = getattr(view, "ringward_parent", None)
        self._allowed: set[tuple[str, Any, Any]] = set()
        self._condition = cache(self._new_condition)
        key = self._parent.key if self._parent and self._own.mark != "public" else None
        self._rules = ParentRules(self.user, key, self._own.named("create", "acreate", "post", "change"))
        self._last_rows: Any = None  # the result of get_queryset(), which need not be restricted again

    def install(self) -> None:
        """Wrap the handler, and restrict the view's serializers and forms."""
        view, own = self._view, self._own
        wrap(view, own.method, self._handle_async if _is_async(view, own.method) else self._handle)
        restrict_forms(view, self._rules, to_change=own.named("update", "change"), is_public=own.mark == "public")

    def permits(self, request: Any, row: Any) -> bool:
        """See ``has_object_permission``."""
        endpoint, model, key = self.endpoint(request.method), row.__class__, getattr(row, "pk", None)
        pin_key(row)
        if self._parent and isinstance(row, self._parent.key.model):
            model, key = self._parent.key.related_model, getattr(row, self._parent.key.attname)
        return endpoint.mark == "public" or self._allows_or_hides(endpoint, model, key, hidden=row.__class__)

    def _allows_or_hides(self, endpoint: Endpoint, model: Any, key: Any, *, hidden: Any) -> bool:
        """Return whether the user has the endpoint's permission. hidden: the model that a 404 names."""
        if self._allows(endpoint.permission, model, key):
            return True
        if endpoint.permission == endpoint.named("view") or not self._allows(endpoint.named("view"), model, key):
            raise HiddenRow(hidden)
        return False

    def _handle(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced():
            self._decide()
            return handler(*args, **kwargs)

    async def _handle_async(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced():
            await sync_to_async(self._decide)()
            return await handler(*args, **kwargs)

    def _decide(self) -> None:
        """Raise unless the handler may run."""
        view, own = self._view, self._own
        self._wrap_queryset()
        for name in ("get_object", "aget_object"):
            if not own.mark or is_stock(getattr(view, name, None)):
                wrap(view, name, self._get_object_async if _is_async(view, name) else self._get_object)
        if self._parent and self._parent.lookups:
            self._check_url(self._parent)
        if own.target is Target.LIST:
            view.get_queryset()  # asks Ringward now, and outside the event loop
        elif own.target is Target.ROW:
            self._check_row(getattr(view, object_getter(view, own.method)))

    def _check_row(self, get: Any) -> None:
        """The handler loads the row again, since it may want to lock it first."""
        load = async_to_sync(get) if iscoroutinefunction(get) else get
        try:
            load()
        except transaction.TransactionManagementError:  # select_for_update() counts on the handler's transaction
            model = getattr(getattr(self._view, "queryset", None), "model", None)
            with transaction.atomic(model and router.db_for_write(model)):
                load()

    def _check_url(self, parent: Parent) -> None:
        own, model = self._own, parent.key.related_model
        self._rules.url_id = parent.id_in_url(self._view)
        if self._rules.url_id is None:
            raise HiddenRow(model)
        if own.mark or self._allows_or_hides(own, model, self._rules.url_id, hidden=model):
            return
        if own.target is not Target.ROW:  # on a row, another permission class may still allow
            raise PermissionDenied

    def _get_object(self, get: Any, /, *args: Any, **kwargs: Any) -> Any:
        with self._loading_row() as is_outermost:
            row = get(*args, **kwargs)
            if is_outermost and not is_stock(get):
                self._view.check_object_permissions(self._view.request, row)
        return row

    async def _get_object_async(self, get: Any, /, *args: Any, **kwargs: Any) -> Any:
        with self._loading_row() as is_outermost:
            row = await get(*args, **kwargs)
            if is_outermost and not is_stock(get):
                await sync_to_async(self._view.check_object_permissions)(self._view.request, row)
        return row

    @contextmanager
    def _loading_row(self) -> Iterator[bool]:
        """Turn the filter off: one check costs less, and tells 403 from 404."""
        token = _loading.set(self)
        try:
            yield token.old_value is not self
        finally:
            _loading.reset(token)

    def _wrap_queryset(self) -> None:
        """Restrict ``queryset``, ``filter_queryset()`` and ``get_queryset()``, which starts from the original."""
        attributes, original = vars(self._view), getattr(self._view, "queryset", None)
        restricted = SimpleLazyObject(lambda: self._restricted(original))

        def get_queryset(get: Any, /, *args: Any, **kwargs: Any) -> Any:
            if is_swapped := attributes.get("queryset") is restricted:
                attributes["queryset"] = original
            try:
                rows = get(*args, **kwargs)
            finally:
                if is_swapped:
                    attributes["queryset"] = restricted
            if _loading.get() is self:
                return self._restricted(rows, checks=False)
            self._last_rows = self._restricted(rows)
            return self._last_rows

        def restrict(rows: Any) -> Any:
            return rows if rows is self._last_rows else self._restricted(rows, checks=_loading.get() is not self)

        async def afilter_queryset(apply: Any, /, queryset: Any) -> Any:
            return await apply(await sync_to_async(restrict)(queryset))

        wrap(self._view, "get_queryset", get_queryset)
        wrap(self._view, "filter_queryset", lambda apply, queryset: apply(restrict(queryset)))
        wrap(self._view, "afilter_queryset", afilter_queryset)
        if isinstance(original, QuerySet | Manager):
            attributes["queryset"] = restricted

    def _restricted(self, rows: Any, *, checks: bool = True) -> Any:
        """Return the rows under the URL's parent on which the user has the request's permission."""
        checks = checks and self._own.mark != "public"
        if isinstance(rows, QuerySet | Manager):
            rows, condition = rows.all(), self._condition(rows.model) if checks else Q()
            if self._parent and self._parent.lookups and issubclass(rows.model, self._parent.key.model):
                condition &= Q((f"{self._parent.key.name}__in", [self._rules.url_id]))
            try:
                return rows.filter(condition) if condition else rows
            except (TypeError, NotSupportedError):  # a slice or a union
                pass
        elif not checks:
            return rows
        return _refuse(
            f"{self._own.name} responds with 403, because RingwardGuard cannot filter a slice, a union or a list."
            " Return a queryset from get_queryset(), or select the rows with permitted() and mark the view @public"
        )

    def _new_condition(self, model: Any) -> Any:
        parent, permission = self._parent, self._own.permission
        if _is_superuser(self.user):
            return Q()
        if parent and issubclass(model, parent.key.model):
            if parent.lookups:
                return Q() if self._allows(permission, parent.key.related_model, self._rules.url_id) else Q(pk__in=())
            parents = QuerySet(parent.key.related_model).filter(self._permitted(parent.key.related_model))
            return Q((f"{parent.key.name}__in", parents.values("pk")))
        return self._permitted(model)

    def _permitted(self, model: Any) -> Any:
        try:
            return Q(permit_of(self.user, self._own.permission, model).condition)
        except CallFailed as error:
            if is_outside_schema(error):
                _refuse(self._outside_schema(self._own.permission, model))
            raise

    def _allows(self, permission: str, model: Any, key: Any) -> bool:
        if (permission, model, key) in self._allowed:
            return True
        is_allowed = verdict(self.user, permission, model, key)
        if is_allowed:
            self._allowed.add((permission, model, key))
        elif is_allowed is None:
            _log_once(self._outside_schema(permission, model))
        return bool(is_allowed)

    def _outside_schema(self, permission: str, model: Any) -> str:
        return (
            f"{type(self._view).__name__} denies requests, because the schema has no permission {permission!r} on the"
            f" type {type_of(model)!r}. Add it, map another in ringward_permissions, or set ringward_parent"
        )


def _guarded(request: Any, view: Any) -> GuardedView:
    if "_ringward_view" not in vars(view):
        view._ringward_view = GuardedView(request, view)
        view._ringward_view.install()
    guarded: GuardedView = view._ringward_view
    return guarded if guarded.user is request.user else GuardedView(request, view)


def _is_async(view: Any, name: str) -> bool:
    return iscoroutinefunction(getattr(view, name, None))


def _refuse(reason: str) -> NoReturn:
    _log_once(reason)
    raise PermissionDenied


@cache
def _log_once(text: str) -> None:
    log.warning("%s", text)
