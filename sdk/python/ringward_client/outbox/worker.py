"""Delivers the marks that are due, and repeats the deliveries that Ringward has lost."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Collection, Iterator

from ..errors import CallFailed, TooLarge
from . import tables
from .catch_up import catch_up, overtake, overtake_newest
from .delivery import BatchResult, Delivery
from .journal import verify_next_entries
from .leases import GATE
from .reconciliation import TooManyDeletions, reconcile
from .remaining_marks import marks_of_refused
from .resolution import resolve
from .tables import Mark
from .watches import ALL, comparison_marks, parts_of

log = logging.getLogger("ringward_client")

_COMPARISON_S = 600.0  # then another worker starts the comparison again
_RETRY_COMPARISON_S = 3600.0


def deliver_due(delivery: Delivery, *, catches_up: bool = True) -> int:
    """Deliver until no mark is due, and return the number of delivered entities.

    Raises CallFailed at once. A type whose tables cannot be read blocks no other type; its error is raised at the end.
    """
    count = 0
    failures = dict[str, Exception]()
    while True:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            due = tables.due_entities(transaction, except_types=failures)
        for result in _deliver_readable(delivery, due, failures) if due else ():
            count += _delivered(result)
            overtake(delivery, result.urgent)
        caught = _catch_up(delivery, failures) if catches_up else BatchResult(())
        count += _delivered(caught)
        if not (_verify_deliveries(delivery) or due or caught.marked):
            break
    if not catches_up:
        overtake_newest(delivery)
    if failures:
        raise next(iter(failures.values()))
    return count


def _catch_up(delivery: Delivery, failures: dict[str, Exception]) -> BatchResult:
    """Catch up, unless that has failed before. Add its error to ``failures``, except if the node is at fault."""
    try:
        return (GATE not in failures and catch_up(delivery)) or BatchResult(())
    except Exception as error:
        if isinstance(error, CallFailed) and not isinstance(error, TooLarge):
            raise
        failures[GATE] = error
        return BatchResult(())


def _verify_deliveries(delivery: Delivery) -> bool:
    try:
        return verify_next_entries(delivery.database, delivery.stored)
    except CallFailed as error:
        # The entries stay for the next round. With nothing to deliver, an outage is no failure of the caller.
        log.warning("recent deliveries are not verified yet: %s", error)
        return False


def _deliver_readable(
    delivery: Delivery, entities: Collection[str], failures: dict[str, Exception]
) -> Iterator[BatchResult]:
    """Deliver the entities of all types together, or if that fails, each type alone. Add its error to ``failures``."""
    by_type = defaultdict(list)
    for entity in entities:
        by_type[parts_of(entity)[0]].append(entity)
    try:
        yield _deliver(delivery, entities)
    except CallFailed:
        raise
    except Exception as error:
        if len(by_type) == 1:
            failures[next(iter(by_type))] = error
        else:
            for each in by_type.values():
                yield from _deliver_readable(delivery, each, failures)


def _deliver(delivery: Delivery, entities: Collection[str]) -> BatchResult:
    result = BatchResult(())
    resolve(delivery.database, entities)
    # The unresolved marks of an unknown type are left in, so that ``deliver_batch`` refuses them.
    unresolved = {
        each for each in entities if parts_of(each)[0] in delivery.database.declarations and parts_of(each)[1]
    }
    if plain := [each for each in entities if each not in unresolved]:
        result = delivery.deliver_batch(plain)
    # A comparison takes long, so it waits while there is a backlog.
    if len(entities) < tables.BATCH_SIZE // 10:
        for entity in sorted(each for each in unresolved if parts_of(each)[1] == ALL):
            _compare(delivery, parts_of(entity)[0], entity)
    return result


def _delivered(result: BatchResult) -> int:
    return len({*result.marked}.difference(result.refused, result.waiting))


def _compare(delivery: Delivery, kind: str, entity: str) -> None:
    """Repair a whole type, but only the entities that have a row in this database.

    Whatever needs the user's decision stays in the outbox as a refusal.
    """
    database = delivery.database
    with database.transaction() as transaction:
        marks = tables.take_marks(transaction, [entity])
        if not marks:
            return
        if entity not in comparison_marks(kind, database.watches):
            reason = f"the triggers of {kind} were installed for another declaration than the worker has"
            tables.add_marks(transaction, marks_of_refused({entity: reason}, marks))
            return
        # Replace the marks by one that is due later. Other workers skip it meanwhile, and take over if this one dies.
        left = Mark(entity, min(each.changed_at or time.time() for each in marks), due_at=time.time() + _COMPARISON_S)
        tables.add_marks(transaction, [left])
        claimed = [number for number, each in tables.marks_of(transaction, [entity]).items() if each == left]
    # Unless the repair completes, the mark is due again at once.
    rest = [left._replace(due_at=0.0)]
    try:
        report = reconcile(delivery, repair=True, shard=True, only=kind, writes_bans_anyway=True)
        if report.held_back:
            rest = [_refusal_mark(left, f"a refused row may be a ban: {report.rejected_bans[0]}")]
        elif not report.undelivered:
            orphan = next(_orphans(delivery, report.unseen), None)
            if orphan:
                rest = [_refusal_mark(left, f"Ringward has entities without a row here, such as {orphan}")]
            else:
                rest = []
    except TooManyDeletions as error:
        rest = [_refusal_mark(left, str(error).partition(";")[0])]
    finally:
        with database.transaction() as transaction:
            tables.remove_marks(transaction, claimed)
            tables.add_marks(transaction, rest)


def _orphans(delivery: Delivery, unseen: Collection[str]) -> Iterator[str]:
    """Yield the unseen entities, except those whose deletion is marked or has been delivered meanwhile."""
    for result in delivery.deliver_waiting(sorted(unseen), wait_s=0, compares_all=True, is_dry=True):
        yield from sorted({each.entity for each in result.differences if each.entity in unseen} - {*result.marked})


def _refusal_mark(mark: Mark, reason: str) -> Mark:
    error = f"after a migration, {reason}; check with reconcile, and run reconcile --repair"
    log.error("%s", error)
    return mark._replace(due_at=time.time() + _RETRY_COMPARISON_S, error=error)
