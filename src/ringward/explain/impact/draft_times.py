"""Compares a draft with a stored schema for the present, and at each later start or end that can matter.

A later time is compared only where its starts and ends reach under either schema. All other checks keep both of their
answers, so an earlier comparison has covered them.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from ringward.engine.lookup.equations import NOBODY, Place, SubjectIds, union
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.comparison import AccessComparison, summarize
from ringward.explain.impact.data import ComparedSide, TenantSnapshot
from ringward.explain.impact.edited_rows import EditedRowsReader, RowDifference
from ringward.explain.impact.reach import ReachedPlaces, ensure_within_limit
from ringward.explain.impact.timed_inputs import inputs_of
from ringward.explain.impact.timed_results import TimedResults
from ringward.explain.impact.timeline import LaterSteps
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.schema.compiled import RelationTarget
from ringward.schema.dependencies import MemberKind
from ringward.storage.base import ScheduleStore
from ringward.storage.matches import pages
from ringward.storage.reads import TupleFilter

_ROWS_PER_SLICE = 200


class DraftComparison:
    """The comparisons of one draft. Like each of them, it may be cancelled at any time.

    Args:
        sides: The stored schema and the draft, both with the stored data.
        schedule: None if the tenant has no timed relationships.
        now: A Unix time up to which the data shows all starts and ends.
    """

    def __init__(
        self,
        sides: Sequence[ComparedSide],
        drafted: DraftRenames,
        affected: AffectedMembers,
        *,
        schedule: ScheduleStore | None,
        now: int,
        examples: int,
    ) -> None:
        self._stored, self._draft = sides
        self._drafted = drafted
        self._affected = affected
        self._schedule = schedule
        self._now = now
        self._examples = examples
        self._compared = {(kind, name) for (_, kind), names in affected.passes.items() for name in names}
        self._present = AccessComparison(*self._sides_over(self._stored.data), difference=affected, examples=examples)
        self._results = TimedResults(affected.reported, now=now)
        self._results.begin(self._present, now)
        self._later_progress = 0.0
        self._has_times_left = schedule is not None

    @property
    def progress(self) -> float:
        """The share of the work that is done, from 0 to 1; the later times count as one half."""
        return (self._present.progress + self._later_progress) / 2 if self._schedule else self._present.progress

    async def run(self) -> None:
        """Compare access now, and at each later time; raise LimitExceeded if there are too many timed rows."""
        await self._results.run(self._present, self._now)
        if self._schedule is None:
            return
        steps = (await self._later_steps(self._schedule)).by_time
        reader = EditedRowsReader(self._stored.data.reader, RowDifference())
        sides = self._sides_over(replace(self._stored.data, reader=reader))
        for done, time in enumerate(sorted(steps)):
            self._later_progress = done / len(steps)
            reader.advance(steps[time])
            await self._compare_at(time, steps[time], sides)
        self._has_times_left = False

    async def results(self, interruption: str) -> AsyncIterator[PermissionImpact]:
        """Yield the result for each reported member; see ``AccessComparison.results``."""
        self._results.collect(interruption)
        for member, impact in self._results.impacts.items():
            await give_way()
            if self._has_times_left and member in self._compared:
                self._results.leave_open(member, interruption, may_widen=True, may_narrow=True)
            summarize(impact, (self._stored, self._draft))
            yield impact

    async def _later_steps(self, schedule: ScheduleStore) -> LaterSteps:
        """Return the starts and ends in the relations on which a compared member depends under either schema."""
        relations = set()
        for side in (self._stored, self._draft):
            members = ((kind, side.names.name(kind, name)) for kind, name in self._compared)
            for kind, name in inputs_of(side.plan, members):
                entity = side.plan.schema.entities.get(kind)
                if entity and name in entity.relations:
                    relations.add((kind, side.originals.name(kind, name)))
        data = self._stored.data
        read = partial(schedule.read_pending, data.tenant, data.snapshot._replace(time=0), or_ending=True)
        steps = LaterSteps(self._now)
        found: list[RelationTuple] = []
        for kind, name in sorted(relations):
            async for page in pages(partial(read, TupleFilter(kind, relation=name))):
                for row, period in page:
                    found.append(row)
                    steps.add(row, period)
                ensure_within_limit(found, "timed relationships")
        return steps

    async def _compare_at(self, time: int, step: RowDifference, sides: Sequence[ComparedSide]) -> None:
        """Compare what a step reaches, on sides that show the data after it."""
        await give_way()
        before = await ReachedPlaces.of(self._stored.plan, step)
        after = await ReachedPlaces.of(self._draft.plan, await self._with_copies(step))
        reached = list(zip(sides, (before, after), strict=True))
        # The links that hold at this time suffice: one that ends is itself a row of the step.
        for side, reach in reached:
            await reach.find_entities(side.data, None)
        difference = _StepDifference(self._affected, reached)
        if difference.passes:
            await self._results.run(AccessComparison(*sides, difference=difference, examples=self._examples), time)

    def _sides_over(self, data: TenantSnapshot) -> tuple[ComparedSide, ComparedSide]:
        with_copies = replace(data, reader=self._drafted.reader_over(data.reader))
        return replace(self._stored, data=data), replace(self._draft, data=with_copies)

    async def _with_copies(self, step: RowDifference) -> RowDifference:
        found = RowDifference()
        for rows, holds in ((step.added, True), (list(step.removed), False)):
            async for some in in_slices(rows, _ROWS_PER_SLICE):
                for row in some:
                    for each in self._drafted.with_copies(row):
                        found.add(each, holds=holds)
        return found


class _StepDifference:
    """Implements ``SideDifference`` for two schemas, narrowed to what one step in time can newly change.

    Args:
        reached: Each side, with what the step reaches under its schema.
    """

    def __init__(self, affected: AffectedMembers, reached: Sequence[tuple[ComparedSide, ReachedPlaces]]) -> None:
        self._affected = affected
        self._reached = reached
        self.members = affected.members
        self.linked = affected.linked
        self.edited = affected.edited
        passes = {
            key: [name for name in names if self._is_reached(*key, name)] for key, names in affected.passes.items()
        }
        self.passes: Mapping[tuple[RelationTarget, str], Sequence[str]] = {
            key: names for key, names in passes.items() if names
        }
        self.reported: Sequence[MemberKind] = sorted(
            {(kind, one) for (_, kind), names in passes.items() for one in names}
        )

    def sources(self) -> None:
        """See SideDifference."""

    def entity_ids(self, entity_type: str, names: Sequence[str]) -> Iterable[str] | None:
        """See SideDifference."""
        found: dict[str, None] = {}
        for side, reach in self._reached:
            ids = reach.entity_ids(entity_type, [side.names.name(entity_type, name) for name in names])
            if ids is None:
                return None
            found |= dict.fromkeys(ids)
        return found

    def differs(self, place: Place) -> bool:
        """See SideDifference."""
        return self._affected.differs(place)

    def subjects(self, member: MemberKind, target: RelationTarget, *, gaining: bool) -> SubjectIds:
        """See SideDifference."""
        # A gain is new only if access grows under the draft, or shrinks under the stored schema.
        return union(
            reach.subjects((member[0], side.names.name(*member)), target, gaining=direction)
            for (side, reach), direction in zip(self._reached, (not gaining, gaining), strict=True)
        )

    def _is_reached(self, target: RelationTarget, kind: str, name: str) -> bool:
        return any(self.subjects((kind, name), target, gaining=each) != NOBODY for each in (True, False))
