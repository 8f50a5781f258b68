"""Compares all declared rows with Ringward, and repairs the differences.

Both sides are read whole, at different moments, so what differs is only a candidate. Each candidate's entity is then
compared again as a delivery does it, under a lease. So a change during the run is neither reported nor undone.

An entity that differs and has no row is repaired as its deletion would have been delivered; see missing_rows.py.

A repair follows the stages of order.py, each for all entities. But it revokes a grant together with the entity's new
ones, unless it may lift a ban or changes a linked entity. If a ban is refused, it only takes access away. Mixed rows
that must change together get marks, so that a catch-up writes them.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, groupby
from math import inf
from typing import NamedTuple

from ..declarations import Declaration, InvalidDeclaration, members_of
from ..rows import Comparison, Difference, Row, StoredRows, comparison
from .catch_up import caught_up
from .delivery import BatchResult, Delivery
from .denials import Denials
from .missing_rows import with_foreign_keys
from .order import DeliveryStage, marked_entities
from .remaining_marks import in_stage
from .resolution import resolve
from .selections import Selection, existing, without_rows
from .tables import (
    MAX_EXAMPLES,
    Database,
    Mark,
    Progress,
    add_marks,
    batches,
    remove_marks,
    save_progress,
    unresolved_marks,
)
from .wanted import FAULT
from .watches import comparison_marks, parts_of

MAX_DELETIONS = 1000

_WAIT_FOR_LEASE_S = 10.0
_PAUSE_S = 0.05
_MAX_UNSEEN = 100_000


class TooManyDeletions(Exception):
    """A repair would exceed a limit on deletions, so it was not made."""


@dataclass(slots=True)
class Reconciliation:
    """The result of a comparison.

    Attributes:
        compared: The number of the application's relationships and attributes.
        missing: How many of them Ringward lacks.
        extra: How many only Ringward has.
        differing: How many Ringward has with another value.
        undelivered: The number of entities that differ and wait in the outbox.
        refused: The number of entities that Ringward refused. The outbox has the reasons.
        examples: The first 100 differences.
        unseen: With ``shard``, some of the entities that have no row in this database.
        skipped: The types whose rows belong in another database.
        rejected_bans: The refused rows that may be bans, each with the reason.
        held_back: The number of changes that a repair has not made because of those.
    """

    compared: int = 0
    missing: int = 0
    extra: int = 0
    differing: int = 0
    undelivered: int = 0
    refused: int = 0
    examples: list[Difference] = field(default_factory=list)
    unseen: set[str] = field(default_factory=set)
    skipped: list[str] = field(default_factory=list)
    rejected_bans: list[str] = field(default_factory=list)
    held_back: int = 0

    @property
    def differences(self) -> int:
        """The total number of differences."""
        return self.missing + self.extra + self.differing

    def count(self, found: Difference) -> None:
        """Record a difference."""
        self.extra += found.wanted is None
        self.missing += found.stored is None
        self.differing += found.wanted is not None and found.stored is not None
        if len(self.examples) < MAX_EXAMPLES:
            self.examples.append(found)


@dataclass(frozen=True, slots=True)
class _Changes:
    """What a comparison has found, and a repair would change.

    Attributes:
        deleted: The entities without a row, which lose their undeclared relationships and attributes too.
        foreign: The entities without a row that stay as they are, since another shard may have them.
        doubtful_bans: The extra bans whose subject may be deleted or in another shard, each with the reason.
    """

    delivery: Delivery
    candidates: Comparison
    deleted: Collection[str] = ()
    foreign: Collection[str] = ()
    doubtful_bans: Mapping[Difference, str] = field(default_factory=dict)

    def deliver(
        self, only: Callable[[Difference], bool] | None = None, *, is_dry: bool = False
    ) -> Iterator[BatchResult]:
        """Compare the entities again, as ``Delivery.deliver_batch`` does."""
        differing = _entities_of(filter(only, self.candidates))
        others = (each for each in differing if each not in self.deleted and each not in self.foreign)
        results = self.delivery.deliver_waiting(
            chain(sorted(self.deleted), others), wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=is_dry, only=only
        )
        return caught_up(self.delivery, results, wait_s=_WAIT_FOR_LEASE_S)

    def may_remove(self, members: Collection[str]) -> bool:
        """Return whether a repair may remove a row of some members. A deleted entity may have rows of any."""
        return bool(members and self.deleted) or any(
            each.is_removal and each.is_of(members) for each in self.candidates
        )


class RepairOptions(NamedTuple):
    """What a repair may do.

    Attributes:
        allow_mass_deletion: Skip the test of ``Comparison.mass_deletion``.
        allow_rejected_bans: Write grants and lift bans even if a refused row may be a ban.
        holds_back_all: Whether such a row holds back the grants of all entities, and not only those of its own.
        writes_bans_anyway: Write the missing bans before raising TooManyDeletions.
        is_first_load: Whether the marked changes must wait for this repair, instead of preceding it.
    """

    max_deletions: int = MAX_DELETIONS
    allow_mass_deletion: bool = False
    allow_rejected_bans: bool = False
    holds_back_all: bool = True
    writes_bans_anyway: bool = False
    is_first_load: bool = False


def reconcile(  # noqa: PLR0913 - one argument for each option
    delivery: Delivery,
    *,
    repair: bool = False,
    max_deletions: int = MAX_DELETIONS,
    allow_mass_deletion: bool = False,
    allow_rejected_bans: bool = False,
    shard: bool = False,
    only: str = "",
    writes_bans_anyway: bool = False,
    on_difference: Callable[[Difference], object] = lambda _: None,
) -> Reconciliation:
    """Compare all declared rows with Ringward, and with ``repair`` write the differences.

    Raises InvalidDeclaration, TooManyDeletions and CallFailed. ``RepairOptions`` explains the other arguments.

    Args:
        shard: Compare only the entities with a row in this database, since others deliver to the tenant too.
        only: Compare only this type.
    """
    delivery.verify()
    database = delivery.database
    report = Reconciliation()
    declarations = _stored_here(database, only, report)
    with database.transaction(is_snapshot=True) as transaction:
        unresolved = unresolved_marks(transaction)
    resolve(database, {*unresolved.values()})
    options = RepairOptions(max_deletions, allow_mass_deletion, allow_rejected_bans, True, writes_bans_anyway)
    for result in compare(delivery, declarations, report, repair=options if repair else None, shard=shard):
        for each in result.differences:
            on_difference(each)
    # A complete repair has done the work of the marks for whole types, and makes earlier drift reports obsolete.
    if repair and not (only or report.undelivered or report.held_back):
        done = {mark for kind in database.declarations for mark in comparison_marks(kind, database.watches)}
        with database.transaction() as transaction:
            remove_marks(transaction, [number for number, entity in unresolved.items() if entity in done])
            save_progress(transaction, Progress(compared_at=time.time()), due_at=time.time())
    return report


def compare(
    delivery: Delivery,
    declarations: Collection[Declaration],
    report: Reconciliation,
    *,
    repair: RepairOptions | None,
    shard: bool,
    scanned: StoredRows | None = None,
) -> Iterator[BatchResult]:
    """Compare, and perhaps repair, the rows of some types. Yield the result of each batch, and add it to the report.

    Raises TooManyDeletions and CallFailed.

    Args:
        scanned: Makes the one read of all rows, which holds no lease and so may be slow.
    """
    if repair and repair.allow_rejected_bans:
        delivery = replace(delivery, withholds_grants=False)

    def wanted() -> Iterator[Row]:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            for declaration in declarations:
                yield from Selection(declaration).wanted(transaction)

    def stored() -> Iterator[Row]:
        for declaration in declarations:
            rows = Selection(declaration).stored(scanned or delivery.stored)
            yield from _in_shard(delivery.database, declaration, rows, report) if shard else rows

    with comparison(wanted(), delivery.managed(stored())) as candidates:
        changes = _changes(delivery, candidates, shard=shard)
        if repair and (reason := _too_many_deletions(changes, repair)):
            if repair.writes_bans_anyway:
                bans, _ = delivery.stored.bans()
                deque(changes.deliver(lambda each: each.sets(bans)), maxlen=0)
            raise TooManyDeletions(reason)
        report.compared += candidates.wanted
        for result in _repair(changes, report, repair) if repair else _dry_run(changes):
            report.undelivered += len(result.busy) + len(result.waiting)
            report.refused += len(result.refused)
            for each in result.differences:
                report.count(each)
            yield result
    delivery.stored.wait_for_read_lease()


def _changes(delivery: Delivery, candidates: Comparison, *, shard: bool) -> _Changes:
    """Add to the candidates what follows from missing rows."""
    denying = {*chain(*delivery.stored.bans())} if candidates.deletions else set()
    lifted = (each for each in candidates if each.wanted is None and each.is_of(denying))
    referring = with_foreign_keys(delivery.database, lifted if denying else ())
    with delivery.database.transaction(is_snapshot=True) as transaction:
        missing = without_rows(delivery.database, transaction, _entities_of(candidates))
        subjects = without_rows(delivery.database, transaction, {each.subject for each in referring})
    if not shard:
        return _Changes(delivery, candidates, deleted=missing | subjects)
    kept = _undeclared_rows(delivery, subjects)
    named = subjects & {name for each in kept for name in (each.entity, each.subject)}
    reason = "its subject has no row here, and has relationships that are not declared"
    doubtful = {each: reason for each in referring if each.subject in named}
    return _Changes(delivery, candidates, foreign=missing, doubtful_bans=doubtful)


def _undeclared_rows(delivery: Delivery, missing: Iterable[str]) -> set[Difference]:
    """Return what a repair of entities without rows deletes besides the declared, unless a mark accounts for it."""
    declared = members_of(delivery.database.declarations.values())
    results = delivery.deliver_waiting(sorted(missing), wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=True)
    return {each for result in results for each in result.unmarked_differences() if not each.is_of(declared)}


def _entities_of(found: Iterable[Difference]) -> Iterator[str]:
    """Yield each entity of some differences once. They must be in order of entity."""
    return (entity for entity, _ in groupby(each.entity for each in found))


def _dry_run(changes: _Changes) -> Iterator[BatchResult]:
    """Yield each difference once. An entity with a mark counts as busy: its differences are the outbox's backlog."""
    shared = set[Difference]()  # those between two deleted entities, which two batches may find
    for result in changes.deliver(is_dry=True):
        found = [each for each in result.unmarked_differences() if each not in shared]
        shared.update(each for each in found if each.entity in changes.deleted and each.subject in changes.deleted)
        yield BatchResult([*result.busy, *result.marked], differences=found, refused=result.refused)


