"""A gRPC server that passes calls on to a node, or fails them."""

from functools import partial

import grpc

from ringward.api.errors import code_of, rich_status
from ringward.model.errors import LimitExceeded
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse


class Relay(grpc.GenericRpcHandler):
    """Fails the next ``failures`` calls, and ends each stream after one commit. on_stream runs as a stream opens.

    stream_errors: the node's errors with which the next streams end. on_apply: gets a function that passes a change
    on; it raises ConnectionError to lose the reply.
    """

    def __init__(self, channel):
        self.channel = channel
        self.calls = []
        self.failures = 0
        self.hang = None
        self.refusals = 0
        self.retry_after_s = 0.001
        self.stream_errors = []
        self.on_stream = lambda: None
        self.on_apply = lambda send: send()

    def service(self, details):
        def unary(request, context):
            self.calls.append(dict(details.invocation_metadata))
            if self.hang:
                self.hang.wait()
            if self.refusals:
                self.refusals -= 1
                _abort(context, LimitExceeded("too many calls", retry_after_s=self.retry_after_s))
            if self.failures:
                self.failures -= 1
                context.abort(grpc.StatusCode.UNAVAILABLE, "restarting")
            return self._pass_on(details.method, request, context)

        def stream(request, context):
            self.calls.append(dict(details.invocation_metadata))
            self.on_stream()
            if self.stream_errors:
                _abort(context, self.stream_errors.pop(0))
            if not self.failures:
                yield from _up_to_first_commit(self.channel.unary_stream(details.method)(request))
            self.failures = 0
            context.abort(grpc.StatusCode.UNAVAILABLE, "restarting")

        if details.method.endswith("/Watch"):
            return grpc.unary_stream_rpc_method_handler(stream)
        return grpc.unary_unary_rpc_method_handler(unary)

    def _pass_on(self, method, request, context):
        trace = [header for header in context.invocation_metadata() if header[0] == "traceparent"]
        send = partial(self.channel.unary_unary(method), request, metadata=trace)
        try:
            return self.on_apply(send) if method.endswith("/Apply") else send()
        except ConnectionError:
            context.abort(grpc.StatusCode.UNAVAILABLE, "the reply was lost")
        except grpc.RpcError as error:
            context.set_trailing_metadata(error.trailing_metadata())
            context.abort(error.code(), error.details())


def _up_to_first_commit(replies):
    for reply in replies:
        yield reply
        if not FeedResponse.FromString(reply).HasField("start"):
            return


def _abort(context, error):
    status = rich_status(error)
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(code_of(error), status.message)
