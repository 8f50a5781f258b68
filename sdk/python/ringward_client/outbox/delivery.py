"""Delivers marked entities: reads their rows on both sides, and makes Ringward equal to the application.

A delivery sends state, not events, so repeating it is harmless. It holds a lease, so it never sends an older state
after a newer one.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import NamedTuple

import grpc

from ..declarations import ensure_admitted
from ..errors import CallFailed
from ..rows import Difference, Row, StoredRows, differences
from . import tables
from .denials import Denials
from .journal import JournalEntry
from .leases import Heartbeat, leased
from .links import Hold, LinkOrder
from .missing_rows import deleted_entities, rows_of_deleted, unrecorded_bans
from .selections import Selection, read_wanted, within_schema
from .tables import Database, Mark, OutboxStatus, Transaction, batches
from .triggers.installation import audit
from .twins import without_twins
from .wanted import WantedRows, merged
from .withholding import LACKS_BAN, Unwritten, write_or_withhold

log = logging.getLogger("ringward_client")

_RETRY_REFUSED_S = 60.0
_PAUSE_S = 0.01
_MIN_WAIT_S = 0.02
_MAX_WAIT_S = 2.0
_MAX_REASON = 1000


class BatchResult(NamedTuple):
    """The outcome of delivering a batch of entities.

    Attributes:
        busy: The entities that another delivery has leased.
        marked: The entities that had marks.
        refused: The reason for each entity that was refused.
        unwritten: With ``only``, the reason for each row that was refused or withheld.
        waiting: The entities that wait for the delivery of others; see links.py. Their marks are due again shortly.
    """

    busy: Collection[str]
    marked: Collection[str] = ()
    differences: Sequence[Difference] = ()
    refused: Mapping[str, str] = {}
    unwritten: Mapping[Difference, str] = {}
    waiting: Collection[str] = ()

    def followed_by(self, retry: BatchResult) -> BatchResult:
        """Return the outcome after the waiting entities have been delivered again."""
        return retry._replace(
            busy={*self.busy, *retry.busy},
            marked=self.marked,
            differences=[*self.differences, *retry.differences],
            refused={**self.refused, **retry.refused},
        )

    def unmarked_differences(self) -> list[Difference]:
        """Return the differences of which neither the entity nor the subject had a mark."""
        return [each for each in self.differences if each.entity not in self.marked and each.subject not in self.marked]


class _Findings(NamedTuple):
    """The result of reading a batch on both sides.

    Attributes:
        marks: By id.
        gone: The entities that count as deleted.
        unreadable: Why the application's rows of an entity could not be read.
        hidden: The result of ``_hidden_rows``.
        links: The stored rows of declared relations whose subject is gone.
    """

    marks: Mapping[int, Mark]
    gone: set[str]
    wanted: WantedRows
    differences: Sequence[Difference]
    unreadable: Mapping[str, str]
    hidden: Mapping[Row, str]
    links: Collection[Row]


@dataclass
class Delivery:
    """Delivers the outbox of one database to one tenant.

    Its methods raise CallFailed.

    Attributes:
        withholds_grants: Whether an entity that may lack a ban gets no new grants; see withholding.py.
        members: The relations and attributes that the tenant's schema has; empty if that is not known.
    """

    database: Database
    stored: StoredRows
    _: KW_ONLY
    heartbeat: Heartbeat | None = None
    withholds_grants: bool = True
    members: Collection[str] = ()

    def verify(self) -> None:
        """Raise InvalidDeclaration unless the tenant's schema admits the declarations."""
        ensure_admitted(self.database.declarations.values(), self.stored.schema())

    def status(self) -> OutboxStatus:
        """Return the status of the outbox, without calling a node."""
        with self.database.transaction(is_snapshot=True) as transaction:
            status = tables.status_of(transaction)
            status.unrecorded = audit(self.database, transaction).unrecorded
        return status

    def managed(self, rows: Iterable[Row], *, are_deleted: bool = False) -> Iterator[Row]:  # noqa: ARG002 - for subclasses
        """Yield those of the stored rows that are removed unless the tables produce them.

        Those are all, except for the twins that a rename keeps of declared ones.

        Args:
            are_deleted: Whether the entity or the subject of each row was deleted.
        """
        return without_twins(rows, self.database.declarations, self.stored)

    def deliver_waiting(
        self,
        entities: Iterable[str],
        *,
        wait_s: float,
        compares_all: bool = False,
        is_dry: bool = False,
        only: Callable[[Difference], bool] | None = None,
    ) -> Iterator[BatchResult]:
        """Deliver any number of entities with ``deliver_batch``.

        Args:
            wait_s: How long to retry entities that are busy. Only those that are still busy then are reported as such.
        """
        for batch in batches(entities):
            left = batch
            deadline = time.monotonic() + wait_s
            while left:
                result = self.deliver_batch(left, compares_all=compares_all, is_dry=is_dry, only=only)
                left = [*result.busy] if time.monotonic() < deadline else []
                # Entities that will be retried are not reported as busy.
                yield result._replace(busy=()) if left else result
                if left:
                    self.database.sleep(_PAUSE_S)

    def deliver_batch(
        self,
        entities: Collection[str],
        *,
        compares_all: bool = False,
        is_dry: bool = False,
        only: Callable[[Difference], bool] | None = None,
    ) -> BatchResult:
        """Deliver those of the entities that have marks and can be leased.

        Args:
            compares_all: Also deliver the entities without marks. One that has no row counts as deleted.
            is_dry: Only compare; write nothing, and keep the marks.
            only: Make only the changes that pass this test, and keep the marks.
        """
        attempt = partial(self._attempt, compares_all=compares_all, is_dry=is_dry, only=only)
        result = attempt(entities)
        # Entities often wait for others of the same batch.
        while 0 < len(result.waiting) < len(entities):
            entities = result.waiting
            result = result.followed_by(attempt(entities))
        return result

    def _attempt(
        self, entities: Collection[str], *, compares_all: bool, is_dry: bool, only: Callable[[Difference], bool] | None
    ) -> BatchResult:
        with leased(self.database, entities, timeout_s=self.stored.timeout_s, heartbeat=self.heartbeat) as lease:
            result = BatchResult({*entities} - lease.entities)
            if not lease.entities:
                return result
            read = self._compare(lease.entities, compares_all=compares_all)
            result = result._replace(marked={mark.entity for mark in read.marks.values()})
            denials = Denials(self.stored)
            is_guarded = self.withholds_grants and not is_dry
            holds = [*self._holds(read, lease.entities, denials, is_repair=compares_all)] if is_guarded else []
            faults = [*read.wanted.faults, *(each.fault for each in holds)]
            # An attribute whose value is unknown stays as it is.
            unknown = {row[:6] for row in faults if not row[3]}
            found = [each for each in filter(only, read.differences) if each[:6] not in unknown]
            if is_dry:
                return result._replace(differences=found, refused={f"{row[0]}:{row[1]}": row[6] for row in faults})
            reason = "reconciliation" if compares_all else "outbox"
            tokens = list[str]()
            repair = partial(self.stored.repair, reason=reason, not_after=lease.begin_request, on_write=tokens.append)
            if is_guarded:
                left = write_or_withhold(found, faults, stored=self.stored, denials=denials, repair=repair)
            else:
                left = Unwritten(dict(repair(found)))
            # Every request has been answered, so none can be applied late, and the lease may end at once.
            lease.in_flight_until = 0.0
            entry = JournalEntry(tokens, {each: each in read.gone for each in lease.entities}) if tokens else None
            unwritten = dict.fromkeys(left.withheld, LACKS_BAN)
            if only:
                lease.finish((), (), entry)
                unwritten |= left.refused
                return result._replace(differences=[one for one in found if one not in unwritten], unwritten=unwritten)
            if read.marks and not tokens:
                # The rows may be those of a write that is not acknowledged yet, and that checks still lack.
                self.stored.wait_for_read_lease()
            refused, waiting, remaining = self._remainder(read, holds, left, lease.entities)
            lease.finish(read.marks, remaining, entry)
            written = [each for each in found if each not in unwritten]
            return result._replace(refused=refused, differences=written, waiting=waiting)

    def _compare(self, entities: Collection[str], *, compares_all: bool) -> _Findings:
        """Read leased entities in the application, and then in Ringward."""
        with self.database.transaction(is_snapshot=True) as transaction:
            marks = tables.marks_of(transaction, entities)
            unmarked = [Mark(each, None) for each in entities if compares_all]
            selections, rows, unreadable = read_wanted(self.database, transaction, [*marks.values(), *unmarked])
            hidden = _hidden_rows(transaction, selections, rows)
            readable = [mark for mark in (*marks.values(), *unmarked) if mark.entity not in unreadable]
            gone = deleted_entities(self.database, transaction, readable)

        def read_stored(members: Collection[str]) -> tuple[list[Row], list[Row]]:
            known, produced = within_schema(selections, rows, members) if members else (selections, rows)
            # ``rows_of_deleted`` reads all rows of deleted entities, so the selections skip them.
            return produced, [row for each in known for row in each.without(gone).stored(self.stored)]

        try:
            rows, stored = read_stored(self.members)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            rows, stored = read_stored(self.stored.members())
        wanted = merged(rows)
        removed, links = self._rows_of_deleted(gone)
        found = differences(wanted.rows, [*self.managed(row for row in stored if row not in hidden), *removed])
        return _Findings(marks, gone, wanted, found, unreadable, hidden, links)

    def _rows_of_deleted(self, entities: Collection[str]) -> tuple[list[Row], list[Row]]:
        """Return the managed part of ``rows_of_deleted``."""
        removed, others = rows_of_deleted(self.database, self.stored, entities)
        return [*self.managed(removed, are_deleted=True)], [*self.managed(others)]

    def _holds(
        self, read: _Findings, entities: Collection[str], denials: Denials, *, is_repair: bool
    ) -> Iterator[Hold]:
        """Yield the faults that follow from other entities."""
        order = LinkOrder(self.database, denials, entities, read.differences)
        yield from order.of_deleted(read.gone, read.links, read_again=lambda: self._rows_of_deleted(read.gone)[1])
        # A repair writes the bans of all entities first. It must only keep the holds of earlier deliveries.
        if read.marks or not is_repair:
            yield from order.of_linking(read.wanted, read.marks.values())
        if is_repair:  # it looks for missing rows itself
            return
        removals = [
            one for one in read.differences if one.wanted is None and read.gone.isdisjoint((one.entity, one.subject))
        ]
        faults = unrecorded_bans(self.database, denials, removals, removed_with=lambda it: self._rows_of_deleted(it)[0])
        yield from (Hold(each, waits=False) for each in faults)

    def _remainder(
        self, read: _Findings, holds: Collection[Hold], left: Unwritten, entities: Collection[str]
    ) -> tuple[dict[str, str], set[str], list[Mark]]:
        """Return the reason for each refused entity, the waiting entities, and the marks that a delivery leaves."""
        faults = [*read.wanted.faults, *(each.fault for each in holds if not each.waits)]
        waiting = {each.entity for each in holds} - {each.entity for each in holds if not each.waits}
        reasons = {f"{row[0]}:{row[1]}": row[6] for row in faults}
        reasons |= {f"{row[0]}:{row[1]}": reason for row, reason in read.hidden.items()}
        refused = {name: why for name, why in _reasons(read, left, reasons, entities).items() if name not in waiting}
        # A deletion stays pending only if it is incomplete. Otherwise it has just been sent.
        incomplete = {*read.unreadable, *(each.entity for each in holds if each.is_deleted)}
        kept = [each if each.entity in incomplete else each._replace(is_deleted=False) for each in read.marks.values()]
        remaining = [
            *self._marks_of_refused(refused, kept, [*left.refused, *left.withheld, *faults]),
            *_marks_of_waiting(waiting, kept),
            *(Mark(entity, None, due_at=due_at) for entity, due_at in read.wanted.due.items()),
        ]
        return refused, waiting, remaining

    def _marks_of_refused(
        self,
        refused: Mapping[str, str],
        marks: Collection[Mark],
        rows: Collection[Row | Difference],  # noqa: ARG002 - for subclasses
    ) -> Iterable[Mark]:
        """Return the marks that replace those of refused entities, given the rows that were not delivered."""
        return marks_of_refused(refused, marks)


