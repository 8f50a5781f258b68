"""Refuses a serializer's input if it changes an access field without the permission that field_rules.py demands.

Each field is checked as it parses its value. What ``validate()`` or ``save()`` adds later is the view's own choice.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from functools import cache, partial, reduce
from typing import Any, NamedTuple

from django.core.exceptions import PermissionDenied, ValidationError
from django.db.models import Manager, Model, QuerySet
from rest_framework.fields import CreateOnlyDefault, HiddenField, empty
from rest_framework.serializers import BaseSerializer, ListSerializer, Serializer

from .endpoints import Endpoint
from .field_rules import FieldRules, is_access_field, model_field, name_of
from .foreign_keys import id_in
from .unguarded import refuse
from .views import written_model

_UNKNOWN = object()


class AccessWrite(NamedTuple):
    """An access field that a serializer's field sets.

    Attributes:
        field: The model's field.
        name: The field of the outermost serializer's model through which it is reached.
        is_nested: Whether it belongs to a nested serializer, whose rows only the application can identify.
        is_hidden: Whether a ``HiddenField`` sets it. In a PUT, that would hand the row to whoever saves it.
        is_move: Whether it is the key to the view's parent, and the value names the new parent.
    """

    field: Any
    name: str
    is_nested: bool
    is_hidden: bool
    is_move: bool


class InputCheck:
    """Checks the input of one request's serializers.

    Args:
        allows: Returns whether the user has a permission on a row.
    """

    def __init__(self, endpoint: Endpoint, allows: Callable[[str, Any], bool]) -> None:
        self._view = endpoint.view
        self._rules = FieldRules(endpoint)
        self._allows = allows
        # A list serializer passes each item through the same fields.
        self._writes = cache(lambda field, *path: [*access_writes(field, path, endpoint.view)])

    def install(self, field: Any) -> None:
        """Make a writable field check each value that it has parsed."""
        field.run_validation = partial(self._parsed, field, field.run_validation)

    def _parsed(self, field: Any, parse: Callable[[Any], Any], data: Any = empty) -> Any:
        value = parse(data)
        # Once there is a response, input is parsed only to fill a form of the browsable API.
        if hasattr(self._view, "response"):
            return value
        if field.source_attrs:
            self._check(field, field.source_attrs, value, is_given=data is not empty)
        elif isinstance(value, Mapping) and not isinstance(field, Serializer):  # source="*" sets each of its keys
            for name, each in value.items():
                self._check(field, [name], each, is_given=data is not empty)
        return value

    def _check(self, field: Any, path: Sequence[str], value: Any, *, is_given: bool) -> None:
        for write in self._writes(field, *path):
            rows = _rows_of(field.root)
            if rows:
                rows = [row for row in rows if write.is_nested or not _has_value(row, path, value)]
                if rows:
                    self._ensure_allowed(write, rows)
                if rows and write.is_move:
                    self._ensure_movable(write, rows[0], value)
            elif is_given and not _is_default(write.field, value):
                self._ensure_allowed(write, rows)

    def _ensure_allowed(self, write: AccessWrite, rows: Sequence[Any]) -> None:
        """Raise PermissionDenied unless the user may change the field of some rows, or without rows, of a new one."""
        if reason := self._rules.refusal(write.field, write.name, is_new=not rows, is_hidden=write.is_hidden):
            refuse(reason, detail=f"{write.name} cannot be set.")
        permission = self._rules.permissions.get(write.name)
        if permission and not all(self._allows(permission, row) for row in rows):
            raise PermissionDenied(f"Changing {write.name} requires the permission {permission}.")

    def _ensure_movable(self, write: AccessWrite, row: Any, value: Any) -> None:
        """Raise PermissionDenied unless the permission for a move also holds on the new parent."""
        moved = copy(row)
        setattr(moved, write.field.attname, id_in(write.field, getattr(value, "pk", value)))
        permission = self._rules.to_move(write.name)
        if permission and not self._allows(permission, moved):
            raise PermissionDenied(f"Setting {write.name} requires the permission {permission} on it.")


def access_writes(field: Any, path: Sequence[str], view: Any) -> Iterator[AccessWrite]:
    """Yield the access fields along a path of attributes that a serializer's field sets.

    The key to the view's parent counts as one if ``ringward_fields`` names it.
    """
    outer = _path_to(field.parent)
    parent = getattr(view, "ringward_parent", None)
    sets_own_column = len(path) == 1 and not (outer or isinstance(field, BaseSerializer))
    for each in _fields_along(_model_of(field.parent, view), path):
        is_move = bool(parent and sets_own_column and each == parent.key)
        if is_access_field(each) or (is_move and each.name in getattr(view, "ringward_fields", ())):
            first = [*outer, *path][0]
            own = model_field(_model_of(field.root, view), first)
            name = name_of(own) if own else first
            yield AccessWrite(each, name, bool(outer), isinstance(field, HiddenField), is_move)


def writable_fields(serializer: Any, outer: tuple[type, ...] = ()) -> Iterator[Any]:
    """Yield the fields that a request sets, including nested ones, but not the hidden ones that only new rows get.

    Args:
        outer: The classes of the enclosing serializers, so that a recursive one ends.
    """
    if isinstance(serializer, ListSerializer):
        serializer = serializer.child
    if isinstance(serializer, Serializer) and type(serializer) not in outer:
        for field in serializer.fields.values():
            is_set_once = isinstance(field, HiddenField) and isinstance(field.default, CreateOnlyDefault)
            if not (field.read_only or is_set_once):
                yield field
                yield from writable_fields(field, (*outer, type(serializer)))


def _path_to(serializer: Any) -> list[str]:
    """Return the attributes that lead from the outermost serializer's row to the rows of a nested one."""
    return (
        [*_path_to(serializer.parent), *filter(None, serializer.source_attrs)] if serializer.parent is not None else []
    )


