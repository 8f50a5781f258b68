"""Defines an observed call, and the queue that sends such calls to the comparing process."""

from __future__ import annotations

import asyncio
from collections import Counter
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import unquote

import msgpack
from starlette.routing import compile_path

from ringward.api.rest.calls import Binding
from ringward.api.rest.exchange import PathFields
from ringward.api.services import Rpc
from ringward.proto.base.v1 import service_pb2

MAX_CALL_BYTES = 8 * 2**20
"""A call whose request and response together exceed this is relayed, but not compared."""

_MAX_WAITING_BYTES = 2 * 2**20
"""The bound of the queue, a few thousand checks. It is short because the data may change while a call waits."""

_GRPC_PREFIX = "/base.v1.Permission/"
_REST_PART = "/permissions/"
_WRITES = {
    rpc.name: rpc
    for service in service_pb2.DESCRIPTOR.services_by_name.values()
    for rpc in map(Rpc.of, service.methods)
    if rpc.writes
}
_BINDINGS = {name: Binding.of(rpc.descriptor) for name, rpc in _WRITES.items()}
_PATTERNS = {name: compile_path(binding.path)[0] for name, binding in _BINDINGS.items()}


class ObservedCall(NamedTuple):
    """The bytes of one call.

    Attributes:
        path: The path that the client sent.
        status: The gRPC status code, or the HTTP status of a REST call.
        message: The gRPC status message; empty for REST.
        method: The HTTP method.
    """

    is_grpc: bool
    path: str
    authorization: str
    request: bytes
    response: bytes
    status: int
    message: str
    method: str = "POST"

    @property
    def is_ok(self) -> bool:
        """Whether the primary accepted the call."""
        return self.status == (0 if self.is_grpc else HTTPStatus.OK)


class WriteRoute(NamedTuple):
    """The write that a path names, and the fields in that path."""

    rpc: Rpc
    path_fields: PathFields = ()


class ComparisonQueue:
    """Sends calls to the comparing process without ever waiting for it, and counts those that don't fit.

    Attributes:
        passed_on: The number of relayed calls of every kind.
        skipped: The number of calls that will not be compared, by reason.
    """

    def __init__(self, pipe: asyncio.StreamWriter) -> None:
        self.passed_on = 0
        self.skipped: Counter[str] = Counter()
        self._skipped_writes = 0
        self._pipe = pipe

    def put(self, call: ObservedCall) -> None:
        """Add a call, or skip it if too much is waiting."""
        if self._pipe.transport.is_closing():
            self.skip(call.path, "the comparing process has ended")
        elif self._pipe.transport.get_write_buffer_size() > _MAX_WAITING_BYTES:
            self.skip(call.path, "more calls at once than can be compared")
        else:
            self._pipe.write(msgpack.packb(call))

    def skip(self, path: str, reason: str) -> None:
        """Count an observed call that is left out; writes are counted apart, since they never affect the exit code."""
        if is_compared(path):
            self.skipped[reason] += 1
        else:
            self._skipped_writes += 1

    def put_counts(self) -> None:
        """Send the total of relayed calls, and the calls skipped since the last time, to the comparing process."""
        if not self._pipe.transport.is_closing():
            counts = {"passed_on": self.passed_on, "skipped": self.skipped, "skipped_writes": self._skipped_writes}
            self._pipe.write(msgpack.packb(counts))
            self.skipped.clear()
            self._skipped_writes = 0


def is_compared(path: str) -> bool:
    """Return whether the path belongs to the Permission service, over gRPC or REST."""
    return path.startswith(_GRPC_PREFIX) or (path.startswith("/v1/tenants/") and _REST_PART in path)


def is_observed(path: str, method: str = "POST") -> bool:
    """Return whether the comparing process needs the call, to compare it or to validate it."""
    return is_compared(path) or write_route(path, method) is not None


def write_route(path: str, method: str) -> WriteRoute | None:
    """Return the route of a write of Permify's API, over gRPC or REST; None for any other call."""
    if path in _WRITES:
        return WriteRoute(_WRITES[path])
    path = unquote(path)
    for name, binding in _BINDINGS.items():
        found = _PATTERNS[name].match(path)
        if found and binding.method == method:
            return WriteRoute(_WRITES[name], tuple(found.groupdict().items()))
    return None
