"""Connects the command line to a node's peer port; it is no member of the cluster."""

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

_NAME = "ringward cluster"  # in place of an address, in what nodes say of who asked
_PATIENCE_S = 5.0  # people wait longer than nodes, who have another way


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    """How a node's peer port is reached, and what opens it. key, tls, server_name: as in ``ClusterSettings``."""

    address: str
    key: str = field(default="", repr=False)
    tls: TlsSettings | None = None
    server_name: str = ""


def cluster_admin_of(access: ClusterAccess) -> RemoteClusterAdmin:
    """What people may ask of the node there. Raises Misconfigured, naming the file, for certificates of no use."""
    handshake = Handshake(_NAME, ClusterKey(access.key), PROTOCOLS)
    settings = PeerSettings(connecting_s=_PATIENCE_S)
    client = GrpcioTransport().client(settings.bounds, access.server_name)
    if access.tls is not None:
        identity = Identity.read(access.tls)
        client.use_certificates(identity.cert, identity.key, identity.client_ca)
    return RemoteClusterAdmin(PeerClient(handshake, settings, client), access.address)
