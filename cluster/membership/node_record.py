"""Holds what the member table knows about one address: its state, its probes, and whether it is flapping."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, auto

from ringward.cluster.member import AbsenceKind, Member
from ringward.cluster.membership.absences import Absence, absence_kind

NEVER_S = float("-inf")

STAY_S = 60.0  # a member that leaves earlier is flapping
_KEPT_OUT_S = 10.0  # for a member that flaps twice in a row; doubled each further time
_MAX_KEPT_OUT_S = 120.0
_MAX_REASONS = 5  # a reason may differ each time, as by a port number


class MemberState(Enum):
    """What the member table has decided about an address. Only a ``SERVING`` one is in the ring."""

    UNKNOWN = auto()  # it has not answered yet, or no longer does
    JOINING = auto()
    SERVING = auto()
    LEFT = auto()  # its last statement was that it leaves
    THIS_NODE = auto()  # the backend lists this node under another name
    INCOMPATIBLE = auto()  # refused for its cluster, protocol, weight or address
    OTHER_DATABASE = auto()  # refused for its database or timeline
    FLAPPING = auto()  # refused for a while


@dataclass(slots=True)
class ProbeHistory:
    """The past probes of an address, and the next one.

    Attributes:
        due_at_s: When to probe next, after the probe in progress if there is one.
        began_at_s: When the probe in progress began; None if there is none.
        has_result: Whether any probe has ended.
        silent_since_s: The time of the first timeout since the last answer.
        timeouts: Those in a row since the listing has changed.
        reasons: Why probes have failed since the last answer.
    """

    due_at_s: float | None = None
    began_at_s: float | None = None
    has_result: bool = False
    answered_at_s: float = NEVER_S
    silent_since_s: float | None = None
    timeouts: int = 0
    first_timeout_at_s: float = NEVER_S
    reasons: set[str] = field(default_factory=set)

    def schedule(self, at_s: float) -> None:
        """Schedule a probe for this time, unless an earlier one is scheduled."""
        self.due_at_s = at_s if self.due_at_s is None else min(at_s, self.due_at_s)

    def answered(self, now_s: float) -> None:
        """Record an answer of any kind."""
        self.timeouts = 0
        self.silent_since_s = None
        self.answered_at_s = now_s
        self.reasons.clear()

    def add_reason(self, reason: str) -> bool:
        """Record why a probe has failed, and return whether that is new."""
        if reason in self.reasons or len(self.reasons) >= _MAX_REASONS:
            return False
        self.reasons.add(reason)
        return True

    def timed_out(self, now_s: float) -> float:
        """Record a timeout, and return ``silent_since_s``."""
        if not self.timeouts:
            self.first_timeout_at_s = now_s
        if self.silent_since_s is None:
            self.silent_since_s = now_s
        self.timeouts += 1
        return self.silent_since_s


@dataclass(slots=True)
class FlapDamping:
    """Keeps out a member that comes and goes, each time for longer.

    Attributes:
        short_stays: How many times in a row it has left within ``STAY_S``.
        remembered_until_s: Until then its record is kept even if it is not listed, so that flapping is noticed.
    """

    entered_at_s: float = NEVER_S
    short_stays: int = 0
    kept_out_until_s: float = NEVER_S
    remembered_until_s: float = NEVER_S

    def end_stay(self, now_s: float) -> None:
        """Record that the member has left the ring."""
        is_short = now_s < self.entered_at_s + STAY_S
        self.short_stays = self.short_stays + 1 if is_short else 0
        self.remembered_until_s = now_s + STAY_S
        if self.short_stays > 1:
            kept_out_s = _KEPT_OUT_S * 2 ** min(self.short_stays - 2, 10)
            self.kept_out_until_s = now_s + min(kept_out_s, _MAX_KEPT_OUT_S)
            self.remembered_until_s = self.kept_out_until_s + STAY_S


@dataclass(slots=True)
class NodeRecord:
    """What is known about another address. Change its state with ``move_to``.

    Attributes:
        refusal: Why it is refused, for operators; empty in other states.
        listed: The member as the backend lists it; None if it is not listed.
        described: The member as its last node info described it.
        is_drained: Whether an operator has drained it, and it has not started again since. It may still serve.
        left_at_s: When it last announced a leave.
        differs_since_s: Since when it has been seen to use another database.
    """

    state: MemberState = MemberState.UNKNOWN
    refusal: str = ""
    listed: Member | None = None
    described: Member | None = None
    is_drained: bool = False
    left_at_s: float = NEVER_S
    differs_since_s: float | None = None
    probes: ProbeHistory = field(default_factory=ProbeHistory)
    damping: FlapDamping = field(default_factory=FlapDamping)

    @property
    def member(self) -> Member | None:
        """The member that it is; None unless it serves."""
        return self.described if self.state is MemberState.SERVING else None

    @property
    def address(self) -> str:
        """Its address as a member; empty while it is not one."""
        return self.member.address if self.member else ""

    @property
    def known_as(self) -> str:
        """The address that it last gave itself, or else its listed one; empty if it has neither."""
        member = self.described or self.listed
        return member.address if member else ""

    @property
    def is_unused(self) -> bool:
        """Whether it is neither listed nor a member nor being probed."""
        return self.listed is None and self.member is None and self.probes.began_at_s is None

    @property
    def wake_at_s(self) -> float | None:
        """When it has to be probed or forgotten."""
        if self.probes.began_at_s is not None:
            return None
        return self.damping.remembered_until_s if self.is_unused else self.probes.due_at_s

    def absence(self, now_s: float) -> Absence:
        """Describe a node that is listed or a member for operators."""
        member = self.described or self.listed
        assert member, "a member has described itself"
        has_left = self.state is MemberState.LEFT
        if self.probes.silent_since_s is None:
            return Absence(member, kind=AbsenceKind.LEFT if has_left else AbsenceKind.RECENT)
        if self.is_drained:
            return Absence(member, "it was drained, but is still listed", AbsenceKind.LEFT)
        kind = absence_kind(now_s - self.probes.silent_since_s, has_left=has_left)
        if has_left:
            return Absence(member, "it left the cluster, but is still listed", kind)
        return Absence(member, "it is listed, but does not answer" if self.listed else "it does not answer", kind)

    def is_due(self, now_s: float) -> bool:
        """Return whether it has to be probed now."""
        return not self.is_unused and self.wake_at_s is not None and now_s >= self.wake_at_s

    def move_to(self, state: MemberState, now_s: float, *, refusal: str = "") -> None:
        """Change the state, and record the start or the end of a stay in the ring."""
        was_serving = self.state is MemberState.SERVING
        is_serving = state is MemberState.SERVING
        if is_serving and not was_serving:
            self.damping.entered_at_s = now_s
        if was_serving and not is_serving:
            self.damping.end_stay(now_s)
        self.state = state
        self.refusal = refusal

    def forget_refusal(self, now_s: float) -> None:
        """Stop reporting a node as refused, since it may be gone."""
        if self.refusal:
            self.move_to(MemberState.UNKNOWN, now_s)
