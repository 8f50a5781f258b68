"""Keeps two deliveries of an entity apart, with a row in ``ringward_leases``.

A delivery holds a lease on its entities from before it reads until its requests can no longer be applied, so an older
state never follows a newer one:

- Each request tells the node a time after which it must not be applied. After a lost reply the lease lasts until then.
- A request is sent only while the lease has most of its time left. The lease of a killed process expires.
- A node may be paused within its commit. So after a lost reply the entities are delivered once more, ``LEASE_S`` later.

With a ``Heartbeat``, leases last only ``SHORT_LEASE_S``, and a thread renews them while the process lives. A delivery
that takes over an expired one cannot know what its holder had sent, so it too has the entity delivered once more.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from uuid import uuid4

import grpc

from ..errors import CallFailed, TooLarge, Unavailable
from .journal import JournalEntry, add_entry
from .tables import Database, Mark, Transaction, add_marks, places, qualified, remove_marks, unqualified

log = logging.getLogger("ringward_client")

LEASE_S = 60.0
"""Longer than a node takes to finish or abandon a write that it has begun."""

SHORT_LEASE_S = 3.5

GATE = "/catch-up:"
"""The name of a tenant's lease for catch_up.py. It is no entity, and never has marks."""

_CLOCK_SKEW_S = 1.0
_PAUSE_S = 0.01
# A request that gets one of these answers is not applied later.
_REFUSALS = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED)


class Heartbeat:
    """Renews the leases of a process. Their ``Database`` must work on any thread."""

    def __init__(self) -> None:
        self.leases: set[Lease] = set()

    def run(self, stop: threading.Event) -> None:
        """Renew the leases until the event is set."""
        while not stop.wait(SHORT_LEASE_S / 8):
            for lease in self.leases.copy():
                try:
                    lease.renew()
                except Exception as error:  # the delivery fails by itself before its next request
                    log.debug("a lease is not renewed: %s", error)


@contextmanager
def leased(
    database: Database, entities: Collection[str], *, timeout_s: float, heartbeat: Heartbeat | None = None
) -> Iterator[Lease]:
    """Lease those of the entities that are free, for the duration of the block.

    Args:
        timeout_s: The timeout of one request.
    """
    lease = Lease(database, timeout_s, SHORT_LEASE_S if heartbeat else LEASE_S)
    renewed = heartbeat.leases if heartbeat else set()
    try:
        # Inside the try, since its commit may succeed although the call is cancelled.
        lease.take(entities)
        renewed.add(lease)
        yield lease
    except CallFailed as error:
        if error.code in _REFUSALS or isinstance(error, TooLarge):
            lease.in_flight_until = 0.0
        raise
    finally:
        renewed.discard(lease)
        lease.finish((), ())


