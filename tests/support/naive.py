"""The naive evaluator: what a check means, written to be believed rather than to be fast.

It recurses along every path, remembers nothing and reads a plain set of tuples. A permission met again on its own
path contributes nothing, and fails if an exclusion lies between the two meetings; a path longer than the depth fails.
The engine is held equal to this by property tests.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Outcome
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue, EntityAttribute
from ringward.model.check import NO_CONTEXT, CheckAnswer, Context, Question, Verdict
from ringward.model.errors import AuthzError
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    RelationTarget,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)

Place = tuple[str, str, str]  # entity type, entity id, member name or rule call


@dataclass(frozen=True)
class Path:
    """The places on the way from the question, each with the number of exclusions entered before it."""

    steps: tuple[tuple[Place, int], ...] = ()
    exclusions: int = 0

    def to(self, place: Place) -> Path:
        return Path((*self.steps, (place, self.exclusions)), self.exclusions)

    def into_exclusion(self) -> Path:
        return Path(self.steps, self.exclusions + 1)


@dataclass(frozen=True)
class NaiveEvaluator:
    """A schema and a state of the data; ``depth`` as in a request, None for no bound.

    A tuple with a period counts only if the Unix ``time`` lies in it.
    """

    schema: CompiledSchema
    tuples: Iterable[RelationTuple]
    attributes: Iterable[Attribute] = ()
    context: Context = NO_CONTEXT
    depth: int | None = None
    periods: Mapping[RelationTuple, Period] = field(default_factory=dict)
    time: float = 0

    def outcome(self, question: Question) -> Outcome:
        """The outcome of a question about a member that exists. A subject outside the schema is never allowed."""
        subject = question.subject
        outcome = self._member((*question.entity, question.permission), subject, Path())
        kind = self.schema.entities.get(subject.type)
        is_known = kind is not None and (not subject.relation or kind.has_member(subject.relation))
        return FAILED if outcome == ALLOWED and not is_known else outcome

    def _member(self, place: Place, subject: SubjectRef, path: Path) -> Outcome:
        for step, exclusions in path.steps:
            if step == place:
                return FAILED if path.exclusions > exclusions else DENIED
        if self.depth is not None and len(path.steps) > self.depth:
            return FAILED
        if place == subject:
            return ALLOWED
        entity_type, _, name = place
        entity = self.schema.entities.get(entity_type)
        if entity is None:
            return DENIED
        if name in entity.permissions:
            return self._rewrite(entity.permissions[name], place, subject, path.to(place))
        if name in entity.relations:
            return self._relation(place, subject, path.to(place))
        if name in entity.attributes:
            return self._attribute(place)
        return DENIED

    def _rewrite(self, rewrite: Rewrite, place: Place, subject: SubjectRef, path: Path) -> Outcome:
        entity_type, entity_id, _ = place
        match rewrite:
            case SetOperation(RewriteOperator.UNION, operands):
                return max(self._rewrite(operand, place, subject, path) for operand in operands)
            case SetOperation(RewriteOperator.INTERSECTION, operands):
                return min(self._rewrite(operand, place, subject, path) for operand in operands)
            case SetOperation(RewriteOperator.EXCLUSION, (base, *excluded)):
                inner = path.into_exclusion()
                complements = [ALLOWED - self._rewrite(operand, place, subject, inner) for operand in excluded]
                return min(self._rewrite(base, place, subject, path), *complements)
            case ComputedUserset(name) | ComputedAttribute(name):
                return self._member((entity_type, entity_id, name), subject, path)
            case Arrow(relation, name):
                ends = self._subjects((entity_type, entity_id, relation))
                return max((self._member((end.type, end.id, name), subject, path) for end in ends), default=DENIED)
            case SubjectArrow(kind, name):
                fits = subject.type == kind and not subject.relation
                return self._member((kind, subject.id, name), subject, path) if fits else DENIED
            case RuleCall(rule, arguments):
                return self._rule((entity_type, entity_id, rule), arguments, path)
        raise AssertionError(rewrite)

    def _relation(self, place: Place, subject: SubjectRef, path: Path) -> Outcome:
        subjects = list(self._subjects(place))
        if subject in subjects:
            return ALLOWED
        if not subject.relation and subject.type in self._wildcards(place) and (subject.type, "*", "") in subjects:
            return ALLOWED
        usersets = [found for found in subjects if found.relation]
        return max((self._member(userset, subject, path) for userset in usersets), default=DENIED)

    def _subjects(self, place: Place) -> Iterator[SubjectRef]:
        entity_type, _, relation = place
        targets = self.schema.entities[entity_type].relations.get(relation, ())
        wildcards = [SubjectRef(kind, "*") for kind in self._wildcards(place)]
        for row in self.tuples:
            start, end = self.periods.get(row, ALWAYS)
            if (start is not None and self.time < start) or (end is not None and end <= self.time):
                continue
            is_admitted = RelationTarget(row.subject_type, row.subject_relation) in targets or row.subject in wildcards
            if row.entity_relation == place and is_admitted:
                yield row.subject
        yield from (row.subject for row in self.context.tuples if row.entity_relation == place)

    def _wildcards(self, place: Place) -> tuple[str, ...]:
        """The types that a relation declares as ``@type:*``."""
        return self.schema.entities[place[0]].wildcards.get(place[2], ())

    def _attribute(self, place: Place) -> Outcome:
        value = self._contextual(place) or self._stored(place)
        if value is None:
            return DENIED
        if value.kind is not AttributeKind.BOOLEAN:
            return FAILED
        return ALLOWED if value.value else DENIED

    def _rule(self, place: Place, arguments: tuple[str, ...], path: Path) -> Outcome:
        if self.depth is not None and len(path.steps) > self.depth:
            return FAILED
        entity_type, entity_id, name = place
        rule = self.schema.rules[name]
        values = {parameter: kind.zero for parameter, kind in rule.parameters.items()}
        for argument in arguments:
            key = (entity_type, entity_id, argument)
            value = self._contextual(key) or self._stored(key)
            if value is not None and value.kind is not rule.parameters[argument]:
                return FAILED
            if value is not None:
                values[argument] = value.value
        try:
            return ALLOWED if rule.evaluate(values, self.context.data) else DENIED
        except AuthzError:
            return FAILED

    def _stored(self, place: Place) -> AttributeValue | None:
        return _value_of(place, self.attributes)

    def _contextual(self, place: Place) -> AttributeValue | None:
        return _value_of(place, self.context.attributes)


def _value_of(place: Place, attributes: Iterable[Attribute]) -> AttributeValue | None:
    found = [attribute.value for attribute in attributes if attribute.key == EntityAttribute(*place)]
    return found[-1] if found else None


def outcome_of(answer: CheckAnswer) -> Outcome:
    """The outcome that an answer of the engine tells."""
    if isinstance(answer.outcome, AuthzError):
        return FAILED
    return ALLOWED if answer.outcome is Verdict.ALLOWED else DENIED
