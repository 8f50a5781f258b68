"""Selects the times at which to compare a change, and shows the rows at each of them.

A subject newly gains access only at a time when its access grows with the change, or shrinks without it. The reverse
holds for a loss. So a later time is compared only for the subjects whose rows start or end then in such a direction.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from ringward.engine.lookup.equations import SubjectIds
from ringward.engine.plan import Plan
from ringward.explain.impact.data import TenantSnapshot
from ringward.explain.impact.edited_rows import EditedRowsReader, RowDifference
from ringward.explain.impact.reach import ReachedPlaces
from ringward.explain.impact.timed_inputs import is_link
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.storage.edits import RowEdits, TupleEdit

_ROWS_PER_SLICE = 200


class LaterSteps:
    """What starts and what ends at each Unix time after ``now``."""

    def __init__(self, now: int) -> None:
        self._now = now
        self.by_time: dict[int, RowDifference] = defaultdict(RowDifference)

    def add(self, row: RelationTuple, period: Period) -> None:
        """Add the start and the end of a row."""
        for time, holds in zip(period, (True, False), strict=True):
            if time and time > self._now:
                self.by_time[time].add(row, holds=holds)


class ChangeTimeline:
    """The edited and the timed rows of a change, from the Unix time ``now`` on. Fill it with ``add``."""

    def __init__(self, plan: Plan, reach: ReachedPlaces, *, now: int) -> None:
        self._plan = plan
        self._reach = reach
        self._now = now
        # By the only subject that they concern, as ``type:id``. None has the links, usersets and wildcards.
        self._rows: dict[str | None, dict[RelationTuple, TupleEdit]] = defaultdict(dict)
        # What starts and ends at each time, without the change and with it.
        self._steps = LaterSteps(now), LaterSteps(now)

    async def add(self, edits: Mapping[RelationTuple, TupleEdit]) -> None:
        """Add rows, except those of subjects that the change cannot affect."""
        subjects = self._reach.all_subjects()
        async for rows in in_slices(list(edits), _ROWS_PER_SLICE):
            for row in rows:
                is_shared = row.subject_id == WILDCARD or is_link(self._plan, row)
                subject = None if is_shared else str(row.subject_entity)
                if subject is None or subjects.has(subject):
                    self._rows[subject][row] = edits[row]
                    for side, period in enumerate(edits[row]):
                        self._steps[side].add(row, period or ALWAYS)

    async def times(self) -> AsyncIterator[tuple[int, ReachedPlaces]]:
        """Yield the present and the later times that can show something new, each with what to compare."""
        yield self._now, self._reach
        for time in sorted({*self._steps[0].by_time, *self._steps[1].by_time}):
            await give_way()
            before, after = [await ReachedPlaces.of(self._plan, steps.by_time[time]) for steps in self._steps]
            if (narrowed := self._reach.newly_differing(before, after)).passes:
                yield time, narrowed

    async def sides_at(
        self, time: int, data: TenantSnapshot, edits: RowEdits, subjects: SubjectIds
    ) -> tuple[TenantSnapshot, TenantSnapshot]:
        """Return the data at a time without the change and with it, which is right only for some subjects."""
        keys = self._rows if subjects.is_complement else (None, *subjects.ids)
        rows: dict[RelationTuple, TupleEdit] = {}
        timed = RowDifference()
        async for some in in_slices([one for key in keys for one in self._rows.get(key, {}).items()], _ROWS_PER_SLICE):
            rows.update(some)
            for row, (period, _) in some:
                # Set both ways, so that it does not matter which second the reader shows.
                if period is not None and period != ALWAYS:
                    timed.add(row, holds=period.holds_at(time))
        before = replace(data, reader=EditedRowsReader(data.reader, timed))
        changed = await RowDifference.at(edits._replace(tuples=rows), time)
        return before, replace(data, reader=EditedRowsReader(before.reader, changed))
