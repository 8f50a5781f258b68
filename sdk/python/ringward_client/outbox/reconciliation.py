"""Compares all declared rows with Ringward, and repairs the differences.

Both sides are read whole, at different moments, so what differs is only a candidate. Each candidate's entity is then
compared again as a delivery does it, under a lease. So a change during the run is neither reported nor undone.

A repair writes the bans of all entities first. The other changes of an entity then share one transaction.
If a ban is refused, it makes only those that take access away.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, groupby

from ..declarations import Declaration, InvalidDeclaration
from ..rows import Comparison, Difference, Row, comparison
from .delivery import BatchResult, Delivery
from .resolution import resolve
from .selections import Selection, existing
from .tables import MAX_EXAMPLES, Database, Progress, batches, remove_marks, save_progress, unresolved_marks
from .watches import comparison_marks

MAX_DELETIONS = 1000

_WAIT_FOR_LEASE_S = 10.0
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

    Raises InvalidDeclaration, TooManyDeletions and CallFailed.

    Args:
        allow_mass_deletion: Skip the test of ``Comparison.mass_deletion``.
        allow_rejected_bans: Write grants and lift bans even if a refused row may be a ban.
        shard: Compare only the entities with a row in this database, since others deliver to the tenant too.
        only: Compare only this type.
        writes_bans_anyway: Write the missing bans before raising TooManyDeletions.
    """
    delivery.verify()
    database = delivery.database
    report = Reconciliation()
    declarations = _stored_here(database, only, report)
    with database.transaction(is_snapshot=True) as transaction:
        unresolved = unresolved_marks(transaction)
    resolve(database, {*unresolved.values()})

    def wanted() -> Iterator[Row]:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            for declaration in declarations:
                yield from Selection(declaration).wanted(transaction)

    stored = (
        _stored_in_shard(delivery, each, report) if shard else Selection(each).stored(delivery.stored)
        for each in declarations
    )
    with comparison(wanted(), delivery.without_twins(chain.from_iterable(stored))) as candidates:
        excess = partial(
            _exceeded_limit, candidates, max_deletions=max_deletions, allow_mass_deletion=allow_mass_deletion
        )
        # Try the cheap count first: finding the application's own deletions reads every candidate again.
        may_exceed = repair and excess(exempt=())
        reason = excess(exempt=_changed_meanwhile(delivery, candidates)) if may_exceed else ""
        if reason:
            if writes_bans_anyway:
                _write_bans(delivery, candidates)
            raise TooManyDeletions(reason)
        report.compared = candidates.wanted
        if repair:
            results = _repair(delivery, candidates, report, allow_rejected_bans=allow_rejected_bans)
        else:
            results = _deliver(delivery, candidates, is_dry=True)
        for result in results:
            # A dry run leaves marks undelivered. Their differences are the outbox's backlog, so they are counted apart.
            waiting = () if repair else result.marked
            report.undelivered += len(result.busy) + len(waiting)
            report.refused += len(result.refused)
            for each in result.differences:
                if each.entity not in waiting and f"{each.subject_type}:{each.subject_id}" not in waiting:
                    report.count(each)
                    on_difference(each)
    delivery.stored.wait_for_read_lease()
    # A complete repair has done the work of the marks for whole types, and makes earlier drift reports obsolete.
    if repair and not (only or report.undelivered or report.held_back):
        done = {mark for kind in database.declarations for mark in comparison_marks(kind, database.watches)}
        with database.transaction() as transaction:
            remove_marks(transaction, [number for number, entity in unresolved.items() if entity in done])
            save_progress(transaction, Progress(compared_at=time.time()), due_at=time.time())
    return report


