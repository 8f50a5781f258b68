"""Parts of the transport on grpc.aio; its calls are tested in ``tests/api`` and ``tests/cluster/peers``."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from unittest.mock import AsyncMock

import grpc
import pytest

from ringward.cluster.peers.settings import PeerSettings
from ringward.transport.calls import Method, MethodKind
from ringward.transport.grpcio import GrpcioCall, GrpcioListener, _texts
from tests.support.patience import PATIENCE_S


async def test_a_write_to_a_client_that_has_left_is_no_error() -> None:
    context, has_room, received = AsyncMock(invocation_metadata=tuple), asyncio.Event(), []
    context.write.side_effect = grpc.aio.InternalError

    async def requests():
        await has_room.wait()
        yield b"last"

    stream = GrpcioCall(None, requests(), context, None).stream()
    stream.put(b"answer")
    await stream.run(received.append, has_room.set)
    assert received == [b"last"]


async def test_a_stream_that_fails_during_its_first_message_ends() -> None:
    async def handle(call):
        with suppress(TimeoutError):
            async with asyncio.timeout(0):
                await call.send(b"first")
        call.fail(grpc.StatusCode.UNAVAILABLE, "stopping")

    listener = GrpcioListener([Method("/a.B/C", handle, MethodKind.SERVER_STREAMING)], PeerSettings().bounds)
    port = await listener.listen("127.0.0.1:0")
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            call = channel.unary_stream("/a.B/C")(b"", timeout=PATIENCE_S / 10)
            with pytest.raises(grpc.RpcError, match="stopping"):
                _ = [each async for each in call]
    finally:
        await listener.close(0)


def test_binary_metadata_is_omitted() -> None:
    assert _texts((("a", "1"), ("b-bin", b"\0"))) == {"a": "1"}
