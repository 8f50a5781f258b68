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
from typing import Any, NamedTuple

import grpc

from ..declarations import conditional_subjects, ensure_admitted
from ..errors import CallFailed
from ..rows import Difference, Row, StoredRows, differences
from . import tables
from .denials import Denials, entity_of, members_in
from .journal import JournalEntry
from .leases import Heartbeat, leased
from .links import LACKS_BAN, LACKS_LINKS, Links, wake_dependents
from .missing_rows import deleted_entities, rows_of_deleted, unrecorded_bans
from .mixed_changes import later_marks, with_mixed
from .order import DeliveryStage, Order
from .selections import Selection, read_wanted, whole_entities, within_schema
from .tables import Database, Mark, OutboxStatus, Transaction, batches
from .triggers.installation import audit
from .twins import without_twins
from .wanted import WantedRows, merged
from .withholding import GuardedWrite, Repair, Unwritten, owner_of

log = logging.getLogger("ringward_client")

_RETRY_REFUSED_S = 60.0
_PAUSE_S = 0.01
_MAX_REASON = 1000


class BatchResult(NamedTuple):
    """The outcome of delivering a batch of entities.

    Attributes:
        busy: The entities that another delivery has leased.
        marked: The entities that had marks.
        refused: The reason for each entity that was refused.
        unwritten: With ``only``, the reason for each row that was refused or withheld.
        lacking: With ``only``, the entities that may lack a ban.
        waiting: The next stage of each entity that waits for the delivery of others; see order.py.
    """

    busy: Collection[str]
    marked: Collection[str] = ()
    differences: Sequence[Difference] = ()
    refused: Mapping[str, str] = {}
    unwritten: Mapping[Difference, str] = {}
    lacking: Collection[str] = ()
    waiting: Mapping[str, DeliveryStage] = {}

    def unmarked_differences(self) -> list[Difference]:
        """Return the differences of which neither the entity nor the subject had a mark."""
        return [each for each in self.differences if each.entity not in self.marked and each.subject not in self.marked]


class _Findings(NamedTuple):
    """The result of reading a batch on both sides.

    Attributes:
        marks: By id.
        gone: The entities that count as deleted.
        whole: The entities of which not just a part was read.
        unreadable: Why the application's rows of an entity could not be read.
        hidden: The stored rows that are left as they are, each with the reason.
        links: The stored rows of declared relations whose subject is gone.
    """

    marks: Mapping[int, Mark]
    gone: set[str]
    whole: Collection[str]
    wanted: WantedRows
    stored: Collection[Row]
    differences: Sequence[Difference]
    unreadable: Mapping[str, str]
    hidden: Mapping[Row, str]
    links: Collection[Row]
    order: Order


