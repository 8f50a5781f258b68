"""Chooses the gRPC transport for clients and peers: the native one if it was built, else grpc.aio."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from importlib.util import find_spec

import structlog

from ringward.api.context import ApiContext
from ringward.api.grpc_host import GrpcHost, client_bounds
from ringward.api.tls import ListenerTls
from ringward.cluster.peers.settings import PeerSettings
from ringward.model.errors import Misconfigured
from ringward.node.settings import ClusterSettings, GrpcTransport, NodeSettings
from ringward.transport.calls import GrpcListener, Method, Transport, TransportClient

log = structlog.get_logger(__name__)

_HOW_TO_BUILD = "install Rust 1.100 or newer (https://rustup.rs), then run `make setup` or `pip install .`"


def chosen(transport: GrpcTransport) -> GrpcTransport:
    """Resolve a setting to NATIVE or GRPCIO.

    Raises:
        Misconfigured: NATIVE is required, but was not built.
    """
    if transport is GrpcTransport.GRPCIO:
        return transport
    is_built = find_spec("ringward._native") is not None
    if transport is GrpcTransport.NATIVE and not is_built:
        raise Misconfigured(f"server.grpc.transport is native, and the native transport was not built: {_HOW_TO_BUILD}")
    return GrpcTransport.NATIVE if is_built else GrpcTransport.GRPCIO


def describe_transport(transport: GrpcTransport) -> str:
    """Return the name of the transport that a setting selects, and for grpcio how to get the native one."""
    if chosen(transport) is GrpcTransport.NATIVE:
        return "native"
    steps = []
    if chosen(GrpcTransport.AUTO) is GrpcTransport.GRPCIO:
        steps.append(_HOW_TO_BUILD)
    if transport is GrpcTransport.GRPCIO:
        steps.append("set server.grpc.transport to auto")
    return f"grpcio (slow); for the native one, {', and '.join(steps)}"


@dataclass(frozen=True, slots=True)
class PeerTransport:
    """The two ends of a node's connections with its peers.

    Attributes:
        address: Where the peer port listens.
        listener: Creates the peer port's listener from its methods.
    """

    address: str
    listener: Callable[[Sequence[Method]], GrpcListener]
    client: TransportClient


class Transports:
    """Creates all gRPC listeners and clients of a node on one transport.

    Raises:
        Misconfigured: The native transport is required, but was not built.
    """

    def __init__(self, transport: GrpcTransport) -> None:
        if chosen(transport) is GrpcTransport.GRPCIO and transport is GrpcTransport.AUTO:
            log.info(f"gRPC is carried by grpcio; the native transport is faster and was not built: {_HOW_TO_BUILD}")
        self._transport = _opened(chosen(transport))

    def clients(self, settings: NodeSettings, context: ApiContext, tls: ListenerTls | None) -> GrpcHost:
        """Return the listener for clients, not started yet."""
        bounds = client_bounds(
            settings.max_message_bytes, age_s=settings.connection_age_s, age_grace_s=settings.connection_age_grace_s
        )
        buffer_bytes = max(context.admission.memory.max_received, 2 * settings.max_message_bytes)
        bounds = replace(bounds, buffer_bytes=buffer_bytes)
        return GrpcHost(context, self._transport, host=settings.host, port=settings.grpc_port, bounds=bounds, tls=tls)

    def peers(
        self, settings: PeerSettings, cluster: ClusterSettings, address: str, tls: ListenerTls | None
    ) -> PeerTransport:
        """Return the transport for calls between nodes.

        Raises:
            Misconfigured: The certificates cannot be used.
        """
        client = self._transport.client(settings.bounds, cluster.server_name)
        if tls is not None:
            tls.subscribe(client.use_certificates)

        def listener(methods: Sequence[Method]) -> GrpcListener:
            made = self._transport.listener(methods, settings.bounds)
            if tls is not None:
                tls.subscribe(made.use_certificates)
            return made

        return PeerTransport(address, listener, client)

    @asynccontextmanager
    async def occupying(self, address: str, tls: ListenerTls | None) -> AsyncIterator[None]:
        """Listen on an address without any method while the context lasts.

        Raises:
            Misconfigured: The certificates cannot be used.
            Unavailable: The address cannot be listened on.
        """
        listener = self._transport.listener((), PeerSettings().bounds)
        if tls is not None:
            tls.subscribe(listener.use_certificates)
        await listener.listen(address)
        try:
            yield
        finally:
            await listener.close(0)


def _opened(transport: GrpcTransport) -> Transport:
    if transport is GrpcTransport.NATIVE:
        from ringward.transport.native import NativeTransport  # noqa: PLC0415 - it may not have been built

        return NativeTransport()
    from ringward.transport.grpcio import GrpcioTransport  # noqa: PLC0415 - imported only if it is used

    return GrpcioTransport()
