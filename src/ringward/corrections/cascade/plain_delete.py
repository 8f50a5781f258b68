"""Handles the Restrictions service: finds restrictions that a delete by filter or an atomic change would lift.

Only the rows of those relations and attributes are read from which the schema leads to an exclusion or a rule. So for
most deletes, no row is read at all.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial

from ringward.api.atomic_change import filters_to_delete
from ringward.api.rpc.data import DataService
from ringward.api.rpc.writes.grant_deletes import GrantDeletes
from ringward.api.rpc.writes.unmatched_deletes import UnmatchedDeletes
from ringward.api.rpc.writes.write_schemas import schemas_at
from ringward.cluster.invoker.invoker import Invoker
from ringward.corrections.bans import BanFinder, FoundBan
from ringward.corrections.cascade.service import restriction_to_proto
from ringward.corrections.undo_selection import MAX_CHANGES
from ringward.engine.plan import Plan
from ringward.history.facts import FactReader, FoundFact
from ringward.model.attributes import Attribute
from ringward.model.caller import Role
from ringward.model.current_call import current_call
from ringward.model.errors import LimitExceeded
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.model.undo import RowKey
from ringward.proto.ringward.v1 import cascade_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DeleteRequest
from ringward.schema.grants import grant_types
from ringward.schema.restrictions import Restrictions
from ringward.storage.base import Storage
from ringward.storage.edits import RowEdits
from ringward.storage.matches import pages
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter, filter_for

_MAX_RESTRICTIONS = 10
_ROWS_PER_SLICE = 400


class RestrictionsService:
    """Implements the Restrictions service."""

    def __init__(self, storage: Storage, invoker: Invoker, data: DataService) -> None:
        self._storage = storage
        self._invoker = invoker
        self._data = data
        self._unmatched = UnmatchedDeletes(storage)

    async def plan_delete(self, request: DeleteRequest) -> pb.PlanDeleteResponse:
        """Return the first restrictions that a Delete would lift; raise as that call does for its request."""
        tenant = request.tenant_id
        filters = filters_to_delete(request)
        (head,) = await self._invoker.tenants.read_heads(tenant)
        schemas = await schemas_at(self._invoker, head)
        await self._unmatched.ensure_none(schemas, filters)
        # A grant's stored values go with its holder, so their loss lifts nothing.
        grants = await GrantDeletes(self._storage, schemas).filters(filters, ())
        filters += [each for each in grants if not isinstance(each, AttributeFilter)]
        snapshot = (await self._storage.head(tenant)).snapshot
        bans, is_partial = await first_lifted_bans(
            self._storage, tenant, snapshot, plan=schemas.latest, filters=filters
        )
        return _response_of(bans, is_partial=is_partial)

    async def plan_apply(self, request: ApplyRequest) -> pb.PlanDeleteResponse:
        """Return the first restrictions that an Apply would lift; raise as that call would."""
        tenant, at, change, rows = await self._data.dry_run(request)
        # A grant's stored values go with its holder, so their loss lifts nothing.
        named = {each.attribute_filter.entity.type for each in request.deletes}
        grants = {each.name for each in grant_types(at.plan.schema)} - named
        filters = [
            one for one in change.deletes if not (isinstance(one, AttributeFilter) and one.entity_type in grants)
        ]
        try:
            edits = await rows.edits_by(replace(change, deletes=await _of_possible_bans(at.plan, filters)))
        except LimitExceeded:
            return _response_of((), is_partial=True)
        written = (EntityRef(*key[:2]) for each in change.writes for key in each.keys)
        reader = FactReader.at(self._storage, tenant, at.snapshot._replace(time=0))
        finder = BanFinder(reader, at.plan, emptied=_EmptiedEntities(filters, written))
        bans, is_partial = await _first_bans(finder, at.plan, _lost_facts(edits, rows.now))
        return _response_of(bans, is_partial=is_partial)


async def first_lifted_bans(
    storage: Storage, tenant: str, snapshot: Snapshot, *, plan: Plan, filters: Sequence[DataFilter]
) -> tuple[Sequence[FoundBan], bool]:
    """Return some bans among the rows that match filters, and whether there may be more."""
    finder = BanFinder(FactReader.at(storage, tenant, snapshot), plan, emptied=_EmptiedEntities(filters))
    narrowed = await _of_possible_bans(plan, filters)

    async def all_matches() -> AsyncGenerator[list[FoundFact]]:
        for where in narrowed:
            async with aclosing(_matches(storage, tenant, snapshot, where)) as matches:
                async for facts in matches:
                    yield facts

    return await _first_bans(finder, plan, all_matches())


async def _first_bans(
    finder: BanFinder, plan: Plan, lost: AsyncGenerator[list[FoundFact]]
) -> tuple[Sequence[FoundBan], bool]:
    bans: dict[RowKey, FoundBan] = {}
    examined = 0
    async with aclosing(lost):
        async for facts in lost:
            found = await finder.bans(fact.translated(plan.schema.new_names) for fact in facts)
            bans.update((ban.fact.key, ban) for ban in found)
            examined += len(facts)
            if len(bans) > _MAX_RESTRICTIONS or examined > MAX_CHANGES:
                return list(bans.values())[:_MAX_RESTRICTIONS], True
    return list(bans.values()), False


def _response_of(bans: Sequence[FoundBan], *, is_partial: bool) -> pb.PlanDeleteResponse:
    response = pb.PlanDeleteResponse(restrictions=map(restriction_to_proto, bans), is_partial=is_partial)
    if not _may_read():
        for restriction in response.restrictions:
            restriction.ClearField("row")
    return response


def _may_read() -> bool:
    return Role.READ in current_call().caller.roles


async def _lost_facts(edits: RowEdits, now: int) -> AsyncGenerator[list[FoundFact]]:
    """Yield the relationships that stop holding at some time, and the values that are replaced, some at a time."""
    async for rows in in_slices(list(edits.tuples.items()), _ROWS_PER_SLICE):
        yield [FoundFact(row) for row, edit in rows if (True, False) in map(edit.holds_at, edit.times_from(now))]
    # A caller that may not read must not be able to guess a value by writing it.
    may_read = _may_read()
    async for attributes in in_slices(list(edits.attributes.items()), _ROWS_PER_SLICE):
        yield [
            FoundFact(Attribute(*key, old)) for key, (old, new) in attributes if old and not (may_read and old == new)
        ]


async def _matches(
    storage: Storage, tenant: str, snapshot: Snapshot, where: DataFilter
) -> AsyncGenerator[list[FoundFact]]:
    """Yield the facts that match a filter, some at a time."""
    if isinstance(where, AttributeFilter):
        async for attributes in pages(partial(storage.read_attributes, tenant, snapshot, where)):
            yield [*map(FoundFact, attributes)]
        return
    # A filter for one tuple also matches the usersets of its subject.
    exact = where if isinstance(where, RelationTuple) else None
    wider = filter_for(where) if isinstance(where, RelationTuple) else where
    async for rows in pages(partial(storage.read_tuples, tenant, snapshot, wider)):
        yield [FoundFact(row) for row in rows if exact in (None, row)]
    async for pending in pages(partial(storage.schedule.read_pending, tenant, snapshot, wider)):
        yield [FoundFact(row, is_pending=True) for row, _ in pending if exact in (None, row)]


class _EmptiedEntities:
    """The entities of which some filters match all relationships and all attributes, and that get no new ones."""

    def __init__(self, filters: Sequence[DataFilter], written: Iterable[EntityRef] = ()) -> None:
        self._written = set(written)
        self._without_tuples: set[tuple[str, str]] = set()  # an empty id stands for all of the type
        self._without_attributes: set[tuple[str, str]] = set()
        for where in filters:
            if isinstance(where, RelationTuple):
                continue
            whole = type(where)(where.entity_type, where.entity_ids)
            if where == whole:
                emptied = self._without_tuples if isinstance(where, TupleFilter) else self._without_attributes
                emptied.update((where.entity_type, id_) for id_ in where.entity_ids or ("",))

    def __contains__(self, entity: object) -> bool:
        assert isinstance(entity, EntityRef)
        return entity not in self._written and all(
            entity in emptied or (entity.type, "") in emptied
            for emptied in (self._without_tuples, self._without_attributes)
        )


async def _of_possible_bans(plan: Plan, filters: Sequence[DataFilter]) -> Sequence[DataFilter]:
    """Return filters for those matches that may be bans, by the schema; each names one relation or attribute.

    Filters that differ only in their entities are joined, so that they share their reads.
    """
    excluded = plan.restrictions
    narrowed: list[DataFilter] = []
    entity_ids: dict[TupleFilter | AttributeFilter, list[str]] = defaultdict(list)
    for where in filters:
        await give_way()
        if isinstance(where, RelationTuple):
            narrowed += [where] if excluded.may_be_ban(where) else []
            continue
        for one in _for_each_member(plan, excluded, where):
            if one.entity_ids:
                entity_ids[replace(one, entity_ids=())] += one.entity_ids
            else:
                narrowed.append(one)
    return [*narrowed, *(replace(where, entity_ids=ids) for where, ids in entity_ids.items())]


def _for_each_member(
    plan: Plan, excluded: Restrictions, where: TupleFilter | AttributeFilter
) -> Iterator[TupleFilter | AttributeFilter]:
    """Yield a filter once for each relation or attribute that it matches, and whose rows may be bans."""
    schema = plan.schema
    for entity in schema.entities.values():
        if where.entity_type not in ("", entity.name):
            continue
        given = where.names if isinstance(where, AttributeFilter) else filter(None, [where.relation])
        wanted = {schema.new_names.name(entity.name, name) for name in given}
        for name in entity.attributes if isinstance(where, AttributeFilter) else entity.relations:
            if (wanted and name not in wanted) or not excluded.may_deny((entity.name, name)):
                continue
            if isinstance(where, AttributeFilter):
                yield replace(where, entity_type=entity.name, names=(name,))
            else:
                yield replace(where, entity_type=entity.name, relation=name, subject_ids=tuple(where.subject_ids))
