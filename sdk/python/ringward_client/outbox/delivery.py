"""Delivers marked entities: reads their rows on both sides, and makes Ringward equal to the application.

A delivery sends state, not events, so repeating it is harmless. It holds a lease on its entities from before it reads
until its requests can no longer be applied, so an older state never follows a newer one:

- Each request tells the node a time after which it must not be applied. If the reply is lost, the lease lasts until
then. - A request is sent only while the lease has most of its time left. That of a killed process runs out.
- A node may be paused within its commit, or be of a release that ignores that time. So after a lost reply the entities
  are delivered once more, a lease's length later.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple
from uuid import uuid4

import grpc

from ..declarations import Declaration, Source, ensure_admitted
from ..errors import CallFailed, Unavailable
from ..keys import id_text
from ..rows import Difference, Row, StoredRows, differences
from . import tables
from .tables import Database, Mark, OutboxStatus, batches, by_type, rows_of

log = logging.getLogger("ringward_client")

LEASE_S = 60.0
"""Longer than a node takes to finish or abandon a write that it has begun."""

_RETRY_REFUSED_S = 60.0
_WAIT_FOR_LEASE_S = 2.0  # after a commit; then its changes are left to the worker
_PAUSE_S = 0.01
_CLOCK_SKEW_S = 1.0


class BatchResult(NamedTuple):
    """What became of some entities.

    busy: another delivery has them. marked: those that had marks. dependents: entities that named a deleted one, and
    have been marked. refused: why, by entity.
    """

    busy: Collection[str]
    marked: Collection[str] = ()
    differences: Sequence[Difference] = ()
    dependents: Collection[str] = ()
    refused: Mapping[str, str] = {}


class Delivery:
    """The outbox of one database, and the tenant that it is delivered to. Methods raise CallFailed."""

    def __init__(self, database: Database, stored: StoredRows) -> None:
        self.database = database
        self.stored = stored

    def verify(self) -> None:
        """Raise InvalidDeclaration unless the tenant's schema admits the declarations."""
        ensure_admitted(self.database.declarations.values(), self.stored.schema())

    def status(self) -> OutboxStatus:
        """Return what is waiting. Needs no node."""
        with self.database.transaction(is_snapshot=True) as transaction:
            return tables.status_of(transaction)

    def deliver(self) -> int:
        """Deliver until no mark is due; return how many entities that were."""
        count = 0
        while True:
            with self.database.transaction(is_snapshot=True) as transaction:
                entities = tables.due_entities(transaction)
            if not entities:
                return count
            result = self.deliver_batch(entities)
            count += len(result.marked) - len(result.refused)

    def deliver_committed(self, entities: Iterable[str]) -> None:
        """Deliver what a transaction has marked. Logs a failure instead of raising it, since the commit stands."""
        try:
            for result in self.deliver_waiting(entities, wait_s=_WAIT_FOR_LEASE_S):
                if result.busy:
                    log.warning("%d changes are left to the worker: another delivery has them", len(result.busy))
        except Exception as error:
            is_expected = isinstance(error, CallFailed)
            log.warning("changes are left to the worker: %s", error, exc_info=not is_expected)

    def deliver_waiting(
        self, entities: Iterable[str], *, wait_s: float, compares_all: bool = False, is_dry: bool = False
    ) -> Iterator[BatchResult]:
        """As ``deliver_batch`` for any number, and their dependents. Only those that stay busy for a time are so."""
        for batch in batches(entities):
            left, deadline = batch, time.monotonic() + wait_s
            while left:
                result = self.deliver_batch(left, compares_all=compares_all, is_dry=is_dry)
                left = [*result.busy] if time.monotonic() < deadline else []
                yield result._replace(busy=()) if left else result
                yield from self.deliver_waiting(result.dependents, wait_s=wait_s)
                if left:
                    self.database.sleep(_PAUSE_S)

    def deliver_batch(
        self, entities: Collection[str], *, compares_all: bool = False, is_dry: bool = False
    ) -> BatchResult:
        """Deliver those that are marked, or with ``compares_all`` each. is_dry: only compare."""
        with self._leased(entities) as lease:
            result = BatchResult({*entities} - lease.entities)
            if not lease.entities:
                return result
            with self.database.transaction(is_snapshot=True) as transaction:
                marks = tables.marks_of(transaction, lease.entities)
                marks, unknown = self._known(marks)
                marked = {mark.entity for mark in marks.values()}
                ids = by_type(lease.entities if compares_all else marked)
                wanted = [
                    row for kind in ids for row in rows_of(transaction, self.database.declarations[kind], ids[kind])
                ]
            self._postpone(unknown)
            deleted = by_type(mark.entity for mark in marks.values() if mark.is_deleted)
            stored = [row for kind in ids for row in self._stored_rows(kind, ids[kind], deleted.get(kind, set()))]
            grants, dependents = self._naming(deleted)
            result = result._replace(marked=marked, differences=differences(wanted, [*stored, *grants]))
            if is_dry:
                return result
            reason = "reconciliation" if compares_all else "outbox"
            refusals = [*self.stored.repair(result.differences, reason=reason, not_after=lease.begin_request)]
            lease.in_flight_until = 0.0
            refused = {_owner(each, lease.entities): f"{each}: {error}" for each, error in refusals}
            lease.finish(marks, [*self._marks_of_dependents(dependents), *_marks_of_refused(refused, marks.values())])
            return result._replace(dependents=dependents, refused=refused)

    def stored_rows(self, declaration: Declaration, ids: Collection[str] = ()) -> Iterator[Row]:
        """Yield what Ringward has of the declared relations and attributes: of some entities, or of all."""
        entity = {"type": declaration.type, "ids": [*ids]}
        for relation in declaration.relations:
            yield from self.stored.relationships(entity=entity, relation=relation)
        if declaration.attributes:
            yield from self.stored.attributes(entity=entity, attributes=declaration.attributes)

    def _known(self, marks: Mapping[int, Mark]) -> tuple[dict[int, Mark], dict[int, Mark]]:
        """Return the marks of declared types, and the others, as of a newer release of the application."""
        kinds = self.database.declarations
        known = {number: mark for number, mark in marks.items() if mark.entity.partition(":")[0] in kinds}
        return known, {number: mark for number, mark in marks.items() if number not in known}

    def _postpone(self, marks: Mapping[int, Mark]) -> None:
        if marks:
            due_at, error = time.time() + _RETRY_REFUSED_S, "no model declares the type of"
            with self.database.transaction() as transaction:
                tables.remove_marks(transaction, marks)
                later = (mark._replace(due_at=due_at, error=f"{error} {mark.entity}") for mark in marks.values())
                tables.add_marks(transaction, later)

    def _stored_rows(self, kind: str, ids: set[str], deleted: set[str]) -> Iterator[Row]:
        if ids - deleted:
            yield from self.stored_rows(self.database.declarations[kind], ids - deleted)
        if deleted:
            yield from self.stored.relationships(entity={"type": kind, "ids": [*deleted]})
            yield from self.stored.attributes(entity={"type": kind, "ids": [*deleted]})

    def _naming(self, deleted: Mapping[str, set[str]]) -> tuple[list[Row], set[str]]:
        """Return the undeclared relationships whose subject is deleted, and the entities of the declared ones."""
        declared = {(each.type, name) for each in self.database.declarations.values() for name in each.relations}
        grants, dependents = [], set()
        for kind, ids in deleted.items():
            for row in self.stored.relationships(subject={"type": kind, "ids": [*ids - {"*"}] or [""]}):
                if (row[0], row[2]) not in declared:
                    grants.append(row)
                elif row[1] not in deleted.get(row[0], ()):
                    dependents.add(f"{row[0]}:{row[1]}")
        return grants, dependents

    def _marks_of_dependents(self, entities: Collection[str]) -> Iterator[Mark]:
        """The database may have deleted their rows too, by a cascade."""
        for kind, ids in by_type(entities).items():
            _, table, key, _ = self.database.declarations[kind]
            for part in batches(ids):
                with self.database.transaction(is_snapshot=True) as transaction:
                    kept = {id_text(row[0]) for row in transaction.select(Source("", table, key, key), part)}
                yield from (Mark(f"{kind}:{name}", time.time(), name not in kept) for name in part)

    @contextmanager
    def _leased(self, entities: Collection[str]) -> Iterator[_Lease]:
        lease = _Lease(self.database, entities, self.stored.timeout_s)
        try:
            yield lease
        finally:
            lease.finish((), ())


