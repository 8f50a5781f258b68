"""A proxy that answers in place of a peer has the same effect on both transports.

Source: gRPC, "HTTP to gRPC Status Code Mapping".
"""

from contextlib import asynccontextmanager

import pytest
from grpc import StatusCode

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import Handshake
from ringward.cluster.peers.node_info import PROTOCOLS, PeerRefused
from ringward.cluster.peers.settings import PeerSettings
from ringward.transport.calls import StatusError
from tests.support import http2
from tests.support.http2 import Kind, Wire
from tests.support.loopback import serving
from tests.support.patience import NEVER_S
from tests.support.peers import KEY, Carrier

SETTINGS = PeerSettings(connecting_s=NEVER_S)
CODES = {
    400: StatusCode.INTERNAL,
    401: StatusCode.UNAUTHENTICATED,
    403: StatusCode.PERMISSION_DENIED,
    404: StatusCode.UNIMPLEMENTED,
    429: StatusCode.UNAVAILABLE,
    500: StatusCode.UNKNOWN,
    502: StatusCode.UNAVAILABLE,
    503: StatusCode.UNAVAILABLE,
    504: StatusCode.UNAVAILABLE,
}
REFUSALS = {401: "refuses us", 404: "is not the peer port of a node"}


@pytest.fixture(
    params=[pytest.param(Carrier.NATIVE, marks=pytest.mark.native), Carrier.GRPCIO], ids=["native", "grpcio"]
)
async def client(request):
    made = request.param.transport.client(SETTINGS.bounds)
    async with made.running():
        yield made


@asynccontextmanager
async def proxy(status, *fields, page=None):
    """Yield the address of a server that answers every request so. An empty page never arrives."""

    async def answer(reader, writer):
        await reader.readexactly(len(http2.PREFACE))
        wire = Wire(reader, writer)
        await wire.send(http2.settings())
        while frame := await wire.take():
            if frame.kind == Kind.HEADERS:
                head = http2.head(
                    frame.stream, [(b":status", b"%d" % status), (b"server", b"proxy"), *fields], ends=page is None
                )
                await wire.send(head, http2.data(frame.stream, page) if page else b"")

    async with serving(answer) as port:
        yield f"127.0.0.1:{port}"


def error_page(status):
    """If a page arrives with its headers, grpcio may report UNKNOWN before it has looked at the HTTP status."""
    return proxy(status, (b"content-type", b"text/html"), page=b"<html>no server is available</html>")


def late_page(status):
    return proxy(status, (b"content-type", b"text/html"), page=b"")


async def error_of(client, address):
    with pytest.raises(StatusError) as failed:
        async with client.call(address, "/test/Ask", message=b"ask") as call:
            await call.next()
    return failed.value


async def failure_of(client, address, *, is_stream):
    peers = PeerClient(Handshake("asking:1", KEY, PROTOCOLS), SETTINGS, client)

    async def open_stream(address):
        async with peers.open_stream(address):
            pass

    with pytest.raises(NoAnswer) as failed:
        await (open_stream if is_stream else peers.fetch_node_info)(address)
    return failed.value


@pytest.mark.parametrize("status", CODES)
async def test_an_http_status_becomes_the_grpc_code_of_the_specification(client, status):
    async with proxy(status) as address:
        error = await error_of(client, address)
    assert error.code is CODES[status]
    assert str(status) in error.text


async def test_a_grpc_status_outranks_the_http_status(client):
    async with proxy(503, (b"grpc-status", b"8"), (b"grpc-message", b"too many calls")) as address:
        error = await error_of(client, address)
    assert (error.code, error.text) == (StatusCode.RESOURCE_EXHAUSTED, "too many calls")


@pytest.mark.parametrize("is_stream", [False, True], ids=["probe", "stream"])
@pytest.mark.parametrize("status", REFUSALS)
async def test_401_and_404_are_refusals(client, status, is_stream):
    async with proxy(status) as address:
        failure = await failure_of(client, address, is_stream=is_stream)
    assert isinstance(failure, PeerRefused)
    assert REFUSALS[status] in str(failure)


@pytest.mark.parametrize("is_stream", [False, True], ids=["probe", "stream"])
@pytest.mark.parametrize("server", [proxy, error_page, late_page], ids=["empty", "page", "late-page"])
async def test_other_statuses_mean_that_the_peer_cannot_be_reached(client, server, is_stream):
    for status in sorted(CODES.keys() - REFUSALS.keys()):
        async with server(status) as address:
            failure = await failure_of(client, address, is_stream=is_stream)
        assert not isinstance(failure, PeerRefused), failure
        assert "cannot be asked" in str(failure)
