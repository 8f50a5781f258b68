"""Encoded requests are sent over gRPC, to several servers in turn."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import grpc.aio
import pytest

from ringward.bench.operations import Request, RequestFailed
from ringward.bench.systems import connections
from ringward.bench.systems.connections import connect_grpc
from tests.support.patience import PATIENCE_S

ECHO, COUNT = "/test.Echo/Say", "/test.Echo/Count"


@pytest.fixture(params=["native", "grpcio"], autouse=True)
def _client(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "grpcio":
        monkeypatch.setattr(connections, "find_spec", lambda _: None)


@asynccontextmanager
async def echoing(name: str, seen: Counter[str]) -> AsyncIterator[str]:
    """The address of a server that says what it was told, or counts up to it."""

    async def say(request: bytes, context: Any) -> bytes:
        seen[name] += 1
        if request == b"no":
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "not now")
        if request == b"deadline":
            return str(context.time_remaining()).encode()
        headers = dict(context.invocation_metadata())
        return request + str(headers.get("key", "")).encode()

    async def count(request: bytes, context: Any) -> AsyncIterator[bytes]:  # noqa: ARG001
        for number in range(int(request)):
            yield str(number).encode()

    handlers: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {
        "Say": grpc.unary_unary_rpc_method_handler(say),
        "Count": grpc.unary_stream_rpc_method_handler(count),
    }
    server = grpc.aio.server()
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("test.Echo", handlers),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(None)


async def test_servers_are_called_round_robin() -> None:
    seen: Counter[str] = Counter()
    async with AsyncExitStack() as stack:
        addresses = [await stack.enter_async_context(echoing(name, seen)) for name in ("a", "b", "c")]
        async with connect_grpc(addresses, 2, {}) as connection:
            replies = [list(await connection.call(Request(ECHO, b"hello"))) for _ in range(12)]
    assert replies == [[b"hello"]] * 12
    assert seen == {"a": 4, "b": 4, "c": 4}


async def test_a_list_of_addresses_shares_the_load() -> None:
    seen: Counter[str] = Counter()
    async with echoing("a", seen) as a, echoing("b", seen) as b, connect_grpc([f"ipv4:{a},{b}"], 1, {}) as connection:
        async with asyncio.timeout(PATIENCE_S):
            while len(seen) < 2:
                await connection.call(Request(ECHO, b""))


async def test_a_streaming_call_returns_all_messages() -> None:
    async with echoing("a", Counter()) as address, connect_grpc([address], 1, {}) as connection:
        assert list(await connection.call(Request(COUNT, b"3"))) == [b"0", b"1", b"2"]
        assert list(await connection.call(Request(COUNT, b"0"))) == []


async def test_headers_are_sent_with_each_request() -> None:
    async with echoing("a", Counter()) as address, connect_grpc([address], 1, {"key": "!"}) as connection:
        assert list(await connection.call(Request(ECHO, b"hello"))) == [b"hello!"]


async def test_a_failed_call_reports_its_status_name() -> None:
    async with echoing("a", Counter()) as address, connect_grpc([address], 1, {}) as connection:
        for request, status in (
            (Request(ECHO, b"no"), "RESOURCE_EXHAUSTED"),
            (Request("/no.Such/Call", b""), "UNIMPLEMENTED"),
        ):
            with pytest.raises(RequestFailed) as failed:
                await connection.call(request)
            assert failed.value.status == status
    with pytest.raises(RequestFailed, match="UNAVAILABLE"):
        async with connect_grpc([address], 1, {}) as connection:
            await connection.call(Request(ECHO, b"hello"))


async def test_the_server_receives_the_deadline() -> None:
    async with echoing("a", Counter()) as address, connect_grpc([address], 1, {}) as connection:
        (left,) = await connection.call(Request(ECHO, b"deadline", timeout_s=3_600))
    assert round(float(left) / 3_600) == 1


async def test_a_numbered_caller_stays_with_one_server() -> None:
    seen: Counter[str] = Counter()
    async with echoing("a", seen) as a, echoing("b", seen) as b, connect_grpc([a, b], 2, {}) as connection:
        for caller in (0, 1, 1, 3, 5):
            await connection.call(Request(ECHO, b"", caller=caller))
    assert seen == {"a": 1, "b": 4}
