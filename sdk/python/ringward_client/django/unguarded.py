"""Refuses what the guards cannot check, unless the setting ``RINGWARD_UNGUARDED`` lists it as intended.

Each finding has a name, such as ``DocumentAdmin.get_queryset``.
"""

from __future__ import annotations

import logging
from functools import cache
from typing import NoReturn

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, PermissionDenied

log = logging.getLogger("ringward_client")

Finding = tuple[str, str]
"""The arguments of ``message_of``."""


def is_intended(name: str) -> bool:
    """Return whether ``RINGWARD_UNGUARDED`` lists a finding.

    Raises:
        ImproperlyConfigured: The setting is not a list.
    """
    names = getattr(settings, "RINGWARD_UNGUARDED", ())
    if not isinstance(names, list | tuple | set | frozenset):
        raise ImproperlyConfigured(f"RINGWARD_UNGUARDED must be a list of names, not {names!r}")
    return name in names


def message_of(name: str, problem: str) -> str:
    """Return the text of a finding.

    Args:
        problem: Continues a sentence that begins with the name.
    """
    return f"{name} {problem}. If this is intended, or your code checks it, add {name!r} to RINGWARD_UNGUARDED"


def warn(name: str, problem: str) -> None:
    """Log a finding once, unless it is intended."""
    if not is_intended(name):
        log_once(message_of(name, problem))


@cache
def log_once(text: str) -> None:
    """Log a warning, unless this process has already logged the same text."""
    log.warning("%s", text)


def refuse(reason: str, *, detail: str = "") -> NoReturn:
    """Raise PermissionDenied.

    Args:
        reason: For the developer. It is logged once.
        detail: For the caller.
    """
    log_once(reason)
    raise PermissionDenied(detail) if detail else PermissionDenied
