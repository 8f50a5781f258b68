"""Finds the entities that a refusal of another one affects.

A *link* is a relationship through which an entity gets the bans of another, such as the ``parent`` of a document, or
the ban of a group. If a folder may lack a ban, so may all that lies in it. And a deleted folder must keep its bans
while a document cannot leave it.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from typing import NamedTuple

from ..rows import Difference, Row
from .denials import Denials, entity_of, subject_of
from .selections import Selection, read_wanted, without_rows
from .tables import Database, Mark, batches, by_type, of_types, undelivered_marks

LACKS_BAN = "the entity may lack a ban, so its new grants are withheld"
"""Ends the reason of such an entity's refusal."""

LACKS_LINKS = f"it gets no links yet, and {LACKS_BAN}"
"""Does so if the entity's links are withheld too."""

_INHERITS = "it inherits the bans of"
_KEEPS = "it is deleted, but keeps its bans while"


class Heirs(NamedTuple):
    """The entities that inherit the bans of one that may lack some.

    Attributes:
        reasons: By entity.
        cut_off: Those that inherit through a new entity, which has no links yet and so passes no bans on.
    """

    reasons: Mapping[str, str] = {}
    cut_off: Collection[str] = ()


@dataclass
class Links:
    """The links of the entities of one delivery.

    Attributes:
        leased: The entities of the delivery.
        marks: Those that it has read.
        found: Its differences.
        may_have_refusals: Whether the outbox may have a refused mark.
        gone: The entities that count as deleted.
        to_gone: The stored rows of declared relations whose subject is among those.
        read_to_gone: Returns those rows as they are now.
    """

    database: Database
    denials: Denials
    leased: Collection[str]
    marks: Collection[Mark]
    found: Sequence[Difference]
    may_have_refusals: bool
    gone: Collection[str]
    to_gone: Collection[Row]
    read_to_gone: Callable[[], Iterable[Row]]

    def heirs_of(self, lacking: Collection[str], *, is_new: Callable[[str], bool]) -> Heirs:
        """Return the changed heirs of some entities that may lack a ban, and of those that the outbox has."""
        causes = {each for each in lacking if self.denials.is_linked(each)}
        if not self.found or not (causes or self._has_refused_linked):
            return Heirs()
        ancestors = cache(self._ancestors)
        unlinked = {each for each in causes if each not in self.leased or is_new(each)}
        unlinked |= {each.entity for each in self._refused_ancestors if each.error.endswith(LACKS_LINKS)}
        causes |= {each.entity for each in self._refused_ancestors if not each.error.startswith(_INHERITS)}
        reasons = {}
        above = {}
        for entity in {each.entity for each in self.found}:
            above[entity] = {each for target in self._targets[entity] for each in ancestors(target)} - {entity}
            # An heir without links counts as a cause itself. But two of them in a cycle must not outlast the real one.
            heirs = {each for each in above[entity] & unlinked if entity not in ancestors(each)}
            if found := (above[entity] & causes) or heirs:
                reasons[entity] = f"{_INHERITS} {min(found)}, which is not delivered whole"
        unlinked.update(filter(is_new, reasons))
        return Heirs(reasons, {each for each in reasons if not unlinked.isdisjoint(above[each])})

    def kept_bans(self, keeping: Collection[str]) -> list[Row]:
        """Return a fault for each ban of a deleted entity to which a link remains that the tables no longer have.

        Args:
            keeping: The entities of the delivery that keep their former links.
        """
        linked = {*map(subject_of, self.to_gone)}
        removals = [each for each in self.found if each.wanted is None]
        if not (bans := [each for each in removals if each.entity in linked and self.denials.may_deny(each)]):
            return []
        with self.database.transaction(is_snapshot=True) as transaction:
            missing = without_rows(self.database, transaction, linked)
        links = [row for row in self.to_gone if subject_of(row) in missing and self.denials.is_link(row)]
        # order.py has the bans wait for the links that are about to go.
        leaving = {each[:6] for each in removals if each.entity not in keeping}
        unread = {*self._marks_of({*map(entity_of, links)})}.difference(self.marks)
        coming = {each.entity for each in unread if not each.error}
        if stuck := self._unwanted([row for row in links if row[:6] not in leaving and entity_of(row) not in coming]):
            # Another delivery may have removed these links, and then its marks, since they were read.
            stuck &= {*self.read_to_gone()}
        referrers = _referrers(stuck, [row for row in links if entity_of(row) in self.gone])
        reason = _KEEPS + " {} is linked to it"
        return [(*each[:6], reason.format(referrers[each.entity])) for each in bans if each.entity in referrers]

    @cached_property
    def _has_refused_linked(self) -> bool:
        if not (self.may_have_refusals and (kinds := self.denials.linked & self.database.declarations.keys())):
            return False
        with self.database.transaction(is_snapshot=True) as transaction:
            of_kinds, patterns = of_types(transaction, kinds)
            statement = f"SELECT 1 FROM ringward_outbox WHERE due_at > 0 AND error LIKE ? AND {of_kinds} LIMIT 1"
            return bool(transaction.execute(statement, [f"%{LACKS_BAN}", *patterns]))

    @cached_property
    def _refused_ancestors(self) -> list[Mark]:
        return [each for each in self._marks_of(self._targets.keys() - self.leased) if each.error.endswith(LACKS_BAN)]

    @cached_property
    def _targets(self) -> Mapping[str, set[str]]:
        """What the tables link each entity to, for the changed entities and all their ancestors."""
        database = self.database
        targets: dict[str, set[str]] = {}
        level = {each.entity for each in self.found}
        with database.transaction(is_snapshot=True) as transaction:
            while level:
                targets |= {each: set() for each in level}
                for kind, ids in (pair for part in batches(level) for pair in by_type(part).items()):
                    declaration = database.declarations.get(kind)
                    if declaration and (links := self.denials.links_of(declaration)) and database.stores(declaration):
                        for row in Selection(declaration._replace(sources=links), ids).wanted(transaction):
                            targets[entity_of(row)].add(subject_of(row))
                level = {target for each in level for target in targets[each]} - targets.keys()
        return targets

    def _ancestors(self, entity: str) -> set[str]:
        """Return an entity and all that it inherits bans from."""
        found = set[str]()
        level = {entity}
        while level:
            found |= level
            level = {target for each in level for target in self._targets[each]} - found
        return found

    def _marks_of(self, entities: set[str]) -> list[Mark]:
        if not entities:
            return []
        with self.database.transaction(is_snapshot=True) as transaction:
            return undelivered_marks(transaction, entities)

    def _unwanted(self, links: Collection[Row]) -> set[Row]:
        """Return those of the links that the tables of this database should produce, and don't."""
        database = self.database
        here = {kind for kind in {row[0] for row in links} if database.stores(database.declarations[kind])}
        wanted = set[tuple[str, ...]]()
        for part in batches({entity_of(row) for row in links if row[0] in here}):
            with database.transaction(is_snapshot=True) as transaction:
                _, rows, _ = read_wanted(database, transaction, [Mark(each, None) for each in part])
            wanted.update(row[:6] for row in rows)
        return {row for row in links if row[0] in here and row[:6] not in wanted}


def wake_dependents(database: Database) -> None:
    """Make the entities due that are refused only because of others, since one of those has been corrected."""
    with database.transaction() as transaction:
        of_kinds, patterns = of_types(transaction, database.declarations)
        statement = (
            f"UPDATE ringward_outbox SET due_at = 1 WHERE due_at > 1 AND (error LIKE ? OR error LIKE ?) AND {of_kinds}"
        )
        transaction.execute(statement, [f"{_INHERITS} %", f"{_KEEPS} %", *patterns])


def _referrers(stuck: Iterable[Row], of_gone: Iterable[Row]) -> dict[str, str]:
    """Return an entity that stays linked to each deleted one. A deleted entity that is needed keeps its links too."""
    links = defaultdict(list)
    for row in of_gone:
        links[entity_of(row)].append(row)
    referrers: dict[str, str] = {}
    left = sorted(stuck, reverse=True)
    while left:
        row = left.pop()
        referrers.setdefault(subject_of(row), entity_of(row))
        left += links.pop(subject_of(row), ())
    return referrers
