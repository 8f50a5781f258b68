"""Restricts the rows that the REST framework's fields and forms offer and accept."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from copy import copy
from functools import cache, partial, wraps
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db import router, transaction
from django.db.models import Model, Q, QuerySet
from rest_framework.fields import SkipField
from rest_framework.permissions import SAFE_METHODS
from rest_framework.serializers import BaseSerializer, ListSerializer, ManyRelatedField, RelatedField, Serializer
from rest_framework.validators import UniqueValidator

from .backend import _is_superuser, allows
from .declared import has_own_permissions
from .entity_types import key_owner
from .field_rules import model_field
from .foreign_keys import KeyRules
from .parents import ParentRules
from .request_data import InputCheck
from .views import wrap

Offered = Callable[[Any, Sequence[Any]], Any]
"""Returns those of a field's rows that a form shows, given the keys of the selected ones."""

_enforced: ContextVar[SerializerRules | None] = ContextVar("ringward_serializer_rules", default=None)


class SerializerRules:
    """Restricts the serializers of one request.

    Args:
        to_change: The permission needed to overwrite a row by creating a child model with its key; empty for none.
    """

    def __init__(self, rules: ParentRules, *, input_check: InputCheck, offered: Offered, to_change: str) -> None:
        self._rules = rules
        self._input = input_check
        self._offered = offered
        self._to_change = to_change
        self._for_reading: list[Any] = []  # the serializers for ``restrict_for_page``

    def install(self, view: Any) -> None:
        """Restrict what the view's ``get_serializer()`` returns for a method that writes."""

        def get_serializer(get: Any, /, *args: Any, **kwargs: Any) -> Any:
            serializer = get(*args, **kwargs)
            if view.request.method not in SAFE_METHODS:  # the browsable API builds a form under the form's method
                self.restrict(serializer)
                visit_fields(serializer, _count_hidden_rows)
                if isinstance(serializer, ListSerializer) and serializer.instance is None and self._rules.creation_keys:
                    wrap(serializer, "save", self._create_many)
            elif getattr(getattr(view.request, "accepted_renderer", None), "media_type", "") == "text/html":
                self._for_reading.append(serializer)
            if self._to_change:
                _protect_parent_rows(serializer, self._rules.user, self._to_change)
            return serializer

        wrap(view, "get_serializer", get_serializer)

    @contextmanager
    def enforced(self) -> Iterator[None]:
        """Restrict the view's serializers also if a handler builds them itself, as ``self.serializer_class()`` does."""
        token = _enforced.set(self)
        try:
            yield
        finally:
            _enforced.reset(token)

    def restrict_if_of_view(self, serializer: Any) -> None:
        """Restrict a serializer that is about to parse data, if it has one of the view's classes."""
        if not hasattr(serializer.root, "ringward_is_restricted") and self._input.is_of_view(serializer):
            self.restrict(serializer.root)

    def restrict(self, serializer: Any) -> None:
        """Restrict the writable fields, including nested ones.

        A second call changes nothing.
        """
        if _is_superuser(self._rules.user):
            return
        if isinstance(serializer, BaseSerializer) and not hasattr(serializer, "ringward_is_restricted"):
            serializer.ringward_is_restricted = True
            visit_fields(serializer, self._restrict_field)

    def restrict_for_page(self) -> None:
        """Restrict the serializers that a GET has built for an HTML page, since a template may render them as forms."""
        for serializer in self._for_reading:
            if not isinstance(serializer, ListSerializer):  # which has no form
                self.restrict(serializer)

    def _create_many(self, save: Any, /, **values: Any) -> Any:
        """Create all rows of a list or none, and check them afterwards, since ``bulk_create()`` sends no signal."""
        with transaction.atomic(router.db_for_write(self._rules.creation_keys[0].model)):
            rows = save(**values)
            self._rules.check_created(rows)
        return rows

    def _restrict_field(self, serializer: Any, name: str, field: Any) -> None:
        if field.read_only:
            return
        visit_fields(field, self._restrict_field)
        self._input.install(field)
        rules = self._rules
        model = model_of(serializer)
        source = field.source or name
        key = rules.key(model, source)
        rows = updated_rows(serializer)
        # In a nested update the present keys are unknown, so the key is left to the check in ``save()``.
        if key and rows is not None and not isinstance(field, Serializer):
            _restrict_key(field, key=key, present=[getattr(row, key.attname, None) for row in rows], rules=rules)
        elif isinstance(field, RelatedField | ManyRelatedField):
            _restrict_choices(field, rows=rows or [], offered=self._offered)
        reverse_key = getattr(getattr(model, source, None), "field", None)
        if isinstance(field, ManyRelatedField) and rules.is_protected(reverse_key):
            _refuse_additions(field, rows or [])


