"""Finds the relations and permissions whose meaning may differ between two schemas, without reading data."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import replace
from itertools import chain

from ringward.engine.lookup.equations import EVERYBODY, Place, SubjectIds
from ringward.engine.plan import Plan
from ringward.explain.impact.name_pairs import NamePairs
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    EntityDefinition,
    RelationTarget,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.schema.dependencies import MemberKind, reachable
from ringward.schema.rules.rules import Rule, with_aliases

OTHER_SUBJECTS = RelationTarget("")
"""Stands for all subject types that no relation leads to, and that only an attribute or a rule can allow.

Its empty name is that of no entity type.
"""


class AffectedMembers:
    """Implements ``SideDifference`` for two schemas over the same data.

    A renamed member is listed under its name in the draft. For long schemas this takes a while, so create it on a
    thread.

    Attributes:
        members: The members that are defined differently, depend on one that is, or could allow a type that only one
            schema declares.
        linked: With the names of both schemas.
        reported: Every permission, and every affected relation.
    """

    def __init__(self, before: Plan, after: Plan, pairs: NamePairs) -> None:
        sides = ((after.schema, pairs.in_draft), (before.schema, pairs.in_stored))
        new_graph = after.reverse
        new = dict(_definitions(after.schema, NO_TRANSLATION))
        old = dict(_definitions(before.schema, pairs.renamed))
        redefined = pairs.redefined | {one for one in new | old if new.get(one) != old.get(one)}
        # The draft's graph is enough: a member that has lost a dependency is itself redefined.
        changed = reachable(redefined, lambda one: new_graph.edges[one] + new_graph.arrows[one])
        # A subject of an undeclared type is never allowed, so what attributes and rules allow comes and goes with a
        # type. Where they can allow under only one schema, OTHER_SUBJECTS shows that already.
        added_or_removed = [*map(RelationTarget, before.schema.entities.keys() ^ after.schema.entities.keys())]
        for_anyone = _for_anyone(pairs, before.schema) & _for_anyone(pairs, after.schema) if added_or_removed else set()
        self.members: Set[MemberKind] = {*changed, *for_anyone}
        self.linked: Set[MemberKind] = {*linked_members(before), *linked_members(after)}
        self.edited: Set[tuple[str, str]] = frozenset()
        entities = [entity for schema, _ in sides for entity in schema.entities.values()]
        permissions = _in_results(pairs, ((entity.name, name) for entity in entities for name in entity.permissions))
        relations = _in_results(pairs, ((entity.name, name) for entity in entities for name in entity.relations))
        self.reported: Sequence[MemberKind] = sorted(permissions | (relations & self.members))
        declared = _in_results(pairs, (target for entity in entities for target in chain(*entity.relations.values())))
        passes: list[tuple[RelationTarget, MemberKind]] = []
        for kind, name in filter(self.members.__contains__, self.reported):
            targets = (one for schema, names in sides for one in subject_types(schema, kind, names.name(kind, name)))
            found = {*map(RelationTarget._make, _in_results(pairs, targets if (kind, name) in changed else ()))}
            found.update(added_or_removed if (kind, name) in for_anyone else ())
            # Of usersets, compare only the types that some relation can hold.
            passes += [(target, (kind, name)) for target in found if not target.relation or target in declared]
        self.passes = in_pass_order(passes)

    def sources(self) -> None:
        """See SideDifference."""

    def entity_ids(self, entity_type: str, names: Sequence[str]) -> None:
        """See SideDifference."""

    def differs(self, place: Place) -> bool:
        """See SideDifference."""
        return (place[0], place[2]) in self.members

    def subjects(self, member: MemberKind, target: RelationTarget, *, gaining: bool) -> SubjectIds:  # noqa: ARG002
        """See SideDifference."""
        return EVERYBODY


def linked_members(plan: Plan) -> Set[MemberKind]:
    """Return the members that an arrow or a userset of another entity can refer to."""
    return {one for one, edges in plan.reverse.edges.items() if any(edge.via for edge in edges)}


def in_pass_order(
    compared: Iterable[tuple[RelationTarget, MemberKind]],
) -> Mapping[tuple[RelationTarget, str], Sequence[str]]:
    """Return ``SideDifference.passes`` for pairs of a subject type and a member."""
    passes: dict[tuple[RelationTarget, str], list[str]] = {}
    for target, (kind, name) in compared:
        passes.setdefault((target, kind), []).append(name)
    order = sorted(passes, key=lambda key: (key[0] == OTHER_SUBJECTS, bool(key[0].relation), key))
    return {key: passes[key] for key in order}


def _in_results(pairs: NamePairs, members: Iterable[MemberKind]) -> set[MemberKind]:
    return {(kind, shown) for kind, name in members for shown in pairs.result_names(kind, name)}


def _for_anyone(pairs: NamePairs, schema: CompiledSchema) -> set[MemberKind]:
    return _in_results(pairs, (one for one, reach in schema.reach.items() if reach.anyone))


def _definitions(schema: CompiledSchema, names: NameTranslation) -> Iterator[tuple[MemberKind, Hashable]]:
    """Yield each member with a comparable form of its definition, both with translated names."""
    for kind, entity in schema.entities.items():
        definitions: dict[str, Hashable] = dict(entity.attributes)
        for name in entity.relations:
            definitions[name] = frozenset((one.type, names.name(*one)) for one in entity.targets_with_wildcards(name))
        for name, rewrite in entity.permissions.items():
            definitions[name] = _normal_form(schema, entity, rewrite, names)
        yield from (((kind, names.name(kind, name)), definition) for name, definition in definitions.items())


def _normal_form(
    schema: CompiledSchema, entity: EntityDefinition, rewrite: Rewrite, names: NameTranslation
) -> Hashable:
    """Return a comparable form of a rewrite, with unordered operands and rule bodies in place of rule names."""
    match rewrite:
        case SetOperation(operator, operands):
            parts = [_normal_form(schema, entity, operand, names) for operand in operands]
            base = parts.pop(0) if operator is RewriteOperator.EXCLUSION else None
            return operator, base, frozenset(parts)
        case RuleCall(name, arguments):
            return _call_form(schema.rules[name], {one: names.name(entity.name, one) for one in arguments})
        case Arrow(relation, name):
            # Only some of the types that it leads to may rename the member.
            ends = {names.name(target.type, name) for target in entity.relations[relation]}
            return Arrow, names.name(entity.name, relation), frozenset(ends)
        case SubjectArrow(kind, name):
            return SubjectArrow(kind, names.name(kind, name))
        case _:
            return replace(rewrite, name=names.name(entity.name, rewrite.name))


def _call_form(rule: Rule, arguments: Mapping[str, str]) -> Hashable:
    """Return a comparable form of a rule's call; arguments bind by name, so their new names enter the rule too."""
    renamed = {old: new for old, new in arguments.items() if old != new}
    # If the body uses a new name already, replacing the text would merge two variables.
    if with_aliases(rule.body, dict.fromkeys(renamed.values(), "")) != rule.body:
        return object()  # equals no other form
    parameters = frozenset((renamed.get(name, name), kind) for name, kind in rule.parameters.items())
    return with_aliases(rule.body, renamed), parameters, frozenset(arguments.values())


def subject_types(schema: CompiledSchema, entity_type: str, name: str) -> Iterator[RelationTarget]:
    """Yield the types of subject that can have a member."""
    if reach := schema.reach.get((entity_type, name)):
        yield from reach.targets
    entity = schema.entities.get(entity_type)
    if (reach and reach.anyone) or (entity and name in entity.attributes):
        yield OTHER_SUBJECTS
