"""Handles the Relationships service: reads relationships with their times, pending ones included."""

from __future__ import annotations

from functools import partial

from ringward.api.convert import period_to_proto, tuple_filter_from_proto, tuple_to_proto
from ringward.api.rpc.pages import count_fitting, messages_of, page_request
from ringward.api.rpc.reads import read_rows
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.periods import ALWAYS, Period
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import relationships_pb2 as pb
from ringward.storage.base import Storage
from ringward.storage.reads import PageRequest
from ringward.storage.schedule import ACTIVE, PENDING
from ringward.storage.tokens import bad_token, lower_bound_of, token_of


class RelationshipService:
    """A continuous token holds the snap token, the list that is being read, and the store's token within it."""

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def read(self, request: pb.ReadRelationshipsRequest) -> pb.ReadRelationshipsResponse:
        """A page of the relationships that hold, followed by the pending ones; each list in order of writing."""
        size = page_request(request.page_size, "").size
        while True:
            read = partial(self._read, request, size)
            response = await read_rows(self._invoker, request.tenant_id, read, snap_token=_cursor_of(request)[0])
            if (size := count_fitting(response.relationships)) >= len(response.relationships):
                return response

    async def _read(
        self, request: pb.ReadRelationshipsRequest, size: int, snapshot: Snapshot
    ) -> pb.ReadRelationshipsResponse:
        tenant, where = request.tenant_id, tuple_filter_from_proto(request.filter)
        _, state, position = _cursor_of(request)
        found: list[pb.Relationship] = []
        if state == ACTIVE:
            page = await self._storage.read_tuples(tenant, snapshot, where, PageRequest(size, position))
            periods = await self._storage.schedule.read_periods(tenant, snapshot, page.items)
            found += await messages_of(page.items, lambda row: _message_of(row, periods.get(row, ALWAYS)))
            state, position = ACTIVE if page.next_token else PENDING, page.next_token
        if state == PENDING:
            room = size - len(found)
            pending = await self._storage.schedule.read_pending(
                tenant, snapshot, where, PageRequest(room or 1, position)
            )
            if room or not pending.items:
                found += await messages_of(pending.items, lambda row: _message_of(*row, is_pending=True))
                if not (position := pending.next_token):
                    return pb.ReadRelationshipsResponse(relationships=found)
        cursor = f"{encode_snap_token(snapshot, self._storage.mark)} {state} {position}"
        return pb.ReadRelationshipsResponse(relationships=found, continuous_token=token_of(cursor))


def _cursor_of(request: pb.ReadRelationshipsRequest) -> tuple[str, str, str]:
    if not request.continuous_token:
        return request.snap_token, ACTIVE, ""
    parts = lower_bound_of(request.continuous_token).split(" ")
    if len(parts) != 3 or not parts[0] or parts[1] not in (ACTIVE, PENDING):
        raise bad_token(request.continuous_token)
    return parts[0], parts[1], parts[2]


def _message_of(row: RelationTuple, period: Period, *, is_pending: bool = False) -> pb.Relationship:
    starts_at, ends_at = period_to_proto(period)
    return pb.Relationship(tuple=tuple_to_proto(row), starts_at=starts_at, ends_at=ends_at, pending=is_pending)
