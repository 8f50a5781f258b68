"""Finds the kinds of stored rows by which a new schema version would widen access as a side effect.

An orphaned ban no longer denies, and a revived grant allows again, however old it is. Neither shows in the text of a
permission. This module only compares the schemas; the node counts the rows (``api/rpc/schema_guard.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind, ReverseSchema, reachable
from ringward.schema.orphans import DataKind, orphaned_kinds, revived_kinds
from ringward.schema.restrictions import Restrictions, exclusions_of


def lifted_bans(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of bans that the second version orphans, although it still means to exclude someone by them.

    That is so if their member still restricts, or if its permissions exclude another member in its place. If the
    version only removes the exclusion, its author wants the bans gone.
    """
    # A value of the wrong type makes a check fail, so the ban is not lifted.
    orphaned = [kind for kind in orphaned_kinds(before, after) if kind.attribute not in kind.after.attributes]
    if not orphaned:
        return
    old = Restrictions(before)
    new = Restrictions(after)
    change = SchemaPair(before, after)
    for kind in orphaned:
        if old.may_deny(kind.member) and (new.may_deny(change.name(kind.member)) or change.is_replaced(kind.member)):
            yield kind


def revived_grants(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of rows that only the second version admits, and that can allow something under it.

    A relation that no permission uses counts, since the next version may use it without reviving anything.
    """
    kinds = [*revived_kinds(before, after)]
    # If the new name was declared before its clause, rows may be stored under either name.
    timely = tuple(each for each in after.renames if each.declared_in(before) != [each.new])
    if timely != after.renames:
        kinds += revived_kinds(before, replace(after, renames=timely))
    if kinds:
        may_grant = Restrictions(after).may_grant
        distinct = {kind.pattern: kind for kind in kinds}.values()
        yield from (kind for kind in distinct if may_grant((kind.entity_type, after.new_names.name(*kind.member))))


def dropped_exclusion(before: CompiledSchema, after: CompiledSchema) -> tuple[MemberKind, MemberKind] | None:
    """Return a permission of both versions and a member that restricts it only in the first, if there is one."""
    name = SchemaPair(before, after).name
    for entity in before.entities.values():
        for permission in ((entity.name, each) for each in entity.permissions):
            if permission in after.reach:
                excluded = exclusions_of(before, [permission]).members
                if dropped := set(map(name, excluded)) - exclusions_of(after, [permission]).members:
                    return permission, min(dropped)
    return None


class SchemaPair:
    """Follows members from one version into a later one.

    Args:
        names_after: Returns the later names of a member, if the clauses of the two versions may not show all renames.
    """

    def __init__(
        self,
        before: CompiledSchema,
        after: CompiledSchema,
        *,
        names_after: Callable[[MemberKind], Iterable[MemberKind]] | None = None,
    ) -> None:
        self._names_after = names_after or (lambda member: [self.name(member)])
        self._before = before
        self._after = after
        self._reverse = ReverseSchema(before)
        self._names = {
            (rename.entity_type, rename.other(declared[0])): declared[0]
            for rename in (*before.renames, *after.renames)
            if len(declared := rename.declared_in(after)) == 1
        }
        self._new_exclusions: dict[frozenset[MemberKind], frozenset[MemberKind]] = {}

    def name(self, member: MemberKind) -> MemberKind:
        """Return the name that a member of the first version has in the second."""
        return member[0], self._names.get(member, member[1])

    def is_replaced(self, member: MemberKind) -> bool:
        """Return whether the permissions that used a member exclude stored rows that they did not exclude before."""
        return bool(self._newly_excluded(self._users(member)))

    def stand_ins(self, member: MemberKind) -> set[MemberKind]:
        """Return the stored members that permissions exclude instead of one which they no longer exclude."""
        member = member[0], self._before.new_names.name(*member)
        names = set(self._names_after(member))
        found: set[MemberKind] = set()
        for one in (frozenset({permission}) for permission in self._users(member)):
            was_excluded = member in exclusions_of(self._before, one).members
            if was_excluded and names.isdisjoint(exclusions_of(self._after, self._successors(one)).members):
                found |= self._newly_excluded(one)
        return found

    def _users(self, member: MemberKind) -> frozenset[MemberKind]:
        """Return the permissions of the first version that depend on a member."""
        starts = [edge.kind for edge in (*self._reverse.edges[member], *self._reverse.arrows[member])]
        return frozenset(filter(self._reverse.is_permission, reachable(starts, self._reverse.edges.__getitem__)))

    def _newly_excluded(self, permissions: frozenset[MemberKind]) -> frozenset[MemberKind]:
        """Return the relations and attributes that only the second version excludes from some permissions."""
        if permissions not in self._new_exclusions:
            members = exclusions_of(self._before, permissions).members
            earlier = {name for member in members for name in self._names_after(member)}
            added = exclusions_of(self._after, self._successors(permissions)).members - earlier
            entities = self._after.entities
            stored = (each for each in added if each[1] not in entities[each[0]].permissions)
            self._new_exclusions[permissions] = frozenset(stored)
        return self._new_exclusions[permissions]

    def _successors(self, permissions: frozenset[MemberKind]) -> Iterator[MemberKind]:
        """Yield the permissions that the second version keeps; for a removed one, the new permissions of its type."""
        for entity_type in {kind for kind, _ in permissions} & self._after.entities.keys():
            wanted = {name for kind, name in permissions if kind == entity_type}
            declared = self._after.entities[entity_type].permissions.keys()
            if not wanted <= declared:
                wanted |= declared - self._before.entities[entity_type].permissions.keys()
            yield from ((entity_type, name) for name in wanted & declared)
