"""Serves the peer port: checks, node info and administration for nodes of this cluster, and health for anyone.

Every call except those for health passes the handshake before any of its messages is read. A refused caller gets the
reason. The reason is also logged, at most once a minute, since a refused node may retry again and again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import structlog
from cachetools import TTLCache
from google.protobuf.message import DecodeError
from grpc import StatusCode

from ringward.cluster.invoker.routing.handover import Holdings
from ringward.cluster.member import Member
from ringward.cluster.peers.admin import PeerAdmin, admin_methods
from ringward.cluster.peers.handshake import Handshake, HandshakeResult, UsedProofs, WrongKey
from ringward.cluster.peers.node_info import (
    CARD,
    FORWARD,
    HOLDINGS,
    LEAVE,
    SERVICE,
    WARM,
    NodeInfo,
    NodeState,
    PeerRefused,
    node_info_to_proto,
)
from ringward.cluster.peers.request_handler import NewCall, PeerRequestHandler
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.tenants import PeerTenants
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded, NotFound
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import SMALL_MESSAGE_BYTES, Handle, Method, MethodKind, ServerCall, StatusError
from ringward.transport.fair_limit import FairLimit
from ringward.transport.health import CHECK_HEALTH, WATCH_HEALTH, HealthService

log = structlog.get_logger(__name__)

# These must be called by the node's own address. The others may use an alias, since callers learn the address by them.
_BY_OWN_ADDRESS = frozenset({FORWARD, WARM, HOLDINGS, LEAVE})
_REMEMBERED_S = 60.0
_MAX_REFUSED = 64  # distinct reasons logged in that time, so that callers with changing addresses cannot flood the log
_PROBED_S = 120.0  # longer than any node waits between two probes of a member
_MAX_PROBERS = 1_000
_MAX_WATCHERS = 10_000
_CODES: dict[type[AuthzError], StatusCode] = {  # of the health service's errors
    InvalidRequest: StatusCode.INVALID_ARGUMENT,
    LimitExceeded: StatusCode.RESOURCE_EXHAUSTED,
    NotFound: StatusCode.NOT_FOUND,
}


class PeerService:
    """Answers the peers of a node.

    Args:
        info: Returns the node's current info.
        on_leave: Called with the address of a peer that is about to leave.
        tenants_for: Returns what a joining member should load.
        holdings: See ``Handover.holdings``.
        take_over: Called with the tenants of a peer that leaves.
        admin: Reports on this node and stops it; None to leave those methods out.
    """

    def __init__(  # noqa: PLR0913 - one callback for each method
        self,
        new_call: NewCall,
        handshake: Handshake,
        settings: PeerSettings,
        *,
        info: Callable[[], NodeInfo],
        on_leave: Callable[[str], None],
        tenants_for: Callable[[Member], Awaitable[PeerTenants]],
        holdings: Callable[[Sequence[str]], Holdings] = lambda _: Holdings((), ()),
        take_over: Callable[[Sequence[str]], None] = lambda _: None,
        admin: PeerAdmin | None = None,
    ) -> None:
        self._new_call = new_call
        self._handshake = handshake
        self._settings = settings
        self._info = info
        self._on_leave = on_leave
        self._tenants_for = tenants_for
        self._holdings = holdings
        self._take_over = take_over
        self._admin = admin
        self._answered_on_closed = 0
        self._open: set[PeerRequestHandler] = set()
        self._is_leaving = False
        self._used_proofs = UsedProofs()
        self._refused: TTLCache[str, None] = TTLCache(_MAX_REFUSED, _REMEMBERED_S)
        self._probers: TTLCache[str, None] = TTLCache(_MAX_PROBERS, _PROBED_S)
        self._watchers = FairLimit(_MAX_WATCHERS, "watchers of the health")

    def __repr__(self) -> str:
        return f"<PeerService {len(self._open)} streams>"

    def methods(self) -> Sequence[Method]:
        """Return all methods of the peer port.

        Methods with a single response stream it too, so that the metadata of the handshake can be sent before it.
        """
        # A node without its database keeps its place in the ring, so health says only whether it leaves.
        self._health = HealthService(self._is_serving, (SERVICE,), ends_streams=True)
        unary = admin_methods(self._admin) if self._admin else {}
        return (
            _method(FORWARD, self._answer_stream, MethodKind.BIDI_STREAMING),
            _method(CARD, self._send_info),
            _method(WARM, self._send_tenants),
            _method(HOLDINGS, self._send_holdings),
            _method(LEAVE, self._note_leave),
            *(_method(name, partial(self._answer_unary, name, answer)) for name, answer in unary.items()),
            _method(CHECK_HEALTH, self._health.check, MethodKind.UNARY, max_message_bytes=SMALL_MESSAGE_BYTES),
            _method(WATCH_HEALTH, self._watch_health, max_message_bytes=SMALL_MESSAGE_BYTES),
        )

    @property
    def answered(self) -> int:
        """How many checks of peers have been answered since the node started."""
        return self._answered_on_closed + sum(handler.answered for handler in self._open)

    @property
    def probers(self) -> Sequence[str]:
        """The addresses of the nodes that have probed this one lately, and so may count it as a member."""
        return list(self._probers)

    def announce_leave(self) -> None:
        """Announce this node's leave to all peers that call it, but go on answering their checks."""
        for handler in self._open:
            handler.announce_leave()

    def leave(self) -> None:
        """Answer the checks that have arrived and no others, and then end each stream."""
        self._is_leaving = True
        for handler in self._open:
            handler.leave()

    async def _answer_stream(self, call: ServerCall) -> None:
        peer = await self._verify(call, FORWARD)
        on_leave = partial(self._peer_leaves, peer.address)
        handler = PeerRequestHandler(self._new_call, call.stream(), self._settings, on_leave)
        self._open.add(handler)
        if self._is_leaving:
            handler.leave()
        try:
            await handler.run()
        except DecodeError as error:
            raise StatusError(StatusCode.INVALID_ARGUMENT, "this is no frame") from error
        finally:
            self._open.discard(handler)
            self._answered_on_closed += handler.answered

    async def _send_info(self, call: ServerCall) -> None:
        peer = await self._verify(call, CARD)
        self._probers[peer.address] = None
        await call.send(node_info_to_proto(self._info()).SerializeToString())

    async def _send_tenants(self, call: ServerCall) -> None:
        await self._verify(call, WARM)
        request = pb.WarmRequest.FromString(call.take_message() or b"")
        joining = Member(request.address, request.zone, request.weight)
        tenants = await self._tenants_for(joining)
        await call.send(pb.WarmAnswers(tenants=tenants.active, all_tenants=tenants.all).SerializeToString())

    async def _send_holdings(self, call: ServerCall) -> None:
        await self._verify(call, HOLDINGS)
        held, loading = self._holdings(pb.HoldingsRequest.FromString(call.take_message() or b"").tenants)
        await call.send(pb.HoldingsResponse(held=held, loading=loading).SerializeToString())

    async def _note_leave(self, call: ServerCall) -> None:
        self._peer_leaves((await self._verify(call, LEAVE)).address)
        self._take_over(pb.LeaveRequest.FromString(call.take_message() or b"").all_tenants)
        await call.send(pb.LeaveResponse().SerializeToString())

    async def _answer_unary(self, method: str, answer: Callable[[bytes], Awaitable[bytes]], call: ServerCall) -> None:
        await self._verify(call, method)
        await call.send(await answer(call.take_message() or b""))

    async def _watch_health(self, call: ServerCall) -> None:
        with self._watchers.place(call.peer):
            await self._health.watch(call)

    async def _is_serving(self) -> bool:
        return not self._is_leaving and self._info().state is not NodeState.LEAVING

    async def _verify(self, call: ServerCall, method: str) -> HandshakeResult:
        """Run the handshake, and return the calling node.

        Raises StatusError if the caller does not pass.
        """
        received = call.metadata()
        try:
            peer = self._handshake.verify_caller(received, method, by_any_name=method not in _BY_OWN_ADDRESS)
            self._used_proofs.use(received)
        except PeerRefused as refusal:
            self._log_refusal(call.peer, str(refusal))
            code = StatusCode.UNAUTHENTICATED if isinstance(refusal, WrongKey) else StatusCode.FAILED_PRECONDITION
            raise StatusError(code, str(refusal)) from refusal
        await call.open(self._handshake.response_metadata(received))
        return peer

    def _peer_leaves(self, address: str) -> None:
        log.info("a peer leaves", peer=address)
        self._probers.pop(address, None)
        self._on_leave(address)

    def _log_refusal(self, came_from: str, reason: str) -> None:
        if reason not in self._refused and len(self._refused) < _MAX_REFUSED:
            self._refused[reason] = None
            log.warning("a peer was refused", came_from=came_from, reason=reason)


def _method(
    name: str, handle: Handle, kind: MethodKind = MethodKind.SERVER_STREAMING, *, max_message_bytes: int | None = None
) -> Method:
    """Return a method whose errors become gRPC statuses."""

    async def handle_guarded(call: ServerCall) -> None:
        try:
            await handle(call)
        except StatusError as error:
            call.fail(error.code, error.text)
        except tuple(_CODES) as error:
            call.fail(_CODES[type(error)], str(error))
        except Exception as error:
            log.exception("a call of a peer failed", method=name, exc_info=error)
            call.fail(StatusCode.INTERNAL, "internal error")

    return Method(name, handle_guarded, kind, max_message_bytes)
