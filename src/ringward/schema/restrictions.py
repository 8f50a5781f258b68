"""Decides from a schema which rows restrict access: those whose absence can allow more.

With ``permission view = viewer not blocked``, the rows of ``blocked`` restrict; they are *bans*. So may the rows that
lead to one: the members of a group, if groups can be blocked, and a ``parent`` under ``not parent.blocked``. An
attribute that a rule reads counts too, since the rule may negate it.

No data is read, so most answers say what a row *may* be. ``corrections/bans.py`` narrows them down with stored links.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import cached_property
from typing import NamedTuple

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import Arrow, CompiledSchema, RuleCall, SubjectArrow, negated_leaves
from ringward.schema.dependencies import Edge, MemberKind, ReverseSchema

_Row = RelationTuple | Relationship | EntityAttribute | Attribute


def member_of(item: _Row) -> MemberKind:
    """Return the entity type of a row or key, and its relation or attribute."""
    key = item.key if isinstance(item, Relationship) else item
    return key.entity_type, key[2]


def is_default(item: object) -> bool:
    """Return whether the item is an attribute with its zero value, whose deletion changes nothing."""
    return isinstance(item, Attribute) and item.value.value == item.value.kind.zero


class Restrictions:
    """The members of one schema version that lead to an exclusion.

    Building it takes time in proportion to the schema; a node uses the cached ``Plan.restrictions``. A name that the
    version lacks restricts nothing.
    """

    def __init__(self, schema: CompiledSchema) -> None:
        self._schema = schema
        self._reverse = reverse = ReverseSchema(schema)
        uses = [(source, edge) for source, edges in reverse.edges.items() for edge in edges]
        self._new_names = schema.new_names
        self._excludable = _leading_to(
            (source for source, edge in uses if edge.negates), ((source, edge.kind) for source, edge in uses)
        )
        self._also_granting = _leading_to(
            (edge.kind for _, edge in uses if edge.kind not in self._excludable),
            ((source, edge.kind) for source, edge in uses if not edge.negates),
        )
        self._only_denying = frozenset(
            kind
            for kind in {*reverse.edges, *reverse.arrows}
            if all(edge.negates and edge.kind not in self._excludable for edge in _uses_of(kind, reverse))
        )
        self._links = frozenset(
            link for link, edges in reverse.arrows.items() if any(map(self.leads_to_exclusion, edges))
        )

    def may_be_ban(self, row: _Row) -> bool:
        """Return whether a row, or the row with a key, is a ban for some stored data.

        The old name of a member that this version renames counts as the new one.
        """
        entity_type, name = member_of(row)
        return not is_default(row) and self.may_deny((entity_type, self._new_names.name(entity_type, name)))

    def may_deny(self, kind: MemberKind) -> bool:
        """Return whether the rows of a relation or attribute are bans for some stored data."""
        return kind in self._excludable or kind in self._links

    def may_grant(self, kind: MemberKind) -> bool:
        """Return whether the rows of a relation or attribute may allow something.

        That is ruled out only if each use is behind the ``not`` of a permission that is not excluded in turn.
        """
        return kind not in self._only_denying

    def stored_bans(self) -> set[MemberKind]:
        """Return the relations and attributes that ``may_deny``, under both names if the version renames them."""
        entities = self._schema.entities.values()
        stored = ((each.name, name) for each in entities for name in (*each.relations, *each.attributes))
        found = set(filter(self.may_deny, stored))
        return found | {old for old, new in self._new_names.names.items() if (old[0], new) in found}

    def only_denies(self, kind: MemberKind) -> bool:
        """Return whether the rows of a member may be bans, and are safe to write before all other rows.

        They may satisfy a permission such as ``blocked`` in ``viewer not blocked``, if nothing can deny that one.
        """
        kind = kind[0], self._new_names.name(*kind)
        return self.may_deny(kind) and (kind, True) not in self._allowing

    @cached_property
    def _allowing(self) -> frozenset[tuple[MemberKind, bool]]:
        """Each member with True if more of its rows can allow more, and with False if fewer can."""
        reverse = self._reverse
        uses = [(source, edge) for source, edges in (*reverse.edges.items(), *reverse.arrows.items()) for edge in edges]
        deniable = _leading_to((edge.kind for _, edge in uses if edge.negates), ((e.kind, s) for s, e in uses))
        return _leading_to(
            ((edge.kind, True) for _, edge in uses if edge.kind in deniable or edge.kind not in self._excludable),
            (((source, more != edge.negates), (edge.kind, more)) for source, edge in uses for more in (True, False)),
        )

    def is_only_excluded(self, kind: MemberKind) -> bool:
        """Return whether every use of a member leads to an exclusion."""
        return kind in self._excludable and kind not in self._also_granting

    def leads_to_exclusion(self, edge: Edge) -> bool:
        """Return whether an edge is behind a ``not``, or the schema has a path from its end to one."""
        return edge.negates or edge.kind in self._excludable

    def may_ban_others(self, entity_type: str) -> bool:
        """Return whether the rows of such an entity can deny access to other subjects, as a blocked group's do."""
        edges = (edge for (kind, _), own in self._reverse.edges.items() if kind == entity_type for edge in own)
        return any(edge.via and self.leads_to_exclusion(edge) for edge in edges)

    def denied_by(self, *, added: Iterable[MemberKind] = (), removed: Iterable[MemberKind] = ()) -> set[MemberKind]:
        """Return the permissions that someone may lose if rows of some members are added, and of others removed."""
        return self.granted_by(added=removed, removed=added)

    def granted_by(self, *, added: Iterable[MemberKind] = (), removed: Iterable[MemberKind] = ()) -> set[MemberKind]:
        """Return the permissions that someone may gain if rows of some members are added, and of others removed."""
        stack = [*((member, True) for member in added), *((member, False) for member in removed)]
        edges = self._reverse.edges
        arrows = self._reverse.arrows
        stack += [(edge.kind, grows != edge.negates) for member, grows in stack for edge in arrows.get(member, ())]
        seen = set(stack)
        while stack:
            member, grows = stack.pop()
            found = {(edge.kind, grows != edge.negates) for edge in edges.get(member, ())} - seen
            seen |= found
            stack += found
        members = (member for member, grows in seen if grows and member[0] in self._schema.entities)
        return set(filter(self._reverse.is_permission, members))


