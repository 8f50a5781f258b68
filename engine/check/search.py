"""Evaluates a compiled union over entity records, without awaiting.

A union holds if the subject can be reached, so it is a breadth-first search, and cycles of unions need no special care.
Each operand of an intersection is a nested search. A branch is UNDECIDED if it meets a record that is not in memory, a
cycle through an intersection, a failing rule, the depth limit or the step limit. UNDECIDED combines as the unknown of
Kleene's logic. So a verdict found here is the verdict of the walk, which decides the rest.

A *hop* follows a slot to other entities, its *ends*: ``parent.view`` hops to each parent. Once a predicate is asked for
at many ends, the search visits only those that are ancestors of the subject (``pruning.py``).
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

_MAX_NARROW_TREE = 24  # ends of all narrow hops to a predicate; finishing a smaller tree costs less than the search up
_MIN_BRANCHES = 2  # a hop with fewer ends does not add to the width, so a chain is never wide
_MAX_NESTING = 100  # nested intersections; each takes three frames of Python's stack
_KEYS_PER_STEP = 16  # this many membership tests take as long as one step
_BOOLEAN = AttributeKind.BOOLEAN

_Step = tuple[Union, EntityKey, int, str, "_Step | None"]
"""A queued visit: the union, the entity, the level, the slot that led here, and the previous step, if any."""


class SearchScope(Protocol):
    """The state and services that all searches of a request share.

    Attributes:
        peek: Returns the records that are in memory.
        contextual: The request's contextual tuples and attributes, as records.
        steps_left: How many more unions the searches may visit before they must yield to the event loop.
    """

    peek: Peek
    contextual: Mapping[EntityKey, Record]
    overlay: Overlay
    wants_reasons: bool
    steps_left: int

    def fetched_record(self, subject: SubjectRef, union: Union, entity: EntityKey) -> Record | None:
        """Return an entity's record as read from the store; None if that read is still pending."""

    def ancestors(self, subject: SubjectRef, predicate: Union, width: int) -> Ancestors | None:
        """Return the ancestors for a wide predicate: incomplete if they need a read, None to search without pruning."""

    def has_read(self, subject: SubjectRef, entity: EntityKey, slot: str, keys: Collection[EntityKey] | None) -> bool:
        """Return whether enough of a slot was read to test it for these keys, or with None to list it."""

    def sub_check(self, subject: SubjectRef, union: Union, entity: EntityKey, depth: int) -> Decision | None:
        """Decide a predicate of another entity within a depth; None if it is undecided."""