class _RepairSteps:
    """Makes one kind of change after another for all entities, and collects what could not be made.

    Attributes:
        changes: Its deliveries know which entities may lack a ban.
        rejected: The refused rows that may be bans, each with the reason.
    """

    def __init__(self, changes: _Changes, denying: Collection[str]) -> None:
        self._denying = denying
        self._lacking = set[str]()
        self.changes = replace(changes, delivery=replace(changes.delivery, lacking=self._lacking))
        self.rejected = {**changes.doubtful_bans}
        self.busy = set[str]()

    def make(self, only: Callable[[Difference], bool]) -> Iterator[BatchResult]:
        """Make the changes that pass a test."""
        for result in self.changes.deliver(only):
            self.rejected.update((each, why) for each, why in result.unwritten.items() if each.sets(self._denying))
            self.busy.update(result.busy)
            self._lacking.update(result.lacking)
            yield result._replace(busy=())  # a later step reports it

    def try_mixed(self, mixed: Collection[str]) -> None:
        """Find the mixed rows that Ringward would refuse."""
        for batch in batches(each for each in self.changes.candidates if each.sets(mixed)):
            self.rejected.update(self.changes.delivery.stored.refusals(batch))

    def make_mixed(self, denials: Denials) -> Generator[BatchResult, None, bool]:
        """Change the mixed rows in one transaction if a linked entity has one, and return whether nothing waits."""
        changes = self.changes
        differing = _entities_of(each for each in changes.candidates if each.is_of(denials.mixed))
        # The rows of a new entity that is not linked count as grants.
        entities = {each for each in differing if denials.is_linked(each) or changes.candidates.has_stored(each)}
        entities = entities.union(changes.deleted if denials.mixed else ()).difference(changes.foreign)
        if not any(map(denials.is_linked, entities)):
            return True
        delivery = replace(changes.delivery, withholds_grants=True)
        again = [*delivery.deliver_waiting(entities, wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=True)]
        drift = {each for result in again for each in result.unmarked_differences()}
        # Another process may make the catch-up, and must find the refused bans too.
        entities |= self._lacking
        marks = (Mark(each, None, is_deleted=each in changes.deleted) for each in entities)
        with delivery.database.transaction() as transaction:
            add_marks(transaction, in_stage(marks, DeliveryStage.MIXED))
        for result in caught_up(delivery, [BatchResult((), waiting=entities)], wait_s=_WAIT_FOR_LEASE_S):
            # The last step reports the refusals.
            yield BatchResult((), differences=[*filter(drift.__contains__, result.differences)], waiting=result.waiting)
            if result.waiting:
                return False
        return True

    def deliver_marked(self) -> Generator[BatchResult, None, Collection[str]]:
        """Deliver the changes that the outbox has now, in its order, and return the entities of those that remain."""
        delivery = replace(self.changes.delivery, withholds_grants=True)
        left = marked_entities(delivery.database, until=inf)
        until = max(left.values(), default=0.0)
        deadline = time.monotonic() + _WAIT_FOR_LEASE_S
        while left:
            resolved = [each for each in left if not parts_of(each)[1]]
            results = delivery.deliver_waiting(resolved, wait_s=_WAIT_FOR_LEASE_S)
            for result in caught_up(delivery, results, wait_s=_WAIT_FOR_LEASE_S):
                yield result._replace(busy=(), waiting=(), refused={})  # a later step reports them
            earlier = left
            left = marked_entities(delivery.database, until=until)
            if left == earlier and time.monotonic() > deadline:
                break
            delivery.database.sleep(_PAUSE_S if left else 0)
        return left

    def revoke(self) -> Iterator[BatchResult]:
        """Remove the rows that can deny nothing."""
        return self.make(lambda each: each.is_removal and not each.is_of(self._denying))


