"""Tells which changes of memberships take access away, by how the rows in Ringward use each group.

If a schema can both grant and ban a type of groups, all its memberships are mixed rows. But joining a group is a ban
only if that group is banned, and leaving it is a revocation only if it is granted something.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator

from ..rows import Cursor, Difference, Row, StoredRows
from .denials import Denials, entity_of, subject_of
from .tables import BATCH_SIZE, batches, by_type


def restricting_changes(found: Collection[Difference], stored: StoredRows, denials: Denials) -> set[Difference]:
    """Return the changes of mixed rows that count as bans or revocations.

    A new value always does, since it may take access away, and a link that an arrow follows never. A group that joins
    or leaves another counts only if that cannot also give access.
    """
    mixed = [each for each in found if each.is_of(denials.mixed)]
    if not (changes := {each for each in mixed if each.subject_relation or not denials.is_link(each)}):
        return set()
    joins = {each for each in changes if each.subject_type and each.stored is None}
    leavings = {each for each in changes if each.subject_type and each.wanted is None}
    nested = {each for each in changes if each.subject_relation}
    banned = _used({each.entity for each in joins | nested}, stored, denials, denials.bans, denials.excluding_types)
    banned.update(each.subject for each in found if each.sets(denials.bans))
    asked = {each.entity for each in leavings | nested}
    granted = _used(asked, stored, denials, denials.granting, denials.deciding_types)
    return (
        (changes - joins - leavings - nested)
        | {each for each in joins if each.entity in banned and not (each in nested and each.entity in granted)}
        | {each for each in leavings if each.entity in granted and not (each in nested and each.entity in banned)}
    )


def _used(
    groups: set[str], stored: StoredRows, denials: Denials, members: Collection[str], types: Collection[str]
) -> set[str]:
    """Return the groups that have one of some types, are subjects of some members, or are nested in such a group."""
    used = set[str]()
    inner = defaultdict(set)
    seen = level = groups
    while level:
        outer = set[str]()
        for kind, ids in by_type(level).items():
            unused = set() if kind in types else {*ids}
            for member in denials.relations_to(kind):
                if member in members or (member in denials.mixed and member.partition(".")[0] in types):
                    unused.difference_update(_subjects(stored, member, kind, {*unused}))
                elif member in denials.mixed:
                    for row in (row for part in batches(unused) for row in _read(stored, member, kind, part)):
                        inner[entity_of(row)].add(subject_of(row))
                        outer.add(entity_of(row))
            used.update(f"{kind}:{each}" for each in ids - unused)
        level = outer - seen
        seen = seen | outer
    level = {*used}
    while level:
        level = {each for group in level for each in inner[group]} - used
        used |= level
    return used & groups


def _subjects(stored: StoredRows, member: str, kind: str, ids: set[str]) -> Iterator[str]:
    """Yield the ids that are subjects of a relation, without reading all rows of a group that has very many."""
    while ids:
        cursor = Cursor(BATCH_SIZE, "")
        found = {row[4] for row in _read(stored, member, kind, [*ids], cursor)}
        yield from found
        ids = ids - found if cursor.token else set()


def _read(stored: StoredRows, member: str, kind: str, ids: list[str], cursor: Cursor | None = None) -> Iterator[Row]:
    entity_type, _, relation = member.partition(".")
    subject = {"type": kind, "ids": ids}
    return stored.relationships(cursor, entity={"type": entity_type}, relation=relation, subject=subject)