class UnionSearch:
    """The search for one check or sub-check.

    Args:
        delegates: Whether the entities that the first one leads to become sub-checks, which the scope decides and may
            cache. Otherwise this search visits them itself.
    """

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
        """Return the decision for a union at an entity; None if it is undecided."""
        outcome = self._union(union, entity, 0, None)
        if outcome == UNDECIDED:
            return None
        reason = tuple(dict.fromkeys(self._facts))[:MAX_FACTS] if self._scope.wants_reasons else None
        return Decision(outcome, self._levels, tuple(self._entities), self._count, reason)

    def _union(self, first: Union, start: EntityKey, first_level: int, first_record: Record | None) -> Outcome:  # noqa: C901, PLR0912, PLR0915 - the inner loop of every check; a call for each part would double its cost
        """Search breadth first from one union of one entity, and return ALLOWED, DENIED or UNDECIDED.

        Args:
            first_level: The level of depth at which the search starts.
            first_record: The record of ``start`` if the caller has it, as an intersection does for its operands.
        """
        scope = self._scope
        subject = self._subject_key
        facts = self._facts
        # Branches that deny leave their facts here as the reason for a denial. If another allows, _allow removes them.
        facts_before = len(facts)
        # One allowing branch ends the search. An undecided one does not, since a later branch may still allow; it only
        # rules out DENIED.
        result = DENIED
        seen: set[tuple[Union, EntityKey]] = set()
        queue: list[_Step] = [(first, start, first_level, "", None)]
        # The loop also visits the steps that its body appends, so the list is a FIFO queue.
        for step in queue:
            union, entity, level, _, previous = step
            scope.steps_left -= 1
            self._count += union.predicates
            # The deepest level so far is within the depth, so only a deeper one needs to be compared with the limit.
            if level + union.levels > self._levels:
                if level + union.levels > self._depth:
                    result = UNDECIDED
                    continue
                self._levels = level + union.levels
            record = first_record if previous is None and first_record is not None else self._record(union, entity)
            if record is None:
                # The scope has queued the read. Keep going, so that one batch reads all missing records.
                result = UNDECIDED
                continue
            # Test the entity's own slots first: a match needs no other entity. On a match, one more step is passed to
            # _allow, so that the reason ends with the tuple that holds the subject.
            for slot in union.direct:
                if slot in record and subject in record[slot]:
                    return self._allow((union, subject, level, slot, step), facts_before, len(facts))
            # Few unions have wildcards, and this test is cheaper than an empty loop.
            if union.wildcards:
                for slot, wildcard in union.wildcards.items():
                    if slot in record and wildcard in record[slot]:
                        return self._allow((union, wildcard, level, slot, step), facts_before, len(facts))
            # A userset contains itself without any tuple: group:1#member is a member of group:1.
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
                # The search cannot yield to the event loop, so it gives up before it queues too much. The walk can
                # yield, and takes over.
                if len(queue) + len(ends) > scope.steps_left:
                    return UNDECIDED
                for end in ends:
                    if self._delegates:
                        # Other checks often pass through the same folder or group, so it is a sub-check with a cache
                        # entry of its own (docs/adr/0011).
                        own_facts = len(facts)
                        outcome = self._sub_check(following, end, level + levels)
                        if outcome == ALLOWED:
                            return self._allow((following, end, level, slot, step), facts_before, own_facts)
                        # DENIED is 0 and UNDECIDED is 1, so this is max() without a call.
                        result |= outcome
                    elif (node := (following, end)) not in seen:
                        # Queuing each node only once also ends cycles, such as groups that contain each other.
                        seen.add(node)
                        queue.append((following, end, level + levels, slot, step))
            for condition in union.conditions:
                # If this condition allows, the facts that it adds from here on stay in the reason.
                own_facts = len(facts)
                if isinstance(condition, Intersection):
                    outcome = self._intersection(condition, entity, level + condition.level, record)
                elif isinstance(condition, str):
                    # The name of a boolean attribute, which is false if it has no value.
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
        """Return the ends of a wide hop at which the subject may hold the predicate; None if that needs a read."""
        scope = self._scope
        subject = self._subject
        # The ancestors of one predicate include those of the predicates below it, so an earlier search may serve.
        for ancestors in self._pruned_by:
            if predicate in ancestors.found:
                break
        else:
            new = scope.ancestors(subject, predicate, self._widths[predicate])
            if new is None:
                # Without pruning all ends are visited, so the whole slot must have been read.
                return ends if scope.has_read(subject, entity, slot, None) else None
            if not new.is_complete:
                return None
            ancestors = new
            self._pruned_by += (ancestors,)
            # A new tuple that adds an ancestor must invalidate the cached decision, even at an entity that was skipped.
            self._entities += ancestors.dependencies
        found = ancestors.found[predicate]
        # Iterate over the smaller side. If that is the ancestors, a slot that was read in part only has to be tested
        # for them.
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
        """Record the path to a step as the reason, and return ALLOWED.

        The path replaces the facts from index ``start`` to ``end``, which belong to branches that did not allow.
        """
        if self._scope.wants_reasons:
            path = []
            # Go back along the steps. Each makes one tuple: the previous step's entity, this step's slot and its
            # entity.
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
        # A cycle back to this intersection finds UNDECIDED, and is left to the walk.
        self._intersections[node] = UNDECIDED, []
        self._nesting += 1
        result = ALLOWED
        start = len(facts)
        for operand, is_excluded in operands:
            own_facts = len(facts)
            outcome = self._union(operand, entity, level, record)
            if outcome == UNDECIDED:
                # Keep going: a later operand may still deny.
                result = UNDECIDED
            elif (outcome == ALLOWED) is is_excluded:
                # A required operand is denied, or an excluded one is allowed. That operand alone is the reason.
                result = DENIED
                del facts[start:own_facts]
                break
            elif is_excluded:
                # An excluded operand that is denied adds nothing to the reason.
                del facts[own_facts:]
        self._nesting -= 1
        self._intersections[node] = result, facts[start : start + MAX_FACTS]
        return result

    def _at_subject(self, intersection: Intersection, level: int) -> Outcome:
        """Evaluate ``@type.name``, which ``AtSubject`` wraps in an intersection of one operand, at the subject."""
        ((union, _),) = intersection.operands
        record = self._record(union, self._subject_key)
        if record is None:
            return UNDECIDED
        return self._intersection(intersection, self._subject_key, level + intersection.level, record)

    def _open_operands(self, intersection: Intersection, level: int, record: Record) -> list[tuple[Union, bool]] | None:
        """Return the operands that have to be searched; None if the record alone denies a required one.

        An operand is denied without a search if the record has none of the keys that it needs.
        """
        operands = []
        for operand in intersection.operands:
            union, is_excluded = operand
            lowest = level + union.levels
            # An operand beyond the depth stays open even without data: it must be UNDECIDED, not denied.
            if union.needs_any is None or lowest > self._depth or not union.needs_any.isdisjoint(record):
                operands.append(operand)
                continue
            # Count a skipped operand as visited, so that the decision has the same count and levels as after a search.
            self._count += union.predicates
            if lowest > self._levels:  # noqa: PLR1730 - max() takes five times as long
                self._levels = lowest
            if not is_excluded:
                return None
        return operands

    def _attribute(self, name: str, entity: EntityKey, record: Record) -> Outcome:
        kind, value = record[name]
        if kind is not _BOOLEAN:
            # A value of another kind is an error, and only the walk reports errors.
            return UNDECIDED
        return self._allow_by_attributes((name,), entity, record) if value else DENIED

    def _rule(self, call: RuleLeaf, entity: EntityKey, record: Record) -> Outcome:
        scope = self._scope
        if scope.steps_left <= 0 or scope.overlay.rules.is_slice_over:
            # is_slice_over is true only once per slice. Use up the steps, so that no further rule runs in this search.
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
