"""Answers reads other than checks, each at one state, and records that state for the response headers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from google.protobuf.message import Message

from ringward.api.headers import note_state
from ringward.api.rpc.pages import PageCursor
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.results import PeerCall, ReadResult
from ringward.cluster.invoker.routing.route import forward
from ringward.cluster.invoker.routing.router import RoutedRequest
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import PeerTerms, State, StateRequest, TokenUse
from ringward.cluster.peers.forwarding import Forwarder, common_fields, fields_of
from ringward.cluster.tenants import TenantHead
from ringward.engine.grants.values import GrantsRequest
from ringward.model.check import PermissionsRequest
from ringward.model.current_call import StalenessBound, current_call
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, PageOf, SubjectsRequest
from ringward.model.renames.names import DataName
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.proto.base.v1 import service_pb2 as public
from ringward.proto.dispatch.v1 import dispatch_pb2 as dispatch
from ringward.proto.ringward.v1 import grants_pb2, lookup_pb2

_Page = PageOf[EntitiesRequest] | PageOf[SubjectsRequest] | PageOf[GrantsRequest]
Read = FilterRequest | ExpandRequest | PermissionsRequest | _Page


@dataclass(frozen=True)
class ReadHandler[R: Read, M: Message]:
    """The handler of a lookup or an expansion, which is answered by a node that holds the tenant.

    Attributes:
        form: Converts the message to a request; see ``services.takes``.
        work: Answers on this node.
    """

    invoker: Invoker
    forwarder: Forwarder | None
    method: dispatch.Method
    form: Callable[[Any], R]
    work: Callable[[R, ResolvedRequest], Awaitable[M]]
    response_type: type[M]

    async def __call__(self, request: R) -> M:
        """Answer the call of a client.

        Raises AuthzError.
        """
        response, state = await self.invoker.rerouting(current_call().bound, partial(self._answer_client, request))
        note_state(state)
        return response

    async def ask_peers(self, request: R, arrived: float) -> ReadResult[M] | None:
        """Answer the call of a client through peers; return None if its route has none.

        Args:
            arrived: The result of ``Invoker.read_head``.
        """
        router = self.invoker.router
        if router is None or self.forwarder is None:
            return None
        if exact := await self.exact_answer(request):
            return exact
        bound = current_call().bound
        route = router.route(_asked_in(request), bound)
        router.record(route)
        if not route.peers:
            return None
        resolver = self.invoker.resolver
        wanted = state_request(request, bound, advances=resolver.advances())
        send = partial(forward, route, resolver, wanted=wanted, call=partial(self._call, request))
        if route.reason == "outage":
            return await send(state=None, here=partial(self.answer, request, bound))
        return await resolver.answer_lookup(
            wanted, lambda at: send(state=at.state, here=partial(self._work, request, at)), arrived=arrived
        )

    async def exact_answer(self, request: R) -> ReadResult[M] | None:
        """See ``Invoker.exact_answer``."""
        if self.forwarder is None or not self.invoker.tenants.is_writer_lost:
            return None
        return await self.invoker.exact_answer(_asked_in(request), current_call().bound, partial(self._call, request))

    async def answer(
        self, request: R, bound: StalenessBound, terms: PeerTerms | None = None, *, arrived: float | None = None
    ) -> ReadResult[M]:
        """Answer on this node."""
        resolver = self.invoker.resolver
        wanted = state_request(request, bound, terms, advances=resolver.advances(terms))
        return await resolver.answer_lookup(wanted, partial(self._work, request), arrived)

    async def _answer_client(self, request: R) -> ReadResult[M]:
        bound = current_call().bound
        arrived = await self.invoker.read_head(_asked_in(request).tenant, bound)
        return await self.ask_peers(request, arrived) or await self.answer(request, bound, arrived=arrived)

    def _call(self, request: R, peer: str, offer: Offer | None) -> PeerCall[ReadResult[M]]:
        assert self.forwarder is not None, "only a node in a ring has peers"
        message = partial(_message_of, request)
        return self.forwarder.read(
            peer, _asked_in(request), offer, method=self.method, message=message, response_type=self.response_type
        )

    async def _work(self, request: R, at: ResolvedRequest) -> ReadResult[M]:
        # Without this, all lookups that have shared a head read would begin in one iteration of the event loop.
        await give_way()
        return ReadResult(await self.work(request, at), at.state)


def state_request(
    request: RoutedRequest | Read, bound: StalenessBound, terms: PeerTerms | None = None, *, advances: bool = True
) -> StateRequest:
    """Return the state that a request about permissions asks for.

    Args:
        advances: The result of ``SnapshotResolver.advances``.
    """
    asked = request.of if isinstance(request, PageOf) else request
    version = asked.schema_version
    use = TokenUse.AT_LEAST if advances else TokenUse.QUESTION
    if isinstance(asked, FilterRequest):
        use = TokenUse.FILTER
    elif not advances and isinstance(asked, EntitiesRequest | SubjectsRequest | GrantsRequest) and asked.beyond:
        use = TokenUse.FURTHER_PAGE
        version = asked.page_version
    return StateRequest(asked.tenant, asked.snap_token, version, bound, terms, use)


async def read_rows[T](
    invoker: Invoker,
    tenant: str,
    read: Callable[[Snapshot], Awaitable[T]],
    *,
    snap_token: str = "",
    use: TokenUse = TokenUse.ROWS,
    before: Callable[[str], Awaitable[None]] | None = None,
    names: Sequence[DataName] = (),
) -> T:
    """Run a read of the store at the token's snapshot or at the head, and return its result.

    Args:
        read: The read; it may run twice.
        before: Called first, with the schema version of that state; empty if none is known.
        names: The names in the read's filter. The read fails if a rename has dropped one, or has copied its rows only
            after the token, since it would find none.
    """

    async def noted(state: State, head: TenantHead | None) -> T:
        if names:
            renames = await invoker.resolver.renames_at(tenant, state, head)
            renames.ensure_readable(names, state.snapshot)
        if before is not None:
            await before(state.schema_version)
        result = await read(state.snapshot)
        note_state(state)
        return result

    return await invoker.resolver.run(StateRequest(tenant, snap_token, bound=current_call().bound, use=use), noted)


def _asked_in(request: Read) -> ExpandRequest | PermissionsRequest | EntitiesRequest | SubjectsRequest:
    """Return a request without its page size."""
    return request.of if isinstance(request, PageOf) else request


def _message_of(request: Read) -> Message:
    """Convert a request back to its public message, for a peer.

    Raises ValueError.
    """
    wanted = _asked_in(request)
    fields = common_fields(wanted)
    if isinstance(wanted, PermissionsRequest):
        fields["metadata"] |= {"depth": wanted.depth, "only_permission": not wanted.with_relations}
        fields |= {"entity": fields_of(wanted.entity), "subject": fields_of(wanted.subject)}
        return public.PermissionSubjectPermissionRequest(**fields)
    fields["permission"] = wanted.permission
    if isinstance(request, ExpandRequest):
        fields["metadata"]["depth"] = request.depth
        return public.PermissionExpandRequest(**fields, entity=fields_of(request.entity))
    if isinstance(wanted, FilterRequest):
        fields["metadata"]["depth"] = wanted.depth
        fields |= {"entity_type": wanted.entity_type, "columns": wanted.columns}
        return lookup_pb2.FilterRequest(**fields, subject=fields_of(wanted.subject))
    assert isinstance(request, PageOf)
    wanted = request.of
    fields["page_size"] = request.size
    if wanted.beyond:
        fields["continuous_token"] = PageCursor(wanted.snap_token, wanted.page_version, wanted.beyond).token
    if isinstance(wanted, SubjectsRequest):
        fields["subject_reference"] = {"type": wanted.subject_type, "relation": wanted.subject_relation}
        return public.PermissionLookupSubjectRequest(**fields, entity=fields_of(wanted.entity))
    fields["metadata"]["depth"] = wanted.depth
    if isinstance(wanted, GrantsRequest):
        subject = wanted.subject and fields_of(wanted.subject)
        return grants_pb2.ListGrantsRequest(**fields, entity=fields_of(wanted.entity), subject=subject)
    fields["scope"] = {kind: {"data": list(ids)} for kind, ids in wanted.scope.items()}
    return public.PermissionLookupEntityRequest(
        **fields, entity_type=wanted.entity_type, subject=fields_of(wanted.subject)
    )
