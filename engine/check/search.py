"""Evaluates a compiled union over entity records, without awaiting.

A union holds if the subject can be reached, so it is a breadth-first search, and cycles of unions need no special care.
Each operand of an intersection is a nested search. Whatever the search can't tell is UNDECIDED, which combines as the
unknown of Kleene's logic: a record that is not in memory, a cycle through an intersection, a failing rule, the end of
the depth, too many steps. So a verdict found here is the verdict of the walk, which decides the rest.

Once a predicate is asked for at many entities, the search visits only the subject's ancestors (``pruning.py``).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, Protocol

from ringward.engine.check.ancestors import Ancestors
from ringward.engine.check.pruning import MAX_NARROW_WIDTH
from ringward.engine.check.reasons import MAX_FACTS
from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Decision, Outcome
from ringward.engine.overlay import Overlay
from ringward.engine.records import EntityKey, Peek, Record, merge_records, tuple_text
from ringward.engine.rewrites import RuleLeaf
from ringward.engine.unions import Intersection, Union
from ringward.model.attributes import Attribute, AttributeKind
from ringward.model.errors import AuthzError
from ringward.model.tuples import EntityRef, SubjectRef

UNDECIDED: Final = FAILED

_MAX_NARROW_TREE = 24  # ends of narrow hops together; the rest of a smaller tree costs less than the search up
_MIN_BRANCHES = 2  # of a hop that adds to the width: a chain is never wide
_MAX_NESTING = 100  # of intersections; each takes three frames of Python's stack
_KEYS_PER_STEP = 16  # looked up in the time of one step
_BOOLEAN = AttributeKind.BOOLEAN

_Step = tuple[Union, EntityKey, int, str, "_Step | None"]
"""A union of an entity, its level, and the slot and step that led to it."""


class SearchScope(Protocol):
    """What all searches of a request share. steps_left: how many unions they may still visit before yielding."""

    peek: Peek
    contextual: Mapping[EntityKey, Record]
    overlay: Overlay
    wants_reasons: bool
    steps_left: int

    def fetched_record(self, subject: SubjectRef, union: Union, entity: EntityKey) -> Record | None:
        """The record as far as it was read from the store; None if it has yet to be read."""

    def ancestors(self, subject: SubjectRef, predicate: Union, width: int) -> Ancestors | None:
        """The ancestors for a wide predicate: incomplete if they have yet to be read, None to do without them."""

    def has_read(self, subject: SubjectRef, entity: EntityKey, slot: str, keys: Collection[EntityKey] | None) -> bool:
        """True if the entity's record tells whether a slot has these keys; for None, if it has the whole slot."""

    def sub_check(self, subject: SubjectRef, union: Union, entity: EntityKey, depth: int) -> Decision | None:
        """Decide a predicate of another entity within a depth; None if it is undecided."""