class Exclusions(NamedTuple):
    """The members that some relations or permissions depend on behind a ``not``, or through a rule.

    Attributes:
        are_plain: Whether no rule and no further ``not`` stands behind a ``not``.
    """

    members: frozenset[MemberKind]
    are_plain: bool


def exclusions_of(schema: CompiledSchema, members: Iterable[MemberKind]) -> Exclusions:
    """Return what restricts some members, directly or through others."""
    seen: set[tuple[MemberKind, int]] = set()
    are_plain = True
    stack = [(member, 0) for member in members]
    while stack:
        one = stack.pop()
        (kind, name), negations = one
        definition = schema.entities.get(kind)
        if one in seen or definition is None:
            continue
        seen.add(one)
        usersets = (target for target in definition.relations.get(name, ()) if target.relation)
        stack += [((target.type, target.relation), negations) for target in usersets]
        leaves = negated_leaves(definition.permissions[name]) if name in definition.permissions else ()
        for leaf, further in leaves:
            # Only none, one and more matter. Without the cap, a cycle through a ``not`` would never repeat a state.
            negated = min(2, negations + further)
            are_plain = are_plain and not (negated > 1 or (negated and isinstance(leaf, RuleCall)))
            match leaf:
                case Arrow(relation, below):
                    ends = definition.relations[relation]
                    # The relation that an arrow follows counts too: a new link can bring in an exclusion.
                    stack += [((kind, relation), negated), *(((end.type, below), negated) for end in ends)]
                case SubjectArrow(subject_type, below):
                    stack.append(((subject_type, below), negated))
                case RuleCall(_, arguments):
                    stack += [((kind, argument), 1) for argument in arguments]
                case _:
                    stack.append(((kind, leaf.name), negated))
    return Exclusions(frozenset(one for one, negations in seen if negations), are_plain)


def _uses_of(kind: MemberKind, reverse: ReverseSchema) -> list[Edge]:
    return [*reverse.edges.get(kind, ()), *reverse.arrows.get(kind, ())]


def _leading_to[T](ends: Iterable[T], steps: Iterable[tuple[T, T]]) -> frozenset[T]:
    """Return the ends, and all members from which steps lead to one of them."""
    sources: dict[T, list[T]] = defaultdict(list)
    for source, target in steps:
        sources[target].append(source)
    found = set(ends)
    stack = list(found)
    while stack:
        new = set(sources[stack.pop()]) - found
        found |= new
        stack += new
    return frozenset(found)
