"""Builds the dependency graph of a schema, which leads from each member to those that use it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import NamedTuple

from cachetools import LRUCache

from ringward.schema.compiled import Arrow, CompiledSchema, RewriteLeaf, RuleCall, SubjectArrow, negated_leaves

_MAX_CACHED_MEMBERS = 64  # the dependents of all members would take quadratic memory

MemberKind = tuple[str, str]
"""An entity type, and one of its relations, permissions or attributes."""


class Edge(NamedTuple):
    """An edge from a member to one that depends on it.

    Attributes:
        kind: The dependent member.
        negates: Whether granting the source can revoke the dependent member.
        via: The relation and subject relation of the tuples that link the two entities; None within one entity.
        is_everywhere: Whether it leads to that member of every entity, as ``@user.name`` does.
        leaf: The operand by which a dependent permission refers to the source.
    """

    kind: MemberKind
    negates: bool = False
    via: tuple[str, str] | None = None
    is_everywhere: bool = False
    leaf: RewriteLeaf | None = None


class ReverseSchema:
    """The dependency graph of a schema, with edges from each member to its dependents.

    Attributes:
        edges: For each member, the members that use its outcome.
        arrows: For each relation, the permissions that follow it to other entities.
    """

    def __init__(self, schema: CompiledSchema) -> None:
        self.edges: dict[MemberKind, list[Edge]] = defaultdict(list)
        self.arrows: dict[MemberKind, list[Edge]] = defaultdict(list)
        self._schema = schema
        self._permissions: LRUCache[MemberKind, frozenset[MemberKind]] = LRUCache(_MAX_CACHED_MEMBERS)
        for entity in schema.entities.values():
            for relation, targets in entity.relations.items():
                for target in targets:
                    if target.relation:
                        self.edges[target].append(Edge((entity.name, relation), via=(relation, target.relation)))
            for permission in entity.permissions:
                self._add_permission(entity.name, permission)

    def permissions_using(self, kind: MemberKind) -> frozenset[MemberKind]:
        """Return the permissions of all entity types that can depend on a member, whatever is stored."""
        if kind not in self._permissions:
            self._permissions[kind] = frozenset(filter(self.is_permission, self.dependents(kind)))
        return self._permissions[kind]

    def dependents(self, kind: MemberKind) -> set[MemberKind]:
        """Return a member, and all relations and permissions that can depend on it."""
        return reachable([kind], self.edges.__getitem__)

    def is_private(self, kind: MemberKind) -> bool:
        """Return whether a member of a subject's entity affects other entities, and only by ``@type.name`` arrows.

        Changing such a member changes only that subject's access to other entities.
        """
        edges = [edge for one in (kind, *self.permissions_using(kind)) if one[0] == kind[0] for edge in self.edges[one]]
        return any(edge.is_everywhere for edge in edges) and not any(edge.via for edge in edges)

    def is_permission(self, kind: MemberKind) -> bool:
        """Return whether a member is a permission, and not a relation or an attribute."""
        return kind[1] in self._schema.entities[kind[0]].permissions

    def _add_permission(self, entity_type: str, permission: str) -> None:
        entity = self._schema.entities[entity_type]
        for leaf, negations in negated_leaves(entity.permissions[permission]):
            edge = Edge((entity_type, permission), negates=bool(negations % 2), leaf=leaf)
            match leaf:
                case Arrow(relation, name):
                    self.arrows[entity_type, relation].append(edge)
                    for target in entity.relations[relation]:
                        self.edges[target.type, name].append(edge._replace(via=(relation, target.relation)))
                case SubjectArrow(kind, name):
                    self.edges[kind, name].append(edge._replace(is_everywhere=True))
                case RuleCall(_, arguments):
                    for name in arguments:  # another value can turn a rule either way
                        self.edges[entity_type, name] += [edge, edge._replace(negates=not edge.negates)]
                case _:
                    self.edges[entity_type, leaf.name].append(edge)


def reachable(members: Iterable[MemberKind], edges_of: Callable[[MemberKind], Iterable[Edge]]) -> set[MemberKind]:
    """Return the members, and all that their edges lead to, directly or transitively."""
    seen = set(members)
    stack = list(seen)
    while stack:
        found = {edge.kind for edge in edges_of(stack.pop())} - seen
        seen |= found
        stack += found
    return seen
