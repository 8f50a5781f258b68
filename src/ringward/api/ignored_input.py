"""Logs the parts of requests that are accepted but have no effect.

Clients may count on such a part being ignored, and the contract's responses have no field for warnings. The log has
only names, since values may be personal or secret.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from time import monotonic

import structlog

from ringward.model.caller import ALLOW
from ringward.model.history import CHANGE_REASON
from ringward.model.suggestions import closest_name

MAX_WARNINGS = 100
"""How many distinct warnings are logged within one period."""

_PERIOD_S = 3600.0
_MAX_CHARACTERS = 100
_OWN_HEADERS = (
    ALLOW,
    CHANGE_REASON,
    "ringward-at-snapshot",
    "ringward-background",
    "ringward-knows-renames",  # has no effect, but the Python client sends it with its repairs
    "ringward-max-staleness",
    "ringward-reason",
)
_OWN_PREFIXES = ("ringward", "x-ringward", "grpc-metadata-ringward")
_MAX_HARMLESS_HEADERS = 1_000

log = structlog.get_logger(__name__)


class _WarningLog:
    """Logs each warning at most once per period.

    Thread-safe, because large requests are parsed on threads.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._logged: set[tuple[str, str]] = set()
        self._ends_s = 0.0

    def warn(self, call: str, part: str, hint: str, *, name: str, known: Iterable[str]) -> None:
        key = call, f"{part} {name[:_MAX_CHARACTERS]}".rstrip()
        with self._lock:
            if (now_s := monotonic()) >= self._ends_s:
                self._logged.clear()
                self._ends_s = now_s + _PERIOD_S
            if key in self._logged or len(self._logged) > MAX_WARNINGS:
                return
            self._logged.add(key)
            # The first warning beyond the limit is replaced by a notice, and later ones return above.
            is_over_limit = len(self._logged) > MAX_WARNINGS
        if is_over_limit:
            log.warning("requests have more ignored parts, which are not logged for up to an hour")
            return
        if closest := closest_name(name.rpartition(".")[2], known):
            hint = f"did you mean {closest}?"
        log.warning("a part of a request is ignored", method=call, part=key[1], hint=hint)


_warnings = _WarningLog()
_harmless_headers = set(_OWN_HEADERS)


def warn_ignored(call: str, part: str, hint: str, *, name: str = "", known: Iterable[str] = ()) -> None:
    """Log that a part of a request has no effect.

    Args:
        call: The RPC or endpoint; empty if the warning is about all of them.
        part: What is ignored, such as ``the field``.
        hint: What to do.
        name: The client's name for the part, which may be any text.
        known: Valid names. If one is close to the name, it is suggested in place of the hint.

    """
    _warnings.warn(call, part, hint, name=name, known=known)


def warn_of_headers(names: Iterable[str]) -> None:
    """Log the headers that look meant for Ringward, but that it does not read.

    Args:
        names: The names of a request's headers, in lower case.
    """
    if _harmless_headers.issuperset(names):
        return
    for name in names:
        if name.startswith(_OWN_PREFIXES) and name not in _OWN_HEADERS:
            hint = f"a node reads only {', '.join(_OWN_HEADERS)}; the tenant and snap token are fields of the request"
            warn_ignored("", "the header", hint, name=name)
        elif len(_harmless_headers) < _MAX_HARMLESS_HEADERS and len(name) <= _MAX_CHARACTERS:
            # Cache the name for the fast path above. Clients choose the names, so the cache is bounded.
            _harmless_headers.add(name)
