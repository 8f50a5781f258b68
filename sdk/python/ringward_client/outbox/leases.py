"""Keeps two deliveries of an entity apart, with a row in ``ringward_leases``.

A delivery holds a lease on its entities from before it reads until its requests can no longer be applied, so an older
state never follows a newer one:

- Each request tells the node a time after which it must not be applied. After a lost reply the lease lasts until then.
- A request is sent only while the lease has most of its time left. The lease of a killed process expires.
- A node may be paused within its commit. So after a lost reply the entities are delivered once more, ``LEASE_S`` later.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from uuid import uuid4

import grpc

from ..errors import Unavailable
from .journal import JournalEntry, add_entry
from .tables import Database, Mark, Transaction, add_marks, places, remove_marks

LEASE_S = 60.0
"""Longer than a node takes to finish or abandon a write that it has begun."""

_CLOCK_SKEW_S = 1.0


@contextmanager
def leased(database: Database, entities: Collection[str], *, timeout_s: float) -> Iterator[Lease]:
    """Lease those of the entities that are free, for the duration of the block.

    Args:
        timeout_s: The timeout of one request.
    """
    lease = Lease(database, timeout_s)
    try:
        # Inside the try, since its commit may succeed although the call is cancelled.
        lease.take(entities)
        yield lease
    finally:
        lease.finish((), ())


class Lease:
    """The leases of one delivery.

    Attributes:
        entities: The leased entities; empty once the lease is finished.
        in_flight_until: The time at which an unanswered request expires; 0 if there is none.
    """

    def __init__(self, database: Database, timeout_s: float) -> None:
        self.entities: set[str] = set()
        self.in_flight_until = 0.0
        self._database = database
        self._holder = uuid4().hex
        self._timeout_s = min(timeout_s, LEASE_S / 4)
        self._renewed_at = time.time()

    def take(self, entities: Collection[str]) -> None:
        """Lease those of the entities that are free."""
        with self._database.transaction() as transaction:
            self.entities = _take_leases(transaction, entities, self._holder, self._renewed_at + LEASE_S)

    def begin_request(self) -> float:
        """Renew the lease if needed, and return the time after which the next request must not be applied.

        Raises:
            Unavailable: The lease has run out, and another delivery has taken it.
        """
        now = time.time()
        if now > self._renewed_at + LEASE_S / 12:
            with self._database.transaction() as transaction:
                kept = _change_leases(transaction, self.entities, self._holder, now + LEASE_S)
            if kept < len(self.entities):
                raise Unavailable("the delivery took so long that another has taken over", grpc.StatusCode.ABORTED)
            self._renewed_at = now
        self.in_flight_until = now + self._timeout_s + _CLOCK_SKEW_S
        return self.in_flight_until

    def finish(self, delivered: Iterable[int], marks: Iterable[Mark], entry: JournalEntry | None = None) -> None:
        """Replace the delivered marks by new ones, record the writes and end the lease, in one transaction.

        A second call does nothing.
        """
        if not self.entities:
            return
        with self._database.transaction() as transaction:
            # A request without a reply may still be applied. Keep the lease until it expires, and deliver again later.
            ends_at = self.in_flight_until + _CLOCK_SKEW_S if self.in_flight_until else None
            _change_leases(transaction, self.entities, self._holder, ends_at)
            if ends_at:
                marks = [Mark(entity, None, due_at=time.time() + LEASE_S) for entity in self.entities]
            remove_marks(transaction, delivered)
            add_marks(transaction, marks)
            if entry:
                add_entry(transaction, entry)
        self.entities = set()


def _take_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float) -> set[str]:
    """Lease those of the entities that are free, and return them.

    The rows are inserted in sorted order, so that two callers cannot deadlock.
    """
    rows = transaction.execute(
        f"INSERT INTO ringward_leases (entity, holder, ends_at) VALUES {', '.join(['(?, ?, ?)'] * len(entities))}"  # noqa: S608
        " ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, ends_at = excluded.ends_at"
        " WHERE ringward_leases.ends_at <= ? RETURNING entity",
        [*(value for entity in sorted(entities) for value in (entity, holder, ends_at)), time.time()],
    )
    return {entity for (entity,) in rows}


def _change_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float | None) -> int:
    """Move the end of the leases that a holder still has, or with None release them; return how many there were."""
    start = "DELETE FROM ringward_leases" if ends_at is None else "UPDATE ringward_leases SET ends_at = ?"
    held = f"SELECT entity FROM ringward_leases WHERE holder = ? AND entity IN ({places(entities)})"  # noqa: S608
    if not transaction.is_sqlite:
        # Lock in the same order as ``_take_leases``.
        held += ' ORDER BY entity COLLATE "C" FOR UPDATE'
    values = [*(() if ends_at is None else (ends_at,)), holder, *entities]
    return len(transaction.execute(f"{start} WHERE entity IN ({held}) RETURNING entity", values))