@dataclass
class Delivery:
    """Delivers the outbox of one database to one tenant.

    Its methods raise CallFailed.

    Attributes:
        withholds_grants: Whether an entity that may lack a ban gets no new grants; see withholding.py.
        definitions: The entity definitions of the tenant's schema; empty if they are not known.
        lacking: Entities that may lack a ban, although the outbox may not say so yet.
        is_loaded: As in ``Order``.
    """

    database: Database
    stored: StoredRows
    _: KW_ONLY
    heartbeat: Heartbeat | None = None
    withholds_grants: bool = True
    definitions: Collection[Any] = ()
    lacking: Collection[str] = ()
    is_loaded: bool = True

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

    def with_mixed(self, entities: Iterable[str]) -> list[str]:
        """Return the entities to deliver in place of some that are due; see mixed_changes.py."""
        return with_mixed(self.database, Denials(self.stored, self.definitions), entities)

    def deliver_waiting(
        self,
        entities: Iterable[str],
        *,
        wait_s: float,
        compares_all: bool = False,
        is_dry: bool = False,
        only: Callable[[Difference], bool] | None = None,
    ) -> Iterator[BatchResult]:
        """Deliver any number of entities with ``deliver_batch``, and those that wait again while that helps.

        Args:
            wait_s: How long to retry entities that are busy. Only those that are still busy then are reported as such.
        """
        deliver = partial(self.deliver_batch, compares_all=compares_all, is_dry=is_dry, only=only)
        earlier: dict[str, DeliveryStage] = {}
        waiting: dict[str, DeliveryStage] = {}
        while True:
            for result in (each for batch in batches(entities) for each in self._retry_busy(deliver, batch, wait_s)):
                waiting |= result.waiting
                yield result._replace(waiting={})
            if not waiting or waiting == earlier:
                break
            earlier = waiting
            entities = self.with_mixed(earlier)
            waiting = {each: earlier[each] for each in earlier.keys() - entities}
        if waiting:
            yield BatchResult((), waiting=waiting)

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
        with leased(self.database, entities, timeout_s=self.stored.timeout_s, heartbeat=self.heartbeat) as lease:
            result = BatchResult({*entities} - lease.entities)
            if not lease.entities:
                return result
            denials = Denials(self.stored, self.definitions)
            read = self._compare(lease.entities, denials, compares_all=compares_all, is_step=bool(only or is_dry))
            result = result._replace(marked={mark.entity for mark in read.marks.values()})
            faults = [*read.wanted.faults]
            # A repair looks for missing rows itself.
            if self.withholds_grants and not (is_dry or compares_all):
                faults += self._unrecorded_bans(read, denials)
            # An attribute whose value is unknown stays as it is.
            unknown = {row[:6] for row in faults if not row[3]}
            found = [each for each in filter(only, read.differences) if each[:6] not in unknown]
            if is_dry:
                return result._replace(differences=found, refused={entity_of(row): row[6] for row in faults})
            reason = "reconciliation" if compares_all else "outbox"
            tokens = list[str]()
            repair = partial(self.stored.repair, reason=reason, not_after=lease.begin_request, on_write=tokens.append)
            left = self._write(read, found, faults, denials=denials, leased=lease.entities, repair=repair)
            # Every request has been answered, so none can be applied late, and the lease may end at once.
            lease.in_flight_until = 0.0
            entry = JournalEntry(tokens, {each: each in read.gone for each in lease.entities}) if tokens else None
            unwritten = dict.fromkeys([*left.withheld, *left.postponed], LACKS_BAN)
            if only:
                lease.finish((), (), entry)
                unwritten |= left.refused
                written = [each for each in found if each not in unwritten]
                return result._replace(differences=written, unwritten=unwritten, lacking=left.holds.lacking)
            if read.marks and not tokens:
                # The rows may be those of a write that is not acknowledged yet, and that checks still lack.
                self.stored.wait_for_read_lease()
            refused = _reasons(read, left, faults, lease.entities)
            lease.finish(read.marks, self._remaining_marks(read, left, faults, refused), entry)
            if any(each.error.endswith(LACKS_BAN) and each.entity not in refused for each in read.marks.values()):
                wake_dependents(self.database)
            written = [each for each in found if each not in unwritten]
            return result._replace(refused=refused, differences=written, waiting=left.waiting)

    def _retry_busy(
        self, deliver: Callable[[Collection[str]], BatchResult], entities: Collection[str], wait_s: float
    ) -> Iterator[BatchResult]:
        deadline = time.monotonic() + wait_s
        while (result := deliver(entities)).busy and time.monotonic() < deadline:
            yield result._replace(busy=())
            entities = result.busy
            self.database.sleep(_PAUSE_S)
        yield result

    def _compare(self, entities: Collection[str], denials: Denials, *, compares_all: bool, is_step: bool) -> _Findings:
        """Read leased entities in the application, and then in Ringward.

        Args:
            is_step: Whether the delivery is a step of a repair, which has an order of its own.
        """
        database = self.database
        with database.transaction(is_snapshot=True) as transaction:
            marks = tables.marks_of(transaction, entities)
            later = [
                marks.pop(key) for key in (() if compares_all else later_marks(database, transaction, denials, marks))
            ]
            order = Order(
                database, transaction, denials, {} if is_step else marks, later=later, is_loaded=self.is_loaded
            )
            unmarked = [Mark(each, None) for each in entities if compares_all]
            selections, rows, unreadable = read_wanted(database, transaction, [*marks.values(), *unmarked])
            hidden = _hidden_rows(transaction, selections, rows)
            readable = [mark for mark in (*marks.values(), *unmarked) if mark.entity not in unreadable]
            gone = deleted_entities(database, transaction, readable)

        def read_stored(definitions: Collection[Any]) -> tuple[list[Row], list[Row]]:
            members = members_in(definitions)
            known, produced = within_schema(selections, rows, members) if members else (selections, rows)
            # ``rows_of_deleted`` reads all rows of deleted entities, so the selections skip them.
            return produced, [row for each in known for row in each.without(gone).stored(self.stored)]

        try:
            rows, stored = read_stored(self.definitions)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            rows, stored = read_stored(self.stored.definitions())
        wanted = merged(rows)
        hidden |= self._conditional_rows(stored)
        removed, links = self._rows_of_deleted(gone)
        stored = [*self.managed(row for row in stored if row not in hidden), *removed]
        found = differences(wanted.rows, stored)
        whole = whole_entities(database, [*marks.values(), *unmarked])
        return _Findings(marks, gone, whole, wanted, stored, found, unreadable, hidden, links, order)

    def _conditional_rows(self, stored: Iterable[Row]) -> dict[Row, str]:
        """Return the stored rows that have a condition and that no table can produce, each with the reason."""
        declarations = self.database.declarations
        declared = {
            (kind, each.name, each.subject_type, each.subject_relation)
            for kind, declaration in declarations.items()
            for each in declaration.sources
        }
        forms = {row: (row[0], row[2], row[3], row[5]) for row in stored if row[5]}
        if declared.issuperset(forms.values()):
            return {}
        reasons = conditional_subjects(declarations.values(), self.stored.schema())
        return {row: reasons[form] for row, form in forms.items() if form in reasons}

    def _rows_of_deleted(self, entities: Collection[str]) -> tuple[list[Row], list[Row]]:
        """Return the managed part of ``rows_of_deleted``."""
        removed, others = rows_of_deleted(self.database, self.stored, entities)
        return [*self.managed(removed, are_deleted=True)], [*self.managed(others)]

    def _unrecorded_bans(self, read: _Findings, denials: Denials) -> list[Row]:
        removals = [
            one for one in read.differences if one.wanted is None and read.gone.isdisjoint((one.entity, one.subject))
        ]
        return unrecorded_bans(self.database, denials, removals, removed_with=lambda it: self._rows_of_deleted(it)[0])

    def _write(
        self,
        read: _Findings,
        found: Sequence[Difference],
        faults: Collection[Row],
        *,
        denials: Denials,
        leased: Collection[str],
        repair: Repair,
    ) -> Unwritten:
        if not self.withholds_grants:
            return Unwritten(dict(repair(found)))
        links = Links(
            self.database,
            denials,
            leased,
            found,
            may_have_refusals=not read.order.is_alone,
            gone=read.gone,
            to_gone=read.links,
            read_to_gone=lambda: self._rows_of_deleted(read.gone)[1],
        )
        # This delivery finds out by itself what its own entities lack.
        lacking = {*self.lacking}.difference(leased).union(read.unreadable)
        emptied = read.gone.difference(map(entity_of, read.wanted.rows)) if read.gone else ()
        write = GuardedWrite(links, read.order, denials, self.stored, read.stored, read.whole, faults, lacking, emptied)
        return write.run(repair)

    def _remaining_marks(
        self, read: _Findings, left: Unwritten, faults: Collection[Row], refused: Mapping[str, str]
    ) -> list[Mark]:
        # A deletion stays pending only if it is incomplete. Otherwise it has just been sent.
        incomplete = {*read.unreadable, *map(entity_of, left.holds.kept), *left.waiting}
        kept = [each if each.entity in incomplete else each._replace(is_deleted=False) for each in read.marks.values()]
        waiting = read.order.times.marks_for(((owner_of(each, left.waiting), each) for each in left.postponed), kept)
        return [
            *self._marks_of_refused(refused, kept, [*left.refused, *left.withheld, *faults]),
            *dict.fromkeys(each._replace(due_at=-float(left.waiting[each.entity]), error="") for each in waiting),
            *(Mark(entity, None, due_at=due_at) for entity, due_at in read.wanted.due.items()),
        ]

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


