"""Runs the comparisons of several times, and joins their results."""

from __future__ import annotations

from collections.abc import Iterable

from ringward.explain.impact.comparison import AccessComparison
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.schema.dependencies import MemberKind


class TimedResults:
    """The results for some members, from the Unix time ``now`` on. They have no summary yet.

    Attributes:
        impacts: The result of each member, which is complete after ``collect``.
    """

    def __init__(self, members: Iterable[MemberKind], *, now: int) -> None:
        self.impacts = {(kind, name): PermissionImpact(entity_type=kind, permission=name) for kind, name in members}
        self._now = now
        self._running: tuple[int, AccessComparison] | None = None
        self._reported: set[tuple[str, str, bytes]] = set()

    def begin(self, comparison: AccessComparison, time: int) -> None:
        """Make the comparison of a time the current one, whether or not it gets to run."""
        self._running = time, comparison

    async def run(self, comparison: AccessComparison, time: int) -> None:
        """Run the comparison of a time, and add its results. If it is cancelled, ``collect`` adds them."""
        self.begin(comparison, time)
        await comparison.run()
        self.collect("")

    def collect(self, interruption: str) -> None:
        """Add the results of the current comparison, without the changes that an earlier one has found too."""
        if self._running is None:
            return
        time, comparison = self._running
        self._running = None
        for found in comparison.results(interruption):
            impact = self.impacts[found.entity_type, found.permission]
            for change in found.changes:
                if (key := (found.entity_type, found.permission, change.SerializeToString())) not in self._reported:
                    self._reported.add(key)
                    impact.changes.append(change)
                    if time != self._now:
                        impact.changes[-1].as_of.FromSeconds(time)
            impact.affected |= found.affected
            impact.may_widen |= found.may_widen
            impact.may_narrow |= found.may_narrow
            impact.incomplete = impact.incomplete or found.incomplete

    def leave_open(self, member: MemberKind, reason: str, *, may_widen: bool, may_narrow: bool) -> None:
        """Record in which directions a member may change at the times that were not compared."""
        if may_widen or may_narrow:
            impact = self.impacts[member]
            impact.MergeFrom(PermissionImpact(affected=True, may_widen=may_widen, may_narrow=may_narrow))
            impact.incomplete = impact.incomplete or reason
