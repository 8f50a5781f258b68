"""Finds when the stored starts and ends of relationships change the answer of a check.

An answer depends only on what its evaluation read, so it holds until the next start or end among those relationships.
The check is evaluated again as of that time, and so on until the answer differs or no start or end is left. A wide
check prunes entities without reading them. That loses no start, because pruning here sees pending relationships too.

A relation that stands behind no ``not`` can only add access. So its ends cannot change a denial, and its starts cannot
change an allowed check; nor can its ends, if the check is allowed without them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from ringward.model.check import Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.periods import Forecast, Period, Relationship, time_at
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.dependencies import MemberKind
from ringward.storage.base import ScheduleStore
from ringward.storage.reads import (
    EntitiesHolding,
    EntityRead,
    Facts,
    GraphReader,
    IdRange,
    Listing,
    PageRequest,
    TupleFilter,
)

MAX_TIMES = 200
"""The limit on the points in time at which a check is evaluated."""

MAX_PENDING = 5_000
"""The limit on the pending relationships of all entities that are read."""

_MAX_WORK = 100_000  # entities and relationships, summed over all evaluations

type TimedCheck = Callable[[GraphReader], Awaitable[Verdict | None]]
"""Runs a check on the data of a reader, and returns None if it fails. It must not read lists in part."""


class Timeline:
    """Evaluates checks at later times, and caches its reads of the store across them. They share its limits.

    Args:
        excluding: The relations that stand behind a ``not`` in any of the checks.

    Attributes:
        periods: The times of the relationships read so far, without starts that have passed at the snapshot.
    """

    def __init__(
        self,
        reader: GraphReader,
        schedule: ScheduleStore,
        *,
        tenant: str,
        snapshot: Snapshot,
        excluding: Collection[MemberKind],
    ) -> None:
        self.periods: dict[RelationTuple, Period] = {}
        self._reader = reader
        self._schedule = schedule
        self._tenant = tenant
        self._snapshot = snapshot
        self._excluding = excluding
        self._facts: dict[EntityRead, Facts] = {}
        self._pending: dict[EntityRef, list[RelationTuple]] = {}
        self._holders: dict[TupleFilter, IdRange] = {}
        self._pending_count = 0
        self._work = 0

    async def forecast(self, check: TimedCheck, verdict: Verdict) -> Forecast:
        """Return how long the present verdict of a check holds if nothing is written.

        The forecast is incomplete if a limit is reached, or if the check cannot be decided at some time.
        """
        time = self._snapshot.time
        with suppress(LimitExceeded):
            for _ in range(MAX_TIMES):
                outcome, rows = await self.evaluate(check, time)
                if outcome is None:
                    break
                if outcome is not verdict:
                    return Forecast(time_at(time))
                later = await self._next_times(check, time, verdict, rows)
                if not later:
                    return Forecast()
                time = min(later)
        return Forecast(time_at(time) if time > self._snapshot.time else None, is_complete=False)

    async def evaluate(
        self, check: TimedCheck, time: int, inverted: Collection[RelationTuple] = ()
    ) -> tuple[Verdict | None, Set[RelationTuple]]:
        """Return the verdict at a Unix time, or None if the check fails, and the timed relationships that it read.

        Args:
            inverted: Timed relationships that count as absent if they hold, and as present if they don't.

        Raises:
            LimitExceeded: The forecast has used up its work.
        """
        await give_way()
        reader = _ReaderAtTime(self, time, inverted)
        return await check(reader), reader.timed

    async def read(self, reads: Sequence[EntityRead]) -> Sequence[tuple[Facts, Collection[RelationTuple]]]:
        """Return the stored facts of each read, and the timed relationships that it selects, pending ones included."""
        if unknown := [read for read in dict.fromkeys(reads) if read not in self._facts]:
            await self._load(unknown)
        found = []
        for read in reads:
            facts = self._facts[read]
            rows = [*_rows_in(read, facts), *self._pending[EntityRef(read.entity_type, read.entity_id)]]
            self._spend(1 + len(rows))
            found.append((facts, {row for row in rows if row in self.periods and _selects(read, row)}))
        return found

    async def holders(self, listing: Listing, about: int) -> IdRange:
        """Return the entities that hold one of the subjects now or at any later time."""
        assert isinstance(listing, EntitiesHolding), "a check lists nothing else"
        subjects = (listing.subject_type, tuple(listing.subject_ids), listing.subject_relation)
        where = TupleFilter(listing.entity_type, (), listing.relation, *subjects)
        if where not in self._holders:
            (stored,) = await self._reader.list_ids(self._tenant, self._snapshot, [listing], beyond="", about=about)
            page = await self._schedule.read_pending(self._tenant, self._snapshot, where, PageRequest(about))
            ids = sorted({*stored.ids, *(row.entity_id for row, _ in page.items)})
            self._spend(len(ids))
            if stored.through is not None or page.next_token:
                # There are more holders than were listed. An unfinished range makes pruning give up on this listing.
                return IdRange((), "")
            self._holders[where] = IdRange(ids, None)
        return self._holders[where]

    async def _next_times(
        self, check: TimedCheck, time: int, verdict: Verdict, rows: Set[RelationTuple]
    ) -> Sequence[int]:
        """Return the later starts and ends that may change a verdict.

        Args:
            rows: The timed relationships that the evaluation at ``time`` read.
        """
        periods = self.periods
        ending = {
            row for row in rows if self._only_grants(row) and periods[row].ends_at and periods[row].holds_at(time)
        }
        # Try without all grants that will end. If the check is still allowed, none of their ends needs an evaluation.
        if verdict is Verdict.ALLOWED and ending:
            outcome, others = await self.evaluate(check, time, inverted=ending)
            if outcome is verdict:
                rows = others - ending
        bounds: list[int | None] = []
        for row in rows:
            start, end = periods[row]
            # If a relationship only grants, then only its end can revoke access, and only its start can give it.
            # For any other relationship, both times matter.
            bounds += [end if verdict is Verdict.ALLOWED else start] if self._only_grants(row) else [start, end]
        return [bound for bound in bounds if bound is not None and bound > time]

    def _only_grants(self, row: RelationTuple) -> bool:
        return (row.entity_type, row.relation) not in self._excluding

    async def _load(self, reads: Sequence[EntityRead]) -> None:
        self._spend(len(reads))
        facts = dict(zip(reads, await self._reader.read(self._tenant, self._snapshot, reads), strict=True))
        rows = list({row for read, found in facts.items() for row in _rows_in(read, found)})
        self._spend(len(rows))
        for row, period in (await self._schedule.read_periods(self._tenant, self._snapshot, rows)).items():
            if period.ends_at is not None:
                self.periods[row] = Period(None, period.ends_at)
        ids: dict[str, set[str]] = defaultdict(set)
        for entity_type, entity_id, _, _ in reads:
            if (entity_type, entity_id) not in self._pending:
                ids[entity_type].add(entity_id)
        for entity_type, entity_ids in ids.items():
            pending = await self._read_pending(TupleFilter(entity_type, sorted(entity_ids)))
            self._pending.update({EntityRef(entity_type, entity_id): [] for entity_id in entity_ids})
            for row, period in pending:
                if period.starts_at is not None and period.starts_at > self._snapshot.time:
                    self._pending[row.entity].append(row)
                    self.periods[row] = period
        self._facts.update(facts)

    async def _read_pending(self, where: TupleFilter) -> Sequence[Relationship]:
        # Ask for one more than the limit leaves, so that a full page means that it is exceeded.
        size = MAX_PENDING - self._pending_count + 1
        page = await self._schedule.read_pending(self._tenant, self._snapshot, where, PageRequest(size))
        if len(page.items) == size:
            self._work = _MAX_WORK  # so that further forecasts don't read them again
            raise LimitExceeded(f"the forecast would read more than {MAX_PENDING} pending relationships")
        self._pending_count += len(page.items)
        return page.items

    def _spend(self, work: int) -> None:
        self._work += work
        if self._work > _MAX_WORK:
            raise LimitExceeded(f"the forecast would examine more than {_MAX_WORK} entities and relationships")


@dataclass(frozen=True, slots=True)
class _ReaderAtTime:
    """A reader that shows the relationships that hold at one time.

    Attributes:
        inverted: As in ``Timeline.evaluate``.
        timed: Collects the timed relationships that its reads selected.
    """

    timeline: Timeline
    time: int
    inverted: Collection[RelationTuple]
    timed: set[RelationTuple] = field(default_factory=set)

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:  # noqa: ARG002
        """As ``GraphReader.read``."""
        found = zip(reads, await self.timeline.read(reads), strict=True)
        return [self._edited(read, facts, timed) if timed else facts for read, (facts, timed) in found]

    async def list_ids(self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], **at: Any) -> list[IdRange]:  # noqa: ARG002
        """As ``GraphReader.list_ids``, for pruning."""
        return [await self.timeline.holders(listing, at["about"]) for listing in listings]

    def _edited(self, read: EntityRead, facts: Facts, timed: Collection[RelationTuple]) -> Facts:
        periods = self.timeline.periods
        self.timed.update(timed)
        rows = {row for row in _rows_in(read, facts) if row not in timed}
        rows.update(row for row in timed if periods[row].holds_at(self.time) != (row in self.inverted))
        return Facts(
            memberships={row.relation for row in rows if row.subject == read.subject} & {*read.wanted.memberships},
            usersets=_by_relation([row for row in rows if row.subject_relation], read.wanted.usersets),
            subjects=_by_relation(rows, read.wanted.subjects),
            attributes=facts.attributes,
        )


def _rows_in(read: EntityRead, facts: Facts) -> Iterator[RelationTuple]:
    entity = (read.entity_type, read.entity_id)
    yield from (RelationTuple(*entity, relation, *read.subject) for relation in facts.memberships)
    for relation, subjects in (*facts.usersets.items(), *facts.subjects.items()):
        yield from (RelationTuple(*entity, relation, *subject) for subject in subjects)


def _selects(read: EntityRead, row: RelationTuple) -> bool:
    return (
        row.relation in read.wanted.subjects
        or (row.relation in read.wanted.usersets and bool(row.subject_relation))
        or (row.relation in read.wanted.memberships and row.subject == read.subject)
    )


def _by_relation(rows: Collection[RelationTuple], relations: Collection[str]) -> Mapping[str, Sequence[SubjectRef]]:
    subjects: dict[str, list[SubjectRef]] = {}
    for row in sorted(rows, key=lambda row: (row.subject_relation, row.subject_type, row.subject_id)):
        if row.relation in relations:
            subjects.setdefault(row.relation, []).append(row.subject)
    return subjects
