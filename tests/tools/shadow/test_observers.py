from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest
from hpack import Encoder
from hypothesis import given
from hypothesis import strategies as st

from ringward.tools.shadow.http1_observer import Http1Observer
from ringward.tools.shadow.http2_observer import PREFACE, Http2Observer
from ringward.tools.shadow.observed import ComparisonQueue, ObservedCall
from tests.tools.shadow.harness import CHECK, Recorder

DATA, HEADERS, SETTINGS, CONTINUATION = 0, 1, 4, 9
END_STREAM, END_HEADERS, PADDED, PRIORITY = 1, 4, 8, 32
PATH = "/v1/tenants/t1/permissions/check"


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def http2_call(client: Encoder, server: Encoder, stream: int, body: bytes) -> tuple[bytes, bytes]:
    """What both sides send, in all the ways the protocol allows: with padding, priority and split headers."""
    headers = client.encode([(":path", CHECK), ("authorization", f"Bearer {stream}"), ("x-long", "a" * stream)])
    begin, end = server.encode([(":status", "200")]), server.encode([("grpc-status", "0"), ("x-stream", str(stream))])
    asked = frame(HEADERS, PADDED | PRIORITY, stream, b"\x03" + b"\0" * 5 + headers[:5] + b"\0" * 3)
    asked += frame(CONTINUATION, END_HEADERS, stream, headers[5:])
    asked += frame(DATA, 0, stream, body[:3]) + frame(DATA, END_STREAM | PADDED, stream, b"\1" + body[3:] + b"\0")
    answered = frame(HEADERS, END_HEADERS, stream, begin) + frame(DATA, 0, stream, body[::-1])
    return asked, answered + frame(HEADERS, END_HEADERS | END_STREAM, stream, end)


def read_in_pieces(observer: Http1Observer | Http2Observer, asked: bytes, answered: bytes, size: int) -> None:
    for read, data in ((observer.client_sent, asked), (observer.server_sent, answered)):
        for at in range(0, len(data), size):
            read(data[at : at + size])


@given(st.lists(st.binary(min_size=3, max_size=50), min_size=1, max_size=8), st.integers(1, 200))
def test_grpc_calls_are_found_however_the_bytes_are_cut(bodies: list[bytes], size: int) -> None:
    recorder, client, server = Recorder(), Encoder(), Encoder()
    observer = Http2Observer(recorder)
    read_in_pieces(observer, PREFACE + frame(SETTINGS, 0, 0, b""), frame(SETTINGS, 0, 0, b""), size)
    for number, body in enumerate(bodies):
        read_in_pieces(observer, *http2_call(client, server, 2 * number + 1, body), size)
    assert [call.request for call in recorder.calls] == bodies
    assert [call.response for call in recorder.calls] == [body[::-1] for body in bodies]
    assert [call.authorization for call in recorder.calls] == [f"Bearer {2 * i + 1}" for i in range(len(bodies))]
    assert observer.is_idle


def test_no_goaway_is_sent_in_the_middle_of_a_frame() -> None:
    observer = Http2Observer(Recorder())
    settings = frame(SETTINGS, 0, 0, b"")
    observer.server_sent(settings + settings[:4])
    assert observer.goaway() is None
    observer.server_sent(settings[4:])
    assert observer.goaway()


@given(st.lists(st.binary(max_size=50), min_size=1, max_size=5), st.integers(1, 200))
def test_rest_calls_are_found_however_the_bytes_are_cut(bodies: list[bytes], size: int) -> None:
    recorder = Recorder()
    observer = Http1Observer(recorder)
    asked = b"".join(
        b"POST %s HTTP/1.1\r\nAuthorization: Bearer a\r\nContent-Length: %d\r\n\r\n%s"
        % (PATH.encode(), len(body), body)
        for body in bodies
    )
    answer = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
    read_in_pieces(observer, asked, answer * len(bodies), size)
    assert [call.request for call in recorder.calls] == bodies
    assert {call[:3] + call[4:] for call in recorder.calls} == {(False, PATH, "Bearer a", b"{}", 200, "", "POST")}
    assert observer.is_idle


def test_a_response_without_the_body_that_it_announces_does_not_stop_the_reading() -> None:
    recorder = Recorder()
    observer = Http1Observer(recorder)
    for method, body in (("HEAD", b""), ("POST", b"{}"), ("HEAD", b""), ("POST", b"{}")):
        read_in_pieces(
            observer,
            b"%s %s HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n" % (method.encode(), PATH.encode()),
            b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n%s" % body,
            7,
        )
    assert recorder.passed_on == 4
    assert [call.response for call in recorder.calls if call.response] == [b"{}", b"{}"]


@pytest.mark.parametrize("sent_early", [b"", b"{", b"{}"])
def test_a_server_may_answer_before_it_has_received_the_whole_request(sent_early: bytes) -> None:
    recorder = Recorder()
    observer = Http1Observer(recorder)
    for _ in range(2):
        observer.client_sent(
            b"POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n%s" % (PATH.encode(), sent_early)
        )
        observer.server_sent(b"HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n[]")
        observer.client_sent(b"{}"[len(sent_early) :])
    assert [(call.request, call.response, call.status) for call in recorder.calls] == [(b"{}", b"[]", 404)] * 2
    assert observer.is_idle


def test_a_grpc_server_may_answer_before_it_has_received_the_whole_request() -> None:
    recorder = Recorder()
    observer = Http2Observer(recorder)
    asked, answered = http2_call(Encoder(), Encoder(), 1, b"abcd")
    rest = frame(DATA, END_STREAM | PADDED, 1, b"\1d\0")
    assert asked.endswith(rest)
    observer.client_sent(PREFACE + asked.removesuffix(rest))
    observer.server_sent(answered)
    assert (recorder.calls, observer.is_idle) == ([], False)
    observer.client_sent(rest)
    assert [call.request for call in recorder.calls] == [b"abcd"]
    assert observer.is_idle


async def test_calls_are_skipped_and_counted_while_the_comparing_process_is_busy() -> None:
    process = await asyncio.create_subprocess_exec("sleep", "60", stdin=asyncio.subprocess.PIPE)
    queue = ComparisonQueue(process.stdin)
    for _ in range(100):
        queue.put(ObservedCall(True, CHECK, "", b"x" * 100_000, b"", 0, ""))
    assert 60 < queue.skipped["more calls at once than can be compared"] < 90
    process.kill()
    await process.wait()
    with suppress(ConnectionError):
        await process.stdin.wait_closed()
    queue.put(ObservedCall(True, CHECK, "", b"", b"", 0, ""))
    assert queue.skipped["the comparing process has ended"] == 1
