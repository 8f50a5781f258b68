"""Reads the answer of a Plan or an Apply: a stream of lists that ends with a summary."""

from __future__ import annotations

import math
import time

import grpc
from google.protobuf.message import Message

from ringward.sdk.errors import Unavailable
from ringward.sdk.steps import Call, Receive
from ringward.tools.client.connection import CallFailed, NodeClient


def receive_joined[M: Message](node: NodeClient, method: str, request: Message, response: type[M]) -> M:
    """Read a stream to its end, and return one response with all of its lists and the summary.

    Unlike ``NodeClient.stream``, this keeps to the client's timeout, and to the keepalive of ``without_timeout``.

    Raises:
        CallFailed: The call failed, or its answer is incomplete.
    """
    timeout_s = node.access.timeout_s
    deadline = time.monotonic() + timeout_s
    step = Receive(Call(method, request, response))
    joined = response()
    try:
        while True:
            step.idle_s = None if timeout_s == math.inf else deadline - time.monotonic()
            message = node.perform(step)
            if message is None:
                break
            joined.MergeFrom(message)
    except CallFailed as error:
        # The connection's own message would speak of a heartbeat.
        if time.monotonic() >= deadline:
            text = f"{node.address} gave no complete answer within {timeout_s:g} s"
            raise Unavailable(text, grpc.StatusCode.DEADLINE_EXCEEDED) from error
        raise
    finally:
        step.cancel()
    if not joined.HasField("summary"):
        raise Unavailable(f"{node.address} ended its answer without a summary", grpc.StatusCode.DATA_LOSS)
    return joined


def may_be_applied(error: KeyboardInterrupt | CallFailed) -> bool:
    """Return whether an Apply that ended with an error may have been committed all the same."""
    return isinstance(error, KeyboardInterrupt | Unavailable) or error.code is grpc.StatusCode.UNKNOWN