def _model_of(serializer: Any, view: Any) -> Any:
    """Return the model that a serializer writes; None if that is unknown."""
    inner = serializer.child if isinstance(serializer, ListSerializer) else serializer
    if model := getattr(getattr(inner, "Meta", None), "model", None):
        return model
    if not isinstance(serializer.parent, BaseSerializer):
        rows = _rows_of(serializer)
        return type(rows[0]) if rows else written_model(view)
    model = _model_of(serializer.parent, view)
    for name in filter(None, serializer.source_attrs):
        model = getattr(model_field(model, name), "related_model", None)
    return model


def _fields_along(model: Any, path: Sequence[str]) -> Iterator[Any]:
    for name in path:
        field = model_field(model, name)
        yield field
        model = getattr(field, "related_model", None)


def _rows_of(root: Any) -> list[Any]:
    """Return the stored rows that an outermost serializer updates."""
    # A list serializer may give its child each row in turn.
    current = root.child.instance if isinstance(root, ListSerializer) else None
    given = current if isinstance(current, Model) else root.instance
    given = given.all() if isinstance(given, Manager) else given
    rows = given if isinstance(given, list | tuple | QuerySet) else [given]
    return [row for row in rows if isinstance(row, Model) and not row._state.adding]


def _has_value(row: Any, path: Sequence[str], value: Any) -> bool:
    """Return whether a row already has a value at a path of attributes."""
    field = model_field(type(row), path[0]) if len(path) == 1 else None
    if field and (field.many_to_many or field.one_to_many):
        return {str(each.pk) for each in getattr(row, path[0]).all()} == {
            str(getattr(each, "pk", each)) for each in value or ()
        }
    if field and field.concrete:
        return bool(getattr(row, field.attname) == _stored_form(field, value))
    return bool(reduce(lambda found, name: getattr(found, name, _UNKNOWN), path, row) == value)


def _is_default(field: Any, value: Any) -> bool:
    """Return whether a new row would have a value anyway."""
    if field.many_to_many or field.one_to_many:
        return not value
    return bool(_stored_form(field, value) == field.get_default()) if field.concrete else value is None


def _stored_form(column: Any, value: Any) -> Any:
    try:
        return column.to_python(value.pk if isinstance(value, Model) else value)
    except ValidationError, TypeError:
        return _UNKNOWN
