"""Classifies calls by their kind and by how they ended, for the cluster's verdict and for alerts.

A gRPC status does not say whose fault an error is. RESOURCE_EXHAUSTED ends both a call to an overloaded node and a
request that is too large, and CANCELLED ends both a call that hung and one whose caller left at once. So the outcome
comes from the class of the error, and from how long the caller has waited.
"""

from __future__ import annotations

import time
from collections import Counter
from contextvars import ContextVar
from math import inf
from typing import Literal, NamedTuple

from ringward.model import errors
from ringward.model.current_call import current_call

CallKind = Literal["check", "write", "other"]
CallOutcome = Literal["ok", "failed", "refused", "invalid"]
"""See ``CallOutcomes`` in inspect.proto."""

KINDS: tuple[CallKind, ...] = ("check", "write", "other")
OUTCOMES: tuple[CallOutcome, ...] = ("ok", "failed", "refused", "invalid")

MIN_WAIT_S: dict[CallKind, float] = {"check": 0.09, "write": 0.09, "other": 0.9}
"""A call whose caller gave up has failed if it took this long. Otherwise the caller was too impatient.

The values are just below the shortest deadlines in common use, since part of a deadline passes on the network.
"""

SLOW_S = 1.0
"""A check or lookup that takes longer is slow. It is a bound of the histogram of durations."""

OPEN_ENDED_RPCS = frozenset({"base.v1.Watch/Watch", "ringward.v1.Feed/Watch", "ringward.v1.Insight/Decisions"})
"""The streams that stay open until the client or the node ends them."""

_LONG_RPCS = frozenset({"ringward.v1.Playground/Validate", "ringward.v1.Insight/CompareSchema"})
_CHECK_PREFIXES = ("base.v1.Permission/", "ringward.v1.Checks/", "ringward.v1.Lookup/", "access/v1/")
_WRITE_RPCS = frozenset(
    {
        "base.v1.Bundle/Delete",
        "base.v1.Bundle/Write",
        "base.v1.Data/Delete",
        "base.v1.Data/DeleteRelationships",
        "base.v1.Data/RunBundle",
        "base.v1.Data/Write",
        "base.v1.Data/WriteRelationships",
        "base.v1.Schema/PartialWrite",
        "base.v1.Schema/Write",
        "base.v1.Tenancy/Create",
        "base.v1.Tenancy/Delete",
        "ringward.v1.Backup/WriteSchemas",
        "ringward.v1.Backup/WriteTenant",
        "ringward.v1.Changes/Add",
        "ringward.v1.Changes/Apply",
        "ringward.v1.Changes/Delete",
        "ringward.v1.Erasure/Erase",
        "ringward.v1.Erasure/EraseSubject",
    }
)
_CALLERS_ERRORS = (
    errors.InvalidRequest,
    errors.Unauthenticated,
    errors.PermissionDenied,
    errors.NotFound,
    errors.Conflict,
    errors.FailedPrecondition,
    errors.NotServed,
)
_WAITED_FOR = {
    "queue": "its turn",
    "head": "the database",
    "store": "the database",
    "lock": "a lock in the database",
    "peer": "another node",
}
_MAX_CAUSE_CHARACTERS = 400

_outcome_of_leaving: ContextVar[CallOutcome | None] = ContextVar("outcome_of_leaving", default=None)

set_outcome_of_leaving = _outcome_of_leaving.set
"""Set the outcome of the current call in case its caller gives up; None to decide by the call's duration.

The duration says nothing while the caller sets the pace, by sending a body or by reading a stream.
"""


def kind_of(rpc: str) -> CallKind | None:
    """Return the kind of an RPC, or None for health and reflection.

    Args:
        rpc: The name as in the label ``rpc``, such as ``base.v1.Permission/Check``.
    """
    if rpc.startswith(("grpc.health.", "grpc.reflection.")):
        return None
    if rpc.startswith(_CHECK_PREFIXES):
        return "check"
    return "write" if rpc in _WRITE_RPCS else "other"


