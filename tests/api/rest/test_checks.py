"""REST checks in batches, and the HTTP/1.1 that carries them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.settings import LimitSettings, RestSettings
from tests.api.fake_pipeline import OK, FakePipeline, Onlooker, check, has, serving
from tests.api.fake_tokens import Tokens, frozen_limit
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.rest import CAN, Answer, host_of, served

HEAD = b"POST /v1/tenants/rest/permissions/check HTTP/1.1\r\nhost: localhost\r\n"


def body_of(kind: str = "new", entity: int = 1) -> bytes:
    return json.dumps({**CAN, "permission": kind, "entity": {"type": "doc", "id": str(entity)}}).encode()


def post(kind: str = "new", headers: bytes = b"", entity: int = 1) -> bytes:
    body = body_of(kind, entity)
    return HEAD + headers + b"content-length: %d\r\n\r\n%b" % (len(body), body)


class Client:
    """A raw connection to a host over a fake pipeline."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def __init__(self, limits: LimitSettings | None = None, **options: Any) -> None:
        self.pipeline, self.onlooker, self.admission = FakePipeline(), Onlooker(), AdmissionControl(limits=limits)
        self.host = host_of(self.pipeline.endpoint, admission=self.admission, observer=self.onlooker, **options)

    async def ask(self, request: bytes = b"") -> Answer:
        """Send bytes, and read one response."""
        self.writer.write(request)
        status, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        body = await self.reader.readexactly(int(headers.get("content-length", 0)))
        return Answer(int(status.split()[1]), json.loads(body) if body.startswith(b"{") else body, headers)

    async def begin_head_read(self) -> None:
        """Send a check whose head read hangs."""
        self.pipeline.may_read.clear()
        self.writer.write(post())
        await eventually(lambda: has(len(self.pipeline.readings) == 1))


@asynccontextmanager
async def connected(**options: Any) -> AsyncIterator[Client]:
    client = Client(**options)
    await client.host.start()
    client.reader, client.writer = await asyncio.open_connection("127.0.0.1", int(client.host.url.rpartition(":")[2]))
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield client
    finally:
        client.writer.transport.abort()
        await client.host.stop(0)
    assert (client.admission.calls.taken, len(client.onlooker.codes)) == (0, client.onlooker.begun)


async def test_rest_and_grpc_share_a_batch_and_its_task() -> None:
    async with connected() as client, serving(client.pipeline, client.admission) as (wire, _, admission):
        pipeline = client.pipeline
        pipeline.may_read.clear()
        await wire.send(check(1, "new"))
        await eventually(lambda: has(len(pipeline.readings) == 1))
        await wire.send(check(3, "new", tenant="grpc"))
        client.writer.write(post())
        await eventually(lambda: has(admission.calls.taken == 3))
        pipeline.may_read.set()
        assert ((await client.ask()).status, (await wire.answer(3)).code) == (200, OK)
    assert (pipeline.readings, len(pipeline.tasks)) == ([{"t1"}, {"grpc", "rest"}], 2)


