"""System checks for admins, views and managers that allow more, or less, than a declaration suggests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.urls import get_resolver

from ..declarations import InvalidDeclaration
from .declared import declarations, has_own_permissions, link_columns
from .endpoints import Endpoint, Target
from .foreign_keys import requirements
from .ineffective import log_ineffective
from .managers import restriction_of
from .routed_views import classes_of, guarded_views, has_guard, operands_of, routed_views
from .unguarded import Finding, is_intended, message_of
from .views import ASYNC_NAMES


def check_unguarded(**_: object) -> list[Any]:
    """Return the warnings W004 to W006, and W009."""
    found = {}
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        declarations()
        urls = _urls()  # may register admins
        found["W004"] = {*_admins()} if apps.is_installed("django.contrib.admin") else set()
        found["W005"] = {*_views(urls)}
        found["W006"] = {*_managers()}
        found["W009"] = {each for view in guarded_views(urls) for each in _open_creates(view)}
    return [
        checks.Warning(message_of(name, problem), id=f"ringward_client.{code}")
        for code, findings in found.items()
        for name, problem in sorted(findings)
        if not is_intended(name)
    ]


def check_handlers(**_: object) -> list[Any]:
    """Return W007 for each handler that ``RingwardGuard`` refuses to run, and W008 for mistakes in its attributes."""
    views = [*guarded_views(_urls())]
    return [
        checks.Warning(text, id=f"ringward_client.{code}")
        for code, find in (("W007", _refusals), ("W008", _mistakes))
        for text in sorted({text for view in views for text in find(view)})
    ]


def check_effects(**_: object) -> list[Any]:
    """Log the settings and attributes that have no effect.

    It returns no messages, so that no check fails because of them.
    """
    log_ineffective(_urls())
    return []


def _urls() -> Sequence[Any]:
    return get_resolver().url_patterns if getattr(settings, "ROOT_URLCONF", None) else ()


def _admins() -> Iterator[Finding]:
    for site in import_module("django.contrib.admin.sites").all_sites:
        for model, admin in site._registry.items():
            has_mixin = hasattr(admin, "ringward_rows")
            name = type(admin).__name__
            name = f"{model.__name__}Admin" if name == "ModelAdmin" else name  # registered without a class
            if has_own_permissions(model) and not has_mixin:
                yield name, f"on the site {site.name!r} gives staff every {model._meta.label}; add RingwardAdminMixin"
            elif link_columns(model) and not has_mixin:
                remedy = "edit it as an inline of a guarded admin"
                yield name, f"on the site {site.name!r} lets staff grant access with any {model._meta.label}; {remedy}"
            for inline in admin.inlines:
                rows: Any = getattr(inline, "model", None)
                if has_own_permissions(rows, parent=model) and not (has_mixin and admin._guarded_admin(rows)):
                    remedy = f"register both {model.__name__} and {rows.__name__} with RingwardAdminMixin"
                    yield f"{name}.{inline.__name__}", f"on the site {site.name!r} does not check its rows; {remedy}"


def _refusals(view: Any) -> Iterator[str]:
    endpoints = (Endpoint(view, method) for method in view.http_method_names)
    return (each.refusal() for each in endpoints if each.target is Target.UNKNOWN)


def _mistakes(view: Any) -> Iterator[str]:
    name = type(view).__name__
    parent = getattr(view, "ringward_parent", None)
    problem = parent.problem(view) if parent else ""
    if problem:
        yield f"{name}.ringward_parent {problem}"
    for key in vars(type(view)).get("ringward_permissions", ()):  # an inherited mapping may serve other views too
        if key not in ("view", "change", "delete", *ASYNC_NAMES) and not hasattr(type(view), key):
            yield f"{name}.ringward_permissions maps {key!r}, which is neither view, change, delete nor an action"


def _open_creates(view: Any) -> Iterator[Finding]:
    """Find a view that creates rows such as comments or memberships, and checks nothing on the row they belong to."""
    meta = getattr(getattr(view, "serializer_class", None), "Meta", None)
    model = getattr(meta, "model", None) or getattr(getattr(view, "queryset", None), "model", None)
    if model is None or has_own_permissions(model) or getattr(view, "ringward_parent", None):
        return
    targets = {each: each.related_model for each in model._meta.fields if each.is_relation}
    keys = [
        key
        for key, target in targets.items()
        if has_own_permissions(target) and target._meta.label != settings.AUTH_USER_MODEL
    ]
    endpoints = (Endpoint(view, method) for method in view.http_method_names)
    # A key with ``requires`` is checked on each save, so one such key is enough.
    if keys and requirements().keys().isdisjoint(keys):
        problem = f"lets every signed-in user add a {model._meta.label} to any {keys[0].name}; set ringward_parent"
        yield from ((each.name, problem) for each in endpoints if each.target is Target.NEW_ROW)


def _views(patterns: Iterable[Any]) -> Iterator[Finding]:
    for function, _ in routed_views(patterns):
        classes = classes_of(function)
        if _skips_guard(classes):
            problem = "admits every signed-in user before RingwardGuard is asked; put RingwardGuard first in |"
            yield f"{function.cls.__name__}.permission_classes", problem
        elif any(map(_overrules_guard, classes)) and not any(hasattr(each, "is_ringward_guard") for each in classes):
            problem = "lets every signed-in user do anything to the rows that they may view; combine the classes with &"
            yield f"{function.cls.__name__}.permission_classes", problem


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


def _managers() -> Iterator[Finding]:
    """Find soft deletion that revokes nothing: Django follows a relation without these managers."""
    for model in (each for each in apps.get_models() if "__ringward__" in vars(each) and has_own_permissions(each)):
        for _, related in model.__ringward__.relations:
            field = model._meta.get_field(related.path.partition(".")[0])
            if field.many_to_many:
                table = getattr(field, "through", None) or field.remote_field.through
                columns = related.where
                remedy = "select the rows with where="
            elif field.concrete and has_own_permissions(field.related_model):
                table = field.related_model
                columns = table.__ringward__.attributes.values()
                remedy = "declare the manager's columns as attributes, and test them in the schema"
            else:
                continue
            if not related.all_rows and _hides_rows(table, except_by=columns):
                problem = f"also counts the rows that the manager of {table._meta.label} hides; {remedy}"
                yield f"{model.__name__}.{related.path}", problem


def _hides_rows(model: Any, *, except_by: Iterable[str]) -> bool:
    try:
        return bool(
            restriction_of(model._default_manager, replaced=[*map(model._meta.get_field, except_by)]).conditions
        )
    except InvalidDeclaration:  # it filters by the clock, for example
        return True


checks.register(check_unguarded, checks.Tags.urls)
checks.register(check_handlers, checks.Tags.urls)
checks.register(check_effects, checks.Tags.urls)
