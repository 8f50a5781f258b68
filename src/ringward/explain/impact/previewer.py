"""Handles the Preview service: compares access with and without a change of data.

Access is compared for the present, and again at the later starts and ends that timeline.py selects.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from functools import partial
from math import inf

from ringward.api.rpc.data import DataService
from ringward.api.rpc.writes.dry_run import DryRun
from ringward.cluster.invoker.invoker import Invoker
from ringward.explain.impact.comparison import AccessComparison, can_change
from ringward.explain.impact.data import ComparedSide, TenantSnapshot
from ringward.explain.impact.edited_rows import RowDifference
from ringward.explain.impact.limits import ComparisonLimits, ComparisonSlots
from ringward.explain.impact.reach import ReachedPlaces, previewed_members
from ringward.explain.impact.summary import summary_of
from ringward.explain.impact.timed_inputs import TimedInputs
from ringward.explain.impact.timed_results import TimedResults
from ringward.explain.impact.timeline import ChangeTimeline
from ringward.model.check import CheckRequest
from ringward.model.current_call import current_call
from ringward.model.periods import Relationship
from ringward.model.renames.names import NO_TRANSLATION
from ringward.model.snapshot import encode_snap_token
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import preview_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DeleteRequest
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.storage.base import Storage
from ringward.storage.matches import pages
from ringward.storage.reads import Page, PageRequest, TupleFilter

_SHARE_OF_DEADLINE = 0.8  # the rest is for sending what was found


class PreviewService:
    """Implements the Preview service.

    At most four previews run at a time, and at most two for each tenant. They don't wait for comparisons of schemas,
    which may take an hour.
    """

    def __init__(self, storage: Storage, invoker: Invoker, data: DataService) -> None:
        self._storage = storage
        self._invoker = invoker
        self._data = data
        self._slots = ComparisonSlots(per_node=4, per_tenant=2)

    async def preview_apply(self, request: pb.PreviewApplyRequest) -> pb.PreviewResponse:
        """Preview an Apply, or raise as that call would."""
        # Both messages have the same numbers for the fields of the change.
        return await self._preview(ApplyRequest.FromString(request.SerializeToString()), ComparisonLimits.of(request))

    async def preview_delete(self, request: pb.PreviewDeleteRequest) -> pb.PreviewResponse:
        """Preview a Delete, or raise as that call would."""
        return await self._preview(DeleteRequest.FromString(request.SerializeToString()), ComparisonLimits.of(request))

    async def _preview(self, request: ApplyRequest | DeleteRequest, limits: ComparisonLimits) -> pb.PreviewResponse:
        change = await self._data.dry_run(request)
        at = change.at
        reader = self._invoker.lookups.memory(at, CheckRequest(change.tenant, (), 0)).reader
        data = TenantSnapshot(reader, change.tenant, at.snapshot)
        preview = _ChangePreview(change, data, self._storage, examples=limits.examples)
        left_s = current_call().time_left_s()
        limit_s = min(limits.time_s, inf if left_s is None else left_s * _SHARE_OF_DEADLINE)
        interruption = await self._slots.run(change.tenant, preview.run, limit_s=limit_s)
        # Memory keeps what a subject had, so ask the store whether one was erased meanwhile.
        await self._storage.schedule.read_pending(change.tenant, at.snapshot, TupleFilter(), PageRequest(1))
        return pb.PreviewResponse(
            snap_token=encode_snap_token(at.snapshot, self._storage.mark),
            schema_version=at.state.schema_version,
            results=await preview.results(interruption),
        )


class _ChangePreview:
    """The comparisons of one change. Like each of them, it may be cancelled at any time."""

    def __init__(self, change: DryRun, data: TenantSnapshot, storage: Storage, *, examples: int) -> None:
        self._change = change
        self._data = data
        self._storage = storage
        self._examples = examples
        self._plan = change.at.plan
        self._results = TimedResults(self._plan.derived(previewed_members), now=change.rows.now)
        self._reach: ReachedPlaces | None = None
        self._is_finished = False

    async def run(self) -> None:
        """Compare access now, and at each later time; raise LimitExceeded if the change is too large."""
        plan = self._plan
        data = self._data
        now = self._change.rows.now
        edits = await self._change.rows.edits_by(self._change.change)
        self._reach = reach = await ReachedPlaces.of(plan, await RowDifference.at(edits, now, or_later=True))
        schedule = self._storage.schedule
        has_times = bool(reach.passes) and await self._storage.has_times(data.tenant, data.snapshot)
        await reach.find_entities(data, partial(self._pages, schedule.read_pending) if has_times else None)
        timeline = ChangeTimeline(plan, reach, now=now)
        await timeline.add(edits.tuples)
        if has_times:
            read_timed = partial(self._pages, partial(schedule.read_pending, or_ending=True))
            await timeline.add(await TimedInputs(plan, reach, edited=edits.tuples, read_timed=read_timed).find(data))
        async for time, difference in timeline.times():
            states = await timeline.sides_at(time, data, edits, difference.all_subjects())
            before, after = (ComparedSide(plan, each, NO_TRANSLATION) for each in states)
            comparison = AccessComparison(before, after, difference=difference, examples=self._examples)
            await self._results.run(comparison, time)
        self._is_finished = True

    async def results(self, interruption: str) -> Iterable[PermissionImpact]:
        """Return the result for each reported member; see ``AccessComparison.results``."""
        self._results.collect(interruption)
        for member, impact in self._results.impacts.items():
            await give_way()
            if not self._is_finished:
                may_widen, may_narrow = (
                    self._reach is None or can_change(self._reach, member, gaining=each) for each in (True, False)
                )
                self._results.leave_open(member, interruption, may_widen=may_widen, may_narrow=may_narrow)
            impact.summary.extend(summary_of(impact))
        return self._results.impacts.values()

    def _pages(
        self, read: Callable[..., Awaitable[Page[Relationship]]], where: TupleFilter
    ) -> AsyncIterator[Sequence[Relationship]]:
        return pages(partial(read, self._data.tenant, self._data.snapshot._replace(time=0), where))
