from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial

import grpc.aio
import pytest
import trustme

from ringward.cli.terminal import print_library_logs
from ringward.tools.shadow.relay import Relay, RelayRoute
from tests.support.loopback import serving
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.tools.shadow.harness import CHECK, Recorder


class Echo(grpc.GenericRpcHandler):
    """Answers each message with itself, and a request to fail with an error; shows the metadata it got."""

    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        async def answer(messages: AsyncIterator[bytes], context: grpc.aio.ServicerContext) -> AsyncIterator[bytes]:
            sent = dict(call.invocation_metadata)
            await context.send_initial_metadata((("x-begin", sent.get("x-own", "")),))
            context.set_trailing_metadata((("x-end-bin", b"\x00\xff"),))
            async for message in messages:
                if message == b"slow":
                    await asyncio.sleep(0.3)
                if message == b"fail":
                    await context.abort(grpc.StatusCode.DATA_LOSS, "why: 50 % käse")
                yield message

        return grpc.stream_stream_rpc_method_handler(answer)


@asynccontextmanager
async def relayed(recorder: Recorder, credentials: grpc.ServerCredentials | None = None) -> AsyncIterator[str]:
    """The address of a relay in front of an echoing server."""
    server = grpc.aio.server(handlers=[Echo()])
    add = partial(server.add_secure_port, server_credentials=credentials) if credentials else server.add_insecure_port
    port = add("127.0.0.1:0")
    await server.start()
    try:
        async with Relay(RelayRoute("127.0.0.1", 0, "127.0.0.1", port), recorder).serving() as own:
            yield f"localhost:{own}"
    finally:
        await server.stop(None)


@pytest.mark.slow
async def test_streams_metadata_and_errors_pass_as_they_are() -> None:
    recorder = Recorder()
    async with relayed(recorder) as address, grpc.aio.insecure_channel(address) as channel:
        call = channel.stream_stream("/any.Service/Method")(metadata=(("x-own", "value"),))
        for message in (b"one", b"x" * 3_000_000, b"two"):
            await call.write(message)
            assert await call.read() == message
        assert dict(await call.initial_metadata())["x-begin"] == "value"
        await call.write(b"fail")
        assert (await call.code(), await call.details()) == (grpc.StatusCode.DATA_LOSS, "why: 50 % käse")
        assert dict(await call.trailing_metadata())["x-end-bin"] == b"\x00\xff"
    assert (recorder.passed_on, recorder.calls) == (1, [])


@pytest.mark.slow
async def test_check_calls_are_observed() -> None:
    recorder = Recorder()
    async with relayed(recorder) as address, grpc.aio.insecure_channel(address) as channel:
        ask = channel.unary_unary(CHECK)
        token = (("authorization", "Bearer secret"),)
        for number in range(200):
            message = b"%d" % number * number
            assert await ask(message, metadata=token) == message
        with pytest.raises(grpc.aio.AioRpcError):
            await ask(b"fail")
    assert recorder.calls[2][:4] == (True, CHECK, "Bearer secret", b"\0\0\0\0\x0222")
    assert all(call.request == call.response for call in recorder.calls[:200])
    assert recorder.calls[200][5:7] == (grpc.StatusCode.DATA_LOSS.value[0], "why: 50 % käse")
    assert len(recorder.calls) == 201


@pytest.mark.slow
async def test_a_call_in_progress_ends_before_the_relay_does() -> None:
    async with relayed(Recorder()) as address:
        channel = grpc.aio.insecure_channel(address)
        call = channel.stream_stream(CHECK)()
        await call.write(b"first")
        assert await call.read() == b"first"
        await call.write(b"slow")
        await call.done_writing()
        ending = asyncio.ensure_future(call.read())
    assert await ending == b"slow"
    await channel.close()


