"""Wraps a view's ``get_object()``, so that it checks what it returns and runs only once."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from inspect import iscoroutinefunction
from typing import Any

from asgiref.sync import async_to_sync, sync_to_async
from django.core import exceptions
from django.db import connections, router, transaction
from django.db.models import Model, QuerySet
from django.http import Http404
from rest_framework.exceptions import NotFound, PermissionDenied

from ...errors import CallFailed, is_outside_schema
from ...listeners import muted
from ..foreign_keys import pin_key
from ..queries import Permit
from ..views import OBJECT_ACTIONS, has_queryset, is_stock, takes_no_arguments, wrap
from .request_checks import NamedRow, RequestChecks, lineage_of

ABSENT = (Http404, NotFound, exceptions.ObjectDoesNotExist)
DENIED = (PermissionDenied, exceptions.PermissionDenied)


class ObjectLoader:
    """has_loaded: the request's object has passed its check. refused: the last row that has not.

    permits: those of the queries that ``get_object()`` runs; None outside of it. kept: its result for the handler.
    """

    def __init__(self, checks: RequestChecks, on_check: Callable[[], None]) -> None:
        self.has_loaded = False
        self.refused: NamedRow | None = None
        self.permits: list[Permit] | None = None
        self.kept: tuple[object, Any] | None = None
        self._checks, self._route, self._view, self._on_check = checks, checks.route, checks.route.view, on_check
        self._passed: list[Any] = []
        self._may_skip_filter = self._has_skipped_filter = False
        wrap(self._view, "check_object_permissions", self._check)
        for name in ("get_object", "aget_object"):
            is_async = iscoroutinefunction(getattr(self._view, name, None))
            wrap(self._view, name, self._get_async if is_async else self._get)

    def preload(self, name: str) -> None:
        """Load and check the row before the handler. Raises what the method of that name raises."""
        get = getattr(self._view, name).__wrapped__
        try:
            found = self._get(get)
        except transaction.TransactionManagementError:  # select_for_update() counts on the handler's transaction
            model = getattr(getattr(self._view, "queryset", None), "model", None)
            with transaction.atomic(model and router.db_for_write(model)):
                self._get(get)
        except CallFailed as error:
            if self._route.is_custom and is_outside_schema(error):  # the handler may ask for another permission
                raise Http404 from error
            raise
        else:
            if self._route.is_safe or self._route.is_stock or not is_stock(get):  # see _is_current
                self.kept = self._state(get), found

    def skips_filter(self) -> bool:
        """Return whether the filter may be left out now, since a check follows, which costs less."""
        self._has_skipped_filter |= self._may_skip_filter
        return self._may_skip_filter

    def _state(self, get: Any) -> object:
        """What a handler changes to make ``get_object()`` load another row, or load it in a transaction."""
        depth = sum(len(each.atomic_blocks) for each in connections.all(initialized_only=True))
        return get, depth, {**self._view.kwargs}, {name: id(each) for name, each in vars(self._view).items()}

    def _is_current(self, found: Any) -> bool:
        """A handler that writes may have waited for a lock outside the database, and must not get a stale row."""
        if self._route.is_safe or self._route.is_stock:
            return True
        if not _row_of(found) or found._state.fields_cache or hasattr(found, "_prefetched_objects_cache"):
            return False
        with muted():
            stored = QuerySet(found._meta.model, using=found._state.db).filter(pk=found.pk).values().first()
        return stored is not None and all(vars(found).get(name, value) == value for name, value in stored.items())

    def _check(self, check: Any, /, request: Any, obj: Any) -> None:
        """Record the view's verdict, in which composed permission classes and an overridden method have their say."""
        self.refused = row = _row_of(obj)
        self._checks.asked |= {row.entity} if row else set()
        check(request, obj)
        self.refused = None
        if request.user == self._route.user:
            self._passed.append(obj)
            if row and request.method.lower() == self._route.method:
                self._checks.allowed[row.entity].add(self._route.permission)
                self.has_loaded |= self._is_encoded(row)
                self._on_check()

    def _is_encoded(self, row: NamedRow) -> bool:
        """Whether the URL's only value is no key, such as ``latest`` or a hashid. Only the handler knows that row."""
        try:
            row.model._meta.pk.to_python(self._route.lookup)
        except exceptions.ValidationError:
            return len(self._checks.arguments) == 1 and not (
                self._route.is_strict or has_queryset(self._view, takes_no_arguments)
            )
        return False

    async def _get_async(self, get: Any, /, *args: Any, **kwargs: Any) -> Any:
        return await sync_to_async(self._get)(get, *args, **kwargs)

    def _get(self, get: Any, /, *args: Any, **kwargs: Any) -> Any:
        route, checks, kept, self.kept = self._route, self._checks, self.kept, None
        load = partial(async_to_sync(get) if iscoroutinefunction(get) else get, *args, **kwargs)
        if self.permits is not None or (route.exemption and not is_stock(get)):  # the check may ask for the object
            return load()
        if kept and kept[0] == self._state(get) and not (args or kwargs) and self._is_current(kept[1]):
            return kept[1]
        self.permits, rows = [], {**checks.rows}
        try:
            if route.names_object and route.action in OBJECT_ACTIONS and hasattr(self._view, "action_map"):
                classes = self._view.get_permissions()  # within A | B, the other class could allow
                self._may_skip_filter = any(hasattr(each, "is_ringward_permission") for each in classes)
            found = load() if is_stock(get) else self._checked(load)
        except ABSENT:
            with muted():  # the handler learns that there is no row, and may create it
                checks.is_refused &= any(each.is_main and each.lineage for each in checks.rows.values())
            raise
        finally:
            self.permits, self._may_skip_filter, self._has_skipped_filter = None, False, False
        if found is not None:
            pin_key(found)
            self.has_loaded, checks.rows = True, rows
            if row := _row_of(found):
                checks.allowed[checks.add(row).entity].add(route.permission)
                if route.action and (is_stock(get) or str(row.key) == str(route.lookup)):
                    checks.arguments.pop(route.lookup_name, None)
            self._on_check()
        return found

    def _checked(self, load: Callable[[], Any]) -> Any:
        """Call the application's own ``get_object()``, which may have left the check to the filter, or to nothing."""
        start = len(self._passed)
        try:
            found = load()
        except exceptions.MultipleObjectsReturned:
            if not self._has_skipped_filter:
                raise
        else:
            with suppress(*(*ABSENT, *DENIED) if self._has_skipped_filter else ()):
                if found is not None and not self._is_decided(found, self._passed[start:]):
                    self._view.check_object_permissions(self._view.request, found)
                return found
        self._may_skip_filter = self._has_skipped_filter = False
        return self._checked(load)

    def _is_decided(self, found: Any, passed: list[Any]) -> bool:
        """Whether an object was checked, is the user's own, or has no permissions and a checked parent."""
        user, checks, row = self._route.user, self._checks, _row_of(found)
        reached = getattr(getattr(user, "_state", None), "fields_cache", {}).values()
        is_users = found is user or (not hasattr(found, "__ringward__") and any(found is each for each in reached))
        if any(found is each for each in passed) or (is_users and not self._route.is_mapped):
            return True
        if not row:
            return bool(passed) or checks.covers_lookup()
        with muted():
            if row.entity == checks.subject and not (self._route.is_mapped or checks.arguments):
                return True
            if checks.is_in_schema(row):
                return False
            checks.record_permits(row, self.permits or ())
            return checks.covers(row, is_object=True) or row.entity in lineage_of(filter(_row_of, passed))


def _row_of(obj: Any) -> NamedRow | None:
    return NamedRow(obj._meta.model, obj.pk, obj._state.db) if isinstance(obj, Model) and obj.pk is not None else None
