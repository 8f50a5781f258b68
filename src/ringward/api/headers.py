"""Reads what a client asks for in the headers of a call, and writes what the headers of its answer tell.

That is how old an answer may be and how old it is, and what decided a check. The same names serve gRPC metadata and
HTTP headers.
"""

from __future__ import annotations

import json
import math
import re
from contextvars import ContextVar
from functools import lru_cache

from ringward.api.observation import CallHead
from ringward.engine.decisions import Reason
from ringward.model.caller import Role, current_caller
from ringward.model.current_call import StalenessBound, answer_age_s, is_token_replaced, set_wants_reasons
from ringward.model.errors import InvalidRequest
from ringward.transport.calls import Metadata

MAX_STALENESS = "ringward-max-staleness"
"""What a client sends: seconds, as in ``5``, ``0.5`` or ``5s``; 0 asks for an exact answer whatever the default is."""

STALENESS = "ringward-staleness"
"""What it is told, in seconds, if the answer was given at a head that was not read for the call."""

SNAP_TOKEN = "ringward-snap-token"  # noqa: S105 - a header
"""``replaced`` if the call's snap token is too old or of another database: it was answered at the newest state."""

REASON = "ringward-reason"
"""``true`` from a client that wants to know what decided its check, for which it needs the role insight.

In the answer: a JSON list of texts.
"""

_SECONDS = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)s?", re.ASCII)
_MOST_QUOTED = 100
_MOST_CHARACTERS = 4_000  # of a reason: clients take 8 KiB of metadata in all


def staleness_bound_of(call: CallHead, default: StalenessBound) -> StalenessBound:
    """What a call accepts: what its header says, in an outage too, else the default.

    Raises InvalidRequest for a header that is no number of seconds.
    """
    text = call.header(MAX_STALENESS)
    return default if text is None else _parse(text)


def staleness_headers() -> Metadata:
    """The headers that say at which state the present call was answered; none for the one that was asked for."""
    age_s = answer_age_s()
    headers = () if age_s is None else ((STALENESS, f"{math.ceil(age_s * 1000) / 1000:.3f}"),)
    return (*headers, (SNAP_TOKEN, "replaced")) if is_token_replaced() else headers


@lru_cache(1_000)
def _parse(text: str) -> StalenessBound:
    found = _SECONDS.fullmatch(text.strip())
    if found is None:
        raise InvalidRequest(f"{MAX_STALENESS}: expected seconds, as in 5, 0.5 or 5s, got {text[:_MOST_QUOTED]!r}")
    seconds = float(found[1])
    return StalenessBound(seconds, seconds)


_told: ContextVar[Reason | None] = ContextVar("told_reason", default=None)

note_reason = _told.set
"""Note what decided the check of the present call; None if that is not known."""


def asks_for_reason(call: CallHead) -> bool:
    """True if a call asks for the reason of its answer."""
    return (call.header(REASON) or "").strip().lower() == "true"


def want_reason(call: CallHead) -> None:
    """Have the reason found for the present call, if it asks for it. Raises PermissionDenied if it may not."""
    if asks_for_reason(call):
        current_caller().require_role(Role.INSIGHT, f"the header {REASON}")
        set_wants_reasons(True)


def reason_headers(call: CallHead) -> Metadata:
    """The header with the reason, if the call asks for it: a JSON list of texts, ASCII.

    The last are left out if it would be too long.
    """
    reason = _told.get()
    if reason is None or not asks_for_reason(call):
        return ()
    facts = list(reason)
    while len(text := json.dumps(facts)) > _MOST_CHARACTERS:
        facts.pop()
    return ((REASON, text),)