class Lease:
    """The leases of one delivery.

    Attributes:
        entities: The leased entities; empty once the lease is finished.
        covered: The entities whose mixed rows it writes without leasing them. They are delivered again like those.
        in_flight_until: The time at which an unanswered request expires; 0 if there is none.
    """

    def __init__(self, database: Database, timeout_s: float, duration_s: float) -> None:
        self.entities: set[str] = set()
        self.covered: Collection[str] = ()
        self.in_flight_until = 0.0
        self._has_taken_over = False
        self._database = database
        self._duration_s = duration_s
        self._holder = uuid4().hex
        self._lock = threading.Lock()  # a heartbeat must not shorten a lease that is being extended
        self._timeout_s = min(timeout_s, LEASE_S / 4)
        self._renewed_at = time.time()

    def take(self, entities: Collection[str], *, wait_s: float = 0.0) -> bool:
        """Lease those of the entities too that are free or become so in time, and return whether it has them all."""
        deadline = time.monotonic() + wait_s
        while missing := {*entities} - self.entities:
            self.renew()
            if not self.entities:
                self._renewed_at = time.time()
            with self._database.transaction() as transaction:
                taken = _take_leases(transaction, missing, self._holder, self._renewed_at + self._duration_s)
                self.entities = self.entities | taken.keys()
                if self._duration_s == SHORT_LEASE_S and any(taken.values()):
                    self._has_taken_over = True
                    add_marks(transaction, _repeats(each for each, has_expired in taken.items() if has_expired))
            if len(taken) < len(missing):
                if time.monotonic() >= deadline:
                    return False
                self._database.sleep(_PAUSE_S)
        return True

    def renew(self) -> None:
        """Extend the lease, unless it has most of its time left.

        Raises:
            Unavailable: The lease has run out, and another delivery has taken it.
        """
        with self._lock:
            if (now := time.time()) > self._renewed_at + self._duration_s / 12:
                self._change_end(now)

    def begin_request(self, extra_s: float = 0.0) -> float:
        """Renew the lease as ``renew`` does, and return the time after which the next request must not be applied.

        Args:
            extra_s: How much longer than usual the request may take. The lease is extended by as much.
        """
        now = time.time()
        if extra_s:
            with self._lock:
                self._change_end(now + extra_s)
        self.renew()
        latest = self._renewed_at + self._duration_s - _CLOCK_SKEW_S
        self.in_flight_until = min(now + self._timeout_s + extra_s + _CLOCK_SKEW_S, latest)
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
                marks = _repeats({*self.entities, *self.covered})
            elif self._has_taken_over:
                marks = [*marks, *_repeats(self.covered)]
            remove_marks(transaction, delivered)
            add_marks(transaction, marks)
            if entry:
                add_entry(transaction, entry)
        self.entities = set()

    def _change_end(self, renewed_at: float) -> None:
        if entities := self.entities:  # another thread may finish the lease
            with self._database.transaction() as transaction:
                kept = _change_leases(transaction, entities, self._holder, renewed_at + self._duration_s)
            if kept < len(entities):
                raise Unavailable("the delivery took so long that another has taken over", grpc.StatusCode.ABORTED)
            self._renewed_at = renewed_at


def _repeats(entities: Iterable[str]) -> list[Mark]:
    """Return the marks that have entities delivered again, once no earlier request can be applied any more."""
    return [Mark(entity, None, due_at=time.time() + LEASE_S) for entity in entities if entity != GATE]


def _take_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float) -> dict[str, bool]:
    """Lease those of the entities that are free, and return for each whether PostgreSQL had an expired lease of it.

    The rows are inserted in sorted order, so that two callers cannot deadlock.
    """
    names = sorted(qualified(each, transaction.tenant) for each in entities)
    rows = transaction.execute(
        f"INSERT INTO ringward_leases (entity, holder, ends_at) VALUES {', '.join(['(?, ?, ?)'] * len(entities))}"  # noqa: S608
        " ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, ends_at = excluded.ends_at"
        f" WHERE ringward_leases.ends_at <= ? RETURNING entity, {'0' if transaction.is_sqlite else 'xmax <> 0'}",
        [*(value for name in names for value in (name, holder, ends_at)), time.time()],
    )
    return {unqualified(name, transaction.tenant): bool(has_expired) for name, has_expired in rows}


def _change_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float | None) -> int:
    """Move the end of the leases that a holder still has, or with None release them; return how many there were."""
    start = "DELETE FROM ringward_leases" if ends_at is None else "UPDATE ringward_leases SET ends_at = ?"
    held = f"SELECT entity FROM ringward_leases WHERE holder = ? AND entity IN ({places(entities)})"  # noqa: S608
    if not transaction.is_sqlite:
        # Lock in the same order as ``_take_leases``.
        held += ' ORDER BY entity COLLATE "C" FOR UPDATE'
    values = [*(() if ends_at is None else (ends_at,)), holder, *(qualified(e, transaction.tenant) for e in entities)]
    return len(transaction.execute(f"{start} WHERE entity IN ({held}) RETURNING entity", values))
