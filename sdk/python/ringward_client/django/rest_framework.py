"""Exports the permission class for Django's REST framework, and the marks for handlers that it cannot decide."""

from __future__ import annotations

from .endpoints import checks_itself, public
from .guard import RingwardGuard
from .parents import Parent
from .responses import AuthorizationUnavailable

__all__ = ["AuthorizationUnavailable", "Parent", "RingwardGuard", "checks_itself", "public"]
