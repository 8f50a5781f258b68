"""Proxies for gRPC and REST that inject the same faults, one for each call.

pass          the call is passed on
unavailable   the proxy finds no node
busy          the node refuses the call, and says when to retry
lose-reply    the node gets the call, and the client no reply
hang          nothing happens
slow          the call is passed on after 0.2 s
empty         the reply is a message without fields
cut           a stream breaks after its first message, not counting one that only announces its start
end-early     a stream ends without an error after its first message
forbidden     the proxy does not admit the method
no-method     the proxy has no route for the method
"""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

import grpc
from google.protobuf.json_format import MessageToDict

from ringward.api.errors import rich_status
from ringward.model.errors import LimitExceeded
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse

_BUSY = rich_status(LimitExceeded("too many calls", retry_after_s=0.001))
_HEADERS = {
    "authorization",
    "ringward-allow",
    "ringward-background",
    "ringward-change-reason",
    "ringward-max-staleness",
}
_FEED = "/ringward.v1.Feed/Watch"
_NO_ROUTE = {"code": 5, "message": "Not Found", "details": []}
_UNLIMITED = [("grpc.max_receive_message_length", -1)]


@dataclass
class Faults:
    """planned: for the next calls. calls: how many have arrived. headers: of the last."""

    planned: list[str] = field(default_factory=list)
    calls: int = 0
    headers: dict[str, str] = field(default_factory=dict)

    def take(self, headers):
        self.calls, self.headers = self.calls + 1, {name.lower(): value for name, value in headers}
        fault = self.planned.pop(0) if self.planned else "pass"
        if fault == "slow":
            time.sleep(0.2)
            return "pass"
        return fault


@contextmanager
def grpc_proxy(node, faults):
    """Yield the address of a proxy."""
    with grpc.insecure_channel(node.grpc, _UNLIMITED) as channel, ThreadPoolExecutor(8) as pool:
        server = grpc.server(
            pool, [_GrpcHandler(channel, faults)], options=[*_UNLIMITED, ("grpc.http2.max_ping_strikes", 0)]
        )
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(0).wait()


@contextmanager
def rest_proxy(node, faults):
    """Yield the URL of a proxy."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _RestHandler) as server:
        server.upstream, server.faults = node.rest.removeprefix("http://"), faults
        Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class _GrpcHandler(grpc.GenericRpcHandler):
    def __init__(self, channel, faults):
        self._channel, self._faults = channel, faults

    def service(self, details):
        """On the wire, a unary response is a stream of one message."""
        return grpc.unary_stream_rpc_method_handler(lambda request, context: self._answer(details, request, context))

    def _answer(self, details, request, context):
        match fault := self._faults.take(details.invocation_metadata):
            case "unavailable":
                context.abort(grpc.StatusCode.UNAVAILABLE, "no healthy upstream")
            case "busy":
                context.set_trailing_metadata([("grpc-status-details-bin", _BUSY.SerializeToString())])
                context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, _BUSY.message)
            case "hang":
                if context.add_callback((ended := Event()).set):
                    ended.wait()
            case "empty":
                yield b""
            case "no-method":
                context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
            case "forbidden":
                context.abort(grpc.StatusCode.PERMISSION_DENIED, "access denied")
            case _:
                yield from self._pass_on(details, request, context, fault)

    def _pass_on(self, details, request, context, fault):
        metadata = [each for each in details.invocation_metadata if each.key in _HEADERS]
        replies = self._channel.unary_stream(details.method)(request, metadata=metadata)
        if not context.add_callback(replies.cancel):
            replies.cancel()
        try:
            for reply in replies:
                if fault != "lose-reply":
                    yield reply
                if fault == "end-early":
                    return
                is_start = details.method == _FEED and FeedResponse.FromString(reply).HasField("start")
                if fault != "pass" and not (fault == "cut" and is_start):
                    context.abort(grpc.StatusCode.UNAVAILABLE, "connection reset")
        except grpc.RpcError as error:
            context.set_trailing_metadata(error.trailing_metadata())
            context.abort(error.code(), error.details())


class _RestHandler(BaseHTTPRequestHandler):
    """Speaks HTTP/1.0, so the end of the connection ends a response."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with suppress(OSError, HTTPException):
            match fault := self.server.faults.take(self.headers.items()):
                case "unavailable":
                    self._begin(503, b"<h1>No healthy upstream</h1>", "text/html")
                case "busy":
                    self._begin(429, json.dumps(MessageToDict(_BUSY, preserving_proto_field_name=True)).encode())
                case "hang":
                    self.rfile.read()
                case "empty":
                    self._begin(200, b"{}")
                case "forbidden":
                    self._begin(403, b"access denied", "text/plain")
                case "no-method":
                    self._begin(404, json.dumps(_NO_ROUTE).encode())
                case _:
                    self._pass_on(body, fault)

    do_DELETE = do_POST  # noqa: N815 - the base class's name

    def _pass_on(self, body, fault):
        with closing(HTTPConnection(self.server.upstream)) as upstream:
            upstream.request(self.command, self.path, body, dict(self.headers))
            with upstream.getresponse() as response:
                if fault == "lose-reply":
                    return
                self._begin(response.status)
                for line in response:
                    self.wfile.write(line)
                    if fault == "end-early":
                        return
                    if fault == "cut" and not json.loads(line).get("result", {}).get("start"):
                        self.wfile.write(line[: len(line) // 2])
                        return

    def _begin(self, status, body=b"", content_type="application/json"):
        self.send_response_only(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(body)
