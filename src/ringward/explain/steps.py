"""Arranges the members that an explanation has read as a tree of steps, in the order of the schema."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Outcome
from ringward.explain.explanation import NOT_SET, Evidence, Step
from ringward.explain.members import (
    AllOf,
    AnyOf,
    Formula,
    Leaf,
    MemberOf,
    Members,
    Not,
    Place,
    RuleResult,
    StoredFact,
)
from ringward.explain.rule_values import request_values, value_text
from ringward.explain.search import Search
from ringward.explain.witness import rank_of_proof
from ringward.model.check import Verdict
from ringward.model.tuples import EntityRef
from ringward.schema.compiled import MemberSource

_MAX_STEPS = 8  # below one step, in a short explanation
_MAX_STEPS_IN_ALL = 100  # below one step, if all paths are shown
_MAX_EXPANDED = 1_000  # after so many steps, denied members are shown as in a short explanation
_MAX_LEVELS = 80  # clients parse messages that are nested up to a hundred levels deep
_NO_LINE = MemberSource(0, "")


class _ShownOperand(NamedTuple):
    """An operand to show: a leaf, a reference to another entity, or a fact.

    Attributes:
        is_excluded: Whether it stands behind a ``not``.
    """

    formula: Leaf | MemberOf | StoredFact
    is_excluded: bool


class Steps:
    """Builds the steps of one explanation.

    Args:
        proofs: Provides the shortest proofs of allowed members.
        shows_all: Whether to show every path, and not only the shortest.
        way: Denied members to expand even in a short explanation.
    """

    def __init__(self, members: Members, proofs: Search, *, shows_all: bool, way: Collection[Place] = ()) -> None:
        self._members = members
        self._proofs = proofs
        self._max_steps = _MAX_STEPS_IN_ALL if shows_all else _MAX_STEPS
        self._shows_all = shows_all
        self._way = way
        self._lines = members.evaluation.plan.schema.lines
        self._shown: set[Place] = set()
        self._count = 0

    def __repr__(self) -> str:
        return f"<Steps: {len(self._shown)} members shown>"

    def of(
        self, place: Place, *, name: str = "", links: Sequence[Evidence] = (), is_excluded: bool = False, level: int = 0
    ) -> Step:
        """Return the step of a member, with the steps below it.

        Args:
            name: How the schema refers to it, if not by its own name.
            links: The relationships that lead to it.
        """
        self._count += 1
        entity, member_name = place
        line = self._lines.get((entity.type, member_name), _NO_LINE)
        member = self._members.read.get(place)
        shown: Sequence[_ShownOperand] = []
        if member is not None and self._is_expanded(place, is_excluded=is_excluded) and level < _MAX_LEVELS:
            self._shown.add(place)
            shown = list(self._relevant(member.formula, is_excluded=False))
        evidence = [*links, *(_evidence(one.formula) for one in shown if isinstance(one.formula, StoredFact))]
        below = [one for one in shown if not isinstance(one.formula, StoredFact)]
        return Step(
            entity=entity,
            name=name or member_name,
            outcome=_verdict(self._members.outcomes[place]),
            is_excluded=is_excluded,
            definition=line.definition,
            line=line.number,
            evidence=evidence,
            steps=[self._operand(one, entity, level + 1) for one in below[: self._max_steps]],
            left_out=max(0, len(below) - self._max_steps),
        )

    def _is_expanded(self, place: Place, *, is_excluded: bool) -> bool:
        """Return whether to expand a place.

        Each is expanded only once. In a short explanation, a denied one is expanded only if it is on ``way``, or
        if it is not excluded and is on the question's entity or subject.
        """
        if place in self._shown:
            return False
        if (self._shows_all and self._count < _MAX_EXPANDED) or self._members.outcomes[place] == ALLOWED:
            return True
        question = self._members.evaluation.request.questions[0]
        return place in self._way or (not is_excluded and place[0] in (question.entity, question.subject[:2]))

    def _operand(self, operand: _ShownOperand, entity: EntityRef, level: int) -> Step:
        """Return the step of an operand in the formula of a member of ``entity``."""
        formula, is_excluded = operand
        match formula:
            case MemberOf(place, link):
                links = [_evidence(link)] if link else []
                return self.of(place, links=links, is_excluded=is_excluded, level=level)
            case Leaf(name, _, MemberOf(place)):
                return self.of(place, name=name, is_excluded=is_excluded, level=level)
            case Leaf(_, _, RuleResult() as rule):
                return self.of_rule(rule, is_excluded=is_excluded)
            case Leaf(name, _, inner):
                return self._leaf(name, inner, entity=entity, is_excluded=is_excluded, level=level)
        raise AssertionError(f"{formula} is evidence, not a step")

    def _leaf(self, name: str, formula: Formula, *, entity: EntityRef, is_excluded: bool, level: int) -> Step:
        """Return the step of a boolean attribute or an arrow.

        An arrow to a single entity is merged with the step of the member there.
        """
        shown = list(self._relevant(formula, is_excluded=False))
        ends = [one for one in shown if isinstance(one.formula, MemberOf)]
        if len(ends) == 1 and isinstance(ends[0].formula, MemberOf):
            end = ends[0].formula
            links = [_evidence(end.link)] if end.link else []
            return self.of(end.place, name=name, links=links, is_excluded=is_excluded, level=level)
        return Step(
            entity=entity,
            name=name,
            outcome=_verdict(self._members.outcome(formula)),
            is_excluded=is_excluded,
            evidence=[_evidence(one.formula) for one in shown if isinstance(one.formula, StoredFact)],
            steps=[self._operand(one, entity, level + 1) for one in ends[: self._max_steps]],
            left_out=max(0, len(ends) - self._max_steps),
        )

    def of_rule(self, rule: RuleResult, *, is_excluded: bool = False) -> Step:
        """Return the step of a rule call, with the values that it read."""
        line = self._lines["", rule.call.rule.name]
        arguments = [
            (name, f"{NOT_SET} (counts as {value_text(value)})" if name in rule.unset else value_text(value))
            for name, value in rule.values.items()
        ]
        contextual = self._members.evaluation.overlay.attributes
        return Step(
            entity=rule.entity,
            name=rule.name,
            outcome=rule.message or _verdict(rule.outcome),
            is_excluded=is_excluded,
            definition=line.definition,
            line=line.number,
            evidence=[Evidence(one, one.key in contextual) for one in rule.attributes],
            values=[*arguments, *request_values(rule, self._members.evaluation)],
        )

    def _relevant(self, formula: Formula, *, is_excluded: bool) -> Iterator[_ShownOperand]:
        """Yield the operands that decided a formula.

        For a union that holds, a short explanation has only the operand with the shortest proof.
        """
        match formula:
            case AnyOf(operands) if not self._shows_all and self._members.outcome(formula) == ALLOWED:
                yield from self._relevant(self.shortest(operands), is_excluded=is_excluded)
            case AnyOf(operands) | AllOf(operands):
                for operand in operands:
                    if self._shows_all or self._may_have_decided(operand, formula):
                        yield from self._relevant(operand, is_excluded=is_excluded)
            case Not(operand):
                yield from self._relevant(operand, is_excluded=not is_excluded)
            case StoredFact(holds=False):
                pass
            case MemberOf() | Leaf() | StoredFact():
                yield _ShownOperand(formula, is_excluded)

    def _may_have_decided(self, operand: Formula, formula: Formula) -> bool:
        """Return False for an undecided operand of a decided formula, which may never have been evaluated."""
        return self._members.outcome(operand) != FAILED or self._members.outcome(formula) == FAILED

    def shortest(self, operands: Sequence[Formula]) -> Formula:
        """Return the operand that holds with the fewest facts; if none is known to hold, choose among all."""
        holding = [operand for operand in operands if self._members.outcome(operand) == ALLOWED] or operands
        proofs = [self._proofs.sets(operand, wanted=True) for operand in holding]
        proven = [(rank_of_proof(found[0]), number) for number, found in enumerate(proofs) if found]
        return holding[min(proven)[1]] if proven else holding[0]


def _evidence(fact: StoredFact) -> Evidence:
    return Evidence(fact.fact, fact.is_contextual)


def _verdict(outcome: Outcome) -> Verdict | str:
    if outcome == ALLOWED:
        return Verdict.ALLOWED
    return Verdict.DENIED if outcome == DENIED else "could not be decided"
