"""A test double of Permify's API: a proxy to a Ringward node, with the behaviour observed in Permify 1.7.3."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import grpc
from google.protobuf import message_factory
from grpc_health.v1 import health_pb2

from ringward.model.snapshot import decode_snap_token
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.permify import permify_token

Answers = dict[str, Callable[[bytes, grpc.ServicerContext], bytes]]


class _Handler(grpc.GenericRpcHandler):
    """Serves every method, as bytes."""

    def __init__(self, node: grpc.Channel, answers: Answers) -> None:
        self._node = node
        self._answers = answers

    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        def answer(request: bytes, context: grpc.ServicerContext) -> bytes:
            if call.method.startswith("/grpc.health"):
                return health_pb2.HealthCheckResponse(status="SERVING").SerializeToString()
            if given := self._answers.get(call.method.rpartition("/")[2]):
                return given(request, context)
            try:
                return self._as_permify(call.method, request, context)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        return grpc.unary_unary_rpc_method_handler(answer)

    def _as_permify(self, path: str, data: bytes, context: grpc.ServicerContext) -> bytes:
        if not path.startswith("/base.v1."):
            context.abort(grpc.StatusCode.UNIMPLEMENTED, "unknown service")
        method = pb.DESCRIPTOR.pool.FindMethodByName(path[1:].replace("/", "."))
        request: Any = message_factory.GetMessageClass(method.input_type).FromString(data)
        response: Any = message_factory.GetMessageClass(method.output_type)()
        token = getattr(getattr(request, "metadata", None), "snap_token", "")
        if token and token != permify_token(int(base64.b64decode(token).partition(b":")[0])):
            context.abort(grpc.StatusCode.INTERNAL, "ERROR_CODE_EXECUTION")
        if method.name == "List" and not request.page_size:
            return type(response)(continuous_token="dDE=").SerializeToString()
        if method.name == "RunBundle" and not self._can_parse(request):
            context.abort(grpc.StatusCode.INTERNAL, "ERROR_CODE_DATASTORE")
        keys = [pair for pair in context.invocation_metadata() if pair[0] == "authorization"]
        response.ParseFromString(self._node.unary_unary(path)(data, metadata=tuple(keys)))
        if getattr(response, "snap_token", ""):
            response.snap_token = permify_token(decode_snap_token(response.snap_token).xmax - 1)
        return response.SerializeToString()

    def _can_parse(self, run: pb.BundleRunRequest) -> bool:
        """Whether no id in the bundle has ``@`` or ``:``."""
        read = pb.BundleReadRequest(tenant_id=run.tenant_id, name=run.name).SerializeToString()
        bundle = pb.BundleReadResponse.FromString(self._node.unary_unary("/base.v1.Bundle/Read")(read)).bundle
        texts = [text for operation in bundle.operations for _, field in operation.ListFields() for text in field]
        return all(text.count("@") <= 1 and text.count(":") == 2 for text in texts)


@contextmanager
def permify(node: str, answers: Answers) -> Iterator[str]:
    """The address of the server, in front of a node. answers: by the names of methods."""
    with grpc.insecure_channel(node) as channel:
        server = grpc.server(ThreadPoolExecutor(8), handlers=[_Handler(channel, answers)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(None)
