"""Inspects and wraps the methods of a REST framework view, with or without adrf."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from contextlib import suppress
from functools import partial, wraps
from typing import Any

OBJECT_ACTIONS = ("retrieve", "update", "partial_update", "destroy")
GENERIC_ACTIONS = {"post": "create", "put": "update", "patch": "partial_update", "delete": "destroy"}
ASYNC_NAMES = {each: f"a{each}" for each in ("list", "create", *OBJECT_ACTIONS)} | {"partial_update": "partial_aupdate"}
SYNC_NAMES = {name: action for action, name in ASYNC_NAMES.items()}


def wrap(view: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method of one view instance, if it has that method.

    The wrapper gets the original method as its first argument.
    """
    if method := getattr(view, name, None):
        setattr(view, name, wraps(method)(partial(wrapper, method)))


def lookup_name(view: Any) -> str:
    """Return the name of the URL's argument that selects the view's row."""
    return str(getattr(view, "lookup_url_kwarg", None) or getattr(view, "lookup_field", "pk"))


def model_of_view(view: Any) -> Any:
    """Return the model that the view's ``queryset`` or ``serializer_class`` names; None if neither names one."""
    meta = getattr(getattr(view, "serializer_class", None), "Meta", None)
    return getattr(getattr(view, "queryset", None), "model", None) or getattr(meta, "model", None)


def written_model(view: Any) -> Any:
    """Return the model that the view's current action writes: that of its serializer, else that of its queryset.

    It is None if neither names one. The view's methods may fail, above all outside of a request.
    """
    with suppress(Exception):
        return view.get_serializer_class().Meta.model
    with suppress(Exception):
        return model_of_view(view) or type(view).get_queryset(view).model
    return None


def needs_no_arguments(method: Any) -> bool:
    """Return whether a method can be called without arguments."""
    return all(each.default is not each.empty for each in _named_parameters(method))


def takes_no_arguments(method: Any) -> bool:
    """Return whether a method has no named parameter, except the ``queryset`` of Django's ``get_object()``."""
    return all(each.name == "queryset" for each in _named_parameters(method))


def url_arguments(view: Any, method: Any) -> dict[str, Any]:
    """Return the URL's arguments that a method names among its parameters."""
    return {each.name: view.kwargs[each.name] for each in _named_parameters(method) if each.name in view.kwargs}


def has_queryset(view: Any, can_call: Callable[[Any], bool] = needs_no_arguments) -> bool:
    """Return whether the view's ``get_queryset()`` can be called."""
    get = getattr(view, "get_queryset", None)
    return get is not None and can_call(get) and (not is_stock(get) or view.queryset is not None)


def object_getter(view: Any, method: str, can_call: Callable[[Any], bool] = needs_no_arguments) -> str:
    """Return the name of the view's method that can load the row before the handler; empty if there is none."""
    is_async = inspect.iscoroutinefunction(getattr(view, method))
    names = ("aget_object", "get_object") if is_async else ("get_object", "aget_object")
    getters = {name: getattr(view, name) for name in names if hasattr(view, name)}
    for name, get in getters.items():
        if not is_stock(get):
            return name if can_call(get) else ""
    can_load = view.kwargs.get(lookup_name(view)) is not None and has_queryset(view, can_call)
    return next(iter(getters), "") if can_load else ""


def is_stock(method: Any) -> bool:
    """Return whether the framework itself defines a method.

    It compares module names: the framework's modules import the permission classes, so they can't be imported here.
    """
    package, _, module = module_of(method).partition(".")
    return package in ("rest_framework", "adrf") and module in ("generics", "mixins", "views")


def module_of(method: Any) -> str:
    """Return the name of the module that defines a method."""
    return getattr(method, "__module__", None) or ""


def _named_parameters(method: Any) -> list[inspect.Parameter]:
    parameters = inspect.signature(method).parameters.values()
    return [each for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
