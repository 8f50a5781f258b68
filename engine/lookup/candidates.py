"""Finds the sources of a leaf's ids: listings in the store, the request's context, and the intermediate sets."""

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

    No id is in both sets, and an id that is in neither is denied.

    Attributes:
        sure: The ids that are certainly allowed.
        unsure: The ids that a check has to decide.
    """

    sure: set[str] = field(default_factory=set)
    unsure: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class CandidateSource:
    """Where the ids of a leaf come from; its set lies within all of these together.

    Attributes:
        sure: Listings of ids that are certainly in the set.
        unsure: Listings of ids that need a check.
        given_sure: Ids that are certainly in the set, known without a listing.
        given_unsure: Ids that need a check, known without a listing.
        doubted: Ids that need a check even if a ``sure`` listing has them.
    """

    sure: Sequence[Listing] = ()
    unsure: Sequence[Listing] = ()
    given_sure: Set[str] = NO_IDS
    given_unsure: Set[str] = NO_IDS
    doubted: Set[str] = NO_IDS


class CandidateSources:
    """Creates the candidate sources of one request.

    Args:
        named: Entities that the request names, which count as known even if no tuple has them.
        of_subject: The outcome of each predicate of the subject's own entity that a leaf needs.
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
        # The contextual tuples, inverted: by entity type, relation, subject type and subject relation, the ids of the
        # entities that hold each subject id.
        self._contextual: dict[tuple[str, str, str, str], dict[str, set[str]]] = {}
        for (entity_type, entity_id, relation), subjects in overlay.subjects.items():
            for found in subjects:
                holders = self._contextual.setdefault((entity_type, relation, found.type, found.relation), {})
                holders.setdefault(found.id, set()).add(entity_id)

    def of(self, leaf: SetLeaf, intermediate: Mapping[Predicate, KnownIds]) -> CandidateSource:
        """Return the source of a leaf whose intermediate sets are complete."""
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
        """Return the source of the entities that an edge leads to from these subjects."""
        return CandidateSource(
            sure=self._listings(edge, subjects.sure),
            unsure=self._listings(edge, subjects.unsure),
            given_sure=self._given(edge, subjects.sure),
            given_unsure=self._given(edge, subjects.unsure),
        )

    def subjects_of(self, edge: TupleEdge, intermediate: Mapping[Predicate, KnownIds]) -> KnownIds:
        """Return the subjects that an edge leads from."""
        if edge.source is not None:
            return intermediate[edge.source]
        return KnownIds(sure={WILDCARD if edge.is_wildcard else self._subject.id})

    def _listings(self, edge: TupleEdge, ids: Set[str]) -> Sequence[Listing]:
        if not ids:
            return ()
        return (EntitiesHolding(edge.entity_type, edge.relation, *edge.subject, sorted(ids)),)

    def _given(self, edge: TupleEdge, ids: Set[str]) -> Set[str]:
        holders = self._contextual.get((edge.entity_type, edge.relation, *edge.subject))
        if not holders:
            return NO_IDS
        return NO_IDS.union(*(entities for subject_id, entities in holders.items() if subject_id in ids))

    def _of_attribute(self, entity_type: str, attribute: str) -> CandidateSource:
        """Return the source of the entities whose boolean attribute is true."""
        # A contextual value needs a check: it replaces the stored one, and may be of the wrong kind.
        contextual = self.with_contextual(entity_type, (attribute,))
        listing = WithAttribute(entity_type, attribute, is_true=True)
        return CandidateSource(sure=(listing,), given_unsure=contextual, doubted=contextual)

    def _of_rule(self, entity_type: str, call: RuleCall) -> CandidateSource:
        """Return the source of the entities for which a rule may hold."""
        # Entities without the attributes all have zero values, so one evaluation can rule them all out.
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
        """Return the ids of the entities for which the request gives one of the attributes."""
        attributes = self._overlay.attributes
        return {key.entity_id for key in attributes if key.entity_type == entity_type and key.name in names}

    def known_by_request(self, entity_type: str) -> Set[str]:
        """Return the ids of the entities of a type that the request names."""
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
