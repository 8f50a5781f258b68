"""Holds what the member table knows about one address: its listing, its probes, and whether it is flapping."""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.member import AbsenceKind, Member
from ringward.cluster.membership.absences import Absence, absence_kind

NEVER_S = float("-inf")

OTHER_DATABASE_S = 3.0  # until a node on another database is probed again
STAY_S = 60.0  # a member that leaves earlier is flapping
_KEPT_OUT_S = 10.0  # for a member that flaps twice in a row; doubled each further time
_MAX_KEPT_OUT_S = 120.0


@dataclass(slots=True)
class NodeRecord:
    """What is known about another address.

    Attributes:
        listed: The member as the backend lists it; None if it is not listed.
        member: The member as its node info describes it; None while it is not a member.
        described: The member as its last node info described it, even if it is not a member.
        has_left: Whether its last statement was that it leaves.
        is_drained: Whether an operator has drained it, and it has not started again since.
        silent_since_s: The time of the first timeout since its last answer. Unlike ``timeouts``, it is kept when the
            listing changes.
        probe_at_s: When to probe it next, after the probe in progress if there is one.
        probed_at_s: When the probe in progress began; None if there is none.
        short_stays: How many times in a row it has left within ``STAY_S``.
        differs_since_s: Since when it has been seen to use another database.
    """

    listed: Member | None = None
    member: Member | None = None
    described: Member | None = None
    has_left: bool = False
    is_drained: bool = False
    answered_at_s: float = NEVER_S
    silent_since_s: float | None = None
    probe_at_s: float | None = None
    probed_at_s: float | None = None
    was_probed: bool = False
    timeouts: int = 0
    first_timeout_at_s: float = NEVER_S
    left_at_s: float = NEVER_S
    entered_at_s: float = NEVER_S
    short_stays: int = 0
    kept_out_until_s: float = NEVER_S
    remembered_until_s: float = NEVER_S
    refusal: str = ""
    differs_since_s: float | None = None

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
        return self.listed is None and self.member is None and self.probed_at_s is None

    @property
    def wake_at_s(self) -> float | None:
        """When it has to be probed or forgotten."""
        if self.probed_at_s is not None:
            return None
        return self.remembered_until_s if self.is_unused else self.probe_at_s

    def absence(self, now_s: float) -> Absence:
        """Describe a node that is listed or a member for operators."""
        member = self.described or self.listed
        assert member, "a member has described itself"
        if self.silent_since_s is None:
            return Absence(member, kind=AbsenceKind.LEFT if self.has_left else AbsenceKind.RECENT)
        if self.is_drained:
            return Absence(member, "it was drained, but is still listed", AbsenceKind.LEFT)
        kind = absence_kind(now_s - self.silent_since_s, has_left=self.has_left)
        if self.has_left:
            return Absence(member, "it left the cluster, but is still listed", kind)
        return Absence(member, "it is listed, but does not answer" if self.listed else "it does not answer", kind)

    def answered(self, now_s: float) -> None:
        """Record an answer of any kind."""
        self.timeouts = 0
        self.silent_since_s = None
        self.answered_at_s = now_s

    def is_due(self, now_s: float) -> bool:
        """Return whether it has to be probed now."""
        return (
            not self.is_unused and self.probed_at_s is None and self.probe_at_s is not None and now_s >= self.probe_at_s
        )

    def probe_by(self, at_s: float) -> None:
        """Schedule a probe for this time, unless an earlier one is scheduled."""
        self.probe_at_s = at_s if self.probe_at_s is None else min(at_s, self.probe_at_s)

    def refuse_for_database(self, reason: str, now_s: float, *, is_confirmed: bool) -> None:
        """Refuse it for its database; a member stays until that is confirmed."""
        if self.member is None or is_confirmed:
            self.leave(now_s)
            self.refusal = reason
        self.probe_by(now_s + OTHER_DATABASE_S)

    def enter(self, member: Member, now_s: float) -> None:
        """Make it a member, or update it if it is one."""
        if self.member is None:
            self.entered_at_s = now_s
        self.member = member

    def leave(self, now_s: float) -> None:
        """If it is a member, remove it, and keep it out for a while if it is flapping."""
        if self.member is None:
            return
        self.member = None
        is_short = now_s < self.entered_at_s + STAY_S
        self.short_stays = self.short_stays + 1 if is_short else 0
        # Keep the record even if the node is no longer listed, so that flapping is noticed.
        self.remembered_until_s = now_s + STAY_S
        if self.short_stays > 1:
            kept_out_s = _KEPT_OUT_S * 2 ** min(self.short_stays - 2, 10)
            self.kept_out_until_s = now_s + min(kept_out_s, _MAX_KEPT_OUT_S)
            self.remembered_until_s = self.kept_out_until_s + STAY_S