def _repair(changes: _Changes, report: Reconciliation, options: RepairOptions) -> Iterator[BatchResult]:
    """Make the changes that take access away, and then the rest, unless one of the former could not be made."""
    denials = Denials(changes.delivery.stored)
    mixed = denials.mixed
    denying = {*denials.bans, *mixed}
    steps = _RepairSteps(changes, denying)
    rejected = steps.rejected
    busy = steps.busy
    yield from steps.make(lambda each: each.sets(denials.bans) or each.name.startswith(FAULT))
    may_lift = changes.may_remove(denying)
    revokes_first = may_lift or any(map(denials.is_linked, _entities_of(changes.candidates)))
    if revokes_first:
        yield from steps.revoke()
    goes_on = options.allow_rejected_bans or not options.holds_back_all
    if goes_on or not rejected:
        has_mixed = any(each.is_of(mixed) for each in changes.candidates)
        if has_mixed and not options.is_first_load and (undelivered := (yield from steps.deliver_marked())):
            yield from () if revokes_first else steps.revoke()
            yield BatchResult(undelivered)
            return
        steps.try_mixed(mixed)
    report.rejected_bans += [f"{each}: {why}" for each, why in rejected.items()]
    # Nothing would withhold the lifting of a doubtful ban, since its entity has no refused row.
    if rejected and not (options.allow_rejected_bans or (goes_on and not changes.doubtful_bans)):
        if not revokes_first:
            yield from steps.revoke()
        for result in changes.deliver(is_dry=True):
            busy.update(result.busy)
            report.held_back += sum(each.is_removal or each not in rejected for each in result.differences)
        # A delivery of the rest would mark the refused entities, and the worker would then make their other changes.
        if report.held_back or busy:
            yield BatchResult(busy, refused={each.entity: why for each, why in rejected.items()})
            return
    # A busy entity may still lack a ban, or have a grant that a lifted ban would put into effect.
    if may_lift and busy:
        yield BatchResult(busy)
    elif (yield from steps.make_mixed(denials)):
        yield from steps.changes.deliver()


