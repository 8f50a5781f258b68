"""Determines what ``RingwardGuard`` checks before a handler runs, from the view's attributes and its URL's arguments.

The system check uses this module too, so it does not import the REST framework.
"""

from __future__ import annotations

import inspect
from enum import Enum, auto
from typing import Any

from .views import (
    ASYNC_NAMES,
    GENERIC_ACTIONS,
    OBJECT_ACTIONS,
    SYNC_NAMES,
    has_queryset,
    is_stock,
    lookup_name,
    module_of,
    needs_no_arguments,
    object_getter,
    takes_no_arguments,
)

STANDARD_METHODS = {"list": "get", "retrieve": "get"} | {action: method for method, action in GENERIC_ACTIONS.items()}
"""The HTTP method of each standard action."""

# The default permission of an HTTP method. Any other method needs ``change``.
_VERBS = {"get": "view", "head": "view", "options": "view", "delete": "delete"}


class Target(Enum):
    """What a request is for."""

    ROW = auto()
    LIST = auto()
    NEW_ROW = auto()
    METADATA = auto()  # OPTIONS, a router's root page, or a method that gets 405
    MARKED = auto()  # with @public or @checks_itself
    UNKNOWN = auto()  # the guard cannot tell, and responds with 403


class Endpoint:
    """One HTTP method of a view.

    A name is *mapped* if it is a key of the view's ``ringward_permissions``.

    Attributes:
        action: The action as a viewset names it, or else the handler's name.
        mark: ``public`` or ``checks_itself`` if the handler or the view has that decorator; else empty.
        mapped: The permission to which the action itself is mapped; else empty.
        permission: The schema's permission that the request needs on a row.
        target: What the guard checks or filters.
    """

    def __init__(self, view: Any, method: str) -> None:
        self.view = view
        self.method = method.lower()
        self._mapping = getattr(view, "ringward_permissions", {})
        self._handler, self.action = self._handler_and_action()
        self.name = f"{type(view).__name__}.{self._handler}"

        names = [self.action, ASYNC_NAMES.get(self.action, self.action), self._handler]
        # A mark on a method takes precedence over one on the view.
        candidates = (*(getattr(view, name, None) for name in names), view)
        marks = (getattr(each, "ringward_exemption", "") for each in candidates)
        self.mark: str = next(filter(None, marks), "")

        if self.action == "partial_update":
            names += ("update", "aupdate")
        self.mapped: str = next(filter(None, map(self._mapping.get, names)), "")
        verb = _VERBS.get(STANDARD_METHODS.get(self.action, self.method), "change")
        self.permission = self.mapped or self.named(verb)
        self.target = self._target()

    @property
    def is_mapped_action(self) -> bool:
        """Whether this is no standard action, and has a permission under its own name."""
        return bool(self.mapped) and self.action not in STANDARD_METHODS

    @property
    def to_create(self) -> str:
        """The permission to which the view maps ``create``; empty if it has none."""
        return self.named("create", "acreate", "post", "")

    def named(self, *names: str) -> str:
        """Return the permission of the first name that is mapped, or else the last name.

        ``named("update", "change")`` is ``edit`` if the view maps ``change`` to that, and ``change`` without a mapping.
        """
        return next(filter(None, map(self._mapping.get, names)), names[-1])

    def refusal(self) -> str:
        """Return why a handler with the target ``UNKNOWN`` doesn't run, and what to do."""
        remedy = "It has no row to check and no list to filter, so mark it"
        if self.action == "create":
            remedy = (
                "A new row cannot be checked. Set ringward_parent, replace its mapping by requires=, or mark create()"
            )
        elif self.action not in STANDARD_METHODS and self._target_if_mapped() is not Target.UNKNOWN:
            remedy = f"Name its permission, as in ringward_permissions = {{{self.action!r}: …}}, or mark it"
        elif self.view.kwargs and has_queryset(self.view) and getattr(self.view, "detail", None) is None:
            remedy = "If an argument of its URL names its row, set lookup_url_kwarg and map it. Otherwise mark it"
        return (
            f"{self.name} responds with 403, because RingwardGuard cannot decide it before it runs. {remedy}:"
            " with @checks_itself, every signed-in user can run it, and only get_object() and get_queryset() check;"
            " with @public, every signed-in user can run it, and no row is checked"
        )

    def _handler_and_action(self) -> tuple[str, str]:
        """Return the names of the method's handler and of its action.

        ``view.action`` is of no use: it stays "metadata" while OPTIONS tries other methods.
        """
        view = self.view
        method = self.method
        if actions := getattr(view, "action_map", None):
            handler = actions.get(method, method)
            return handler, SYNC_NAMES.get(handler, handler)
        handler = "get" if method == "head" and not hasattr(type(view), "head") else method
        action = GENERIC_ACTIONS.get(handler, handler)
        if handler == "get":
            retrieves = hasattr(view, "retrieve") and (lookup_name(view) in view.kwargs or not hasattr(view, "list"))
            action = "retrieve" if retrieves else "list"
        return handler, action if hasattr(view, action) else handler

    def _target(self) -> Target:
        view = self.view
        handler = getattr(self.view, self.method, None)
        if handler is None or self.method not in view.http_method_names:
            return Target.METADATA
        if self.mark:
            return Target.MARKED
        if (self.method == "options" and is_stock(handler)) or module_of(handler) == "rest_framework.routers":
            return Target.METADATA
        if self.action == "create":
            # A mapping suggests a check, but a new row has nothing to check unless it has a parent.
            if self.mapped and not getattr(view, "ringward_parent", None):
                return Target.UNKNOWN
            return Target.NEW_ROW
        if self.action == "list":
            return Target.LIST if has_queryset(view) else Target.UNKNOWN
        if self.action in OBJECT_ACTIONS:
            return Target.ROW if object_getter(view, self.method) else Target.UNKNOWN
        # Any other action must be mapped by its own name, since the guard cannot know what it does.
        return self._target_if_mapped() if self.mapped else Target.UNKNOWN

    def _target_if_mapped(self) -> Target:
        """Return the target that a custom action has once its permission is mapped."""
        view = self.view
        detail = getattr(view, "detail", None)  # routers set it
        of_parent = getattr(getattr(view, "ringward_parent", None), "lookups", {}).values()
        # Without a router, any argument of the URL may name a row, except the framework's and those of the parent.
        names_row = bool({*view.kwargs} - {"format", "version", *of_parent}) if detail is None else detail
        is_list = self.method in ("get", "head") and not names_row and has_queryset(view)
        # A get_object(pk=None) serves the view's other URL, which has that argument.
        can_call = takes_no_arguments if is_list else needs_no_arguments
        if detail is not False and object_getter(view, self.method, can_call):
            return Target.ROW
        return Target.LIST if is_list else Target.UNKNOWN


def checks_itself[V](view: V) -> V:
    """Mark a handler, view class or function view as making its own checks, so that every signed-in user can run it.

    ``get_object()`` and ``get_queryset()`` still check when the handler calls them.
    """
    _mark(view, "checks_itself")
    return view


def public[V](view: V) -> V:
    """Mark a handler, view class or function view as open to all signed-in users, with all rows."""
    _mark(view, "public")
    return view


def _mark(view: Any, mark: str) -> None:
    if hasattr(view, "initkwargs"):  # the result of as_view() or api_view(), whose class may serve other URLs too
        getattr(view, "view_initkwargs", view.initkwargs)["ringward_exemption"] = mark
    elif inspect.isfunction(view) and is_stock(view):
        raise TypeError(f"{view.__qualname__} is shared by all views; override it, and mark that method @{mark}")
    else:
        view.ringward_exemption = mark
