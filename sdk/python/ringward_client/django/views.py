"""Inspects and wraps the methods of a REST framework view, with or without adrf."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import partial, wraps
from typing import Any

OBJECT_ACTIONS = ("retrieve", "update", "partial_update", "destroy")
GENERIC_ACTIONS = {"post": "create", "put": "update", "patch": "partial_update", "delete": "destroy"}
ASYNC_NAMES = {each: f"a{each}" for each in ("list", "create", *OBJECT_ACTIONS)} | {"partial_update": "partial_aupdate"}
SYNC_NAMES = {name: action for action, name in ASYNC_NAMES.items()}


def wrap(view: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method of one view, if it has it. The wrapper gets the method as its first argument."""
    if method := getattr(view, name, None):
        setattr(view, name, wraps(method)(partial(wrapper, method)))


def lookup_name(view: Any) -> str:
    """Return the name of the URL's argument that selects the view's row."""
    return str(getattr(view, "lookup_url_kwarg", None) or getattr(view, "lookup_field", "pk"))


def has_queryset(view: Any) -> bool:
    """Return whether the view's ``get_queryset()`` can be called."""
    get = getattr(view, "get_queryset", None)
    return get is not None and _needs_no_arguments(get) and (not is_stock(get) or view.queryset is not None)


def object_getter(view: Any, method: str) -> str:
    """Return the name of the view's method that can load the row before the handler; empty if there is none."""
    is_async = inspect.iscoroutinefunction(getattr(view, method))
    names = ("aget_object", "get_object") if is_async else ("get_object", "aget_object")
    getters = {name: getattr(view, name) for name in names if hasattr(view, name)}
    for name, get in getters.items():
        if not is_stock(get):
            return name if _needs_no_arguments(get) else ""
    return next(iter(getters), "") if view.kwargs.get(lookup_name(view)) is not None and has_queryset(view) else ""


def is_stock(method: Any) -> bool:
    """Whether the framework defines a method. Its modules import the permission classes, so they can't be imported."""
    package, _, module = module_of(method).partition(".")
    return package in ("rest_framework", "adrf") and module in ("generics", "mixins", "views")


def module_of(method: Any) -> str:
    """Return the name of the module that defines a method."""
    return getattr(method, "__module__", None) or ""


def _needs_no_arguments(method: Any) -> bool:
    parameters = inspect.signature(method).parameters.values()
    return all(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) or each.name == "queryset" for each in parameters)
