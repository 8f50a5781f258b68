"""Tries, before a node migrates its database, the parts of its start that would otherwise come after the migration.

The previous release cannot start on the migrated tables. So a node that is going to fail must fail before it migrates.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AsyncExitStack

from ringward.api.tls import ListenerTls
from ringward.node.cluster import RingView
from ringward.node.decision_log import ensure_sink
from ringward.node.settings import NodeSettings
from ringward.node.transports import Transports
from ringward.transport.addresses import wanted_address
from ringward.transport.http.server import listening_socket


async def ensure_node_can_start(settings: NodeSettings) -> None:
    """Try the transport, the cluster's settings, the decision log and the ports, and close them again.

    Raises:
        Misconfigured, Unavailable: As the start itself would.
    """
    tls = tls_of_listeners(settings)
    transports = Transports(settings.grpc_transport)
    await ensure_sink(settings)
    async with AsyncExitStack() as ports:
        if settings.cluster:
            view = RingView(settings, transports, tls.get("peer"))
            await ports.enter_async_context(transports.occupying(view.transport.address, tls.get("peer")))
        address = wanted_address(settings.host, settings.grpc_port)
        await ports.enter_async_context(transports.occupying(address, tls.get("grpc")))
        if settings.http:
            ports.enter_context(listening_socket(settings.host, settings.http.port))


def tls_of_listeners(settings: NodeSettings) -> Mapping[str, ListenerTls]:
    """Return the TLS state of each encrypted listener, by protocol.

    Raises:
        Misconfigured: A certificate or key cannot be used.
    """
    given = {
        "grpc": settings.grpc_tls,
        "http": settings.http_tls if settings.http else None,
        "peer": settings.cluster.tls if settings.cluster else None,
    }
    return {name: ListenerTls(tls) for name, tls in given.items() if tls}
