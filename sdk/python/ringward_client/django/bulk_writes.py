"""Enforces ``Related.requires`` for the bulk writes of the admin.

Django has no signals for bulk writes, so importing this module wraps ``QuerySet.update`` and ``QuerySet.bulk_create``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial, wraps
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db import router
from django.db.models import ExpressionWrapper, Model, QuerySet, Value

from .backend import _is_superuser
from .foreign_keys import KeyRules, enforced_rules, stored_value
from .unguarded import is_intended, log_once, message_of


class BulkRules(KeyRules):
    """``KeyRules`` that also check bulk writes.

    Args:
        place: Names the view in findings.
    """

    def __init__(self, user: Any, place: str) -> None:
        super().__init__(user)
        self._place = place

    def check_values(self, key: Any, new_values: Callable[[], set[Any]], *, new_rows: Iterable[Any] = ()) -> None:
        """Raise PermissionDenied for values that the user may not set a key to, unless that is listed as intended.

        Args:
            new_values: Returns the values. It is called only if the result matters.
            new_rows: The rows that the same statement creates.
        """
        name = f"{self._place}.{key.name}"
        if _is_superuser(self.user) or is_intended(name):
            return
        created = [*self.created_ids(key), *(row.pk for row in new_rows if isinstance(row, key.related_model))]
        try:
            for value in new_values() - {*created}:
                self.ensure_settable(key, value=value, exempt=created)
        except PermissionDenied:
            needed = " and ".join(map(repr, self.permissions[key]))
            log_once(message_of(name, f"gets 403 for a row on which the user lacks {needed}, which {key} requires"))
            raise


class CustomViewRules(BulkRules):
    """Treats ``save()`` like a bulk write, so that ``RINGWARD_UNGUARDED`` can exempt a view that an admin adds."""

    def check_same_row(self, row: Any, using: str) -> None:
        """Allow any primary key."""

    def check_key(self, row: Any, key: Any, using: str) -> None:
        """See KeyRules."""
        self.check_values(key, partial(_assigned, [row], key, using=using, may_exist=True))


def _assigned(rows: list[Any], key: Any, *, using: str, may_exist: bool) -> set[Any]:
    """Return the values that saving these instances gives a key, except where it stays the same."""
    values = set()
    for row in rows:
        row._prepare_related_fields_for_save("bulk_create", fields=[key])  # copies the id of a row saved meanwhile
        value = getattr(row, key.attname)
        if value not in values and not (may_exist and value in stored_value(row, key, using)):
            values.add(value)
    return values


def _database_of(rows: Any) -> str:
    """Return the alias of the database to which a queryset writes."""
    return str(rows._db or router.db_for_write(rows.model, **rows._hints))


def _updated(rows: Any, key: Any, value: Any) -> set[Any]:
    """Return the values that ``update()`` gives a key, except where it stays the same.

    The database evaluates the value, since it may be an expression.
    """
    if not hasattr(value, "resolve_expression"):
        value = Value(value.pk if isinstance(value, Model) else value, key.target_field)
    rows = rows.using(_database_of(rows)).order_by().annotate(ringward_new=ExpressionWrapper(value, key.target_field))
    rows.query.select_for_update = False
    return {new for old, new in rows.values_list(key.attname, "ringward_new").distinct() if new != old}


@wraps(_unchecked_update := QuerySet.update)
def _update(rows: Any, /, **values: Any) -> Any:
    """Check the keys, then update.

    ``bulk_update()`` and a related manager's ``add()`` and ``set()`` call this too.
    """
    rules = enforced_rules.get()
    if isinstance(rules, BulkRules) and not (rows.query.is_sliced or rows.query.combinator):  # which Django refuses
        for name, value in values.items():
            key = None if value is None else rules.key(rows.model, name)
            if key:
                rules.check_values(key, partial(_updated, rows, key, value))
    return _unchecked_update(rows, **values)


@wraps(_unchecked_bulk_create := QuerySet.bulk_create)
def _bulk_create(rows: Any, objs: Iterable[Any], *args: Any, **options: Any) -> Any:
    rules = enforced_rules.get()
    if not (isinstance(rules, BulkRules) and rules.permissions):
        return _unchecked_bulk_create(rows, objs, *args, **options)
    objs = [*objs]
    # With ``ignore_conflicts`` or ``update_conflicts``, an object may stand for a row that exists already.
    may_exist = any((*args[1:3], options.get("ignore_conflicts"), options.get("update_conflicts")))
    created = objs if rules.is_target(rows.model) and not may_exist else []
    for key in (each for each in rules.permissions if issubclass(rows.model, each.model)):
        values = partial(_assigned, objs, key, using=_database_of(rows), may_exist=may_exist)
        rules.check_values(key, values, new_rows=created)
    result = _unchecked_bulk_create(rows, objs, *args, **options)
    rules.created.extend(created)  # only now is it certain that they are new
    return result


QuerySet.update = _update
QuerySet.bulk_create = _bulk_create
