"""Retries failed calls for about as long as a node takes to restart or a database to fail over."""

from __future__ import annotations

from threading import Event
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from ringward.client.connection import CallFailed, NodeClient

PAUSES_S = (0.2, 1, 2, 5, 10, 10, 10, 10)
"""Between attempts."""

TRANSIENT = frozenset({
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    grpc.StatusCode.ABORTED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.INTERNAL,
})  # fmt: skip
"""The codes of failures that may pass."""

_LARGE_BYTES = 1 << 20

_M = TypeVar("_M", bound=Message)


class RetryingCaller:
    """Calls methods of a node that may be called twice. Its methods may be called from several threads.

    waits_for: the codes of failures after which a call is made again.
    """

    def __init__(self, node: NodeClient, *, waits_for: frozenset[grpc.StatusCode] = TRANSIENT) -> None:
        self._node = node
        self._waits_for = waits_for
        self._stopped = Event()

    def call(self, method: str, request: Message, response: type[_M]) -> _M:
        """The answer. Raises CallFailed if no attempt is answered; its code is OUT_OF_RANGE for too large a request."""
        for pause_s in PAUSES_S:
            try:
                return self._node.call(method, request, response)
            except CallFailed as error:
                if error.code is grpc.StatusCode.RESOURCE_EXHAUSTED and request.ByteSize() > _LARGE_BYTES:
                    raise CallFailed(str(error), grpc.StatusCode.OUT_OF_RANGE, error.reason) from error
                if error.code not in self._waits_for or self._stopped.wait(pause_s):
                    raise
        return self._node.call(method, request, response)

    def stop(self) -> None:
        """Make no more attempts at what fails."""
        self._stopped.set()
