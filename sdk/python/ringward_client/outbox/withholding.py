"""Writes the differences of a delivery in order, and withholds the new grants of an entity that may lack a ban.

The changes normally share one transaction, or at least those of each entity do. Only if that fails, or order.py has
one of them wait, does the schema matter, and the changes are made stage by stage. Each group of mixed rows still
shares one.

An entity may lack a ban if Ringward refuses a row that can deny access, if the meaning of a row is unknown, or if it
inherits the bans of such an entity. Its revocations and its other bans are still written. So are its mixed rows, since
each may be a revocation or a ban too. Links have two exceptions:

- A new entity gets none, and no attributes, since they would only bring it grants.
- An entity keeps its former ones if a new one is refused, or leads to such a new entity. It would otherwise be under
  the bans of neither its old nor its new folders.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from ..periods import RowPeriod
from ..rows import Difference, Row, StoredRows
from .denials import Denials, entity_of, member_of, subject_of
from .groups import restricting_changes
from .links import Links
from .mixed_changes import inseparable, split_until
from .order import DeliveryStage, Order, TurnClaim

Repair = Callable[..., Iterable[tuple[Difference, str]]]
"""``StoredRows.repair``, with its required keywords given."""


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
        postponed: Those that must follow other deliveries, and ``waiting`` the next stage of each of their entities.
    """

    refused: dict[Difference, str] = field(default_factory=dict)
    holds: Holds = field(default_factory=Holds)
    withheld: list[Difference] = field(default_factory=list)
    postponed: list[Difference] = field(default_factory=list)
    waiting: Mapping[str, DeliveryStage] = field(default_factory=dict)


