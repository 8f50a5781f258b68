"""Handles the Relationships service: reads relationships with their times, pending ones included, and counts them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from ringward.api.atomic_change import ensure_can_match
from ringward.api.rpc.pages import ResponseSpace, page_request
from ringward.api.rpc.reads import read_rows
from ringward.cluster.invoker.invoker import Invoker
from ringward.convert import ensure_names, fill_period, fill_tuple, period_from_proto, tuple_filter_from_proto
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.periods import Period, Relationship
from ringward.model.renames.names import DataName
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import relationships_pb2 as pb
from ringward.storage.base import Storage
from ringward.storage.reads import Page, PageRequest, TupleFilter
from ringward.storage.renames.twins import names_in
from ringward.storage.scans.key_scans import KeyFilter, count_rows, read_rows_by_key
from ringward.storage.schedule import ACTIVE, PENDING, SCHEDULE, ScheduleRow, relationship_of
from ringward.storage.tables import TUPLES, Table
from ringward.storage.tokens import bad_token, lower_bound_of, token_of

_SCHEDULE_ROWS_PER_READ = 500


class _RequestFilter(NamedTuple):
    """The filter of a request."""

    tenant: str
    where: TupleFilter
    prefix: str
    relations: tuple[str, ...]

    @property
    def is_narrowed(self) -> bool:
        return bool(self.prefix or self.relations)

    @property
    def names(self) -> Sequence[DataName]:
        filters = [self.where, *(TupleFilter(self.where.entity_type, relation=each) for each in self.relations)]
        return [name for where in filters for name in names_in(where)]

    def in_table(self, table: Table) -> KeyFilter:
        return KeyFilter.of(table, self.where, prefix=self.prefix, relations=self.relations)


class RelationshipService:
    """The handlers of the Relationships service.

    A continuous token holds the snap token, the list that is being read, and the store's token within it.

    A read with a prefix or several relations uses an index. Other reads keep the order of writing.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def read(self, request: pb.ReadRelationshipsRequest) -> pb.ReadRelationshipsResponse:
        """Return a page of the active relationships, followed by the pending ones."""
        selection = _selection_of(request)
        must_validate = selection.is_narrowed and not request.continuous_token
        before = partial(self._ensure_can_match, selection) if must_validate else None
        read = partial(self._page, request, selection)
        names = () if request.continuous_token else selection.names
        token = snap_token_of(request)
        return await read_rows(self._invoker, request.tenant_id, read, snap_token=token, before=before, names=names)

    async def count(self, request: pb.CountRelationshipsRequest) -> pb.CountRelationshipsResponse:
        """Return the number of active relationships."""
        selection = _selection_of(request)
        count = partial(self._count, selection)
        before = partial(self._ensure_can_match, selection)
        return await read_rows(
            self._invoker, request.tenant_id, count, snap_token=request.snap_token, before=before, names=selection.names
        )

    async def read_as_of(
        self, request: pb.ReadRelationshipsRequest, snapshot: Snapshot
    ) -> pb.ReadRelationshipsResponse:
        """Return a page at a past snapshot, with the starts and ends up to its time, if it has one.

        The page may then be short or empty, and relationships that have started are among the pending ones.
        """
        selection = _selection_of(request)
        if selection.is_narrowed and not request.continuous_token:
            await self._ensure_can_match(selection, "")
        response = await self._page(request, selection, snapshot)
        if not snapshot.time:
            return response
        kept = [each for each in response.relationships if not period_from_proto(each).has_ended(snapshot.time)]
        for message in kept:
            message.pending = not period_from_proto(message).holds_at(snapshot.time)
        del response.relationships[:]
        response.relationships.extend(kept)
        return response

    async def count_as_of(
        self, request: pb.CountRelationshipsRequest, snapshot: Snapshot
    ) -> pb.CountRelationshipsResponse:
        """Count at a past snapshot, with the starts and ends up to its time, if it has one."""
        selection = _selection_of(request)
        await self._ensure_can_match(selection, "")
        response = await self._count(selection, snapshot)
        token: str | None = "" if snapshot.time else None
        while token is not None:
            page = await read_rows_by_key(
                self._storage.keys,
                selection.tenant,
                snapshot,
                where=selection.in_table(SCHEDULE),
                page=PageRequest(_SCHEDULE_ROWS_PER_READ, token),
            )
            token = page.next_token or None
            for row in map(ScheduleRow.of, page.items):
                # The active ones were counted, whether or not they have ended.
                response.count += row.period.holds_at(snapshot.time) - (row.state == ACTIVE)
        return response

    async def _count(self, selection: _RequestFilter, snapshot: Snapshot) -> pb.CountRelationshipsResponse:
        found = await count_rows(self._storage.keys, selection.tenant, snapshot, selection.in_table(TUPLES))
        return pb.CountRelationshipsResponse(count=found, snap_token=encode_snap_token(snapshot, self._storage.mark))

    async def _page(
        self, request: pb.ReadRelationshipsRequest, selection: _RequestFilter, snapshot: Snapshot
    ) -> pb.ReadRelationshipsResponse:
        size = page_request(request.page_size, "").size
        while True:
            response = await self._read(request, selection, size, snapshot)
            if response.snap_token:
                return response
            # The page was too large for a response. Read it again with only as many as fit, to get the right token.
            size = len(response.relationships)

    async def _ensure_can_match(self, selection: _RequestFilter, version: str) -> None:
        """Raise NotFound if the filter cannot match, since a mistyped name would look like an empty result."""
        tenant = selection.tenant
        where = selection.where
        filters = [replace(where, relation=each) for each in selection.relations] or [where]
        if len(filters) > 1:
            # Check the relations apart from the subject: not each of them has to take it.
            filters = [where, *(TupleFilter(where.entity_type, relation=each) for each in selection.relations)]
        if not filters[0].relation:
            # A read may ask each entity type for a subject, although only some types take it.
            filters[:1] = [replace(where, entity_type=""), TupleFilter(where.entity_type)]
        plan = await self._invoker.resolver.plan(tenant, version)
        await ensure_can_match(self._storage.schemas, tenant, plan.schema, filters)

    async def _read(
        self, request: pb.ReadRelationshipsRequest, selection: _RequestFilter, size: int, snapshot: Snapshot
    ) -> pb.ReadRelationshipsResponse:
        """Read a page.

        If it is too large, the response has only the relationships that fit, and no snap token.
        """
        snap_token = encode_snap_token(snapshot, self._storage.mark)
        response = pb.ReadRelationshipsResponse(is_narrowed=selection.is_narrowed)
        room = ResponseSpace()
        found = response.relationships
        _, state, position = _cursor_of(request)
        if state == ACTIVE:
            page = await self._read_active(selection, snapshot, PageRequest(size, position))
            periods = await self._storage.schedule.read_periods(selection.tenant, snapshot, page.items)
            if not await room.add(found, page.items, partial(_fill_active, periods)):
                return response
            state = ACTIVE if page.next_token else PENDING
            position = page.next_token
        is_last = False
        if state == PENDING:
            left = size - len(found)
            # Read one row even if the page is full, to learn whether another page follows.
            pending = await self._read_pending(selection, snapshot, PageRequest(left or 1, position))
            # A full page has no place for that row. If there is one, the token stays before it.
            if left or not pending.items:
                if not await room.add(found, pending.items, _fill_pending):
                    return response
                position = pending.next_token
                is_last = not position
        response.snap_token = snap_token
        response.continuous_token = "" if is_last else token_of(f"{snap_token} {state} {position}")
        return response

    async def _read_active(
        self, selection: _RequestFilter, snapshot: Snapshot, page: PageRequest
    ) -> Page[RelationTuple]:
        if not selection.is_narrowed:
            return await self._storage.read_tuples(selection.tenant, snapshot, selection.where, page)
        where = selection.in_table(TUPLES)
        found = await read_rows_by_key(self._storage.keys, selection.tenant, snapshot, where=where, page=page)
        return Page([*map(RelationTuple._make, found.items)], found.next_token)

    async def _read_pending(
        self, selection: _RequestFilter, snapshot: Snapshot, page: PageRequest
    ) -> Page[Relationship]:
        if not selection.is_narrowed:
            return await self._storage.schedule.read_pending(selection.tenant, snapshot, selection.where, page)
        where = selection.in_table(SCHEDULE)
        where = where._replace(restriction={**where.restriction, "state": (PENDING,)})
        found = await read_rows_by_key(self._storage.keys, selection.tenant, snapshot, where=where, page=page)
        return Page([*map(relationship_of, found.items)], found.next_token)


