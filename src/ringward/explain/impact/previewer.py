"""Handles the Preview service: compares access with and without a change of data.

If rows of the change start or end later, or did so before it, access is compared again at each of those times.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from math import inf

from ringward.api.rpc.data import DataService
from ringward.api.rpc.writes.dry_run import DryRun
from ringward.cluster.invoker.invoker import Invoker
from ringward.explain.impact.comparer import warning_of_times
from ringward.explain.impact.comparison import AccessComparison
from ringward.explain.impact.data import ComparedSide, TenantSnapshot
from ringward.explain.impact.edited_rows import EditedRowsReader, RowDifference
from ringward.explain.impact.limits import ComparisonLimits, ComparisonSlots
from ringward.explain.impact.reach import ReachedPlaces, previewed_members
from ringward.explain.impact.summary import summary_of
from ringward.model.check import CheckRequest
from ringward.model.current_call import current_call
from ringward.model.errors import LimitExceeded
from ringward.model.periods import ALWAYS
from ringward.model.renames.names import NO_TRANSLATION
from ringward.model.snapshot import encode_snap_token
from ringward.model.turns import give_way, in_slices
from ringward.proto.ringward.v1 import preview_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DeleteRequest
from ringward.proto.ringward.v1.insight_pb2 import AccessChange, PermissionImpact
from ringward.storage.base import Storage
from ringward.storage.edits import RowEdits

MAX_LATER_TIMES = 20
"""At how many starts and ends of a change access is compared."""

_SHARE_OF_DEADLINE = 0.8  # the rest is for sending what was found
_ROWS_PER_SLICE = 500
_COMPARED_TIMES = "the present and the times of the changed rows were"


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
        try:
            interruption = await self._slots.run(change.tenant, preview.run, limit_s=limit_s)
        except LimitExceeded as error:
            interruption = str(error)
        return pb.PreviewResponse(
            snap_token=encode_snap_token(at.snapshot, self._storage.mark),
            schema_version=at.state.schema_version,
            warning=await warning_of_times(self._storage, self._invoker, data, compared=_COMPARED_TIMES),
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
        self._impacts = {
            (kind, name): PermissionImpact(entity_type=kind, permission=name)
            for kind, name in self._plan.derived(previewed_members)
        }
        self._running: tuple[int, AccessComparison] | None = None
        self._has_further_times = True

    async def run(self) -> None:
        """Compare access now, and at each later time; raise LimitExceeded if the change is too large."""
        now = self._change.rows.now
        edits = await self._change.rows.edits_by(self._change.change)
        later, has_stored_times = await _later_times(edits, now)
        times = [now, *later]
        for time in times[: MAX_LATER_TIMES + 1]:
            data = self._data
            # Memory shows only the present, and its second may be earlier than ``now``.
            if time != now or has_stored_times:
                data = TenantSnapshot(self._storage, data.tenant, data.snapshot._replace(time=time))
            comparison = await self._comparison(data, await RowDifference.at(edits, time))
            self._running = time, comparison
            self._has_further_times = time != times[-1]
            await comparison.run()
            self._collect("")
        if self._has_further_times:
            raise LimitExceeded(f"the change has more than {MAX_LATER_TIMES} different starts and ends")

    async def results(self, interruption: str) -> Iterable[PermissionImpact]:
        """Return the result for each reported member; see ``AccessComparison.results``."""
        self._collect(interruption)
        for impact in self._impacts.values():
            await give_way()
            if self._has_further_times:
                impact.MergeFrom(PermissionImpact(affected=True, may_widen=True, may_narrow=True))
                impact.incomplete = impact.incomplete or interruption
            impact.summary.extend(summary_of(impact))
        return self._impacts.values()

    async def _comparison(self, data: TenantSnapshot, rows: RowDifference) -> AccessComparison:
        edited = replace(data, reader=EditedRowsReader(data.reader, rows))
        sides = [ComparedSide(self._plan, each, NO_TRANSLATION) for each in (data, edited)]
        return AccessComparison(*sides, difference=await ReachedPlaces.of(self._plan, rows), examples=self._examples)

    def _collect(self, interruption: str) -> None:
        """Add the results of the current comparison, without the changes that an earlier one has found too."""
        if self._running is None:
            return
        time, comparison = self._running
        self._running = None
        for found in comparison.results(interruption):
            impact = self._impacts[found.entity_type, found.permission]
            known = [*map(_without_time, impact.changes)]
            for change in found.changes:
                if change not in known:
                    impact.changes.append(change)
                    if time != self._change.rows.now:
                        impact.changes[-1].as_of.FromSeconds(time)
            impact.affected |= found.affected
            impact.may_widen |= found.may_widen
            impact.may_narrow |= found.may_narrow
            impact.incomplete = impact.incomplete or found.incomplete


async def _later_times(edits: RowEdits, now: int) -> tuple[Sequence[int], bool]:
    """Return the starts and ends after the present, in order, and whether an edited row is stored with times."""
    times: set[int] = set()
    has_stored_times = False
    async for some in in_slices(list(edits.tuples.values()), _ROWS_PER_SLICE):
        for edit in some:
            has_stored_times |= edit.before not in (None, ALWAYS)
            if edit.before != edit.after:
                times.update(edit.times_from(now))
    return sorted(times - {now}), has_stored_times


def _without_time(change: AccessChange) -> AccessChange:
    copy = AccessChange()
    copy.CopyFrom(change)
    copy.ClearField("as_of")
    return copy
