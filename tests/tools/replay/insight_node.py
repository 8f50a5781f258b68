"""A fake node whose answers to replayed checks are set by the test."""

from __future__ import annotations

from dataclasses import dataclass, field

import grpc

from ringward.proto.base.v1.base_pb2 import CheckResult
from ringward.proto.ringward.v1 import insight_pb2 as pb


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