@dataclass
class GuardedWrite:
    """The write of one delivery.

    Attributes:
        links: Has the differences, which are in order of entity.
        stored: The rows that were read from Ringward, and ``whole`` the entities of which all declared ones were.
        faults: As in ``WantedRows``.
        lacking: Further entities that may lack a ban.
        emptied: The deleted entities for which the tables produce no row.
    """

    links: Links
    order: Order
    denials: Denials
    node: StoredRows
    stored: Collection[Row]
    whole: Collection[str]
    faults: Collection[Row]
    lacking: Collection[str]
    emptied: Collection[str]

    def run(self, repair: Repair) -> Unwritten:
        """Write the differences, except for those that are withheld or must wait."""
        found = self.links.found
        owners = {owner_of(each, self.links.leased) for each in found}
        self.order.look_ahead(owners)
        if self.order.is_behind(owners):
            others = (each for each in found if any(stage < DeliveryStage.ALLOW for stage, _ in self._parts_of(each)))
            allowing = owners - {owner_of(each, self.links.leased) for each in others} - {*map(entity_of, self.faults)}
            self.order.wait_briefly(owners, allowing=allowing)
        holds = self._holds({})
        held = {*holds.lacking, *holds.heirs, *map(entity_of, self.faults)}
        if not self.order.is_behind(owners):
            if held.isdisjoint(each.entity for each in found) and not [*repair(found, keeps="all")]:
                return Unwritten(holds=holds)
            if not any(map(self.denials.is_linked, owners)):
                failed = dict(repair([each for each in found if each.entity not in held], keeps="entities"))
                found = [each for each in found if each in failed or each.entity in held]
        left = Unwritten(holds=holds)
        # A later stage's change of a row replaces its restricting part.
        at_once = {each[:6]: each for _, changes in self._stages(found, left) for each in changes}
        if [*repair([*at_once.values()], keeps="all")]:
            return self._write_by_stage(found, Unwritten(holds=holds), repair)
        return left

    def _write_by_stage(self, found: Collection[Difference], left: Unwritten, repair: Repair) -> Unwritten:
        together: Collection[Difference] | None = None
        for stage, changes in self._stages(found, left):
            if stage.is_mixed and together is None:
                together = self._write_mixed(found, left.refused, repair)
            if refused := dict(repair([each for each in changes if each not in (together or ())])):
                left.refused |= refused
                left.holds = self._holds(left.refused)
        return left

    def _write_mixed(
        self, found: Collection[Difference], refused: Collection[Difference], repair: Repair
    ) -> set[Difference]:
        """Write the mixed rows that Ringward accepts, each of their groups in one request, and return them."""

        def mixed(without: Collection[Difference]) -> list[Difference]:
            stages = self._stages(found, Unwritten(holds=self._holds(without)))
            return [each for stage, changes in stages if stage.is_mixed for each in changes if each not in without]

        changes = mixed(refused)
        if unwritable := dict(repair([each for each in changes if each.wanted is not None], is_trial=True)):
            changes = mixed({*refused, *unwritable})
        owners = ((owner_of(each, self.links.leased), each) for each in changes)
        timed = ((owner, self.order.times.span_of(owner, each), each) for owner, each in owners)
        written = set[Difference]()
        for part in _accepted(inseparable(timed, self.denials.is_linked), repair):
            written.update(part)
        return written

    def _stages(self, found: Iterable[Difference], left: Unwritten) -> Iterator[tuple[DeliveryStage, list[Difference]]]:
        """Yield the changes to write in each stage, given the holds at that time. Add the others to ``left``."""
        by_stage = defaultdict(list)
        for change in found:
            for stage, part in self._parts_of(change):
                by_stage[stage, self._rank_of(part, stage)].append((part, self._claim_of(part)))
        mixed = {claim for (stage, _), changes in by_stage.items() if stage.is_mixed for _, claim in changes if claim}
        turns = self.order.turns(mixed, lambda: self._split_until)
        left.waiting = turns.waiting
        for (stage, _), changes in sorted(by_stage.items()):
            admitted = []
            for each, claim in changes:
                if self._is_withheld(each, stage, left.holds):
                    left.withheld.append(each)
                elif claim is None or turns.admits(claim, stage):
                    admitted.append(each)
                else:
                    left.postponed.append(each)
            yield stage, admitted

    def _parts_of(self, change: Difference) -> Iterator[tuple[DeliveryStage, Difference]]:
        denials = self.denials
        if change.is_of(denials.mixed) and self._is_new(change.entity) and not denials.is_linked(change.entity):
            # It has no access to lose, and passes no bans on.
            yield DeliveryStage.ALLOW, change
        elif change.is_of(denials.mixed):
            is_removed = change.wanted is None and change.subject_type
            yield DeliveryStage.REMOVE_MIXED if is_removed else DeliveryStage.ADD_MIXED, change
        elif change.is_of(denials.bans) or change.is_of(denials.granting):
            if part := _restricting_part(change, is_ban=change.is_of(denials.bans)):
                yield DeliveryStage.RESTRICT, part
            if part != change:
                yield DeliveryStage.ALLOW, change
        else:
            yield DeliveryStage.RESTRICT, change

    def _rank_of(self, change: Difference, stage: DeliveryStage) -> int:
        """Order the changes of a stage, so that the refusal of a link or a mixed row still withholds the others."""
        if stage is DeliveryStage.RESTRICT or not change.is_of(self.denials.mixed):
            return 2
        return 0 if self.denials.is_link(change) else 1

    def _is_new(self, entity: str) -> bool:
        """Return whether Ringward has only those rows of an entity that a hold lets through."""
        return entity in self.whole and entity not in self._known

    @cached_property
    def _known(self) -> set[str]:
        denials = self.denials
        rows = (row for row in self.stored if member_of(row) not in denials.bans)
        return {entity_of(row) for row in rows if not (row[3] and denials.may_deny(row)) or denials.is_link(row)}

    def _claim_of(self, change: Difference) -> TurnClaim | None:
        """Return None for a change that need not wait, since no check will read both its entity and another one."""
        owner = owner_of(change, self.links.leased)
        if owner in self.emptied and not self.denials.is_linked(owner):
            return None
        return TurnClaim(owner, self.order.times.span_of(owner, change), change in self._urgent)

    @cached_property
    def _split_until(self) -> float | None:
        database = self.links.database
        with database.transaction(is_snapshot=True) as transaction:
            return split_until(database, transaction, self.denials)

    @cached_property
    def _urgent(self) -> set[Difference]:
        """The changes of mixed rows that are just bans or revocations, if any could have to wait."""
        links = self.links
        if not self.order.is_behind(owner_of(each, links.leased) for each in links.found):
            return set()
        of_remaining = [each for each in links.found if each.entity not in links.gone]
        return restricting_changes(of_remaining, self.node, self.denials)

    def _is_withheld(self, change: Difference, stage: DeliveryStage, holds: Holds) -> bool:
        if stage is DeliveryStage.ALLOW:
            return change.entity in holds.lacking or change.entity in holds.heirs
        if not change.is_of(self.denials.mixed):
            return False
        if not change.subject_type:
            return change.entity in holds.unlinked
        held = holds.keeping if stage is DeliveryStage.REMOVE_MIXED else holds.unlinked
        is_doubted = (change.entity, change.subject) in holds.doubted
        return is_doubted or (change.entity in held and self.denials.is_link(change))

    def _holds(self, refused: Collection[Difference]) -> Holds:
        denials = self.denials
        # An unknown value is harmless if its attribute can deny nothing.
        unwritten: list[Row | Difference] = [
            *(row for row in self.faults if row[3] or member_of(row) not in denials.granting),
            *(each for each in refused if not (each.is_removal or each.is_of(denials.granting))),
        ]
        lacking = {*self.lacking, *map(entity_of, unwritten)}
        heirs = self.links.heirs_of(lacking, is_new=self._is_new)
        unlinked = {*filter(self._is_new, (*lacking, *heirs.reasons))}
        keeping = {entity_of(row) for row in unwritten if member_of(row) in denials.mixed and denials.is_link(row)}
        keeping.update(heirs.cut_off)
        kept = self.links.kept_bans(keeping)
        doubted = {(entity_of(row), subject_of(row)) for row in (*self.faults, *kept)}
        return Holds(lacking | {*map(entity_of, kept)}, heirs.reasons, unlinked, keeping, kept, doubted)


def owner_of(row: Difference, leased: Collection[str]) -> str:
    """Return the entity on whose behalf a row is delivered: the row's own entity, or else its deleted subject."""
    return row.entity if row.entity in leased else row.subject


def _accepted(groups: Sequence[Sequence[Difference]], repair: Repair) -> Iterator[Sequence[Difference]]:
    """Write groups of mixed rows in their order, and yield what is written, until Ringward refuses a row.

    A group that is too large for one request gets its new rows first.
    """
    pending = [groups]
    while pending:
        part = pending.pop()
        changes = [each for group in part for each in group]
        if [*repair(changes, keeps="all")]:
            if len(part) > 1:
                pending += part[len(part) // 2 :], part[: len(part) // 2]
                continue
            removals = [each for each in changes if each.wanted is None and each.subject_type]
            if [*repair([each for each in changes if each.wanted is not None or not each.subject_type])]:
                return
            if [*repair(removals)]:
                return
        yield changes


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
