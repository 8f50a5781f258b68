"""A node whose answers to recorded checks are told by the test."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from ringward.proto.ringward.v1 import insight_pb2 as pb
from tests.support.commands import _no_contexts, address, ringward, run
from tests.tools.replay.insight_node import InsightNode

__all__ = ("_no_contexts", "address", "ringward", "run")


@pytest.fixture
def insight_nodes() -> Iterator[Callable[[], InsightNode]]:
    """Starts such nodes."""
    servers = []

    def start() -> InsightNode:
        node = InsightNode()
        handler = grpc.unary_unary_rpc_method_handler(
            node.replay,
            request_deserializer=pb.ReplayRequest.FromString,
            response_serializer=pb.ReplayResponse.SerializeToString,
        )
        server = grpc.server(ThreadPoolExecutor(2))
        server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler("ringward.v1.Insight", {"Replay": handler})]
        )
        node.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        servers.append(server)
        return node

    yield start
    for server in servers:
        server.stop(None).wait()


@pytest.fixture
def insight_node(insight_nodes: Callable[[], InsightNode]) -> InsightNode:
    return insight_nodes()
