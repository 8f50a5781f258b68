"""System checks for admins, views and managers that allow more, or less, than a declaration suggests.

Their messages are warnings, since an error would stop ``migrate``.
"""

from __future__ import annotations

import inspect
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from itertools import takewhile
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.forms import fields_for_model
from django.http import HttpRequest
from django.urls import get_resolver

from ..declarations import InvalidDeclaration
from .declared import declarations, has_own_permissions, link_columns
from .endpoints import Endpoint, Target
from .field_rules import FieldRules, is_access_field, model_field
from .ineffective import log_ineffective
from .managers import restriction_of
from .outbox import error_unless_migrating
from .parents import create_refusal
from .routed_views import classes_of, guarded_views, has_guard, operands_of, routed_views
from .unguarded import Finding, ensure_strict, is_intended, message_of
from .views import ASYNC_NAMES, model_of_view, written_model


def check_unguarded(**_: object) -> list[Any]:
    """Return the warnings W004 to W006."""
    found = {}
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        declarations()
        urls = _urls()  # may register admins
        found["W004"] = {*_admins()} if apps.is_installed("django.contrib.admin") else set()
        found["W005"] = {*_views(urls)}
        found["W006"] = {*_managers()}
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


def check_writes(**_: object) -> list[Any]:
    """Return W009 for each ``create`` that the guard refuses, and W010 for each field that it won't let change."""
    found = {}
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        declarations()
        views = [*guarded_views(_urls())]
        found["W009"] = {create_refusal(each.view) for each in _writes(views) if each.target is Target.NEW_ROW}
        found["W010"] = {*_refused_fields(views)}
        if apps.is_installed("django.contrib.admin"):
            found["W010"].update(_locked_admin_fields())
    return [
        checks.Warning(text, id=f"ringward_client.{code}")
        for code, texts in found.items()
        for text in sorted(texts - {""})
    ]


def check_strict(*, databases: Iterable[str] | None = None, **_: object) -> list[Any]:
    """Return E003 if ``RINGWARD_STRICT`` is off."""
    try:
        ensure_strict()
    except ImproperlyConfigured as error:
        return [error_unless_migrating(str(error), "E003", databases)]
    return []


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
            if has_mixin and _replaces_queryset(admin):
                problem = "responds with 403 if it has a row that the user may not view"
                yield f"{name}.get_queryset", f"{problem}; start from super().get_queryset(request)"
            for inline in admin.inlines:
                rows: Any = getattr(inline, "model", None)
                if has_own_permissions(rows, parent=model) and not (has_mixin and admin._guarded_admin(rows)):
                    remedy = f"register both {model.__name__} and {rows.__name__} with RingwardAdminMixin"
                    yield f"{name}.{inline.__name__}", f"on the site {site.name!r} does not check its rows; {remedy}"


def _replaces_queryset(admin: Any) -> bool:
    """Return whether a ``get_queryset()`` that overrides the mixin's does not use ``super()``."""
    overrides = takewhile(lambda each: "ringward_rows" not in vars(each), type(admin).__mro__)
    methods = (inspect.unwrap(vars(each)["get_queryset"]) for each in overrides if "get_queryset" in vars(each))
    return any("super" not in each.__code__.co_names for each in methods if inspect.isfunction(each))


def _locked_admin_fields() -> Iterator[str]:
    """Find the access fields and link tables on the pages of guarded admins that only superusers can change."""
    utils = import_module("django.contrib.admin.utils")
    link_name = import_module(".admin_choices", __package__).link_name
    for site in import_module("django.contrib.admin.sites").all_sites:
        for model, admin in (
            (model, admin) for model, admin in site._registry.items() if hasattr(admin, "ringward_rows")
        ):
            given = admin.fields or utils.flatten_fieldsets(admin.fieldsets or ())
            shown = {*(utils.flatten(given) or fields_for_model(model, exclude=admin.exclude))} - {
                *admin.readonly_fields
            }
            names = {each for each in (*shown, *admin.list_editable) if is_access_field(model_field(model, each))}
            for table in (getattr(each, "model", None) for each in admin.inlines):
                if table and not admin._guarded_admin(table) and any(map(is_access_field, table._meta.fields)):
                    names.add(link_name(model, table))
            for name in names - {*admin.ringward_fields}:
                yield (
                    f"{type(admin).__name__}.{name} on the site {site.name!r} can be changed only by superusers,"
                    " because it decides who has access. Name the permission on the row that a change needs with"
                    f" ringward_fields = {{{name!r}: …}}"
                )


def _writes(views: Iterable[Any]) -> Iterator[Endpoint]:
    """Yield the endpoints that take request data, each while its view has an anonymous request for it."""
    for view in views:
        for method in ("POST", "PUT", "PATCH"):
            endpoint = Endpoint(view, method)
            if endpoint.target not in (Target.METADATA, Target.UNKNOWN):
                request = HttpRequest()
                request.method = method
                view.request = import_module("rest_framework.request").Request(request)
                view.action = (view.action_map or {}).get(endpoint.method)
                view.format_kwarg = None
                yield endpoint


def _refused_fields(views: Iterable[Any]) -> Iterator[str]:
    """Yield one message for each access field that the serializer of a standard action takes in vain."""
    found: dict[str, list[str]] = defaultdict(list)
    for endpoint in (each for each in _writes(views) if each.action in ("create", "update", "partial_update")):
        is_new = endpoint.action == "create"
        for write in _access_writes(endpoint.view, is_new=is_new):
            if reason := FieldRules(endpoint).refusal(
                write.field, write.name, is_new=is_new, is_hidden=write.is_hidden
            ):
                found[reason.split()[0]].append(reason)
    return (". ".join(dict.fromkeys(each)) for each in found.values())


def _access_writes(view: Any, *, is_new: bool) -> list[Any]:
    """Return the access fields that a view's serializer sets; none if it can be built only for a real request."""
    request_data = import_module(".request_data", __package__)  # it needs the framework
    model = written_model(view)
    for build in (getattr(view, "get_serializer", None), getattr(view, "serializer_class", None)):
        with suppress(Exception):
            serializer = build and build(None if is_new or not model else model())
            fields = request_data.writable_fields(serializer)
            return [write for each in fields for write in request_data.access_writes(each, each.source_attrs, view)]
    return []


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
    model = model_of_view(view)
    fields = getattr(getattr(view, "serializer_class", None), "_declared_fields", ())
    for attribute in ("ringward_fields", "ringward_create_fields"):
        for key in vars(type(view)).get(attribute, ()):
            if model and not hasattr(model, key) and key not in fields:
                yield f"{name}.{attribute} names {key!r}, which is no field of {model._meta.label}"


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
    """Find soft deletion that revokes nothing: Django follows a foreign key without the manager of its target."""
    for model in (each for each in apps.get_models() if "__ringward__" in vars(each) and has_own_permissions(each)):
        for _, related in model.__ringward__.relations:
            field = model._meta.get_field(related.path.partition(".")[0])
            table = field.related_model
            if field.many_to_many or not (field.concrete and has_own_permissions(table)) or related.all_rows:
                continue
            if _hides_rows(table, except_by=table.__ringward__.attributes.values()):
                remedy = "declare the manager's columns as attributes, and test them in the schema"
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
checks.register(check_writes, checks.Tags.urls)
checks.register(check_strict)
checks.register(check_effects, checks.Tags.urls)
