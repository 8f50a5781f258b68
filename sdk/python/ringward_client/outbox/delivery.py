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

from ..declarations import InvalidDeclaration, ensure_admitted, members_of
from ..errors import CallFailed
from ..rows import Difference, Row, StoredRows, differences
from . import tables
from .journal import JournalEntry
from .leases import Heartbeat, leased
from .missing_rows import unrecorded_deletions
from .selections import BAD_VALUE, Selection, selections_of, within_schema, without_rows
from .tables import Database, Mark, OutboxStatus, Transaction, batches, by_type
from .triggers.installation import audit
from .twins import without_twins
from .wanted import WantedRows, merged
from .withholding import Unwritten, write_or_withhold

log = logging.getLogger("ringward_client")

_RETRY_REFUSED_S = 60.0
_PAUSE_S = 0.01
_WITHHELD = "the entity may lack a ban, so its new grants are withheld"
_UNRECORDED = "{} has no row, but no trigger has recorded its deletion; run reconcile --repair"


class BatchResult(NamedTuple):
    """The outcome of delivering a batch of entities.

    Attributes:
        busy: The entities that another delivery has leased.
        marked: The entities that had marks.
        refused: The reason for each entity that was refused.
        unwritten: With ``only``, the reason for each row that was refused or withheld.
    """

    busy: Collection[str]
    marked: Collection[str] = ()
    differences: Sequence[Difference] = ()
    refused: Mapping[str, str] = {}
    unwritten: Mapping[Difference, str] = {}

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
    """

    marks: Mapping[int, Mark]
    gone: Collection[str]
    wanted: WantedRows
    differences: Sequence[Difference]
    unreadable: Mapping[str, str]
    hidden: Mapping[Row, str]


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
        with leased(self.database, entities, timeout_s=self.stored.timeout_s, heartbeat=self.heartbeat) as lease:
            result = BatchResult({*entities} - lease.entities)
            if not lease.entities:
                return result
            marks, gone, wanted, found, unreadable, hidden = self._compare(lease.entities, compares_all=compares_all)
            found = [*filter(only, found)]
            faults = {f"{row[0]}:{row[1]}": row[6] for row in wanted.faults}
            result = result._replace(marked={mark.entity for mark in marks.values()}, differences=found)
            if is_dry:
                return result._replace(refused=faults)
            reason = "reconciliation" if compares_all else "outbox"
            tokens = list[str]()
            repair = partial(self.stored.repair, reason=reason, not_after=lease.begin_request, on_write=tokens.append)
            if self.withholds_grants:
                left = write_or_withhold(found, wanted.faults, stored=self.stored, repair=repair)
            else:
                left = Unwritten(dict(repair(found)))
            # Every request has been answered, so none can be applied late, and the lease may end at once.
            lease.in_flight_until = 0.0
            entry = JournalEntry(tokens, {each: each in gone for each in lease.entities}) if tokens else None
            if only:
                lease.finish((), (), entry)
                unwritten = dict.fromkeys(left.withheld, _WITHHELD) | left.refused
                return result._replace(
                    differences=[each for each in found if each not in unwritten], unwritten=unwritten
                )
            if marks and not tokens:
                # The rows may be those of a write that is not acknowledged yet, and that checks still lack.
                self.stored.wait_for_read_lease()
            # A deletion stays pending only if the entity could not be read. Otherwise it has just been sent.
            kept = [mark if mark.entity in unreadable else mark._replace(is_deleted=False) for mark in marks.values()]
            refused = {**unreadable} | _reasons(left, faults, lease.entities)
            refused |= {f"{row[0]}:{row[1]}": reason for row, reason in hidden.items()}
            remaining = self._marks_of_refused(refused, kept, [*left.refused, *left.withheld, *wanted.faults])
            later = (Mark(entity, None, due_at=due_at) for entity, due_at in wanted.due.items())
            lease.finish(marks, [*remaining, *later], entry)
            withheld = {*left.withheld}
            return result._replace(refused=refused, differences=[each for each in found if each not in withheld])

    def _compare(self, entities: Collection[str], *, compares_all: bool) -> _Findings:
        """Read leased entities in the application, and then in Ringward."""
        with self.database.transaction(is_snapshot=True) as transaction:
            marks = tables.marks_of(transaction, entities)
            unmarked = [Mark(each, None) for each in entities if compares_all]
            selections, rows, unreadable = self._read(transaction, [*marks.values(), *unmarked])
            hidden = _hidden_rows(transaction, selections, rows)
            readable = [mark for mark in (*marks.values(), *unmarked) if mark.entity not in unreadable]
            gone = self._deleted(transaction, readable)

        def read_stored(members: Collection[str]) -> tuple[list[Row], list[Row]]:
            known, produced = within_schema(selections, rows, members) if members else (selections, rows)
            # ``_rows_of_deleted`` reads all rows of deleted entities, so the selections skip them.
            return produced, [row for each in known for row in each.without(gone).stored(self.stored)]

        try:
            rows, stored = read_stored(self.members)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            rows, stored = read_stored(self.stored.members())
        wanted = merged(rows)
        managed = self.managed(row for row in stored if row not in hidden)
        found = differences(wanted.rows, [*managed, *self.managed(self._rows_of_deleted(gone), are_deleted=True)])
        if not compares_all:  # a repair looks for missing rows itself
            wanted = wanted._replace(faults=[*wanted.faults, *self._bans_of_missing_rows(found, gone)])
        # An attribute whose value is unknown stays as it is.
        unknown = {row[:6] for row in wanted.faults if not row[3]}
        return _Findings(marks, gone, wanted, [each for each in found if each[:6] not in unknown], unreadable, hidden)

    def _bans_of_missing_rows(self, found: Iterable[Difference], gone: Collection[str]) -> list[Row]:
        """Return a fault for each ban that would go with a row whose deletion is unrecorded, while its grants stay."""
        removals = [each for each in found if each.wanted is None and not (each.entity in gone or each.subject in gone)]
        missing = unrecorded_deletions(self.database, removals) if removals else ()
        if not missing:
            return []
        bans, mixed = self.stored.bans()
        lifted = [(each, name) for each, name in missing if each.is_of(bans) or each.is_of(mixed)]
        harmless = {*members_of(self.database.declarations.values()), *bans}
        left = self.managed(self._rows_of_deleted({name for _, name in lifted}), are_deleted=True)
        grants = [row for row in left if f"{row[0]}.{row[2]}" not in harmless]
        named = {f"{kind}:{name}" for row in grants for kind, name in (row[:2], row[3:5])}
        return [(*each[:6], _UNRECORDED.format(name)) for each, name in lifted if name in named]

    def _marks_of_refused(
        self,
        refused: Mapping[str, str],
        marks: Collection[Mark],
        rows: Collection[Row | Difference],  # noqa: ARG002 - for subclasses
    ) -> Iterable[Mark]:
        """Return the marks that replace those of refused entities, given the rows that were not delivered."""
        return marks_of_refused(refused, marks)

    def _read(
        self, transaction: Transaction, marks: Collection[Mark]
    ) -> tuple[list[Selection], list[Row], dict[str, str]]:
        """Return the selections for some marks, the application's rows for them, and why any entity is unreadable."""
        entities = sorted({mark.entity for mark in marks})
        if by_type(entities).keys() <= self.database.declarations.keys():
            try:
                selections = [*selections_of(self.database, transaction, marks)]
                return selections, [row for each in selections for row in each.wanted(transaction)], {}
            except (*BAD_VALUE, InvalidDeclaration) as error:
                reason = f"cannot read the rows of {entities[0]}: {error!r}"
        else:  # a newer release of the application may have marked it
            reason = f"no model declares the type of {entities[0]}"
        if len(entities) == 1:
            return [], [], {entities[0]: reason}
        # Bisect to find the unreadable entities, so that they block no others.
        middle = entities[len(entities) // 2]
        low = self._read(transaction, [mark for mark in marks if mark.entity < middle])
        high = self._read(transaction, [mark for mark in marks if mark.entity >= middle])
        return low[0] + high[0], low[1] + high[1], low[2] | high[2]

    def _deleted(self, transaction: Transaction, marks: Collection[Mark]) -> set[str]:
        """Return the entities of some marks that count as deleted.

        The mark of a repair, or of a repeat delivery, records no change. Only the table shows a deletion then.
        """
        unknown = {mark.entity for mark in marks if mark.changed_at is None}
        return {mark.entity for mark in marks if mark.is_deleted} | without_rows(self.database, transaction, unknown)

    def _rows_of_deleted(self, entities: Collection[str]) -> list[Row]:
        """Return the stored rows to remove with deleted entities.

        If ``user:7`` is deleted, its own relationships and attributes go, and so does ``document:1#viewer@user:7``
        if ``viewer`` is not declared. If it is declared, the application's rows decide: a cascade that removes one
        fires a trigger of its own.
        """
        declared = {(each.type, name) for each in self.database.declarations.values() for name in each.relations}
        rows: list[Row] = []
        for kind, ids in by_type(entities).items():
            rows += self.stored.relationships(entity={"type": kind, "ids": [*ids]})
            rows += self.stored.attributes(entity={"type": kind, "ids": [*ids]})
            # The id ``*`` would match wildcard grants, and an empty list would match every subject of the type.
            as_subject = self.stored.relationships(subject={"type": kind, "ids": [*ids - {"*"}] or [""]})
            rows += (row for row in as_subject if (row[0], row[2]) not in declared)
        return rows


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
        yield Mark(entity, since.get(entity) or now, entity in deleted, now + _RETRY_REFUSED_S, error[:1000])


def _hidden_rows(transaction: Transaction, selections: Iterable[Selection], wanted: Iterable[Row]) -> dict[Row, str]:
    """Return the rows that stay as Ringward has them, because it is undecided whether they count, with the reasons."""
    found = dict(pair for each in selections for pair in each.undecided(transaction))
    for row in wanted if found else ():
        found.pop(row, None)
    return found


def _reasons(left: Unwritten, faults: Mapping[str, str], leased: Collection[str]) -> dict[str, str]:
    """Return why each entity is not delivered whole."""
    reasons = {_owner(each, leased): f"{each}: {error}" for each, error in left.refused.items()} | {**faults}
    for entity in {_owner(each, leased) for each in left.withheld}:
        reasons[entity] = f"{reasons[entity]}; {_WITHHELD}" if entity in reasons else _WITHHELD
    return reasons


def _owner(row: Difference, leased: Collection[str]) -> str:
    """Return the entity on whose behalf a row is delivered: the row's own entity, or else its deleted subject."""
    return row.entity if row.entity in leased else row.subject
