"""Handles CompareSchema: runs a comparison within its time limit, and streams its progress and results."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial

from ringward.api.streams import Responses
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.state import StateRequest
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.data import ComparedSide, TenantSnapshot
from ringward.explain.impact.draft_times import DraftComparison
from ringward.explain.impact.limits import ComparisonLimits, ComparisonSlots
from ringward.explain.impact.name_pairs import NamePairs
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.model.check import CheckRequest
from ringward.model.errors import FailedPrecondition
from ringward.model.renames.log import NameChange, name_in_use
from ringward.model.renames.names import DataName, NameUse
from ringward.model.snapshot import encode_snap_token
from ringward.model.waiting import until_done
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.renames import ensure_old_names_exist
from ringward.storage.base import Storage, schema_texts
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter

_PROGRESS_EVERY_S = 0.25


class SchemaComparer:
    """Runs the schema comparisons of a node.

    At most two run at a time, and at most one for each tenant. Others wait.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker
        self._slots = ComparisonSlots(per_node=2, per_tenant=1)

    async def compare(self, request: pb.CompareSchemaRequest) -> Responses:
        """Compare a draft with a stored version, and stream the progress and then the results.

        The store's errors pass through.

        Raises:
            InvalidSchema: The draft does not compile.
            NotFound: The stored version does not exist.
            FailedPrecondition: The latest version was replaced meanwhile, so storing the draft would undo that change.
                Or the node would refuse the draft because of a rename.
        """
        limits = ComparisonLimits.of(request)
        tenant = request.tenant_id
        resolver = self._invoker.resolver
        draft = await self._invoker.tenants.catalog.draft(request.schema)
        wanted = StateRequest(tenant, schema_version=request.schema_version)
        # Read first, so that no start or end falls between the snapshot and this time.
        now = int((await self._storage.times.now()).timestamp())
        at = await resolver.resolve(wanted)
        data = TenantSnapshot(self._invoker.lookups.memory(at, CheckRequest(tenant, (), 0)).reader, tenant, at.snapshot)
        texts = schema_texts(self._storage.schemas, tenant)
        await ensure_old_names_exist(at.plan.schema, draft.schema, log=at.renames, versions=texts)
        drafted = DraftRenames(draft.schema, at.renames)
        await self._ensure_unused(data, drafted.filled)
        pairs = NamePairs(at.plan.schema, drafted, at.renames)
        affected = await asyncio.to_thread(AffectedMembers, at.plan, draft, pairs)
        sides = (
            ComparedSide(at.plan, data, pairs.in_stored),
            ComparedSide(draft, data, pairs.in_draft, drafted.originals),
        )
        has_times = bool(affected.passes) and await self._storage.has_times(tenant, at.snapshot)
        comparison = DraftComparison(
            sides,
            drafted,
            affected,
            schedule=self._storage.schedule if has_times else None,
            now=at.snapshot.time or now,
            examples=limits.examples,
        )
        token = encode_snap_token(at.snapshot, self._storage.mark)
        response = partial(pb.CompareSchemaResponse, snap_token=token, schema_version=at.state.schema_version)
        yield response()
        interruption = ""
        if affected.passes:
            work = asyncio.create_task(self._slots.run(tenant, comparison.run, limit_s=limits.time_s))
            try:
                await until_done(work, timeout_s=_PROGRESS_EVERY_S)
                while not work.done():
                    yield response(progress=comparison.progress)
                    await until_done(work, timeout_s=_PROGRESS_EVERY_S)
            finally:
                work.cancel()
                await asyncio.gather(work, return_exceptions=True)
            interruption = work.result()
            # Memory keeps what a subject had, so ask the store whether one was erased meanwhile.
            await self._storage.schedule.read_pending(tenant, at.snapshot, TupleFilter(), PageRequest(1))
        if (latest := (await resolver.resolve(wanted)).state.schema_version) != at.state.schema_version:
            raise FailedPrecondition(f"schema version {latest} was written during the comparison; compare again")
        async for impact in comparison.results(interruption):
            yield response(progress=1, result=impact)

    async def _ensure_unused(self, data: TenantSnapshot, filled: Sequence[NameChange]) -> None:
        """Raise the store's error if a name that is to get copies has rows of its own."""
        for change in filled:
            if await self._has_rows(data, change.name):
                raise name_in_use(change)

    async def _has_rows(self, data: TenantSnapshot, name: DataName) -> bool:
        """Return whether any stored or pending row has a name."""
        at = (data.tenant, data.snapshot)
        page = PageRequest(1)
        if name.use is NameUse.ATTRIBUTE:
            attribute = AttributeFilter(name.entity_type, names=[name.name])
            return bool((await self._storage.read_attributes(*at, attribute, page)).items)
        where = TupleFilter(name.entity_type, relation=name.name)
        if name.use is NameUse.USERSET:
            where = TupleFilter(subject_type=name.entity_type, subject_relation=name.name)
        if (await self._storage.read_tuples(*at, where, page)).items:
            return True
        return bool((await self._storage.schedule.read_pending(*at, where, page)).items)