class UnionSearch:
    """One check or sub-check. delegates: ask the scope for the entities that the first one leads to."""

    __slots__ = (
        "_count",
        "_delegates",
        "_depth",
        "_entities",
        "_facts",
        "_intersections",
        "_levels",
        "_nesting",
        "_pruned_by",
        "_scope",
        "_subject",
        "_subject_key",
        "_widths",
    )

    def __init__(self, scope: SearchScope, subject: SubjectRef, depth: int, *, delegates: bool) -> None:
        self._scope = scope
        self._subject = subject
        self._subject_key = f"{subject[0]}:{subject[1]}"
        self._depth = depth
        self._delegates = delegates
        self._entities: list[EntityKey] = []
        self._facts: list[str] = []  # the reason so far; stays empty unless reasons are wanted
        self._intersections: dict[tuple[Intersection, EntityKey], tuple[Outcome, list[str]]] = {}
        self._widths: dict[Union, int] = {}
        self._pruned_by: tuple[Ancestors, ...] = ()
        self._count = self._nesting = 0
        self._levels = -1  # the deepest level visited

    def decide(self, union: Union, entity: EntityKey) -> Decision | None:
        """The decision; None if it is undecided."""
        outcome = self._union(union, entity, 0, None)
        if outcome == UNDECIDED:
            return None
        reason = tuple(dict.fromkeys(self._facts))[:MAX_FACTS] if self._scope.wants_reasons else None
        return Decision(outcome, self._levels, tuple(self._entities), self._count, reason)

    def _union(self, first: Union, start: EntityKey, first_level: int, first_record: Record | None) -> Outcome:  # noqa: C901, PLR0912, PLR0915 - the inner loop of every check; a call for each part would double its cost
        scope = self._scope
        subject = self._subject_key
        facts = self._facts
        facts_before = len(facts)
        result = DENIED
        seen: set[tuple[Union, EntityKey]] = set()
        queue: list[_Step] = [(first, start, first_level, "", None)]
        for step in queue:
            union, entity, level, _, previous = step
            scope.steps_left -= 1
            self._count += union.predicates
            if level + union.levels > self._levels:
                if level + union.levels > self._depth:
                    result = UNDECIDED
                    continue
                self._levels = level + union.levels
            record = first_record if previous is None and first_record is not None else self._record(union, entity)
            if record is None:
                result = UNDECIDED
                continue
            for slot in union.direct:
                if slot in record and subject in record[slot]:
                    return self._allow((union, subject, level, slot, step), facts_before, len(facts))
            if union.wildcards:
                for slot, wildcard in union.wildcards.items():
                    if slot in record and wildcard in record[slot]:
                        return self._allow((union, wildcard, level, slot, step), facts_before, len(facts))
            if union.contains_subject and entity == subject:
                return self._allow(step, facts_before, len(facts))
            for slot, following, levels in union.hops:
                if slot not in record:
                    continue
                ends = record[slot]
                if len(ends) >= _MIN_BRANCHES:
                    # Widths add up over the whole search, so that a tree of many narrow hops is pruned too.
                    self._widths[following] = width = self._widths.get(following, 0) + len(ends)
                    is_wide = len(ends) > MAX_NARROW_WIDTH or width > _MAX_NARROW_TREE
                    if is_wide:
                        ends = self._pruned(entity, slot, following, ends)
                        if ends is None:
                            # The ancestors, or more of this slot, have to be read first.
                            result = UNDECIDED
                            continue
                if len(queue) + len(ends) > scope.steps_left:
                    return UNDECIDED
                for end in ends:
                    if self._delegates:
                        own_facts = len(facts)
                        outcome = self._sub_check(following, end, level + levels)
                        if outcome == ALLOWED:
                            return self._allow((following, end, level, slot, step), facts_before, own_facts)
                        result |= outcome
                    elif (node := (following, end)) not in seen:
                        seen.add(node)
                        queue.append((following, end, level + levels, slot, step))
            for condition in union.conditions:
                own_facts = len(facts)
                if isinstance(condition, Intersection):
                    outcome = self._intersection(condition, entity, level + condition.level, record)
                elif isinstance(condition, str):
                    outcome = self._attribute(condition, entity, record) if condition in record else DENIED
                elif isinstance(condition, RuleLeaf):
                    outcome = self._rule(condition, entity, record)
                else:
                    outcome = self._at_subject(condition.intersection, level)
                if outcome == ALLOWED:
                    return self._allow(step, facts_before, own_facts)
                result |= outcome
        return result

    def _pruned(
        self, entity: EntityKey, slot: str, predicate: Union, ends: Collection[EntityKey]
    ) -> Collection[EntityKey] | None:
        """The ends of a wide hop at which the subject may hold the predicate; None if that takes a read."""
        scope = self._scope
        subject = self._subject
        for ancestors in self._pruned_by:
            if predicate in ancestors.found:
                break
        else:
            new = scope.ancestors(subject, predicate, self._widths[predicate])
            if new is None:
                return ends if scope.has_read(subject, entity, slot, None) else None
            if not new.is_complete:
                return None
            ancestors = new
            self._pruned_by += (ancestors,)
            self._entities += ancestors.dependencies
        found = ancestors.found[predicate]
        fewer, more = (found, ends) if len(found) < len(ends) else (ends, found)
        if not scope.has_read(subject, entity, slot, found if fewer is found else None):
            return None
        scope.steps_left -= len(fewer) // _KEYS_PER_STEP
        return [key for key in fewer if key in more]

    def _record(self, union: Union, entity: EntityKey) -> Record | None:
        scope = self._scope
        self._entities.append(entity)
        record = scope.peek(entity)
        if record is None:
            record = scope.fetched_record(self._subject, union, entity)
        if entity in scope.contextual and record is not None:
            return merge_records(record, scope.contextual[entity])
        return record

    def _allow(self, step: _Step, start: int, end: int) -> Outcome:
        """Return ALLOWED, after replacing the facts of the other operands, from start to end, by the path to a step."""
        if self._scope.wants_reasons:
            path = []
            while (previous := step[4]) is not None:
                path.append(tuple_text(previous[1], step[3], step[1]))
                step = previous
            self._facts[start:end] = reversed(path)
        return ALLOWED

    def _sub_check(self, union: Union, entity: EntityKey, level: int) -> Outcome:
        decision = self._scope.sub_check(self._subject, union, entity, self._depth - level)
        if decision is None:
            return UNDECIDED
        self._levels = max(self._levels, level + decision.levels)
        self._count += decision.count
        self._entities += decision.entities
        if decision.reason and self._scope.wants_reasons:
            self._facts += decision.reason
        return decision.outcome

    def _intersection(self, intersection: Intersection, entity: EntityKey, level: int, record: Record) -> Outcome:
        operands = self._open_operands(intersection, level, record)
        if operands is None:
            return DENIED
        facts = self._facts
        node = (intersection, entity)
        if (known := self._intersections.get(node)) is not None:
            facts += known[1]
            return known[0]
        if self._nesting == _MAX_NESTING or self._scope.steps_left <= 0:
            return UNDECIDED
        self._intersections[node] = UNDECIDED, []  # what a cycle finds
        self._nesting += 1
        result = ALLOWED
        start = len(facts)
        for operand, is_excluded in operands:
            own_facts = len(facts)
            outcome = self._union(operand, entity, level, record)
            if outcome == UNDECIDED:
                result = UNDECIDED
            elif (outcome == ALLOWED) is is_excluded:
                result = DENIED
                del facts[start:own_facts]
                break
            elif is_excluded:
                del facts[own_facts:]
        self._nesting -= 1
        self._intersections[node] = result, facts[start : start + MAX_FACTS]
        return result

    def _at_subject(self, intersection: Intersection, level: int) -> Outcome:
        ((union, _),) = intersection.operands
        record = self._record(union, self._subject_key)
        if record is None:
            return UNDECIDED
        return self._intersection(intersection, self._subject_key, level + intersection.level, record)

    def _open_operands(self, intersection: Intersection, level: int, record: Record) -> list[tuple[Union, bool]] | None:
        """The operands for which the record has any data; None if it has none for one that is required."""
        operands = []
        for operand in intersection.operands:
            union, is_excluded = operand
            lowest = level + union.levels
            if union.needs_any is None or lowest > self._depth or not union.needs_any.isdisjoint(record):
                operands.append(operand)
                continue
            self._count += union.predicates
            if lowest > self._levels:  # noqa: PLR1730 - max() takes five times as long
                self._levels = lowest
            if not is_excluded:
                return None
        return operands

    def _attribute(self, name: str, entity: EntityKey, record: Record) -> Outcome:
        kind, value = record[name]
        if kind is not _BOOLEAN:
            return UNDECIDED
        return self._allow_by_attributes((name,), entity, record) if value else DENIED

    def _rule(self, call: RuleLeaf, entity: EntityKey, record: Record) -> Outcome:
        scope = self._scope
        if scope.steps_left <= 0 or scope.overlay.rules.is_turn_over:
            scope.steps_left = 0
            return UNDECIDED
        try:
            holds = scope.overlay.rule_holds(call, EntityRef._make(entity.split(":", 1)), record)
        except AuthzError:
            return UNDECIDED
        return self._allow_by_attributes(call.arguments, entity, record) if holds else DENIED

    def _allow_by_attributes(self, names: tuple[str, ...], entity: EntityKey, record: Record) -> Outcome:
        if self._scope.wants_reasons:
            kind, _, entity_id = entity.partition(":")
            self._facts += [str(Attribute(kind, entity_id, name, record[name])) for name in names if name in record]
        return ALLOWED
