"""Reads the headers of a call into its ``CurrentCall``, and writes those of its response.

They say how old an answer may be, how old it is, what decided a check, and whether a call gives way to checks. The same
names serve gRPC metadata and HTTP headers.

A new request header is read in ``read_headers``, and listed in ``REQUEST_HEADERS``. A new response header needs only
``CurrentCall.set_header``: every transport sends what that has collected.
"""

from __future__ import annotations

import json
import math
import re
from functools import lru_cache

from ringward.api.ignored_input import warn_ignored
from ringward.cluster.invoker.state.state import State
from ringward.engine.decisions import Reason
from ringward.model.caller import ALLOW, Allowance, Role, parse_allowances
from ringward.model.current_call import CurrentCall, StalenessBound, current_call
from ringward.model.errors import InvalidRequest
from ringward.model.history import CHANGE_REASON

MAX_STALENESS = "ringward-max-staleness"
"""In a request: seconds, as in ``5``, ``0.5`` or ``5s``; 0 asks for an exact answer whatever the default is."""

STALENESS = "ringward-staleness"
"""In a response: the age in seconds, if the answer was given at a head that was not read for the call."""

SNAP_TOKEN = "ringward-snap-token"  # noqa: S105 - a header
"""``replaced`` if the call's snap token is too old or of another database: it was answered at the newest state."""

AT_SNAPSHOT = "ringward-at-snapshot"
"""``true`` from a client whose question is about the data of its snap token, whatever ``service.snap_tokens`` is."""

BACKGROUND = "ringward-background"
"""``true`` from a client whose call may wait, so that checks don't."""

BATCH_SIZE = "ringward-batch-size"
"""In the answer to a background call that gave way: how many items the next write should have at most."""

REASON = "ringward-reason"
"""``true`` from a client that wants to know what decided its check, for which it needs the role insight.

In the answer: a JSON list of texts.
"""

WARNING = "ringward-warning"
"""In the answer to a write: what it did that is refused elsewhere, such as lifting bans or skipping deletes."""

REQUEST_HEADERS = (MAX_STALENESS, AT_SNAPSHOT, REASON)
"""The headers that ``read_headers`` reads. Repeated calls form a group only if they agree in these."""

_SECONDS = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)s?", re.ASCII)
_MAX_QUOTED = 100
_MAX_CHARACTERS = 4_000  # of a reason: clients take 8 KiB of metadata in all


def read_headers(call: CurrentCall, default_bound: StalenessBound, *, is_stream: bool = False) -> None:
    """Set the attributes of an authenticated call that come from its headers.

    A bound from the header applies in an outage too. A stream has no reason, and ignores that header.

    Raises InvalidRequest for a bad value, and PermissionDenied if a reason is asked for without the role insight.
    """
    assert call.headers is not None, "only a client's call has headers"
    header = call.headers.header
    if (text := header(REASON)) and not is_stream:
        hint = f"send true to learn what decided a check; the reason for a write belongs in {CHANGE_REASON}"
        if _is_true(text, name=REASON, hint=hint):
            call.caller.require_role(Role.INSIGHT, f"the header {REASON}")
            call.asks_for_reason = call.wants_reasons = True
    if text := header(AT_SNAPSHOT):
        call.asks_for_snapshot = _is_true(text, name=AT_SNAPSHOT, hint="send true to see the data of the snap token")
    text = header(MAX_STALENESS)
    call.bound = default_bound if text is None else _parse_bound(text.strip())


def is_background() -> bool:
    """Return whether the current call is marked as background work, which no check or lookup is."""
    headers = current_call().headers
    text = headers.header(BACKGROUND) if headers else None
    return text is not None and _is_true(text, name=BACKGROUND, hint="send true to let the call give way to checks")


def allowances() -> frozenset[Allowance]:
    """Return the effects that the current call asks for, or raise InvalidRequest for an unknown one."""
    headers = current_call().headers
    return parse_allowances((headers and headers.header(ALLOW)) or "")


def note_state(state: State) -> None:
    """Have the response to the current call report a stale answer or a replaced snap token, if either applies.

    Of several states, the oldest counts.
    """
    if state.age_s is not None:
        call = current_call()
        call.age_s = age_s = max(call.age_s or 0.0, state.age_s)
        call.set_header(STALENESS, f"{math.ceil(age_s * 1000) / 1000:.3f}")
    if state.is_token_replaced:
        current_call().set_header(SNAP_TOKEN, "replaced")


def note_warning(text: str) -> None:
    """Have the response to the current call carry a warning; characters beyond ASCII are escaped."""
    current_call().set_header(WARNING, text.encode("unicode_escape").decode()[:_MAX_CHARACTERS].rstrip())


def note_reason(reason: Reason | None) -> None:
    """Have the response to the current call say what decided its check, if that is known and the call asks for it.

    The header's value is a JSON list of texts, in ASCII. The last texts are dropped if it would be too long.
    """
    call = current_call()
    if reason is None or not call.asks_for_reason:
        return
    facts = list(reason)
    while len(text := json.dumps(facts)) > _MAX_CHARACTERS:
        facts.pop()
    call.set_header(REASON, text)


def _is_true(text: str, *, name: str, hint: str) -> bool:
    """Return whether a header says true, and warn if it says neither true nor false."""
    value = text.strip().lower()
    if value not in ("true", "false"):
        warn_ignored("", "the value of the header", hint, name=name)
    return value == "true"


@lru_cache(1_000)
def _parse_bound(text: str) -> StalenessBound:
    found = _SECONDS.fullmatch(text)
    if found is None:
        raise InvalidRequest(f"{MAX_STALENESS}: expected seconds, as in 5, 0.5 or 5s, got {text[:_MAX_QUOTED]!r}")
    seconds = float(found[1])
    return StalenessBound(seconds, seconds)
