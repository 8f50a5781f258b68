"""Orders the deliveries of linked entities, so that none is outside both its old and its new bans.

A *link* is a relationship through which an entity gets the bans of another, such as the ``parent`` of a document, or
the ban of a group. If the key of a folder changes, three deliveries are needed, in this order:

1. The new id gets its bans.
2. The folder's documents move to the new id.
3. The old id loses its bans.

An entity that comes too early gets a fault, so that withholding.py only takes its access away. It *waits* while the
other entity's change is on its way. If that change was refused or not recorded, the entity is refused too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ..rows import Difference, Row, fits_one_call
from .denials import Denials
from .selections import read_wanted, without_rows
from .tables import Database, Mark, batches, undelivered_marks
from .wanted import WantedRows
from .withholding import LACKS_BAN

_LINKED = "it is linked to"


class Hold(NamedTuple):
    """A fault, as in ``WantedRows``, that follows from another entity.

    Attributes:
        waits: Whether it will end by itself.
        is_deleted: Whether it keeps a row of a deleted entity.
    """

    fault: Row
    waits: bool
    is_deleted: bool = False

    @property
    def entity(self) -> str:
        """The entity that it holds."""
        return _entity(self.fault)


@dataclass(frozen=True, slots=True)
class LinkOrder:
    """Finds the entities of one delivery that come too early.

    Attributes:
        leased: The entities of the delivery.
        found: Its differences.
    """

    database: Database
    denials: Denials
    leased: Collection[str]
    found: Sequence[Difference]

    def of_linking(self, wanted: WantedRows, marks: Collection[Mark]) -> Iterator[Hold]:
        """Yield a hold for each entity whose links change while it has one to an entity that may lack a ban."""
        kinds = {kind for kind, each in self.database.declarations.items() if each.sources}
        changes = [each for each in self.found if each.subject_type in kinds]
        # An earlier delivery has written the new links of these, and withheld the rest.
        held = {each.entity for each in marks if each.due_at and (not each.error or each.error.startswith(_LINKED))}
        held &= {each.entity for each in self.found}
        changed = held | {each.entity for each in changes}
        links = [row for row in wanted.rows if row[3] in kinds and _entity(row) in changed]
        # Later changes are not waited for, since a busy entity always has some.
        newest = max((each.changed_at or 0 for each in marks), default=0)
        # One request changes all entities of the delivery at once, except those with faults.
        waits_for = {_entity(row): True for row in wanted.faults}
        if not fits_one_call(self.found):
            targets = {*map(_subject, links)}
            bans = (each for each in self.found if each.entity in targets and each.wanted is not None)
            waits_for |= {each.entity: True for each in bans if self.denials.may_deny(each)}
        for mark in self._marks_of({*map(_subject, links)}):
            if LACKS_BAN in mark.error:
                waits_for[mark.entity] = False
            # An entity that waits itself has got its bans. Waiting for it could form a cycle.
            elif not mark.due_at and (mark.changed_at or 0) <= newest:
                waits_for.setdefault(mark.entity, True)
        links = [row for row in links if _subject(row) in waits_for and _subject(row) != _entity(row)]
        relinked = held | {each.entity for each in changes if links and self.denials.is_link(each)}
        for row in (row for row in links if _entity(row) in relinked and self.denials.is_link(row)):
            # A fault without the subject's id lets the new link be written.
            reason = f"{_LINKED} {_subject(row)}, which is not delivered whole"
            yield Hold((row[0], row[1], row[2], row[3], "", row[5], reason), waits_for[_subject(row)])

    def of_deleted(
        self, gone: Collection[str], links: Collection[Row], *, read_again: Callable[[], Iterable[Row]]
    ) -> Iterator[Hold]:
        """Yield a hold for each ban of a deleted entity to which a link remains that the tables no longer have.

        Args:
            links: The stored rows of declared relations whose subject is among ``gone``.
            read_again: Returns those rows as they are now.
        """
        linked = {*map(_subject, links)}
        removals = (each for each in self.found if each.wanted is None and each.entity in linked)
        if not (bans := [each for each in removals if self.denials.may_deny(each)]):
            return
        with self.database.transaction(is_snapshot=True) as transaction:
            missing = without_rows(self.database, transaction, linked)
        links = [row for row in links if _subject(row) in missing and self.denials.is_link(row)]
        marks = self._marks_of({*map(_entity, links)})
        coming = {*self.leased} | {each.entity for each in marks if not each.error}
        marked = coming | {each.entity for each in marks}
        if stale := self._unwanted([row for row in links if _entity(row) not in marked]):
            # Another delivery may have removed these links, and then its marks, since they were read.
            stale &= {*read_again()}
        referrers = _referrers([row for row in links if _entity(row) in marked or row in stale], gone)
        stuck = {entity: min(names - coming, default="") for entity, names in referrers.items()}
        for each in (each for each in bans if each.entity in referrers):
            reason = f"it is deleted, but keeps its bans while {stuck[each.entity] or 'an entity'} is linked to it"
            yield Hold((*each[:6], reason), not stuck[each.entity], is_deleted=True)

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
        entities = {_entity(row) for row in links if row[0] in here}
        wanted = set[tuple[str, ...]]()
        for part in batches(entities):
            with database.transaction(is_snapshot=True) as transaction:
                _, rows, _ = read_wanted(database, transaction, [Mark(each, None) for each in part])
            wanted.update(row[:6] for row in rows)
        return {row for row in links if row[0] in here and row[:6] not in wanted}


def _referrers(links: Iterable[Row], gone: Collection[str]) -> dict[str, set[str]]:
    """Return the entities that are linked to each deleted one. One that is deleted too counts only if it has any."""
    of_gone: dict[str, list[Row]] = defaultdict(list)
    counting: list[Row] = []
    for row in links:
        (of_gone[_entity(row)] if _entity(row) in gone else counting).append(row)
    referrers = defaultdict(set)
    while counting:
        row = counting.pop()
        referrers[_subject(row)].add(_entity(row))
        counting += of_gone.pop(_subject(row), ())
    return referrers


def _entity(row: Row) -> str:
    return f"{row[0]}:{row[1]}"


def _subject(row: Row) -> str:
    return f"{row[3]}:{row[4]}"
