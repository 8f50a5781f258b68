"""Finds when the stored starts and ends of relationships change the answer of a check.

An answer depends only on what its evaluation read, so it holds until the next start or end among those relationships.
The check is evaluated again as of that time, and so on until the answer differs or no start or end is left. A wide
check prunes entities without reading them. That loses no start, because pruning here sees pending relationships too.

A relation that stands behind no ``not`` can only add access. So its ends cannot change a denial, and its starts cannot
change an allowed check; nor can its ends, if the check is allowed without them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

from ringward.engine.plan import Plan
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import Event, EventKind, ExplainRequest, Forecast
from ringward.explain.witness import cached_exclusions
from ringward.model.check import Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.periods import Period, Relationship, time_at
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.model.turns import give_way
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
_MAX_EVENTS = 24  # each costs an evaluation


class ScheduledData(GraphReader, Protocol):
    """The part of ``Storage`` that a forecast needs."""

    schedule: ScheduleStore


async def forecast_of(
    store: ScheduledData, plan: Plan, snapshot: Snapshot, request: ExplainRequest, verdict: Verdict
) -> tuple[Forecast, Sequence[Event]]:
    """Return how long a verdict holds if nothing is written, and the starts and ends that then change it.

    The forecast is incomplete if a limit is reached, or if the check cannot be decided at some time.
    """
    timeline = _Timeline(store, plan, snapshot, request)
    time = snapshot.time
    with suppress(LimitExceeded):
        for _ in range(MAX_TIMES):
            outcome, rows = await timeline.evaluate(time)
            if outcome is None:
                break
            if outcome is not verdict:
                return Forecast(time_at(time)), await _deciding_events(timeline, time, outcome)
            later = await _next_times(timeline, time, verdict, rows)
            if not later:
                return Forecast(), ()
            time = min(later)
    return Forecast(time_at(time) if time > snapshot.time else None, is_complete=False), ()


async def _next_times(timeline: _Timeline, time: int, verdict: Verdict, rows: Set[RelationTuple]) -> Sequence[int]:
    """Return the later starts and ends that may change a verdict.

    Args:
        rows: The timed relationships that the evaluation at ``time`` read.
    """
    periods = timeline.periods
    ending = {row for row in rows if timeline.only_grants(row) and periods[row].ends_at and periods[row].holds_at(time)}
    # Try without all grants that will end. If the check is still allowed, none of their ends needs an evaluation.
    if verdict is Verdict.ALLOWED and ending:
        outcome, others = await timeline.evaluate(time, inverted=ending)
        if outcome is verdict:
            rows = others - ending
    bounds: list[int | None] = []
    for row in rows:
        start, end = periods[row]
        # If a relationship only grants, then only its end can revoke access, and only its start can give it. For any
        # other relationship, both times matter.
        bounds += [end if verdict is Verdict.ALLOWED else start] if timeline.only_grants(row) else [start, end]
    return [bound for bound in bounds if bound is not None and bound > time]


async def _deciding_events(timeline: _Timeline, time: int, verdict: Verdict) -> Sequence[Event]:
    """Return the starts and ends up to a time that are needed for the verdict at that time, earliest first.

    Each is undone in turn, and stays undone if the verdict is the same without it.
    """
    passed = sorted(
        (max(bounds), row)
        for row, period in timeline.periods.items()
        if (bounds := [bound for bound in period if bound is not None and bound <= time])
    )
    events: list[Event] = []
    undone: set[RelationTuple] = set()
    with suppress(LimitExceeded):
        for bound, row in passed[-_MAX_EVENTS:]:
            outcome, _ = await timeline.evaluate(time, inverted={*undone, row})
            period = timeline.periods[row]
            if outcome is verdict:
                undone.add(row)
            elif bound == period.ends_at:
                events.append(Event(EventKind.ENDS, row, time_at(bound)))
            else:
                until = None if period.ends_at is None else time_at(period.ends_at)
                events.append(Event(EventKind.STARTS, row, time_at(bound), until=until))
    return events


class _Timeline:
    """Evaluates one check at later times, and caches its reads of the store across them.

    Attributes:
        periods: The times of the relationships read so far, without starts that have passed at the snapshot.
    """

    def __init__(self, store: ScheduledData, plan: Plan, snapshot: Snapshot, request: ExplainRequest) -> None:
        self.periods: dict[RelationTuple, Period] = {}
        self._store = store
        self._plan = plan
        self._snapshot = snapshot
        self._request = request
        self._tenant = request.check.tenant
        self._facts: dict[EntityRead, Facts] = {}
        self._pending: dict[EntityRef, list[RelationTuple]] = {}
        self._holders: dict[TupleFilter, IdRange] = {}
        self._pending_count = 0
        self._work = 0
        question = request.question
        self._excluding = cached_exclusions(plan, (question.entity.type, question.permission)).members

    def only_grants(self, row: RelationTuple) -> bool:
        """Return whether the schema shows that a relationship cannot count against the check."""
        return (row.entity_type, row.relation) not in self._excluding

    async def evaluate(
        self, time: int, inverted: Collection[RelationTuple] = ()
    ) -> tuple[Verdict | None, Set[RelationTuple]]:
        """Return the verdict at a Unix time, or None if the check fails, and the timed relationships that it read.

        Args:
            inverted: Timed relationships that count as absent if they hold, and as present if they don't.

        Raises:
            LimitExceeded: The forecast has used up its work.
        """
        await give_way()
        reader = _ReaderAtTime(self, time, inverted)
        question = self._request.question
        evaluation = ExplainEvaluation(reader, self._plan, self._snapshot, self._request.check, self._request.without)
        outcome = (await evaluation.answer_about((question.entity, question.permission))).outcome
        return outcome if isinstance(outcome, Verdict) else None, reader.timed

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
            (stored,) = await self._store.list_ids(self._tenant, self._snapshot, [listing], beyond="", about=about)
            page = await self._store.schedule.read_pending(self._tenant, self._snapshot, where, PageRequest(about))
            ids = sorted({*stored.ids, *(row.entity_id for row, _ in page.items)})
            self._spend(len(ids))
            if stored.through is not None or page.next_token:
                # There are more holders than were listed. An unfinished range makes pruning give up on this listing.
                return IdRange((), "")
            self._holders[where] = IdRange(ids, None)
        return self._holders[where]

    async def _load(self, reads: Sequence[EntityRead]) -> None:
        self._spend(len(reads))
        facts = dict(zip(reads, await self._store.read(self._tenant, self._snapshot, reads), strict=True))
        rows = list({row for read, found in facts.items() for row in _rows_in(read, found)})
        self._spend(len(rows))
        for row, period in (await self._store.schedule.read_periods(self._tenant, self._snapshot, rows)).items():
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
        page = await self._store.schedule.read_pending(self._tenant, self._snapshot, where, PageRequest(size))
        if len(page.items) == size:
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
        inverted: As in ``_Timeline.evaluate``.
        timed: Collects the timed relationships that its reads selected.
    """

    timeline: _Timeline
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
