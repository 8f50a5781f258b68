"""Reads the staleness, reason and background headers of a call, and writes those of its response.

They say how old an answer may be, how old it is, what decided a check, and whether a call gives way to checks. The same
names serve gRPC metadata and HTTP headers.
"""

from __future__ import annotations

import json
import math
import re
from contextvars import ContextVar
from functools import lru_cache
from typing import Self

from ringward.api.ignored_input import warn_ignored
from ringward.api.observation.observation import CallHead
from ringward.cluster.invoker.state.state import State
from ringward.engine.decisions import Reason
from ringward.model.caller import Role, current_caller
from ringward.model.current_call import EXACT, StalenessBound, current_call, set_wants_reasons
from ringward.model.errors import InvalidRequest
from ringward.model.history import CHANGE_REASON
from ringward.transport.calls import Metadata

MAX_STALENESS = "ringward-max-staleness"
"""In a request: seconds, as in ``5``, ``0.5`` or ``5s``; 0 asks for an exact answer whatever the default is."""

STALENESS = "ringward-staleness"
"""In a response: the age in seconds, if the answer was given at a head that was not read for the call."""

SNAP_TOKEN = "ringward-snap-token"  # noqa: S105 - a header
"""``replaced`` if the call's snap token is too old or of another database: it was answered at the newest state."""

WRITE_LOCKS = "ringward-write-locks"
"""``stripes`` in the answer to a large write, if writes of different stripes run side by side. Imports read it."""

BACKGROUND = "ringward-background"
"""``true`` from a client whose call may wait, so that checks don't."""

BATCH_SIZE = "ringward-batch-size"
"""In the answer to a background call that gave way: how many items the next write should have at most."""

REASON = "ringward-reason"
"""``true`` from a client that wants to know what decided its check, for which it needs the role insight.

In the answer: a JSON list of texts.
"""

_SECONDS = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)s?", re.ASCII)
_MAX_QUOTED = 100
_MAX_CHARACTERS = 4_000  # of a reason: clients take 8 KiB of metadata in all


def staleness_bound_of(call: CallHead, default: StalenessBound) -> StalenessBound:
    """Return the staleness bound in a call's header, or else the default.

    A bound from the header applies in an outage too.

    Raises InvalidRequest for a header that is not a number of seconds.
    """
    text = call.header(MAX_STALENESS)
    return default if text is None else _parse(text.strip())


class CallStaleness:
    """A context that passes a call's bound from its transport to its handler, and the age of the answer back."""

    __slots__ = ("_token", "age_s", "bound")

    def __init__(self, bound: StalenessBound) -> None:
        self.bound = bound
        self.age_s: float | None = None

    def __enter__(self) -> Self:
        self._token = _staleness.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _staleness.reset(self._token)


_staleness: ContextVar[CallStaleness | None] = ContextVar("staleness", default=None)
_is_token_replaced: ContextVar[bool] = ContextVar("is_token_replaced", default=False)
_locks_stripes: ContextVar[bool] = ContextVar("locks_stripes", default=False)
_batch_size: ContextVar[int] = ContextVar("batch_size", default=0)


def staleness_bound() -> StalenessBound:
    """Return the staleness bound of the current call."""
    current = _staleness.get()
    return EXACT if current is None else current.bound


def note_state(state: State) -> None:
    """Record the state at which the current call was answered, for ``staleness_headers``.

    Of several states, the oldest counts.
    """
    if state.age_s is not None:
        current = _staleness.get()
        if current is not None:
            current.age_s = max(current.age_s or 0.0, state.age_s)
    if state.is_token_replaced:
        _is_token_replaced.set(True)


def note_stripe_locks() -> None:
    """Have the answer to the current call say that the store locks stripes."""
    _locks_stripes.set(True)


def is_background() -> bool:
    """Return whether the current call is marked as background work."""
    call = current_call()
    text = call.headers.header(BACKGROUND) if call and call.headers else None
    if text is None:
        return False
    return _is_true(text, name=BACKGROUND, hint="send true to let the call give way to checks")


def _is_true(text: str, *, name: str, hint: str) -> bool:
    """Return whether a header says true, and warn if it says neither true nor false."""
    value = text.strip().lower()
    if value not in ("true", "false"):
        warn_ignored("", "the value of the header", hint, name=name)
    return value == "true"


def note_batch_size(items: int) -> None:
    """Have the answer to the current call say that it gave way, and how large the next write may be."""
    _batch_size.set(items)


def write_headers() -> Metadata:
    """Return the headers that tell a client how to send bulk writes."""
    headers = ((WRITE_LOCKS, "stripes"),) if _locks_stripes.get() else ()
    items = _batch_size.get()
    return (*headers, (BATCH_SIZE, str(items))) if items else headers


def staleness_headers(state: State | None = None) -> Metadata:
    """Return the headers that report a stale answer or a replaced snap token, if either applies.

    Args:
        state: The state of the answer; by default the one that ``note_state`` has recorded.
    """
    source = state or _staleness.get()
    age_s = None if source is None else source.age_s
    headers = () if age_s is None else ((STALENESS, f"{math.ceil(age_s * 1000) / 1000:.3f}"),)
    is_replaced = state.is_token_replaced if state else _is_token_replaced.get()
    return (*headers, (SNAP_TOKEN, "replaced")) if is_replaced else headers


@lru_cache(1_000)
def _parse(text: str) -> StalenessBound:
    found = _SECONDS.fullmatch(text)
    if found is None:
        raise InvalidRequest(f"{MAX_STALENESS}: expected seconds, as in 5, 0.5 or 5s, got {text[:_MAX_QUOTED]!r}")
    seconds = float(found[1])
    return StalenessBound(seconds, seconds)


_noted_reason: ContextVar[Reason | None] = ContextVar("told_reason", default=None)

note_reason = _noted_reason.set
"""Record what decided the check of the current call; None if that is not known."""


def asks_for_reason(call: CallHead) -> bool:
    """Return whether a call asks for the reason of its answer."""
    if not (text := call.header(REASON)):
        return False
    hint = f"send true to learn what decided a check; the reason for a write belongs in {CHANGE_REASON}"
    return _is_true(text, name=REASON, hint=hint)


def want_reason(call: CallHead) -> None:
    """Turn on reasons for the current call, if it asks for them.

    Raises PermissionDenied if the caller lacks the role insight.
    """
    if asks_for_reason(call):
        current_caller().require_role(Role.INSIGHT, f"the header {REASON}")
        set_wants_reasons(True)


def reason_headers(call: CallHead) -> Metadata:
    """Return the header with the reason, if the call asks for it.

    Its value is a JSON list of texts, in ASCII. The last texts are dropped if it would be too long.
    """
    reason = _noted_reason.get()
    if reason is None or not asks_for_reason(call):
        return ()
    facts = list(reason)
    while len(text := json.dumps(facts)) > _MAX_CHARACTERS:
        facts.pop()
    return ((REASON, text),)
