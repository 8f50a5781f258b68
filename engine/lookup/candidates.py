"""Sources from which a leaf's set is listed: the store, the context, and the intermediate sets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field

from ringward.engine.lookup.reverse_expand import (
    IntermediateSet,
    Predicate,
    SetLeaf,
    SubjectItself,
    ThroughTuples,
    TupleEdge,
    WhereRule,
    WhereSubjectHas,
    WhereTrue,
)
from ringward.engine.overlay import Overlay
from ringward.model.check import Verdict
from ringward.model.errors import AuthzError
from ringward.model.tuples import WILDCARD, EntityRef, SubjectRef
from ringward.schema.compiled import CompiledSchema, RuleCall
from ringward.storage.reads import EntitiesHolding, KnownEntities, Listing, WithAttribute

NO_IDS: frozenset[str] = frozenset()


@dataclass(slots=True)
class KnownIds:
    """A set of entity ids as far as it is known.

    sure: ids that are allowed for certain. unsure: ids that a check has to decide; none is in both. All others are
    denied.
    """

    sure: set[str] = field(default_factory=set)
    unsure: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class CandidateSource:
    """Where the ids of a leaf come from; its set lies within all of these together.

    sure, unsure: what to list. given_sure, given_unsure: ids known without listing. doubted: ids that are unsure
    wherever they come from.
    """

    sure: Sequence[Listing] = ()
    unsure: Sequence[Listing] = ()
    given_sure: Set[str] = NO_IDS
    given_unsure: Set[str] = NO_IDS
    doubted: Set[str] = NO_IDS


class CandidateSources:
    """Makes the sources for one request. named: entities that it names, known even if no tuple has them.

    of_subject: the outcome of each predicate of the subject's own entity that a leaf needs.
    """

    def __init__(
        self,
        schema: CompiledSchema,
        subject: SubjectRef,
        overlay: Overlay,
        *,
        named: Iterable[EntityRef],
        of_subject: Mapping[str, Verdict | AuthzError],
    ) -> None:
        self._of_subject = of_subject
        self._rules = schema.rules
        self._subject = subject
        self._overlay = overlay
        self._named = {EntityRef(subject.type, subject.id), *named}
        self._contextual: dict[tuple[str, str, str, str], dict[str, set[str]]] = {}
        for (entity_type, entity_id, relation), subjects in overlay.subjects.items():
            for found in subjects:
                leading = self._contextual.setdefault((entity_type, relation, found.type, found.relation), {})
                leading.setdefault(found.id, set()).add(entity_id)

    def of(self, leaf: SetLeaf, intermediate: Mapping[Predicate, KnownIds]) -> CandidateSource:
        """The source of a leaf whose intermediate sets are complete."""
        match leaf:
            case ThroughTuples(edges):
                return _joined([self.of_edge(edge, self.subjects_of(edge, intermediate)) for edge in edges])
            case IntermediateSet(predicate):
                found = intermediate[predicate]
                return CandidateSource(given_sure=found.sure, given_unsure=found.unsure)
            case SubjectItself():
                return CandidateSource(given_sure={self._subject.id})
            case WhereTrue(entity_type, attribute):
                return self._of_attribute(entity_type, attribute)
            case WhereRule(entity_type, call):
                return self._of_rule(entity_type, call)
            case WhereSubjectHas(entity_type, name):
                return self._all_or_none(entity_type, self._of_subject[name])

    def of_edge(self, edge: TupleEdge, subjects: KnownIds) -> CandidateSource:
        """The entities that an edge leads to from these subjects."""
        return CandidateSource(
            sure=self._listings(edge, subjects.sure),
            unsure=self._listings(edge, subjects.unsure),
            given_sure=self._given(edge, subjects.sure),
            given_unsure=self._given(edge, subjects.unsure),
        )

    def subjects_of(self, edge: TupleEdge, intermediate: Mapping[Predicate, KnownIds]) -> KnownIds:
        """The subjects that an edge leads from."""
        if edge.source is not None:
            return intermediate[edge.source]
        return KnownIds(sure={WILDCARD if edge.is_wildcard else self._subject.id})

    def _listings(self, edge: TupleEdge, ids: Set[str]) -> Sequence[Listing]:
        if not edge.is_stored or not ids:
            return ()
        return (EntitiesHolding(edge.entity_type, edge.relation, *edge.subject, sorted(ids)),)

    def _given(self, edge: TupleEdge, ids: Set[str]) -> Set[str]:
        leading = self._contextual.get((edge.entity_type, edge.relation, *edge.subject))
        if not leading:
            return NO_IDS
        return NO_IDS.union(*(entities for subject_id, entities in leading.items() if subject_id in ids))

    def _of_attribute(self, entity_type: str, attribute: str) -> CandidateSource:
        """Entities with a contextual value are checked: it replaces the stored one, and may be of the wrong kind."""
        contextual = self.with_contextual(entity_type, (attribute,))
        listing = WithAttribute(entity_type, attribute, is_true=True)
        return CandidateSource(sure=(listing,), given_unsure=contextual, doubted=contextual)

    def _of_rule(self, entity_type: str, call: RuleCall) -> CandidateSource:
        """All entities without the attributes have the same values, zero, so one evaluation decides them all."""
        if self._is_denied_at_zero(call):
            listings = [WithAttribute(entity_type, name) for name in call.arguments]
            return CandidateSource(unsure=listings, given_unsure=self.with_contextual(entity_type, call.arguments))
        return self._all_unsure(entity_type)

    def _all_or_none(self, entity_type: str, outcome: Verdict | AuthzError) -> CandidateSource:
        if outcome is Verdict.ALLOWED:
            return CandidateSource(sure=(KnownEntities(entity_type),), given_sure=self.known_by_request(entity_type))
        return CandidateSource() if outcome is Verdict.DENIED else self._all_unsure(entity_type)

    def _all_unsure(self, entity_type: str) -> CandidateSource:
        return CandidateSource(unsure=(KnownEntities(entity_type),), given_unsure=self.known_by_request(entity_type))

    def _is_denied_at_zero(self, call: RuleCall) -> bool:
        rule = self._rules[call.rule]
        try:
            return not self._overlay.rules.holds(rule, {name: kind.zero for name, kind in rule.parameters.items()})
        except AuthzError:
            return False

    def with_contextual(self, entity_type: str, names: Sequence[str]) -> Set[str]:
        """The entities for which the request gives one of the attributes."""
        attributes = self._overlay.attributes
        return {key.entity_id for key in attributes if key.entity_type == entity_type and key.name in names}

    def known_by_request(self, entity_type: str) -> Set[str]:
        """The entities that the request names."""
        return self._overlay.entity_ids(entity_type) | {one.id for one in self._named if one.type == entity_type}


def _joined(sources: Sequence[CandidateSource]) -> CandidateSource:
    if len(sources) == 1:
        return sources[0]
    return CandidateSource(
        sure=[listing for source in sources for listing in source.sure],
        unsure=[listing for source in sources for listing in source.unsure],
        given_sure=NO_IDS.union(*(source.given_sure for source in sources)),
        given_unsure=NO_IDS.union(*(source.given_unsure for source in sources)),
    )
