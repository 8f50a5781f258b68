"""Finds the entities that a refusal of another one affects.

A *link* is a relationship through which an entity gets the bans of another, such as the ``parent`` of a document, or
the ban of a group. If a folder may lack a ban, so may all that lies in it. And a deleted folder must keep its bans
while a document cannot leave it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from typing import NamedTuple

from ..rows import Difference, Row
from .denials import Denials, entity_of, subject_of
from .order import of_types
from .selections import Selection, read_wanted, without_rows
from .tables import Database, Mark, batches, by_type, undelivered_marks

LACKS_BAN = "the entity may lack a ban, so its new grants are withheld"
"""Ends the reason of such an entity's refusal."""

_INHERITS = "it inherits the bans of"


class Heirs(NamedTuple):
    """The entities that inherit the bans of one that may lack some.

    Attributes:
        reasons: By entity.
        entering: Those whose links change, unless the former ones led to the same entities that may lack a ban.
    """

    reasons: Mapping[str, str] = {}
    entering: Collection[str] = ()


@dataclass
class Links:
    """The links of the entities of one delivery.

    Attributes:
        leased: The entities of the delivery.
        found: Its differences.
        may_have_refusals: Whether the outbox may have a refused mark.
        gone: The entities that count as deleted.
        to_gone: The stored rows of declared relations whose subject is among those.
        read_to_gone: Returns those rows as they are now.
    """

    database: Database
    denials: Denials
    leased: Collection[str]
    found: Sequence[Difference]
    may_have_refusals: bool
    gone: Collection[str]
    to_gone: Collection[Row]
    read_to_gone: Callable[[], Iterable[Row]]

    def heirs_of(self, lacking: Collection[str]) -> Heirs:
        """Return the changed heirs of some entities that may lack a ban, and of those that the outbox has."""
        causes = {each for each in lacking if self.denials.is_linked(each)}
        if not self.found or not (causes or self._has_refused_linked):
            return Heirs()
        ancestors = cache(self._with_ancestors)
        causes |= {each.entity for each in self._refused_ancestors if not each.error.startswith(_INHERITS)}
        heirs = {each.entity for each in self._refused_ancestors} - causes
        # The former targets of each entity whose links change.
        former: dict[str, set[str]] = {}
        for each in filter(self.denials.is_link, self.found):
            former.setdefault(each.entity, set()).update([each.subject] if each.wanted is None else ())

        def causes_above(entity: str, targets: Iterable[str]) -> set[str]:
            above = {each for target in targets for each in ancestors(target)} - {entity}
            # An heir may lack its own links. But two heirs in a cycle must not outlast their cause.
            return (above & causes) | {each for each in above & heirs if entity not in ancestors(each)}

        while True:
            reasons = {}
            entering = set()
            for entity in {each.entity for each in self.found}:
                if after := causes_above(entity, self._targets[entity]):
                    reasons[entity] = f"{_INHERITS} {min(after)}, which is not delivered whole"
                    if entity in former and not after <= causes_above(entity, former[entity]):
                        entering.add(entity)
            if entering <= heirs:
                return Heirs(reasons, entering)
            heirs |= entering

    def kept_bans(self, staying: Collection[str]) -> list[Row]:
        """Return a fault for each ban of a deleted entity to which a link remains that the tables no longer have.

        Args:
            staying: The entities of the delivery whose links stay as they are.
        """
        linked = {*map(subject_of, self.to_gone)}
        removals = [each for each in self.found if each.wanted is None]
        if not (bans := [each for each in removals if each.entity in linked and self.denials.may_deny(each)]):
            return []
        with self.database.transaction(is_snapshot=True) as transaction:
            missing = without_rows(self.database, transaction, linked)
        links = [row for row in self.to_gone if subject_of(row) in missing and self.denials.is_link(row)]
        # order.py has the bans wait for the links that are about to go.
        leaving = {each[:6] for each in removals if each.entity not in staying}
        coming = {each.entity for each in self._marks_of({*map(entity_of, links)}) if not each.error}
        if stuck := self._unwanted([row for row in links if row[:6] not in leaving and entity_of(row) not in coming]):
            # Another delivery may have removed these links, and then its marks, since they were read.
            stuck &= {*self.read_to_gone()}
        referrers = _referrers(stuck, [row for row in links if entity_of(row) in self.gone])
        reason = "it is deleted, but keeps its bans while {} is linked to it"
        return [(*each[:6], reason.format(referrers[each.entity])) for each in bans if each.entity in referrers]

    @cached_property
    def _has_refused_linked(self) -> bool:
        if not (self.may_have_refusals and (kinds := self.denials.linked & self.database.declarations.keys())):
            return False
        with self.database.transaction(is_snapshot=True) as transaction:
            of_kinds, patterns = of_types(transaction, kinds)
            statement = f"SELECT 1 FROM ringward_outbox WHERE due_at > 0 AND error LIKE ? AND {of_kinds} LIMIT 1"  # noqa: S608
            return bool(transaction.execute(statement, [f"%{LACKS_BAN}", *patterns]))

    @cached_property
    def _refused_ancestors(self) -> list[Mark]:
        return [each for each in self._marks_of({*self._targets}) if each.error.endswith(LACKS_BAN)]

    @cached_property
    def _targets(self) -> Mapping[str, set[str]]:
        """What the tables link each entity to, for the changed entities and all their old and new ancestors."""
        database = self.database
        targets: dict[str, set[str]] = {}
        level = {each.entity for each in self.found} | {
            each.subject for each in filter(self.denials.is_link, self.found)
        }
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

    def _with_ancestors(self, entity: str) -> set[str]:
        found = set[str]()
        level = {entity}
        while level:
            found |= level
            level = {target for each in level for target in self._targets[each]} - found
        return found

    def _marks_of(self, entities: set[str]) -> list[Mark]:
        """Return the marks of those of the entities that are not part of this delivery."""
        if not (others := entities.difference(self.leased)):
            return []
        with self.database.transaction(is_snapshot=True) as transaction:
            return undelivered_marks(transaction, others)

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