def _repair(
    delivery: Delivery, candidates: Comparison, report: Reconciliation, *, allow_rejected_bans: bool
) -> Iterator[BatchResult]:
    """Write the missing rows that may deny access, and then the rest, unless a refused ban holds that back."""
    if all(each.wanted is None for each in candidates):
        yield from _deliver(delivery, candidates)
        return
    bans, mixed = delivery.stored.bans()
    rejected: dict[Difference, str] = {}

    def write(test: Callable[[Difference], bool]) -> Iterator[BatchResult]:
        for result in _deliver(delivery, filter(test, candidates), only=test):
            rejected.update((each, why) for each, why in result.unwritten.items() if each.sets({*bans, *mixed}))
            yield result._replace(busy=())  # a busy entity is left to the delivery of the rest

    yield from write(lambda each: each.sets(bans))
    if allow_rejected_bans or not rejected:
        yield from write(lambda each: each.sets(mixed))
    report.rejected_bans = [f"{each}: {why}" for each, why in rejected.items()]
    if rejected and not allow_rejected_bans:
        yield from write(lambda each: each.is_removal and not (each.is_of(bans) or each.is_of(mixed)))
        busy: list[str] = []
        for result in _deliver(delivery, candidates, is_dry=True):
            busy += result.busy
            report.held_back += sum(each not in rejected for each in result.differences)
        # A delivery of the rest would mark the refused entities, and the worker would then make their other changes.
        if report.held_back or busy:
            yield BatchResult(busy, refused={each.entity: why for each, why in rejected.items()})
            return
    yield from _deliver(delivery, candidates)


def _write_bans(delivery: Delivery, candidates: Comparison) -> None:
    """Write the missing rows that can only deny access."""
    bans, _ = delivery.stored.bans()

    def is_ban(difference: Difference) -> bool:
        return difference.sets(bans)

    deque(_deliver(delivery, filter(is_ban, candidates), only=is_ban), maxlen=0)


def _deliver(
    delivery: Delivery,
    candidates: Iterable[Difference],
    *,
    is_dry: bool = False,
    only: Callable[[Difference], bool] | None = None,
) -> Iterator[BatchResult]:
    """Compare the entities of some candidates again, as ``Delivery.deliver_batch`` does."""
    entities = (entity for entity, _ in groupby(each.entity for each in candidates))
    return delivery.deliver_waiting(entities, wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=is_dry, only=only)


def _stored_here(database: Database, only: str, report: Reconciliation) -> list[Declaration]:
    """Return the declarations to compare, and record in the report those whose rows are in another database."""
    declared = [each for each in database.declarations.values() if each.sources and only in ("", each.type)]
    report.skipped = [each.type for each in declared if not database.stores(each)]
    if len(report.skipped) == len(declared) > 0 and not only:
        raise InvalidDeclaration(f"this database holds none of the declared types: {', '.join(report.skipped)}")
    return [each for each in declared if each.type not in report.skipped]


def _exceeded_limit(
    candidates: Comparison, exempt: Collection[str], *, max_deletions: int, allow_mass_deletion: bool
) -> str:
    """Return a message about the limit that the deletions exceed; empty if they exceed none.

    Args:
        exempt: The entities whose deletions don't count.
    """
    deletions = sum(each.wanted is None and each.entity not in exempt for each in candidates)
    if deletions > max_deletions:
        return (
            f"the repair would delete {deletions} of {candidates.stored} relationships and attributes,"
            f" and may delete {max_deletions}; if this is the right database and tenant, raise the limit"
        )
    if allow_mass_deletion:
        return ""
    if deleted := candidates.mass_deletion(lambda each: each.entity in exempt):
        return (
            f"the repair would delete {deleted}; check the database and the tenant. If the database is one of"
            " several, pass --shard (shard=True); if the rows are really gone, --allow-mass-deletion"
            " (allow_mass_deletion=True)"
        )
    return ""


def _changed_meanwhile(delivery: Delivery, candidates: Comparison) -> set[str]:
    """Return the entities whose extra rows the application has deleted itself, so that no limit applies to them.

    Each is compared again. It qualifies if it has a mark, or if its extra rows have gone meanwhile.
    """
    changed: set[str] = set()
    for batch in batches(entity for entity, _ in groupby(each.entity for each in candidates if each.wanted is None)):
        changed.update(batch)
        for result in delivery.deliver_waiting(batch, wait_s=_WAIT_FOR_LEASE_S, compares_all=True, is_dry=True):
            unmarked = {each.entity for each in result.differences if each.wanted is None} - {*result.marked}
            changed.difference_update(unmarked, result.busy)
    return changed


def _stored_in_shard(delivery: Delivery, declaration: Declaration, report: Reconciliation) -> Iterator[Row]:
    """Yield what Ringward has of the entities that have a row in this database."""
    for rows in batches(Selection(declaration).stored(delivery.stored)):
        with delivery.database.transaction(is_snapshot=True) as transaction:
            present = existing(transaction, declaration, {row[1] for row in rows})
        if len(report.unseen) < _MAX_UNSEEN:
            report.unseen |= {f"{row[0]}:{row[1]}" for row in rows if row[1] not in present}
        yield from (row for row in rows if row[1] in present)