def snap_token_of(request: pb.ReadRelationshipsRequest) -> str:
    """Return the snap token in a request's continuous token, or else its own."""
    return _cursor_of(request)[0]


def _selection_of(request: pb.ReadRelationshipsRequest | pb.CountRelationshipsRequest) -> _RequestFilter:
    """Return the filter of a request.

    Raises InvalidRequest for parts that contradict each other.
    """
    where = tuple_filter_from_proto(request.filter)
    prefix = request.entity_id_prefix
    problem = ""
    if prefix and (where.entity_ids or not where.entity_type):
        problem = f"entity_id_prefix {prefix[:200]!r} needs a filter with the entity's type, and without its ids"
    elif "\0" in prefix:
        problem = f"entity_id_prefix {prefix[:200]!r} contains a NUL character"
    elif request.relations and where.relation:
        problem = f"the filter has the relation {where.relation!r}; add that to relations instead"
    if problem:
        raise InvalidRequest(problem, ErrorCode.VALIDATION)
    ensure_names("relations", request.relations)
    return _RequestFilter(request.tenant_id, where, prefix, tuple(dict.fromkeys(request.relations)))


def _cursor_of(request: pb.ReadRelationshipsRequest) -> tuple[str, str, str]:
    """Return the snap token, the list (ACTIVE or PENDING), and the store's token at which a read continues."""
    if not request.continuous_token:
        return request.snap_token, ACTIVE, ""
    parts = lower_bound_of(request.continuous_token).split(" ")
    if len(parts) != 3 or not parts[0] or parts[1] not in (ACTIVE, PENDING):
        raise bad_token(request.continuous_token)
    return parts[0], parts[1], parts[2]


def _fill_active(periods: Mapping[RelationTuple, Period], message: pb.Relationship, row: RelationTuple) -> None:
    fill_tuple(message.tuple, row)
    if periods and row in periods:
        fill_period(message, periods[row])


def _fill_pending(message: pb.Relationship, row: Relationship) -> None:
    fill_tuple(message.tuple, row.key)
    fill_period(message, row.period)
    message.pending = True