def outcome_of(rpc: str, code: str, error: Exception | None, taken_s: float) -> CallOutcome:
    """Return the outcome of the current call, given the name of its gRPC status, its error and its duration."""
    if code == "OK":
        return "ok"
    if code == "RESOURCE_EXHAUSTED":
        # If waiting does not help, the request itself is too large or too costly.
        is_too_large = isinstance(error, errors.LimitExceeded) and error.retry_after_s is None
        return "invalid" if is_too_large else "refused"
    # By class, since the contract gives some mistakes in a request the status INTERNAL.
    if isinstance(error, (*_CALLERS_ERRORS, errors.LimitExceeded)):
        return "invalid"
    if _is_given_up(code, error):
        min_wait_s = inf if rpc in _LONG_RPCS else MIN_WAIT_S[kind_of(rpc) or "other"]
        return _outcome_of_leaving.get() or ("failed" if taken_s >= min_wait_s else "invalid")
    # The node ends such a stream when it stops, or when the stream is too old. Errors of the store have a code.
    if rpc in OPEN_ENDED_RPCS and isinstance(error, errors.Unavailable) and error.code is None:
        return "ok"
    return "failed"


class LatestOutcome(NamedTuple):
    """The latest call of one kind with one outcome.

    Attributes:
        at_s: When it ended, by ``time.monotonic``.
        cause: Its error, which may name a tenant; empty for a success.
    """

    at_s: float
    cause: str = ""


class OutcomeLog:
    """Counts the calls that did not end with the status OK, and remembers the latest that went wrong.

    Attributes:
        counts: By kind and outcome.
        latest: The latest failed and refused call of each kind, and the latest successful write.
        slow_invalid_checks: How many invalid checks and lookups took longer than ``SLOW_S``.
    """

    def __init__(self) -> None:
        self.counts: Counter[tuple[CallKind, CallOutcome]] = Counter()
        self.latest: dict[tuple[CallKind, CallOutcome], LatestOutcome] = {}
        self.slow_invalid_checks = 0

    def add(self, rpc: str, code: str, error: Exception | None, taken_s: float) -> CallOutcome:
        """Count the current call, or an item of it, and return its outcome; see ``outcome_of``."""
        outcome = outcome_of(rpc, code, error, taken_s)
        kind = kind_of(rpc)
        if kind is None:
            return outcome
        self.counts[kind, outcome] += 1
        if outcome in ("failed", "refused"):
            cause = _cause_of(code, error, taken_s)[:_MAX_CAUSE_CHARACTERS]
            self.latest[kind, outcome] = LatestOutcome(time.monotonic(), cause)
        elif (kind, outcome) == ("check", "invalid") and taken_s > SLOW_S:
            self.slow_invalid_checks += 1
        return outcome

    def note_successful_write(self) -> None:
        """Remember that a write has succeeded just now."""
        self.latest["write", "ok"] = LatestOutcome(time.monotonic())


def _is_given_up(code: str, error: Exception | None) -> bool:
    """Return whether a call ended because its deadline or ``not_after`` passed, or its caller hung up."""
    return code == "CANCELLED" or isinstance(error, errors.DeadlineExceeded)


def _cause_of(code: str, error: Exception | None, taken_s: float) -> str:
    if _is_given_up(code, error):
        call = current_call()
        waits_s = call.waits_s() if call else {}
        longest = max(waits_s, key=waits_s.__getitem__, default=None)
        is_known = longest is not None and waits_s[longest] >= taken_s / 2
        place = f", while the call waited for {_WAITED_FOR[longest]}" if longest and is_known else ""
        return f"the caller gave up after {taken_s:.1f} s{place}"
    if isinstance(error, errors.AuthzError):
        return str(error)
    if error is None:
        return "the node is overloaded" if code == "RESOURCE_EXHAUSTED" else code
    # The text of an unexpected exception may quote anything.
    return f"internal error ({type(error).__name__}); the node's log has the traceback"