@pytest.mark.parametrize(
    ("kind", "header", "status"),
    [
        ("new", b"origin: http://localhost\r\nsec-fetch-site: same-origin\r\nx-request-id: r1\r\n", 200),
        ("new", b"ringward-max-staleness: 5\r\n", 200),
        ("new", b"ringward-max-staleness: soon\r\n", 400),
        ("new", b"grpc-timeout: soon\r\n", 400),
        ("hanging", b"grpc-timeout: 20m\r\n", 504),
        ("stored", b"", 200),
        ("replaced", b"", 200),
        ("not a name", b"", 400),
        ("missing", b"", 404),
        ("bug", b"", 500),
    ],
)
async def test_a_call_gets_the_same_response_with_and_without_a_task(
    kind: str, header: bytes, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    header += b"x-request-id: r1\r\n"  # the error of a bug names the call
    async with connected() as client:
        without = await client.ask(post(kind, header))
        monkeypatch.setattr(client.admission, "known_caller", lambda _call: None)
        with_task = await client.ask(post(kind, header))
        await eventually(lambda: has(not client.pipeline.pending))
    assert (without.status, without.body) == (status, with_task.body)
    assert {**without.headers, "date": ""} == {**with_task.headers, "date": ""}
    assert len(set(client.onlooker.codes)) == 1


async def test_the_shared_limit_applies_and_the_timeout_covers_the_wait_for_it() -> None:
    tokens = Tokens(2)
    async with frozen_limit(tokens) as limit, connected() as client:
        client.admission.cluster_limit = limit
        tokens.is_open.clear()
        assert (await client.ask(post("new", b"grpc-timeout: 20m\r\n"))).status == 504
        tokens.is_open.set()
        assert (await client.ask(post("new", b"grpc-timeout: soon\r\n"))).status == 400
        assert [(await client.ask(post())).status for _ in range(2)] == [200, 429]


async def test_limits_apply() -> None:
    async with connected(max_message_bytes=50) as client:
        assert "larger than 50 bytes" in (await client.ask(post())).body["message"]
    async with connected(limits=LimitSettings(calls_at_once=1)) as client:
        client.admission.calls.take("another call")
        assert (await client.ask(post())).headers["retry-after"] == "1"
        client.admission.calls.release()


@pytest.mark.usefixtures("no_half_close")
async def test_a_disconnect_cancels_the_head_read() -> None:
    async with connected() as client:
        await client.begin_head_read()
        client.writer.close()
        await eventually(lambda: has(client.pipeline.cancelled_readings == 1))
    assert client.onlooker.codes == ["CANCELLED"]


async def test_stopping_waits_for_a_call_within_the_grace() -> None:
    async with connected() as client, asyncio.TaskGroup() as group:
        await client.begin_head_read()
        group.create_task(client.host.stop(PATIENCE_S))
        listener = client.host._server._socket
        await eventually(lambda: has(listener is not None and listener.fileno() < 0))
        client.pipeline.may_read.set()
        answer = await client.ask()
        client.writer.close()
    assert (answer.status, answer.headers["connection"]) == (200, "close")


async def test_a_leaving_node_answers_and_closes_the_connection() -> None:
    async with connected(health=(health := Health())) as client:
        assert "connection" not in (await client.ask(post())).headers
        health.leave()
        answer = await client.ask(post())
    assert (answer.status, answer.headers["connection"]) == (200, "close")


async def test_stopping_ends_a_call_after_the_grace() -> None:
    async with connected() as client:
        await client.begin_head_read()
        await client.host.stop(0)
        assert (await client.ask()).body["message"] == "the node is stopping"


async def test_pipelined_requests_are_answered_in_order_each_with_its_own_headers() -> None:
    kinds = ["stored", "replaced", "new"] * 400
    async with connected() as client:
        client.writer.write(b"".join(post(kind, entity=number) for number, kind in enumerate(kinds)))
        for number, kind in enumerate(kinds):
            answer = await client.ask()
            assert answer.body["metadata"]["check_count"] == number
            assert ("ringward-snap-token" in answer.headers) == (kind == "replaced")


async def test_a_request_may_arrive_byte_by_byte() -> None:
    async with connected() as client:
        for byte in post():
            client.writer.write(bytes([byte]))
            await asyncio.sleep(0)
        assert (await client.ask()).status == 200


async def test_expect_continue_is_answered_before_the_body() -> None:
    async with connected() as client:
        assert (await client.ask(post("new", b"expect: 100-continue\r\n").removesuffix(body_of()))).status == 100
        assert (await client.ask(body_of())).status == 200


async def test_an_offer_to_upgrade_is_ignored() -> None:
    """Java's HttpClient sends it with every request over plain HTTP."""
    offer = b"connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\nhttp2-settings: AAEAAEAA\r\n"
    async with connected() as client:
        assert [(await client.ask(post("new", offer))).status for _ in range(2)] == [200, 200]


async def test_trailers_are_not_headers() -> None:
    chunks = b"transfer-encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n" % (len(body_of()), body_of())
    async with connected() as client:
        assert (await client.ask(HEAD + chunks + b"grpc-timeout: soon\r\n\r\n")).status == 200
        assert (await client.ask(post())).status == 200


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (post("new", b"connection: close\r\n") + post(), 200),
        (post().replace(b"HTTP/1.1", b"HTTP/1.0"), 200),
        (post("new", b"transfer-encoding: chunked\r\n"), 400),
        (b"CONNECT localhost:1 HTTP/1.1\r\n\r\n", 400),
        (b"no http\r\n\r\n", 400),
    ],
    ids=["close", "HTTP/1.0", "two lengths", "CONNECT", "malformed"],
)
async def test_the_last_response_closes_the_connection(sent: bytes, status: int) -> None:
    async with connected() as client:
        answer = await client.ask(sent)
        assert (answer.status, answer.headers["connection"], await client.reader.read()) == (status, "close", b"")


async def test_only_an_idle_connection_times_out() -> None:
    async with connected(settings=RestSettings(port=0, idle_timeout_s=0.01)) as client:
        assert (await client.ask(post() + post("hanging", b"grpc-timeout: 50m\r\n"))).status == 200
        assert (await client.ask()).status == 504
        assert await client.reader.read() == b""


async def test_head_gives_the_length_of_a_file() -> None:
    async with served() as rest:
        whole, head = [await rest.call(method, "/docs/index.html") for method in ("GET", "HEAD")]
    assert (head.status, head.headers["Content-Length"]) == (200, whole.headers["Content-Length"])
