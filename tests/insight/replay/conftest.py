"""A node whose answers to recorded checks are told by the test."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import grpc
import pytest

from ringward.proto.base.v1.base_pb2 import CheckResult
from ringward.proto.ringward.v1 import insight_pb2 as pb
from tests.cli.calling import _no_contexts, address, ringward, run

__all__ = ("_no_contexts", "address", "ringward", "run")


@dataclass
class InsightNode:
    """Answers as ``replies`` says, by schema text and question; any other check is denied.

    present: whether recorded moments are gone. most: checks in one call, above which it takes too long.
    is_closed: whether it lets nobody ask. independent: the schemas whose answers need no masked context.
    """

    address: str = ""
    replies: dict[tuple[str, str], CheckResult | str] = field(default_factory=dict)
    present: bool = False
    most: int = 1000
    is_closed: bool = False
    independent: tuple[str, ...] = ()
    requests: list[pb.ReplayRequest] = field(default_factory=list)

    def replay(self, request: pb.ReplayRequest, context: grpc.ServicerContext) -> pb.ReplayResponse:
        if self.is_closed:
            context.abort(grpc.StatusCode.PERMISSION_DENIED, "no right to insight")
        self.requests.append(request)
        if len(request.decisions) > self.most:
            context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "too slow")
        replies = [self._reply(request, decision) for decision in request.decisions]
        for reply in replies:
            reply.independent_of_masked = request.schema in self.independent
        return pb.ReplayResponse(decisions=replies)

    def _reply(self, request: pb.ReplayRequest, decision: pb.Decision) -> pb.ReplayedDecision:
        question = f"{decision.entity}#{decision.permission}@{decision.subject}"
        reply = self.replies.get((request.schema, question), CheckResult.CHECK_RESULT_DENIED)
        if isinstance(reply, str):
            return pb.ReplayedDecision(error=reply, at_present=self.present)
        sentence = f"because of {question}" if request.explain and reply != decision.can else ""
        return pb.ReplayedDecision(can=reply, at_present=self.present, sentence=sentence)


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