def visit_fields(serializer: Any, visit: Callable[[Any, str, Any], None]) -> None:
    """Visit each field when it is built, and not earlier: a recursive serializer has infinitely many."""
    if isinstance(serializer, ListSerializer):
        serializer = serializer.child
    if not isinstance(serializer, Serializer):
        return

    def visited(fields: Any) -> Any:
        for name, field in fields.items():
            visit(serializer, name, field)
        return fields

    if "fields" in vars(serializer):
        visited(serializer.fields)
    else:
        get_fields = serializer.get_fields
        serializer.get_fields = lambda: visited(get_fields())


def model_of(serializer: Any) -> Any:
    """Return the serializer's model, or ``Model`` if it has none."""
    return getattr(getattr(serializer, "Meta", None), "model", Model)


def updated_rows(serializer: Any) -> list[Any] | None:
    """Return the rows that a serializer updates; None for nested ones, which only the application can identify."""
    outer = serializer.parent if isinstance(serializer.parent, ListSerializer) else serializer
    if outer.instance is None:
        return [] if outer.root.instance is None else None
    return [*outer.instance] if isinstance(outer.instance, list | tuple | QuerySet) else [outer.instance]


def _count_hidden_rows(serializer: Any, name: str, field: Any) -> None:
    """Make the validator of a unique column search all rows, as the database does, and not only the default manager."""
    column = model_field(model_of(serializer), field.source or name)
    if field.read_only or not getattr(column, "unique", False):
        return
    field.validators = [
        UniqueValidator(QuerySet(column.model), each.message, each.lookup)
        if type(each) is UniqueValidator and each.queryset is column.model._default_manager
        else each
        for each in field.validators
    ]


def _protect_parent_rows(serializer: Any, user: Any, permission: str) -> None:
    """Require a permission on a row whose key is given for a new child model, since Django then overwrites that row."""

    def protect(owner: Any, name: str, field: Any) -> None:
        model = model_of(owner)
        name = field.source or name
        # Only a child in multi-table inheritance has a parent row to overwrite.
        if field.read_only or not (has_own_permissions(model) and model._meta.concrete_model._meta.parents):
            return
        key = model._meta.pk if name == "pk" else getattr(getattr(model, name, None), "field", None)
        if key and (key.primary_key or getattr(key.remote_field, "parent_link", False)):
            field.validators = [*field.validators, partial(validate, key_owner(key.related_model or key.model))]

    def validate(parent: Any, value: Any) -> None:
        row = QuerySet(parent).filter(pk=getattr(value, "pk", value)).first()
        if row is not None and not allows(user, permission, row):
            raise PermissionDenied("Another row has this key.")

    if getattr(serializer, "instance", None) is None:
        visit_fields(serializer, protect)


def _restrict_key(field: Any, *, key: Any, present: list[Any], rules: KeyRules) -> None:
    """Make a field accept only the rows to which the user may set a key.

    Args:
        present: The ids that the updated rows have in this key now. They stay acceptable.
    """
    if isinstance(field, RelatedField):  # a foreign row gets the same error as an absent one
        get_queryset = field.get_queryset
        allowed = cache(lambda: Q(pk__in=rules.settable(key).values("pk")) | Q(pk__in=present))
        field.get_queryset = lambda: get_queryset().filter(allowed())
    else:

        def validate(value: Any) -> None:
            rules.ensure_settable(key, value=getattr(value, "pk", value), exempt=present)

        field.validators = [validate, *field.validators]


def _refuse_additions(field: Any, rows: list[Any]) -> None:
    """Make a reverse field refuse rows that it does not have yet.

    Django sets keys from their reverse side without ``save()``, and no guard has checked the rows that would move.
    """

    def validate(value: Any) -> None:
        if not {each.pk for each in value} <= {*_present_ids(field, rows)}:
            raise PermissionDenied(f"Rows cannot be added to {field.field_name}; set the key on each row instead.")

    field.validators = [validate, *field.validators]


def _restrict_choices(field: Any, *, rows: list[Any], offered: Offered) -> None:
    """Keep the names of rows that the user may not view out of HTML forms.

    What the field accepts stays the same.
    """
    relation = getattr(field, "child_relation", field)

    def get_choices(cutoff: int | None = None) -> Any:
        shown = copy(relation)
        queryset = relation.get_queryset()
        if queryset is not None:
            shown.get_queryset = lambda: offered(queryset, _present_ids(field, rows))
        return type(relation).get_choices(shown, cutoff)

    relation.get_choices = get_choices


def _present_ids(field: Any, rows: list[Any]) -> list[Any]:
    """Return the ids that some rows refer to in a field now."""
    try:
        values = [field.get_attribute(row) for row in rows]
    except SkipField, AttributeError, KeyError:  # a field that is only written
        return []
    if isinstance(field, ManyRelatedField):
        values = [each for value in values for each in value or ()]
    return [each.pk for each in values if hasattr(each, "pk")]


_stock_run_validation = Serializer.run_validation


@wraps(_stock_run_validation)
def _run_validation(serializer: Any, /, *args: Any, **kwargs: Any) -> Any:
    if rules := _enforced.get():
        rules.restrict_if_of_view(serializer)
    return _stock_run_validation(serializer, *args, **kwargs)


Serializer.run_validation = _run_validation
