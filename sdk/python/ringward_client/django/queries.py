"""Restricts a queryset to permitted rows, and finds the permissions by which a query is restricted."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from django.db.models import QuerySet


class Permit(NamedTuple):
    """The rows of a model on which a subject has a permission.

    ``permitted()`` attaches it to the query that it returns.
    """

    subject: str
    permission: str
    model: Any
    condition: Any

    def keys(self, using: str | None = None) -> Any:
        """Return a queryset of the rows' primary keys."""
        return QuerySet(self.model, using=using).filter(self.condition).order_by().values_list("pk", flat=True)


def restricted(rows: Any, permit: Permit) -> Any:
    """Return the permitted rows of a queryset."""
    rows = rows.filter(permit.condition)
    rows.query.ringward_permit = permit
    return rows


def permits_of(query: Any) -> Iterator[Permit]:
    """Yield the permits of a query and of its subqueries."""
    if permit := getattr(query, "ringward_permit", None):
        yield permit
    for leaf in query.where.leaves():
        for inner in (getattr(leaf, "rhs", None), getattr(getattr(leaf, "lhs", None), "query", None)):
            if hasattr(inner, "where"):
                yield from permits_of(inner)
