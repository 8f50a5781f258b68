"""Writes the differences of a delivery in order, and withholds the new grants of an entity that may lack a ban.

The changes normally share one transaction, or at least those of each entity do. Only if that fails, or order.py has
one of them wait, does the schema matter, and the changes are made stage by stage. The mixed rows that a check can read
together still share one, however many they are.

An entity may lack a ban if Ringward refuses a row that can deny access, if the meaning of a row is unknown, or if it
inherits the bans of such an entity. Its revocations and its other bans are still written. So are its mixed rows, since
each may be a revocation or a ban too. Links have two exceptions:

- A new entity gets none, and no attributes, since they would only bring it grants.
- An entity keeps its former ones if a new one is refused, or leads to such a new entity. It would otherwise be under
  the bans of neither its old nor its new folders.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from ..periods import RowPeriod
from ..rows import CHANGES_PER_CALL, Difference, Row, StoredRows
from .denials import Denials, entity_of, member_of, subject_of
from .findings import Findings
from .groups import one_way_changes
from .links import Links
from .order import Admits, DeliveryStage

Repair = Callable[..., Iterable[tuple[Difference, str]]]
"""``StoredRows.repair``, with its required keywords given."""

type _Part = tuple[DeliveryStage, Difference]


class Holds(NamedTuple):
    """What the refusals of a delivery keep it from writing.

    Attributes:
        lacking: The entities that may lack a ban of their own.
        heirs: Those that may lack an inherited one, each with the reason.
        unlinked: Those of both that are new, and get no links.
        keeping: Those that keep their former links.
        kept: The faults that keep the bans of deleted entities.
        doubted: The entity and the subject of each fault. Its row may be the very ban that seems to be gone.
    """

    lacking: Collection[str] = ()
    heirs: Mapping[str, str] = {}
    unlinked: Collection[str] = ()
    keeping: Collection[str] = ()
    kept: Collection[Row] = ()
    doubted: Collection[tuple[str, str]] = ()


@dataclass(slots=True)
class Unwritten:
    """The changes that a delivery has not made.

    Attributes:
        refused: Those that Ringward refused, each with the reason.
        withheld: Those that ``holds`` covers.
        postponed: Those that must follow other deliveries, each with its stage.
    """

    refused: dict[Difference, str] = field(default_factory=dict)
    holds: Holds = field(default_factory=Holds)
    withheld: list[Difference] = field(default_factory=list)
    postponed: dict[Difference, DeliveryStage] = field(default_factory=dict)


@dataclass
class GuardedWrite:
    """The write of one delivery.

    Attributes:
        admits: None if no change must wait.
        lacking: Further entities that may lack a ban.
    """

    read: Findings
    links: Links
    admits: Admits | None
    denials: Denials
    node: StoredRows
    lacking: Collection[str]

    def run(self, repair: Repair) -> Unwritten:
        """Write the differences, except for those that are withheld or must wait."""
        found = self.read.differences
        holds = self._holds(self.read.refused)
        if self.admits is None:
            held = {*holds.lacking, *holds.heirs, *map(entity_of, self.read.faults)}
            if held.isdisjoint(each.entity for each in found) and not [*repair(found, keeps="all")]:
                return Unwritten(holds=holds)
            if not self._has_linked(found):
                failed = dict(repair([each for each in found if each.entity not in held], keeps="entities"))
                found = [each for each in found if each in failed or each.entity in held]
        parts = [part for each in found for part in self._parts_of(each)]
        left = Unwritten({**self.read.refused}, holds)
        # A later stage's change of a row replaces its restricting part.
        at_once = {each[:6]: each for each in self._admitted(parts, left)}
        if [*repair([*at_once.values()], keeps="all")]:
            return self._write_by_stage(parts, Unwritten({**self.read.refused}, holds), repair)
        return left

    def _write_by_stage(self, parts: Collection[_Part], left: Unwritten, repair: Repair) -> Unwritten:
        def record(refused: Iterable[tuple[Difference, str]]) -> None:
            if reasons := dict(refused):
                left.refused |= reasons
                left.holds = self._holds(left.refused)

        record(repair(self._admitted((each for each in parts if each[0] is DeliveryStage.RESTRICT), left)))
        mixed = [each for each in parts if each[1].is_of(self.denials.mixed)]
        if failed := self._write_mixed(self._admitted(mixed, left), repair):
            record(self.node.refusals([each for each in failed if each.wanted is not None]))
            rest = (each for each in mixed if each[1] in failed and each[1] not in left.refused)
            record(self._write_mixed(self._admitted(rest, left), repair).items())
        allowing = (each for each in parts if each[0] is DeliveryStage.ALLOW and not each[1].is_of(self.denials.mixed))
        record(repair(self._admitted(allowing, left)))
        return left

    def _write_mixed(self, changes: Sequence[Difference], repair: Repair) -> Mapping[Difference, str]:
        """Write mixed rows so that no check sees some without the others. Return the unwritten ones, with a reason."""
        if not self._has_linked(changes):
            return dict(repair(changes, keeps="entities", is_unlimited=True))
        # Most memberships need not count towards the node's limit.
        is_large = len(changes) > CHANGES_PER_CALL
        first, last = one_way_changes(changes, self.node, self.denials) if is_large else ((), ())
        together = [each for each in changes if each not in first and each not in last]
        failed = dict(repair([each for each in changes if each in first]))
        if failed := failed or dict(repair(together, keeps="all", is_unlimited=True)):
            return dict.fromkeys((each for each in changes if each not in first), next(iter(failed.values()))) | failed
        return dict(repair([each for each in changes if each in last]))

    def _admitted(self, parts: Iterable[_Part], left: Unwritten) -> list[Difference]:
        """Return the changes that may be written, given the holds of ``left``, and add the others to it."""
        admitted = []
        for stage, change in parts:
            if self._is_withheld(change, stage, left.holds):
                left.withheld.append(change)
            elif self.admits is None or self.admits(change, stage):
                admitted.append(change)
            elif stage is not DeliveryStage.RESTRICT:  # catch_up.py has written those
                left.postponed[change] = stage
        return admitted

    def _has_linked(self, changes: Iterable[Difference]) -> bool:
        return any(self.denials.is_linked(self.read.owner_of(each)) for each in changes)

    def _parts_of(self, change: Difference) -> Iterator[_Part]:
        denials = self.denials
        if change.is_of(denials.mixed) and self._is_new(change.entity) and not denials.is_linked(change.entity):
            # It has no access to lose, and passes no bans on.
            yield DeliveryStage.ALLOW, change
        elif change.is_of(denials.mixed):
            yield DeliveryStage.MIXED, change
        elif change.is_of(denials.bans) or change.is_of(denials.granting):
            if part := _restricting_part(change, is_ban=change.is_of(denials.bans)):
                yield DeliveryStage.RESTRICT, part
            if part != change:
                yield DeliveryStage.ALLOW, change
        else:
            yield DeliveryStage.RESTRICT, change

    def _is_new(self, entity: str) -> bool:
        """Return whether Ringward has only those rows of an entity that a hold lets through."""
        return entity in self.read.whole and entity not in self._known

    @cached_property
    def _known(self) -> set[str]:
        denials = self.denials
        rows = (row for row in self.read.stored if member_of(row) not in denials.bans)
        return {entity_of(row) for row in rows if not (row[3] and denials.may_deny(row)) or denials.is_link(row)}

    def _is_withheld(self, change: Difference, stage: DeliveryStage, holds: Holds) -> bool:
        if stage is DeliveryStage.ALLOW:
            return change.entity in holds.lacking or change.entity in holds.heirs
        if not change.is_of(self.denials.mixed):
            return False
        if not change.subject_type:
            return change.entity in holds.unlinked
        held = holds.keeping if change.wanted is None else holds.unlinked
        is_doubted = (change.entity, change.subject) in holds.doubted
        return is_doubted or (change.entity in held and self.denials.is_link(change))

    def _holds(self, refused: Collection[Difference]) -> Holds:
        denials = self.denials
        # An unknown value is harmless if its attribute can deny nothing.
        unwritten: list[Row | Difference] = [
            *(row for row in self.read.faults if row[3] or member_of(row) not in denials.granting),
            *(each for each in refused if not (each.is_removal or each.is_of(denials.granting))),
        ]
        lacking = {*self.lacking, *map(entity_of, unwritten)}
        heirs = self.links.heirs_of(lacking, is_new=self._is_new)
        unlinked = {*filter(self._is_new, (*lacking, *heirs.reasons))}
        keeping = {entity_of(row) for row in unwritten if member_of(row) in denials.mixed and denials.is_link(row)}
        keeping.update(heirs.cut_off)
        kept = self.links.kept_bans(keeping)
        doubted = {(entity_of(row), subject_of(row)) for row in (*self.read.faults, *kept)}
        return Holds(lacking | {*map(entity_of, kept)}, heirs.reasons, unlinked, keeping, kept, doubted)


def _restricting_part(change: Difference, *, is_ban: bool) -> Difference | None:
    """Return as much of a change of a ban or a grant as takes access away; None if it only allows more."""
    if change.wanted is None or change.stored is None or not change.subject_type:
        return change if change.is_removal != is_ban else None
    old = RowPeriod.parse(change.stored)
    new = RowPeriod.parse(change.wanted)
    if is_ban:
        period = RowPeriod(min(old.start, new.start), max(old.end, new.end))
    else:
        period = RowPeriod(max(old.start, new.start), min(old.end, new.end))
    if period == old:
        return None
    return change._replace(wanted=period.text if period.start < period.end else None)