def _hidden_rows(transaction: Transaction, selections: Iterable[Selection], wanted: Iterable[Row]) -> dict[Row, str]:
    """Return the rows that stay as Ringward has them, because it is undecided whether they count, with the reasons."""
    found = dict(pair for each in selections for pair in each.undecided(transaction))
    for row in wanted if found else ():
        found.pop(row, None)
    return found


def _reasons(read: _Findings, left: Unwritten, faults: Iterable[Row], leased: Collection[str]) -> dict[str, str]:
    """Return why each entity is not delivered whole."""
    withheld = {owner_of(each, leased) for each in left.withheld}
    reasons = {entity: reason for entity, reason in left.holds.heirs.items() if entity in withheld}
    reasons |= read.unreadable
    reasons |= {owner_of(each, leased): f"{each}: {error}" for each, error in left.refused.items()}
    reasons |= {entity_of(row): row[6] for row in (*faults, *left.holds.kept)}
    reasons |= {entity_of(row): reason for row, reason in read.hidden.items()}
    for entity in {*read.unreadable, *withheld, *(each for each in left.holds.lacking if each in leased)}:
        end = LACKS_LINKS if entity in left.holds.unlinked else LACKS_BAN
        reason = reasons.get(entity, "")[: _MAX_REASON - len(end) - 2]
        reasons[entity] = f"{reason}; {end}" if reason else end
    return reasons
