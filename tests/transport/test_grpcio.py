"""Parts of the transport on grpc.aio; its calls are tested in ``tests/api`` and ``tests/cluster/peers``."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import grpc

from ringward.transport.grpcio import GrpcioCall, _texts


async def test_a_write_to_a_client_that_has_left_is_no_error() -> None:
    context, has_room, received = AsyncMock(), asyncio.Event(), []
    context.write.side_effect = grpc.aio.InternalError

    async def requests():
        await has_room.wait()
        yield b"last"

    stream = GrpcioCall(None, requests(), context, None).stream()
    stream.put(b"answer")
    await stream.run(received.append, has_room.set)
    assert received == [b"last"]


def test_binary_metadata_is_omitted() -> None:
    assert _texts((("a", "1"), ("b-bin", b"\0"))) == {"a": "1"}
