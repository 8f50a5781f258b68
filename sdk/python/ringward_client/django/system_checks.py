"""System checks for admins and views that allow more, or less, than a declaration suggests.

Their messages are warnings, since an error would stop ``migrate``.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.urls import get_resolver

from ..declarations import InvalidDeclaration
from .admin_checks import locked_admin_fields, unguarded_admins
from .declared import declarations
from .ineffective import log_ineffective
from .routed_views import guarded_views
from .unguarded import is_intended, message_of
from .view_checks import (
    bypassed_guards,
    exposing_views,
    mistaken_attributes,
    refused_actions,
    refused_fields,
    refused_handlers,
)


def check_unguarded(**_: object) -> list[Any]:
    """Return the warnings W004 and W005."""
    found = {}
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        declarations()
        urls = _urls()  # may register admins
        parents = (getattr(view, "ringward_parent", None) for view in guarded_views(urls))
        followers = {parent.key.model for parent in parents if parent}
        found["W004"] = {*unguarded_admins(followers)} if apps.is_installed("django.contrib.admin") else set()
        found["W005"] = {*bypassed_guards(urls), *exposing_views(urls, followers)}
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
        for code, find in (("W007", refused_handlers), ("W008", mistaken_attributes))
        for text in sorted({text for view in views for text in find(view)})
    ]


def check_writes(**_: object) -> list[Any]:
    """Return W009 for each refused ``create`` or ``destroy``, and W010 for each field that cannot be changed."""
    found = {}
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        declarations()
        views = [*guarded_views(_urls())]
        found["W009"] = {*refused_actions(views)}
        found["W010"] = {*refused_fields(views)}
        if apps.is_installed("django.contrib.admin"):
            found["W010"].update(locked_admin_fields())
    return [
        checks.Warning(text, id=f"ringward_client.{code}") for code, texts in found.items() for text in sorted(texts)
    ]


def check_effects(**_: object) -> list[Any]:
    """Log the settings and attributes that have no effect.

    It returns no messages, so that no check fails because of them.
    """
    log_ineffective(_urls())
    return []


def _urls() -> Sequence[Any]:
    return get_resolver().url_patterns if getattr(settings, "ROOT_URLCONF", None) else ()


checks.register(check_unguarded, checks.Tags.urls)
checks.register(check_handlers, checks.Tags.urls)
checks.register(check_writes, checks.Tags.urls)
checks.register(check_effects, checks.Tags.urls)
