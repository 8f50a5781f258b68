"""Proxies gRPC and REST calls to a Permify and removes Ringward's snap tokens, on which Permify fails.

Applications store tokens, so they still send Ringward's after going back. Without one, Permify answers at its newest
state. The relay passes bytes on unchanged, so these proxies stand between it and Permify, on loopback.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from typing import Any

import grpc
from google.protobuf import message_factory
from google.protobuf.message import DecodeError

from ringward.model.errors import InvalidRequest
from ringward.model.snapshot import is_of_permify
from ringward.proto.base.v1 import service_pb2
from ringward.tools.client.connection import NodeAccess, channel_options
from ringward.tools.shadow.relay import RelayRoute

LOOPBACK = "127.0.0.1"

_MAX_BODY_BYTES = 16 << 20
_READ_BYTES = 1 << 16
_JSON_TOKEN = re.compile(rb'("metadata"\s*:\s*\{[^{}]*?"snap(?:_t|T)oken"\s*:\s*)("[^"]*")')
_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length:[ \t]*(\d+)", re.IGNORECASE)
_CHUNKED = re.compile(rb"\r\ntransfer-encoding:[ \t]*chunked", re.IGNORECASE)
_REQUEST_TYPES: dict[str, Any] = {  # Watch is not among them: without its token it would skip changes
    f"/{service.full_name}/{method.name}": message_factory.GetMessageClass(method.input_type)
    for service in service_pb2.DESCRIPTOR.services_by_name.values()
    for method in service.methods
    if "metadata" in method.input_type.fields_by_name
    if (metadata_type := method.input_type.fields_by_name["metadata"].message_type)
    if "snap_token" in metadata_type.fields_by_name
}


def is_ringward_token(token: str) -> bool:
    """Return whether the text is a snap token that Ringward issued."""
    try:
        return not is_of_permify(token)
    except InvalidRequest:
        return False


@asynccontextmanager
async def grpc_filter(target: NodeAccess) -> AsyncIterator[int]:
    """Proxy gRPC calls while the context lasts; yield the port."""
    options = channel_options(target)
    if target.is_encrypted:
        channel = grpc.aio.secure_channel(target.address, grpc.ssl_channel_credentials(target.ca), options)
    else:
        channel = grpc.aio.insecure_channel(target.address, options)
    async with channel:
        server = grpc.aio.server(handlers=[_GrpcProxy(channel)])
        port = server.add_insecure_port(f"{LOOPBACK}:0")
        await server.start()
        try:
            yield port
        finally:
            await server.stop(None)


@asynccontextmanager
async def http_filter(route: RelayRoute) -> AsyncIterator[int]:
    """Proxy HTTP/1.1 connections to the route's target while the context lasts; yield the port."""

    async def serve(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with closing(client), suppress(OSError):
            responses, target = await asyncio.open_connection(
                sock=await route.connect(), ssl=route.target_tls, server_hostname=route.server_hostname
            )
            async with asyncio.TaskGroup() as group:
                forwarding = group.create_task(_forward_requests(requests, target))
                with closing(target), suppress(OSError):
                    while data := await responses.read(_READ_BYTES):
                        client.write(data)
                        await client.drain()
                forwarding.cancel()

    with closing(await asyncio.start_server(serve, LOOPBACK, 0)) as server:
        yield server.sockets[0].getsockname()[1]


class _GrpcProxy(grpc.GenericRpcHandler):
    """Forwards every method that takes one request; on the wire a single response is a stream of one."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._channel = channel

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        async def forward(request: bytes, context: Any) -> None:
            method: Any = self._channel.unary_stream(details.method)
            call = method(
                _filter_message(details.method, request),
                metadata=context.invocation_metadata(),
                timeout=context.time_remaining(),
            )
            try:
                async for response in call:
                    await context.write(response)
            except grpc.aio.AioRpcError as error:
                await context.abort(error.code(), error.details() or "", tuple(error.trailing_metadata() or ()))
            finally:
                call.cancel()

        return grpc.unary_stream_rpc_method_handler(forward)


def _filter_message(method: str, data: bytes) -> bytes:
    with suppress(KeyError, DecodeError):
        request = _REQUEST_TYPES[method].FromString(data)
        if is_ringward_token(request.metadata.snap_token):
            request.metadata.ClearField("snap_token")
            return bytes(request.SerializeToString())
    return data


async def _forward_requests(requests: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Forward requests until the client leaves or sends a malformed or oversized one."""
    with closing(target), suppress(OSError, EOFError, ValueError, asyncio.LimitOverrunError):
        while True:
            head = await requests.readuntil(b"\r\n\r\n")
            target.write(head)  # at once, as the client may wait for 100 Continue
            if _CHUNKED.search(head):
                body = _JSON_TOKEN.sub(_blank_token, await _read_chunks(requests))
                target.write((b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n")
            elif length := _CONTENT_LENGTH.search(head):
                _check_size(int(length[1]))
                target.write(_JSON_TOKEN.sub(_blank_token, await requests.readexactly(int(length[1]))))
            await target.drain()


async def _read_chunks(requests: asyncio.StreamReader) -> bytes:
    body = bytearray()
    while size := int((await requests.readline()).partition(b";")[0], 16):
        _check_size(len(body) + size)
        body += await requests.readexactly(size)
        await requests.readline()
    while (await requests.readline()).strip():  # trailers
        pass
    return bytes(body)


def _check_size(size: int) -> None:
    if size > _MAX_BODY_BYTES:
        raise ValueError(f"request body of {size} bytes")


def _blank_token(found: re.Match[bytes]) -> bytes:
    """Replace a token of Ringward with an empty string, padded with blanks to keep the body's declared length."""
    with suppress(ValueError):
        if is_ringward_token(json.loads(found[2])):
            return found[1] + b'""'.ljust(len(found[2]))
    return found[0]
