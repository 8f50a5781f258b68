"""Handles the Cascade service: plans the removal of entities with all that belongs to them, and applies that plan.

Both calls run the same search. Plan reads the head without a lock. Apply searches again under the tenant's lock, and
goes on only if it finds the same lost restrictions and the same shared entities.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import asdict
from hashlib import blake2b
from typing import NamedTuple

from ringward.api.atomic_change import admit_filter
from ringward.api.rpc.author import current_author
from ringward.api.streams import Responses
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.corrections.bans import FoundBan
from ringward.corrections.cascade.search import CascadeScope, FoundCascade, find_cascade, free_in_slices
from ringward.corrections.cascade.warnings import warnings_of
from ringward.engine.plan import Plan
from ringward.history.facts import FactReader
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest, NotFound
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import WILDCARD, EntityRef
from ringward.model.turns import in_slices
from ringward.model.undo import RowKey
from ringward.proto.ringward.v1 import cascade_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.storage.base import RequiredSchema, Storage
from ringward.storage.reads import TupleFilter
from ringward.storage.scans.id_scans import ReadIdStep

_MAX_ENTITIES = 10_000
_ITEMS_PER_MESSAGE = 300  # of up to 2.5 kB each


class _PreparedCascade(NamedTuple):
    """A valid request, and the head and schema under which it was validated."""

    tenant: str
    scope: CascadeScope
    snapshot: Snapshot
    schema_version: str
    plan: Plan


class CascadeService:
    """Implements the Cascade service.

    Both handlers raise InvalidRequest for an incomplete request, NotFound for a name that the latest schema lacks, and
    as ``find_cascade``.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def plan(self, request: pb.CascadeRequest) -> Responses:
        """Stream what a cascade would do."""
        if request.plan_id:
            raise InvalidRequest("plan_id is for Apply; leave it out to make a plan", ErrorCode.VALIDATION)
        prepared = await self._prepare(request)
        reader = FactReader.at(self._storage, request.tenant_id, prepared.snapshot)
        found = await find_cascade(reader, prepared.plan, prepared.scope)
        summary = _summary_of(prepared, found, await _plan_id(prepared, found))
        async for message in _messages_of(found, summary):
            yield message

    async def apply(self, request: pb.CascadeRequest) -> Responses:
        """Commit a cascade, then stream what it did.

        It can also fail like any write.

        Raises:
            FailedPrecondition: The plan is outdated, or lifts restrictions without the caller's consent.
        """
        if not request.plan_id:
            raise InvalidRequest("Apply needs the plan_id of a plan; call Plan first", ErrorCode.VALIDATION)
        tenant = request.tenant_id
        author = current_author()
        prepared = await self._prepare(request)
        found: FoundCascade | None = None

        async def find(read_step: ReadIdStep) -> Collection[RowKey]:
            nonlocal found
            found = await find_cascade(FactReader(read_step), prepared.plan, prepared.scope)
            if await _plan_id(prepared, found) != request.plan_id:
                raise _outdated(request.plan_id)
            if found.restrictions and not request.lift_restrictions:
                raise _lifts_restrictions(found.restrictions)
            return found.keys

        schema = RequiredSchema(prepared.schema_version)
        try:
            async with self._invoker.writes.writing(tenant):
                snapshot = await self._storage.delete_found(tenant, find, schema=schema, author=author)
        except NotFound as error:
            raise _outdated(request.plan_id) from error
        assert found is not None
        summary = _summary_of(prepared, found, request.plan_id)
        summary.snap_token = encode_snap_token(snapshot, self._storage.mark)
        summary.request_id = author.request_id
        async for message in _messages_of(found, summary):
            yield message

    async def _prepare(self, request: pb.CascadeRequest) -> _PreparedCascade:
        tenant = request.tenant_id
        head = await self._storage.head(tenant)
        # A link that has ended must neither remove its entity nor keep it.
        now = await self._storage.times.now()
        if await self._storage.times.is_due(tenant, head.snapshot, int(now.timestamp())):
            await self._storage.apply_due(tenant)
            head = await self._storage.head(tenant)
        version = latest_version(tenant, head)
        plan = await self._invoker.resolver.plan(tenant, version)
        return _PreparedCascade(tenant, _scope_of(request, plan.schema), head.snapshot, version, plan)


