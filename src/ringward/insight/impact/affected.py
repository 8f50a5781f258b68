"""Finds the relations and permissions whose meaning may differ between two schemas, without reading data."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from itertools import chain

from ringward.engine.plan import Plan
from ringward.schema.compiled import CompiledSchema, RelationTarget, Rewrite, RewriteOperator, RuleCall, SetOperation
from ringward.schema.dependencies import MemberKind, reachable

OTHER_SUBJECTS = RelationTarget("")
"""Stands for all subject types that no relation leads to, and that only an attribute or a rule can allow.

Its empty name is that of no entity type.
"""


class AffectedMembers:
    """The members that a comparison of two schemas has to examine.

    For long schemas this takes a while, so create it on a thread.

    Attributes:
        members: The members that are defined differently, or depend on one that is.
        linked: The members that an arrow or a userset of another entity can refer to, affected or not.
        reported: Every permission, and every affected relation.
        passes: The names of the affected ones among ``reported``, by subject type and entity type. Plain subject types
            come first.
    """

    def __init__(self, before: Plan, after: Plan) -> None:
        schemas = (after.schema, before.schema)
        new_graph = after.reverse
        graphs = (new_graph, before.reverse)
        new, old = (dict(_definitions(schema)) for schema in schemas)
        redefined = (one for one in new | old if new.get(one) != old.get(one))
        # The draft's graph is enough: a member that has lost a dependency is itself redefined.
        self.members = reachable(redefined, lambda one: new_graph.edges[one] + new_graph.arrows[one])
        self.linked = {one for graph in graphs for one, edges in graph.edges.items() if any(edge.via for edge in edges)}
        entities = [entity for schema in schemas for entity in schema.entities.values()]
        permissions = {(entity.name, name) for entity in entities for name in entity.permissions}
        relations = {(entity.name, name) for entity in entities for name in entity.relations}
        self.reported = sorted(permissions | (relations & self.members))
        declared = {target for entity in entities for target in chain(*entity.relations.values())}
        passes: dict[tuple[RelationTarget, str], list[str]] = {}
        for entity_type, name in filter(self.members.__contains__, self.reported):
            for target in {target for schema in schemas for target in _subject_types(schema, entity_type, name)}:
                # Of usersets, compare only the types that some relation can hold.
                if not target.relation or target in declared:
                    passes.setdefault((target, entity_type), []).append(name)
        order = sorted(passes, key=lambda key: (key[0] == OTHER_SUBJECTS, bool(key[0].relation), key))
        self.passes = {key: passes[key] for key in order}


def _definitions(schema: CompiledSchema) -> Iterator[tuple[MemberKind, Hashable]]:
    for entity in schema.entities.values():
        for name in entity.relations:
            yield (entity.name, name), frozenset(entity.targets_with_wildcards(name))
        for name, kind in entity.attributes.items():
            yield (entity.name, name), kind
        for name, rewrite in entity.permissions.items():
            yield (entity.name, name), _normal_form(schema, rewrite)


def _normal_form(schema: CompiledSchema, rewrite: Rewrite) -> Hashable:
    """Return a comparable form of a rewrite, with unordered operands and rule bodies in place of rule names."""
    match rewrite:
        case SetOperation(operator, operands):
            parts = [_normal_form(schema, operand) for operand in operands]
            base = parts.pop(0) if operator is RewriteOperator.EXCLUSION else None
            return operator, base, frozenset(parts)
        case RuleCall(name, arguments):
            rule = schema.rules[name]
            return rule.body, frozenset(rule.parameters.items()), frozenset(arguments)
        case _:
            return rewrite


def _subject_types(schema: CompiledSchema, entity_type: str, name: str) -> Iterator[RelationTarget]:
    if reach := schema.reach.get((entity_type, name)):
        yield from reach.targets
    entity = schema.entities.get(entity_type)
    if (reach and reach.anyone) or (entity and name in entity.attributes):
        yield OTHER_SUBJECTS
