"""Answers reads other than checks, each at one state, and records that state for the response headers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from ringward.api.headers import note_state
from ringward.api.rpc.pages import PageCursor
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.results import PeerCall, ReadResult
from ringward.cluster.invoker.routing.route import Route, forward
from ringward.cluster.invoker.routing.router import RoutedRequest
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import PeerTerms, State, StateRequest, TokenUse
from ringward.cluster.peers.forwarding import Forwarder, common_fields, fields_of
from ringward.cluster.tenants import TenantHead
from ringward.model.current_call import StalenessBound, current_call
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, PageOf, SubjectsRequest
from ringward.model.renames.names import DataName
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.proto.base.v1 import service_pb2 as public
from ringward.proto.dispatch.v1 import dispatch_pb2 as dispatch
from ringward.proto.ringward.v1 import lookup_pb2

Read = FilterRequest | ExpandRequest | PageOf[EntitiesRequest] | PageOf[SubjectsRequest]

T = TypeVar("T")
R = TypeVar("R", bound=Read)
M = TypeVar("M", bound=Message)


@dataclass(frozen=True)
class ReadHandler(Generic[R, M]):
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
        return await self.invoker.rerouting(current_call().bound, lambda: self.ask(self.route(request), request))

    def route(self, request: R) -> Route | None:
        """Choose and record the route of a call; return None if this node answers it."""
        router = self.invoker.router
        if router is None:
            return None
        route = router.route(request.of if isinstance(request, PageOf) else request, current_call().bound)
        router.record(route)
        return route if route.peers else None

    async def ask(self, route: Route | None, request: R) -> M:
        """Answer the call of a client through the peers of a route, if one is given."""
        if route is None or self.forwarder is None:
            response, state = await self.answer(request, current_call().bound)
        else:
            response, state = await self._forward(self.forwarder, route, request, current_call().bound)
        note_state(state)
        return response

    async def answer(self, request: R, bound: StalenessBound, terms: PeerTerms | None = None) -> ReadResult[M]:
        """Answer on this node."""
        resolver = self.invoker.resolver
        wanted = state_request(request, bound, terms, advances=resolver.advances(terms))
        return await resolver.answer_lookup(wanted, partial(self._work, request))

    async def _forward(self, forwarder: Forwarder, route: Route, request: R, bound: StalenessBound) -> ReadResult[M]:
        resolver = self.invoker.resolver
        wanted = state_request(request, bound, advances=resolver.advances())
        arrived = self.invoker.tenants.now()
        asked = request.of if isinstance(request, PageOf) else request
        message = partial(_message_of, request)

        def call(peer: str, offer: Offer | None) -> PeerCall[ReadResult[M]]:
            response_type = self.response_type
            return forwarder.read(peer, asked, offer, method=self.method, message=message, response_type=response_type)

        send = partial(forward, resolver=resolver, wanted=wanted, call=call)
        await resolver.refresh([wanted.tenant], bound)
        if resolver.tenants.is_writer_lost != (route.reason == "outage"):
            # That read has found the writer lost, or back, so the route is outdated.
            route = self.route(request) or route._replace(peers=())
        if route.reason == "outage":
            return await send(route, state=None, here=partial(self.answer, request, bound))
        return await resolver.answer_lookup(
            wanted, lambda at: send(route, state=at.state, here=partial(self._work, request, at)), arrived=arrived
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
    elif not advances and isinstance(asked, EntitiesRequest | SubjectsRequest) and asked.beyond:
        use = TokenUse.FURTHER_PAGE
        version = asked.page_version
    return StateRequest(asked.tenant, asked.snap_token, version, bound, terms, use)


async def read_rows(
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


def _message_of(request: Read) -> Message:
    """Convert a request back to its public message, for a peer.

    Raises ValueError.
    """
    wanted = request.of if isinstance(request, PageOf) else request
    fields = common_fields(wanted)
    fields["permission"] = wanted.permission
    if isinstance(wanted, ExpandRequest):
        return public.PermissionExpandRequest(**fields, entity=fields_of(wanted.entity))
    if isinstance(wanted, FilterRequest):
        fields["metadata"]["depth"] = wanted.depth
        fields |= {"entity_type": wanted.entity_type, "columns": wanted.columns}
        return lookup_pb2.FilterRequest(**fields, subject=fields_of(wanted.subject))
    assert isinstance(request, PageOf)
    fields["page_size"] = request.size
    if wanted.beyond:
        fields["continuous_token"] = PageCursor(wanted.snap_token, wanted.page_version, wanted.beyond).token
    if isinstance(wanted, SubjectsRequest):
        fields["subject_reference"] = {"type": wanted.subject_type, "relation": wanted.subject_relation}
        return public.PermissionLookupSubjectRequest(**fields, entity=fields_of(wanted.entity))
    fields["metadata"]["depth"] = wanted.depth
    fields["scope"] = {kind: {"data": list(ids)} for kind, ids in wanted.scope.items()}
    return public.PermissionLookupEntityRequest(
        **fields, entity_type=wanted.entity_type, subject=fields_of(wanted.subject)
    )
