"""Guards one request to a REST framework view.

The framework checks a row only if the handler asks. So the guard wraps methods of the view, which is one instance for
each request. Before the handler, it loads and checks the URL's row, or filters the view's queryset. If that doesn't
decide the request, the handler runs in a transaction, which commits as soon as its checks cover the request
(``RequestChecks``), and rolls back if they never do.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, suppress
from functools import cache, wraps
from inspect import iscoroutinefunction
from typing import Any, NoReturn

from asgiref.sync import sync_to_async
from django.core import exceptions
from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections, router, transaction
from django.db.models import Manager, QuerySet
from django.db.models.sql import Query, UpdateQuery
from django.http import Http404
from rest_framework.exceptions import APIException, PermissionDenied

from ...errors import CallFailed
from ...listeners import listen, listeners, muted
from ..backend import _is_superuser, client
from ..bulk_writes import BulkRules
from ..declared import declarations, has_own_permissions
from ..queries import permits_of
from ..responses import responding_to_outages
from ..views import OBJECT_ACTIONS, has_queryset, is_stock, object_getter, takes_no_arguments, wrap
from .fields import report_fields
from .forms import restrict_forms
from .objects import ABSENT, DENIED, ObjectLoader
from .own_links import changed_columns
from .querysets import QuerysetFilter
from .request_checks import NamedRow, RequestChecks
from .routes import Route

log = logging.getLogger("ringward_client")

_PAGE = "docs/reference/moving-to-ringward-guard.md"
_REMEDY = "Check the row in the handler, map the action in ringward_permissions, or mark it @checks_itself or @public"
_is_write = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE|REPLACE)\b", re.IGNORECASE).match
_is_plain_read = re.compile(r"\s*SELECT\b(?!.*(\bFOR\b|lock\w*\())", re.IGNORECASE | re.DOTALL).match


def unfiltered_list(view: Any) -> Exception:
    """Return the error for a list without ``RingwardFilter`` and without a check."""
    return exceptions.ImproperlyConfigured(  # type: ignore[no-any-return]  # Django has no types
        f"{type(view).__name__} would list all rows; add RingwardFilter to filter_backends,"
        " or mark the view @checks_itself or @public"
    )


class Guard:
    """Wraps a view's handler and ``get_queryset()``, and listens to the request's checks and queries."""

    def __init__(self, route: Route) -> None:
        self.route, self.view, self.checks = route, route.view, RequestChecks(route)
        self.loader = ObjectLoader(self.checks, self._commit_if_covered)
        self._filter = QuerysetFilter(self.checks, self._deny)
        self._is_trusted = bool(route.exemption) or _is_superuser(route.user)
        self._is_running = self._is_denied = self._filters = self._has_written = False
        self._refusal: Exception | None = None  # of get_object(), if the handler runs all the same
        self._refused_row: NamedRow | None = None
        self._hidden_row: NamedRow | None = None  # has the URL's id, while the handler may mean a parent
        self._queries: list[Any] = []  # of get_queryset()
        self._blocks: list[Any] = []  # the open transactions
        self._exits = ExitStack()
        self._exits.callback(listen(self))
        self._rules = BulkRules(route.user, route.name)
        to_change = "" if self._is_trusted else route.to_change
        restrict_forms(self.view, self._rules, to_change=to_change, is_public=route.exemption == "public")
        wrap(self.view, "get_serializer", self._get_serializer)
        if route.method != "options" and route.method.upper() in self.view.allowed_methods:
            is_async = iscoroutinefunction(getattr(self.view, route.method))
            wrap(self.view, route.method, self._handle_async if is_async else self._handle)
            wrap(self.view, "get_queryset", self._get_queryset)
            is_for_one = route.action == "create" or (route.names_object and route.action)  # else pk may be a parent
            self._filters = not self._is_trusted and (route.is_strict or not is_for_one)
            if route.is_list and route.has_filter:
                self.checks.arguments.clear()

    def on_verdict(self, tenant: str, subject: object, permission: str, entity: str, *, is_allowed: bool) -> None:
        """See Listener."""
        if tenant == client()._scope.tenant:
            self.checks.asked.add(entity)
            if is_allowed and subject == self.checks.subject:
                self.checks.allowed[entity].add(permission)
                self._commit_if_covered()
            elif (subject, permission) == (self.checks.subject, self.route.permission):
                self.checks.denied.add(entity)

    def before_write(self, tenant: str, types: Collection[str]) -> None:
        """See Listener."""
        if self._is_running and not self._is_trusted and tenant == client()._scope.tenant:
            self._has_written = True
            if self._blocks:
                with muted():
                    self.checks.keep_verdicts(types)

    def on_query(self, query: Any, using: str | None) -> None:
        """Record a query that is about to run."""
        if not self._is_trusted and (self._is_running or self.loader.permits is not None):
            with muted():
                self.checks.record_query(query, using)
                if self._refusal and self._hidden_row and self._hidden_row.entity in self.checks.rows:
                    self._is_denied = True
                    raise self._refusal
                for column in changed_columns(query, using, self.checks) if isinstance(query, UpdateQuery) else ():
                    problem = f"it lets users change {column!r} of their own {query.model._meta.label} without a check"
                    _warn_unprotected(self.route.name, problem)
                if self.loader.permits is not None:
                    self.loader.permits += permits_of(query)
                elif hasattr(query, "ringward_unfiltered") and not self.checks.selects_by_url(query):
                    _warn_once(self.route.name, "takes unchecked rows from get_queryset(), without filter_queryset()")

    def _commit_if_covered(self) -> None:
        """End the guard's transactions, except those that have a block of the handler inside."""
        if self._blocks and not asyncio._get_running_loop():
            blocks = [each for each in self._blocks if connections[each.using].atomic_blocks[-1:] == [each]]
            if blocks and not any(connections[each.using].needs_rollback for each in blocks) and self._is_covered():
                self._end(blocks, commits=True)

    def _handle(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced():
            try:
                self._before()
                outcome = handler(*args, **kwargs)
            except BaseException as error:
                outcome = error
            return self._after(outcome)

    async def _handle_async(self, handler: Any, /, *args: Any, **kwargs: Any) -> Any:
        with responding_to_outages(), self._rules.enforced():
            try:
                await sync_to_async(self._before)()
                outcome = await handler(*args, **kwargs)
            except BaseException as error:
                outcome = error
            return await sync_to_async(self._after)(outcome)

    def _before(self) -> None:
        route = self.route
        if route.exemption:
            return
        if self._filters:
            self._filter.filter_attribute()
        has_row = route.names_object or (route.is_strict and route.action in OBJECT_ACTIONS)
        if (
            has_row
            and not self.loader.has_loaded
            and (getter := object_getter(self.view, route.method, takes_no_arguments))
        ):
            self._load(getter)
        if route.is_strict and not (self._is_trusted or self.loader.has_loaded):
            is_filtered = (
                has_queryset(self.view, takes_no_arguments) and not has_row and (route.has_filter or not route.is_list)
            )
            if route.is_mapped if route.action == "create" else not is_filtered:
                self._deny("with RINGWARD_STRICT, it needs a row or a queryset that can be checked before it runs")
        if not (self._is_trusted or self._is_decided()):
            _warn_unprotected(route.name, "RingwardPermission cannot decide it before it runs")
        if (route.names_object or not route.is_safe) and not self._is_covered():
            self._begin()
        for connection in connections.all():
            connection.execute_wrappers.append(self._execute)
            self._exits.callback(connection.execute_wrappers.remove, self._execute)
        self._is_running = True

    def _is_decided(self) -> bool:
        """Whether the guard has decided this request, and would decide it for other users too."""
        route = self.route
        if self.loader.has_loaded:
            return route.is_strict or route.is_safe or not route.is_custom
        return not route.is_mapped if route.action == "create" else route.action == "list" and route.has_filter

    def _load(self, getter: str) -> None:
        """If the row is refused, go on only where the handler may have a lookup or a permission of its own."""
        route, checks = self.route, self.checks
        try:
            self.loader.preload(getter)
        except AttributeError as error:  # a handler may set an attribute for get_queryset(); else it fails again
            if route.is_stock or error.obj is not self.view:
                raise
        except (*ABSENT, *DENIED) as refusal:
            if route.is_stock:
                raise
            with muted():
                row = self.loader.refused or self._stored_row()
                if row and checks.is_in_schema(row):
                    is_viewer = route.is_custom and checks.may_view(row)
                    goes_on = isinstance(refusal, ABSENT) if checks.may_act(row) else is_viewer
                else:
                    goes_on = isinstance(refusal, ABSENT) and (route.is_safe or is_stock(getattr(self.view, getter)))
                may_name_parent = isinstance(refusal, ABSENT) and self._may_name_parent(None if goes_on else row)
            if route.is_strict or not (goes_on or may_name_parent):
                if route.is_custom and row:
                    _warn_once(route.name, "was denied before it ran, by a check of its row")
                raise
            self._refusal, checks.is_refused = refusal, True
            checks.rows.clear()
            if row and not may_name_parent and checks.is_in_schema(row):
                self._refused_row = checks.add(row)
                checks.allowed.clear()  # those checks were made for all actions of the view
        finally:
            self._queries.clear()

    def _may_name_parent(self, refused: NamedRow | None) -> bool:
        """Whether a generic view's own ``get`` may mean a parent. If so, it is stopped when it selects the row."""
        route, checks = self.route, self.checks
        if not route.is_safe or route.action or route.is_strict:
            return False
        if refused and checks.is_in_schema(refused) and not checks.may_act(refused):
            self._hidden_row = refused
            return checks.may_name_parent(refused)
        return True

    def _stored_row(self) -> NamedRow | None:
        """Return the URL's row, also if the view's queryset or its filters hide it."""
        with suppress(TypeError, ValueError, *ABSENT, exceptions.FieldError, exceptions.ValidationError):
            if has_queryset(self.view, takes_no_arguments) and isinstance(
                rows := self._filter.unfiltered(), QuerySet | Manager
            ):
                name = getattr(self.view, "lookup_field", "pk")
                if name in ("pk", *(each.name for each in rows.model._meta.fields if each.unique)):
                    rows = QuerySet(rows.model, using=rows._db)
                for key in rows.filter(**{name: self.route.lookup}).values_list("pk", flat=True)[:1]:
                    return NamedRow(rows.model, key, rows._db, is_main=True)
        return next((each for each in self.checks.rows.values() if each.is_main and each.lineage), None)

    def _execute(self, execute: Callable[..., Any], statement: Any, *args: Any) -> Any:
        """Stop a write that could not be undone, or that a later check for another purpose would seem to cover."""
        text = str(statement)
        if self.loader.kept and not _is_plain_read(text):
            self.loader.kept = None
        if _is_write(text) and self in listeners() and not self._is_trusted:
            self._commit_if_covered()
            with muted():
                for row in self._foreign_rows():
                    is_changed = row is self._refused_row or (row.is_written and self.checks.is_in_schema(row))
                    if not self._blocks or (is_changed and not self.checks.may_act(row)):
                        self._deny(f"it writes before a check has allowed {self.route.permission!r} on {row.entity}")
        result = execute(statement, *args)
        if text.startswith("RELEASE SAVEPOINT"):  # a block of the handler has ended, and counts on its commit
            self._commit_if_covered()
        return result

    def _after(self, outcome: Any) -> Any:
        """Return the handler's response or raise its exception, unless the request is denied."""
        is_covered = False
        try:
            is_broken = any(each.needs_rollback for each in connections.all(initialized_only=True))
            if self._is_running and not isinstance(outcome, BaseException):
                is_covered = self._verify(outcome)
            elif self._blocks and isinstance(outcome, APIException | Http404) and not is_broken:
                is_covered = self._is_covered()
            elif self._blocks and isinstance(outcome, DatabaseError) and not self._refusal:
                _warn_once(self.route.name, "has failed in the transaction that lasts until its check")
            elif self._refusal and not isinstance(outcome, (CallFailed, APIException, *DENIED)):
                is_about_row = isinstance(outcome, Exception if self._blocks else ABSENT)
                outcome = self._refusal if is_about_row else outcome  # the handler counted on its row
        finally:
            self._is_running = False
            self._exits.close()
            if self._has_written and not is_covered and (self._is_denied or self._refusal):
                log.warning(
                    "%s was denied after it wrote to Ringward, and those changes stay. Map its action in"
                    " ringward_permissions, so that it is checked before it runs; see %s",
                    self.route.name,
                    _PAGE,
                )
            self._end([*self._blocks], commits=is_covered)
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def _verify(self, response: Any) -> bool:
        """Return whether the request is covered. Raises if it is not, unless the response is a harmless error."""
        route, status, data = self.route, getattr(response, "status_code", 200), getattr(response, "data", None)
        for each in data.values() if isinstance(data, dict) else [data]:
            if isinstance(each, QuerySet):  # it runs when the response is rendered
                self.on_query(each.query, each._db)
        if self._queries and not self.checks.allowed:
            self.on_query(self._queries[-1], None)
        if self._is_covered():
            if route.is_custom and self._filter.has_run and not route.names_object:
                _warn_once(route.name, f"gets only the rows with {route.permission!r} from its queryset")
            elif getattr(response, "streaming", False) and not self._is_trusted and self.checks.unexplained():
                _warn_once(route.name, "streams its response, so the rows that it reads by its URL are not verified")
            return True
        with muted():
            if status in (401, 403, 404) or (status >= 400 and not any(self._foreign_rows())):
                return False
        if route.is_list and not (route.has_filter or self.checks.asked):
            raise unfiltered_list(self.view)
        return self._deny("no check has allowed its user and row")

    def _is_covered(self) -> bool:
        route, checks = self.route, self.checks
        if self._is_trusted or self._is_denied:
            return self._is_trusted
        with muted():
            if any(self._foreign_rows()):
                return False
            if route.names_object and self.loader.has_loaded:
                return True
            if route.names_object or (route.is_list and not route.has_filter):
                is_asked = route.names_object or bool(checks.allowed)
                return is_asked and checks.covers_lookup() and all(map(checks.selects_by_url, self._queries))
        if route.action == "create":
            return not route.is_mapped or any(checks.is_allowed(each) for each in checks.allowed if ":" in each)
        return self._has_check() or not (route.is_strict or (route.is_mapped and route.action != "list"))

    def _has_check(self) -> bool:
        is_for_row = self.route.names_object or self.loader.has_loaded
        return is_for_row or self._filter.has_run or any(map(self.checks.is_allowed, self.checks.allowed))

    def _foreign_rows(self) -> Iterator[NamedRow]:
        """Earlier releases left a handler alone that has no ``pk`` and asks nothing, such as one to join a team."""
        route, checks = self.route, self.checks
        if self._refused_row and not checks.covers(self._refused_row):
            yield self._refused_row
        if checks.rows and (route.names_object or route.is_mapped or route.is_list or checks.asked_about_url()):
            yield from checks.foreign_rows()

    def _begin(self) -> None:
        for alias in sorted({DEFAULT_DB_ALIAS, *(router.db_for_write(each.table) for each in declarations().values())}):
            if connections[alias].vendor != "unknown":  # an empty default
                block = transaction.atomic(alias)
                block._from_testcase = True  # the only kind of block that atomic(durable=True) may be nested in
                block.__enter__()
                self._blocks.append(block)

    def _end(self, blocks: list[Any], *, commits: bool) -> None:
        self._blocks = [each for each in self._blocks if each not in blocks]
        with muted(), ExitStack() as stack:
            for block in blocks:
                stack.push(block)
                if not commits:
                    transaction.set_rollback(True, block.using)

    def _deny(self, reason: str) -> NoReturn:
        self._is_denied = True  # also if the handler catches the exception
        log.warning("%s is denied: %s. %s", self.route.name, reason, _REMEDY)
        raise self._refusal or PermissionDenied

    def _get_queryset(self, _get: Any, /, *args: Any, **kwargs: Any) -> Any:
        if self._refused_row:  # checks that all actions share don't let this one choose its permission
            with muted():
                rows = self._filter.unfiltered(*args, **kwargs)
            if isinstance(rows, QuerySet):
                rows.query.ringward_permit = None
            return rows
        rows = self._filter.unfiltered(*args, **kwargs)
        if self._filters and self.loader.permits is None and isinstance(rows := self._filter.filtered(rows), QuerySet):
            self._queries.append(rows.query)
        elif self._is_running and isinstance(rows, QuerySet) and has_own_permissions(rows.model):
            rows = rows.all()
            rows.query.ringward_unfiltered = True
        return rows

    def _get_serializer(self, get_serializer: Any, /, *args: Any, **kwargs: Any) -> Any:
        serializer = get_serializer(*args, **kwargs)
        if not self._is_trusted:
            report_fields(serializer, self.checks)
        return serializer


@cache
def _warn_once(handler: str, text: str) -> None:
    log.warning("%s %s. If that is not intended: %s", handler, text, _REMEDY)


@cache
def _warn_unprotected(handler: str, problem: str) -> None:
    log.warning("%s is not protected: %s. Move it to RingwardGuard; see %s", handler, problem, _PAGE)


@wraps(_get_compiler := Query.get_compiler)
def _observed(query: Any, using: str | None = None, connection: Any = None, *args: Any, **kwargs: Any) -> Any:
    """Django has no signal for a query, and its execute wrappers get only the SQL."""
    for each in listeners():
        if isinstance(each, Guard) and query.model:
            each.on_query(query, using or getattr(connection, "alias", None))
    return _get_compiler(query, using, connection, *args, **kwargs)


Query.get_compiler = _observed
