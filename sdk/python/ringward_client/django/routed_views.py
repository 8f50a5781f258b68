"""Finds the REST framework's views among a project's URLs, and the guard among their permission classes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from .views import module_of


def routed_views(patterns: Iterable[Any], arguments: tuple[str, ...] = ()) -> Iterator[tuple[Any, tuple[str, ...]]]:
    """Yield the function of each REST framework view, with the names of its URL's arguments."""
    for each in patterns:
        given: Any = getattr(each, "default_args", None) or getattr(each, "default_kwargs", ())
        names = (*arguments, *each.pattern.regex.groupindex, *given)
        yield from routed_views(getattr(each, "url_patterns", ()), names)
        if hasattr(getattr(each, "callback", None), "cls"):
            yield each.callback, names


def classes_of(function: Any) -> Sequence[Any]:
    """Return the permission classes of a view's function; none if a property computes them."""
    default = getattr(function.cls, "permission_classes", ())
    classes = getattr(function, "initkwargs", {}).get("permission_classes", default)
    return classes if isinstance(classes, list | tuple) else ()


def guarded_views(patterns: Iterable[Any]) -> Iterator[Any]:
    """Yield an instance for each URL under ``RingwardGuard``, prepared as for a request."""
    for function, arguments in routed_views(patterns):
        if any(map(has_guard, classes_of(function))):
            yield _view_of(function, arguments)


def unguarded_views(patterns: Iterable[Any]) -> Iterator[Any]:
    """Yield an instance for each URL that is known to lack ``RingwardGuard``, prepared as for a request."""
    for function, arguments in routed_views(patterns):
        with suppress(Exception):  # any package's view can be among them, and must not make the checks fail
            if not may_be_guarded(function):
                yield _view_of(function, arguments)


def may_be_guarded(function: Any) -> bool:
    """Return whether the guard may be among the permission classes of a routed view."""
    view = function.cls
    is_stock = module_of(getattr(view, "get_permissions", None)).startswith(("rest_framework.", "adrf."))
    if not (is_stock and isinstance(view.permission_classes, list | tuple)):  # only a request tells its classes
        return True
    return any(map(has_guard, classes_of(function)))


def operands_of(permission: Any) -> list[Any]:
    """Return the two classes that ``&`` or ``|`` combines; none for a plain class."""
    return [permission.op1_class, permission.op2_class] if hasattr(permission, "op2_class") else []


def has_guard(permission: Any) -> bool:
    """Return whether a permission class is ``RingwardGuard``, or a combination that contains it."""
    return hasattr(permission, "is_ringward_guard") or any(map(has_guard, operands_of(permission)))


def _view_of(function: Any, arguments: Iterable[str]) -> Any:
    view = function.cls(**getattr(function, "view_initkwargs", function.initkwargs))
    view.kwargs = dict.fromkeys(arguments, "")
    view.action_map = getattr(function, "actions", None)
    for method, action in (view.action_map or {}).items():
        setattr(view, method, getattr(view, action))
    return view
