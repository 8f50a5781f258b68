"""Finds the rules for which other context data would allow a denied check.

No values are proposed. The search finds the rule calls that need another result, and a check that assumes these results
confirms them.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED, DENIED
from ringward.explain.changes import ChangeLeaves, Changes, breadth_of, privilege_of, sorted_changes
from ringward.explain.evaluation import CallKey, ExplainEvaluation, call_key
from ringward.explain.explanation import FactChange
from ringward.explain.members import Members, Place, RuleResult, StoredFact
from ringward.explain.rule_results import may_have_result
from ringward.explain.search import IMPOSSIBLE, NOTHING_NEEDED, FactSet, Search, Sets
from ringward.model.attributes import INT32_MAX, AttributeKind
from ringward.model.errors import AuthzError, LimitExceeded
from ringward.model.tuples import EntityRef
from ringward.schema.rules.cel_tree import tree_of

_MAX_CANDIDATES = 6
_HIGH_LIMITS = {AttributeKind.INTEGER: INT32_MAX, AttributeKind.DOUBLE: float(INT32_MAX)}
_HAS = re.compile(r"\bhas\b")


class OtherRequest(NamedTuple):
    """Results of rules that allow a check, alone or together with changes for its subject.

    Attributes:
        rules: Each call as it is now, with the result that it needs.
        evaluation: Assumes those results.
        changes: Alternative sets of changes, one of which is needed too. ``[()]`` if the request is enough.
    """

    rules: Sequence[tuple[RuleResult, bool]]
    evaluation: ExplainEvaluation
    changes: Sequence[Changes]

    @property
    def is_enough(self) -> bool:
        """Whether the stored data can stay as it is."""
        return () in self.changes


class _WantedResult(NamedTuple):
    """The result that a rule call needs, as an element of a search's sets."""

    entity: EntityRef
    call: str
    holds: bool


async def other_request(members: Members, place: Place) -> OtherRequest | None:
    """Return the other request that allows a denied place with the fewest changes, among the members already read.

    Returns None if none is found.
    """
    evaluation = members.evaluation
    if all(rule.context_keys == frozenset() for rule in evaluation.plan.schema.rules.values()):
        return None

    def rank(found: FactSet) -> tuple[object, ...]:
        changes = _changes_in(found)
        return len(changes), len(found), privilege_of(changes, evaluation), sorted(map(str, found))

    leaves = _RequestLeaves(members)
    alternatives: dict[tuple[_WantedResult, ...], list[Changes]] = {}
    for found in Search(members.read, leaves, max_sets=_MAX_CANDIDATES, rank=rank).solve(place):
        if results := tuple(sorted(one for one in found if isinstance(one, _WantedResult))):
            alternatives.setdefault(results, []).append(_changes_in(found))
    with suppress(LimitExceeded):
        for results, candidates in alternatives.items():
            rules = [(leaves.rules[one], one.holds) for one in results]
            needed = {(call_key(rule.call.rule, rule.values), holds) for rule, holds in rules}
            # No request gives one rule both results for the same arguments.
            if len(dict(needed)) < len(needed):
                continue
            assumed = evaluation.assuming(dict(needed))
            if enough := [one for one in candidates if await assumed.changed(one).outcomes([place]) == [ALLOWED]]:
                minimal = [one for one in enough if not any({*other} < {*one} for other in enough)]
                return OtherRequest(rules, assumed, minimal)
    return None


class _RequestLeaves(ChangeLeaves):
    """Implements ``Leaves``: a rule needs another request, and a fact a change that concerns the subject alone."""

    def __init__(self, members: Members) -> None:
        super().__init__(members)
        self.rules: dict[_WantedResult, RuleResult] = {}
        self._is_possible: dict[tuple[CallKey, bool], bool] = {}

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """Return the change that adds or removes a fact, unless it concerns others."""
        evaluation = self._members.evaluation
        return [one for one in super().fact(fact, wanted=wanted) if not breadth_of(_changes_in(one), evaluation)]

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """Return the wanted result, if the request has a say in it."""
        if rule.outcome == (ALLOWED if wanted else DENIED):
            return NOTHING_NEEDED
        key = (call_key(rule.call.rule, rule.values), wanted)
        if key not in self._is_possible:
            self._is_possible[key] = _depends_on_request(rule) and may_have_result(
                tree_of(rule.call.rule.checked_expr), rule.values, wanted=wanted
            )
        if not self._is_possible[key] or self._lacks_limit(rule, wanted=wanted):
            return IMPOSSIBLE
        result = _WantedResult(rule.entity, rule.name, wanted)
        self.rules[result] = rule
        return (frozenset((result,)),)

    def _lacks_limit(self, rule: RuleResult, *, wanted: bool) -> bool:
        """Return whether the request only exceeds a limit that is not set, as in ``context.data.used < quota``.

        The attribute then counts as 0, and staying below that is no remedy. Setting the attribute is.
        """
        parameters = rule.call.rule.parameters
        limits = {name: _HIGH_LIMITS[parameters[name]] for name in rule.unset if parameters[name] in _HIGH_LIMITS}
        with suppress(AuthzError):
            rules = self._members.evaluation.overlay.rules
            return bool(limits) and rules.holds(rule.call.rule, {**rule.values, **limits}) == wanted
        return False


def _depends_on_request(result: RuleResult) -> bool:
    """Return False if the attributes decide a rule call whatever the context data is, as an empty list may."""
    rule = result.call.rule
    if rule.context_keys == frozenset():
        return False
    # Reading a missing key fails. So a result without any data needed none, unless the rule can test for a key.
    if rule.context_keys is None or rule.declared or _HAS.search(rule.body):
        return True
    try:
        rule.evaluate(result.values, {})
    except AuthzError:
        return True
    return False


def _changes_in(found: FactSet) -> Changes:
    return sorted_changes(one for one in found if isinstance(one, FactChange))
