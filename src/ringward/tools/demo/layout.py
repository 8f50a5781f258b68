"""Chooses the ports of the demo cluster and writes the configuration files of its nodes."""

from __future__ import annotations

import json
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from ringward.tools.local.ports import free_port, free_ports, is_port_free

HOST = "127.0.0.1"
_ZONES = ("east", "east", "west")
USUAL_PORTS = (3478, 3476, 3480)  # gRPC, REST, the balancer's page


@dataclass(frozen=True, slots=True)
class NodePorts:
    """The ports of a node and of its serf agent.

    Attributes:
        peer: The node's port for other nodes.
        rpc: The agent's port for its node.
        gossip: The agent's port for other agents.
    """

    grpc: int
    rest: int
    peer: int
    rpc: int
    gossip: int


@dataclass(frozen=True, slots=True)
class NodeLayout:
    """The name, zone and ports of one node.

    Attributes:
        name: Also the base name of the node's configuration and log files.
    """

    name: str
    zone: str
    ports: NodePorts

    @property
    def address(self) -> str:
        """Its name in the cluster."""
        return f"{HOST}:{self.ports.peer}"


@dataclass(frozen=True, slots=True)
class ClusterLayout:
    """The folder and the ports of the whole cluster.

    Attributes:
        grpc: The load balancer's port for gRPC.
        rest: The load balancer's port for REST.
        page: The port of the load balancer's statistics page.
    """

    folder: Path
    nodes: Sequence[NodeLayout]
    postgres: int
    redis: int
    grpc: int
    rest: int
    page: int

    @classmethod
    def of(cls, folder: Path) -> ClusterLayout:
        """Choose free ports for a cluster, preferring the usual ones for the load balancer."""
        front = [port if is_port_free(port) else free_port() for port in USUAL_PORTS]
        nodes = [
            NodeLayout(f"node-{number}", zone, NodePorts(*free_ports(5))) for number, zone in enumerate(_ZONES, start=1)
        ]
        return cls(folder, nodes, *free_ports(2), *front)

    def file_of(self, node: NodeLayout) -> Path:
        """Return the path of a node's configuration file."""
        return self.folder / f"{node.name}.yaml"

    def write(self, serf: str) -> None:
        """Write the configuration files of the nodes.

        Args:
            serf: The path of the serf program. If it is empty, the nodes find each other through Redis.
        """
        key = secrets.token_hex(16)
        for node in self.nodes:
            file = self.file_of(node)
            file.touch(mode=0o600)  # it has the cluster's key
            file.write_text(json.dumps(self._node(node, serf, key), indent=2), encoding="utf-8")  # JSON is YAML

    def _membership(self, ports: NodePorts, serf: str) -> str:
        if not serf:
            return f"redis://{HOST}:{self.redis}/0"
        others = ",".join(f"{HOST}:{other.ports.gossip}" for other in self.nodes)
        agent = f"agent=start&binary={serf}&bind={HOST}:{ports.gossip}&join={others}&profile=local"
        return f"serf://{HOST}:{ports.rpc}?{agent}"

    def _node(self, node: NodeLayout, serf: str, key: str) -> dict[str, object]:
        ports = node.ports
        # Name the mode, or the nodes would take the TLS variables that are meant for the user's own database.
        database_uri = f"postgres://postgres@{HOST}:{self.postgres}/postgres?sslmode=disable"
        return {
            "server": {
                "host": HOST,
                "drain_delay": "2s",
                "rate_limit": 100_000,
                "rate_limit_redis": f"redis://{HOST}:{self.redis}/0",
                "grpc": {"port": ports.grpc},
                "http": {"enabled": True, "port": ports.rest, "console": True},
            },
            "database": {"engine": "postgres", "uri": database_uri},
            "service": {"watch": {"enabled": True}},
            "distributed": {
                "enabled": True,
                "address": self._membership(ports, serf),
                "port": ports.peer,
                "advertise": node.address,
                "zone": node.zone,
                "cluster_key": key,
            },
        }
