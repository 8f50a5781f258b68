"""Restricts a view's ``queryset`` and ``get_queryset()`` to the rows on which the user has the request's permission."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import cache, partial
from typing import Any, NoReturn

from django.core.exceptions import FullResultSet
from django.db.models import BooleanField, Func, Manager, Model, Q, QuerySet, Value
from django.db.models.lookups import In

from ...errors import CallFailed, is_outside_schema
from ...listeners import muted
from ..backend import permit_of
from ..queries import Permit
from .request_checks import RequestChecks


class LazyFilter(Func):  # type: ignore[misc]  # Django has no types
    """A condition that asks Ringward only if its query runs.

    permit: returns None for all rows. yields_to: whether a ``permitted()`` on the same queryset replaces this filter.
    """

    def __init__(self, permit: Callable[[], Permit | None], yields_to: Callable[[Permit], bool]) -> None:
        super().__init__("pk", output_field=BooleanField())
        self.permit, self.yields_to = permit, yields_to

    def as_sql(self, compiler: Any, connection: Any, **_: object) -> tuple[str, list[object]]:
        """MySQL needs the derived table to update the same table."""
        if not (permit := self.permit()):
            raise FullResultSet
        key, parameters = compiler.compile(self.source_expressions[0])
        keys, more = permit.keys().query.get_compiler(connection=connection).as_sql()
        return f"{key} IN (SELECT * FROM ({keys}) permitted)", [*parameters, *more]  # noqa: S608

    def __copy__(self) -> LazyFilter:
        other = object.__new__(LazyFilter)
        other.__dict__.update(vars(self))
        return other

    def __reduce__(self) -> tuple[Any, ...]:
        """A queryset in a cache outlives its request."""
        permit = self.permit()
        return (In, (self.source_expressions[0], permit.keys().query)) if permit else (Value, (True,))


def add_filter(query: Any, filter_of: Callable[[Any], LazyFilter]) -> None:
    """Restrict a query by its model's filter. Unlike ``filter()``, this takes slices and unions."""
    for each in query.combined_queries:
        add_filter(each, filter_of)
    query.add_q(Q(filter_of(query.model)))


class QuerysetFilter:
    """has_run: a query has used the filter."""

    def __init__(self, checks: RequestChecks, deny: Callable[[str], NoReturn]) -> None:
        self.has_run = False
        self._checks, self._route, self._view, self._deny = checks, checks.route, checks.route.view, deny
        self._get_queryset: Any = getattr(self._view, "get_queryset", None)
        self._original: Any = None
        self._replacement: Any = None
        self._permit = cache(self._new_permit)

    def filter_attribute(self) -> None:
        """Replace the view's ``queryset``."""
        if isinstance(getattr(self._view, "queryset", None), QuerySet | Manager):
            self._original = self._view.queryset
            self._replacement = self._view.queryset = self.filtered(self._original)

    def unfiltered(self, *args: Any, **kwargs: Any) -> Any:
        """Call the view's own ``get_queryset()``, with its own ``queryset``."""
        with ExitStack() as stack:
            if self._original is not None and self._view.queryset is self._replacement:
                self._view.queryset = self._original
                stack.callback(setattr, self._view, "queryset", self._replacement)
            return self._get_queryset(*args, **kwargs)

    def filtered(self, rows: Any) -> Any:
        """Return the permitted part of a queryset, manager or list of rows. Anything else stays, and needs a check."""
        if isinstance(rows, list | tuple) and all(isinstance(each, Model) for each in rows):
            keys = {
                model: {*self.filtered(QuerySet(model)).values_list("pk", flat=True)} for model in {*map(type, rows)}
            }
            return [each for each in rows if each.pk in keys[type(each)]]
        if isinstance(rows, QuerySet | Manager):
            rows = rows.all()
            permit = getattr(rows.query, "ringward_permit", None)
            if not (self._route.is_safe and permit and self._yields_to(permit)):
                add_filter(rows.query, lambda model: LazyFilter(partial(self._permit, model), self._yields_to))
        return rows

    def _yields_to(self, permit: Permit) -> bool:
        return permit.subject == self._checks.subject and self._checks.counts(
            permit.permission, modifies=self._route.replaces
        )

    def _new_permit(self, model: Any) -> Permit | None:
        """Return None for a model without permissions, whose rows a check of their parent may cover."""
        route = self._route
        if permit := self._ask(route.permission, model):
            self.has_run = True
        elif (not self._checks.allowed and (route.has_filter or route.is_strict)) or (
            route.permission != route.to_view and self._ask(route.to_view, model)
        ):
            self._deny(f"the schema has no permission {route.permission!r} to filter {model.__name__} by")
        return permit

    def _ask(self, permission: str, model: Any) -> Permit | None:
        try:
            with muted():
                return permit_of(self._route.user, permission, model)
        except CallFailed as error:
            if is_outside_schema(error):
                return None
            raise
