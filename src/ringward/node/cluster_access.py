"""Connects the command line to a node's peer port, without joining the cluster."""

from __future__ import annotations

from dataclasses import dataclass, field

from ringward.api.settings import TlsSettings
from ringward.api.tls import Identity
from ringward.cluster.peers.admin import RemoteClusterAdmin
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import ClusterKey, Handshake
from ringward.cluster.peers.node_info import PROTOCOLS
from ringward.cluster.peers.settings import PeerSettings
from ringward.transport.grpcio import GrpcioTransport

_NAME = "ringward cluster"  # identifies the caller in the handshake, in place of an address
_CONNECT_TIMEOUT_S = 5.0  # longer than a node's connect timeout: unlike a node, an operator has no fallback


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    """The address and credentials of a node's peer port.

    The fields ``key``, ``tls`` and ``server_name`` are as in ``ClusterSettings``.
    """

    address: str
    key: str = field(default="", repr=False)
    tls: TlsSettings | None = None
    server_name: str = ""


def cluster_admin_of(access: ClusterAccess) -> RemoteClusterAdmin:
    """Return a client for the cluster commands of a node.

    Raises:
        Misconfigured: A certificate cannot be used. The message names the file.
    """
    handshake = Handshake(_NAME, ClusterKey(access.key), PROTOCOLS)
    settings = PeerSettings(connecting_s=_CONNECT_TIMEOUT_S)
    client = GrpcioTransport().client(settings.bounds, access.server_name)
    if access.tls is not None:
        identity = Identity.read(access.tls)
        client.use_certificates(identity.cert, identity.key, identity.client_ca)
    return RemoteClusterAdmin(PeerClient(handshake, settings, client), access.address)