def restriction_to_proto(ban: FoundBan) -> pb.LostRestriction:
    """Convert a ban that a deletion lifts."""
    return pb.LostRestriction(row=str(ban.fact.key), permission=ban.denies, operand=ban.operand)


def _scope_of(request: pb.CascadeRequest, schema: CompiledSchema) -> CascadeScope:
    if not 0 < len(request.entities) <= _MAX_ENTITIES:
        message = f"expected 1 to {_MAX_ENTITIES} entities, got {len(request.entities)}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    roots = sorted({EntityRef(each.type, each.id) for each in request.entities})
    for root in roots:
        if root.id == WILDCARD:
            raise InvalidRequest(f"{root} is not one entity; name each entity to remove", ErrorCode.VALIDATION)
    for entity_type in {root.type for root in roots}:
        admit_filter(schema, TupleFilter(entity_type))
    for each in request.belongs_to:
        if not each.relation:
            raise InvalidRequest(f"belongs_to has the type {each.type!r} without a relation", ErrorCode.VALIDATION)
        admit_filter(schema, TupleFilter(each.type, relation=each.relation))
    belongs_to = {(each.type, schema.new_names.name(each.type, each.relation)) for each in request.belongs_to}
    return CascadeScope(roots, belongs_to)


async def _plan_id(prepared: _PreparedCascade, found: FoundCascade) -> str:
    """Return a digest of the request, the schema version, the lost restrictions and the shared entities."""
    scope = prepared.scope
    request = (prepared.tenant, prepared.schema_version, scope.roots, sorted(scope.belongs_to))
    digest = blake2b(repr(request).encode(), digest_size=8)
    # A sum, so that the order in which they were found does not count.
    total = 0
    async for bans in in_slices(found.restrictions, _ITEMS_PER_MESSAGE):
        total += sum(_number_of(str(ban.fact.key)) for ban in bans)
    async for entities in in_slices(list(found.shared), _ITEMS_PER_MESSAGE):
        total += sum(_number_of(str(entity)) for entity in entities)
    digest.update(str(total).encode())
    return digest.hexdigest()


def _number_of(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=16).digest())


def _outdated(plan_id: str) -> FailedPrecondition:
    cause = "the lost restrictions, the entities that stay, the schema or the request have changed"
    return FailedPrecondition(f"the plan {plan_id[:200]!r} is outdated: {cause}; nothing was deleted, so plan again")


def _lifts_restrictions(bans: Sequence[FoundBan]) -> FailedPrecondition:
    return FailedPrecondition(
        f"remaining entities would lose restrictions, {len(bans)} in all: {bans[0].fact.key} restricts"
        f" {bans[0].denies}. Nothing was deleted; to lift them, set lift_restrictions (--lift-restrictions)"
    )


async def _messages_of(found: FoundCascade, summary: pb.CascadeSummary) -> AsyncIterator[pb.CascadeResponse]:
    """Yield the answer to a call; this empties ``found.keys``."""
    await free_in_slices(found.keys.pop, len(found.keys))
    async for some in in_slices(list(found.shared.items()), _ITEMS_PER_MESSAGE):
        yield pb.CascadeResponse(
            shared=[pb.SharedEntity(entity=str(part), belongs_to=str(owner)) for part, owner in some]
        )
    async for bans in in_slices(found.restrictions, _ITEMS_PER_MESSAGE):
        yield pb.CascadeResponse(restrictions=map(restriction_to_proto, bans))
    yield pb.CascadeResponse(summary=summary)


def _summary_of(prepared: _PreparedCascade, found: FoundCascade, plan_id: str) -> pb.CascadeSummary:
    return pb.CascadeSummary(
        types=[pb.CascadeCount(entity_type=name, **asdict(found.counts[name])) for name in sorted(found.counts)],
        deleted=len(found.keys),
        warnings=warnings_of(found, prepared.scope, prepared.plan),
        plan_id=plan_id,
    )
