"""Handles CompareSchema: runs a comparison within its time limit, and streams its progress and results."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from weakref import WeakValueDictionary

from ringward.api.streams import Responses
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.state import StateRequest
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.comparison import SchemaComparison
from ringward.explain.impact.data import ComparedSchema, TenantSnapshot
from ringward.explain.impact.name_pairs import NamePairs
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.model.check import CheckRequest
from ringward.model.errors import FailedPrecondition, InvalidRequest
from ringward.model.renames.log import NameChange, name_in_use
from ringward.model.renames.names import DataName, NameUse
from ringward.model.snapshot import encode_snap_token
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.renames import ensure_old_names_exist
from ringward.storage.base import Storage, schema_texts
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter

_DEFAULT_TIME_LIMIT_MS = 120_000
_MAX_TIME_LIMIT_MS = 3_600_000
_DEFAULT_EXAMPLES = 5
_MAX_EXAMPLES = 1_000
_PROGRESS_EVERY_S = 0.25
_MAX_CONCURRENT = 2


class SchemaComparer:
    """Runs the schema comparisons of a node.

    To bound their memory, at most two run at a time, and at most one for each tenant. Others wait.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker
        self._running = asyncio.Semaphore(_MAX_CONCURRENT)
        self._tenants: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def compare(self, request: pb.CompareSchemaRequest) -> Responses:
        """Compare a draft with a stored version, and stream the progress and then the results.

        The store's errors pass through.

        Raises:
            InvalidSchema: The draft does not compile.
            NotFound: The stored version does not exist.
            FailedPrecondition: The latest version was replaced meanwhile, so storing the draft would undo that change.
                Or the node would refuse the draft because of a rename.
        """
        for name, maximum in (("time_limit_ms", _MAX_TIME_LIMIT_MS), ("examples", _MAX_EXAMPLES)):
            if getattr(request, name) > maximum:
                raise InvalidRequest(f"{name}: expected at most {maximum}, got {getattr(request, name)}")
        tenant = request.tenant_id
        resolver = self._invoker.resolver
        limit_s = (request.time_limit_ms or _DEFAULT_TIME_LIMIT_MS) / 1000
        draft = await self._invoker.tenants.catalog.draft(request.schema)
        wanted = StateRequest(tenant, schema_version=request.schema_version)
        at = await resolver.resolve(wanted)
        data = TenantSnapshot(self._invoker.lookups.memory(at, CheckRequest(tenant, (), 0)).reader, tenant, at.snapshot)
        texts = schema_texts(self._storage.schemas, tenant)
        await ensure_old_names_exist(at.plan.schema, draft.schema, log=at.renames, versions=texts)
        drafted = DraftRenames(draft.schema, at.renames)
        await self._ensure_unused(data, drafted.filled)
        pairs = NamePairs(at.plan.schema, drafted, at.renames)
        affected = await asyncio.to_thread(AffectedMembers, at.plan, draft, pairs)
        with_copies = replace(data, reader=drafted.reader_over(data.reader))
        comparison = SchemaComparison(
            ComparedSchema(at.plan, data, pairs.in_stored),
            ComparedSchema(draft, with_copies, pairs.in_draft, drafted.originals),
            affected=affected,
            examples=request.examples or _DEFAULT_EXAMPLES,
        )
        token = encode_snap_token(at.snapshot, self._storage.mark)
        response = partial(pb.CompareSchemaResponse, snap_token=token, schema_version=at.state.schema_version)
        yield response()
        waited = " after waiting for another comparison" if self._is_busy(tenant) else ""
        if affected.passes:
            work = asyncio.create_task(self._run(tenant, comparison))
            # The time limit includes the wait for other comparisons.
            timer = asyncio.get_running_loop().call_later(limit_s, work.cancel)
            try:
                while True:
                    done, _ = await asyncio.wait([work], timeout=_PROGRESS_EVERY_S)
                    if done:
                        break
                    yield response(progress=comparison.progress)
            finally:
                timer.cancel()
                work.cancel()
                await asyncio.gather(work, return_exceptions=True)
            # A cancellation is the time limit, after which the partial results are sent. Any error is raised.
            if not work.cancelled():
                work.result()
            if warning := await self._warning_of_times(data):
                yield response(progress=1, warning=warning)
        if (latest := (await resolver.resolve(wanted)).state.schema_version) != at.state.schema_version:
            raise FailedPrecondition(f"schema version {latest} was written during the comparison; compare again")
        for impact in comparison.results(f"the time limit of {limit_s:g} s was reached{waited}"):
            await give_way()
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

    def _is_busy(self, tenant: str) -> bool:
        if self._running.locked():
            return True
        lock = self._tenants.get(tenant)
        return lock is not None and lock.locked()

    async def _run(self, tenant: str, comparison: SchemaComparison) -> None:
        async with self._tenants.setdefault(tenant, asyncio.Lock()), self._running:
            await comparison.run()

    async def _warning_of_times(self, data: TenantSnapshot) -> str:
        """Return a warning if the tenant has timed relationships, else an empty text.

        Raises:
            SnapshotExpired: The tenant was deleted meanwhile, or a subject was erased.
        """
        page = await self._storage.schedule.read_pending(data.tenant, data.snapshot, TupleFilter(), PageRequest(1))
        if not page.items and not await self._invoker.tenants.has_times(data.tenant, data.snapshot):
            return ""
        example = f", such as {page.items[0]}" if page.items else ""
        return (
            f"only the present was compared; access may differ further once timed relationships start or end{example}"
        )
