"""Tells which changes of memberships only deny or only allow, by how the rows in Ringward use each group.

If a schema can both grant and ban a type of groups, all its memberships are mixed rows. But joining a group is just a
ban if that group is only banned, and leaving it is just a revocation if it is only granted something.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator

from ..periods import RowPeriod
from ..rows import Cursor, Difference, Row, StoredRows
from .denials import Denials, entity_of, subject_of
from .tables import BATCH_SIZE, batches, by_type


def restricting_changes(
    found: Collection[Difference], stored: StoredRows, denials: Denials, *, gone: Collection[str] = ()
) -> set[Difference]:
    """Return the changes of mixed rows that take access away, and give none.

    Args:
        gone: The deleted entities, which must keep their rows as long as their bans.
    """
    return one_way_changes([each for each in found if each.entity not in gone], stored, denials)[0]


def one_way_changes(
    found: Collection[Difference], stored: StoredRows, denials: Denials
) -> tuple[set[Difference], set[Difference]]:
    """Return the changes of mixed rows that give no access, and then the others that take none away.

    A value is never among them, nor is a link that an arrow follows.
    """
    mixed = (each for each in found if each.is_of(denials.mixed) and each.subject_type)
    if not (changes := {each for each in mixed if each.subject_relation or not denials.is_link(each)}):
        return set(), set()
    not_banned = changes - _used(changes, found, stored, denials, {*denials.bans, *denials.excluded})
    not_granted = changes - _used(changes, found, stored, denials, denials.granting | denials.deciding)
    joins = {each for each in changes if _covers(each.wanted, each.stored)}
    leaves = {each for each in changes if _covers(each.stored, each.wanted)}
    restricting = (joins & not_granted) - not_banned | (leaves & not_banned) - not_granted
    return restricting, (joins & not_banned) | (leaves & not_granted)


def _covers(period: str | None, other: str | None) -> bool:
    """Return whether a relationship holds whenever another does, given their values as in ``Difference``."""
    if period is None or other is None:
        return other is None
    outer = RowPeriod.parse(period)
    inner = RowPeriod.parse(other)
    return outer.start <= inner.start and inner.end <= outer.end


def _used(
    changes: Collection[Difference],
    found: Collection[Difference],
    stored: StoredRows,
    denials: Denials,
    members: Collection[str],
) -> set[Difference]:
    """Return the changes that are of some members, or whose group is a subject of those, perhaps through others.

    Args:
        found: All differences of the delivery. The rows that it writes count as stored.
    """
    # A group that is about to join another one may then be used in any way.
    used = {each.subject for each in found if each.sets(members) or each.sets(denials.mixed)}
    inner = defaultdict(set)
    seen = level = {each.entity for each in changes if not each.is_of(members)}
    while level:
        outer = set[str]()
        for kind, ids in by_type(level).items():
            unused = {*ids}
            for member in denials.relations_to(kind):
                if member in members:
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
    return {each for each in changes if each.is_of(members) or each.entity in used}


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
