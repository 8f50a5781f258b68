"""Refuses a serializer's input if it changes an access field without the permission that field_rules.py demands.

Each field is checked as it parses its value. What ``validate()`` or ``save()`` adds later is the view's own choice.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from functools import cache, cached_property, partial, reduce
from typing import Any

from django.core.exceptions import PermissionDenied, ValidationError
from django.db.models import Manager, Model, QuerySet
from rest_framework.fields import CreateOnlyDefault, HiddenField, empty
from rest_framework.request import clone_request
from rest_framework.serializers import BaseSerializer, ListSerializer, Serializer

from .endpoints import STANDARD_METHODS, Endpoint
from .field_rules import AccessWrite, FieldRules, is_access_field, model_field, name_of
from .foreign_keys import id_in
from .unguarded import refuse
from .views import ASYNC_NAMES, written_model

_UNKNOWN = object()


class InputCheck:
    """Checks the input of one request's serializers.

    Args:
        allows: Returns whether the user has a permission on a row.
    """

    def __init__(self, endpoint: Endpoint, allows: Callable[[str, Any], bool]) -> None:
        self._endpoint = endpoint
        self._view = endpoint.view
        self._rules = FieldRules(endpoint)
        self._allows = allows
        # A list serializer passes each item through the same fields.
        self._writes = cache(lambda field, *path: [*access_writes(field, path, endpoint)])

    def is_of_view(self, serializer: Any) -> bool:
        """Return whether a serializer has a class that the view uses for this action or a standard one."""
        if not hasattr(self._view, "get_serializer_class"):
            return False
        return type(serializer) is _chosen_class(self._view) or isinstance(serializer, self._standard_classes)

    @cached_property
    def _standard_classes(self) -> tuple[type, ...]:
        return (*_standard_classes(self._endpoint),)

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
        if reason := self._rules.refusal(write, is_new=not rows):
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


def access_writes(field: Any, path: Sequence[str], endpoint: Endpoint) -> Iterator[AccessWrite]:
    """Yield the access fields along a path of attributes that a serializer's field sets.

    The key to the view's parent counts as one if ``ringward_fields`` names it.
    """
    view = endpoint.view
    outer = _path_to(field.parent)
    parent = getattr(view, "ringward_parent", None)
    sets_own_column = len(path) == 1 and not (outer or isinstance(field, BaseSerializer))
    for model, each in _fields_along(_model_of(field.parent, view), path):
        is_move = bool(parent and sets_own_column and each == parent.key)
        if is_access_field(model, name_of(each)) or (is_move and each.name in getattr(view, "ringward_fields", ())):
            first = [*outer, *path][0]
            own = model_field(_model_of(field.root, view), first)
            name = name_of(own) if own else first
            is_own = _is_own_serializer(field.root, endpoint)
            yield AccessWrite(model, each, name, bool(outer), isinstance(field, HiddenField), is_move, is_own)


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


def _is_own_serializer(root: Any, endpoint: Endpoint) -> bool:
    """Return whether the view chooses a serializer's class for a mapped action, and for none of the standard ones.

    A subclass of their class is not the action's own, since it may have inherited its fields.
    """
    view = endpoint.view
    serializer = root.child if isinstance(root, ListSerializer) else root
    if not (endpoint.is_mapped_action and hasattr(view, "get_serializer_class")):
        return False
    return type(serializer) is _chosen_class(view) and not isinstance(serializer, (*_standard_classes(endpoint),))


def _standard_classes(endpoint: Endpoint) -> Iterator[type]:
    """Yield the view's ``serializer_class``, and the classes that it would choose for the standard actions."""
    view = copy(endpoint.view)
    # ``@action(serializer_class=…)`` sets the attribute on the instance, and so does ``as_view()`` for all actions.
    actions = view.get_extra_actions() if hasattr(view, "get_extra_actions") else ()
    if any("serializer_class" in each.kwargs and endpoint.action in each.mapping.values() for each in actions):
        vars(view).pop("serializer_class", None)
    found = [getattr(type(view), "serializer_class", None)]
    for action, method in STANDARD_METHODS.items():
        view.request = clone_request(endpoint.view.request, method.upper())
        for name in (action, ASYNC_NAMES[action]):
            view.action = name
            found.append(_chosen_class(view))
    return (each for each in found if isinstance(each, type))


def _chosen_class(view: Any) -> Any:
    """Return the view's serializer class; None if it has none for its current action."""
    with suppress(Exception):
        return view.get_serializer_class()
    return None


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


def _fields_along(model: Any, path: Sequence[str]) -> Iterator[tuple[Any, Any]]:
    """Yield each field along a path of attributes, after the model through which it is reached."""
    for name in path:
        field = model_field(model, name)
        if field is not None:
            yield model, field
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
