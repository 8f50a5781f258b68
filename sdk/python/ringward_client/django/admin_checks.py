"""Finds the admins that the system checks W004 and W010 name.

It imports the admin only inside its functions, since that application may not be installed.
"""

from __future__ import annotations

import inspect
from collections.abc import Collection, Iterator
from importlib import import_module
from itertools import takewhile
from typing import Any

from django.forms import fields_for_model

from .declared import has_own_permissions, link_columns
from .field_rules import is_access_field, is_declared_field, model_field, why_guarded
from .unguarded import Finding


def unguarded_admins(followers: Collection[Any]) -> Iterator[Finding]:
    """Find the admins and inlines that do not check their rows.

    Args:
        followers: The models that views guard through a parent.
    """
    for site in import_module("django.contrib.admin.sites").all_sites:
        for model, admin in site._registry.items():
            has_mixin = hasattr(admin, "ringward_rows")
            name = type(admin).__name__
            name = f"{model.__name__}Admin" if name == "ModelAdmin" else name  # registered without a class
            where = f"on the site {site.name!r}"
            if has_own_permissions(model) and not has_mixin:
                yield name, f"{where} gives staff every {model._meta.label}; add RingwardAdminMixin"
            elif not has_mixin and (problem := _dependent_problem(model, followers)):
                yield name, f"{where} {problem}"
            if has_mixin and _replaces_queryset(admin):
                problem = "responds with 403 if it has a row that the user may not view"
                yield f"{name}.get_queryset", f"{problem}; start from super().get_queryset(request)"
            is_covered = has_mixin or has_own_permissions(model)  # by the guard, or by the admin's own message
            for inline in admin.inlines:
                rows: Any = getattr(inline, "model", None)
                if has_own_permissions(rows, parent=model) and not (has_mixin and admin._guarded_admin(rows)):
                    remedy = f"register both {model.__name__} and {rows.__name__} with RingwardAdminMixin"
                    yield f"{name}.{inline.__name__}", f"{where} does not check its rows; {remedy}"
                elif rows and not is_covered and (problem := _dependent_problem(rows, followers)):
                    yield f"{name}.{inline.__name__}", f"{where} {problem}"


def locked_admin_fields() -> Iterator[str]:
    """Find the access fields and link tables on the pages of guarded admins that only superusers can change."""
    link_name = import_module(".admin_choices", __package__).link_name
    for site in import_module("django.contrib.admin.sites").all_sites:
        for model, admin in (
            (model, admin) for model, admin in site._registry.items() if hasattr(admin, "ringward_rows")
        ):
            names = _access_fields(admin, model, admin.list_editable)
            reasons = {each: why_guarded(model_field(model, each)) for each in names}
            for inline in admin.inlines:
                table = getattr(inline, "model", None)
                if not table or admin._guarded_admin(table):
                    continue
                if any(map(is_declared_field, table._meta.fields)):
                    reasons[link_name(model, table)] = "it decides who has access"
                elif hiding := _access_fields(inline, table):
                    reasons[link_name(model, table)] = f"a default manager hides rows by its {min(hiding)}"
            for name in reasons.keys() - {*admin.ringward_fields}:
                yield (
                    f"{type(admin).__name__}.{name} on the site {site.name!r} can be changed only by superusers,"
                    f" because {reasons[name]}. Name the permission on the row that a change needs with"
                    f" ringward_fields = {{{name!r}: …}}"
                )


def _access_fields(admin: Any, model: Any, more: Collection[str] = ()) -> list[str]:
    """Return the writable access fields on the form of an admin or an inline, and among some more names."""
    utils = import_module("django.contrib.admin.utils")
    given = admin.fields or utils.flatten_fieldsets(admin.fieldsets or ())
    shown = {*(utils.flatten(given) or fields_for_model(model, exclude=admin.exclude))} - {*admin.readonly_fields}
    return [each for each in (*shown, *more) if is_access_field(model, each)]


def _dependent_problem(model: Any, followers: Collection[Any]) -> str:
    """Return what is wrong with an unguarded page for a link table or for rows that follow a parent; else empty."""
    remedy = "edit it as an inline of a guarded admin"
    if link_columns(model):
        return f"lets staff grant access with any {model._meta.label}; {remedy}"
    if issubclass(model, (*followers,)):
        return f"gives staff every {model._meta.label}, which a view guards through its parent; {remedy}"
    return ""


def _replaces_queryset(admin: Any) -> bool:
    """Return whether a ``get_queryset()`` that overrides the mixin's does not use ``super()``."""
    overrides = takewhile(lambda each: "ringward_rows" not in vars(each), type(admin).__mro__)
    methods = (inspect.unwrap(vars(each)["get_queryset"]) for each in overrides if "get_queryset" in vars(each))
    return any("super" not in each.__code__.co_names for each in methods if inspect.isfunction(each))
