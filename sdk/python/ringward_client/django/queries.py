"""Restricts Django's queries lazily, and reads from a query which rows it selects and through which permissions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from django.core.exceptions import FullResultSet
from django.db.models import BooleanField, Func, Q, QuerySet, Value
from django.db.models.expressions import Col
from django.db.models.lookups import Exact, IExact, In


class Permit(NamedTuple):
    """The rows of a model on which a subject has a permission. ``permitted()`` leaves it on its query."""

    subject: str
    permission: str
    model: Any
    condition: Any

    def keys(self, using: str | None = None) -> Any:
        """Return a queryset of the rows' primary keys."""
        return QuerySet(self.model, using=using).filter(self.condition).order_by().values_list("pk", flat=True)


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


def restricted(rows: Any, permit: Permit) -> Any:
    """Return the permitted rows of a queryset, without the lazy filters that the permit replaces."""
    rows = rows.filter(permit.condition)
    where = rows.query.where
    where.children = [each for each in where.children if not (_is_lazy(each) and each.lhs.yields_to(permit))]
    rows.query.ringward_permit = permit
    return rows


def permits_of(query: Any) -> Iterator[Permit]:
    """Yield those of a query and its subqueries."""
    if permit := getattr(query, "ringward_permit", None):
        yield permit
    for leaf in query.where.leaves():
        if _is_lazy(leaf) and (permit := leaf.lhs.permit()):
            yield permit
        for inner in (getattr(leaf, "rhs", None), getattr(getattr(leaf, "lhs", None), "query", None)):
            if hasattr(inner, "where"):
                yield from permits_of(inner)


def comparisons_of(query: Any) -> Iterator[tuple[Any, list[Any]]]:
    """Yield each field that a query tests for equality, with the values."""
    for leaf in query.where.leaves():
        if isinstance(leaf, Exact | IExact | In) and isinstance(leaf.lhs, Col) and leaf.rhs_is_direct_value():
            yield leaf.lhs.target, [*leaf.rhs] if isinstance(leaf, In) else [leaf.rhs]


def _is_lazy(node: Any) -> bool:
    return isinstance(getattr(node, "lhs", None), LazyFilter)
