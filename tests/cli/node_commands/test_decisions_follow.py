"""``decisions --follow`` behind a proxy whose node hangs."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import grpc

from ringward.proto.ringward.v1.insight_pb2 import DecisionsRequest, DecisionsResponse
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.feed import follow_decisions


def test_a_stream_without_heartbeats_is_opened_again(monkeypatch):
    def answer_and_hang(request, context):
        for name in ["first", "second"] if request.HasField("since") else ["first"]:
            yield DecisionsResponse(decision={"id": name, "time": {"seconds": 100}}).SerializeToString()
        has_left = Event()
        if context.add_callback(has_left.set):
            has_left.wait()

    monkeypatch.setattr("ringward.sdk.feed._IDLE_S", 0.05)
    monkeypatch.setattr("ringward.tools.client.retries._STREAM_PAUSES_S", (0,) * 60)
    methods = {"Decisions": grpc.unary_stream_rpc_method_handler(answer_and_hang, DecisionsRequest.FromString)}
    with ThreadPoolExecutor() as threads:
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("ringward.v1.Insight", methods)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            with (
                connected(NodeAccess(f"127.0.0.1:{port}")) as node,
                closing(follow_decisions(node, DecisionsRequest(follow=True))) as records,
            ):
                assert [next(records).id, next(records).id] == ["first", "second"]
        finally:
            server.stop(0).wait()
