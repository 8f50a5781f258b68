"""Logs settings and attributes that Django accepts, but that have no effect on Ringward.

The search runs with the system checks. It logs instead of returning warnings, so that ``check --fail-level WARNING``
still passes for an application that has one of these.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from difflib import get_close_matches
from importlib import import_module
from typing import Any

from django.apps import apps
from django.conf import settings

from ..declarations import Entity
from .endpoints import Endpoint
from .parents import Parent
from .routed_views import guarded_views, may_be_guarded, routed_views
from .unguarded import Finding, warn
from .views import ASYNC_NAMES, model_of_view

_SETTINGS = ("ANONYMOUS", "DELIVERY_DATABASES", "TEST", "TYPES", "UNGUARDED")  # after RINGWARD_
_VIEW_ATTRIBUTES = (
    "ringward_permissions",
    "ringward_parent",
    "ringward_fields",
    "ringward_create_fields",
    "ringward_exemption",  # the decorators set it
)
_VERBS = ("view", "change", "delete")


def log_ineffective(urls: Iterable[Any]) -> None:
    """Log each finding once, unless ``RINGWARD_UNGUARDED`` lists its name."""
    findings = [*_settings(), *_models(), *_unread_attributes(urls), *_unused_mappings(urls)]
    for view in guarded_views(urls):
        findings += _guard_attributes(view)
    if apps.is_installed("django.contrib.admin"):
        findings += _admins()
    for name, reason in findings:
        warn(name, f"has no effect: {reason}")


def _settings() -> Iterator[Finding]:
    for name in dir(settings):
        suffix = name.removeprefix("RINGWARD_")
        if suffix != name and suffix not in _SETTINGS:
            nearest = get_close_matches(suffix, _SETTINGS, n=1, cutoff=0.7)
            hint = f"the nearest is RINGWARD_{nearest[0]}" if nearest else "put the client's arguments into RINGWARD"
            yield name, f"the client has no such setting; {hint}"
    labels = [model._meta.label for model in apps.get_models(include_auto_created=True, include_swapped=True)]
    for setting, known, kind in (
        ("RINGWARD_TYPES", labels, "the label of a model"),
        ("RINGWARD_DELIVERY_DATABASES", [*settings.DATABASES], "a key of DATABASES"),
    ):
        for key in getattr(settings, setting, None) or ():
            if key not in known:
                yield f"{setting}.{key}", f"{key!r} is not {kind}{_nearest(str(key), known)}"


def _models() -> Iterator[Finding]:
    for model in apps.get_models():
        for owner in () if hasattr(model, "__ringward__") else model.__mro__:
            for name in (name for name, value in vars(owner).items() if type(value) is Entity):
                yield f"{owner.__name__}.{name}", "an Entity declares a model only under the name __ringward__"
        for _, related in getattr(vars(model).get("__ringward__"), "relations", ()):
            is_column = any(related.path == each.name and not each.is_relation for each in model._meta.concrete_fields)
            if related.all_rows is False and is_column:
                reason = "no manager applies to a column that is no foreign key, so hidden rows still count; remove it"
                yield f"{model.__name__}.{related.path}.all_rows", reason


def _unread_attributes(urls: Iterable[Any]) -> Iterator[Finding]:
    """Find misspelt attributes, and those that no permission class reads under any URL of a view or its subclasses."""
    readers: dict[tuple[type, str], bool] = defaultdict(bool)
    for function, _ in routed_views(urls):
        for owner, name in _attributes(function.cls):
            readers[owner, name] |= may_be_guarded(function)
    for (owner, name), is_read in readers.items():
        if name not in _VIEW_ATTRIBUTES:
            yield (
                f"{owner.__name__}.{name}",
                f"the guards read no such attribute{_nearest(name, _VIEW_ATTRIBUTES[:-1])}",
            )
        elif not is_read and name != "ringward_exemption":
            yield f"{owner.__name__}.{name}", "RingwardGuard is not among the view's permission classes"


def _unused_mappings(urls: Iterable[Any]) -> Iterator[Finding]:
    """Find the keys of a mapping that name an action of none of the views that have or inherit it."""
    # The view classes that have each key, by the class that defines the mapping and by the key.
    heirs = defaultdict(set)
    for view in guarded_views(urls):
        owners = (owner for owner, name in _attributes(type(view)) if name == "ringward_permissions")
        owner = type(view) if "ringward_permissions" in vars(view) else next(owners, type(view))  # as_view() can set it
        for key in _mapping(view):
            heirs[owner, key].add(type(view))
    for (owner, key), views in heirs.items():
        is_used = any(hasattr(view, name) for view in views for name in (key, ASYNC_NAMES.get(key, key)))
        # The system check W008 reports these already.
        is_w008 = owner in views and key in _mapping(owner) and key not in ASYNC_NAMES
        # The mappings of create and update also decide which keys a row may be saved with.
        if not (is_used or is_w008 or key in (*_VERBS, "create", "update")):
            yield f"{owner.__name__}.ringward_permissions.{key}", "the view has no such action"


def _guard_attributes(view: Any) -> Iterator[Finding]:
    """Find the mappings and the parent of a guarded view that the guard ignores."""
    name = type(view).__name__
    mapping = _mapping(view)
    for key in (key for key, permission in mapping.items() if not permission):
        yield f"{name}.ringward_permissions.{key}", "it names no permission; to need none, mark the handler @public"
    for endpoint in (Endpoint(view, method) for method in view.http_method_names if hasattr(view, method)):
        if endpoint.mark == "public" and mapping.get(endpoint.action):
            yield (
                f"{name}.ringward_permissions.{endpoint.action}",
                "the handler is marked @public, so nothing is checked",
            )
    parent = getattr(view, "ringward_parent", None)
    model = model_of_view(view)
    # With ``url_kwarg`` the parent is still checked, whatever the view's model is.
    if isinstance(parent, Parent) and not parent.lookups and model and not issubclass(model, parent.key.model):
        yield f"{name}.ringward_parent", f"{parent.key} is not a foreign key of the view's model {model._meta.label}"


def _admins() -> Iterator[Finding]:
    for site in import_module("django.contrib.admin.sites").all_sites:
        for admin in site._registry.values():
            name = type(admin).__name__
            has_mixin = hasattr(admin, "ringward_rows")
            for owner, attribute in _attributes(type(admin)):
                if attribute not in ("ringward_permissions", "ringward_fields"):
                    yield (
                        f"{owner.__name__}.{attribute}",
                        "the admin reads only ringward_permissions and ringward_fields",
                    )
                elif not has_mixin:
                    yield f"{name}.{attribute}", "the admin lacks RingwardAdminMixin"
            for key in (key for key in _mapping(admin) if has_mixin and key not in _VERBS):
                yield f"{name}.ringward_permissions.{key}", "the admin maps only view, change and delete"
            for inline in admin.inlines:
                for owner, attribute in _attributes(inline):
                    yield f"{owner.__name__}.{attribute}", "an inline has the permissions of its model's own admin"


def _attributes(cls: Any) -> Iterator[tuple[type, str]]:
    """Yield the names of the values that begin with ``ringward_``, each with the class that sets it."""
    for owner in getattr(cls, "__mro__", ()):
        for name, value in vars(owner).items():
            if name.startswith("ringward_") and value is not None and not callable(value):
                yield owner, name


def _mapping(owner: Any) -> Mapping[str, Any]:
    """Return ``ringward_permissions``, unless a property computes it for each request."""
    if isinstance(getattr(type(owner), "ringward_permissions", None), property):
        return {}
    mapping = getattr(owner, "ringward_permissions", None)
    return mapping if isinstance(mapping, Mapping) else {}


def _nearest(name: str, known: Collection[str]) -> str:
    return "".join(f"; the nearest is {each}" for each in get_close_matches(name, [*known], n=1))
