"""Finds the REST framework views that the system checks W005 and W007 to W010 name.

It imports the framework only inside its functions, since that is an optional dependency.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from importlib import import_module
from typing import Any

from django.http import HttpRequest

from .declared import has_own_permissions, link_columns
from .endpoints import Endpoint, Target
from .field_rules import FieldRules, is_declared_field
from .parents import action_refusal, creation_keys, parentless_problem
from .routed_views import classes_of, has_guard, operands_of, routed_views, unguarded_views
from .unguarded import Finding, is_intended, message_of
from .views import ASYNC_NAMES, model_of_view, written_model

_WITH_DATA = ("POST", "PUT", "PATCH")


def exposing_views(patterns: Iterable[Any], followers: Collection[Any]) -> Iterator[Finding]:
    """Find the views without the guard that serve protected rows, or that take an access field.

    Args:
        followers: The models that views guard through a parent.
    """
    for view in unguarded_views(patterns):
        name = f"{type(view).__name__}.permission_classes"
        for method in (each for each in ("GET", *_WITH_DATA, "DELETE") if _serves(view, each)):
            _give_request(view, method)
            protected = [
                model
                for model in (model_of_view(view), written_model(view))
                if hasattr(model, "_meta")
                and (has_own_permissions(model) or link_columns(model) or issubclass(model, (*followers,)))
            ]
            if protected:
                yield (
                    name,
                    f"lacks RingwardGuard, so Ringward checks no {protected[0]._meta.label} in this view; add it",
                )
            elif method in _WITH_DATA:
                writes = _access_writes(view, method, is_new=method == "POST")
                for write in (each for each in writes if is_declared_field(each.field)):
                    problem = f"lacks RingwardGuard, so request data can set {write.name}, which decides who has access"
                    yield name, f"{problem}; make that field read-only"


def bypassed_guards(patterns: Iterable[Any]) -> Iterator[Finding]:
    """Find the views whose other permission classes make the guard pointless."""
    for function, _ in routed_views(patterns):
        classes = classes_of(function)
        if _skips_guard(classes):
            problem = "admits every signed-in user before RingwardGuard is asked; put RingwardGuard first in |"
            yield f"{function.cls.__name__}.permission_classes", problem
        elif any(map(_overrules_guard, classes)) and not any(hasattr(each, "is_ringward_guard") for each in classes):
            problem = "lets every signed-in user do anything to the rows that they may view; combine the classes with &"
            yield f"{function.cls.__name__}.permission_classes", problem


def refused_handlers(view: Any) -> Iterator[str]:
    """Yield a message for each handler that the guard cannot decide."""
    endpoints = (Endpoint(view, method) for method in view.http_method_names)
    return (each.refusal() for each in endpoints if each.target is Target.UNKNOWN)


def mistaken_attributes(view: Any) -> Iterator[str]:
    """Yield a message for each name in the guard's attributes that the view, its model or its URL lacks."""
    name = type(view).__name__
    parent = getattr(view, "ringward_parent", None)
    problem = parent.problem(view) if parent else ""
    if problem:
        yield f"{name}.ringward_parent {problem}"
    for key in vars(type(view)).get("ringward_permissions", ()):  # an inherited mapping may serve other views too
        if key not in ("view", "change", "delete", *ASYNC_NAMES) and not hasattr(type(view), key):
            yield f"{name}.ringward_permissions maps {key!r}, which is neither view, change, delete nor an action"
    model = model_of_view(view)
    fields = getattr(getattr(view, "serializer_class", None), "_declared_fields", ())
    for attribute in ("ringward_fields", "ringward_create_fields"):
        for key in vars(type(view)).get(attribute, ()):
            if model and not hasattr(model, key) and key not in fields:
                yield f"{name}.{attribute} names {key!r}, which is no field of {model._meta.label}"


def refused_actions(views: Iterable[Any]) -> Iterator[str]:
    """Yield a message for each ``create`` or ``destroy`` for which no permission is named, at least for some rows."""
    for endpoint in _writes(views):
        name = f"{type(endpoint.view).__name__}.create"
        keys = creation_keys(endpoint)
        if reason := action_refusal(endpoint):
            yield reason
        elif keys and not any(_is_always_set(each, endpoint.view) for each in keys) and not is_intended(name):
            yield message_of(name, parentless_problem(keys))


