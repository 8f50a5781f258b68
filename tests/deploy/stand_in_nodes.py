"""Servers that stand in for three nodes behind a balancer, count the calls that reach them, and fail on request."""

import asyncio
import re
from collections import deque
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from enum import Enum
from functools import partial

from tests.deploy.balancers import HOSTS
from tests.support import http2
from tests.support.eventually import wait_until
from tests.support.http2 import Kind, Wire
from tests.support.loopback import serving

LARGEST_ERROR_BYTES = 23_000  # of the releases up to 0.8.0, for a value of 1 000 emoji
_MAX_FRAME_BYTES = 16_384
_REFUSED_STREAM = 7
_SERVING = b"\x08\x01"  # a HealthCheckResponse


class Fault(Enum):
    """What a node does with a call that it has read."""

    HANGS_UP = "closes the connection"
    REFUSES_STREAM = "says that it has not processed the call"
    LARGE_ERROR = "answers NOT_FOUND with a message of LARGEST_ERROR_BYTES"


class StandInNodes:
    """Three nodes, each with a port for gRPC and one for REST.

    calls: the body of each call that has reached a node. reached: the addresses that have had a call. faults: for the
    next calls, whichever node gets them.
    """

    def __init__(self):
        self.calls = []
        self.reached = set()
        self.faults = deque()
        self._listeners = {name: AsyncExitStack() for name in HOSTS}
        self._connections = {name: set() for name in HOSTS}

    @asynccontextmanager
    async def running(self, ports):
        async with AsyncExitStack() as stack:
            for name, host in HOSTS.items():
                listeners = await stack.enter_async_context(self._listeners[name])
                for usual, serve in (("3478", self._grpc), ("3476", self._rest), ("9464", self._rest)):
                    await listeners.enter_async_context(serving(partial(self._serve, name, serve), host, ports[usual]))
            yield self

    async def kill(self, name):
        """End a node's connections, wait until the balancer has noticed that, and refuse new ones."""
        ending = set(self._connections[name])
        for writer in ending:
            with suppress(OSError):
                writer.write_eof()
        await wait_until(lambda: ending.isdisjoint(self._connections[name]))
        await self._listeners[name].aclose()

    async def _serve(self, name, serve, reader, writer):
        self._connections[name].add(writer)
        try:
            # A RuntimeError is the answer to a ping that cannot be written after ``kill``.
            with suppress(asyncio.IncompleteReadError, RuntimeError):
                await serve(reader, writer)
        finally:
            self._connections[name].remove(writer)

    def _fault_of(self, body, writer):
        self.reached.add(writer.get_extra_info("sockname"))
        self.calls.append(body)
        return self.faults.popleft() if self.faults else None

    async def _rest(self, reader, writer):
        while head := await reader.readuntil(b"\r\n\r\n"):
            if length := re.search(rb"(?i)\r\ncontent-length: *([1-9]\d*)", head):  # else it is a health check
                body = await reader.readexactly(int(length[1]))
                if self._fault_of(body, writer) is Fault.HANGS_UP:
                    return
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}")

    async def _grpc(self, reader, writer):
        await reader.readexactly(len(http2.PREFACE))
        wire = Wire(reader, writer)
        await wire.send(http2.settings())
        while frame := await wire.take():
            if frame.kind == Kind.DATA and frame.flags & http2.END_STREAM:
                request = await wire.answer(frame.stream)
                is_health_check = request.fields[":path"].startswith("/grpc.health")
                fault = None if is_health_check else self._fault_of(request.body[5:], writer)
                if fault is Fault.HANGS_UP:
                    return
                await wire.send(_response(frame.stream, fault))


def _response(stream, fault):
    head = [(b":status", b"200"), (b"content-type", b"application/grpc")]
    if fault is Fault.REFUSES_STREAM:
        return http2.frame(Kind.RST_STREAM, 0, stream, _REFUSED_STREAM.to_bytes(4))
    if fault is Fault.LARGE_ERROR:
        block = http2.block([*head, (b"grpc-status", b"5"), (b"grpc-message", b"x" * LARGEST_ERROR_BYTES)])
        first = http2.frame(Kind.HEADERS, http2.END_STREAM, stream, block[:_MAX_FRAME_BYTES])
        return first + http2.frame(Kind.CONTINUATION, http2.END_HEADERS, stream, block[_MAX_FRAME_BYTES:])
    body = http2.data(stream, http2.message(_SERVING), ends=False)
    return http2.head(stream, head) + body + http2.head(stream, [(b"grpc-status", b"0")], ends=True)
