"""Calls peers, each time over a new connection and with the handshake."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager

from google.protobuf.message import DecodeError
from grpc import StatusCode

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.handover import Holdings
from ringward.cluster.member import Member
from ringward.cluster.peers.handshake import Handshake, HandshakeResult, has_handshake
from ringward.cluster.peers.node_info import (
    CARD,
    FORWARD,
    HOLDINGS,
    LEAVE,
    WARM,
    NodeInfo,
    PeerRefused,
    node_info_from_proto,
)
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.tenants import PeerTenants
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import BidiStream, ClientCall, StatusError, TransportClient

_WARM_S = 5.0  # for a peer to choose and send its tenants


class PeerClient:
    """Calls peers on behalf of one node, while ``client`` is running.

    All calls raise PeerRefused for a node of another cluster, and NoAnswer with the reason if there is no answer.
    """

    def __init__(self, handshake: Handshake, settings: PeerSettings, client: TransportClient) -> None:
        self._handshake = handshake
        self._settings = settings
        self._client = client

    def __repr__(self) -> str:
        return f"<PeerClient of {self._handshake.address}>"

    @asynccontextmanager
    async def open_stream(self, address: str) -> AsyncIterator[tuple[BidiStream, HandshakeResult]]:
        """Open a stream for forwarded calls to a peer, for as long as the context lasts."""
        async with self._call(address, FORWARD) as (call, peer):
            yield call.stream(), peer

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """Return the info of the node at an address.

        It uses a new connection, so success also proves that the node accepts connections.
        """
        async with self._timeout(address), self._call(address, CARD, b"") as (call, peer):
            response = await _only_message(call, address)
        try:
            info = node_info_from_proto(pb.CardResponse.FromString(response))
        except (DecodeError, ValueError) as error:
            raise NoAnswer(f"{address} has sent node information that cannot be read") from error
        if info.member.address != peer.address:
            raise PeerRefused(f"{address} is {peer.address} and says that it is {info.member.address}")
        return info

    async def request(self, address: str, method: str, message: bytes, *, extra_s: float = 0.0) -> bytes:
        """Call a unary method, and return its response.

        Args:
            extra_s: Added to the timeout of the handshake.
        """
        async with self._timeout(address, extra_s), self._call(address, method, message) as (call, _):
            return await _only_message(call, address)

    async def fetch_tenants(self, address: str, me: Member) -> PeerTenants:
        """Return the tenants of a peer, for this node as it joins."""
        wanted = pb.WarmRequest(address=me.address, zone=me.zone, weight=me.weight)
        found = PeerTenants([], [])
        async with self._timeout(address, _WARM_S), self._call(address, WARM, wanted.SerializeToString()) as (call, _):
            while (raw := await call.next()) is not None:
                try:
                    part = pb.WarmAnswers.FromString(raw)
                    found.active.extend(part.tenants)
                    found.all.extend(part.all_tenants)
                except DecodeError as error:
                    raise NoAnswer(f"{address} has sent tenants that cannot be read") from error
        return found

    async def tell_leave(self, address: str, tenants: Collection[str]) -> None:
        """Tell a peer that this node leaves, and which tenants it has held."""
        await self.request(address, LEAVE, pb.LeaveRequest(all_tenants=tenants).SerializeToString())

    async def fetch_holdings(self, address: str, tenants: Collection[str]) -> Holdings:
        """Return which of these tenants a peer holds or is loading."""
        raw = await self.request(address, HOLDINGS, pb.HoldingsRequest(tenants=tenants).SerializeToString())
        try:
            response = pb.HoldingsResponse.FromString(raw)
        except DecodeError as error:
            raise NoAnswer(f"{address} has sent holdings that cannot be read") from error
        return Holdings(set(response.held), set(response.loading))

    @asynccontextmanager
    async def _call(
        self, address: str, method: str, message: bytes | None = None
    ) -> AsyncIterator[tuple[ClientCall, HandshakeResult]]:
        nonce = self._handshake.nonce(secrets.token_hex(16), method=method, callee=address)
        try:
            async with self._client.call(address, method, self._handshake.request_metadata(nonce), message) as call:
                async with self._timeout(address):
                    received = await call.opened()
                    if not has_handshake(received):
                        await call.next()  # grpcio may pass on the headers of a proxy's error page before its status
                    peer = self._checked(address, received, nonce)
                yield call, peer
        except StatusError as error:
            raise _failure(address, error) from error

    def _checked(self, address: str, received: Mapping[str, str], nonce: str) -> HandshakeResult:
        try:
            return self._handshake.verify_callee(received, nonce)
        except PeerRefused as refusal:
            raise PeerRefused(f"{address} is none of our peers: {refusal}") from refusal

    @asynccontextmanager
    async def _timeout(self, address: str, extra_s: float = 0.0) -> AsyncIterator[None]:
        within_s = self._settings.connecting_s + extra_s
        try:
            async with asyncio.timeout(within_s):
                yield
        except TimeoutError:
            raise NoAnswer(f"{address} has not answered within {within_s:g} s") from None


async def _only_message(call: ClientCall, address: str) -> bytes:
    message = await call.next()
    if message is None:
        raise NoAnswer(f"{address} has ended the call without a response")
    await call.next()  # waits for the status, and raises unless it is OK
    return message


def _failure(address: str, error: StatusError) -> NoAnswer:
    match error.code:
        case StatusCode.UNAUTHENTICATED | StatusCode.FAILED_PRECONDITION:
            return PeerRefused(f"{address} refuses us: {error.text}")
        case StatusCode.UNIMPLEMENTED:
            return PeerRefused(f"{address} is not the peer port of a node")
        case _:
            return NoAnswer(f"{address} cannot be asked: {error.code.name}, {error.text}")