def marks_of_refused(refused: Mapping[str, str], marks: Collection[Mark]) -> Iterator[Mark]:
    """Yield the marks that replace those of refused entities, and that are due later.

    Args:
        refused: The reason for each entity.
    """
    now = time.time()
    deleted = {mark.entity for mark in marks if mark.is_deleted}
    # The oldest mark comes last and wins, so that the status shows the true age of the change.
    since = {mark.entity: mark.changed_at for mark in sorted(marks, key=lambda mark: -(mark.changed_at or now))}
    for entity, error in refused.items():
        log.error("a change of %r is not delivered: %r", entity, error)
        yield Mark(entity, since.get(entity) or now, entity in deleted, now + _RETRY_REFUSED_S, error[:_MAX_REASON])


def _marks_of_waiting(waiting: Collection[str], marks: Iterable[Mark]) -> set[Mark]:
    """Return the marks of entities that wait. The older a change is, the later it is tried again."""
    now = time.time()
    own = [each for each in marks if each.entity in waiting]
    own += (Mark(entity, None) for entity in {*waiting} - {each.entity for each in own})
    pauses = (min(max((now - (each.changed_at or now)) / 4, _MIN_WAIT_S), _MAX_WAIT_S) for each in own)
    return {Mark(*each[:3], due_at=now + pause_s) for each, pause_s in zip(own, pauses, strict=True)}


def _hidden_rows(transaction: Transaction, selections: Iterable[Selection], wanted: Iterable[Row]) -> dict[Row, str]:
    """Return the rows that stay as Ringward has them, because it is undecided whether they count, with the reasons."""
    found = dict(pair for each in selections for pair in each.undecided(transaction))
    for row in wanted if found else ():
        found.pop(row, None)
    return found


def _reasons(read: _Findings, left: Unwritten, faults: Mapping[str, str], leased: Collection[str]) -> dict[str, str]:
    """Return why each entity is not delivered whole."""
    reasons = {**read.unreadable}
    reasons |= {_owner(each, leased): f"{each}: {error}" for each, error in left.refused.items()} | {**faults}
    held = {*read.unreadable, *(each for each in left.held if each in leased)}
    for entity in held | {_owner(each, leased) for each in left.withheld}:
        reason = reasons.get(entity, "")[: _MAX_REASON - len(LACKS_BAN) - 2]
        reasons[entity] = f"{reason}; {LACKS_BAN}" if reason else LACKS_BAN
    return reasons


def _owner(row: Difference, leased: Collection[str]) -> str:
    """Return the entity on whose behalf a row is delivered: the row's own entity, or else its deleted subject."""
    return row.entity if row.entity in leased else row.subject
