"""Tells what a request asks of a view's handler, and which checks the handler's code makes."""

from __future__ import annotations

import dis
import inspect
from collections.abc import Iterator
from functools import lru_cache
from types import CellType, CodeType, FunctionType
from typing import Any

from rest_framework.permissions import SAFE_METHODS

from .bytecode import instructions_of

_GENERIC_ACTIONS = {"post": "create", "put": "update", "patch": "partial_update", "delete": "destroy"}
GETS, CHECKS, _FILTERS = "self.get_object", "self.check_object_permissions", "self.filter_queryset"
QUERYSET = {"self.queryset", "queryset"}  # the view may have another name than self
_OWN_CHECKS = {"has_perm", "ahas_perm", "permitted"}
_ATTRIBUTE_LOADS = ("LOAD_ATTR", "LOAD_METHOD")
_IN_HELPERS = {"check_object_permissions": CHECKS, **{each: each for each in _OWN_CHECKS}}


class Route:
    """What a request asks of a view."""

    def __init__(self, request: Any, view: Any) -> None:
        self.request, self.view = request, view
        self.method = request.method.lower()
        self.has_lookup = (
            getattr(view, "lookup_url_kwarg", None) or getattr(view, "lookup_field", "pk")
        ) in view.kwargs
        self.has_filter = any(hasattr(each, "is_ringward_filter") for each in getattr(view, "filter_backends", ()))
        self.handler, self.action = self._handler_and_action()
        self.calls = calls_of(view.__class__, self.handler)
        if not is_stock(view.initial):
            self.calls |= calls_of(view.__class__, "initial")

        detail = getattr(view, "detail", None)  # routers set it
        self.names_object = self.action not in ("list", "create") and (self.has_lookup if detail is None else detail)
        self.is_list = hasattr(view, "list") and self.method in ("get", "head") and not self.names_object

        verb = "view" if request.method in SAFE_METHODS else "delete" if self.method == "delete" else "change"
        mapping = getattr(view, "ringward_permissions", {})
        self.is_mapped = (self.action or verb) in mapping
        self.permission = mapping.get(self.action) or renamed(view, verb)

    def is_decidable(self) -> bool:
        """Return False if a permission is needed, but neither the guard nor the handler would check it."""
        if not self.has_handler() or self.checks_first() or self.calls & {GETS, CHECKS} or self.filters():
            return True
        return not self.is_mapped and (not self.names_object or bool(self.calls & _OWN_CHECKS))

    def relies_on_handler(self) -> bool:
        """Return whether the request is for one row, and only a call in the handler would decide it."""
        is_for_row = self.names_object or (self.is_mapped and self.action == "create")
        return bool(is_for_row and self.is_decidable() and not self.checks_first() and not self.calls & _OWN_CHECKS)

    def has_handler(self) -> bool:
        """Return False for OPTIONS and for a method that is not allowed."""
        return self.method != "options" and self.request.method in self.view.allowed_methods

    def filters(self) -> bool:
        """Return whether the handler applies ``RingwardFilter``."""
        return self.has_filter and _FILTERS in self.calls and self.action != "create"

    def may_skip_filter(self) -> bool:
        """Return whether the application's own code handles many rows, and has no checks of its own."""
        if self.names_object or self.action == "create" or not (self.has_filter and self.has_handler()):
            return False
        methods = (getattr(type(self.view), each, None) for each in (self.handler, "list", "filter_queryset"))
        return not self.calls & {GETS, CHECKS, *_OWN_CHECKS} and not all(map(is_stock, filter(None, methods)))

    def checks_first(self) -> bool:
        """Return whether the guard can get the object, and the handler has no lookup and check of its own."""
        if not self.names_object or not hasattr(self.view, "get_object"):
            return False
        if GETS not in self.calls and (
            CHECKS in self.calls
            or ("permitted" in self.calls and not self.is_mapped)
            or (self.filters() and self.request.method in SAFE_METHODS)
        ):
            return False
        if is_stock(self.view.get_object):
            return self.has_lookup and (self.view.queryset is not None or not is_stock(self.view.get_queryset))
        parameters = inspect.signature(self.view.get_object).parameters.values()
        return all(
            each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) or each.name == "queryset" for each in parameters
        )

    def _handler_and_action(self) -> tuple[str, str]:
        if actions := getattr(self.view, "action_map", None):  # view.action is "metadata" while OPTIONS tries a method
            action = actions.get(self.method, "metadata")
            return action, action
        handler = "get" if self.method == "head" and not hasattr(type(self.view), "head") else self.method
        action = _GENERIC_ACTIONS.get(handler, "")
        if handler == "get":
            retrieves = hasattr(self.view, "retrieve") and (self.has_lookup or not hasattr(self.view, "list"))
            action = "retrieve" if retrieves else "list"
        return handler, getattr(self.view, "action", None) or (action if hasattr(self.view, action) else "")


def is_stock(method: Any) -> bool:
    """These modules cannot be imported here: they import the default permission classes."""
    return method.__module__ in ("rest_framework.generics", "rest_framework.mixins", "rest_framework.views")


def renamed(view: Any, verb: str) -> str:
    """Return the schema's name for ``view``, ``change`` or ``delete``."""
    return str(getattr(view, "ringward_permissions", {}).get(verb, verb))


@lru_cache(4096)
def calls_of(view: type, method: str) -> frozenset[str]:
    """Return the names in a method's code, and in the methods that it reaches through ``self`` and ``super()``.

    Attributes of those two are given as ``self.name``. A name counts in any branch. Of plain functions
    that these call, only the checks are included.
    """
    found: set[str] = set()
    pending = [method]
    while pending:
        name = pending.pop()
        for definition in (vars(each)[name] for each in view.__mro__ if name in vars(each)):
            names = {*_names_in_function(definition, set())} - (QUERYSET if name == "get_queryset" else set())
            pending += [each.removeprefix("self.") for each in names - found if each.startswith("self.")]
            found |= names
            if not names & {name, f"self.{name}"} or "super" not in names:  # the overridden method is not called
                break
    return frozenset(found)


def _names_in_function(function: object, seen: set[object]) -> Iterator[str]:
    if isinstance(function, property):
        function = function.fget
    function = getattr(function, "real_func", getattr(function, "func", function))  # a cached property
    if not isinstance(function, FunctionType) or function in seen:
        return
    seen.add(function)
    yield from (names := [*_names_in_code(function.__code__)])
    for helper in map(function.__globals__.get, names):
        if isinstance(helper, FunctionType):
            yield from (_IN_HELPERS[each] for each in helper.__code__.co_names if each in _IN_HELPERS)
    for cell in function.__closure__ or ():  # a decorator keeps the function that it wraps here
        if cell != CellType():
            yield from _names_in_function(cell.cell_contents, seen)


def _names_in_code(code: CodeType) -> Iterator[str]:
    previous = None
    for instruction in instructions_of(code):
        operation, name = instruction.opname, instruction.argval
        if operation == "EXTENDED_ARG" or (previous == "super" and operation in ("PRECALL", "CALL")):
            continue
        if isinstance(name, CodeType):
            yield from _names_in_code(name)
        elif operation == "LOAD_SUPER_ATTR" or (operation in _ATTRIBUTE_LOADS and previous in ("self", "super")):
            yield f"self.{name}"
        elif instruction.opcode in dis.hasname:
            yield name
        previous = name[-1] if isinstance(name, tuple) and name else name  # Python 3.13 loads two variables at once
