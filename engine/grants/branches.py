"""Finds out which branches of the permissions on a subject's way hold.

A check of each arrow would walk the rest of a hierarchy again at every level. So an outcome is deduced where that is
possible: if ``(viewer or parent.view) not banned`` allows and ``viewer`` does not, then ``parent.view`` allows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from ringward.engine.check.reads import Place
from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Outcome
from ringward.engine.grants.checks import SubjectChecks
from ringward.engine.grants.rows import GrantRows
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
    leaves_of,
    text_of,
)


def agreeing_outcome(operation: SetOperation, number: int, outcome: Outcome) -> Outcome:
    """Return the outcome with which an operand supports that of its operation."""
    return ALLOWED - outcome if number and operation.operator is RewriteOperator.EXCLUSION else outcome


class BranchOutcomes:
    """The outcomes of rewrites for one subject.

    Args:
        targets: Returns the places that a leaf of a permission names.
    """

    def __init__(
        self, checks: SubjectChecks, rows: GrantRows, targets: Callable[[Place, RewriteLeaf], Sequence[Place]]
    ) -> None:
        self._checks = checks
        self._outcomes = checks.outcomes
        self._rows = rows
        self._find_targets = targets
        self._found: dict[tuple[Place, int], Sequence[Place]] = {}  # by the identity of a leaf, which is quick to hash

    async def decide(self, permissions: Mapping[Place, Rewrite]) -> None:
        """Find the outcome of each target of some permissions, whose own outcomes are ALLOWED or DENIED."""
        leaves = [(place, leaf) for place, rewrite in permissions.items() for leaf in leaves_of(rewrite)]
        for place, leaf in leaves:
            if isinstance(leaf, RuleCall | SubjectArrow):
                self._outcomes[*place[:2], text_of(leaf)] = await self._condition(place, leaf)
        # Arrows come last, since they cost most.
        for kinds in ((ComputedUserset, ComputedAttribute), (Arrow,)):
            for place, rewrite in permissions.items():
                self._deduce(place, rewrite, self._outcomes[place])
                await give_way()
            of_kind = (self._targets(place, leaf) for place, leaf in leaves if isinstance(leaf, kinds))
            await self._checks.decide(target for targets in of_kind for target in targets)

    def outcome_of(self, place: Place, rewrite: Rewrite) -> Outcome:
        """Combine the outcomes of the targets of a rewrite; see ``decisions.py``. An unknown one counts as FAILED."""
        if not isinstance(rewrite, SetOperation):
            return max((self._outcomes.get(each, FAILED) for each in self._targets(place, rewrite)), default=DENIED)
        first, *others = [self.outcome_of(place, operand) for operand in rewrite.operands]
        if rewrite.operator is RewriteOperator.EXCLUSION:
            return min(first, ALLOWED - max(others))
        return max(first, *others) if rewrite.operator is RewriteOperator.UNION else min(first, *others)

    def _targets(self, place: Place, leaf: RewriteLeaf) -> Sequence[Place]:
        key = (place, id(leaf))
        if key not in self._found:
            self._found[key] = self._find_targets(place, leaf)
        return self._found[key]

    def _deduce(self, place: Place, rewrite: Rewrite, outcome: Outcome) -> None:
        """Record the outcomes of targets that follow from the verdict of a rewrite."""
        if not isinstance(rewrite, SetOperation):
            # A leaf is the union of its targets.
            targets = [each for each in self._targets(place, rewrite) if self._outcomes.get(each) != DENIED]
            if outcome == DENIED or len(targets) == 1:
                self._outcomes.update(dict.fromkeys(targets, outcome))
            return
        operands = [(each, agreeing_outcome(rewrite, n, outcome)) for n, each in enumerate(rewrite.operands)]
        if (rewrite.operator is RewriteOperator.UNION) == (outcome == ALLOWED):
            # One agreeing operand is enough for this verdict. Which one it is follows only if all others disagree.
            operands = [(each, wanted) for each, wanted in operands if self.outcome_of(place, each) != ALLOWED - wanted]
            if len(operands) > 1:
                return
        for operand, wanted in operands:
            self._deduce(place, operand, wanted)

    async def _condition(self, place: Place, leaf: RuleCall | SubjectArrow) -> Outcome:
        if isinstance(leaf, RuleCall):
            holds = await self._rows.rule_holds(EntityRef(*place[:2]), leaf)
            return FAILED if holds is None else ALLOWED if holds else DENIED
        subject = self._checks.subject
        if subject.relation or subject.type != leaf.type:
            return DENIED
        own = (leaf.type, subject.id, leaf.name)
        await self._checks.decide([own])
        return self._outcomes[own]
