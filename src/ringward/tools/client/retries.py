"""Retries failed calls for about as long as a node takes to restart or a database to fail over.

This is the policy of all commands for transient failures. Before a call counts as failed, ``connection.py`` repeats it
as long as a busy node asks for that.
"""

from __future__ import annotations

from collections.abc import Iterator
from threading import Event
from typing import Any, cast

import grpc
from google.protobuf.message import Message

from ringward.sdk.errors import TRANSIENT, TooLarge
from ringward.sdk.steps import Call, retried, turn_page
from ringward.tools.client.connection import CallFailed, NodeClient

__all__ = ["TRANSIENT", "RetryingCaller", "next_pause_s"]

_CALL_PAUSES_S = (0.2, 1, 2, 5, 10, 10, 10, 10)
_STREAM_PAUSES_S = (1,) * 60  # they stay short, since a copy that waits for its stream holds back revocations
_LARGE_BYTES = 1 << 20  # above this size, RESOURCE_EXHAUSTED may mean that the request is too large


def next_pause_s(retries: int, *, is_stream: bool = False, has_limit: bool = True) -> float | None:
    """Return the pause after a transient failure that follows so many retries in a row, or None to give up."""
    pauses_s = _STREAM_PAUSES_S if is_stream else _CALL_PAUSES_S
    if retries < len(pauses_s):
        return pauses_s[retries]
    return None if has_limit else pauses_s[-1]


class RetryingCaller:
    """Calls idempotent methods of a node, and retries them.

    It is thread-safe.

    Args:
        retried_codes: The status codes that are retried.
        timeout_s: The time limit of each attempt; None for the client's.
    """

    def __init__(
        self, node: NodeClient, *, retried_codes: frozenset[grpc.StatusCode] = TRANSIENT, timeout_s: float | None = None
    ) -> None:
        self._node = node
        self._retried_codes = retried_codes
        self._timeout_s = timeout_s
        self._stopped = Event()

    def call[M: Message](self, method: str, request: Message, response: type[M], *further: Message) -> M:
        """Call a method with retries, and return its response.

        Args:
            further: The messages that follow the request, if the method takes a stream.

        Raises:
            CallFailed: No attempt succeeded. The code is OUT_OF_RANGE if the request is too large.
        """

        def policy(error: CallFailed, retries: int) -> float | None:
            # gRPC reports an oversized message as RESOURCE_EXHAUSTED, as a busy node reports a refusal. Only the
            # refusal has a retry hint.
            is_large = error.code is grpc.StatusCode.RESOURCE_EXHAUSTED and request.ByteSize() > _LARGE_BYTES
            if (is_large and error.retry_after_s is None) or isinstance(error, TooLarge):
                raise CallFailed(str(error), grpc.StatusCode.OUT_OF_RANGE, error.reason) from error
            return next_pause_s(retries) if error.code in self._retried_codes else None

        call = Call(method, request, response, self._timeout_s, further=further)
        return cast("M", self._node.run(retried(call, policy), self._stopped.wait))

    def pages(self, call: Call) -> Iterator[Any]:
        """Yield the pages of a list, and retry each."""
        has_more = True
        while has_more:
            page = self.call(call.method, call.request, call.response)
            has_more = turn_page(call, page, address=self._node.address)
            yield page

    def stop(self) -> None:
        """Stop retrying, also in calls that are waiting for their next attempt."""
        self._stopped.set()