@pytest.mark.parametrize("iterations", range(5))  # the event loop needs several to hand a socket to its protocol
async def test_a_client_that_connects_just_before_the_end_is_answered(iterations: int) -> None:
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)

    with socket.socket() as client:
        async with (
            serving(answer) as port,
            Relay(RelayRoute("127.0.0.1", 0, "127.0.0.1", port), Recorder()).serving() as own,
        ):
            client.connect(("127.0.0.1", own))
            client.sendall(b"GET /healthz HTTP/1.1\r\n\r\n")
            for _ in range(iterations):
                await asyncio.sleep(0)
        client.setblocking(False)
        async with asyncio.timeout(PATIENCE_S / 3):
            assert await asyncio.get_running_loop().sock_recv(client, 1000) == response


async def test_a_forwarding_loop_is_detected(capsys: pytest.CaptureFixture[str]) -> None:
    print_library_logs()
    port = free_port()
    async with Relay(RelayRoute("127.0.0.1", port, "127.0.0.1", port), Recorder()).serving():
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read() == b""
        writer.close()
        await writer.wait_closed()
    assert f"127.0.0.1:{port} leads back to this command" in capsys.readouterr().err


async def test_encrypted_calls_pass_as_they_are_and_are_counted(capsys: pytest.CaptureFixture[str]) -> None:
    print_library_logs()
    authority = trustme.CA()
    issued = authority.issue_cert("localhost")
    chain = b"".join(part.bytes() for part in issued.cert_chain_pems)
    credentials = grpc.ssl_server_credentials([(issued.private_key_pem.bytes(), chain)])
    recorder = Recorder()
    async with relayed(recorder, credentials) as address:
        trusting = grpc.ssl_channel_credentials(authority.cert_pem.bytes())
        async with grpc.aio.secure_channel(address, trusting) as channel:
            assert await channel.unary_unary(CHECK)(b"message") == b"message"
    assert recorder.skipped == {"encrypted connections": 1}
    assert "--grpc-tls-cert-path" in capsys.readouterr().err


async def test_with_a_certificate_of_its_own_it_reads_encrypted_calls() -> None:
    authority = trustme.CA()
    issued = authority.issue_cert("localhost", "127.0.0.1")
    chain = b"".join(part.bytes() for part in issued.cert_chain_pems)
    server = grpc.aio.server(handlers=[Echo()])
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(issued.private_key_pem.bytes(), chain)]))
    await server.start()
    listening, calling = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), ssl.create_default_context()
    issued.configure_cert(listening)
    authority.configure_trust(calling)
    for context in (listening, calling):
        context.set_alpn_protocols(["h2"])
    recorder = Recorder()
    async with Relay(RelayRoute("127.0.0.1", 0, "localhost", port, listening, calling), recorder).serving() as own:
        trusting = grpc.ssl_channel_credentials(authority.cert_pem.bytes())
        async with grpc.aio.secure_channel(f"localhost:{own}", trusting) as channel:
            assert await channel.unary_unary(CHECK)(b"message") == b"message"
    assert [call.path for call in recorder.calls] == [CHECK]
    await server.stop(None)


async def test_a_silent_address_of_the_target_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello\n")

    async def resolve(*_: object, **__: object) -> list[tuple[object, ...]]:
        addresses = (silent.getsockname(), ("127.0.0.1", port))
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", each) for each in addresses]

    monkeypatch.setattr("ringward.tools.shadow.relay._CONNECT_TIMEOUT_S", 0.01)
    # With its backlog full, a socket drops further handshakes, as a lost machine does.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as silent, socket.create_connection(silent.getsockname()):
        async with (
            serving(greet) as port,
            Relay(RelayRoute("127.0.0.1", 0, "localhost", port), Recorder()).serving() as own,
        ):
            monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve)
            reader, writer = await asyncio.open_connection("127.0.0.1", own)
            with closing(writer):
                async with asyncio.timeout(PATIENCE_S / 3):  # TCP itself gives up after two minutes
                    assert await reader.readline() == b"hello\n"
