"""Defines ``RingwardGuard``, the permission class that decides a REST framework request before its handler runs.

The framework checks a row only if the handler asks, and gives a permission class no say in a list. So the guard wraps
methods of the view, which is one instance for each request. It decides in the wrapper of the handler, because by then
the throttles, the other permission classes and the view's own ``initial()`` have run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache, partial
from inspect import iscoroutinefunction
from typing import Any

from asgiref.sync import async_to_sync, sync_to_async
from django.core import exceptions
from django.db import NotSupportedError, router, transaction
from django.db.models import Manager, Q, QuerySet
from django.http import Http404
from django.utils.functional import SimpleLazyObject
from rest_framework.exceptions import APIException, PermissionDenied
from rest_framework.permissions import BasePermission

from ..errors import CallFailed, is_outside_schema
from .backend import _is_superuser, _subject_of, permitted_condition, verdict
from .endpoints import Endpoint, Target
from .entity_types import type_of
from .foreign_keys import pin_key
from .form_choices import FormChoices
from .parents import Parent, ParentRules, action_refusal, is_hidden, under_shown_parent
from .request_data import InputCheck
from .responses import AuthorizationUnavailable, HiddenRow, responding_to_outages
from .results import NotRows, restricted_result
from .serializers import SerializerRules
from .unguarded import is_intended, log_once, message_of, refuse
from .views import is_stock, object_getter, url_arguments, wrap

_ROW_SOURCES = ("queryset", "get_queryset", "filter_queryset", "afilter_queryset", "get_object", "aget_object")

_loading: ContextVar[GuardedView | None] = ContextVar("ringward_loading", default=None)  # set during get_object()


class RingwardGuard(BasePermission):  # type: ignore[misc]  # the framework has no types
    """Checks the row of a request, or filters its list, before the handler runs.

    1. A standard action on a row needs ``view``, ``change`` or ``delete`` on it. The view's ``ringward_permissions``
       maps these names, or the names of actions, to other permissions. A row that the user may not view gets 404.
    2. A list has only the rows that the user may view.
    3. ``create`` needs ``Related.requires``, a parent or a mark. ``requires`` holds whenever a row is saved.
       A row in no parent needs the mark. Under a parent, ``create`` and ``destroy`` of a link table's row have no
       default permission.
    4. Any other handler gets 403, unless it is marked ``@checks_itself`` or ``@public``.
    5. Request data changes a field that decides access only with the permission that ``ringward_fields`` names.
    6. What a handler's own code does is up to the application.
    """

    is_ringward_guard = True  # the system checks look for this, since they cannot import the framework

    def has_permission(self, request: Any, view: Any) -> bool:
        """Return True if the request may go on to the guard's decision, and raise otherwise.

        It never returns False: in ``RingwardGuard | Other``, that would run the handler unguarded.
        """
        if not request.user or not _subject_of(request.user):
            view.permission_denied(request)
        if getattr(getattr(view, "response", None), "status_code", 0) == AuthorizationUnavailable.status_code:
            raise AuthorizationUnavailable  # the browsable API then leaves out its forms, which would fail too
        endpoint = _guarded(request, view).endpoint(request.method)
        if not request.user.is_authenticated and endpoint.target not in (Target.ROW, Target.LIST, Target.METADATA):
            view.permission_denied(request)
        if endpoint.target is Target.UNKNOWN:
            refuse(endpoint.refusal())
        return True

    def has_object_permission(self, request: Any, view: Any, obj: Any) -> bool:
        """Return whether the user has the request's permission on a row.

        Raises:
            Http404: The user may not view the row.
        """
        with responding_to_outages():
            return _guarded(request, view).permits(request, obj)


class GuardedView:
    """Wraps the methods of a view for one request.

    ``install`` wraps the handler. When the framework calls it, ``_decide`` wraps the methods that return rows,
    and then checks the request's row or builds the filter of its list. Only then does the handler run.

    Attributes:
        endpoint: Returns the endpoint of an HTTP method. OPTIONS and the browsable API ask about several.
    """

    def __init__(self, request: Any, view: Any) -> None:
        self.user = request.user
        self.endpoint: Callable[[str], Endpoint] = cache(lambda method: Endpoint(view, method))
        self._view = view
        self._endpoint = self.endpoint(request.method)
        self._parent: Parent | None = getattr(view, "ringward_parent", None)
        self._allowed: set[tuple[str, Any, Any]] = set()  # the permission, model and key of each allowed check
        self._condition = cache(self._new_condition)
        current = self._endpoint
        self._rules = ParentRules(self.user, current)
        self._choices = FormChoices(view, self.user, to_view=current.named("view"))
        to_change = current.named("update", "change")
        self._serializers = SerializerRules(
            self._rules,
            input_check=InputCheck(current, self._allows_on_row),
            offered=self._choices.offered,
            to_change=to_change,
        )
        self._last_rows: Any = None  # the result of get_queryset(), which need not be restricted again
        self._unwrapped: dict[str, Any] | None = None  # the view's _ROW_SOURCES, once a decision has wrapped them

    def install(self) -> None:
        """Wrap the handler, and restrict the view's serializers and its HTML page."""
        view = self._view
        current = self._endpoint
        wrap(view, current.method, self._handle_async if _is_async(view, current.method) else self._handle)
        self._serializers.install(view)
        wrap(view, "finalize_response", lambda finalize, *args, **kwargs: self._guard_page(finalize(*args, **kwargs)))
        # If an earlier permission class has ended the request, the response exists, and its renderer is asking now.
        self._guard_page(getattr(view, "response", None))

    def permits(self, request: Any, row: Any) -> bool:
        """Return whether the user has the request's permission on a row, or on its parent if the view has one."""
        endpoint = self.endpoint(request.method)
        pin_key(row)
        if endpoint.mark == "public":
            return True
        model, key = self._entity_of(row)
        if self._parent and isinstance(row, self._parent.key.model) and is_hidden(self._parent.key, key):
            raise HiddenRow(row.__class__)
        return self._allows_or_hides(endpoint, model, key, hidden=row.__class__)

    def _allows_on_row(self, permission: str, row: Any) -> bool:
        return self._allows(permission, *self._entity_of(row))

    def _entity_of(self, row: Any) -> tuple[Any, Any]:
        """Return the model and the key whose permissions apply to a row: those of its parent, or else its own."""
        if self._parent and isinstance(row, self._parent.key.model):
            return self._parent.key.related_model, getattr(row, self._parent.key.attname)
        return row.__class__, getattr(row, "pk", None)

    def _allows_or_hides(self, endpoint: Endpoint, model: Any, key: Any, *, hidden: Any) -> bool:
        """Return whether the user has the endpoint's permission, or raise a 404 if they may not even view the row.

        Args:
            hidden: The model that the 404 names.
        """
        if self._allows(endpoint.permission, model, key):
            return True
        if endpoint.permission == endpoint.named("view") or not self._allows(endpoint.named("view"), model, key):
            raise HiddenRow(hidden)
        return False

    def _handle(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced(), self._serializers.enforced():
            self._decide()
            return handler(*args, **kwargs)

    async def _handle_async(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced(), self._serializers.enforced():
            await sync_to_async(self._decide)()
            return await handler(*args, **kwargs)

    def _decide(self) -> None:
        """Raise unless the handler may run."""
        view = self._view
        current = self._endpoint
        if reason := action_refusal(current):
            refuse(reason)
        if self._unwrapped is None:
            self._unwrapped = {name: getattr(view, name) for name in _ROW_SOURCES if hasattr(view, name)}
        else:  # a renderer runs the GET handler too, which has a permission of its own
            vars(view).update(self._unwrapped)
            self._condition.cache_clear()
            self._last_rows = None
        self._wrap_queryset()
        for name in ("get_object", "aget_object"):
            # The result of a marked handler's own ``get_object()`` is not checked, so its queryset must stay filtered.
            if not current.mark or is_stock(getattr(view, name, None)):
                wrap(view, name, self._get_object_async if _is_async(view, name) else self._get_object)
        if self._parent and self._parent.lookups:
            self._check_url(self._parent)
        if current.target is Target.LIST:
            view.get_queryset()  # asks Ringward now, and outside the event loop
        elif current.target is Target.ROW:
            self._check_row(getattr(view, object_getter(view, current.method)))

    def _check_row(self, get: Any) -> None:
        """Load the request's row, which checks it.

        The row is not kept for the handler, which may want to lock it before it reads it.
        """
        load = partial(async_to_sync(get) if iscoroutinefunction(get) else get, **url_arguments(self._view, get))
        try:
            load()
        except transaction.TransactionManagementError:  # select_for_update() counts on the handler's transaction
            model = getattr(getattr(self._view, "queryset", None), "model", None)
            with transaction.atomic(model and router.db_for_write(model)):
                load()

    def _check_url(self, parent: Parent) -> None:
        """Check the parent that a nested URL names."""
        current = self._endpoint
        model = parent.key.related_model
        self._rules.url_id = parent.id_in_url(self._view)
        if self._rules.url_id is None:
            raise HiddenRow(model)
        if current.mark or self._allows_or_hides(current, model, self._rules.url_id, hidden=model):
            return
        if current.target is not Target.ROW:  # on a row, another permission class may still allow
            raise PermissionDenied

    def _get_object(self, get: Any, /, *args: Any, **kwargs: Any) -> Any:
        with self._loading_row() as is_outermost:
            row = get(*args, **kwargs)
            # The framework's own method checks the row. An override may not, so check its final result.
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
        """Turn the list filter off while a row is loaded, and yield whether this is the outermost such call.

        One check costs less than a filter, and distinguishes 403 from 404.
        """
        token = _loading.set(self)
        try:
            yield token.old_value is not self
        finally:
            _loading.reset(token)

    def _wrap_queryset(self) -> None:
        """Restrict ``queryset``, ``filter_queryset()`` and ``get_queryset()``, which starts from the original."""
        attributes = vars(self._view)
        original = getattr(self._view, "queryset", None)
        restricted = SimpleLazyObject(lambda: self._restricted(original))

        def get_queryset(get: Any, /, *args: Any, **kwargs: Any) -> Any:
            # Let the method start from the unrestricted queryset. Its result is restricted below.
            is_swapped = attributes.get("queryset") is restricted
            if is_swapped:
                attributes["queryset"] = original
            try:
                rows = get(*args, **kwargs)
            finally:
                if is_swapped:
                    attributes["queryset"] = restricted
            if _loading.get() is self:
                return self._restricted(rows, only_permitted=False)
            self._last_rows = self._restricted(rows)
            return self._last_rows

        def restrict(rows: Any) -> Any:
            is_loading = _loading.get() is self
            return rows if rows is self._last_rows else self._restricted(rows, only_permitted=not is_loading)

        def filter_queryset(apply: Any, /, queryset: Any) -> Any:
            source = restrict(queryset)
            return self._restricted_result(apply(source), source)

        async def afilter_queryset(apply: Any, /, queryset: Any) -> Any:
            source = await sync_to_async(restrict)(queryset)
            return await sync_to_async(self._restricted_result)(await apply(source), source)

        wrap(self._view, "get_queryset", get_queryset)
        for name in ("filter_queryset", "afilter_queryset"):
            wrap(self._view, name, afilter_queryset if _is_async(self._view, name) else filter_queryset)
        if isinstance(original, QuerySet | Manager):
            attributes["queryset"] = restricted

    def _restricted(self, rows: Any, *, only_permitted: bool = True) -> Any:
        """Return the rows under the URL's parent on which the user has the request's permission.

        Args:
            only_permitted: With False, the rows need only be under the parent.
        """
        only_permitted = only_permitted and self._endpoint.mark != "public"
        if isinstance(rows, QuerySet | Manager):
            model = rows.model
            rows = rows.all()
            condition = self._full_condition(model, only_permitted=only_permitted)
            try:
                return rows.filter(condition) if condition else rows
            except TypeError, NotSupportedError:  # a slice or a union
                pass
        elif not only_permitted:
            return rows
        return refuse(
            f"{self._endpoint.name} responds with 403, because RingwardGuard cannot filter a slice, a union or a list."
            " Return a queryset from get_queryset(), or select the rows with permitted() and mark this handler @public"
        )

    def _restricted_result(self, rows: Any, source: Any) -> Any:
        """Restrict the filter backends' result again, since they may have taken rows from elsewhere than the source."""
        only_permitted = _loading.get() is not self and self._endpoint.mark != "public" and not _is_superuser(self.user)
        if rows is source or not (only_permitted or (self._parent and self._parent.lookups)):
            return rows
        # Don't exhaust an iterator: if it turns out not to hold rows, it is returned whole.
        if isinstance(rows, Iterator):
            rows = list(rows)
        try:
            return restricted_result(rows, partial(self._full_condition, only_permitted=only_permitted), source=source)
        except NotRows as error:
            name = f"{type(self._view).__name__}.filter_queryset"
            if not is_intended(name):
                remedy = "return a queryset or a list of model instances from each filter backend"
                refuse(
                    message_of(name, f"returns {error}, from which RingwardGuard cannot remove foreign rows; {remedy}")
                )
            return rows

    def _full_condition(self, model: Any, *, only_permitted: bool) -> Any:
        """Return the condition for the rows under the URL's parent, or for only the permitted ones among them."""
        condition = self._condition(model) if only_permitted else Q()
        if self._parent and self._parent.lookups and issubclass(model, self._parent.key.model):
            condition &= Q((f"{self._parent.key.name}__in", [self._rules.url_id]))
        return condition

    def _new_condition(self, model: Any) -> Any:
        """Return the condition that the user has the request's permission on a row, or on its parent."""
        parent = self._parent
        permission = self._endpoint.permission
        if not (parent and issubclass(model, parent.key.model)):
            return Q() if _is_superuser(self.user) else self._permitted(model)
        if parent.lookups:
            return Q() if self._allows(permission, parent.key.related_model, self._rules.url_id) else Q(pk__in=())
        if _is_superuser(self.user):
            return under_shown_parent(parent.key)
        parents = QuerySet(parent.key.related_model).filter(self._permitted(parent.key.related_model))
        return Q((f"{parent.key.name}__in", parents.values("pk"))) & under_shown_parent(parent.key)

    def _permitted(self, model: Any) -> Any:
        try:
            return Q(permitted_condition(self.user, self._endpoint.permission, model))
        except CallFailed as error:
            if is_outside_schema(error):
                refuse(self._outside_schema(self._endpoint.permission, model))
            raise

    def _allows(self, permission: str, model: Any, key: Any) -> bool:
        if (permission, model, key) in self._allowed:
            return True
        is_allowed = verdict(self.user, permission, model, key)
        if is_allowed:
            self._allowed.add((permission, model, key))
        elif is_allowed is None:
            log_once(self._outside_schema(permission, model))
        return bool(is_allowed)

    def _outside_schema(self, permission: str, model: Any) -> str:
        return (
            f"{type(self._view).__name__} denies requests, because the schema has no permission {permission!r} on the"
            f" type {type_of(model)!r}. Add it, map another in ringward_permissions, or set ringward_parent"
        )

    def _guard_page(self, response: Any) -> Any:
        """Restrict the forms of an HTML response, and return the response.

        Wrapping the renderer's methods is safe, since each request has its own instance of it.
        """
        self._serializers.restrict_for_page()
        renderer = getattr(response, "accepted_renderer", None)
        if hasattr(renderer, "get_filter_form"):  # that of the browsable API, or AdminRenderer
            wrap(renderer, "render_form_for_serializer", self._render_form)
            wrap(renderer, "get_filter_form", self._render_filter_form)
            wrap(self._view, "get", self._get_for_page)
        return response

    def _render_form(self, render: Any, /, serializer: Any) -> Any:
        """Restrict a serializer and render its form.

        The renderer or the handler may have built the serializer without ``get_serializer()``.
        """
        self._serializers.restrict(serializer)
        return render(serializer)

    def _render_filter_form(self, render: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Render the filter form with restricted choices, or return None to omit it if it cannot be restricted."""
        if self._unwrapped is None:  # the request ended before its handler, so get_queryset() is not restricted
            return None
        backends = [*getattr(self._view, "filter_backends", ())]
        restricted = [*map(self._choices.restricted_backend, backends)]
        if self._endpoint.mark != "public" and restricted != backends:
            try:
                self._view.filter_backends = restricted
            except AttributeError:  # a property computes them
                return None
        return render(*args, **kwargs)

    def _get_for_page(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Decide and run the GET with which ``AdminRenderer`` fills the page of a 400.

        A refusal becomes the page's content.
        """
        self._endpoint = self.endpoint("GET")
        try:
            self._view.check_permissions(self._view.request)  # older releases of the framework don't
            return self._handle(handler, *args, **kwargs)
        except (APIException, Http404, exceptions.PermissionDenied) as error:
            return self._view.handle_exception(error)


def _guarded(request: Any, view: Any) -> GuardedView:
    """Return the view's guard, and install it on the first call."""
    if "_ringward_view" not in vars(view):
        view._ringward_view = GuardedView(request, view)
        view._ringward_view.install()
    guarded: GuardedView = view._ringward_view
    # A guard's cached verdicts and conditions hold only for its own user.
    return guarded if guarded.user is request.user else GuardedView(request, view)


def _is_async(view: Any, name: str) -> bool:
    return iscoroutinefunction(getattr(view, name, None))
