"""Tells what a request asks of a REST framework view, by its URL, its method and the view's attributes."""

from __future__ import annotations

from typing import Any

from rest_framework.permissions import SAFE_METHODS

from ..unguarded import is_strict
from ..views import ASYNC_NAMES, GENERIC_ACTIONS, SYNC_NAMES, is_stock, lookup_name


class Route:
    """action: as a viewset names it; empty for the own ``get`` or ``post`` of another view.

    lookup: the URL's value for the view's row, or None. exemption: ``public``, ``checks_itself`` or empty.
    """

    def __init__(self, request: Any, view: Any) -> None:
        self.view, self.user, self.method = view, request.user, request.method.lower()
        self.is_safe = request.method in SAFE_METHODS
        self.replaces = self.method in ("put", "patch", "delete")
        self.is_strict = is_strict()
        self.lookup_name = lookup_name(view)
        self.lookup = view.kwargs.get(self.lookup_name)
        self.has_filter = any(hasattr(each, "is_ringward_filter") for each in getattr(view, "filter_backends", ()))

        handler, action = self._handler_and_action()
        self.name, self.action = f"{type(view).__name__}.{handler}", SYNC_NAMES.get(action, action)
        names = (action, self.action, ASYNC_NAMES.get(action, action))
        methods = [getattr(view, each) for each in (handler, *names) if hasattr(view, each)]
        self.is_stock = all(map(is_stock, methods))
        self.exemption = next(filter(None, (getattr(each, "ringward_exemption", "") for each in (*methods, view))), "")

        detail = getattr(view, "detail", None)  # routers set it
        has_row = self.lookup is not None if detail is None else detail
        self.names_object = has_row and self.action not in ("list", "create")
        self.is_list = hasattr(view, "list") and self.method in ("get", "head") and not self.names_object

        verb = "view" if self.is_safe else "delete" if self.method == "delete" else "change"
        mapping = getattr(view, "ringward_permissions", {})
        self.is_mapped = any((each or verb) in mapping for each in names)
        self.permission: str = next(filter(None, map(mapping.get, (*names, verb))), verb)
        self.to_view: str = mapping.get("view", "view")
        self.to_change: str = mapping.get("update", mapping.get("change", "change"))
        self.is_custom = not self.is_mapped and self.action not in ASYNC_NAMES  # it may choose its own permission

    def _handler_and_action(self) -> tuple[str, str]:
        if actions := getattr(self.view, "action_map", None):  # view.action is "metadata" while OPTIONS tries a method
            action = actions.get(self.method, "metadata")
            return action, action
        handler = "get" if self.method == "head" and not hasattr(type(self.view), "head") else self.method
        action = GENERIC_ACTIONS.get(handler, "")
        if handler == "get":
            retrieves = hasattr(self.view, "retrieve") and (self.lookup is not None or not hasattr(self.view, "list"))
            action = "retrieve" if retrieves else "list"
        return handler, getattr(self.view, "action", None) or (action if hasattr(self.view, action) else "")
