"""Servers that stand in for three nodes behind a balancer, count the calls that reach them, and fail on request."""

import asyncio
import ctypes
import re
import socket
import ssl
import struct
from collections import deque
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from enum import Enum
from functools import partial

from tests.deploy.balancers import HOSTS, NODE_NAME
from tests.support import http2
from tests.support.eventually import wait_until
from tests.support.http2 import Kind, Wire
from tests.support.loopback import serving

_PROTOCOLS = {"3478": "h2", "3476": "http/1.1"}
_SO_ATTACH_FILTER = 26
_REFUSED_STREAM = 7
_SERVING = b"\x08\x01"  # a HealthCheckResponse


class Fault(Enum):
    """What a node does with a call that it has read."""

    HANGS_UP = "closes the connection"
    REFUSES_STREAM = "says that it has not processed the call"
    KEEPS_SILENT = "never answers"


class StandInNodes:
    """Three nodes, each with a port for gRPC and one for REST.

    calls: the body, or else the path, of each call that has reached a node. reached: the addresses that have had a
    call. faults: for the next calls, whichever node gets them. A port is named by its usual number, "3478" or "3476".
    """

    def __init__(self, ports, tls):
        self.calls = []
        self.reached = set()
        self.faults = deque()
        self._ports = ports
        self._listeners = {(name, usual): AsyncExitStack() for name in HOSTS for usual in _PROTOCOLS}
        self._contexts = {key: tls and _context(tls, _PROTOCOLS[key[1]]) for key in self._listeners}
        self._connections = {name: set() for name in HOSTS}

    @asynccontextmanager
    async def running(self):
        async with AsyncExitStack() as stack:
            for (name, usual), listener in self._listeners.items():
                await stack.enter_async_context(listener)
                await self._listen(name, usual)
            yield self

    def address(self, name, usual):
        return HOSTS[name], self._ports[usual]

    async def show(self, name, usual, certificate):
        """Use another certificate on a port, which keeps its connections and TLS sessions. None turns TLS off."""
        if certificate:
            certificate.configure_cert(self._contexts[name, usual])
            return
        self._contexts[name, usual] = None
        await self._listeners[name, usual].aclose()
        await self._listen(name, usual)

    async def kill(self, name):
        """End a node's connections, wait until the balancer has noticed that, and refuse new ones."""
        ending = set(self._connections[name])
        for writer in ending:
            with suppress(OSError, AttributeError):  # a closed TLS transport has no socket
                writer.get_extra_info("socket").shutdown(socket.SHUT_WR)
        await wait_until(lambda: ending.isdisjoint(self._connections[name]))
        for usual in _PROTOCOLS:
            await self._listeners[name, usual].aclose()

    @asynccontextmanager
    async def lost(self, name):
        """Drop every packet for a node, so that not even its kernel answers."""
        with ExitStack() as stack:
            for writer in self._connections[name]:
                with suppress(OSError, AttributeError):  # it is closed already
                    # The duplicate keeps the connection open when the listener ends its conversation.
                    _drop_packets(stack.enter_context(writer.get_extra_info("socket").dup()))
            for usual in _PROTOCOLS:
                await self._listeners[name, usual].aclose()
                _drop_packets(stack.enter_context(socket.create_server(self.address(name, usual))))
            yield

    async def _listen(self, name, usual):
        serve = partial(self._serve, name, self._grpc if usual == "3478" else self._rest)
        listening = serving(serve, *self.address(name, usual), tls=self._contexts[name, usual])
        await self._listeners[name, usual].enter_async_context(listening)

    async def _serve(self, name, serve, reader, writer):
        self._connections[name].add(writer)
        try:
            with suppress(asyncio.IncompleteReadError):
                await serve(reader, writer)
        finally:
            self._connections[name].remove(writer)

    def _fault_of(self, body, writer):
        self.reached.add(writer.get_extra_info("sockname"))
        self.calls.append(body)
        return self.faults.popleft() if self.faults else None

    async def _rest(self, reader, writer):
        while (initial := await reader.read(1)) in (b"D", b"G", b"P"):  # else it has ended, or is a TLS handshake
            head = await reader.readuntil(b"\r\n\r\n")
            if initial != b"G":  # else it is a health check
                length = re.search(rb"(?i)\r\ncontent-length: *([1-9]\d*)", head)
                body = await reader.readexactly(int(length[1])) if length else head.split()[1]
                fault = self._fault_of(body, writer)
                if fault is Fault.HANGS_UP:
                    return
                if fault is Fault.KEEPS_SILENT:
                    continue
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}")

    async def _grpc(self, reader, writer):
        if await reader.readexactly(len(http2.PREFACE)) != http2.PREFACE:
            return
        wire = Wire(reader, writer)
        await wire.send(http2.settings())
        while frame := await wire.take():
            if frame.kind == Kind.DATA and frame.flags & http2.END_STREAM:
                request = await wire.answer(frame.stream)
                is_health_check = request.fields[":path"].startswith("/grpc.health")
                fault = None if is_health_check else self._fault_of(request.body[5:], writer)
                if fault is Fault.HANGS_UP:
                    return
                if fault is not Fault.KEEPS_SILENT:
                    await wire.send(_response(frame.stream, fault))


def _context(tls, protocol):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols([protocol])
    tls.nodes_ca.issue_cert(NODE_NAME).configure_cert(context)
    return context


def _drop_packets(connection):
    """Attach a BPF program whose only instruction is "return 0"."""
    program = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    connection.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))


def _response(stream, fault):
    head = [(b":status", b"200"), (b"content-type", b"application/grpc")]
    if fault is Fault.REFUSES_STREAM:
        return http2.frame(Kind.RST_STREAM, 0, stream, _REFUSED_STREAM.to_bytes(4))
    body = http2.data(stream, http2.message(_SERVING), ends=False)
    return http2.head(stream, head) + body + http2.head(stream, [(b"grpc-status", b"0")], ends=True)