def _stored_here(database: Database, only: str, report: Reconciliation) -> list[Declaration]:
    """Return the declarations to compare, and record in the report those whose rows are in another database."""
    declared = [each for each in database.declarations.values() if each.sources and only in ("", each.type)]
    report.skipped = [each.type for each in declared if not database.stores(each)]
    if len(report.skipped) == len(declared) > 0 and not only:
        raise InvalidDeclaration(f"this database holds none of the declared types: {', '.join(report.skipped)}")
    return [each for each in declared if each.type not in report.skipped]


def _too_many_deletions(changes: _Changes, options: RepairOptions) -> str:
    """Return a message about the limit that a repair would exceed; empty if it would exceed none."""
    excess = partial(
        _exceeded_limit,
        changes.candidates,
        undeclared=len(_undeclared_rows(changes.delivery, changes.deleted)),
        max_deletions=options.max_deletions,
        allow_mass_deletion=options.allow_mass_deletion,
    )
    # Try the cheap count first: finding the application's own deletions reads every candidate again.
    return excess(exempt=_changed_meanwhile(changes.delivery, changes.candidates)) if excess(exempt=()) else ""


def _exceeded_limit(
    candidates: Comparison, exempt: Collection[str], *, undeclared: int, max_deletions: int, allow_mass_deletion: bool
) -> str:
    """Return a message about the limit that the deletions exceed; empty if they exceed none.

    Args:
        exempt: The entities whose deletions don't count.
        undeclared: The number of deletions besides the candidates. Their share of a relation is unknown.
    """
    deletions = undeclared + sum(each.wanted is None and each.entity not in exempt for each in candidates)
    if deletions > max_deletions:
        return (
            f"the repair would delete {deletions} of {candidates.stored + undeclared} relationships and attributes,"
            f" and may delete {max_deletions}; if this is the right database and tenant, raise the limit"
        )
    if allow_mass_deletion:
        return ""
    if deleted := candidates.mass_deletion(lambda each: each.entity in exempt):
        return (
            f"the repair would delete {deleted}; check the database and the tenant. If the database is one of"
            " several, pass --shard (shard=True); if the deletions are intended, --allow-mass-deletion"
            " (allow_mass_deletion=True)"
        )
    return ""


def _changed_meanwhile(delivery: Delivery, candidates: Comparison) -> set[str]:
    """Return the entities whose extra rows the application has deleted itself, so that no limit applies to them.

    Each is compared again. It qualifies if it has a mark, or if its extra rows have gone meanwhile.
    """
    changed: set[str] = set()
    for batch in batches(_entities_of(each for each in candidates if each.wanted is None)):
        changed.update(batch)
        for result in delivery.deliver_waiting(batch, wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=True):
            unmarked = {each.entity for each in result.differences if each.wanted is None} - {*result.marked}
            changed.difference_update(unmarked, result.busy)
    return changed


def _in_shard(
    database: Database, declaration: Declaration, stored: Iterable[Row], report: Reconciliation
) -> Iterator[Row]:
    """Yield the stored rows of the entities that have a row in this database."""
    for rows in batches(stored):
        with database.transaction(is_snapshot=True) as transaction:
            present = existing(transaction, declaration, {row[1] for row in rows})
        if len(report.unseen) < _MAX_UNSEEN:
            report.unseen |= {f"{row[0]}:{row[1]}" for row in rows if row[1] not in present}
        yield from (row for row in rows if row[1] in present)
