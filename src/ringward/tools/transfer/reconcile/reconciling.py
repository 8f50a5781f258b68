"""Compares the application with the tenant and repairs the differences, while the application changes both.

The application makes each change twice, in its database and in Ringward, in either order and at most the *settle time*
apart. So a difference that the first full comparison finds is only a candidate. It goes through two steps, in batches:

1. Confirm. After the settle time, read both sides again. A change that was under way is complete by now, so only the
   same difference counts. A repair writes it at once.
2. Verify. The write may have overtaken a change: we read a grant, the application revokes it in Ringward, we write it,
   the application deletes its row. After the settle time that row has been committed, so read the application again.
   If it no longer has what we wrote and Ringward still does, write its present value, and verify that in turn.

A repair takes the candidates in the phases of ``write_order.py``. A batch has the candidates of one phase, and is
written only when the batch before it is. The mixed rows normally are one batch and one transaction, and so is all of a
small repair if the schema has no bans. If that fails, or a row that may be a ban is refused, only the changes of the
first phase are still made. Corrections always are, since they restore what the application wrote.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain, groupby, islice
from typing import NamedTuple

from ringward.schema.dependencies import MemberKind
from ringward.sdk.errors import TooLarge
from ringward.sdk.rows import Comparison, Difference, StoredRows, comparison
from ringward.tools.transfer.bans.mixed_change import MAX_ROWS, TOO_MANY_ROWS, MixedChange
from ringward.tools.transfer.bans.write_order import RepairPhase, WriteOrder
from ringward.tools.transfer.reconcile.ended_grants import EndedGrants
from ringward.tools.transfer.reconcile.sides import AMBIGUOUS, INVALID, ApplicationSide, TenantSide

MAX_DELETIONS = 1000

_BATCH_SIZE = 10_000  # a query without an index is scanned twice for each batch
_MAX_WAITING = 12  # batches in memory
_MAX_ROUNDS = 10  # after this many, a difference that keeps changing is reported as unsettled
_CHANGES_PER_CALL = 1000
_CALLS = 4

_UNUSABLE = {AMBIGUOUS: "rows give it different values", INVALID: "its value is invalid"}


class RepairRefused(Exception):
    """A repair would delete more than the options allow."""


@dataclass(frozen=True, slots=True)
class ReconcileOptions:
    """The options of a reconciliation.

    Attributes:
        settle_s: The longest time between the application's two writes of one change.
        reason: The reason that the history records for repairs.
    """

    repair: bool = False
    max_deletions: int = MAX_DELETIONS
    settle_s: float = 0.0
    reason: str = "reconciliation"
    allow_mass_deletion: bool = False
    allow_rejected_bans: bool = False


@dataclass(slots=True)
class ReconcileReport:
    """The counts of a run, which are updated as it goes.

    A difference is counted once it is confirmed or, in a repair, written and verified.

    Attributes:
        compared: The application's relationships and attributes.
        missing: Items that only the application has.
        extra: Items that only the tenant has.
        differing: Items that both have, with different values.
        refused: Rows that cannot be stored or repaired.
        rejected_bans: Those of them that may be bans, and are not in effect as the application has them.
        split_reason: Why the mixed rows could not change in one transaction; empty if they could.
        held_back: Changes that were not made because of either.
        unsettled: Differences that kept changing.
        has_written: Whether a write was sent.
    """

    compared: int = 0
    missing: int = 0
    extra: int = 0
    differing: int = 0
    refused: int = 0
    rejected_bans: int = 0
    split_reason: str = ""
    held_back: int = 0
    unsettled: int = 0
    has_written: bool = False


class _RepairBatch(NamedTuple):
    """Differences, as they were last read, that wait for their next step.

    Attributes:
        due_at: When the settle time is over.
        is_atomic: Whether they must be written in one transaction.
        is_written: Whether the wanted values were written, so that the next step verifies rather than confirms.
        is_correction: Whether that write corrected an earlier one, so that the differences are not counted.
        round: The number of the attempt, which grows each time the rows have changed again.
    """

    due_at: float
    differences: Sequence[Difference]
    is_atomic: bool = False
    is_written: bool = False
    is_correction: bool = False
    round: int = 1


class Reconciler:
    """Runs one reconciliation.

    Args:
        on_difference: Called for each difference that is counted.
        on_problem: Called with a message for each row that is refused or unsettled.
        mixed: Decides whether the mixed rows need one transaction.
        ended: Finds the grants that a repair must not write again; with None, it writes them.
        after_read: Called after each read of the tenant; see ``TenantSide``.
    """

    def __init__(  # noqa: PLR0913 - the last four are optional
        self,
        application: ApplicationSide,
        stored: StoredRows,
        options: ReconcileOptions,
        *,
        on_difference: Callable[[Difference], object],
        on_problem: Callable[[str], object],
        mixed: MixedChange,
        ended: EndedGrants | None = None,
        after_read: Callable[[], object] = lambda: None,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self.report = ReconcileReport()
        self._application = application
        self._stored = stored
        self._tenant = TenantSide(stored, application.declared, new_names=application.new_names, after_read=after_read)
        self._order = WriteOrder(application.schema)
        self._mixed = mixed
        self._ended = ended
        self._options = options
        self._on_difference = on_difference
        self._on_problem = on_problem
        self._clock = clock
        self._sleep = sleep
        self._waiting: deque[_RepairBatch] = deque()
        self._writing: tuple[_RepairBatch, Iterator[list[tuple[Difference, str]]]] | None = None
        self._deletions = 0

    def run(self) -> None:
        """Compare both sides, and repair the tenant if the options ask for it.

        Raises:
            RepairRefused: The repair would delete more than the options allow.
            ReadFailed: The application's database cannot be read.
            CallFailed: A call to the node failed.
        """
        wanted = self._application.read_all(self._refuse)
        stored = self._tenant.read_all()
        with comparison(wanted, stored) as candidates, ThreadPoolExecutor(_CALLS) as pool:
            due_at = self._clock() + self._options.settle_s
            self.report.compared = candidates.wanted
            if self._options.repair:
                self._check_deletions(candidates)
            for batch in self._batches(candidates, due_at):
                self._sleep(max(0.0, batch.due_at - self._clock()))
                if batch.is_written:
                    self._verify(batch, pool)
                else:
                    self._confirm(batch, pool)

    def _check_deletions(self, candidates: Comparison) -> None:
        """Raise RepairRefused if the deletions are too many, or suggest a wrong query, database or tenant."""
        if candidates.deletions > self._options.max_deletions:
            raise RepairRefused(
                f"the repair would delete {candidates.deletions} of {candidates.stored} relationships and attributes,"
                f" and may delete {self._options.max_deletions}; if this is the right database and tenant, raise"
                " --max-deletions"
            )
        if not candidates.deletions or self._options.allow_mass_deletion:
            return
        emptied = []
        # A template that matches no row at all may come from a mistake in the query, so it needs permission to delete.
        for query, template in self._application.unmatched_templates():
            if query.allow_empty:
                emptied.append(template)
            elif extra := sum(each.wanted is None and template.covers(each[:6]) for each in candidates):
                raise RepairRefused(
                    f"{query.place}: no valid row matches {template.template!r}, and the repair would delete {extra}"
                    f" of {template.entity_type}.{template.name}; if that is right, pass --allow-empty"
                )

        def is_exempt(found: Difference) -> bool:
            if found.has_times:  # never deleted
                return True
            # The deletions that --allow-empty has permitted do not count towards a mass deletion. Those are the rows
            # that only empty templates cover, and the rows that an empty template could have produced.
            key = found[:6]  # a ``Key``
            is_emptied = all(each in emptied for each in self._application.declared if each.covers(key))
            return is_emptied or any(each.can_produce(key) for each in emptied)

        if deleted := candidates.mass_deletion(is_exempt):
            raise RepairRefused(
                f"the repair would delete {deleted}; check the database and the tenant. If the database is one of"
                " several, name the others with --with-shard; if the deletions are intended, pass --allow-mass-deletion"
            )

    def _in_order(self, candidates: Comparison, due_at: float) -> Iterator[_RepairBatch]:
        """Yield the candidates in batches, in the order in which to repair them."""
        if self._options.repair and not self._order.has_bans:
            found = [*islice(self._of_phase(candidates, None), _BATCH_SIZE + 1)]
            if 1 < len(found) <= _BATCH_SIZE:  # so that replacing an owner leaves no gap
                yield _RepairBatch(due_at, found, is_atomic=True)
                return
        for phase in RepairPhase if self._options.repair else (None,):
            is_atomic = phase is RepairPhase.MIXED and self._needs_transaction(self._of_phase(candidates, phase))
            own = self._of_phase(candidates, phase)
            while found := [*islice(own, MAX_ROWS + 1 if is_atomic else _BATCH_SIZE)]:
                yield _RepairBatch(due_at, found, is_atomic)

    def _of_phase(self, candidates: Comparison, phase: RepairPhase | None) -> Iterator[Difference]:
        return (each for each in candidates if each.wanted != INVALID and phase in (None, self._phase_of(each)))

    def _needs_transaction(self, mixed: Iterable[Difference]) -> bool:
        self._mixed.size = sum(1 for _ in islice(mixed, 2))
        return self._mixed.needs_transaction()

    def _phase_of(self, found: Difference) -> RepairPhase:
        return self._order.phase_of((found.entity_type, found.name), is_added=not found.is_removal)

    def _batches(self, candidates: Comparison, due_at: float) -> Iterator[_RepairBatch]:
        """Yield the candidates in batches, interleaved with the earlier batches that wait for their next step."""
        for batch in self._in_order(candidates, due_at):
            yield batch
            while self._waiting and (len(self._waiting) >= _MAX_WAITING or self._waiting[0].due_at <= self._clock()):
                yield self._waiting.popleft()
        while self._writing or self._waiting:
            self._finish_write()
            if self._waiting:
                yield self._waiting.popleft()

    def _confirm(self, batch: _RepairBatch, pool: Executor) -> None:
        """Read the differences again, count or repair the unchanged ones, and requeue those that have changed."""
        confirmed: list[Difference] = []
        changed: list[Difference] = []
        for before, now in self._read_again(batch.differences):
            if now.wanted != now.stored and self._is_usable(now):
                if now == before:
                    confirmed.append(now)
                else:
                    changed.append(now)
        self._requeue(batch._replace(differences=changed, round=batch.round + 1))
        if not self._options.repair:
            self._count(confirmed)
            return
        self._deletions += sum(each.wanted is None for each in confirmed)
        if self._deletions > self._options.max_deletions:
            raise RepairRefused(f"rows vanished during the run, beyond --max-deletions {self._options.max_deletions}")
        confirmed = self._without_ended(confirmed, may_be_recent=batch.round > 1)
        self._finish_write()  # also if there is nothing to write, so that its verification is not put off
        if batch.is_atomic:
            self._write_atomically(batch, confirmed, pool)
        else:
            self._start_write(batch._replace(differences=self._without_held_back(confirmed), is_written=True), pool)

    def _without_held_back(self, confirmed: list[Difference]) -> list[Difference]:
        """Count the changes that are unsafe since others were not made, and return the rest."""
        lacks_bans = self.report.rejected_bans and not self._options.allow_rejected_bans
        if not (lacks_bans or self.report.split_reason):
            return confirmed
        safe = [each for each in confirmed if self._phase_of(each) is RepairPhase.BAN_OR_REVOKE]
        self.report.held_back += len(confirmed) - len(safe)
        return safe

    def _without_ended(self, confirmed: list[Difference], *, may_be_recent: bool) -> list[Difference]:
        """Refuse the temporary grants that have ended, and return the other differences."""
        if self._ended is None:
            return confirmed
        missing = (each for each in confirmed if each.subject_type and each.stored is None)
        grants = [each for each in missing if self._phase_of(each) is not RepairPhase.BAN_OR_REVOKE]
        ended = dict(self._ended.among(grants, may_be_recent=may_be_recent))
        for each, end in ended.items():
            self._refuse(
                f"{each}: it ended at {end:%Y-%m-%dT%H:%M:%SZ}, and a repair would make it permanent; leave its row"
                " out of the query, or pass --allow-ended-grants"
            )
        return [each for each in confirmed if each not in ended]

    def _verify(self, batch: _RepairBatch, pool: Executor) -> None:
        """Count the repairs that the application still agrees with, and correct those that overtook a change."""
        written = {each[:6]: each for each in batch.differences}  # by ``Key``
        wanted = self._application.read(written.keys())
        changed = [each for key, each in written.items() if wanted.get(key) != each.wanted]
        if not batch.is_correction:
            self._count(each for key, each in written.items() if wanted.get(key) == each.wanted)
        # Our write overtook a change if Ringward still has what we wrote, and the application no longer does.
        stale = [
            now
            for ours, now in self._read_again(changed)
            if now.stored == ours.wanted and now.wanted != ours.wanted and self._is_usable(now)
        ]
        self._start_write(batch._replace(differences=stale, is_correction=True, round=batch.round + 1), pool)

    def _read_again(self, differences: Sequence[Difference]) -> list[tuple[Difference, Difference]]:
        """Return each difference paired with its current state.

        The application is read last, so that its value is the freshest when it is written.
        """
        if not differences:
            return []
        before = {each[:6]: each for each in differences}  # by ``Key``
        stored = self._tenant.read(before.keys())
        wanted = self._application.read(before.keys())
        return [(each, Difference(*key, wanted.get(key), stored.get(key))) for key, each in before.items()]

    def _is_usable(self, found: Difference) -> bool:
        """Return whether a difference can be repaired exactly, and report it as refused if not."""
        if found.wanted in _UNUSABLE:
            self._refuse(f"{found.entity}${found.name}: {_UNUSABLE[found.wanted]}", _member_set_by(found))
        elif found.has_times:
            lacking = _member_set_by(found) if found.is_pending else ()  # any other is in effect
            self._refuse(f"{found}: queries have no times, so it is left as it is", lacking)
        else:
            return True
        return False

    def _start_write(self, batch: _RepairBatch, pool: Executor) -> None:
        """Write the wanted values in the background, while the next batch is read.

        No key is in two batches, so the write cannot affect that read.
        """

        def write(part: Sequence[Difference]) -> list[tuple[Difference, str]]:
            return [*self._stored.repair(part, reason=self._options.reason, not_after=self._not_after)]

        if batch.differences:
            self._finish_write()
            self.report.has_written = True
            self._writing = batch, pool.map(write, _whole_entities(batch.differences))

    def _write_atomically(self, batch: _RepairBatch, confirmed: list[Difference], pool: Executor) -> None:
        """Write the changes that the node accepts in one transaction, or else in phases if the schema has no bans."""
        if len(batch.differences) > MAX_ROWS:
            self.report.split_reason = TOO_MANY_ROWS
        changes = self._without_held_back(confirmed)
        changes = self._without_held_back(self._without_refused(changes, self._stored.refusals(changes)))
        if not changes:
            return
        self.report.has_written = True
        refusals = self._stored.repair(
            changes, reason=self._options.reason, not_after=self._not_after, keeps="all", is_unlimited=True
        )
        try:
            reason = next((each for _, each in refusals), "")
        except TooLarge as error:
            reason = str(error)
        written = batch._replace(differences=changes, is_written=True)
        if not reason:
            self._requeue(written)
        elif not self._order.has_bans:
            for phase in RepairPhase:
                own = [each for each in changes if self._phase_of(each) is phase]
                self._start_write(written._replace(differences=own), pool)
        else:
            self.report.split_reason = reason

    def _not_after(self, extra_s: float) -> float:
        return time.time() + self._stored.timeout_s + extra_s

    def _finish_write(self) -> None:
        """Wait for the write in the background, and queue what the node accepted for verification."""
        if self._writing is None:
            return
        batch, refusals = self._writing
        self._writing = None
        accepted = self._without_refused(batch.differences, chain.from_iterable(refusals))
        self._requeue(batch._replace(differences=accepted))

    def _without_refused(
        self, differences: Sequence[Difference], refusals: Iterable[tuple[Difference, str]]
    ) -> list[Difference]:
        """Report the node's refusals, and return the other differences."""
        refused = dict(refusals)
        for each, reason in refused.items():
            self._refuse(f"{each}: {reason}", _member_set_by(each))
        return [each for each in differences if each not in refused]

    def _requeue(self, batch: _RepairBatch) -> None:
        if batch.round > _MAX_ROUNDS:
            self.report.unsettled += len(batch.differences)
            for each in batch.differences:
                self._on_problem(f"unsettled: {each}: it keeps changing; run the command again")
        elif batch.differences:
            self._waiting.append(batch._replace(due_at=self._clock() + self._options.settle_s))

    def _count(self, differences: Iterable[Difference]) -> None:
        for each in differences:
            if each.wanted is None:
                self.report.extra += 1
            elif each.stored is None:
                self.report.missing += 1
            else:
                self.report.differing += 1
            self._on_difference(each)

    def _refuse(self, message: str, lacking: Sequence[MemberKind] = ()) -> None:
        """Report a row, which the tenant may now lack in one of some relations and attributes."""
        self.report.refused += 1
        self.report.rejected_bans += any(map(self._order.may_be_ban, lacking))
        self._on_problem(f"refused: {message}")


def _member_set_by(found: Difference) -> Sequence[MemberKind]:
    """Return the relation or attribute that a repair would write a row of; nothing for a deletion."""
    return () if found.wanted is None else [(found.entity_type, found.name)]


def _whole_entities(differences: Sequence[Difference]) -> Iterator[Sequence[Difference]]:
    """Yield the differences in parts for one call each, keeping adjacent ones of an entity together."""
    part: list[Difference] = []
    for _, group in groupby(differences, lambda each: each[:2]):
        entity = [*group]
        if part and len(part) + len(entity) > _CHANGES_PER_CALL:
            yield part
            part = []
        part += entity
    if part:
        yield part
