"""Exports the permission class for Django's REST framework, and the marks for handlers that it cannot decide."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .endpoints import checks_itself, public
from .guard import RingwardGuard
from .parents import Parent
from .responses import AuthorizationUnavailable

__all__ = [
    "AuthorizationUnavailable",
    "Parent",
    "RingwardFilter",
    "RingwardGuard",
    "RingwardPermission",
    "checks_itself",
    "public",
]

if TYPE_CHECKING:
    from .legacy import RingwardFilter, RingwardPermission
else:

    def __getattr__(name: str) -> object:
        """Import the legacy classes only for applications that name them, since that patches Django."""
        if name not in ("RingwardFilter", "RingwardPermission"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from . import legacy  # noqa: PLC0415

        return getattr(legacy, name)
