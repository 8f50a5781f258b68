"""Classifies calls by their kind and by how they ended, for the cluster's verdict and for alerts.

A gRPC status does not say whose fault an error is. RESOURCE_EXHAUSTED ends both a call to an overloaded node and a
request that is too large, and CANCELLED ends both a call that hung and one whose caller left at once. So the outcome
comes from the class of the error, and from how long the call has waited for the service.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Literal, NamedTuple

from ringward.model import errors
from ringward.model.current_call import INTENDED_PHASES, Phase, current_call

CallKind = Literal["check", "write", "other"]
CallOutcome = Literal["ok", "failed", "refused", "invalid"]
"""See ``CallOutcomes`` in inspect.proto."""

KINDS: tuple[CallKind, ...] = ("check", "write", "other")
OUTCOMES: tuple[CallOutcome, ...] = ("ok", "failed", "refused", "invalid")

MIN_WAIT_S = 0.045
"""A check or write whose caller gave up has failed if it waited this long for its turn, the store or a peer.

The time spent on its own request does not count. The value is just below the shortest deadline in common use, since
part of a deadline passes on the network.
"""

MIN_DURATION_S = 0.9
"""Any call whose caller gave up has failed if it took this long."""

HANGING_COMMITS = "the database does not acknowledge commits; a synchronous standby is probably missing"

SLOW_S = 1.0
"""A check or lookup that takes longer is slow. It is a bound of the histogram of durations."""

OPEN_ENDED_RPCS = frozenset({"base.v1.Watch/Watch", "ringward.v1.Feed/Watch", "ringward.v1.Insight/Decisions"})
"""The streams that stay open until the client or the node ends them."""

REJECTIONS = frozenset({"UNAUTHENTICATED", "PERMISSION_DENIED"})
"""The statuses of calls that are rejected for their key or token."""

_LONG_RPCS = frozenset(
    {
        "ringward.v1.Playground/Validate",
        "ringward.v1.Insight/CompareSchema",
        "ringward.v1.Undo/Plan",
        "ringward.v1.Cascade/Plan",
        "ringward.v1.Restrictions/PlanDelete",
        "ringward.v1.Restrictions/PlanApply",
        "ringward.v1.Preview/PreviewApply",
        "ringward.v1.Preview/PreviewDelete",
        "ringward.v1.Lease/Set",
    }
)
_CHECK_PREFIXES = (
    "base.v1.Permission/",
    "ringward.v1.Checks/",
    "ringward.v1.Lookup/",
    "ringward.v1.Grants/",
    "access/v1/",
)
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
        "ringward.v1.Cascade/Apply",
        "ringward.v1.Changes/Add",
        "ringward.v1.Changes/Apply",
        "ringward.v1.Changes/ApplyParts",
        "ringward.v1.Changes/Delete",
        "ringward.v1.Changes/ImportRelationships",
        "ringward.v1.Erasure/Erase",
        "ringward.v1.Undo/Apply",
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
    "lease": "the read lease to run out",
    "room": "other background work",
}
_MAX_CAUSE_CHARACTERS = 400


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


def outcome_of(
    rpc: str, code: str, error: Exception | None, taken_s: float, *, do_commits_hang: bool = False
) -> CallOutcome:
    """Return the outcome of the current call, given the name of its gRPC status, its error and its duration.

    Args:
        do_commits_hang: Whether the database leaves commits unacknowledged, so that no deadline would be long enough.
    """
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
        has_failed = (do_commits_hang and rpc in _WRITE_RPCS) or _was_patient(rpc, taken_s)
        return current_call().outcome_of_leaving or ("failed" if has_failed else "invalid")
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
        unacknowledged_commits: Returns how many commits hang now; to be set once the store is open.
        attributed_waits_s: Returns the waits of the current call, given its duration, without counting the node's own
            delays as the database's; to be set once the event loop is measured.
    """

    def __init__(self) -> None:
        self.counts: Counter[tuple[CallKind, CallOutcome]] = Counter()
        self.latest: dict[tuple[CallKind, CallOutcome], LatestOutcome] = {}
        self.slow_invalid_checks = 0
        self.unacknowledged_commits: Callable[[], int] = lambda: 0
        self.attributed_waits_s: Callable[[float], Mapping[Phase, float]] = lambda _: current_call().waits_s()

    def add(self, rpc: str, code: str, error: Exception | None, taken_s: float, *, calls: int = 1) -> CallOutcome:
        """Count the current call, an item of it, or calls like it, and return its outcome; see ``outcome_of``."""
        kind = kind_of(rpc)
        do_commits_hang = kind == "write" and _is_given_up(code, error) and self.unacknowledged_commits() > 0
        outcome = outcome_of(rpc, code, error, taken_s, do_commits_hang=do_commits_hang)
        if kind is None:
            return outcome
        self.counts[kind, outcome] += calls
        if outcome in ("failed", "refused"):
            cause = HANGING_COMMITS if do_commits_hang else self._cause_of(code, error, taken_s)[:_MAX_CAUSE_CHARACTERS]
            self.latest[kind, outcome] = LatestOutcome(time.monotonic(), cause)
        elif (kind, outcome) == ("check", "invalid") and taken_s > SLOW_S:
            self.slow_invalid_checks += calls
        return outcome

    def note_successful_write(self) -> None:
        """Remember that a write has succeeded just now."""
        self.latest["write", "ok"] = LatestOutcome(time.monotonic())

    def _cause_of(self, code: str, error: Exception | None, taken_s: float) -> str:
        if _is_given_up(code, error):
            return _cause_of_giving_up(self.attributed_waits_s(taken_s), taken_s)
        if isinstance(error, errors.AuthzError):
            return str(error)
        if error is None:
            return "the node is overloaded" if code == "RESOURCE_EXHAUSTED" else code
        # The text of an unexpected exception may quote anything.
        return f"internal error ({type(error).__name__}); the node's log has the traceback"


def _is_given_up(code: str, error: Exception | None) -> bool:
    """Return whether a call ended because its deadline or ``not_after`` passed, or its caller hung up."""
    return code == "CANCELLED" or isinstance(error, errors.DeadlineExceeded)


def _was_patient(rpc: str, taken_s: float) -> bool:
    """Return whether the caller of the current call gave the service enough time before it gave up."""
    call = current_call()
    waits_s = dict(call.waits_s())
    intended_s = sum(waits_s.pop(phase, 0.0) for phase in INTENDED_PHASES)
    if taken_s - intended_s >= MIN_DURATION_S:
        return rpc not in _LONG_RPCS
    # A busy node notices a deadline late, when the caller has long stopped waiting.
    waited_s = min(sum(waits_s.values()), call.timeout_s)
    return kind_of(rpc) in ("check", "write") and waited_s >= MIN_WAIT_S


def _cause_of_giving_up(waits_s: Mapping[Phase, float], taken_s: float) -> str:
    longest = max(waits_s, key=waits_s.__getitem__, default=None)
    is_known = longest is not None and waits_s[longest] >= taken_s / 2
    place = f", while the call waited for {_WAITED_FOR[longest]}" if longest and is_known else ""
    return f"the caller gave up after {taken_s:.2f} s{place}"
