"""Delivers marked entities: reads their rows on both sides, and makes Ringward equal to the application.

A delivery sends state, not events, so repeating it is harmless. It holds a lease, so it never sends an older state
after a newer one.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import KW_ONLY, dataclass, replace
from functools import partial
from typing import Any, NamedTuple

import grpc

from ..declarations import conditional_subjects, ensure_admitted
from ..errors import CallFailed
from ..rows import Difference, Row, StoredRows, differences
from . import tables
from .denials import Denials, entity_of, members_in
from .findings import ApplicationRows, Findings, read_tables
from .groups import restricting_changes
from .journal import JournalEntry
from .leases import Heartbeat, Lease, leased
from .links import LACKS_BAN, LACKS_LINKS, Links, wake_dependents
from .missing_rows import rows_of_deleted, unrecorded_bans
from .order import Admits, DeliveryStage, Order, read_order
from .remaining_marks import MAX_REASON, in_stage, marks_for, marks_of_refused
from .resolution import resolved_marks
from .selections import within_schema
from .tables import Database, Mark, OutboxStatus, Transaction, batches
from .triggers.installation import audit
from .twins import without_twins
from .wanted import merged
from .withholding import GuardedWrite, Unwritten

_PAUSE_S = 0.01


class BatchResult(NamedTuple):
    """The outcome of delivering a batch of entities.

    Attributes:
        busy: The entities that another delivery has leased.
        marked: The entities that had marks.
        refused: The reason for each entity that was refused.
        unwritten: With ``only``, the reason for each row that was refused or withheld.
        lacking: With ``only``, the entities that may lack a ban.
        waiting: The entities with changes that wait for a catch-up, and ``urgent`` those changes that may overtake.
    """

    busy: Collection[str]
    marked: Collection[str] = ()
    differences: Sequence[Difference] = ()
    refused: Mapping[str, str] = {}
    unwritten: Mapping[Difference, str] = {}
    lacking: Collection[str] = ()
    waiting: Collection[str] = ()
    urgent: Collection[Difference] = ()

    def unmarked_differences(self) -> list[Difference]:
        """Return the differences of which neither the entity nor the subject had a mark."""
        return [each for each in self.differences if each.entity not in self.marked and each.subject not in self.marked]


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

    def resolved(self, transaction: Transaction, marks: Collection[Mark]) -> Iterable[Mark]:
        """Return the marks that some unresolved ones stand for, without changing the outbox."""
        return resolved_marks(self.database, transaction, marks)

    def leased(self, entities: Collection[str]) -> AbstractContextManager[Lease]:
        """Lease those of the entities that are free, for the duration of the block."""
        return leased(self.database, entities, timeout_s=self.stored.timeout_s, heartbeat=self.heartbeat)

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
        deliver = partial(self.deliver_batch, compares_all=compares_all, is_dry=is_dry, only=only)
        for batch in batches(entities):
            deadline = time.monotonic() + wait_s
            result = deliver(batch)
            while result.busy and time.monotonic() < deadline:
                yield result._replace(busy=())
                self.database.sleep(_PAUSE_S)
                result = deliver(result.busy)
            yield result

    def deliver_batch(
        self,
        entities: Collection[str],
        *,
        with_waiting: bool = False,
        compares_all: bool = False,
        is_dry: bool = False,
        only: Callable[[Difference], bool] | None = None,
    ) -> BatchResult:
        """Deliver those of the entities that have marks and can be leased.

        Args:
            with_waiting: Also deliver their marks that wait.
            compares_all: Do so, and also deliver the entities without marks. One that has no row counts as deleted.
            is_dry: Only compare; write nothing, and keep the marks.
            only: Make only the changes that pass this test, and keep the marks. A repair has an order of its own.
        """
        with self.leased(entities) as lease:
            busy = {*entities} - lease.entities
            if not lease.entities:
                return BatchResult(busy)
            order = Order()
            with self.database.transaction(is_snapshot=True) as transaction:
                marks = tables.marks_of(transaction, lease.entities)
                waiting = [] if with_waiting or compares_all else [key for key in marks if marks[key].due_at < 0]
                left = [marks.pop(key) for key in waiting]
                if not (only or is_dry):
                    order = read_order(self.database, transaction, lease.entities, left, is_loaded=self.is_loaded)
                unmarked = [Mark(each, None) for each in lease.entities if compares_all]
                rows = read_tables(self.database, transaction, marks, unmarked)
                # A mark that names no tenant yet accounts for a difference too.
                unplaced = tables.undelivered_marks(
                    transaction, lease.entities if unmarked and transaction.tenant else ()
                )
            denials = Denials(self.stored, self.definitions)
            # A repair looks for missing rows itself.
            read = self.compare(rows, denials, finds_missing_rows=not (is_dry or compares_all))
            read.differences = [*filter(only, read.differences)]
            reason = "reconciliation" if compares_all else "outbox"
            if is_dry:
                result = _result_of(read, Unwritten())._replace(refused={entity_of(row): row[6] for row in read.faults})
            elif only:
                result = self._write_step(lease, read, denials, reason)
            else:
                changes = [(read.owner_of(each), each) for each in read.differences]
                admits = order.admits(changes, denials, emptied=read.emptied) if self.withholds_grants else None
                result = self.complete([lease], read, denials, order, admits, reason=reason)
        may_overtake = order.is_late and result.urgent
        return result._replace(
            busy=busy,
            marked={*result.marked, *(each.entity for each in unplaced)},
            waiting={*result.waiting, *order.behind},
            urgent=restricting_changes(result.urgent, self.stored, denials, gone=read.gone) if may_overtake else (),
        )

    def compare(self, rows: ApplicationRows, denials: Denials, *, finds_missing_rows: bool = True) -> Findings:
        """Read leased entities in Ringward, after they have been read in the application."""

        def read_stored(definitions: Collection[Any]) -> tuple[list[Row], list[Row]]:
            members = members_in(definitions)
            selections, produced = (
                within_schema(rows.selections, rows.rows, members) if members else (rows.selections, rows.rows)
            )
            # ``rows_of_deleted`` reads all rows of deleted entities, so the selections skip them.
            return produced, [row for each in selections for row in each.without(rows.gone).stored(self.stored)]

        try:
            produced, stored = read_stored(self.definitions)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            produced, stored = read_stored(self.stored.definitions())
        wanted = merged(produced)
        hidden = rows.hidden | self._conditional_rows(stored)
        removed, links = self._rows_of_deleted(rows.gone)
        stored = [*self.managed(row for row in stored if row not in hidden), *removed]
        found = differences(wanted.rows, stored)
        faults = [*wanted.faults]
        if self.withholds_grants and finds_missing_rows:
            faults += self._unrecorded_bans(found, rows.gone, denials)
        # An attribute whose value is unknown stays as it is.
        unknown = {row[:6] for row in faults if not row[3]}
        return Findings(
            marks={**rows.marks},
            entities=rows.entities,
            gone=rows.gone,
            emptied=rows.gone.difference(map(entity_of, wanted.rows)) if rows.gone else set(),
            whole=rows.whole,
            unreadable=rows.unreadable,
            hidden=hidden,
            stored=stored,
            differences=[each for each in found if each[:6] not in unknown],
            links=links,
            faults=faults,
            due={**wanted.due},
        )

    def complete(
        self,
        leases: Sequence[Lease],
        read: Findings,
        denials: Denials,
        order: Order,
        admits: Admits | None,
        *,
        reason: str = "outbox",
    ) -> BatchResult:
        """Write what is admitted, replace the marks, and finish the first of the leases.

        The result's ``urgent`` has all mixed changes that wait.
        """
        left, entry = self._write(leases, read, denials, order, admits, reason=reason)
        if read.marks and not entry:
            # The rows may be those of a write that is not acknowledged yet, and that checks still lack.
            self.stored.wait_for_read_lease()
        refused = _reasons(read, left)
        leases[0].finish(read.marks, self._remaining_marks(read, left, refused, is_gated=order.is_gated), entry)
        if any(each.error.endswith(LACKS_BAN) and each.entity not in refused for each in read.marks.values()):
            wake_dependents(self.database)
        mixed = [each for each, stage in left.postponed.items() if stage is DeliveryStage.MIXED]
        return _result_of(read, left)._replace(refused=refused, urgent=mixed)

    def restrict(self, lease: Lease, read: Findings, denials: Denials, *, gate: Lease) -> Findings:
        """Write only the bans and revocations, finish the lease, and return the findings with what was refused."""
        left, entry = self._write(
            [lease, gate], read, denials, Order(), lambda _, stage: stage is DeliveryStage.RESTRICT, reason="outbox"
        )
        lease.finish((), (), entry)
        return replace(read, refused=left.refused)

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

    def _unrecorded_bans(self, found: Iterable[Difference], gone: set[str], denials: Denials) -> list[Row]:
        removals = [each for each in found if each.wanted is None and gone.isdisjoint((each.entity, each.subject))]
        return unrecorded_bans(self.database, denials, removals, removed_with=lambda it: self._rows_of_deleted(it)[0])

    def _write_step(self, lease: Lease, read: Findings, denials: Denials, reason: str) -> BatchResult:
        left, entry = self._write([lease], read, denials, Order(), None, reason=reason)
        lease.finish((), (), entry)
        unwritten = dict.fromkeys(left.withheld, LACKS_BAN) | left.refused
        written = [each for each in read.differences if each not in unwritten]
        return _result_of(read, left)._replace(differences=written, unwritten=unwritten, lacking=left.holds.lacking)

    def _write(
        self,
        leases: Collection[Lease],
        read: Findings,
        denials: Denials,
        order: Order,
        admits: Admits | None,
        *,
        reason: str,
    ) -> tuple[Unwritten, JournalEntry | None]:
        tokens = list[str]()
        repair = partial(
            self.stored.repair,
            reason=reason,
            not_after=lambda extra_s: min([each.begin_request(extra_s) for each in leases if each.entities]),
            on_write=tokens.append,
        )
        if self.withholds_grants:
            links = Links(
                self.database,
                denials,
                read.entities,
                read.marks.values(),
                read.differences,
                may_have_refusals=order.has_refusals,
                gone=read.gone,
                to_gone=read.links,
                read_to_gone=lambda: self._rows_of_deleted(read.gone)[1],
            )
            # This delivery finds out by itself what its own entities lack.
            lacking = {*self.lacking}.difference(read.entities).union(read.unreadable)
            left = GuardedWrite(read, links, admits, denials, self.stored, lacking).run(repair)
        else:
            left = Unwritten(dict(repair(read.differences)))
        # Every request has been answered, so none can be applied late, and the leases may end at once.
        for lease in leases:
            lease.in_flight_until = 0.0
        return left, JournalEntry(tokens, {each: each in read.gone for each in read.entities}) if tokens else None

    def _remaining_marks(
        self, read: Findings, left: Unwritten, refused: Mapping[str, str], *, is_gated: bool
    ) -> list[Mark]:
        postponed = [(read.owner_of(each), each) for each in left.postponed]
        # A deletion stays pending only if it is incomplete. Otherwise it has just been sent.
        incomplete = {*read.unreadable, *map(entity_of, left.holds.kept), *(owner for owner, _ in postponed)}
        kept = [each if each.entity in incomplete else each._replace(is_deleted=False) for each in read.marks.values()]
        waiting = marks_for(postponed, kept, self.database.watches) if postponed else set()
        delivered = [each for each in kept if is_gated and each not in waiting and each.changed_at]
        waiting = {each._replace(is_deleted=each.is_deleted or each.entity in read.gone) for each in waiting}
        mixed = {owner for owner, each in postponed if is_gated or left.postponed[each] is DeliveryStage.MIXED}
        return [
            *self._marks_of_refused(refused, kept, [*left.refused, *left.withheld, *read.faults]),
            *in_stage((each for each in waiting if each.entity in mixed), DeliveryStage.MIXED),
            *in_stage((each for each in waiting if each.entity not in mixed), DeliveryStage.ALLOW),
            *in_stage(delivered, DeliveryStage.MIXED, keeps_time=False),
            *(Mark(entity, None, due_at=due_at) for entity, due_at in read.due.items()),
        ]

    def _marks_of_refused(
        self,
        refused: Mapping[str, str],
        marks: Collection[Mark],
        rows: Collection[Row | Difference],  # noqa: ARG002 - for subclasses
    ) -> Iterable[Mark]:
        """Return the marks that replace those of refused entities, given the rows that were not delivered."""
        return marks_of_refused(refused, marks)


def _result_of(read: Findings, left: Unwritten) -> BatchResult:
    unwritten = {*left.withheld, *left.postponed}
    return BatchResult(
        (),
        marked={mark.entity for mark in read.marks.values()},
        differences=[each for each in read.differences if each not in unwritten],
        waiting={*map(read.owner_of, left.postponed)},
    )


def _reasons(read: Findings, left: Unwritten) -> dict[str, str]:
    """Return why each entity is not delivered whole."""
    withheld = {*map(read.owner_of, left.withheld)}
    reasons = {entity: reason for entity, reason in left.holds.heirs.items() if entity in withheld}
    reasons |= read.unreadable
    reasons |= {read.owner_of(each): f"{each}: {error}" for each, error in left.refused.items()}
    reasons |= {entity_of(row): row[6] for row in (*read.faults, *left.holds.kept)}
    reasons |= {entity_of(row): reason for row, reason in read.hidden.items()}
    for entity in {*read.unreadable, *withheld, *(each for each in left.holds.lacking if each in read.entities)}:
        end = LACKS_LINKS if entity in left.holds.unlinked else LACKS_BAN
        reason = reasons.get(entity, "")[: MAX_REASON - len(end) - 2]
        reasons[entity] = f"{reason}; {end}" if reason else end
    return reasons
