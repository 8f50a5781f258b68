"""Finds failed, refused and invalid calls in the reports of a cluster's nodes.

Each kind of call is judged by itself, so that many good checks hide no failing writes. Invalid calls count neither as
failures nor in the total, so a caller's bad requests can neither raise a share nor dilute it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple

from ringward.node import activity
from ringward.node.overview.wording import duration, names_of, percent
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode, LatestCall, LoadInterval
from ringward.telemetry.call_outcomes import KINDS, OUTCOMES, CallKind, CallOutcome

MIN_FAILING_SHARE = 0.05
MIN_DEGRADED_SHARE = 0.001
MIN_INVALID_SHARE = 0.05

_NAMES = {"check": "checks", "write": "writes", "other": "other_calls"}
_NOUNS = {"check": "checks and lookups", "write": "writes", "other": "other calls (such as reads and watches)"}
_FAILURE_ADVICE = "Look at the database, and at the logs of the nodes."
_WRITE_ADVICE = (
    "Grants and revocations may not take effect. If checks still work, look in the database for a missing synchronous "
    "standby, a held lock or a full disk."
)
_REFUSAL_ADVICE = "See which tenants are busiest. Add nodes, or raise the limit that was reached."


class _CallProblem(NamedTuple):
    """An outcome that is the service's fault, with the words for it.

    Attributes:
        suffix: The end of the finding's kind while the problem lasts.
    """

    outcome: CallOutcome
    suffix: str
    present: str
    past: str


_FAILED = _CallProblem("failed", "failing", "fail", "failed")
_REFUSED = _CallProblem("refused", "refused", "are refused", "were refused")


class _CallShare(NamedTuple):
    """How many of the calls of one kind had one outcome, in a period.

    Attributes:
        nodes: The addresses of the nodes on which any had it.
    """

    calls: int
    total: int
    length_s: float
    nodes: Sequence[str]

    @property
    def ratio(self) -> float:
        return self.calls / self.total if self.total else 0.0

    def __str__(self) -> str:
        return f"{self.calls} of {self.total} in the last {duration(self.length_s)}"


def call_findings(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the findings about the calls of clients."""
    for kind in KINDS:
        for problem in (_FAILED, _REFUSED):
            finding = _ongoing(nodes, kind, problem)
            if (kind, problem) == ("write", _FAILED) and (finding is None or finding.severity != "failing"):
                finding = _latest_write_failed(nodes) or finding
            finding = finding or _ended(nodes, kind, problem)
            if finding:
                latest = _latest_call(nodes, kind, problem.outcome)
                finding.cause = latest.cause if latest else ""
                yield finding
        yield from _invalid(nodes, kind)


def _ongoing(nodes: Sequence[ClusterNode], kind: CallKind, problem: _CallProblem) -> ClusterFinding | None:
    share = _share(nodes, kind, problem.outcome, steps=activity.RECENT_STEPS)
    if share.ratio < MIN_DEGRADED_SHARE:
        return None
    amount = "All" if share.calls == share.total else f"{percent(share.calls, share.total)} of"
    # Applications need checks and writes for every request. Other calls are so few that one error is a large share.
    is_failing = share.ratio >= MIN_FAILING_SHARE and kind != "other"
    return ClusterFinding(
        severity="failing" if is_failing else "degraded",
        kind=f"{_NAMES[kind]}_{problem.suffix}",
        text=f"{amount} {_NOUNS[kind]} {problem.present}: {share}{_place(share.nodes, nodes)}.",
        advice=_REFUSAL_ADVICE if problem is _REFUSED else _WRITE_ADVICE if kind == "write" else _FAILURE_ADVICE,
        nodes=share.nodes,
    )


def _latest_write_failed(nodes: Sequence[ClusterNode]) -> ClusterFinding | None:
    """Return a finding if no write has succeeded since one failed.

    Writes can be minutes apart, and the silence between two failures is no recovery.
    """
    success = _latest_call(nodes, "write", "ok")
    success_age_s = success.age_s if success else inf
    failures = {node.address: _latest_call([node], "write", "failed") for node in nodes}
    ages_s = {address: call.age_s for address, call in failures.items() if call and call.age_s < success_age_s}
    if not ages_s:
        return None
    text = (
        f"The latest write failed {duration(min(ages_s.values()))} ago{_place([*ages_s], nodes)}, and none has "
        f"succeeded since. This finding ends when one succeeds, or {duration(activity.memory_s())} after the failure."
    )
    return ClusterFinding(severity="failing", kind="writes_failing", text=text, advice=_WRITE_ADVICE, nodes=ages_s)


def _ended(nodes: Sequence[ClusterNode], kind: CallKind, problem: _CallProblem) -> ClusterFinding | None:
    share = _share(nodes, kind, problem.outcome, steps=activity.STEPS)
    if share.ratio < MIN_DEGRADED_SHARE:
        return None
    return ClusterFinding(
        severity="degraded",
        kind=f"{_NAMES[kind]}_{problem.outcome}_earlier",
        text=f"{_NOUNS[kind].capitalize()} {problem.past} earlier: {share}{_place(share.nodes, nodes)}.",
        nodes=share.nodes,
    )


def _invalid(nodes: Sequence[ClusterNode], kind: CallKind) -> Iterator[ClusterFinding]:
    """Yield a note that explains a high count of errors in a healthy cluster."""
    share = _share(nodes, kind, "invalid", steps=activity.STEPS)
    if share.ratio >= MIN_INVALID_SHARE:
        yield ClusterFinding(
            severity="note",
            kind=f"{_NAMES[kind]}_invalid",
            text=f"{percent(share.calls, share.total)} of {_NOUNS[kind]} were the callers' own errors: {share}.",
            advice="These are bad requests, bad keys or very short deadlines. See which tenants have errors.",
            nodes=share.nodes,
        )


def _share(nodes: Sequence[ClusterNode], kind: CallKind, outcome: CallOutcome, *, steps: int) -> _CallShare:
    """Return the share of an outcome in the newest ``steps`` intervals of all nodes."""
    counts = Counter[str]()
    length_s = 0.0
    addresses = []
    for node in nodes:
        intervals = node.load.intervals[-steps:]
        own = sum((_outcomes_in(each, kind) for each in intervals), Counter[str]())
        counts += own
        length_s = max(length_s, sum(each.length_s for each in intervals))
        if own[outcome]:
            addresses.append(node.address)
    total = counts.total() if outcome == "invalid" else counts.total() - counts["invalid"]
    return _CallShare(counts[outcome], total, length_s, addresses)


def _outcomes_in(interval: LoadInterval, kind: CallKind) -> Counter[str]:
    if kind not in interval.outcomes:
        return Counter()
    return Counter({outcome: getattr(interval.outcomes[kind], outcome) for outcome in OUTCOMES})


def _latest_call(nodes: Sequence[ClusterNode], kind: CallKind, outcome: CallOutcome) -> LatestCall | None:
    calls = (call for node in nodes for call in node.load.latest_calls if (call.kind, call.outcome) == (kind, outcome))
    return min(calls, key=lambda call: call.age_s, default=None)


def _place(addresses: Sequence[str], nodes: Sequence[ClusterNode]) -> str:
    """Return the end of a sentence that names these nodes, unless they are the whole cluster."""
    return f", on {names_of(addresses)}" if len(addresses) < len(nodes) else ""
