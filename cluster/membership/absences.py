"""Classifies the nodes that don't answer, and remembers lost members until they are replaced.

A node that starts, restarts or is being replaced is as silent as one that has failed for good. Only time tells them
apart, so each has ``GRACE_S`` before it is overdue.

A member is *lost* if it stops answering without announcing its leave. Most backends then stop listing it, so it is
remembered here. It is *replaced* once it is no longer listed, and a new node has joined since its last answer. Each new
node replaces one lost member.

This is for operators, and has no effect on the ring. The module does no I/O and takes the time as an argument.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from ringward.cluster.member import AbsenceKind, Member

GRACE_S = 180.0  # as long as the chart lets a node take to start

_REMEMBERED_S = 3600.0  # for an address that is no longer listed
_RESTART_S = 300.0  # an address that served so shortly before a loss is a restarting member, not a new node


class Absence(NamedTuple):
    """A node that is expected to serve, but does not.

    Attributes:
        member: As the node last described itself, or else as it is listed.
        reason: Why it is unreachable; empty if it answers.
    """

    member: Member
    reason: str = ""
    kind: AbsenceKind = AbsenceKind.RECENT


@dataclass(slots=True)
class MemberLoss:
    """A member that stopped answering without announcing its leave.

    Attributes:
        served_at_s: The time of its last answer.
        silent_since_s: The time of its first timeout.
        is_resolved: Whether it has been replaced or drained.
    """

    member: Member
    served_at_s: float
    silent_since_s: float
    is_resolved: bool = False

    def absence(self, now_s: float) -> Absence:
        """Describe it for operators."""
        silent_s = now_s - self.silent_since_s
        duration = f"{silent_s:.0f} s" if silent_s < 120 else f"{silent_s // 60:.0f} min"
        reason = f"no answer for {duration}; it announced no shutdown"
        return Absence(self.member, reason, absence_kind(silent_s, has_left=False))


class LostMembers:
    """The lost members, and the new ones that can replace them. Addresses are those that the nodes give themselves."""

    def __init__(self) -> None:
        self._losses: dict[str, MemberLoss] = {}
        self._served_at_s: dict[str, float] = {}
        self._newcomers: list[_Newcomer] = []  # that have replaced no member yet, oldest first

    @property
    def addresses(self) -> Set[str]:
        """The addresses of all lost members, including the replaced and drained ones."""
        return self._losses.keys()

    @property
    def unresolved(self) -> Mapping[str, MemberLoss]:
        """The lost members that were neither replaced nor drained, by address."""
        return {address: loss for address, loss in self._losses.items() if not loss.is_resolved}

    def served(self, member: Member, now_s: float) -> bool:
        """Record that a member has answered, and return whether it is new."""
        before_s = self._served_at_s.get(member.address, -inf)
        self._served_at_s[member.address] = now_s
        own_loss = self._losses.pop(member.address, None)
        # A lost member that returns fills only its own place.
        if own_loss is not None and not own_loss.is_resolved:
            return False
        if now_s <= before_s + _RESTART_S:
            return False
        self._newcomers.append(_Newcomer(member.zone, before_s, now_s))
        return True

    def lost(self, member: Member, silent_since_s: float) -> None:
        """Record that a member was removed for its timeouts."""
        served_at_s = self._served_at_s.get(member.address, silent_since_s)
        self._losses[member.address] = MemberLoss(member, served_at_s, silent_since_s)

    def left(self, address: str) -> None:
        """Record that a node has announced its leave."""
        self._losses.pop(address, None)

    def drained(self, address: str) -> None:
        """Record that an operator has drained a node."""
        if address in self._losses:
            self._losses[address].is_resolved = True

    def advance(self, listed: Set[str], now_s: float) -> None:
        """Forget what is too old, and pair new members with the lost ones that are no longer listed."""
        oldest_s = now_s - _REMEMBERED_S
        self._losses = {
            address: loss
            for address, loss in self._losses.items()
            if address in listed or now_s < loss.silent_since_s + _REMEMBERED_S
        }
        self._served_at_s = {address: at_s for address, at_s in self._served_at_s.items() if at_s > oldest_s}
        self._newcomers = [newcomer for newcomer in self._newcomers if newcomer.joined_at_s > oldest_s]
        gone = [loss for address, loss in self.unresolved.items() if address not in listed]
        # Pair within zones first, so that the remaining losses name the zones that lack nodes.
        for loss in gone:
            self._replace(loss, [newcomer for newcomer in self._newcomers if newcomer.zone == loss.member.zone])
        for loss in gone:
            self._replace(loss, self._newcomers)

    def expiries_s(self, now_s: float) -> list[float]:
        """Return the later times at which ``advance`` may have a loss to forget."""
        times_s = (loss.silent_since_s + _REMEMBERED_S for loss in self._losses.values())
        return [at_s for at_s in times_s if at_s > now_s]

    def _replace(self, loss: MemberLoss, candidates: list[_Newcomer]) -> None:
        successor = next((newcomer for newcomer in candidates if newcomer.can_replace(loss)), None)
        if successor is not None and not loss.is_resolved:
            self._newcomers.remove(successor)
            loss.is_resolved = True


def absence_kind(silent_s: float, *, has_left: bool) -> AbsenceKind:
    """Classify a node that has been silent for so long, and was not drained."""
    if has_left:
        return AbsenceKind.LEFT if silent_s < GRACE_S else AbsenceKind.STOPPED
    return AbsenceKind.RECENT if silent_s < GRACE_S else AbsenceKind.OVERDUE


class _Newcomer(NamedTuple):
    """A new member.

    Attributes:
        served_before_s: When an earlier node last served at its address.
    """

    zone: str
    served_before_s: float
    joined_at_s: float

    def can_replace(self, loss: MemberLoss) -> bool:
        return self.served_before_s + _RESTART_S < loss.served_at_s < self.joined_at_s
