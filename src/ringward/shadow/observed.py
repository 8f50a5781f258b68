"""Defines an observed call, and the queue that sends such calls to the comparing process."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import NamedTuple

import msgpack

MAX_CALL_BYTES = 8 * 2**20
"""Requests and responses larger than this together are passed on, and not compared."""

_MAX_WAITING_BYTES = 2 * 2**20
"""Some thousand checks: what would wait longer is better skipped than compared with data of another time."""

_GRPC_PREFIX = "/base.v1.Permission/"
_REST_PART = "/permissions/"


class ObservedCall(NamedTuple):
    """The bytes of one call. path: as the client sent it. status, message: gRPC's, or the status of HTTP alone."""

    is_grpc: bool
    path: str
    authorization: str
    request: bytes
    response: bytes
    status: int
    message: str


class ComparisonQueue:
    """Hands calls to the comparing process without ever waiting for it, and counts what it has no room for.

    passed_on: calls of every kind that went by. skipped: calls that will not be compared, by the reason.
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
        """Tell the comparing process how many calls went by, and what was skipped since the last time."""
        if not self._pipe.transport.is_closing():
            self._pipe.write(msgpack.packb({"passed_on": self.passed_on, "skipped": self.skipped}))
            self.skipped.clear()


def is_compared(path: str) -> bool:
    """True for the calls that ask who may do what, over gRPC or REST."""
    return path.startswith(_GRPC_PREFIX) or (path.startswith("/v1/tenants/") and _REST_PART in path)