class _Lease:
    """entities: those that it has, until it is finished. in_flight_until: when a request without a reply expires."""

    def __init__(self, database: Database, entities: Collection[str], timeout_s: float) -> None:
        self.in_flight_until = 0.0
        self._database = database
        self._holder = uuid4().hex
        self._timeout_s = min(timeout_s, LEASE_S / 4)
        self._renewed_at = time.time()
        with database.transaction() as transaction:
            self.entities = tables.take_leases(transaction, entities, self._holder, self._renewed_at + LEASE_S)

    def begin_request(self) -> float:
        """Return the time after which the request must not be applied. Raises Unavailable if the lease has run out."""
        now = time.time()
        if now > self._renewed_at + LEASE_S / 12:
            with self._database.transaction() as transaction:
                kept = tables.change_leases(transaction, self.entities, self._holder, now + LEASE_S)
            if kept < len(self.entities):
                raise Unavailable("the delivery took so long that another has taken over", grpc.StatusCode.ABORTED)
            self._renewed_at = now
        self.in_flight_until = now + self._timeout_s + _CLOCK_SKEW_S
        return self.in_flight_until

    def finish(self, delivered: Iterable[int], marks: Iterable[Mark]) -> None:
        """Replace marks and end the lease, in one transaction. Idempotent."""
        if not self.entities:
            return
        with self._database.transaction() as transaction:
            ends_at = self.in_flight_until + _CLOCK_SKEW_S if self.in_flight_until else None
            tables.change_leases(transaction, self.entities, self._holder, ends_at)
            if ends_at:
                marks = [Mark(entity, None, due_at=time.time() + LEASE_S) for entity in self.entities]
            tables.remove_marks(transaction, delivered)
            tables.add_marks(transaction, marks)
        self.entities = set()


def _owner(row: Difference, leased: Collection[str]) -> str:
    """The entity that a row is delivered for: its own, or its deleted subject."""
    return row.entity if row.entity in leased else f"{row.subject_type}:{row.subject_id}"


def _marks_of_refused(refused: Mapping[str, str], marks: Iterable[Mark]) -> Iterator[Mark]:
    now = time.time()
    since = {mark.entity: mark.changed_at for mark in sorted(marks, key=lambda mark: -(mark.changed_at or now))}
    for entity, error in refused.items():
        log.error("Ringward refused a change of %r: %r", entity, error)
        yield Mark(entity, since.get(entity) or now, due_at=now + _RETRY_REFUSED_S, error=error[:1000])
