"""Defines an observed call, and the queue that sends such calls to the comparing process."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import NamedTuple

import msgpack

MAX_CALL_BYTES = 8 * 2**20
"""A call whose request and response together exceed this is relayed, but not compared."""

_MAX_WAITING_BYTES = 2 * 2**20
"""The bound of the queue, a few thousand checks. It is short because the data may change while a call waits."""

_GRPC_PREFIX = "/base.v1.Permission/"
_REST_PART = "/permissions/"


class ObservedCall(NamedTuple):
    """The bytes of one call.

    Attributes:
        path: The path that the client sent.
        status: The gRPC status code, or the HTTP status of a REST call.
        message: The gRPC status message; empty for REST.
    """

    is_grpc: bool
    path: str
    authorization: str
    request: bytes
    response: bytes
    status: int
    message: str


class ComparisonQueue:
    """Sends calls to the comparing process without ever waiting for it, and counts those that don't fit.

    Attributes:
        passed_on: The number of relayed calls of every kind.
        skipped: The number of calls that will not be compared, by reason.
    """

    def __init__(self, pipe: asyncio.StreamWriter) -> None:
        self.passed_on = 0
        self.skipped: Counter[str] = Counter()
        self._pipe = pipe

    def put(self, call: ObservedCall) -> None:
        """Add a call, or skip it if too much is waiting."""
        if self._pipe.transport.is_closing():
            self.skipped["the comparing process has ended"] += 1
        elif self._pipe.transport.get_write_buffer_size() > _MAX_WAITING_BYTES:
            self.skipped["more calls at once than can be compared"] += 1
        else:
            self._pipe.write(msgpack.packb(call))

    def put_counts(self) -> None:
        """Send the total of relayed calls, and the calls skipped since the last time, to the comparing process."""
        if not self._pipe.transport.is_closing():
            self._pipe.write(msgpack.packb({"passed_on": self.passed_on, "skipped": self.skipped}))
            self.skipped.clear()


def is_compared(path: str) -> bool:
    """Return whether the path belongs to the Permission service, over gRPC or REST."""
    return path.startswith(_GRPC_PREFIX) or (path.startswith("/v1/tenants/") and _REST_PART in path)
