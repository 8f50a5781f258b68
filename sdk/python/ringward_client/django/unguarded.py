"""Reports what the guards cannot check: refuses it with ``RINGWARD_STRICT``, and logs it once otherwise.

Each finding has a name, such as ``DocumentSerializer.owner``. The setting ``RINGWARD_UNGUARDED`` lists intended ones.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import cache

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, PermissionDenied

from ..errors import CallFailed, TooMany

log = logging.getLogger("ringward_client")

Finding = tuple[str, str]
"""The arguments of ``message_of``."""

_logged: set[str] = set()


def is_strict() -> bool:
    """Return the setting ``RINGWARD_STRICT``."""
    return bool(getattr(settings, "RINGWARD_STRICT", False))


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
    """Log a finding once, unless it is intended.

    Unlike ``report``, it refuses nothing in the strict mode.
    """
    if not is_intended(name):
        log_once(message_of(name, problem))


@cache
def log_once(text: str) -> None:
    """Log a warning, unless this process has already logged the same text."""
    log.warning("%s", text)


def report(name: str, problem: str, *, applies: Callable[[], bool] = lambda: True) -> None:
    """Log a finding once, or raise PermissionDenied in the strict mode.

    Args:
        applies: Returns whether the finding holds. It is called only if its result matters.
    """
    if is_intended(name) or (name in _logged and not is_strict()):
        return
    try:
        if not applies():
            return
    except (CallFailed, TooMany):
        if is_strict():
            raise
        return  # a warning must not fail the request
    if is_strict():
        log.warning("RINGWARD_STRICT denies a request: %s", message_of(name, problem))
        raise PermissionDenied
    _logged.add(name)
    log.warning("%s", message_of(name, problem))