def refused_fields(views: Iterable[Any]) -> Iterator[str]:
    """Yield one message for each access field that the serializer of a standard or mapped action takes in vain."""
    found: dict[str, list[str]] = defaultdict(list)
    for endpoint in _writes(views):
        takes_data = endpoint.is_mapped_action and endpoint.method.upper() in _WITH_DATA
        if not (takes_data or endpoint.action in ("create", "update", "partial_update")):
            continue
        is_new = endpoint.action == "create"
        for write in _access_writes(endpoint.view, endpoint.method, is_new=is_new):
            if reason := FieldRules(endpoint).refusal(write, is_new=is_new):
                found[reason.split()[0]].append(reason)
    return (". ".join(dict.fromkeys(each)) for each in found.values())


def _writes(views: Iterable[Any]) -> Iterator[Endpoint]:
    """Yield the endpoints that write, each while its view has an anonymous request for it."""
    for view in views:
        for method in (*_WITH_DATA, "DELETE"):
            endpoint = Endpoint(view, method)
            if endpoint.target not in (Target.METADATA, Target.UNKNOWN):
                _give_request(view, method)
                yield endpoint


def _serves(view: Any, method: str) -> bool:
    return hasattr(view, method.lower()) and method.lower() in view.http_method_names


def _give_request(view: Any, method: str) -> None:
    request = HttpRequest()
    request.method = method
    view.request = import_module("rest_framework.request").Request(request)
    view.action = (view.action_map or {}).get(method.lower())
    view.format_kwarg = None


def _is_always_set(key: Any, view: Any) -> bool:
    """Return whether the model, or a field of the view's serializer, rules out a new row without a foreign key."""
    fields = (each for each in _writable_fields(view, is_new=True) if each.parent is each.root)
    return not key.null or any(
        each.source in (key.name, key.attname) and each.required and not each.allow_null for each in fields
    )


def _access_writes(view: Any, method: str, *, is_new: bool) -> list[Any]:
    """Return the access fields that a view's serializer sets."""
    access_writes = import_module(".request_data", __package__).access_writes
    with suppress(Exception):  # any package's view can be among them, and must not make the checks fail
        endpoint = Endpoint(view, method)
        fields = _writable_fields(view, is_new=is_new)
        return [write for each in fields for write in access_writes(each, each.source_attrs, endpoint)]
    return []


def _writable_fields(view: Any, *, is_new: bool) -> list[Any]:
    """Return the writable fields of a view's serializer; none if it can be built only for a real request."""
    request_data = import_module(".request_data", __package__)  # it needs the framework
    model = written_model(view)
    for build in (getattr(view, "get_serializer", None), getattr(view, "serializer_class", None)):
        with suppress(Exception):
            serializer = build and build(None if is_new or not model else model())
            return [*request_data.writable_fields(serializer)]
    return []


def _overrules_guard(permission: Any) -> bool:
    """Return whether a class has the form ``RingwardGuard | Other``, and ``Other`` is known to allow every row."""
    stock = import_module("rest_framework.permissions")
    operands = operands_of(permission)
    if not operands or permission.operator_class is not stock.OR:
        return False
    allows_rows = getattr(operands[1], "has_object_permission", None) is stock.BasePermission.has_object_permission
    return has_guard(operands[0]) and allows_rows and _admits_all(operands[1])


def _skips_guard(classes: Iterable[Any]) -> bool:
    """Return whether every class that contains a guard admits the request before it reaches the guard."""
    guards = [each for each in classes if has_guard(each)]
    return bool(guards) and all(map(_admits_all, guards))


def _admits_all(permission: Any) -> bool:
    """Return whether ``has_permission()`` is known to admit any signed-in user, without reaching the guard."""
    stock = import_module("rest_framework.permissions")  # an optional dependency
    if operands := operands_of(permission):
        first, second = map(_admits_all, operands)
        if permission.operator_class is stock.OR:
            return first or (second and not has_guard(operands[0]))
        return first and second
    lenient = (stock.BasePermission, stock.AllowAny, stock.IsAuthenticated, stock.IsAuthenticatedOrReadOnly)
    return any(getattr(permission, "has_permission", None) is each.has_permission for each in lenient)
