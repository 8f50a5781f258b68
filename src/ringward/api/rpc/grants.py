"""Handles the Grants service: lists the grants and bans that reach a permission on an entity."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.api.rpc.pages import MAX_ITEMS, PageCursor, ResponseSpace, cursor_of
from ringward.api.rpc.permission import DEFAULT_PAGE_SIZE
from ringward.api.rpc.reads import ReadHandler
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.peers.forwarding import Forwarder
from ringward.convert import RESULTS, context_from_proto, entity_from_proto, fill_period, subject_from_proto
from ringward.engine.grants.rows import ScheduleReads
from ringward.engine.grants.values import Grant, GrantEffect, GrantsRequest
from ringward.model.check import Verdict
from ringward.model.lookup import PageOf
from ringward.model.periods import ALWAYS
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef
from ringward.proto.dispatch.v1 import dispatch_pb2 as dispatch
from ringward.proto.ringward.v1 import grants_pb2 as pb
from ringward.storage.base import Storage

_EFFECTS = {
    GrantEffect.GRANT: pb.Grant.EFFECT_GRANT,
    GrantEffect.BAN: pb.Grant.EFFECT_BAN,
    GrantEffect.EXCEPTION: pb.Grant.EFFECT_EXCEPTION,
}


class GrantService:
    """The handler of the Grants service.

    Args:
        forwarder: Forwards the call to a node that holds the tenant, in a cluster.
    """

    def __init__(self, storage: Storage, invoker: Invoker, forwarder: Forwarder | None = None) -> None:
        self._storage = storage
        self._invoker = invoker
        self.list = ReadHandler(
            invoker, forwarder, dispatch.METHOD_GRANTS, _grants_request, self._page, pb.ListGrantsResponse
        )

    async def _page(self, request: PageOf[GrantsRequest], at: ResolvedRequest) -> pb.ListGrantsResponse:
        wanted = request.of
        # A further page is of the same list as the first, and so names the same state.
        response = pb.ListGrantsResponse(
            snap_token=wanted.snap_token if wanted.beyond else encode_snap_token(at.snapshot, self._storage.mark),
            schema_version=wanted.page_version or at.state.schema_version,
        )

        async def take(grants: Sequence[Grant]) -> int:
            # Only a denied subject has bans. Its ``grants`` stay empty, since callers may take any of them for access.
            are_bans = wanted.subject and grants and grants[0].effect is GrantEffect.BAN
            field = response.bans if are_bans else response.grants
            await ResponseSpace().add(field, grants, _GrantFiller(wanted.entity).fill)
            return len(field)

        schedule = ScheduleReads(self._storage.keys, self._storage.schedule)
        size = min(request.size, MAX_ITEMS)
        page = await self._invoker.lookups.grants(wanted, at, size=size, take=take, schedule=schedule)
        if page.is_allowed is not None:
            response.can = RESULTS[Verdict.ALLOWED if page.is_allowed else Verdict.DENIED]
        if page.forecast.until:
            response.until.FromDatetime(page.forecast.until)
        response.until_unknown = not page.forecast.is_complete
        if page.beyond:
            response.continuous_token = PageCursor(response.snap_token, response.schema_version, page.beyond).token
        return response


class _GrantFiller:
    """Fills the messages of a page. Successive grants mostly differ only in their subjects, so the rest is copied."""

    def __init__(self, asked: EntityRef) -> None:
        self._asked = asked
        self._last: tuple[object, ...] = ()
        self._shared = pb.Grant()

    def fill(self, message: pb.Grant, grant: Grant) -> None:
        entity, name, subject, effect, is_partial, is_bannable, period, chain, is_required, is_end_unknown, remains = (
            grant
        )
        # Chains are compared by identity, since equality would follow them to their ends.
        if (key := (entity, name, effect, is_partial, is_bannable, id(chain))) != self._last:
            self._last = key
            self._shared = self._shared_part(grant)
        message.CopyFrom(self._shared)
        if subject is not None:
            held = message.subject
            held.type, held.id, held.relation = subject
        if period != ALWAYS:
            fill_period(message, period)
        if is_required:
            message.required = True
        if is_end_unknown:
            message.end_unknown = True
        if remains.until:
            message.remains_until.FromDatetime(remains.until)
        if not remains.is_complete:
            message.remains_unknown = True

    def _shared_part(self, grant: Grant) -> pb.Grant:
        shared = pb.Grant(
            effect=_EFFECTS[grant.effect],
            direct=grant.entity == self._asked,
            chain=grant.chain.links() if grant.chain else (),
            partial=grant.is_partial,
            bannable=grant.is_bannable,
        )
        shared.entity.type, shared.entity.id = grant.entity
        if grant.subject is None:
            shared.condition = grant.name
        else:
            shared.relation = grant.name
        return shared


def _grants_request(request: pb.ListGrantsRequest) -> PageOf[GrantsRequest]:
    cursor = cursor_of(request.continuous_token, request.metadata)
    wanted = GrantsRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        permission=request.permission,
        snap_token=cursor.snap_token,
        schema_version=request.metadata.schema_version,
        context=context_from_proto(request.context),
        subject=subject_from_proto(request.subject) if request.HasField("subject") else None,
        depth=request.metadata.depth,
        beyond=cursor.beyond,
        page_version=cursor.page_version,
    )
    return PageOf(wanted, request.page_size or DEFAULT_PAGE_SIZE)
