"""The native client sends a request again only if the server has said that it did not process it."""

import asyncio
import struct

import pytest
from grpc import StatusCode

from ringward.cluster.peers.settings import PeerSettings
from ringward.transport.calls import StatusError
from tests.support import http2
from tests.support.http2 import Kind, Wire
from tests.support.loopback import serving
from tests.support.needs import native_transport
from tests.support.patience import PATIENCE_S

NO_ERROR, INTERNAL_ERROR, REFUSED_STREAM = 0, 2, 7


def go_away(last_stream, code=NO_ERROR):
    return http2.frame(Kind.GOAWAY, 0, 0, struct.pack(">II", last_stream, code))


def reset(code):
    return http2.frame(Kind.RST_STREAM, 0, 1, struct.pack(">I", code))


async def outcome_after(failures, *, hangs_up=False):
    """Return a call's status and how often its request arrived, if the server first answers with these frames."""
    requests, failures = [], iter(failures)

    async def serve(reader, writer):
        await reader.readexactly(len(http2.PREFACE))
        wire = Wire(reader, writer)
        await wire.send(http2.settings())
        while frame := await wire.take():
            if frame.kind == Kind.DATA and frame.payload:
                requests.append(frame.payload)
                success = http2.head(frame.stream, [(b":status", b"200"), (b"grpc-status", b"0")], ends=True)
                await wire.send(next(failures, success))
                if hangs_up:
                    wire.answers = False
                    writer.write_eof()

    client = native_transport().client(PeerSettings().bounds)
    async with (
        asyncio.timeout(PATIENCE_S),
        serving(serve) as port,
        client.running(),
        client.call(f"127.0.0.1:{port}", "/test/Ask", message=b"ask") as call,
    ):
        try:
            await call.next()
            code = StatusCode.OK
        except StatusError as error:
            code = error.code
    assert set(requests) == {http2.message(b"ask")}
    return code, len(requests)


@pytest.mark.parametrize("failure", [go_away(0), reset(REFUSED_STREAM)], ids=["goaway", "refused"])
async def test_an_unprocessed_request_is_sent_again(failure):
    assert await outcome_after([failure]) == (StatusCode.OK, 2)


@pytest.mark.parametrize(
    "failure",
    [b"", go_away(1), go_away(1, INTERNAL_ERROR), go_away(1, REFUSED_STREAM), reset(INTERNAL_ERROR), reset(NO_ERROR)],
    ids=["closed", "goaway", "goaway-error", "goaway-refused", "reset-error", "reset"],
)
async def test_a_request_that_may_have_been_processed_is_not_sent_again(failure):
    assert await outcome_after([failure], hangs_up=True) == (StatusCode.UNAVAILABLE, 1)


async def test_retries_are_bounded():
    code, _ = await outcome_after([go_away(0)] * 20)
    assert code == StatusCode.UNAVAILABLE
