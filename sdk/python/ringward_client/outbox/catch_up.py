"""Delivers the changes that wait, as order.py describes, together with those that block them.

A *catch-up* holds its tenant's *gate*, a lease during which other deliveries only take access away. In one snapshot it
reads a batch of its own, and all other entities with blocking marks. It writes the bans and revocations of the others.
Then it changes all their mixed rows in one transaction, and writes the grants of its own batch.

It leases the others only briefly, so that their newer revocations don't wait. What it then writes may be out of date.
So a delivery that sees the gate leaves blocking marks, even if it has found nothing to write.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from ..rows import CHANGES_PER_CALL, Difference
from .delivery import BatchResult, Delivery
from .denials import Denials
from .findings import ApplicationRows, joined, read_tables
from .groups import restricting_changes
from .leases import GATE, Lease
from .order import DeliveryStage, Order, blocking_marks, read_order
from .remaining_marks import marks_for
from .tables import (
    BATCH_SIZE,
    Mark,
    Transaction,
    batches,
    marks_of,
    marks_where,
    of_types,
    qualified,
    undelivered_marks,
)
from .watches import parts_of

_MAX_NEW_MARKS = 10 * BATCH_SIZE  # of a larger backlog, ordinary deliveries write the revocations sooner
_WAIT_FOR_LEASE_S = 2.0
_WAIT_FOR_GATE_S = 0.25
_PAUSE_S = 0.01
_NOT_NOW = BatchResult([GATE])

BACKLOG = BatchResult([GATE])
"""The result of a catch-up that leaves a backlog to the worker, or to ordinary deliveries."""


def catch_up(delivery: Delivery, first: Collection[str] = (), *, is_brief: bool = False) -> BatchResult | None:
    """Deliver a batch of the changes that wait; return None if there are none.

    If that is not possible now, the result has no marked entity. Raises CallFailed, as TooLarge if the mixed rows
    exceed the node's limit.

    Args:
        first: Up to ``BATCH_SIZE`` entities that the batch must have.
        is_brief: Leave a backlog to the worker.
    """
    denials = Denials(delivery.stored, delivery.definitions)
    with delivery.database.transaction(is_snapshot=True) as transaction:
        mixed = _entities_in(delivery, transaction, DeliveryStage.MIXED, limit=2 * BATCH_SIZE)
        allowing = _entities_in(delivery, transaction, DeliveryStage.ALLOW, limit=BATCH_SIZE)
        if not (mixed or allowing):
            return None
        name = qualified(GATE, transaction.tenant)
        gated = transaction.execute("SELECT ends_at FROM ringward_leases WHERE entity = ?", [name])
        if not delivery.is_loaded or (gated and gated[0][0] > time.time()):
            return _NOT_NOW
    batch = [*dict.fromkeys([*first, *mixed[: BATCH_SIZE // 2], *allowing, *mixed])][:BATCH_SIZE]
    linked = denials.linked
    with delivery.database.transaction(is_snapshot=True) as transaction:
        order = read_order(delivery.database, transaction, (), (), is_loaded=True)
        new = _entities_in(delivery, transaction, DeliveryStage.RESTRICT, limit=BATCH_SIZE - len(batch))
        has_backlog = _has_new_marks(transaction, BATCH_SIZE if is_brief else _MAX_NEW_MARKS)
    if not order.is_gated and linked.isdisjoint([*order.blocking, *(parts_of(each)[0] for each in batch)]):
        return delivery.deliver_batch(batch, with_waiting=True)
    is_large = len(mixed) == 2 * BATCH_SIZE
    if has_backlog or (is_large and is_brief):
        return BACKLOG
    with delivery.leased([GATE]) as gate, delivery.leased(()) as own:
        if not gate.entities:
            return _NOT_NOW
        # Their revocations would wait while a large backlog is read.
        if not is_large:
            # An entity that keeps changing is often leased, and its grants would never get their turn.
            own.take(batch, wait_s=_WAIT_FOR_LEASE_S)
            own.take([each for each in new if not parts_of(each)[1]])
        return _deliver_with_others(delivery, gate, own, denials)


def caught_up(delivery: Delivery, results: Iterable[BatchResult], *, wait_s: float) -> Iterator[BatchResult]:
    """Yield some results, and then those of catching up for their entities. Only the last has entities that wait.

    Args:
        wait_s: How long to go on without progress.
    """
    left = list[str]()
    for each in results:
        left += each.waiting
        yield each._replace(waiting=())
    deadline = time.monotonic() + wait_s
    while left:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            batch = {each.entity for each in undelivered_marks(transaction, left[-BATCH_SIZE:]) if each.due_at < 0}
        if batch and (result := catch_up(delivery, batch)):
            yield result._replace(busy=(), waiting=())
            if done := batch.intersection(result.marked).difference(result.waiting):
                deadline = time.monotonic() + wait_s
            delivery.database.sleep(0 if result.marked else _PAUSE_S)
            batch -= done
        left[-BATCH_SIZE:] = batch
        if batch and time.monotonic() > deadline:
            break
    if left:
        yield BatchResult((), waiting=left)


def overtake(delivery: Delivery, changes: Collection[Difference]) -> None:
    """Write those of some waiting changes that only take access away, ahead of the changes that block them.

    They may give access once those have arrived, so they leave blocking marks.
    """
    if not changes:
        return
    database = delivery.database
    with delivery.leased(()) as lease:
        # A delivery that has not seen the gate may still give a group its first grant or ban.
        if not (lease.take([GATE], wait_s=_WAIT_FOR_GATE_S) and _outlasts_deliveries(delivery)):
            return
        entities = {each.entity for each in changes}
        lease.take(entities, wait_s=_WAIT_FOR_GATE_S)
        with database.transaction(is_snapshot=True) as transaction:
            marks = marks_of(transaction, entities & lease.entities)
            needed = marks_for(((each.entity, each) for each in changes), marks.values(), database.watches)
            rows = read_tables(database, transaction, {key: each for key, each in marks.items() if each in needed})
        denials = Denials(delivery.stored, delivery.definitions)
        read = delivery.compare(rows, denials)
        urgent = restricting_changes(read.differences, delivery.stored, denials, gone=read.gone)
        delivery.complete(
            [lease],
            read,
            denials,
            Order(is_gated=True),
            lambda change, stage: stage is DeliveryStage.RESTRICT or change in urgent,
        )


def overtake_newest(delivery: Delivery) -> bool:
    """Let the newest mixed changes overtake, in case they could not when they arrived. Return whether any wait."""
    database = delivery.database
    with database.transaction(is_snapshot=True) as transaction:
        marks = _marks_in(delivery, transaction, DeliveryStage.MIXED, limit=BATCH_SIZE // 2, direction="DESC")
        rows = read_tables(database, transaction, marks)
    denials = Denials(delivery.stored, delivery.definitions)
    read = delivery.compare(rows, denials)
    overtake(delivery, restricting_changes(read.differences, delivery.stored, denials, gone=read.gone))
    return bool(marks)


def _deliver_with_others(delivery: Delivery, gate: Lease, own: Lease, denials: Denials) -> BatchResult:
    with delivery.database.transaction(is_snapshot=True) as transaction:
        *others, own_rows = _read_blocking(delivery, transaction, denials, own.entities)
    found = []
    for rows in others:
        with delivery.leased(()) as lease:
            if not lease.take(rows.entities, wait_s=_WAIT_FOR_LEASE_S):
                return _NOT_NOW
            gate.renew()
            found.append(delivery.restrict(lease, delivery.compare(rows, denials), denials, gate=gate))
    own_read = delivery.compare(own_rows, denials)
    admitted = {each[:6] for each in own_read.differences}
    read = joined([*found, own_read])
    mixed = [each for each in read.differences if each.is_of(denials.mixed)]
    if own.entities and len(mixed) > CHANGES_PER_CALL:
        # Their revocations would wait for a large transaction, so their grants do instead.
        read.refused |= delivery.restrict(own, own_read, denials, gate=gate).refused
        admitted.clear()
    gate.covered = {*map(read.owner_of, mixed)}
    return delivery.complete(
        [gate, own], read, denials, Order(), lambda each, stage: stage is DeliveryStage.MIXED or each[:6] in admitted
    )


def _read_blocking(
    delivery: Delivery, transaction: Transaction, denials: Denials, own: Collection[str]
) -> Iterator[ApplicationRows]:
    """Yield the rows of all other entities that a check could read along with some leased ones, and then theirs."""
    database = delivery.database
    declared = database.declarations.keys()
    others = dict[str, None]()
    further = defaultdict(list)
    if any(map(denials.is_linked, own)) or blocking_marks(transaction, declared & denials.linked):
        marks = blocking_marks(transaction, declared)
        for mark in delivery.resolved(transaction, [each for each in marks if parts_of(each.entity)[1]]):
            further[mark.entity].append(mark)
        names = [*further, *(each.entity for each in marks)]
        others = dict.fromkeys(each for each in names if each not in own and not parts_of(each)[1])
    for batch in [*batches(others), [*own]]:
        marks_by_id = {
            key: each
            for key, each in marks_of(transaction, batch).items()
            # A large group may have any number of grants that wait. But a new document needs all its rows at once.
            if each.due_at != -DeliveryStage.ALLOW or each.entity in own or not denials.is_linked(each.entity)
        }
        yield read_tables(database, transaction, marks_by_id, (mark for each in batch for mark in further[each]))


def _entities_in(delivery: Delivery, transaction: Transaction, stage: DeliveryStage, *, limit: int) -> list[str]:
    """Return the entity of each of the oldest marks in a stage."""
    return [each.entity for each in _marks_in(delivery, transaction, stage, limit=limit, direction="ASC").values()]


def _marks_in(
    delivery: Delivery, transaction: Transaction, stage: DeliveryStage, *, limit: int, direction: str
) -> Mapping[int, Mark]:
    of_kinds, patterns = of_types(transaction, delivery.database.declarations)
    # This form asks for the index of the stages.
    in_order = f"ORDER BY due_at {direction}, changed_at {direction} LIMIT {limit}"
    return marks_where(transaction, f"due_at BETWEEN -{stage} AND -{stage} AND {of_kinds} {in_order}", patterns)


def _has_new_marks(transaction: Transaction, count: int) -> bool:
    return bool(transaction.execute(f"SELECT 1 FROM ringward_outbox WHERE due_at = 0 LIMIT 1 OFFSET {count}"))


def _outlasts_deliveries(delivery: Delivery) -> bool:
    """Wait until the deliveries that are under way now have ended, and return whether that has happened in time."""

    def holders() -> set[str]:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            of_kinds, patterns = of_types(transaction, delivery.database.declarations)
            statement = f"SELECT DISTINCT holder FROM ringward_leases WHERE ends_at > ? AND {of_kinds}"
            return {holder for (holder,) in transaction.execute(statement, [time.time(), *patterns])}

    deadline = time.monotonic() + _WAIT_FOR_LEASE_S
    earlier = holders()
    while earlier and time.monotonic() < deadline:
        delivery.database.sleep(_PAUSE_S)
        earlier &= holders()
    return not earlier
